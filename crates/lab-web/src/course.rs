//! Publishes the learner's progress: in the chapter that they are reading, and through the whole book.

use std::collections::BTreeMap;
use std::sync::Arc;

use lab::{Completion, Lab, Progress, Sitting, StepProgress, StepState};
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::state::AppState;
use lab_learner::ending::Ending;
use lab_learner::optional::{HEADLINE, Notices};
use lab_learner::progress_file::ProgressFile;
use lab_runner::content::Content;
use lab_runner::outline::sittings_of;

/// What was published last, so that a poll in which nothing changed costs little.
#[derive(Default)]
pub struct Course {
    /// The chapters that have been parsed.
    labs: BTreeMap<String, Chapter>,
    chapter: Option<(String, Progress)>,
    progress_file: Option<ProgressFile>,
}

#[derive(Clone)]
struct Chapter {
    lab: Arc<Lab>,
    sittings: Arc<[Sitting]>,
}

/// What the learner did in a chapter. The steps that swarmlab ran for them don't count.
#[derive(Serialize)]
struct Score {
    /// What is counted: sittings, or the steps of a chapter without any.
    unit: &'static str,
    finished: usize,
    /// The number of units, not counting steps that this machine can't run.
    required: usize,
    /// By the sitting's number.
    sittings: BTreeMap<String, Completion>,
    earned: u32,
    points: u32,
}

impl Course {
    /// Publishes the progress in a chapter, whether or not its lab is running.
    pub fn publish_chapter(&mut self, app: &AppState, chapter: &str, progress_file: &ProgressFile) {
        let Some(chapter) = self.lab(app, chapter) else { return };
        let current = (chapter.lab.id.clone(), progress_file.progress(&chapter.lab));
        if self.chapter.as_ref() != Some(&current) {
            app.show("progress", chapter_view(app, &chapter, &current.1, progress_file));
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
            self.labs.values().for_each(|chapter| forget_reopened_steps(app, &chapter.lab, &before, progress_file));
        }

        let mut chapters = Map::new();
        for id in app.source.content.ids().unwrap_or_default() {
            let chapter = progress_file.has_started(&id).then(|| self.lab(app, &id)).flatten();
            chapters.insert(id, json!(chapter.map(|chapter| score(&chapter, &progress_file.progress(&chapter.lab)))));
        }
        app.show("course", json!({ "chapters": chapters, "resume": self.resume(app, progress_file) }));
    }

    /// Returns the learner's next step in the last lab, and the sitting that they have just left, if any. The page knows which
    /// sitting follows that on its path. Homework has its own page.
    fn resume(&mut self, app: &AppState, progress_file: &ProgressFile) -> Option<Value> {
        let last = progress_file.last().filter(|last| !last.labs.as_deref().is_some_and(Content::is_handout))?;
        let Chapter { lab, sittings } = self.lab(app, &last.chapter)?;
        let progress = progress_file.progress(&lab);

        let latest = progress.last_step(&lab).and_then(|step| sittings.iter().find(|sitting| sitting.contains(step)));
        let left = latest.filter(|sitting| !progress.upcoming(&lab).is_some_and(|step| sitting.contains(step)));
        Some(
            json!({ "after": left.map(|sitting| &sitting.number), "next": self.next_step(app, progress_file, &lab.id) }),
        )
    }

    /// Returns the next step of the lab `first`, or of a chapter after it.
    fn next_step(&mut self, app: &AppState, progress_file: &ProgressFile, first: &str) -> Option<Value> {
        let later = app.source.content.chapter_ids().into_iter().skip_while(|id| id != first).skip(1);
        std::iter::once(first.to_owned()).chain(later).find_map(|id| {
            let lab = self.lab(app, &id)?.lab;
            let step = progress_file.progress(&lab).upcoming(&lab)?;
            Some(json!({ "chapter": id, "title": lab.title, "step": step.id, "number": step.number }))
        })
    }

    /// Returns `None` for an unknown chapter, or one that fails to parse because its author is editing it.
    fn lab(&mut self, app: &AppState, chapter: &str) -> Option<Chapter> {
        if !self.labs.contains_key(chapter) {
            // Parsing takes seconds in the online book, whose open lab is already parsed.
            let content = &app.source.content;
            let open = app
                .active()
                .ok()
                .filter(|active| active.lab.id == chapter && active.content.folder() == content.folder());
            let lab = open.map(|active| active.lab).or_else(|| Some(content.lab(chapter).ok()?.1.into()))?;
            self.labs.insert(chapter.to_owned(), Chapter { sittings: sittings_of(content, &lab).into(), lab });
        }
        self.labs.get(chapter).cloned()
    }
}

/// Removes the output of the steps that the learner is starting over.
fn forget_reopened_steps(app: &AppState, lab: &Lab, before: &ProgressFile, now: &ProgressFile) {
    for step in &lab.steps {
        let [was_open, is_open] = [before, now].map(|file| file.step(&lab.id, &step.id).is_pending());
        if was_open && !is_open && (step.is_observable() || step.has_faults()) {
            // Its checks have passed since.
            crate::latest::Latest::default().publish(app, &lab.id, &step.id);
        } else if is_open && !was_open {
            app.forget(&format!("run:{}/{}/", lab.id, step.id));
        }
    }
}

fn chapter_view(app: &AppState, chapter: &Chapter, progress: &Progress, progress_file: &ProgressFile) -> Value {
    let lab = &*chapter.lab;
    let Score { unit, finished, required, sittings, earned, points } = score(chapter, progress);
    let steps: BTreeMap<_, _> = lab.steps.iter().map(|step| (&step.id, progress.step(step).state)).collect();
    let ids = |is_wanted: fn(StepProgress) -> bool| {
        Vec::from_iter(lab.steps.iter().filter(|step| is_wanted(progress.step(step))).map(|step| &step.id))
    };
    let hints = lab.steps.iter().map(|step| (&step.id, progress_file.hints_taken(&lab.id, &step.id)));
    let hints: BTreeMap<_, _> = hints.filter(|(_, taken)| *taken > 0).collect();

    json!({
        "chapter": lab.id, "steps": steps, "hints": hints, "last": progress.last,
        "undone": ids(|step| step.undone), "replayed": ids(|step| step.replayed), "helped": ids(|step| step.helped),
        "upcoming": progress.upcoming(lab).map(|step| &step.id),
        "unit": unit, "finished": finished, "required": required, "sittings": sittings, "earned": earned, "points": points,
        "optional": Notices::of(lab, progress_file), "headline": HEADLINE, "canPull": app.is_trusted(),
        "ending": Ending::of(lab, progress, &app.source.content),
    })
}

fn score(Chapter { lab, sittings }: &Chapter, progress: &Progress) -> Score {
    let sittings: BTreeMap<String, Completion> =
        sittings.iter().map(|sitting| (sitting.number.clone(), progress.completion_of(lab, sitting))).collect();
    let required_steps = lab.steps.iter().filter(|step| !progress.is_optional(step));
    let (unit, counted): (_, Vec<Completion>) = match sittings.is_empty() {
        true => ("step", required_steps.map(|step| progress.completion(step)).collect()),
        false => ("sitting", sittings.values().copied().collect()),
    };

    let done = lab.steps.iter().filter(|step| progress.step(step).state == StepState::Done);
    Score {
        unit,
        finished: counted.iter().filter(|completion| **completion != Completion::Open).count(),
        required: counted.len(),
        sittings,
        earned: done.map(|step| step.points).sum(),
        points: lab.points(),
    }
}
