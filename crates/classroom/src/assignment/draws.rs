//! A custom lab that has several *draws*, of which each student gets one. `class new --incidents` writes them.
//!
//! The draws of the lab `NAME` are in `exercises/NAME/draws/KEY`. The placeholder `NAME`, with `_` for `-`, lists their keys.

use std::collections::BTreeMap;

use lab::{Diagnostic, Source};

use super::custom::source_in;
use super::exceptions::FILE;
use super::{Assignment, Edition, Exercise};
use crate::variant::{Choice, Choices, Values};
use crate::{Files, digest};

/// One lab's draws, by key.
pub(super) type Draws = BTreeMap<String, Source>;

/// Returns the name of the placeholder that chooses among a lab's draws.
pub(super) fn placeholder_of(lab: &str) -> String {
    lab.replace('-', "_")
}

/// Returns the directory of one draw.
pub(super) fn directory_of(lab: &str, key: &str) -> String {
    format!("exercises/{lab}/draws/{key}")
}

/// Reads the draws of a lab. Returns `None` if it has none.
pub(super) fn read(folder: &Files, lab: &str, choices: &Choices) -> Option<Result<Draws, Vec<Diagnostic>>> {
    if folder.below(&format!("exercises/{lab}/draws")).is_empty() {
        return None;
    }

    let name = placeholder_of(lab);
    let Some(Choice::OneOf(keys)) = choices.get(&name) else {
        let expected = format!("`{name} = [...]` under [variant], with the names of those folders");
        return Some(Err(vec![Diagnostic::new(
            FILE,
            1,
            format!("nothing chooses among `exercises/{lab}/draws`"),
            expected,
        )]));
    };

    let draw = |key: &String| {
        let directory = directory_of(lab, key);
        let missing = || {
            let found = format!("`{name}` lists `{key}`, but there is no such draw");
            vec![Diagnostic::new(FILE, 1, found, format!("a chapter.md and a lab.toml in `{directory}`"))]
        };
        Ok((key.clone(), source_in(folder, &directory, lab).ok_or_else(missing)??))
    };
    Some(keys.iter().map(draw).collect())
}

impl Assignment {
    /// Returns whether students get different draws of an exercise, rather than one lab with different values.
    pub fn is_drawn(&self, exercise: &Exercise) -> bool {
        self.draws.contains_key(&exercise.lab.id)
    }

    /// Returns the key of the draw that an edition has for this exercise, or `None` unless the exercise [is drawn](Self::is_drawn).
    pub fn draw_of<'e>(&self, edition: &'e Edition, exercise: &Exercise) -> Option<&'e str> {
        let key = edition.values.get(&placeholder_of(&exercise.lab.id));
        key.filter(|_| self.is_drawn(exercise)).map(String::as_str)
    }

    /// Returns a student's edition if there are draws. They differ in their texts and nodes, so no other edition can stand in for it.
    pub(crate) fn drawn_edition(&self, student: &str) -> Option<Edition> {
        (!self.draws.is_empty()).then(|| self.edition_of(student).ok())?
    }

    /// Returns the draw of a custom lab that goes with these values, or the lab itself if it has no draws.
    pub(super) fn drawn<'s>(&'s self, source: &'s Source, values: &Values) -> &'s Source {
        let draw = self.draws.get(&source.id).zip(values.get(&placeholder_of(&source.id)));
        draw.and_then(|(draws, key)| draws.get(key)).unwrap_or(source)
    }

    /// Returns a line for each draw of a lab, which changes whenever the draw does.
    pub(super) fn digests_of_draws(&self, lab: &str) -> impl Iterator<Item = String> {
        self.draws.get(lab).into_iter().flatten().map(|(key, source)| {
            format!("{key}: digest {}", digest::short(&[source.chapter.as_bytes(), source.lab.as_bytes()]))
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::assignment::Book;
    use crate::course::Directory;
    use crate::marking::Evidence;
    use crate::sheet::{self, Typed};
    use crate::submission::{Content, Intake, RawSubmission, Upload};
    use crate::{Roster, Student};

    fn folder(keys: &str, second_word: &str) -> Files {
        let mut files = Files::new();
        files.text("secret.txt", "7".repeat(32));
        files.text(
            FILE,
            format!("format_version = 1\nid = 'a'\ntitle = 'A'\nexercise = [{{ from = 'a-b/x' }}]\n{keys}"),
        );
        for (key, word, rest) in [("1", "assam", "is all sold out"), ("2", second_word, "reaches no customer at all")] {
            let step = format!(
                "id = 'x'\nkind = 'exercise'\nhints = ['Hm.']\nsolution = ['touch /root/{word}']\nreset = ['true']\n\
                 check = [{{ kind = 'command', run = 'ls {word}', words = 'It is there.' }}]"
            );
            files.text(
                &format!("exercises/a-b/draws/{key}/chapter.md"),
                format!("```exercise {{step=x}}\n{word} {rest}\n```\n"),
            );
            files.text(
                &format!("exercises/a-b/draws/{key}/lab.toml"),
                format!(
                    "format_version = 1\ntitle = 'X'\ncluster = {{ managers = 1, workers = {key} }}\n[[step]]\n{step}"
                ),
            );
        }
        files
    }

    fn read(files: &Files) -> Result<Assignment, Vec<Diagnostic>> {
        Assignment::draft(files, &Book::default())
    }

    const BOTH: &str = "variant.a_b = ['1', '2']";

    #[test]
    fn a_student_gets_one_draw_and_keeps_it_once_frozen() {
        let draft = read(&folder(BOTH, "sencha")).unwrap();
        let frozen = Assignment::read_frozen(&folder(BOTH, "oolong"), draft.frozen().as_bytes()).unwrap();

        let mut tasks = Vec::new();
        for student in ["ada", "bob", "cy", "dee", "eve", "flo"] {
            let edition = frozen.edition_of(student).unwrap();
            let task = edition.exercises[0].step().task.split(' ').next().unwrap().to_owned();
            let other = if task == "assam" { "sencha" } else { "assam" };

            let (handout, _) = frozen.handout(&edition, Some(student));
            assert!(
                handout
                    .iter()
                    .all(|(path, text)| !path.contains("draws") && !String::from_utf8_lossy(text).contains(other))
            );
            assert!(Assignment::read(&handout, &[]).is_ok());
            tasks.push(task);
        }
        assert!(tasks.contains(&"assam".to_owned()) && tasks.contains(&"sencha".to_owned()), "{tasks:?}");
    }

    #[test]
    fn a_sheet_is_read_with_the_ticket_and_the_nodes_of_its_own_draw() {
        let assignment = read(&folder(BOTH, "sencha")).unwrap();
        let editions = ["ada", "bob", "cy", "dee", "eve", "flo"].map(|id| assignment.edition_of(id).unwrap());
        let [small, large] = [2, 3].map(|nodes| {
            editions.iter().find(|edition| edition.exercises[0].lab.cluster.nodes().len() == nodes).unwrap()
        });

        let typed = vec![Typed { node: "worker2".into(), line: "touch /root/sencha".into() }];
        let answers = [("x".to_owned(), typed)].into();
        let text = sheet::write(&assignment, large, Some(&large.student), &answers, &BTreeMap::new());
        let raw = RawSubmission { name: "sheet.md".into(), submitted: None, content: Content::File(text.into()) };

        let roster = Roster { students: vec![Student::unknown(&large.student)] };
        let directory = Directory::new(roster.clone());
        let upload = Upload::new(raw, "sheet.md".into(), directory.identify("sheet.md"));
        let intake = Intake::read(&assignment, small, &directory, [upload], &BTreeMap::new(), true);
        assert_eq!(intake.submissions[0].notes, []);
        assert_eq!(intake.submissions[0].sheet.as_ref().unwrap().answers["x"][0].node, "worker2");
        assert_eq!(Evidence::new(&assignment, small, &roster, intake).messages, BTreeMap::new());
    }

    #[test]
    fn a_change_to_any_draw_is_a_change_of_the_tasks() {
        let [old, new] = ["sencha", "oolong"].map(|word| read(&folder(BOTH, word)).unwrap());
        assert!(!new.has_tasks_of(&old) && new.demands() != old.demands());
        assert_eq!(new.changes_since(&old)[0].subject, "x: draws");
    }

    #[test]
    fn the_keys_have_to_name_the_draws() {
        for (keys, expected) in [("", "nothing chooses"), ("variant.a_b = ['1', '3']", "no such draw")] {
            assert!(read(&folder(keys, "sencha")).unwrap_err()[0].found.contains(expected));
        }
    }
}
