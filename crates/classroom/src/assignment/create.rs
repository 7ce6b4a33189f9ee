//! Scaffolds a new assignment folder from chapters of the book, with a commented `assignment.toml`.

use std::collections::BTreeMap;

use lab::{Diagnostic, Source, StepKind};

use super::exceptions::FILE;
use super::{draws, sheet};
use crate::variant::{Choice, Choices};
use crate::{Files, digest};

/// The parameters of a new assignment.
#[derive(Debug, Clone)]
pub struct New<'a> {
    /// The assignment's id, such as `orchestration-1`, which is also a valid folder name.
    pub id: &'a str,
    /// The chapters to take exercises from.
    pub chapters: &'a [&'a Source],
    /// The due date, such as `2026-10-05`. The caller supplies it because this crate has no clock.
    pub due: &'a str,
    /// The teacher's time zone, such as `Europe/Berlin`.
    pub time_zone: &'a str,
    /// Random bytes for `secret.txt`, from which each student's placeholder values are derived. The caller supplies the
    /// bytes because this crate has no random number generator.
    pub random: [u8; 32],
}

/// An exercise for which each student draws one of several labs.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Drawn {
    /// The id of the exercise, and of its labs.
    pub id: String,
    /// The id of the step that students solve, which all the labs have.
    pub step: String,
    /// The labs, by the names that the teacher sees.
    pub labs: BTreeMap<String, Source>,
    /// The placeholders that they use.
    pub choices: Choices,
    /// The files that nodes see in `/lab`.
    pub fixtures: Files,
}

impl Drawn {
    /// Creates an exercise without fixtures.
    pub fn new(id: &str, step: &str, labs: BTreeMap<String, Source>, choices: Choices) -> Self {
        Self { id: id.to_owned(), step: step.to_owned(), labs, choices, fixtures: Files::new() }
    }

    /// Adds its files, and returns its `[[exercise]]` table. `choices` gets its placeholders.
    fn add_to(&self, files: &mut Files, choices: &mut Choices) -> String {
        let Self { id, step, .. } = self;
        for (key, source) in &self.labs {
            files.text(&format!("{}/chapter.md", draws::directory_of(id, key)), &source.chapter);
            files.text(&format!("{}/lab.toml", draws::directory_of(id, key)), &source.lab);
        }
        for (path, content) in self.fixtures.iter() {
            files.raw(&format!("exercises/{id}/fixtures/{path}"), content);
        }

        choices.extend(self.choices.clone());
        choices.insert(draws::placeholder_of(id), Choice::OneOf(self.labs.keys().cloned().collect()));
        let title = title_of(id);
        format!("[[exercise]]\nid = \"{id}\"\nfrom = \"{id}/{step}\"\ntitle = \"{title}\"\npoints = {DRAWN_POINTS}\n\n")
    }
}

const DRAWN_POINTS: u32 = 5;

/// Returns the files of a new assignment. Fails if the id or a chapter is invalid, or if the chapters have no
/// exercises.
pub fn create(new: &New<'_>) -> Result<Files, Vec<Diagnostic>> {
    create_with(new, &[])
}

/// Like [`create`], but adds the `drawn` exercises after those of the chapters, of which there may then be none.
pub fn create_with(new: &New<'_>, drawn: &[Drawn]) -> Result<Files, Vec<Diagnostic>> {
    if !lab::is_id(new.id) {
        return Err(vec![Diagnostic::new(new.id, 1, "invalid assignment name", lab::ID_EXPECTED)]);
    }

    let mut files = Files::new();
    let mut choices = Choices::new();
    let mut exercises =
        if new.chapters.is_empty() && !drawn.is_empty() { String::new() } else { exercise_tables(new)? };
    exercises.extend(drawn.iter().map(|exercise| exercise.add_to(&mut files, &mut choices)));
    exercises += &variant_table(&choices);

    // A handout has its hints as plain text, and a drawn exercise's last hint names its cause.
    let hints = if drawn.is_empty() { "hints = true " } else { "hints = false" };
    let toml = include_str!("new.toml")
        .replace("hints = true ", hints)
        .replace("ID", new.id)
        .replace("TITLE", &title_of(new.id))
        .replace("DUE", new.due)
        .replace("ZONE", new.time_zone)
        .replace("EXERCISES\n", exercises.trim_start());

    files.text(FILE, toml);
    files.text("roster.csv", "id,name,email\n");
    files.text("secret.txt", digest::hex(&[&new.random]) + "\n");
    files.text("README.md", include_str!("new.md").replace("ID", new.id).replace("SHEET", sheet::FILE));
    Ok(files)
}

fn title_of(id: &str) -> String {
    let mut title = id.replace('-', " ");
    if let Some(initial) = title.get_mut(..1) {
        initial.make_ascii_uppercase();
    }
    title
}

/// Returns the `[variant]` table, or nothing if there are no placeholders.
fn variant_table(choices: &Choices) -> String {
    let entries = choices.iter().map(|(name, choice)| match choice {
        Choice::OneOf(texts) => format!("{name} = {}\n", toml::Value::from(texts.clone())),
        Choice::Number { from, to } => format!("{name} = {{ from = {from}, to = {to} }}\n"),
    });
    if choices.is_empty() { String::new() } else { format!("[variant]\n{}", String::from_iter(entries)) }
}

/// Returns an `[[exercise]]` table for every exercise of the chapters.
fn exercise_tables(new: &New<'_>) -> Result<String, Vec<Diagnostic>> {
    let mut exercises = String::new();
    let mut taken: Vec<String> = Vec::new();
    for source in new.chapters {
        let lab = lab::parse(&source.chapter_path, &source.chapter, &source.lab_path, &source.lab)?;
        exercises.push_str(&format!("\n# {}: {}\n", source.id, lab.title));
        for step in lab.steps.iter().filter(|step| step.kind == StepKind::Exercise) {
            let id = if taken.contains(&step.id) { format!("{}-{}", step.id, source.id) } else { step.id.clone() };
            exercises.push_str(&format!(
                "[[exercise]] # {}\nid = \"{id}\"\nfrom = \"{}/{}\"\npoints = {}\n\n",
                step.title, source.id, step.id, step.points
            ));
            taken.push(id);
        }
    }

    if taken.is_empty() {
        return Err(vec![Diagnostic::new(
            new.id,
            1,
            "the selected chapters have no exercises",
            "at least one chapter with exercises, such as chapter 2 or 3",
        )]);
    }
    Ok(exercises)
}
