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
        let mutant = |(name, commands): (String, Vec<Command>)| {
            let known = self.survivors.iter().find(|(pattern, _)| matches(pattern, &name));
            Example { name, commands, kind: ExampleKind::Mutant { correct_because: known.map(|(_, why)| why.clone()) } }
        };
        crate::mutate::mutants(&step.solution, nodes).into_iter().map(mutant).collect()
    }
}

impl Example {
    /// Explains how the check results differ from the expected verdict, or returns `None` if they match it.
    pub fn objection(&self, checks: &[CheckReport]) -> Option<String> {
        let failed = checks.iter().any(|check| !matches!(check.status, Status::Pass | Status::Skip));
        match &self.kind {
            ExampleKind::Solution | ExampleKind::Alternative => {
                failed.then(|| "this correct answer fails the checks".to_owned())
            }
            ExampleKind::Mutant { correct_because } => (!failed && correct_because.is_none()).then(|| {
                "this mutant (an automatically altered solution) passes the checks; add a check that rejects it, or \
                 explain in [[step.survivor]] why the mutant is correct"
                    .to_owned()
            }),
            ExampleKind::Wrong { fails, say } => {
                let check = |number: &usize| checks.get(number - 1);
                let has = |number: &usize, status| check(number).is_some_and(|check| check.status == status);
                if let Some(number) = fails.iter().find(|number| has(number, Status::Pass)) {
                    return Some(match failed {
                        true => format!("check {number} should fail for this wrong answer, but it passes"),
                        false => "this wrong answer passes the checks".to_owned(),
                    });
                }
                let first = fails.first().filter(|number| has(number, Status::Fail)).and_then(check)?;
                let shown = |say: &str| first.hint.as_deref().is_some_and(|hint| hint.contains(say));
                say.as_deref().filter(|say| !shown(say)).map(|_| {
                    "this wrong answer's `say` text isn't shown in the hint; the hint's \"now\" line must \
                     contain this answer's `when` text and must not contain the `when` text of an earlier answer"
                        .to_owned()
                })
            }
        }
    }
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
            let Some(name) = required(&table, "name", "a short name, such as `name = \"no constraint\"`", sink) else {
                continue;
            };
            if examples.answers.iter().any(|other| other.name == name) {
                sink.report(
                    table.line,
                    format!("duplicate answer name `{}` in {}", cut(&name), step.name),
                    "a unique name",
                );
            }
            if !table.has("run") {
                table.missing("run", "this answer's commands, such as `run = [\"manager1$ ...\"]`", sink);
            }
            let commands = commands(&table, "run", nodes.default, sink);
            for command in commands.iter().filter(|c| c.node != LAB_NODE && !nodes.all.contains(&c.node)) {
                sink.report(
                    command.source_line,
                    format!("unknown node `{}`", command.node),
                    format!("one of {}", nodes.all.join(", ")),
                );
            }
            examples.answers.push(Example { name, commands, kind });
        }
    }
    for table in step.tables("survivor", limits::EXAMPLES, sink) {
        table.only(SURVIVOR_KEYS, sink);
        let mutant = required(
            &table,
            "mutant",
            "the name of a mutant (an altered solution), as printed by `verify --mutate`",
            sink,
        );
        examples.survivors.extend(mutant.zip(required(
            &table,
            "reason",
            "the reason why this mutant (an altered solution) is still correct",
            sink,
        )));
    }
    examples
}

fn required(table: &Table<'_, '_>, key: &str, expected: &str, sink: &mut Sink<'_>) -> Option<String> {
    if !table.has(key) {
        table.missing(key, expected, sink);
    }
    table.text(key, sink)
}

fn read_wrong_answer(table: &Table<'_, '_>, checks: &mut [Check], sink: &mut Sink<'_>) -> ExampleKind {
    let expected = format!(
        "the number (from 1 to {}) of the check that should reject this answer, or a list of check numbers",
        checks.len()
    );
    let mut fails = Vec::new();
    match table.raw("fails") {
        None => table.missing("fails", &expected, sink),
        Some(value) => {
            let entries = value.get_ref().as_array().map_or_else(|| vec![value], |list| list.iter().collect());
            let numbers = entries.iter().filter_map(|entry| usize::try_from(integer(entry.get_ref())?).ok());
            fails.extend(numbers.filter(|number| (1..=checks.len()).contains(number)));
            if fails.is_empty() || fails.len() != entries.len() {
                table.wrong("fails", value, &expected, sink);
            }
        }
    }
    let (when, say) = (table.text("when", sink), table.text("say", sink));
    if when.is_some() && !table.has("say") {
        table.missing(
            "say",
            "the advice to show the learner if the check's result contains the text given in `when`",
            sink,
        );
    }
    if let (Some(say), Some(check)) = (&say, fails.first().and_then(|number| checks.get_mut(number - 1))) {
        let advice = Advice { when: when.unwrap_or_default(), say: say.clone() };
        check.expect.get_or_insert_with(Predicate::anything).feedback.advice.push(advice);
    }
    ExampleKind::Wrong { fails, say }
}
