//! Polls while browser pages are connected, and publishes what a command in any terminal may have changed: which lab is
//! running, the learner's progress, their homework and their class.

use std::sync::Arc;
use std::sync::mpsc::Receiver;

use serde::Serialize;
use serde_json::{Value, json};

use crate::course::Course;
use crate::homework::{self, HandoutError};
use crate::message::Assigned;
use crate::practice::Practice;
use crate::state::AppState;
use crate::watchers::Watchers;
use lab_learner::active_lab::ActiveLab;
use lab_learner::progress_file::{ProgressFile, student};
use lab_learner::terminal::tab::{PULL, Work};
use lab_learner::watcher::pace::{MAX_INTERVAL_WITH_EVENTS, MAX_INTERVAL_WITHOUT_EVENTS, Pace};

/// The state that is carried between polls.
#[derive(Default)]
struct LabPoller {
    course: Course,
    practice: Practice,
    watchers: Option<Watchers>,
    /// The board's revision after the last poll.
    revision: u64,
    state: LabState,
}

#[derive(Clone, Copy, Default, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
enum LabState {
    #[default]
    Off,
    Preparing,
    On,
}

/// The board's entry for the open lab.
#[derive(Serialize)]
struct LabView<'a> {
    state: LabState,
    chapter: &'a str,
    title: String,
    nodes: Vec<String>,
    #[serde(flatten)]
    homework: Option<Assigned>,
}

/// Runs the polling loop until `woken` is closed. A message on `woken` triggers a poll immediately.
pub fn run(app: &Arc<AppState>, woken: &Receiver<()>) {
    let mut poller = LabPoller::default();
    while woken.recv().is_ok() {
        poller.poll_while_connected(app, woken);
        // No page is left to show the results of checks.
        poller.watchers = None;
    }
}

impl LabPoller {
    fn poll_while_connected(&mut self, app: &Arc<AppState>, woken: &Receiver<()>) {
        let mut pace = Pace::begin();
        while app.has_pages() {
            // Coalesce pending wake-ups into one poll.
            while woken.try_recv().is_ok() {}
            self.poll(app, &mut pace);

            // Keep polling frequently if anything shown in the browser has changed, even if another thread changed it.
            // Plots and orders don't count, because they also change in an idle lab.
            let (latest_revision, changes) = app.board().since(self.revision);
            self.revision = latest_revision;
            let changed =
                changes.keys().any(|name| ![crate::picture::PLOTS, crate::practice::ORDERS].contains(&name.as_str()));
            // No event announces an order.
            let longest =
                if app.position().0.practice { MAX_INTERVAL_WITHOUT_EVENTS } else { MAX_INTERVAL_WITH_EVENTS };
            pace.wait(changed, longest, |time| woken.recv_timeout(time).is_ok());
        }
    }

    fn poll(&mut self, app: &Arc<AppState>, pace: &mut Pace) {
        if app.take_new_book() {
            self.course = Course::default();
            self.practice = Practice::default();
        }

        let (look, actions, is_preparing) = app.position();
        let loaded = ProgressFile::load();
        app.show("trouble", json!(loaded.as_ref().err().map(ToString::to_string)));
        let Ok(progress_file) = loaded else { return };

        let active = app.active_lab_of(progress_file.clone()).ok();
        let cluster = active.as_ref().and_then(|active| active.cluster().ok());
        if let Some(cluster) = &cluster {
            pace.listen_to(&**cluster);
        }

        let state = match progress_file.open() {
            _ if is_preparing || ProgressFile::is_busy() => LabState::Preparing,
            // A lab whose preparation was interrupted has to be started again.
            Ok(open) if cluster.is_some() && !open.unfinished => LabState::On,
            _ => LabState::Off,
        };
        self.publish_lab(app, active.as_ref(), state);

        // Nothing is followed while swarmlab prepares the lab, so that the learner isn't credited with its changes.
        let running_lab = active.filter(|_| state == LabState::On);
        match &running_lab {
            Some(active) => {
                // Drop the watchers of a lab that was open earlier.
                self.watchers.take_if(|watchers| !watchers.follow(active));
                let watchers = self.watchers.get_or_insert_with(|| Watchers::new(app, active));
                watchers.update(app, active, &look, actions);
            }
            None => self.watchers = None,
        }

        // The scores come before a step's tick, because the online book's other pages show those that this page last saw.
        self.course.publish_book(app, &progress_file);
        if let Some(chapter) = &look.chapter {
            self.course.publish_chapter(app, chapter, &progress_file);
        }
        if look.practice {
            let is_incident = running_lab.as_ref().is_some_and(ActiveLab::is_incident);
            self.practice.publish(app, &progress_file, cluster.as_deref().filter(|_| is_incident));
        }
        publish_homework(app, look.handout.as_deref(), &progress_file);
        publish_class(app, &progress_file);
    }

    fn publish_lab(&mut self, app: &AppState, active: Option<&ActiveLab>, state: LabState) {
        if self.state == LabState::On && state != LabState::On {
            app.forget(crate::latest::PREFIX);
        }
        if std::mem::replace(&mut self.state, state) != state && state != LabState::Preparing {
            // Remove the shells that exited along with their nodes. The output of a command is still worth reading.
            app.terminals.remove_exited(&[Work::Solve.name(), PULL]);
        }

        let view = active.map(|active| LabView {
            state,
            chapter: &active.lab.id,
            title: app.library.title_of(active),
            nodes: active.lab.cluster.nodes(),
            homework: app.library.exercise_of(active),
        });
        app.show("lab", view.map_or_else(|| json!({ "state": state }), |view| json!(view)));
        app.show_terminals();
    }
}

fn publish_homework(app: &AppState, key: Option<&str>, progress_file: &ProgressFile) {
    app.show("handouts", app.library.list());
    let Some(key) = key else { return };

    let handout = app.library.open(key);
    let view = handout.and_then(|handout| homework::view(key, &handout, progress_file).map_err(HandoutError::from));
    app.show("handout", view.unwrap_or_else(|error| json!({ "key": key, "error": error.to_string() })));
}

fn publish_class(app: &AppState, progress_file: &ProgressFile) {
    let student = progress_file.student(student::now());
    let view = student.map(|student| json!({ "title": student.title, "name": student.name, "handUp": student.up }));
    app.show("class", view.unwrap_or(Value::Null));
}
