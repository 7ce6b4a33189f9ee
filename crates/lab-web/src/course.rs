//! Publishes the learner's progress: in the chapter that they are reading, and through the whole book.

use std::collections::BTreeMap;
use std::sync::Arc;

use lab::{Lab, Progress, StepKind, StepState};
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::state::AppState;
use lab_learner::ending::Ending;
use lab_learner::optional::{HEADLINE, Notices};
use lab_learner::progress_file::ProgressFile;
use lab_runner::content::Content;

/// What was published last, so that a poll in which nothing changed costs little.
#[derive(Default)]
pub struct Course {
    /// The chapters that have been parsed.
    labs: BTreeMap<String, Arc<Lab>>,
    chapter: Option<(String, Progress)>,
    progress_file: Option<ProgressFile>,
}

#[derive(Serialize)]
struct Score {
    /// The number of steps that aren't open.
    finished: usize,
    /// That number, plus the open steps that this machine can run.
    required: usize,
    total: usize,
    /// The exercises that the learner has solved.
    solved: Vec<String>,
    earned: u32,
    points: u32,
}

impl Course {
    /// Publishes the progress in a chapter, whether or not its lab is running.
    pub fn publish_chapter(&mut self, app: &AppState, chapter: &str, progress_file: &ProgressFile) {
        let Some(lab) = self.lab(app, chapter) else { return };
        let current = (lab.id.clone(), progress_file.progress(&lab));
        if self.chapter.as_ref() != Some(&current) {
            app.show("progress", chapter_view(app, &lab, &current.1, progress_file));
            self.chapter = Some(current);
        }
    }

    /// Publishes the score of each chapter, and where to continue.
    pub fn publish_book(&mut self, app: &AppState, progress_file: &ProgressFile) {
        let before = self.progress_file.replace(progress_file.clone());
        if before.as_ref() == Some(progress_file) {
            return;
        }
        if let Some(before) = before {
            self.labs.values().for_each(|lab| forget_reopened_steps(app, lab, &before, progress_file));
        }

        let mut chapters = Map::new();
        for id in app.source.content.ids().unwrap_or_default() {
            let lab = progress_file.has_started(&id).then(|| self.lab(app, &id)).flatten();
            chapters.insert(id, json!(lab.map(|lab| score(&lab, &progress_file.progress(&lab)))));
        }
        app.show("course", json!({ "chapters": chapters, "resume": self.resume(app, progress_file) }));
    }

    /// Returns the next step of the last lab, or of the chapter after it. Homework has its own page.
    fn resume(&mut self, app: &AppState, progress_file: &ProgressFile) -> Option<Value> {
        let last = progress_file.last().filter(|last| !last.labs.as_deref().is_some_and(Content::is_handout))?;
        let ids = app.source.content.ids().ok()?;

        ids.iter().skip_while(|id| **id != last.chapter).find_map(|id| {
            let lab = self.lab(app, id)?;
            let step = progress_file.progress(&lab).upcoming(&lab)?;
            Some(json!({ "chapter": id, "title": lab.title, "step": step.id, "number": step.number }))
        })
    }

    /// Returns `None` for an unknown chapter, or one that fails to parse because its author is editing it.
    fn lab(&mut self, app: &AppState, chapter: &str) -> Option<Arc<Lab>> {
        if !self.labs.contains_key(chapter) {
            // Parsing takes seconds in the online book, whose open lab is already parsed.
            let content = &app.source.content;
            let open = app
                .active()
                .ok()
                .filter(|active| active.lab.id == chapter && active.content.folder() == content.folder());
            let lab = open.map(|active| active.lab).or_else(|| Some(content.lab(chapter).ok()?.1.into()))?;
            self.labs.insert(chapter.to_owned(), lab);
        }
        self.labs.get(chapter).cloned()
    }
}

/// Removes the output of the steps that the learner is starting over.
fn forget_reopened_steps(app: &AppState, lab: &Lab, before: &ProgressFile, now: &ProgressFile) {
    for step in &lab.steps {
        let [was_open, is_open] = [before, now].map(|file| file.step(&lab.id, &step.id).is_pending());
        if was_open && !is_open && (step.is_observable() || step.faults().next().is_some()) {
            // Its checks have passed since.
            crate::latest::Latest::default().publish(app, &lab.id, &step.id);
        } else if is_open && !was_open {
            app.forget(&format!("run:{}/{}/", lab.id, step.id));
        }
    }
}

fn chapter_view(app: &AppState, lab: &Lab, progress: &Progress, progress_file: &ProgressFile) -> Value {
    let Score { finished, required, total, earned, points, .. } = score(lab, progress);
    let steps: BTreeMap<_, _> = lab.steps.iter().map(|step| (&step.id, progress.step(step).state)).collect();
    let undone: Vec<_> = lab.steps.iter().filter(|step| progress.step(step).undone).map(|step| &step.id).collect();
    let hints = lab.steps.iter().map(|step| (&step.id, progress_file.hints_taken(&lab.id, &step.id)));
    let hints: BTreeMap<_, _> = hints.filter(|(_, taken)| *taken > 0).collect();

    json!({
        "chapter": lab.id, "steps": steps, "undone": undone, "hints": hints, "last": progress.last,
        "upcoming": progress.upcoming(lab).map(|step| &step.id),
        "finished": finished, "required": required, "total": total, "earned": earned, "points": points,
        "optional": Notices::of(lab, progress_file), "headline": HEADLINE, "canPull": app.is_trusted(),
        "ending": Ending::of(lab, progress, &app.source.content),
    })
}

fn score(lab: &Lab, progress: &Progress) -> Score {
    let open = lab.steps.iter().filter(|step| progress.step(step).state == StepState::Open);
    let total = lab.steps.len();
    let done = lab.steps.iter().filter(|step| progress.step(step).state == StepState::Done);
    Score {
        finished: total - open.clone().count(),
        required: total - open.filter(|step| progress.is_optional(step)).count(),
        total,
        solved: done.clone().filter(|step| step.kind == StepKind::Exercise).map(|step| step.id.clone()).collect(),
        earned: done.map(|step| step.points).sum(),
        points: lab.points(),
    }
}
