//! Generates the handout: the answer sheet and the files that `swarmlab start` needs to create the student's lab.
//!
//! Only the TOML keys in an allowlist are copied into the handout, so forgetting about a key can't leak it to students.
//! The book's chapters are public, so they keep whatever the student's lab uses.

use std::collections::BTreeSet;

use lab::{Diagnostic, Source};
use toml::{Table, Value};

use super::book::{Book, CONTEXT, LINKED};
use super::exceptions::FILE;
use super::markdown::without_comments;
use super::{Assignment, Edition, Exercise, brief, sheet};
use crate::Files;
use crate::due::LateRule;

/// The keys of a step in `lab.toml` that are always copied into the handout. Whether hints and checks are copied
/// depends on the teacher's settings.
const PUBLIC_STEP_KEYS: &[&str] = &[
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
    /// Returns the files to hand out to `student`. If the assignment is the same for all students, pass `None` to get
    /// one handout for everyone.
    ///
    /// Also returns a diagnostic for each solution or hidden check that the handout reveals, for example in text that
    /// the teacher wrote.
    pub fn handout(&self, edition: &Edition, student: Option<&str>) -> (Files, Vec<Diagnostic>) {
        let mut files = Files::new();
        files.text(sheet::FILE, sheet::write(self, edition, student, &Default::default(), &Default::default()));
        self.add_texts(edition, &mut files);

        let mut book = self.student_book(edition);
        for (id, source) in &self.custom_labs {
            let source = self.filled(source, &edition.values);
            files.text(&format!("exercises/{id}/chapter.md"), without_comments(&source.chapter));
            files.text(&format!("exercises/{id}/lab.toml"), self.student_lab(&source, &BTreeSet::new()));
            let solved = edition.solved_for_students(id);
            if !solved.is_empty() {
                book.set_up.insert(id.clone(), self.student_lab(&source, &solved));
            }
            for (path, content) in edition.fixtures.get(id).into_iter().flat_map(Files::iter) {
                let script = lab::sealed_script(path, content);
                files
                    .raw(&format!("exercises/{id}/fixtures/{path}"), script.as_ref().map_or(content, String::as_bytes));
            }
        }

        let has_book = !book.chapters.is_empty() || !book.set_up.is_empty();
        let version = if has_book { Book::HANDOUT_VERSION } else { super::FORMAT_VERSION };
        files.text(FILE, self.student_toml(edition, student, version));
        let found = self.leaks(edition, &files);

        if has_book {
            files.raw(Book::FILE, &book.pack());
        }
        (files, found)
    }

    /// Adds the briefs, and the pictures of all texts.
    fn add_texts(&self, edition: &Edition, files: &mut Files) {
        self.introduction().pictures.iter().for_each(|(path, content)| files.raw(path, content));
        for exercise in &edition.exercises {
            let brief = self.compose(edition, exercise);
            brief.pictures.iter().for_each(|(path, content)| files.raw(path, content));
            if brief.text != exercise.step().task.trim() {
                files.text(&brief::path_of(exercise), brief.text + "\n");
            }
        }
    }

    /// Returns the students' copy of the book's chapters.
    fn student_book(&self, edition: &Edition) -> Book {
        let mut book = self.chapters.clone();
        for (id, chapter) in &mut book.chapters {
            let Some(source) = self.chapters.source(id) else { continue };
            let exercises: Vec<&Exercise> =
                edition.exercises.iter().filter(|exercise| exercise.lab.id == *id).collect();

            // This parse can't fail, because the lab was validated when the assignment was read.
            let mut lab: Table = source.lab.parse().unwrap_or_default();
            let steps = lab.get_mut("step").and_then(Value::as_array_mut).into_iter().flatten();
            steps.filter_map(Value::as_table_mut).for_each(|step| self.remove_answers(step, &exercises));

            chapter.files.keep(|path| path != CONTEXT && !path.starts_with(LINKED));
            chapter.files.text("lab.toml", toml::to_string(&lab).unwrap_or_default());
            chapter.files.text("chapter.md", without_comments(&source.chapter));
        }
        book
    }

    /// Removes the example answers from a step of the book, and its solution unless that sets up one of `exercises`.
    fn remove_answers(&self, step: &mut Table, exercises: &[&Exercise]) {
        let id = step.get("id").and_then(Value::as_str).unwrap_or_default();
        let assigned = exercises.iter().find(|exercise| exercise.step == id);
        let is_prerequisite = exercises.iter().flat_map(|exercise| exercise.before()).any(|earlier| earlier.id == id);

        remove_prohibitions(step);
        step.remove("alternative");
        step.remove("survivor");
        let wrong = step.get_mut("wrong").and_then(Value::as_array_mut).into_iter().flatten();
        for answer in wrong.filter_map(Value::as_table_mut) {
            answer.retain(|key, _| ["fails", "say", "when"].contains(&key));
        }
        if !self.hints || assigned.is_none() {
            step.remove("hints");
        }

        if !is_prerequisite {
            step.remove("solution");
            // Leave a stub that names the solution's node, because a command without a prompt runs on that node.
            if let Some(exercise) = assigned {
                step.insert("solution".to_owned(), vec![format!("{}$ true", exercise.node())].into());
            }
        }
    }

    fn student_toml(&self, edition: &Edition, student: Option<&str>, version: i64) -> String {
        let quoted = |text: &str| Value::from(text).to_string();
        let mut out = "# Written by `swarmlab class handout`. Run `swarmlab start` in this folder, and write your answers in sheet.md.\n".to_owned();
        let mut write_key = |key: &str, value: String| out.push_str(&format!("{key} = {value}\n"));

        let introduction = self.introduction().text;
        write_key("format_version", version.to_string());
        write_key("handout", "true".into());
        write_key("edition", quoted(&self.edition));
        write_key("id", quoted(&self.id));
        write_key("title", quoted(&self.title));
        for (key, text) in [("student", student.unwrap_or_default()), ("text", &introduction), ("book", &self.book)] {
            if !text.is_empty() {
                write_key(key, quoted(text));
            }
        }

        if let Some(due) = &self.due {
            let at = if due.zone_name.is_empty() { due.at.to_string() } else { due.local() };
            write_key("due", quoted(&at));
            if !due.zone_name.is_empty() {
                write_key("time_zone", quoted(&due.zone_name));
            }
        }

        if let Some(attempts) = self.attempts {
            write_key("attempts", attempts.to_string());
        }
        if !self.images.is_empty() {
            write_key("images", Value::from(self.images.clone()).to_string());
        }
        write_key("hints", self.hints.to_string());
        write_key("hint_costs", self.hint_costs.to_string());
        write_key("show_checks", self.show_checks.to_string());

        out.extend(self.late.as_ref().map(late_table));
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

    /// Returns the students' copy of a custom `lab.toml`. It has no reset commands or comments, and solutions only for
    /// the `solved` steps. It also omits checks whose expected value would reveal the answer (those marked `riddle`).
    fn student_lab(&self, source: &Source, solved: &BTreeSet<&str>) -> String {
        // The fallback is unreachable, because the lab was validated when the assignment was read.
        let lab: Table = source.lab.parse().unwrap_or_default();
        let mut out = Table::new();
        for key in ["format_version", "title", "slug", "cluster"] {
            out.extend(lab.get(key).map(|value| (key.to_owned(), value.clone())));
        }

        let steps = list(&lab, "step").filter_map(Value::as_table);
        out.insert("step".into(), Value::Array(steps.map(|step| self.student_step(step, solved).into()).collect()));
        toml::to_string(&out).unwrap_or_default()
    }

    /// Returns the students' copy of one step of a custom lab.
    fn student_step(&self, step: &Table, solved: &BTreeSet<&str>) -> Table {
        let mut known: Table =
            PUBLIC_STEP_KEYS.iter().filter_map(|key| Some(((*key).to_owned(), step.get(*key)?.clone()))).collect();
        let is_exercise = step.get("kind").and_then(Value::as_str) == Some("exercise");

        if step.get("id").and_then(Value::as_str).is_some_and(|id| solved.contains(id)) {
            known.extend(step.get("solution").map(|solution| ("solution".to_owned(), solution.clone())));
        }
        known.insert("given".into(), without_riddles(step, "given"));
        if !is_exercise || self.show_checks {
            known.insert("check".into(), without_riddles(step, "check"));
            known.insert("wrong".into(), Value::Array(advice(step)));
        }
        if is_exercise && self.hints {
            known.insert("hints".into(), Value::Array(safe_hints(step)));
        }

        remove_prohibitions(&mut known);
        known.retain(|_, value| !matches!(value, Value::Array(list) if list.is_empty()));
        // Copy `needs` even if the list is empty. A step without that key would depend on the previous step.
        known.extend(step.get("needs").map(|needs| ("needs".to_owned(), needs.clone())));
        known
    }

    /// Finds the places where the handout reveals a solution, a hidden check or the content of `secret.txt`.
    fn leaks(&self, edition: &Edition, files: &Files) -> Vec<Diagnostic> {
        let secrets = self.secrets(edition);

        let mut found = Vec::new();
        // The sheet repeats the briefs.
        for (path, content) in
            files.iter().filter(|(path, _)| !path.starts_with(super::TEXT_DIR) || !path.ends_with(".md"))
        {
            let text = String::from_utf8_lossy(content);
            for (secret, what) in &secrets {
                if let Some((before, _)) = text.split_once(secret.as_str()) {
                    let line = before.matches('\n').count() + 1;
                    found.push(Diagnostic::new(
                        path,
                        line,
                        format!("{what} is visible to students here"),
                        "a handout that gives nothing away; change either this text or the solution, check or secret that it matches",
                    ));
                }
            }
        }
        found
    }

    /// Returns each text that students must not see, with a phrase that says what it is.
    fn secrets(&self, edition: &Edition) -> Vec<(String, String)> {
        let mut secrets = Vec::new();
        for exercise in edition.exercises.iter().filter(|exercise| !exercise.of_book) {
            for line in telling_lines(exercise) {
                secrets.push((line.to_owned(), format!("the solution of `{}`", exercise.id)));
            }
        }

        for exercise in &edition.exercises {
            for hidden in exercise.checks.iter().filter(|weighted| weighted.hidden) {
                secrets.push((hidden.check.words.clone(), format!("a hidden check of `{}`", exercise.id)));
            }
        }

        if !self.secret.is_empty() {
            secrets.push((String::from_utf8_lossy(&self.secret).into_owned(), "the content of secret.txt".to_owned()));
        }
        secrets
    }
}

/// Returns the lines of a solution that the student has to find. The lab supplies those that its set-up runs, and its own scripts,
/// unless nothing else is left.
fn telling_lines(exercise: &Exercise) -> Vec<&str> {
    let set_up: Vec<_> = exercise.before().into_iter().flat_map(|step| &step.commands).collect();
    let is_supplied =
        |line: &&str| line.starts_with("sh /lab/") || set_up.iter().any(|command| command.line.contains(line));

    let lines = exercise.step().solution.iter().map(|command| command.line.as_str()).filter(|line| line.len() > 7);
    let (supplied, own): (Vec<_>, Vec<_>) = lines.partition(is_supplied);
    if own.is_empty() { supplied } else { own }
}

/// Only grading uses this key, and a student's release up to 0.3.0 would refuse it.
fn remove_prohibitions(step: &mut Table) {
    let checks = step.get_mut("check").and_then(Value::as_array_mut).into_iter().flatten();
    checks.filter_map(Value::as_table_mut).for_each(|check| drop(check.remove("prohibition")));
}

fn late_table(rule: &LateRule) -> String {
    let mut table = format!("\n[late]\ncosts = {}\nmost = {}\n", rule.costs, rule.most);
    let grace = Some(rule.grace).filter(|grace| !grace.is_zero());
    for (key, duration) in [("grace", grace), ("each", Some(rule.each)), ("closes", rule.closes)] {
        table.extend(duration.map(|duration| format!("{key} = \"{}s\"\n", duration.as_secs())));
    }
    table
}

/// Iterates over the array under `key`, if there is one.
fn list<'t>(table: &'t Table, key: &str) -> impl Iterator<Item = &'t Value> {
    table.get(key).and_then(Value::as_array).into_iter().flatten()
}

/// Returns a step's hints, except those that quote the solution, as the last one often does. Students can read the
/// generated file.
fn safe_hints(step: &Table) -> Vec<Value> {
    let solution = lines(step.get("solution"));
    let gives_away = |hint: &str| solution.iter().any(|line| hint.contains(line));
    list(step, "hints").filter(|hint| !hint.as_str().is_some_and(gives_away)).cloned().collect()
}

fn without_riddles(step: &Table, key: &str) -> Value {
    Value::Array(list(step, key).filter(|check| !is_riddle(check)).cloned().collect())
}

fn is_riddle(check: &Value) -> bool {
    check.get("riddle").and_then(Value::as_bool) == Some(true)
}

/// Returns the advice that a step gives for known wrong answers, for inclusion in the handout. The commands of those
/// answers are omitted, because they are often close to the solution.
///
/// Each piece of advice refers to a check by number. These numbers are adjusted, because the handout omits the checks
/// that would reveal the answer (those marked `riddle`).
fn advice(step: &Table) -> Vec<Value> {
    let handed_out: Vec<i64> =
        (1..).zip(list(step, "check")).filter(|(_, check)| !is_riddle(check)).map(|(n, _)| n).collect();
    list(step, "wrong").filter_map(|wrong_answer| renumbered_advice(wrong_answer, &handed_out)).collect()
}

/// Returns the advice for one wrong answer. `handed_out` has the original numbers of the checks in the handout.
fn renumbered_advice(wrong_answer: &Value, handed_out: &[i64]) -> Option<Value> {
    let fails = wrong_answer.get("fails")?;
    let first = fails.get(0).unwrap_or(fails).as_integer()?;
    let (number, _) = (1_i64..).zip(handed_out).find(|(_, number)| **number == first)?;

    let mut entry =
        Table::from_iter([("fails".to_owned(), number.into()), ("say".to_owned(), wrong_answer.get("say")?.clone())]);
    entry.extend(wrong_answer.get("when").map(|when| ("when".to_owned(), when.clone())));
    Some(Value::Table(entry))
}

/// Returns the command lines of a step's `solution` value, without prompts. Every TOML form of the value is accepted.
fn lines(solution: Option<&Value>) -> Vec<String> {
    let entries = match solution {
        Some(Value::Array(list)) => list.iter().collect(),
        Some(single) => vec![single],
        None => Vec::new(),
    };
    let texts = entries.into_iter().filter_map(|entry| entry.as_str().or_else(|| entry.get("run")?.as_str()));
    texts.map(|text| text.split_once("$ ").map_or(text, |(_, line)| line).trim().to_owned()).collect()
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
