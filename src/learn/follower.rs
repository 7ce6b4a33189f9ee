//! Looks at the cluster while the learner works: which checks of the step that is read hold, and what is done.
//!
//! A thread of its own, since a look takes as long as the cluster does to answer. It reads the cluster and writes only
//! the progress file, as the [attendant](crate::attendant) does, which goes on following the demos.

use std::cell::Cell;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Instant;

use lab::{Evidence, Standing, StepJudge, StepKind, WaitPolicy};

use super::news::News;
use crate::lesson::Lesson;
use crate::lesson::credit::Credit;
use crate::lesson::pace::{PAUSE, Pace, WITH_EVENTS, WITHOUT_EVENTS, longest_for, respite};
use crate::session::{StepProgress, StepState};
use crate::support::Failure;

/// The thread, and what it is to look at. Dropping it ends the thread.
pub struct Follower(Arc<Wanted>);

#[derive(Default)]
struct Wanted {
    now: Mutex<Wish>,
    changed: Condvar,
}

#[derive(Clone, Copy, Default)]
struct Wish {
    /// The step's index, if any.
    step: Option<usize>,
    /// How often something was wanted.
    count: usize,
    /// The look may wait a little after a slow one.
    patient: bool,
    /// Nothing any more.
    over: bool,
}

impl Wanted {
    fn change(&self, change: impl FnOnce(&mut Wish)) {
        change(&mut self.now.lock().unwrap_or_else(PoisonError::into_inner));
        self.changed.notify_all();
    }
}

impl Follower {
    /// Begins to follow. What is seen is told to `tell`.
    pub fn start(lesson: Lesson, step: Option<usize>, tell: impl Fn(News) + Send + 'static) -> Self {
        let wanted = Arc::new(Wanted::default());
        wanted.change(|wish| wish.step = step);
        let own = Self(Arc::clone(&wanted));
        std::thread::spawn(move || follow(lesson, &wanted, &tell));
        own
    }

    /// Looks at this step from now on, and at once; or at none, and only tells the progress.
    pub fn look_at(&self, step: Option<usize>) {
        self.0.change(|wish| (wish.step, wish.count, wish.patient) = (step, wish.count + 1, false));
    }

    /// The same within a second or so: who scrolls past ten steps of a page is not followed through each. [`News::Done`] is not
    /// told of a demo that was done before that look.
    pub fn look_soon_at(&self, step: Option<usize>) {
        self.0.change(|wish| (wish.step, wish.count, wish.patient) = (step, wish.count + 1, true));
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.0.change(|wish| wish.over = true);
    }
}

fn follow(mut lesson: Lesson, wanted: &Wanted, tell: &dyn Fn(News)) {
    let mut sight = Sight::default();
    let mut progress = Vec::new();
    let mut asked = 0;
    let mut pace = Pace::begin();
    loop {
        let Wish { step: at, count, over, .. } = *wanted.now.lock().unwrap_or_else(PoisonError::into_inner);
        if over {
            return;
        }
        if sight.at != at {
            sight = Sight { at, ..Sight::default() };
        }
        if asked != count {
            // who asks again has forgotten
            (asked, sight.said) = (count, None);
        }
        let news = Cell::new(false);
        let tell = |what| {
            news.set(true);
            tell(what);
        };
        let began = Instant::now();
        let settled = match look(&mut lesson, &mut sight, &mut progress, &mut pace, &tell) {
            Ok(settled) => settled,
            Err(failure) => {
                let trouble = Some(News::Trouble(failure.to_string()));
                if sight.said != trouble {
                    sight.said.clone_from(&trouble);
                    trouble.into_iter().for_each(tell);
                }
                false
            }
        };
        let longest = match at.and_then(|at| lesson.lab.steps.get(at)).filter(|_| !settled) {
            None => WITH_EVENTS,
            Some(step) if step.kind == StepKind::Exercise => longest_for(&step.checks),
            // a demo counts once it's in the shell's history, which gives no event
            Some(_) => WITHOUT_EVENTS,
        };
        let next = Instant::now() + respite(began.elapsed()).min(PAUSE * 2);
        pace.rest(news.get() || sight.ripens, longest, |time| {
            let now = wanted.now.lock().unwrap_or_else(PoisonError::into_inner);
            let waited = wanted.changed.wait_timeout_while(now, time, |now| now.count == count && !now.over);
            !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
        });
        let now = wanted.now.lock().unwrap_or_else(PoisonError::into_inner);
        let time = next.saturating_duration_since(Instant::now());
        drop(wanted.changed.wait_timeout_while(now, time, |now| now.patient && !now.over));
    }
}

/// What was seen of one step so far.
#[derive(Default)]
struct Sight {
    at: Option<usize>,
    /// The first look.
    began: Option<Instant>,
    judge: Option<StepJudge>,
    /// All checks pass, but not yet for long enough.
    ripens: bool,
    /// What was told last.
    said: Option<News>,
    /// It was seen not to hold.
    was_open: bool,
    /// That it holds was told.
    told: bool,
}

/// One look; whether there is nothing more to wait for.
fn look(
    lesson: &mut Lesson,
    sight: &mut Sight,
    known: &mut Vec<StepProgress>,
    pace: &mut Pace,
    tell: &dyn Fn(News),
) -> Result<bool, Failure> {
    lesson.refresh()?;
    let chapter = lesson.lab.id.clone();
    let progress = |lesson: &Lesson| -> Vec<StepProgress> {
        lesson.lab.steps.iter().map(|step| lesson.session.step(&chapter, &step.id)).collect()
    };
    let now = progress(lesson);
    if *known != now {
        known.clone_from(&now);
        tell(News::Progress(now));
    }
    match lesson.session.open() {
        Ok(open) if open.chapter == chapter && !open.unfinished => {}
        Ok(open) if open.chapter == chapter => return Err(Failure::usage("the lab is being prepared")),
        _ => return Err(Failure::usage(format!("{chapter} was closed; `swarmlab learn {chapter}` opens it again"))),
    }
    let Some(at) = sight.at else { return Ok(false) };
    let Some(step) = lesson.lab.steps.get(at).cloned() else { return Ok(true) };
    // anew each time: `reset` may have given the lab another one
    let cluster = lesson.cluster()?;
    pace.listen_to(&*cluster);
    let now = sight.began.get_or_insert_with(Instant::now).elapsed();
    let judge = sight.judge.get_or_insert_with(|| StepJudge::new(&step, WaitPolicy::Forever));
    let (standing, checks, busy) = lesson.observe(&*cluster, &step, judge, now);
    sight.ripens = standing == Standing::Confirming;
    sight.was_open |= standing == Standing::Waiting;
    let seen = Some(News::Checks(at, checks, busy));
    if sight.said != seen {
        sight.said.clone_from(&seen);
        seen.into_iter().for_each(tell);
    }
    if standing != Standing::Passed {
        sight.told = false;
        return Ok(false);
    }
    if sight.told {
        return Ok(true);
    }
    lesson.refresh()?;
    let is_open = lesson.state(&step.id) == StepState::Open;
    if is_open || sight.was_open {
        let mut evidence = Evidence::default();
        evidence.saw_failing = sight.was_open;
        match lesson.credit(&*cluster, &step, evidence)? {
            Credit::Given => {}
            Credit::NotRun => return Ok(false),
            Credit::NotStarted(missing) => {
                tell(News::ForNothing(at, missing));
                return Ok(false);
            }
        }
        *known = progress(lesson);
        tell(News::Progress(known.clone()));
        tell(News::Done(at));
    }
    sight.told = true;
    Ok(true)
}
