//! What students are handed: the sheet, and what `swarmlab start` needs to make their lab. Made anew from what may be known,
//! key by key, never by taking secrets out of a copy: what nobody thought of stays with the teacher.

use lab::{Diagnostic, Source};
use toml::{Table, Value};

use super::read::FILE;
use super::{Assignment, Edition, sheet};
use crate::Files;

/// The keys of a step that students may know; hints and checks as far as the teacher allows.
const STEP: &[&str] = &[
    "id",
    "title",
    "kind",
    "node",
    "timeout",
    "points",
    "needs",
    "exit",
    "continue_on_error",
    "recording",
    "settle",
    "requires",
    "skip",
];

impl Assignment {
    /// The folder for this student, or for all where nothing differs between them (`student` is `None`). With it comes where a
    /// solution or a hidden check can be read in it after all: a teacher's text may hold one.
    pub fn handout(&self, edition: &Edition, student: Option<&str>) -> (Files, Vec<Diagnostic>) {
        let mut files = Files::new();
        files.text(sheet::FILE, sheet::write(self, edition, student, &Default::default(), &Default::default()));
        files.text(FILE, self.student_toml(edition, student));
        for (id, source) in &self.own {
            let source = self.filled(source, &edition.values);
            files.text(&source.chapter_path, without_comments(&source.chapter));
            files.text(&source.lab_path, self.student_lab(&source));
            for (path, content) in edition.fixtures.get(id).into_iter().flat_map(Files::iter) {
                files.raw(&format!("exercises/{id}/fixtures/{path}"), content);
            }
        }
        let found = self.leaks(edition, &files);
        (files, found)
    }

    fn student_toml(&self, edition: &Edition, student: Option<&str>) -> String {
        let quoted = |text: &str| Value::from(text).to_string();
        let mut out = "# Made by `swarmlab class handout`. `swarmlab start` in this folder makes the lab; answers go into sheet.md.\n".to_owned();
        let mut say = |key: &str, value: String| out.push_str(&format!("{key} = {value}\n"));
        say("format_version", super::FORMAT_VERSION.to_string());
        say("handout", "true".into());
        say("edition", quoted(&self.edition));
        say("id", quoted(&self.id));
        say("title", quoted(&self.title));
        for (key, text) in [("student", student.unwrap_or_default()), ("text", &self.text), ("book", &self.book)] {
            if !text.is_empty() {
                say(key, quoted(text));
            }
        }
        if let Some(due) = &self.due {
            let at = if due.zone_name.is_empty() { due.at.to_string() } else { due.local() };
            say("due", quoted(&at));
            if !due.zone_name.is_empty() {
                say("time_zone", quoted(&due.zone_name));
            }
        }
        if let Some(attempts) = self.attempts {
            say("attempts", attempts.to_string());
        }
        say("hints", self.hints.to_string());
        say("hint_costs", self.hint_costs.to_string());
        say("show_checks", self.show_checks.to_string());
        for (exercise, plan) in edition.exercises.iter().zip(&self.plans) {
            out.push_str(&format!(
                "\n[[exercise]]\nid = {}\nfrom = {}\ntitle = {}\npoints = {}\n",
                quoted(&exercise.id),
                quoted(&format!("{}/{}", plan.lab, plan.step)),
                quoted(&exercise.title),
                exercise.points
            ));
        }
        out
    }

    /// An own lab without solutions, resets, comments, and answers to riddles.
    fn student_lab(&self, source: &Source) -> String {
        // the lab was parsed before
        let lab: Table = source.lab.parse().unwrap_or_default();
        let mut out = Table::new();
        for key in ["format_version", "title", "slug", "cluster"] {
            out.extend(lab.get(key).map(|value| (key.to_owned(), value.clone())));
        }
        let steps = lab.get("step").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_table);
        let steps = steps.map(|step| {
            let mut known: Table =
                STEP.iter().filter_map(|key| Some(((*key).to_owned(), step.get(*key)?.clone()))).collect();
            let exercise = step.get("kind").and_then(Value::as_str) == Some("exercise");
            let open = |key: &str| {
                let checks = step.get(key).and_then(Value::as_array).into_iter().flatten();
                Value::Array(checks.filter(|check| !is_riddle(check)).cloned().collect())
            };
            known.insert("given".into(), open("given"));
            if !exercise || self.show_checks {
                known.insert("check".into(), open("check"));
                known.insert("wrong".into(), Value::Array(advice(step)));
            }
            if exercise && self.hints {
                // the last hint is often the solution itself, and everybody can read a file
                let solution = lines(step.get("solution"));
                let hints = step.get("hints").and_then(Value::as_array).into_iter().flatten();
                let gives_away =
                    |hint: &&Value| hint.as_str().is_some_and(|hint| solution.iter().any(|line| hint.contains(line)));
                let hints: Vec<Value> = hints.filter(|hint| !gives_away(hint)).cloned().collect();
                known.insert("hints".into(), Value::Array(hints));
            }
            known.retain(|_, value| !matches!(value, Value::Array(list) if list.is_empty()));
            // `needs = []` says that nothing is needed, whereas no `needs` means the step before
            known.extend(step.get("needs").map(|needs| ("needs".to_owned(), needs.clone())));
            Value::Table(known)
        });
        out.insert("step".into(), Value::Array(steps.collect()));
        toml::to_string(&out).unwrap_or_default()
    }

    /// Where what must not be known can be read.
    fn leaks(&self, edition: &Edition, files: &Files) -> Vec<Diagnostic> {
        let mut secrets: Vec<(String, String)> = Vec::new();
        for exercise in edition.exercises.iter().filter(|exercise| !exercise.of_book) {
            let solution = exercise.step().solution.iter().filter(|command| command.line.len() > 7);
            secrets
                .extend(solution.map(|command| (command.line.clone(), format!("the solution of `{}`", exercise.id))));
        }
        for exercise in &edition.exercises {
            let hidden = exercise.checks.iter().filter(|weighed| weighed.hidden);
            secrets.extend(
                hidden.map(|weighed| (weighed.check.words.clone(), format!("a hidden check of `{}`", exercise.id))),
            );
        }
        secrets.extend(
            (!self.secret.is_empty())
                .then(|| (String::from_utf8_lossy(&self.secret).into_owned(), "the secret".to_owned())),
        );
        let mut found = Vec::new();
        for (path, content) in files.iter() {
            let text = String::from_utf8_lossy(content);
            for (secret, what) in &secrets {
                if let Some((before, _)) = text.split_once(secret.as_str()) {
                    let line = before.matches('\n').count() + 1;
                    found.push(Diagnostic::new(
                        path,
                        line,
                        format!("{what} can be read here"),
                        "another text, or another solution",
                    ));
                }
            }
        }
        found
    }
}

fn is_riddle(check: &Value) -> bool {
    check.get("riddle").and_then(Value::as_bool) == Some(true)
}

/// The advice of a step's wrong answers, without their commands, which are often nearly the solution. Checks are renumbered
/// because riddles aren't handed out.
fn advice(step: &Table) -> Vec<Value> {
    let list = |key: &str| step.get(key).and_then(Value::as_array).into_iter().flatten();
    let handed_out: Vec<i64> =
        (1..).zip(list("check")).filter(|(_, check)| !is_riddle(check)).map(|(n, _)| n).collect();
    let advice = |wrong: &Value| {
        let fails = wrong.get("fails")?;
        let first = fails.get(0).unwrap_or(fails).as_integer()?;
        let (number, _) = (1_i64..).zip(&handed_out).find(|(_, number)| **number == first)?;
        let mut entry =
            Table::from_iter([("fails".to_owned(), number.into()), ("say".to_owned(), wrong.get("say")?.clone())]);
        entry.extend(wrong.get("when").map(|when| ("when".to_owned(), when.clone())));
        Some(Value::Table(entry))
    };
    list("wrong").filter_map(advice).collect()
}

/// The command lines of a `solution`, in whatever way they are written, without prompts.
fn lines(solution: Option<&Value>) -> Vec<String> {
    let entries = match solution {
        Some(Value::Array(list)) => list.iter().collect(),
        Some(one) => vec![one],
        None => Vec::new(),
    };
    let texts = entries.into_iter().filter_map(|entry| entry.as_str().or_else(|| entry.get("run")?.as_str()));
    texts.map(|text| text.split_once("$ ").map_or(text, |(_, line)| line).trim().to_owned()).collect()
}

/// A chapter without `<!-- ... -->`, which no reader sees and every student can read. Those in code blocks are text.
fn without_comments(chapter: &str) -> String {
    use pulldown_cmark::{Event, Parser};
    let html = Parser::new(chapter)
        .into_offset_iter()
        .filter(|(event, _)| matches!(event, Event::Html(_) | Event::InlineHtml(_)));
    let html: Vec<core::ops::Range<usize>> = html.map(|(_, range)| range).collect();
    let mut out = String::with_capacity(chapter.len());
    let mut rest = 0;
    while let Some(at) = chapter.get(rest..).and_then(|text| text.find("<!--")).map(|at| rest + at) {
        let end = chapter.get(at..).and_then(|text| text.find("-->")).map_or(chapter.len(), |length| at + length + 3);
        let kept = if html.iter().any(|range| range.contains(&at)) { at } else { end };
        out.push_str(chapter.get(rest..kept).unwrap_or_default());
        rest = end;
    }
    out.push_str(chapter.get(rest..).unwrap_or_default());
    out
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn advice_is_handed_out_without_commands_or_riddles() {
        let step = "check = [{ riddle = true }, {}]\n\
                    wrong = [{ run = 'a', fails = 1, say = 'riddle' }, { run = 'b', fails = [2, 1], say = 's' }, { fails = 2 }]";
        let expected: Table = "fails = 1\nsay = 's'".parse().unwrap();
        assert_eq!(advice(&step.parse().unwrap()), [Value::Table(expected)]);
    }
}
