//! Turns a code into an ordinary lab.
//!
//! The lab's last exercise is the learner's. The earlier ones are its set-up: they open the application, and then put each cause
//! in place and wait for its symptom. They are exercises because no page or handout shows a solution that only sets up another.

use classroom::variant;
use lab::{Command, Diagnostic, Source};
use toml::{Table, Value};

use crate::code::Code;
use crate::command::{self, resolve};
use crate::debrief::{Explanation, Finding};
use crate::draw::Draw;
use crate::format::{Cause, Counter, Evidence, Symptom};
use crate::library::Library;

/// The ID of the step that the learner has to solve.
pub const EXERCISE: &str = "repair";
/// The ID of the step that leaves the application healthy.
const OPENING: &str = "open";

/// The descriptions of the checks that come from the causes. They are the same for all, so that they give nothing away.
const SYMPTOM_WORDS: [&str; 2] = ["The trouble in the ticket is over.", "No other trouble has come to light."];
const OWN_WORDS: &str = "Nothing else has been given up, and the trouble can't come back.";
/// How long the set-up waits for a piece of evidence to appear, in seconds.
const EVIDENCE_SECONDS: u32 = 20;

/// Whom an incident is made for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// Someone who practises, and gets a debrief. The set-up collects the evidence for that.
    Learner,
    /// Someone whose answer is graded.
    Student,
    /// A whole class. The lab keeps the placeholders that an assignment fills in for each student.
    Class,
}

/// One incident.
#[derive(Debug, Clone)]
pub struct Incident {
    /// Its name.
    pub code: Code,
    /// What the learner is told, in Markdown.
    pub ticket: String,
    /// What they are told about the application.
    pub brief: String,
    /// The causes, in the order in which a learner meets them.
    pub explanations: Vec<Explanation>,
    /// Why each oddity was harmless.
    pub oddities: Vec<String>,
    /// Where the application counts its requests.
    pub counter: Option<Counter>,
    title: String,
    cluster: Table,
    /// The `[[step]]` tables.
    steps: Vec<Table>,
}

/// A cause with its own view of the draw.
struct Placed<'l> {
    cause: &'l Cause,
    draw: Draw<'l>,
}

impl Library {
    /// Makes the incident with this code.
    ///
    /// # Errors
    /// Fails if the library lacks the code's causes, or if its files don't make a valid lab.
    pub fn compose(&self, code: Code, audience: Audience) -> Result<Incident, Vec<Diagnostic>> {
        let causes = self.causes_of(code).map_err(|error| {
            vec![Diagnostic::new(&self.application_path(), 1, error.to_string(), "a code from this book")]
        })?;
        let mut draw = self.draw(code, &causes).map_err(|error| vec![error])?;
        if audience == Audience::Class {
            // Only a lab without placeholders can be validated.
            self.compose(code, Audience::Student)?;
            let personal = self.personal_choices();
            draw.values.retain(|name, _| !personal.contains_key(name));
        }
        let placed = Vec::from_iter(causes.iter().map(|cause| Placed { cause, draw: draw.for_cause(cause) }));

        let mut steps = vec![self.opening(&draw, &placed)];
        // The hidden cause comes first, so that its evidence is collected while it can still be seen.
        for (index, one) in placed.iter().rev().enumerate() {
            steps.extend(self.breakage(one, index, audience));
        }
        steps.push(self.exercise(&draw, &placed));

        let mut cluster = draw.layout.cluster.clone();
        cluster.extend(causes.iter().flat_map(|cause| cause.cluster.clone()));
        let incident = Incident {
            code,
            ticket: placed[0].draw.fill(causes[0].ticket.trim()),
            brief: draw.fill(self.application.brief.trim()),
            explanations: placed.iter().map(Placed::explanation).collect(),
            oddities: self.oddities_of(code).iter().map(|oddity| draw.fill(oddity.note.trim())).collect(),
            counter: self
                .application
                .counter
                .as_ref()
                .map(|at| Counter { node: draw.fill(&at.node), url: draw.fill(&at.url) }),
            title: self.application.title.clone(),
            cluster,
            steps,
        };

        let found = if audience == Audience::Class { Vec::new() } else { incident.errors(&self.path_of(causes[0])) };
        if found.is_empty() { Ok(incident) } else { Err(found) }
    }

    fn opening(&self, draw: &Draw<'_>, placed: &[Placed<'_>]) -> Table {
        let application = &self.application;
        let mut commands = resolve(&application.prepare, draw);
        commands.extend(placed.iter().rev().flat_map(|one| resolve(&one.cause.prepare, &one.draw)));
        commands.extend(resolve(&application.deploy, draw));
        commands.extend(resolve(self.oddities_of(draw.code).iter().flat_map(|oddity| &oddity.set_up), draw));

        let mut step =
            set_up_step(OPENING, &commands, application.ready.iter().map(|check| draw.fill_table(check)).collect());
        let mut requires = application.requires.clone();
        requires.extend(placed.iter().flat_map(|one| one.cause.requires.clone()));
        requires.sort();
        requires.dedup();
        step.extend((!requires.is_empty()).then(|| ("requires".to_owned(), requires.into())));
        step
    }

    /// Returns the steps that put one cause in place. `index` counts the causes in the order of the set-up.
    fn breakage(&self, Placed { cause, draw }: &Placed<'_>, index: usize, audience: Audience) -> Vec<Table> {
        let mut commands = resolve(&cause.set_up, draw);
        if index == 0 {
            commands.extend(resolve(&self.application.start, draw));
        }

        let symptom = || vec![self.symptom(cause, draw, true, "The trouble has begun.")];
        let mut steps = vec![set_up_step(&format!("trouble-{}", index + 1), &commands, symptom())];
        if audience == Audience::Learner {
            let commands = Vec::from_iter(cause.evidence.iter().map(|evidence| collection_of(evidence, draw)));
            steps.push(set_up_step(&format!("evidence-{}", index + 1), &commands, symptom()));
        }
        steps
    }

    fn exercise(&self, draw: &Draw<'_>, placed: &[Placed<'_>]) -> Table {
        let front = &placed[0];
        let symptoms =
            placed.iter().zip(SYMPTOM_WORDS).map(|(one, words)| self.symptom(one.cause, &one.draw, false, words));
        let mut checks = Vec::from_iter(symptoms);

        let own = placed.iter().flat_map(|one| one.cause.checks.iter().map(|check| one.draw.fill_table(check)));
        let own = own.map(|check| with(check, [("words", OWN_WORDS.into())]));
        let others = self.application.checks.iter().map(|check| draw.fill_table(check)).chain(own);
        let kept = [("always", "The trouble may not affect it.".into()), ("prohibition", true.into())];
        checks.extend(others.map(|check| with(check, kept.clone())));

        let repair = placed.iter().flat_map(|one| resolve(&one.cause.repairs[0].run, &one.draw));
        let given = self.symptom(front.cause, &front.draw, true, "The trouble in the ticket has begun.");
        let entries = [
            ("title", "The ticket".into()),
            ("hints", hints(placed).into()),
            ("solution", command::to_toml(&Vec::from_iter(repair))),
            ("reset", vec!["true"].into()),
            ("given", discreet(vec![given])),
            ("check", discreet(checks)),
        ];
        with(exercise_table(EXERCISE), entries)
    }

    /// Returns a check that the symptom is there, or that it's over.
    fn symptom(&self, cause: &Cause, draw: &Draw<'_>, is_present: bool, words: &str) -> Table {
        let table = match &cause.symptom {
            Symptom::Named(name) => self.application.symptoms.get(name),
            Symptom::Own(table) => Some(table),
        };

        let mut check = table.map(|table| draw.fill_table(table)).unwrap_or_default();
        if let Some(during) = check.remove("during").filter(|_| is_present) {
            check.insert("expect".to_owned(), during);
        }
        check.entry("wanted").or_insert_with(|| "an application that shows no sign of it".into());
        with(check, [("words", words.into())])
    }
}

/// Returns whether a check of the exercise is the application's, and so has to pass before any cause is in place.
pub fn is_of_application(check: &lab::Check) -> bool {
    !SYMPTOM_WORDS.contains(&check.words.as_str()) && check.words != OWN_WORDS
}

fn hints(placed: &[Placed<'_>]) -> Vec<String> {
    let of = |one: &Placed<'_>, index: usize| one.draw.fill(one.cause.hints[index].trim());
    let hint = |index| match placed {
        [front, _] if index == 0 => {
            format!("{} When you have fixed that, start over: a second cause hides behind it.", of(front, 0))
        }
        [front, hidden] => format!("{} After that: {}", of(front, index), of(hidden, index)),
        _ => of(&placed[0], index),
    };
    (0..lab::limits::HINTS).map(hint).collect()
}

fn with<const N: usize>(mut table: Table, entries: [(&str, Value); N]) -> Table {
    table.extend(entries.map(|(key, value)| (key.to_owned(), value)));
    table
}

fn discreet(checks: Vec<Table>) -> Value {
    Value::Array(checks.into_iter().map(|check| with(check, [("discreet", true.into())]).into()).collect())
}

fn exercise_table(id: &str) -> Table {
    with(
        Table::new(),
        [("id", id.into()), ("kind", "exercise".into()), ("points", 0.into()), ("timeout", "90s".into())],
    )
}

fn set_up_step(id: &str, commands: &[Command], checks: Vec<Table>) -> Table {
    let entries = [
        ("hints", vec!["swarmlab runs this step."].into()),
        ("solution", command::to_toml(commands)),
        ("reset", vec!["true"].into()),
        ("check", checks.into()),
    ];
    with(exercise_table(id), entries)
}

/// Returns the command that prints a piece of evidence as soon as it's there, or else whatever there is in the end.
fn collection_of(evidence: &Evidence, draw: &Draw<'_>) -> Command {
    let run = draw.fill(&evidence.run);
    let (node, typed) = command::split_prompt(&run);
    let part = draw.fill(&evidence.shows).replace('\'', r"'\''");

    let line = format!(
        "end=$(($(date +%s) + {EVIDENCE_SECONDS})); while out=$( ({typed}) 2>&1 ); case $out in *'{part}'*) false ;; *) [ $(date +%s) -lt $end ] ;; esac; \
         do sleep 0.25; done; printf '%s\\n' \"$out\""
    );
    Command { node: node.to_owned(), line, source_line: 1, exit: 0, save: None, recording: None }
}

impl Placed<'_> {
    fn explanation(&self) -> Explanation {
        let Self { cause, draw } = self;
        let finding = |evidence: &Evidence| {
            let collection = collection_of(evidence, draw);
            Finding {
                command: format!("{}$ {}", collection.node, command::split_prompt(&draw.fill(&evidence.run)).1),
                output: String::new(),
                meaning: draw.fill(evidence.means.trim()),
                shows: draw.fill(&evidence.shows),
                collection: collection.line,
            }
        };

        Explanation {
            cause: cause.name.clone(),
            title: cause.title.clone(),
            text: draw.fill(cause.explanation.trim()),
            evidence: cause.evidence.iter().map(finding).collect(),
            repair: command::to_text(&resolve(&cause.repairs[0].run, draw)),
            prevention: draw.fill(cause.prevention.trim()),
            sitting: cause.sitting.clone(),
        }
    }
}

impl Incident {
    /// Returns the whole lab, under this ID.
    pub fn lab(&self, id: &str) -> Source {
        self.source(id, &self.steps)
    }

    /// Returns a lab that has only the learner's exercise.
    pub fn exercise_alone(&self, id: &str) -> Source {
        self.source(id, self.steps.last().map(core::slice::from_ref).unwrap_or_default())
    }

    fn source(&self, id: &str, steps: &[Table]) -> Source {
        let mut chapter = format!("# {}\n", self.title);
        for step in steps.iter().filter_map(|step| step.get("id")?.as_str()) {
            let quoted = || Vec::from_iter(self.ticket.lines().map(|line| format!("> {line}"))).join("\n");
            let task = if step == EXERCISE {
                format!("{}\n\n{}", quoted(), self.brief)
            } else {
                "Part of the set-up.".to_owned()
            };
            chapter += &format!("\n````exercise {{step={step}}}\n{task}\n````\n");
        }

        let entries = [
            ("format_version", lab::FORMAT_VERSION.into()),
            ("title", self.title.as_str().into()),
            ("cluster", self.cluster.clone().into()),
            ("step", steps.to_vec().into()),
        ];
        Source {
            id: id.to_owned(),
            chapter_path: format!("book/src/{id}.md"),
            chapter,
            lab_path: format!("labs/{id}/lab.toml"),
            lab: with(Table::new(), entries).to_string(),
        }
    }

    /// Returns what is wrong with the lab, as errors in the cause at `path`, because nobody has written the lab's own files.
    fn errors(&self, path: &str) -> Vec<Diagnostic> {
        let source = self.lab("incident");
        let texts = self.explanations.iter().flat_map(|one| [&one.text, &one.prevention]).chain(&self.oddities);
        let mut unknown =
            Vec::from_iter(texts.chain([&source.chapter, &source.lab]).flat_map(|text| variant::placeholders(text)));
        unknown.dedup_by_key(|(name, _)| *name);

        let no_value = |(name, _)| {
            Diagnostic::new(path, 1, format!("the placeholder `@{name}@` has no value"), "a name from `values`")
        };
        let moved = |error: Diagnostic| {
            let found = format!("in the lab that is made from this cause and the application: {}", error.found);
            Diagnostic { file: path.to_owned(), line: 1, found, ..error }
        };
        match unknown.is_empty() {
            true => source.parse(false).err().into_iter().flatten().map(moved).collect(),
            false => unknown.into_iter().map(no_value).collect(),
        }
    }
}
