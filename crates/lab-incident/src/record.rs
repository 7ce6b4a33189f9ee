//! What a learner has met and solved, and which incident follows from that.
//!
//! A cause that they missed comes back after a day. Each time that they then solve it alone, the interval grows.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::code::{self, Code, Level};
use crate::format::Cause;
use crate::library::Library;

const DAY: i64 = 24 * 3600;
/// The intervals after a miss, in seconds. The first is short of a day, so that the same hour tomorrow is late enough.
const INTERVALS: [i64; 4] = [DAY * 5 / 6, 3 * DAY, 7 * DAY, 21 * DAY];
/// How many incidents in a row a learner solves alone before the level rises.
const TO_ADVANCE: usize = 3;
/// How many causes a learner who has studied none of them is offered.
const FIRST_CAUSES: usize = 4;

/// One incident that a learner has opened.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// The incident.
    pub code: Code,
    /// The names of its causes.
    pub causes: Vec<String>,
    /// When it was ready, in seconds since the Unix epoch.
    pub began: i64,
    /// How it ended.
    pub outcome: Outcome,
    /// How long it took.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u64>,
    /// How many requests failed in that time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_requests: Option<u64>,
}

/// How an attempt ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// It's still open, or the learner went on to another.
    Unsolved,
    /// swarmlab ran the repair.
    Shown,
    /// The learner solved it after a hint.
    Hinted,
    /// They solved it, but had had the same incident before. That is neither a miss nor a proof.
    Repeated,
    /// They solved it without help.
    Alone,
}

/// What the next incident has to be like.
pub struct Wish<'w> {
    /// The numbers of the sittings that the learner has done.
    pub studied: &'w BTreeSet<String>,
    /// Whether this machine can run a cause.
    pub can_run: &'w dyn Fn(&Cause) -> bool,
    /// The level, or `None` for the one that the learner has reached.
    pub level: Option<Level>,
    /// The area, or `None` for any.
    pub area: Option<&'w str>,
    /// The time, in seconds since the Unix epoch.
    pub now: i64,
    /// A random number.
    pub chance: u64,
}

/// The incident that a learner gets next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Next {
    /// Its code.
    pub code: Code,
    /// Why it was chosen. Don't tell the learner of [`Reason::Missed`] beforehand, which would give the cause away.
    pub reason: Reason,
}

/// Why an incident was chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// The learner missed its cause, and its interval is over.
    Missed,
    /// They have studied its sitting.
    Studied,
    /// They have studied no sitting that fits, so it's from the earliest ones.
    Unstudied,
}

/// Where a learner stands in one area.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Area {
    /// Its name.
    pub name: String,
    /// How many causes it has.
    pub causes: usize,
    /// The causes that the learner has seen explained. The others stay secret.
    pub met: Vec<Standing>,
}

/// Where a learner stands with one cause.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Standing {
    /// The cause's title.
    pub title: String,
    /// Whether they solved it without help the last time.
    pub alone: bool,
    /// When it comes back, in seconds since the Unix epoch.
    pub due: Option<i64>,
    /// The latest incident with it.
    pub code: Code,
    /// The sitting that teaches it.
    pub sitting: Option<String>,
}

/// Returns the attempts that say something about a cause, oldest first.
fn attempts_at<'a>(cause: &'a Cause, attempts: &'a [Attempt]) -> impl DoubleEndedIterator<Item = &'a Attempt> + Clone {
    attempts.iter().filter(|attempt| attempt.causes.contains(&cause.name) && attempt.outcome != Outcome::Repeated)
}

/// Returns when a cause that was missed comes back, unless it has been solved alone after every interval.
fn due(cause: &Cause, attempts: &[Attempt]) -> Option<i64> {
    let mut schedule: Option<(usize, i64)> = None;
    for attempt in attempts_at(cause, attempts) {
        let step = match schedule {
            _ if attempt.outcome != Outcome::Alone => Some(0),
            // Solving it while it's still fresh in the mind proves little.
            Some((_, due)) if attempt.began < due => continue,
            Some((step, _)) => Some(step + 1),
            None => None,
        };
        schedule = step.and_then(|step| Some((step, attempt.began.saturating_add(*INTERVALS.get(step)?))));
    }
    schedule.map(|(_, due)| due)
}

/// Returns the level that a learner has reached. It rises after a few incidents solved alone, and falls after as many misses.
fn level_reached(attempts: &[Attempt]) -> Level {
    let mut level = 1_u8;
    let mut run = 0_isize;
    for attempt in attempts.iter().filter(|attempt| attempt.outcome != Outcome::Repeated) {
        run = if attempt.outcome == Outcome::Alone { run.max(0) + 1 } else { run.min(0) - 1 };
        if run.unsigned_abs() == TO_ADVANCE {
            level = level.saturating_add_signed(run.signum() as i8).clamp(1, 3);
            run = 0;
        }
    }
    Level::try_from(level).unwrap_or(Level::Plain)
}

impl Library {
    /// Chooses the next incident after these attempts, which are in the order in which they began. Returns `None` if no
    /// cause fits the wish.
    pub fn next(&self, attempts: &[Attempt], wish: &Wish<'_>) -> Option<Next> {
        let is_studied = |cause: &Cause| cause.sitting.as_ref().is_none_or(|sitting| wish.studied.contains(sitting));
        let is_known = |cause: &Cause| is_studied(cause) || attempts_at(cause, attempts).next().is_some();
        let hidden_by = |front: &Cause| {
            Vec::from_iter(self.causes.iter().filter(|other| front.may_hide(other) && (wish.can_run)(other)))
        };

        let fits = |cause: &&Cause| {
            let has_level = wish.level != Some(Level::Layered) || !hidden_by(cause).is_empty();
            (wish.can_run)(cause) && wish.area.is_none_or(|area| area == cause.area) && has_level
        };
        let (cause, reason) = choose(self.causes.iter().filter(fits).collect(), attempts, wish, &is_known)?;

        // A learner who didn't ask for two causes gets only those that they can know.
        let mut hidden = hidden_by(cause);
        hidden.retain(|other| wish.level.is_some() || is_known(other));
        let hidden = hidden.into_iter().min_by_key(|other| (!is_known(other), shuffled(other, wish)));

        let level = wish.level.unwrap_or_else(|| level_reached(attempts));
        let code_with = |seed| match hidden.filter(|_| level == Level::Layered) {
            Some(hidden) => Code::pair(seed, cause.number, hidden.number),
            None => Code::single(seed, cause.number, level != Level::Plain),
        };
        let mut codes = (0..u64::from(code::SEEDS)).map(|step| code_with(wish.chance.wrapping_add(step)));
        let code = codes.find(|code| attempts.iter().all(|attempt| attempt.code != *code))?;
        Some(Next { code, reason })
    }

    /// Returns where a learner stands, by area. `attempts` mustn't include an incident that is still open.
    pub fn standing(&self, attempts: &[Attempt]) -> Vec<Area> {
        let standing = |cause: &Cause| {
            // An incident that the learner walked away from comes back, so its cause stays secret.
            let mut own = attempts_at(cause, attempts);
            own.clone().find(|attempt| attempt.outcome != Outcome::Unsolved)?;
            let latest = own.next_back()?;
            Some(Standing {
                title: cause.title.clone(),
                alone: latest.outcome == Outcome::Alone,
                due: due(cause, attempts),
                code: latest.code,
                sitting: cause.sitting.clone(),
            })
        };

        let area = |name: &str| {
            let causes = self.causes.iter().filter(|cause| cause.area == name);
            Area { name: name.to_owned(), causes: causes.clone().count(), met: causes.filter_map(standing).collect() }
        };
        self.areas().into_iter().map(area).collect()
    }
}

fn choose<'l>(
    mut candidates: Vec<&'l Cause>,
    attempts: &[Attempt],
    wish: &Wish<'_>,
    is_known: &dyn Fn(&Cause) -> bool,
) -> Option<(&'l Cause, Reason)> {
    let overdue = candidates.iter().filter(|cause| due(cause, attempts).is_some_and(|due| due <= wish.now));
    if let Some(cause) = overdue.min_by_key(|cause| shuffled(cause, wish)) {
        return Some((cause, Reason::Missed));
    }

    // With only a few causes to choose from, the learner could tell which one it is.
    let position = |cause: &Cause| {
        Vec::from_iter(cause.sitting.iter().flat_map(|sitting| sitting.split('.')).map(|part| part.parse::<u32>().ok()))
    };
    candidates.sort_by_cached_key(|cause| (!is_known(cause), position(cause)));
    candidates.truncate(candidates.iter().filter(|cause| is_known(cause)).count().max(FIRST_CAUSES));

    // The causes that they have met least often come first, and a miss waits for its interval.
    let previous = attempts.last().map(|attempt| attempt.causes.as_slice()).unwrap_or_default();
    let rank = |cause: &&Cause| {
        let is_too_soon = previous.contains(&cause.name) || due(cause, attempts).is_some();
        (is_too_soon, attempts_at(cause, attempts).count(), !is_known(cause), shuffled(cause, wish))
    };
    let cause = candidates.into_iter().min_by_key(rank)?;
    Some((cause, if is_known(cause) { Reason::Studied } else { Reason::Unstudied }))
}

fn shuffled(cause: &Cause, wish: &Wish<'_>) -> u64 {
    code::hash(&format!("{} {}", wish.chance, cause.name))
}
