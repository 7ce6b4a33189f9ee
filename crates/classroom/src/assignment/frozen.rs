//! Freezes the tasks of an assignment when it is handed out, and remembers the editions that came before.
//!
//! The *tasks* are the exercises with their texts, checks, weights, set-up and files, the written questions, and the variants and
//! images. Everything else in `assignment.toml`, such as dates, points and adjustments, is a *setting*, which takes effect when it is edited.

use std::collections::BTreeMap;

use lab::Diagnostic;
use serde::{Deserialize, Serialize};
use toml::{Table, Value};

use super::book::Book;
use super::exceptions::FILE;
use super::stamp::Stamp;
use super::{Assignment, Question, RELEASE, read, stored};
use crate::variant::{self, Choices};
use crate::{Files, Points, Student, digest};

/// The frozen copy's file name in the teacher's folder.
pub const FROZEN: &str = "frozen.json";

/// Version 2 added the written questions and the rule for unsolved exercises.
const FORMAT_VERSION: u64 = 2;

/// The keys of `assignment.toml` that define the tasks.
const TASK_KEYS: [&str; 4] = ["id", "exercise", "variant", "images"];
/// The keys of an `[[exercise]]` that are settings.
const SETTING_KEYS: [&str; 3] = ["points", "title", "read_on"];

#[derive(Serialize, Deserialize)]
struct Frozen {
    release: String,
    edition: String,
    earlier_editions: BTreeMap<String, Asked>,
    #[serde(with = "stored::files")]
    files: Files,
    book: Book,
    /// Version 1 leaves them to the settings.
    questions: Option<Vec<FrozenQuestion>>,
    #[serde(default)]
    caps_unsolved: bool,
    /// The students who got variants, which depend on their ids.
    #[serde(default)]
    students: Vec<Student>,
}

/// A written question. Its title and points count only if `assignment.toml` no longer has it.
#[derive(Serialize, Deserialize)]
struct FrozenQuestion {
    id: String,
    text: String,
    title: String,
    points: Points,
}

impl FrozenQuestion {
    fn of(question: &Question) -> Self {
        let Question { id, text, title, points, .. } = question.clone();
        Self { id, text, title, points }
    }

    fn with_settings(self, current: &[Question]) -> Question {
        let Self { id, text, title, points } = self;
        match current.iter().find(|question| question.id == id) {
            Some(question) => question.clone().with_text(text),
            None => Question { id, text, title, points, rubric: Vec::new() },
        }
    }
}

/// What an edition asked, in enough detail to tell whether a later one asks a student the same.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Asked {
    demands: BTreeMap<String, String>,
    choices: Choices,
    /// A digest of the id and the secret, from which the values are drawn.
    seed: String,
    /// A digest of each exercise's visible checks. Version 1 has neither these nor the questions.
    #[serde(default)]
    checks: BTreeMap<String, String>,
    questions: Option<BTreeMap<String, String>>,
}

impl Assignment {
    /// Parses an assignment folder like [`read`](Self::read), but keeps a copy of the chapters that it uses. Handouts then
    /// contain that copy, and editions contain its files.
    pub fn draft(folder: &Files, book: &Book) -> Result<Self, Vec<Diagnostic>> {
        read::with_book(folder, None, book)
    }

    /// Reads the settings from `folder`, and the tasks from the content of its [`FROZEN`] file.
    pub fn read_frozen(folder: &Files, frozen: &[u8]) -> Result<Self, Vec<Diagnostic>> {
        let remedy =
            "the file as swarmlab wrote it; restore it from a backup, or delete it and run `swarmlab class handout`";
        let frozen: Frozen = stored::read(FROZEN, FORMAT_VERSION, frozen, remedy).map_err(|error| vec![error])?;

        let mut assignment = read::with_book(folder, Some(&frozen.files), &frozen.book).map_err(|mut found| {
            let stamp = Stamp { release: Some(frozen.release.clone()), ..Stamp::default() };
            if let Some(release) = stamp.unknown_release() {
                let what = format!("a newer swarmlab ({release}) froze this assignment");
                found.push(Diagnostic::new(FROZEN, 1, what, "that release or a later one; upgrade swarmlab"));
            }
            found
        })?;
        assignment.edition = frozen.edition;
        assignment.earlier_editions = frozen.earlier_editions;
        assignment.caps_unsolved = frozen.caps_unsolved;
        assignment.earlier_students = frozen.students;
        if let Some(questions) = frozen.questions {
            assignment.questions = questions.into_iter().map(|one| one.with_settings(&assignment.questions)).collect();
        }
        Ok(assignment)
    }

    /// Returns the content of the [`FROZEN`] file. It has the solutions and the secret, so it isn't for students.
    pub fn frozen(&self) -> String {
        stored::write(
            FORMAT_VERSION,
            &Frozen {
                release: RELEASE.to_owned(),
                edition: self.edition.clone(),
                earlier_editions: self.earlier_editions.clone(),
                files: self.task_files(&[]),
                book: self.chapters.clone(),
                questions: Some(self.questions.iter().map(FrozenQuestion::of).collect()),
                caps_unsolved: self.caps_unsolved,
                students: if self.choices.is_empty() { Vec::new() } else { self.earlier_students.clone() },
            },
        )
    }

    /// Lets an exercise that isn't solved earn at most half of its points. That is for assignments that nobody has yet.
    pub fn cap_unsolved(&mut self) {
        self.caps_unsolved = true;
    }

    /// Returns the copy of the chapters that the exercises come from.
    pub fn chapters(&self) -> &Book {
        &self.chapters
    }

    /// Returns whether both assignments have the same tasks, apart from line endings.
    pub fn has_tasks_of(&self, other: &Self) -> bool {
        self.name_of_tasks() == other.name_of_tasks()
    }

    /// Stored replays depend on `tasks_digest`, so that leaves out the written questions.
    fn name_of_tasks(&self) -> String {
        if self.questions.is_empty() {
            return self.tasks_digest.clone();
        }
        digest::short(&[self.tasks_digest.as_bytes(), format!("{:?}", self.question_digests()).as_bytes()])
    }

    fn question_digests(&self) -> BTreeMap<String, String> {
        let words = |text: &str| digest::short(&Vec::from_iter(text.split_whitespace().map(str::as_bytes)));
        self.questions.iter().map(|question| (question.id.clone(), words(&question.text))).collect()
    }

    /// Returns whether the edition is named after these texts alone, as releases up to 0.2.0 named it.
    pub fn is_named_after_texts(&self) -> bool {
        self.edition == self.texts_digest
    }

    /// Names the edition after all of its tasks, unless `assignment.toml` names it.
    pub fn name_edition(&mut self) {
        if self.is_named_after_texts() {
            self.edition = self.name_of_tasks();
        }
    }

    /// Makes this the edition that follows `previous`, whose sheets stay valid.
    pub fn supersede(&mut self, previous: &Self) {
        self.earlier_editions.clone_from(&previous.earlier_editions);
        self.earlier_students.clone_from(&previous.earlier_students);
        self.caps_unsolved = previous.caps_unsolved;
        if self.has_tasks_of(previous) {
            self.edition.clone_from(&previous.edition);
            return;
        }

        self.name_edition();
        let asked = previous.asked().clone();
        if !previous.chapters.depends_on_release() {
            self.earlier_editions.entry(previous.texts_digest.clone()).or_insert_with(|| asked.clone());
        }
        self.earlier_editions.insert(previous.edition.clone(), asked);
    }

    /// Records the teacher's decision that the sheets of `edition` are graded like those of this edition.
    pub fn accept_edition(&mut self, edition: &str) {
        let checks = self.earlier_editions.get(edition).map(|earlier| earlier.checks.clone()).unwrap_or_default();
        self.earlier_editions.insert(edition.to_owned(), Asked { checks, ..self.asked().clone() });
    }

    /// Returns whether `edition` is a name that some release gives to these tasks.
    pub fn is_called(&self, edition: &str) -> bool {
        [&self.edition, &self.texts_digest, &self.tasks_digest].iter().any(|name| *name == edition)
            || self.name_of_tasks() == edition
    }

    /// Like [`is_called`](Self::is_called), but not for an edition that this one has replaced.
    pub(crate) fn is_current(&self, edition: &str) -> bool {
        self.edition == edition || (self.is_called(edition) && !self.earlier_editions.contains_key(edition))
    }

    /// Returns whether a sheet's edition is known to have had other checks for an exercise.
    pub(crate) fn has_changed_checks(&self, stamp: &Stamp, exercise: &str) -> bool {
        let earlier = stamp
            .edition
            .as_ref()
            .filter(|name| **name != self.edition)
            .and_then(|name| self.earlier_editions.get(name));
        earlier
            .and_then(|asked| asked.checks.get(exercise))
            .is_some_and(|old| self.asked().checks.get(exercise) != Some(old))
    }

    /// Returns whether the sheets of `edition` are for these tasks, or for ones that they replaced.
    pub(crate) fn knows_edition(&self, edition: &str) -> bool {
        self.is_called(edition) || self.earlier_editions.contains_key(edition)
    }

    /// Records that the assignment may have been handed out with any of these releases, so that grading asks the teacher.
    pub fn doubt_release(&mut self, releases: &[&str]) {
        self.possible_releases = releases.iter().map(|&release| release.to_owned()).collect();
    }

    /// Returns the exercises that a student's sheet asked differently or not at all, or `None` if it's unknown what it asked.
    pub(crate) fn changed_for(&self, stamp: &Stamp, student: &str) -> Option<Vec<&str>> {
        // Two releases can have the same texts but different checks.
        let is_same_book = stamp.handed_out_by.is_none_or(|release| self.chapters.is_from(release));
        let is_current_edition = stamp.edition.as_ref().is_none_or(|edition| *edition == self.edition);
        if is_same_book && is_current_edition {
            return Some(Vec::new());
        }

        let edition = stamp.edition.as_ref()?;
        if let Some(earlier) = self.earlier_editions.get(edition) {
            return Some(self.asked_differently(earlier, student));
        }

        let is_alias_of_this_edition = is_same_book && self.is_called(edition);
        is_alias_of_this_edition.then(Vec::new)
    }

    /// Returns the exercises that an `earlier` edition asked `student` differently or not at all.
    fn asked_differently(&self, earlier: &Asked, student: &str) -> Vec<&str> {
        // With other placeholder values, every exercise counts as changed.
        let now = self.asked();
        let values = self.values(student);
        let old_values = variant::draw(&earlier.choices, &self.secret, &self.id, student);
        let had_placeholders = !old_values.is_empty();
        let a_value_differs = old_values.iter().any(|(name, old)| values.get(name).is_some_and(|value| value != old));
        if had_placeholders && (earlier.seed != now.seed || a_value_differs) {
            return self.exercises().collect();
        }

        let exercises = self.exercises().filter(|id| earlier.demands.get(*id) != now.demands.get(*id));
        let is_new = |id: &&str| {
            earlier
                .questions
                .as_ref()
                .zip(now.questions.as_ref())
                .is_some_and(|(old, new)| old.get(*id) != new.get(*id))
        };
        exercises.chain(self.questions.iter().map(|question| question.id.as_str()).filter(is_new)).collect()
    }

    fn asked(&self) -> &Asked {
        self.asked.get_or_init(|| Asked {
            demands: self.demands(),
            choices: self.choices.clone(),
            seed: digest::short(&[self.id.as_bytes(), &self.secret]),
            checks: self.digests_of_checks(),
            questions: Some(self.question_digests()),
        })
    }

    pub(super) fn digest_tasks(&self) -> String {
        let own = self.task_files(&SETTING_KEYS);
        let folders = self.chapters.chapters.values().map(|chapter| &chapter.files).chain([&own]);

        let mut parts = Vec::new();
        for (path, content) in folders.flat_map(Files::iter) {
            parts.push(path.as_bytes().to_vec());
            parts.push(
                core::str::from_utf8(content).map_or_else(|_| content.to_vec(), |text| lab::unix_text(text).into()),
            );
        }
        digest::short(&parts.iter().map(Vec::as_slice).collect::<Vec<_>>())
    }

    /// Returns the part of the teacher's folder that defines the tasks, without the `omitted` keys of each `[[exercise]]`.
    fn task_files(&self, omitted: &[&str]) -> Files {
        // This parse can't fail, because the assignment was read from the same text.
        let mut toml: Table = self.toml.parse().unwrap_or_default();
        toml.retain(|key, _| TASK_KEYS.contains(&key));
        let exercises = toml.get_mut("exercise").and_then(Value::as_array_mut).into_iter().flatten();
        for exercise in exercises.filter_map(Value::as_table_mut) {
            exercise.retain(|key, _| !omitted.contains(&key));
        }

        let mut files = self.linked.clone();
        files.text(FILE, toml::to_string(&toml).unwrap_or_default());
        files.raw("secret.txt", &self.secret);
        for source in self.custom_labs.values().chain(self.draws.values().flat_map(BTreeMap::values)) {
            files.text(&source.chapter_path, &source.chapter);
            files.text(&source.lab_path, &source.lab);
        }
        for id in self.custom_labs.keys() {
            for (path, content) in self.fixtures.get(id).into_iter().flat_map(Files::iter) {
                files.raw(&format!("exercises/{id}/fixtures/{path}"), content);
            }
        }
        files
    }
}
