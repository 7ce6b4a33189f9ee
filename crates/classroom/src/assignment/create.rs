//! Scaffolds a new assignment folder from chapters of the book, with a commented `assignment.toml`.

use lab::{Diagnostic, Source, StepKind};

use super::exceptions::FILE;
use super::sheet;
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

/// Returns the files of a new assignment. Fails if the id or a chapter is invalid, or if the chapters have no
/// exercises.
pub fn create(new: &New<'_>) -> Result<Files, Vec<Diagnostic>> {
    if !lab::is_id(new.id) {
        return Err(vec![Diagnostic::new(new.id, 1, "invalid assignment name", lab::ID_EXPECTED)]);
    }

    let exercises = exercise_tables(new)?;
    let mut title = new.id.replace('-', " ");
    if let Some(initial) = title.get_mut(..1) {
        initial.make_ascii_uppercase();
    }
    let toml = include_str!("new.toml")
        .replace("ID", new.id)
        .replace("TITLE", &title)
        .replace("DUE", new.due)
        .replace("ZONE", new.time_zone)
        .replace("EXERCISES\n", exercises.trim_start());

    let mut files = Files::new();
    files.text(FILE, toml);
    files.text("roster.csv", "id,name,email\n");
    files.text("secret.txt", digest::hex(&[&new.random]) + "\n");
    files.text("README.md", include_str!("new.md").replace("ID", new.id).replace("SHEET", sheet::FILE));
    Ok(files)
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
