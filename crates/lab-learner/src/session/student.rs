//! A learner as a student of a class, kept with the progress: who comes back is the same, and needs no code again.

use std::collections::BTreeMap;
use std::io;
use std::time::{SystemTime, UNIX_EPOCH};

use classroom::room::code::{Invitation, digits};
use classroom::room::message::{Is, Mark, State};
use lab::Lab;
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};

use super::{Session, StepProgress, StepState};

/// A class is over after so many seconds: the next day nobody is told of somebody who only wants to practise.
pub const LASTS: i64 = 12 * 3600;

/// A learner as a student of a class.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Student {
    /// The class.
    pub class: Invitation,
    /// What it works on.
    pub title: String,
    /// A random word by which the class knows the learner.
    pub student: String,
    /// The name that the learner gave.
    pub name: String,
    /// Until when, in seconds since 1970.
    pub until: i64,
    /// How often the hand went up.
    #[serde(default)]
    pub raised: u32,
    /// Whether it is up now.
    #[serde(default)]
    pub up: bool,
}

/// Seconds since 1970.
pub fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

/// So many random bytes.
pub fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| io::Error::other("the system gives no random bytes"))?;
    Ok(bytes)
}

impl Student {
    /// A new one.
    pub fn new(class: Invitation, title: String, name: String) -> io::Result<Self> {
        let student = digits(u128::from_be_bytes(random()?), 25);
        Ok(Self { class, title, student, name, until: now() + LASTS, raised: 0, up: false })
    }

    /// Zero, or the how manieth time it is that the hand is up.
    pub fn hand(&self) -> u32 {
        if self.up { self.raised } else { 0 }
    }

    /// Raises the hand, unless it is up.
    pub fn raise(&mut self) {
        self.raised += u32::from(!self.up);
        self.up = true;
    }

    /// Lowers the hand.
    pub fn lower(&mut self) {
        self.up = false;
    }

    /// The teacher has been there for the hand of this number. The next one has a higher number, which is how it is told from it.
    pub fn helped(&mut self, hand: u32) {
        (self.raised, self.up) = (self.raised.max(hand), false);
    }

    /// All that the class is told.
    pub fn state(&self, session: &Session, lab: &Lab) -> State {
        let mark = |step: &lab::Step| {
            let mark = mark(&session.step(&lab.id, &step.id));
            (mark != Mark::default()).then(|| (step.id.clone(), mark))
        };
        State {
            student: self.student.clone(),
            name: self.name.clone(),
            chapter: lab.id.clone(),
            at: session.progress(&lab.id).current(lab).map(|step| step.id.clone()),
            steps: lab.steps.iter().filter_map(mark).collect::<BTreeMap<_, _>>(),
            hand: self.hand(),
        }
    }
}

fn mark(progress: &StepProgress) -> Mark {
    let is = match progress.state {
        StepState::Open => Is::Open,
        StepState::Done => Is::Solved,
        StepState::Skipped => Is::Shown,
        StepState::PassedBy => Is::Passed,
    };
    Mark { is, tries: progress.tries, hints: u32::try_from(progress.hints.saturating_sub(1)).unwrap_or(u32::MAX) }
}

impl Session {
    /// The class that the learner is in, unless it is over by now.
    pub fn student(&self, now: i64) -> Option<&Student> {
        self.class.as_ref().filter(|student| student.until > now)
    }

    /// The same, to be changed.
    pub fn student_mut(&mut self) -> Option<&mut Student> {
        self.class.as_mut().filter(|student| student.until > now())
    }

    /// Joins a class.
    pub fn join(&mut self, student: Student) {
        self.class = Some(student);
    }

    /// Leaves it.
    pub fn leave_class(&mut self) -> Option<Student> {
        self.class.take().filter(|student| student.until > now())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_hand_that_the_teacher_has_seen_to_is_told_from_the_next_one() {
        let class = "10.0.0.1/Y00G-40R4-0M37-ZW01-2209".parse().unwrap();
        let mut student = Student::new(class, "Services".into(), "Ada".into()).unwrap();
        let mut hands = vec![student.hand()];
        let steps: [fn(&mut Student); 5] =
            [Student::raise, Student::raise, |m| m.helped(1), Student::raise, Student::lower];
        for step in steps {
            step(&mut student);
            hands.push(student.hand());
        }
        assert_eq!(hands, [0, 1, 1, 0, 2, 0]);
        // who has joined again under another name begins to count anew, and the class does not
        student.helped(7);
        student.raise();
        assert_eq!(student.hand(), 8);
        assert_eq!(serde_json::from_str::<Student>(&serde_json::to_string(&student).unwrap()).unwrap(), student);
    }
}
