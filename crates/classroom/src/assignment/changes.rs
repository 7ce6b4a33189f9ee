//! Compares two editions of an assignment, exercise by exercise, for a teacher who is about to replace one with the other.

use std::collections::{BTreeMap, BTreeSet};

use lab::Source;
use toml::{Table, Value};

use super::{Assignment, Edition, Exercise};
use crate::variant::{self, Choice};
use crate::{Files, digest};

/// One part of an assignment that differs between two editions.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// The exercise and its part, such as `scale: checks`.
    pub subject: String,
    /// The lines that only the old edition has.
    pub removed: Vec<String>,
    /// The lines that only the new edition has. Both lists are empty if only the order changed.
    pub added: Vec<String>,
}

/// The text of each part, by the part's name.
type Parts = BTreeMap<String, String>;

impl Assignment {
    /// Lists what differs from `old`. Placeholders are shown with their first value.
    pub fn changes_since(&self, old: &Self) -> Vec<Change> {
        let mut changes = compare("assignment", &old.general_parts(), &self.general_parts());

        let before = old.describe_exercises(Self::all_parts);
        let after = self.describe_exercises(Self::all_parts);
        for id in self.exercises() {
            if let (Some(before), Some(after)) = (before.get(id), after.get(id)) {
                changes.extend(compare(id, before, after));
            }
        }
        changes
    }

    /// Returns a digest of what each exercise asks: its text, set-up and files, but not its checks.
    pub(super) fn demands(&self) -> BTreeMap<String, String> {
        self.describe_exercises(|_, edition, exercise| {
            let mut parts = demanded_parts(edition, exercise);
            parts.extend(self.draws_part(exercise));
            let words = parts.iter().flat_map(|(name, text)| text.split_whitespace().chain([name.as_str()]));
            digest::hex(&words.map(str::as_bytes).collect::<Vec<_>>())
        })
    }

    pub(super) fn digests_of_checks(&self) -> BTreeMap<String, String> {
        self.describe_exercises(|assignment, edition, exercise| {
            let parts = assignment.all_parts(edition, exercise);
            digest::short(&[parts.get("checks").map_or(&[], String::as_bytes)])
        })
    }

    fn describe_exercises<T>(&self, describe: impl Fn(&Self, &Edition, &Exercise) -> T) -> BTreeMap<String, T> {
        let sample = self.edition_with("", variant::first(&self.choices)).or_else(|_| self.edition_of(""));
        // The fallback is unreachable, because reading an assignment validates the second of these editions.
        let Ok(edition) = sample else { return BTreeMap::new() };
        edition.exercises.iter().map(|exercise| (exercise.id.clone(), describe(self, &edition, exercise))).collect()
    }

    fn general_parts(&self) -> Parts {
        let placeholders = self.choices.iter().map(|(name, choice)| match choice {
            Choice::OneOf(values) => format!("{name}: {}", values.join(", ")),
            Choice::Number { from, to } => format!("{name}: {from} to {to}"),
        });
        let mut parts = Parts::from([
            ("id".into(), self.id.clone()),
            ("exercises".into(), lines(self.exercises().map(str::to_owned))),
            ("placeholders".into(), lines(placeholders)),
            ("images".into(), self.images.join("\n")),
            ("secret.txt".into(), format!("digest {}", digest::short(&[&self.secret]))),
        ]);
        parts.extend(
            self.questions.iter().map(|question| (format!("question `{}`", question.id), question.text.clone())),
        );
        parts
    }

    /// Describes an exercise from its TOML, so that every kind of check and every key is covered.
    fn all_parts(&self, edition: &Edition, exercise: &Exercise) -> Parts {
        let custom_source = self.custom_labs.get(&exercise.lab.id).map(|source| self.filled(source, &edition.values));
        let source = custom_source.or_else(|| self.chapters.source(&exercise.lab.id));
        let step = source.and_then(|source| step_table(&source, &exercise.step)).unwrap_or_default();

        let weights: Vec<String> = exercise.checks.iter().map(|check| check.weight.to_string()).collect();

        let mut parts = demanded_parts(edition, exercise);
        parts.extend(self.draws_part(exercise));
        parts.insert("points".into(), exercise.points.to_string());
        parts.insert("weights".into(), weights.join(", "));
        parts.insert("hidden checks".into(), self.describe_hidden_checks(exercise));

        // The step's other keys become parts too, except for its id, points, prerequisites and example answers.
        for (key, value) in &step {
            let name = match key.as_str() {
                "id" | "points" | "needs" | "wrong" | "alternative" | "survivor" => continue,
                "check" => "checks",
                "given" => "starting state",
                other => other,
            };
            parts.insert(name.into(), entries(value));
        }
        parts
    }

    /// Covers the draws that the sample edition doesn't have.
    fn draws_part(&self, exercise: &Exercise) -> Option<(String, String)> {
        self.is_drawn(exercise).then(|| ("draws".to_owned(), lines(self.digests_of_draws(&exercise.lab.id))))
    }

    /// Describes the `[[exercise.hidden]]` tables of an exercise.
    fn describe_hidden_checks(&self, exercise: &Exercise) -> String {
        let settings: Table = self.toml.parse().unwrap_or_default();
        let position = self.exercises().position(|id| id == exercise.id).unwrap_or_default();
        let hidden = settings.get("exercise").and_then(|tables| tables.get(position)?.get("hidden"));
        hidden.map(entries).unwrap_or_default()
    }
}

fn demanded_parts(edition: &Edition, exercise: &Exercise) -> Parts {
    let commands = exercise.before().into_iter().flat_map(|step| step.commands_to_run());
    let mut parts = Parts::from([
        ("text".into(), exercise.step().task.clone()),
        ("nodes".into(), exercise.lab.cluster.nodes().join(", ")),
        ("set-up".into(), lines(commands.map(|command| format!("{}$ {}", command.node, command.line)))),
    ]);

    // A chapter's files serve all its exercises. Only those that this one mentions are part of what it asks.
    let mentions =
        lines(parts.values().cloned().chain(exercise.step().solution.iter().map(|command| command.line.clone())));
    for (path, content) in edition.fixtures.get(&exercise.lab.id).into_iter().flat_map(Files::iter) {
        if !exercise.of_book || mentions.contains(path.split('/').next().unwrap_or(path)) {
            let binary = |_| format!("digest {}", digest::short(&[content]));
            parts.insert(format!("/lab/{path}"), core::str::from_utf8(content).map_or_else(binary, lab::unix_text));
        }
    }
    parts
}

fn step_table(source: &Source, id: &str) -> Option<Table> {
    let lab: Table = source.lab.parse().ok()?;
    let step = lab.get("step")?.as_array()?.iter().find(|step| step.get("id").and_then(Value::as_str) == Some(id));
    step?.as_table().cloned()
}

/// Formats a value with one line for each element. A check starts with its description.
fn entries(value: &Value) -> String {
    match value {
        Value::Array(list) => lines(list.iter().map(entries)),
        Value::String(text) => text.clone(),
        Value::Table(table) => {
            let mut rest = table.clone();
            let words = rest.remove("words").map(|words| entries(&words) + " ").unwrap_or_default();
            format!("{words}{}", Value::Table(rest))
        }
        other => other.to_string(),
    }
}

fn lines(all: impl Iterator<Item = String>) -> String {
    all.collect::<Vec<_>>().join("\n")
}

fn compare(owner: &str, before: &Parts, after: &Parts) -> Vec<Change> {
    let mut changes = Vec::new();
    for name in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
        let old = before.get(name).map_or("", String::as_str);
        let new = after.get(name).map_or("", String::as_str);
        if old != new {
            changes.push(Change {
                subject: format!("{owner}: {name}"),
                removed: only_in(old, new),
                added: only_in(new, old),
            });
        }
    }
    changes
}

fn only_in(text: &str, other: &str) -> Vec<String> {
    let shared: BTreeSet<&str> = other.lines().collect();
    text.lines().filter(|line| !shared.contains(line)).map(str::to_owned).collect()
}
