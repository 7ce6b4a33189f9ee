//! Determines which students need help, in order of priority.

use super::message::StepStatus;
use super::{Position, Presence, Room, Student};

/// A student is considered stuck after this many failed checks on one step.
const STUCK_TRIES: u32 = 3;
/// A student is considered stuck after this many seconds on one step, if two thirds of the class is past that step.
const STUCK_SECONDS: i64 = 10 * 60;

/// A student who may need help.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Call<'r> {
    /// The student.
    pub student: &'r Student,
    /// The reason.
    pub why: Why,
    /// When the student raised their hand or reached the step, in Unix seconds.
    pub since: i64,
}

/// Why a student may need help.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Why {
    /// The student raised their hand.
    Hand,
    /// The student failed the step's check this many times.
    Tried(u32),
    /// The student has been on the step for a long time, and two thirds of the class is past it.
    Long,
}

impl Room {
    /// Returns the students who may need help, most urgent first.
    ///
    /// The order is: students with a raised hand (longest waiting first), students with repeated failures (longest
    /// stuck first), and slow students (furthest behind first). A student only counts as slow if the others have moved
    /// on. Otherwise, a lecture or a break would make everyone look slow.
    pub fn calls(&self, now: i64) -> Vec<Call<'_>> {
        let majority_step = self.majority_step();
        let mut calls: Vec<Call<'_>> =
            self.students.iter().filter_map(|student| call(student, majority_step, now)).collect();
        calls.sort_by_key(|call| match (call.why, &call.student.position) {
            (Why::Hand, _) => (0, 0, call.since, call.student.number),
            (Why::Long, Position::At(at)) => (2, *at, call.since, call.student.number),
            _ => (1, 0, call.since, call.student.number),
        });
        calls
    }

    /// Returns the furthest step that two thirds of the connected students have reached.
    fn majority_step(&self) -> usize {
        let mut positions: Vec<usize> = self
            .students
            .iter()
            .filter(|student| student.presence == Presence::Here)
            .filter_map(|student| match student.position {
                Position::At(at) => Some(at),
                Position::Through => Some(usize::MAX),
                Position::Elsewhere(_) => None,
            })
            .collect();
        positions.sort_unstable();
        positions.get(positions.len() / 3).copied().unwrap_or(0)
    }
}

fn call(student: &Student, majority_step: usize, now: i64) -> Option<Call<'_>> {
    if let Some(since) = student.hand_since() {
        return Some(Call { student, why: Why::Hand, since });
    }

    let Position::At(at) = student.position else { return None };
    let mark = student.here();
    if student.presence != Presence::Here || mark.is != StepStatus::Open {
        return None;
    }

    let why = match mark.tries {
        STUCK_TRIES.. => Why::Tried(mark.tries),
        _ if now - student.since >= STUCK_SECONDS && at < majority_step => Why::Long,
        _ => return None,
    };
    Some(Call { student, why, since: student.since })
}
