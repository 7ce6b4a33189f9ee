//! Looks at the lab while there are pages: whether it runs, how far its learner is, which checks hold, what runs where. Without
//! pages it looks at nothing.

use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Instant;

use lab::{Lab, Status};
use serde_json::{Value, json};

use crate::message::Notice;
use crate::picture;
use crate::state::{Look, Workplace};
use lab_learner::active_lab::Lesson;
use lab_learner::session::{Session, StepState};
use lab_learner::terminal::tab::Work;
use lab_learner::watcher::Watcher;
use lab_learner::watcher::event::{News, for_nothing, is_unseen};
use lab_learner::watcher::pace::{Pace, WITH_EVENTS, respite};

/// What is known from the last look.
#[derive(Default)]
struct Keeper {
    /// The chapter whose progress is shown.
    chapter: Option<Arc<Lab>>,
    watcher: Option<Followed>,
    /// The state of the lab at the last look; nothing before the first.
    state: &'static str,
    /// No picture is taken before this: it is most of what a look costs, and every click is the reason for several looks.
    next_picture: Option<Instant>,
    /// The last look went without one.
    owes_picture: bool,
}

/// The lab that is followed.
struct Followed {
    chapter: String,
    by: Watcher,
    /// The step, and what was done, when it was told last where to look.
    told: (Option<usize>, usize),
}

/// Looks again and again, at once when it is woken, until the workplace is gone.
pub fn keep(workplace: &Arc<Workplace>, woken: &Receiver<()>) {
    let (mut keeper, mut before) = (Keeper::default(), 0);
    // The open chapter is read before anybody waits for it; the machine in a page is saved with that done.
    drop(workplace.lesson());
    while woken.recv().is_ok() {
        let mut pace = Pace::begin();
        while workplace.has_pages() {
            // many reasons are one look
            while woken.try_recv().is_ok() {}
            keeper.look(workplace, &mut pace);
            // whatever else changes the board is news as well
            let now = workplace.board().now();
            pace.rest(now != before || keeper.owes_picture, WITH_EVENTS, |time| woken.recv_timeout(time).is_ok());
            before = now;
        }
        // ends its thread as well
        keeper.watcher = None;
    }
}

impl Keeper {
    fn look(&mut self, workplace: &Arc<Workplace>, pace: &mut Pace) {
        let (look, deeds, works) = workplace.look();
        let session = match Session::load() {
            Ok(session) => session,
            Err(error) => return workplace.show(Notice::Trouble.name(), error.to_string().into()),
        };
        self.progress(workplace, &look, &session);
        let open = session.open().ok();
        let lesson = open.and_then(|_| workplace.lesson_in(session.clone()).ok());
        let cluster = lesson.as_ref().and_then(|lesson| lesson.cluster().ok());
        if let Some(cluster) = &cluster {
            pace.listen_to(&**cluster);
        }
        let prepares = works || open.is_some_and(|open| open.unfinished) || Session::is_busy();
        let state = match (&cluster, prepares) {
            (_, true) => "preparing",
            (Some(_), false) => "on",
            (None, false) => "off",
        };
        let before = std::mem::replace(&mut self.state, state);
        workplace.show(
            "lab",
            match &lesson {
                Some(lesson) => json!({
                    "state": state, "chapter": lesson.lab.id, "title": lesson.lab.title, "nodes": lesson.lab.cluster.nodes(),
                }),
                None => json!({ "state": state }),
            },
        );
        if !before.is_empty() && before != state && state != "preparing" {
            // These were shells of nodes that are gone. How a step was solved can still be read.
            workplace.terminals.forget_ended(&[Work::Solve, Work::Reset].map(Work::name));
        }
        workplace.show("terminals", workplace.terminals.list());
        let began = Instant::now();
        self.owes_picture = cluster.is_some() && self.next_picture.is_some_and(|next| began < next);
        if !self.owes_picture {
            workplace.show("picture", cluster.as_ref().map_or(Value::Null, |cluster| picture::look(&**cluster)));
            self.next_picture = Some(Instant::now() + respite(began.elapsed()));
        }
        let Some(lesson) = lesson.filter(|_| cluster.is_some()) else {
            self.watcher = None;
            workplace.show("checks", Value::Null);
            return;
        };
        // what swarmlab does by itself is not taken for the learner's doing
        let here = look.chapter.as_ref() == Some(&lesson.lab.id) && !prepares;
        let step = look.step.filter(|_| here).and_then(|step| lesson.lab.step(&step)).map(|step| step.number - 1);
        self.follow(workplace, lesson, (step, deeds));
    }

    fn follow(&mut self, workplace: &Arc<Workplace>, lesson: Lesson, wanted: (Option<usize>, usize)) {
        match &mut self.watcher {
            Some(watcher) if watcher.chapter == lesson.lab.id => {
                if watcher.told != wanted {
                    watcher.told = wanted;
                    watcher.by.look_soon_at(wanted.0);
                }
            }
            watcher => {
                let (lab, own) = (lesson.lab.clone(), Arc::clone(workplace));
                let chapter = lab.id.clone();
                let by = Watcher::subscribe(lesson, wanted.0, move |news| hear(&own, &lab, news));
                *watcher = Some(Followed { chapter, by, told: wanted });
            }
        }
    }

    /// How far the chapter is that a page shows, whether its lab runs or not.
    fn progress(&mut self, workplace: &Workplace, look: &Look, session: &Session) {
        let Some(chapter) = &look.chapter else { return };
        if self.chapter.as_ref().is_none_or(|lab| lab.id != *chapter) {
            let open = workplace.lesson().ok().map(|lesson| lesson.lab).filter(|lab| lab.id == *chapter);
            // none for a page that is not ours, or a chapter that its author is just writing
            self.chapter = open.or_else(|| Some(workplace.source.content.lab(chapter).ok()?.1.into()));
        }
        if let Some(lab) = &self.chapter {
            workplace.show("progress", progress(lab, |step| session.step(&lab.id, step).state));
        }
    }
}

fn progress(lab: &Lab, state: impl Fn(&str) -> StepState) -> Value {
    let steps: serde_json::Map<String, Value> =
        lab.steps.iter().map(|step| (step.id.clone(), state(&step.id).name().into())).collect();
    let done = lab.steps.iter().filter(|step| state(&step.id) == StepState::Done);
    let earned: u32 = done.map(|step| step.points).sum();
    json!({ "chapter": lab.id, "steps": steps, "earned": earned, "points": lab.points() })
}

/// Puts on the board what the watcher sees.
fn hear(workplace: &Workplace, lab: &Lab, news: News) {
    let step = |at: usize| lab.steps.get(at).map(|step| step.id.as_str()).unwrap_or_default();
    match news {
        // the keeper itself shows how far the chapter is
        News::Progress(_) => workplace.wake(),
        News::Checks(at, reports, busy) => {
            let is_open = workplace.board().get("progress")["steps"][step(at)] == StepState::Open.name();
            let unseen = is_open && lab.steps.get(at).is_some_and(|step| is_unseen(step, StepState::Open));
            let tell = |report: &lab::report::CheckReport| {
                let status = if unseen { Status::Fail } else { report.status };
                json!({ "status": status, "why": report.hint })
            };
            let checks: Vec<Value> = reports.iter().map(tell).collect();
            workplace.show("checks", json!({ "chapter": lab.id, "step": step(at), "checks": checks, "busy": busy }));
        }
        News::Done(_) => {}
        News::ForNothing(at, missing) => {
            workplace.show("note", json!({ "chapter": lab.id, "step": step(at), "text": for_nothing(&missing) }));
        }
        News::Trouble(_) => workplace.show("checks", Value::Null),
    }
}
