//! The example answers of an exercise: wrong answers that its checks must reject, alternative correct answers that they
//! must accept, and mutants (automatically altered copies of the solution) that are known to be correct.

use crate::command_file::commands;
use crate::predicate::feedback::Advice;
use crate::report::CheckReport;
use crate::table::{Sink, Table, cut, integer};
use crate::{Check, Command, LAB_NODE, Predicate, Status, limits};

/// The keys of `[[step.wrong]]`.
pub const WRONG_KEYS: &[&str] = &["name", "run", "fails", "when", "say"];
/// The keys of `[[step.alternative]]`.
pub const ALTERNATIVE_KEYS: &[&str] = &["name", "run"];
/// The keys of `[[step.survivor]]`.
pub const SURVIVOR_KEYS: &[&str] = &["mutant", "reason"];

/// The examples that `lab.toml` lists for one exercise.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Examples {
    /// The wrong answers, followed by the alternative correct answers.
    pub answers: Vec<Example>,
    /// The mutants (altered solutions) that are expected to pass. Each entry is a pattern for the mutant's name, and
    /// the reason why that mutant is still correct.
    survivors: Vec<(String, String)>,
}

/// An answer that is graded to test the exercise's checks.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Example {
    /// A short name that is unique within the exercise.
    pub name: String,
    /// The commands to run. A failing command doesn't stop the later ones.
    pub commands: Vec<Command>,
    /// The expected verdict.
    pub kind: ExampleKind,
}

/// The kind of an example, which determines its expected verdict.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ExampleKind {
    /// The exercise's own solution, which must pass.
    Solution,
    /// Another correct answer, which must pass.
    Alternative,
    /// A wrong answer.
    Wrong {
        /// The checks that must fail, numbered from 1.
        fails: Vec<usize>,
        /// The advice that the learner must be shown for this mistake.
        say: Option<String>,
    },
    /// An automatically altered copy of the solution. It must fail unless the author has explained why it's still
    /// correct.
    Mutant {
        /// The author's explanation of why the mutant is still correct.
        correct_because: Option<String>,
    },
}

impl ExampleKind {
    /// Returns `solution`, `alternative`, `wrong` or `mutant`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Solution => "solution",
            Self::Alternative => "alternative",
            Self::Wrong { .. } => "wrong",
            Self::Mutant { .. } => "mutant",
        }
    }
}

impl Examples {
    /// Returns the exercise's solution followed by the listed answers.
    pub fn with_solution(&self, step: &crate::Step) -> Vec<Example> {
        let solution = Example {
            name: "the model answer".to_owned(),
            commands: step.solution.clone(),
            kind: ExampleKind::Solution,
        };
        std::iter::once(solution).chain(self.answers.iter().cloned()).collect()
    }

    /// Returns the mutants of the exercise's solution for a cluster with these nodes.
    pub fn mutants(&self, step: &crate::Step, nodes: &[String]) -> Vec<Example> {
        let mut mutants = Vec::new();
        for (name, commands) in crate::mutate::mutants(&step.solution, nodes) {
            let survivor = self.survivors.iter().find(|(pattern, _)| matches(pattern, &name));
            let correct_because = survivor.map(|(_, reason)| reason.clone());
            mutants.push(Example { name, commands, kind: ExampleKind::Mutant { correct_because } });
        }
        mutants
    }
}

impl Example {
    /// Explains how the check results differ from the expected verdict, or returns `None` if they match it.
    pub fn objection(&self, checks: &[CheckReport]) -> Option<String> {
        let failed = has_failure(checks);
        match &self.kind {
            ExampleKind::Solution | ExampleKind::Alternative => {
                failed.then(|| "this correct answer fails the checks".to_owned())
            }
            ExampleKind::Mutant { correct_because } => (!failed && correct_because.is_none()).then(|| {
                "this mutant (an automatically altered solution) passes the checks; add a check that rejects it, or \
                 explain in [[step.survivor]] why the mutant is correct"
                    .to_owned()
            }),
            ExampleKind::Wrong { fails, say } => objection_to_wrong_answer(fails, say.as_deref(), checks),
        }
    }
}

fn has_failure(checks: &[CheckReport]) -> bool {
    checks.iter().any(|check| !matches!(check.status, Status::Pass | Status::Skip))
}

/// None of the checks numbered in `fails` may pass, and the first must show the advice `say`.
fn objection_to_wrong_answer(fails: &[usize], say: Option<&str>, checks: &[CheckReport]) -> Option<String> {
    for number in fails {
        if checks.get(number - 1).is_some_and(|check| check.status == Status::Pass) {
            return Some(match has_failure(checks) {
                true => format!("check {number} should fail for this wrong answer, but it passes"),
                false => "this wrong answer passes the checks".to_owned(),
            });
        }
    }

    let say = say?;
    let first = checks.get(fails.first()? - 1)?;
    let is_shown = first.hint.as_deref().is_some_and(|hint| hint.contains(say));
    if first.status != Status::Fail || is_shown {
        return None;
    }

    Some(
        "this wrong answer's `say` text isn't shown in the hint; the hint's \"now\" line must \
         contain this answer's `when` text and must not contain the `when` text of an earlier answer"
            .to_owned(),
    )
}

/// Returns whether `name` matches `pattern`, in which `*` matches any text.
fn matches(pattern: &str, name: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(mut rest) = name.strip_prefix(parts.next().unwrap_or_default()) else { return false };
    let Some(last) = parts.next_back() else { return rest.is_empty() };
    for part in parts {
        let Some((_, after)) = rest.split_once(part) else { return false };
        rest = after;
    }
    rest.ends_with(last)
}

/// The nodes on which an exercise's commands can run.
pub(crate) struct Nodes<'n> {
    /// The node for commands without a prompt.
    pub(crate) default: Option<&'n str>,
    pub(crate) all: &'n [String],
}

/// Reads the example answers of a `[[step]]`. A wrong answer can come with advice, which is attached to the check that
/// the answer fails. In a lab that is handed out to students, wrong answers have only their advice and no commands.
pub(crate) fn read(
    step: &Table<'_, '_>,
    nodes: &Nodes<'_>,
    checks: &mut [Check],
    handed_out: bool,
    sink: &mut Sink<'_>,
) -> Examples {
    let mut examples = Examples::default();
    for (key, keys) in [("wrong", WRONG_KEYS), ("alternative", ALTERNATIVE_KEYS)] {
        for mut table in step.tables(key, limits::EXAMPLES, sink) {
            table.name = format!("{} of {}", table.name, step.name);
            table.only(keys, sink);
            let kind = if key == "wrong" { read_wrong_answer(&table, checks, sink) } else { ExampleKind::Alternative };
            if handed_out {
                continue;
            }

            let Some(name) = table.required_text("name", "a short name, such as `name = \"no constraint\"`", sink)
            else {
                continue;
            };
            if examples.answers.iter().any(|other| other.name == name) {
                sink.report(
                    table.line,
                    format!("duplicate answer name `{}` in {}", cut(&name), step.name),
                    "a unique name",
                );
            }
            examples.answers.push(Example { name, commands: read_commands(&table, nodes, sink), kind });
        }
    }

    for table in step.tables("survivor", limits::EXAMPLES, sink) {
        examples.survivors.extend(read_survivor(&table, sink));
    }
    examples
}

fn read_commands(table: &Table<'_, '_>, nodes: &Nodes<'_>, sink: &mut Sink<'_>) -> Vec<Command> {
    if !table.has("run") {
        table.missing("run", "this answer's commands, such as `run = [\"manager1$ ...\"]`", sink);
    }

    let commands = commands(table, "run", nodes.default, sink);
    for command in commands.iter().filter(|c| c.node != LAB_NODE && !nodes.all.contains(&c.node)) {
        sink.report(
            command.source_line,
            format!("unknown node `{}`", command.node),
            format!("one of {}", nodes.all.join(", ")),
        );
    }
    commands
}

/// Returns the pattern for a mutant's name, and the reason why that mutant is correct.
fn read_survivor(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<(String, String)> {
    table.only(SURVIVOR_KEYS, sink);
    let mutant = table.required_text(
        "mutant",
        "the name of a mutant (an altered solution), as printed by `verify --mutate`",
        sink,
    );
    let reason =
        table.required_text("reason", "the reason why this mutant (an altered solution) is still correct", sink);
    mutant.zip(reason)
}

/// Reads `fails`, which has one check number or a list of them.
fn read_fails(table: &Table<'_, '_>, check_count: usize, sink: &mut Sink<'_>) -> Vec<usize> {
    let expected = format!(
        "the number (from 1 to {check_count}) of the check that should reject this answer, or a list of check numbers"
    );
    let Some(value) = table.raw("fails") else {
        table.missing("fails", &expected, sink);
        return Vec::new();
    };

    let entries = match value.get_ref().as_array() {
        Some(list) => list.iter().collect(),
        None => vec![value],
    };
    let numbers = entries.iter().filter_map(|entry| usize::try_from(integer(entry.get_ref())?).ok());
    let fails: Vec<usize> = numbers.filter(|number| (1..=check_count).contains(number)).collect();

    if fails.is_empty() || fails.len() != entries.len() {
        table.wrong("fails", value, &expected, sink);
    }
    fails
}

fn read_wrong_answer(table: &Table<'_, '_>, checks: &mut [Check], sink: &mut Sink<'_>) -> ExampleKind {
    let fails = read_fails(table, checks.len(), sink);
    let when = table.text("when", sink);
    let say = table.text("say", sink);
    if when.is_some() && !table.has("say") {
        table.missing(
            "say",
            "the advice to show the learner if the check's result contains the text given in `when`",
            sink,
        );
    }

    // The advice is shown with the first check that rejects the answer.
    if let Some(say) = &say
        && let Some(number) = fails.first()
        && let Some(check) = checks.get_mut(number - 1)
    {
        let advice = Advice { when: when.unwrap_or_default(), say: say.clone() };
        check.expect.get_or_insert_with(Predicate::anything).feedback.advice.push(advice);
    }
    ExampleKind::Wrong { fails, say }
}
