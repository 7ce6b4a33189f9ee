//! Polls the lab while browser pages are connected. Each poll reads whether the lab is running, the learner's progress,
//! the check results, and which swarm tasks run on which node.

use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Instant;

use lab::{Lab, Progress, Status};
use serde_json::{Value, json};

use crate::message::Notice;
use crate::picture;
use crate::state::{AppState, Look};
use lab_learner::active_lab::ActiveLab;
use lab_learner::ending::Ending;
use lab_learner::optional::{HEADLINE, Notices};
use lab_learner::progress_file::{ProgressFile, StepState};
use lab_learner::terminal::tab::{PULL, Work};
use lab_learner::watcher::Watcher;
use lab_learner::watcher::event::{WatchEvent, is_unseen, not_set_up_message};
use lab_learner::watcher::pace::{MAX_INTERVAL_WITH_EVENTS, Pace, cooldown};

/// The state that is carried between polls.
#[derive(Default)]
struct LabPoller {
    /// The chapter whose progress is shown.
    chapter: Option<Arc<Lab>>,
    /// The progress in that chapter, as it was last published.
    published: Option<Progress>,
    watcher: Option<Followed>,
    /// The state of the lab at the last poll, or an empty string before the first poll.
    state: &'static str,
    /// The earliest time at which to rebuild the cluster diagram. Rebuilding is rate-limited because it accounts for
    /// most of a poll's cost, and every click triggers several polls.
    next_picture: Option<Instant>,
    /// Whether the last poll skipped the diagram.
    picture_pending: bool,
}

/// A subscription to the open lab's watcher.
struct Followed {
    chapter: String,
    subscription: Watcher,
    /// The step index that was last sent to the watcher, and the number of actions on the lab at that time.
    requested: (Option<usize>, usize),
}

/// Runs the polling loop until `woken` is closed. A message on `woken` triggers a poll immediately.
pub fn run(app: &Arc<AppState>, woken: &Receiver<()>) {
    let (mut poller, mut before) = (LabPoller::default(), 0);
    // Load the open chapter now, before the browser asks for it. The online book resumes an emulated machine from a
    // snapshot that is taken after this point, so its readers don't have to wait for the chapter to load.
    drop(app.active());
    while woken.recv().is_ok() {
        let mut pace = Pace::begin();
        while app.has_pages() {
            // Coalesce pending wake-ups into one poll.
            while woken.try_recv().is_ok() {}
            poller.poll(app, &mut pace);
            // Keep polling frequently if anything shown in the browser has changed, even if another thread changed it.
            let now = app.board().now();
            pace.wait(now != before || poller.picture_pending, MAX_INTERVAL_WITH_EVENTS, |time| {
                woken.recv_timeout(time).is_ok()
            });
            before = now;
        }
        // Dropping the watcher stops its thread.
        poller.watcher = None;
    }
}

impl LabPoller {
    fn poll(&mut self, app: &Arc<AppState>, pace: &mut Pace) {
        let (position, actions, is_working) = app.position();
        let progress_file = match ProgressFile::load() {
            Ok(progress_file) => progress_file,
            Err(error) => return app.show(Notice::Trouble.name(), error.to_string().into()),
        };
        self.progress(app, &position, &progress_file);
        let open = progress_file.open().ok();
        let active = open.and_then(|_| app.active_lab_of(progress_file.clone()).ok());
        let cluster = active.as_ref().and_then(|active| active.cluster().ok());
        if let Some(cluster) = &cluster {
            pace.listen_to(&**cluster);
        }
        let is_preparing = is_working || open.is_some_and(|open| open.unfinished) || ProgressFile::is_busy();
        let state = match (&cluster, is_preparing) {
            (_, true) => "preparing",
            (Some(_), false) => "on",
            (None, false) => "off",
        };
        let before = std::mem::replace(&mut self.state, state);
        app.show(
            "lab",
            match &active {
                Some(active) => json!({
                    "state": state, "chapter": active.lab.id, "title": active.lab.title, "nodes": active.lab.cluster.nodes(),
                }),
                None => json!({ "state": state }),
            },
        );
        if !before.is_empty() && before != state && state != "preparing" {
            // The lab's state has changed, so remove the terminals whose shells exited along with their nodes. Keep the
            // `solve`, `reset` and `pull` terminals, whose output is still worth reading.
            app.terminals.remove_exited(&[Work::Solve.name(), Work::Reset.name(), PULL]);
        }
        app.show("terminals", app.terminals.list());
        let began = Instant::now();
        self.picture_pending = cluster.is_some() && self.next_picture.is_some_and(|next| began < next);
        if !self.picture_pending {
            app.show("picture", cluster.as_ref().map_or(Value::Null, |cluster| picture::query(&**cluster)));
            self.next_picture = Some(Instant::now() + cooldown(began.elapsed()));
        }
        let Some(active) = active.filter(|_| cluster.is_some()) else {
            self.watcher = None;
            app.show("checks", Value::Null);
            return;
        };
        // Pause the watcher while swarmlab prepares the lab, so that the learner isn't credited with swarmlab's
        // changes.
        let is_viewed = position.chapter.as_ref() == Some(&active.lab.id) && !is_preparing;
        let step =
            position.step.filter(|_| is_viewed).and_then(|step| active.lab.step(&step)).map(|step| step.number - 1);
        self.follow(app, active, (step, actions));
    }

    fn follow(&mut self, app: &Arc<AppState>, active: ActiveLab, wanted: (Option<usize>, usize)) {
        match &mut self.watcher {
            Some(watcher) if watcher.chapter == active.lab.id => {
                if watcher.requested != wanted {
                    watcher.requested = wanted;
                    watcher.subscription.watch_step_soon(wanted.0);
                }
            }
            watcher => {
                let (lab, subscriber_app) = (active.lab.clone(), Arc::clone(app));
                let chapter = lab.id.clone();
                let subscription =
                    Watcher::subscribe(active, wanted.0, move |event| publish_event(&subscriber_app, &lab, event));
                *watcher = Some(Followed { chapter, subscription, requested: wanted });
            }
        }
    }

    /// Publishes the learner's progress in the chapter that is open in the browser, whether or not its lab is running.
    fn progress(&mut self, app: &AppState, position: &Look, progress_file: &ProgressFile) {
        // A page without steps shows the progress in the most recent lab.
        let recent = progress_file.last().map(|open| &open.chapter);
        let Some(chapter) = position.chapter.as_ref().or(recent) else { return };
        if self.chapter.as_ref().is_none_or(|lab| lab.id != *chapter) {
            let open = app.active().ok().map(|active| active.lab).filter(|lab| lab.id == *chapter);
            // The lab is `None` if the browser shows an unknown page, or a chapter that fails to parse because its
            // author is editing it.
            self.chapter = open.or_else(|| Some(app.source.content.lab(chapter).ok()?.1.into()));
            self.published = None;
        }
        let Some(lab) = &self.chapter else { return };

        let now = progress_file.progress(lab);
        let before = self.published.replace(now.clone());
        if before.as_ref() == Some(&now) {
            return;
        }

        let before = before.unwrap_or_default();
        for step in &lab.steps {
            if before.step(step).state != StepState::Open && now.step(step).state == StepState::Open {
                app.forget_runs(&lab.id, step);
            }
        }
        app.show("progress", progress(app, lab, progress_file));
    }
}

fn progress(app: &AppState, lab: &Lab, progress_file: &ProgressFile) -> Value {
    let state = |step: &str| progress_file.step(&lab.id, step).state;
    let steps: serde_json::Map<String, Value> =
        lab.steps.iter().map(|step| (step.id.clone(), state(&step.id).name().into())).collect();
    let done = lab.steps.iter().filter(|step| state(&step.id) == StepState::Done);
    let earned: u32 = done.map(|step| step.points).sum();

    json!({
        "chapter": lab.id, "steps": steps, "earned": earned, "points": lab.points(),
        "optional": Notices::of(lab, progress_file), "headline": HEADLINE, "canPull": app.can_pull(),
        "ending": Ending::of(lab, &progress_file.progress(lab), &app.source.content),
    })
}

/// Publishes a watcher event to the pages.
fn publish_event(app: &AppState, lab: &Lab, event: WatchEvent) {
    let step = |at: usize| lab.steps.get(at).map(|step| step.id.as_str()).unwrap_or_default();
    match event {
        // Only wake the poller, which reads the new progress and sends it to the browser.
        WatchEvent::Progress(_) => app.wake(),
        WatchEvent::Checks(at, reports, busy) => {
            let is_open = app.board().get("progress")["steps"][step(at)] == StepState::Open.name();
            let unseen = is_open && lab.steps.get(at).is_some_and(|step| is_unseen(step, StepState::Open));
            let to_json = |report: &lab::report::CheckReport| {
                let status = if unseen { Status::Fail } else { report.status };
                json!({ "status": status, "why": report.hint })
            };
            let checks: Vec<Value> = reports.iter().map(to_json).collect();
            app.show("checks", json!({ "chapter": lab.id, "step": step(at), "checks": checks, "busy": busy }));
        }
        WatchEvent::Done(_) | WatchEvent::Optional(_) | WatchEvent::Ending(_) => {}
        WatchEvent::NotSetUp(at, missing) => {
            app.show("note", json!({ "chapter": lab.id, "step": step(at), "text": not_set_up_message(&missing) }));
        }
        WatchEvent::Error(_) => app.show("checks", Value::Null),
    }
}
