//! Which requests a seat carries out. The match has no default, so a new request has to be decided here.

use crate::message::ClientMessage;
use crate::requests::error::{RequestError, Result};
use crate::seat_state::Seat;
use crate::state::lock;
use lab_learner::hosted::Clock;

impl Seat {
    /// Fails unless a student may ask for this now. Counts it as input if it comes from a person.
    pub(crate) fn permit(&self, message: &ClientMessage) -> Result {
        use ClientMessage::*;

        let is_automatic = matches!(message, Seen { .. } | Size { .. } | SyncNotes { .. });
        if !is_automatic {
            self.note_input(matches!(message, Look(_)));
        }

        let suits_exam = match message {
            Look(_) | Seen { .. } | Size { .. } | SyncNotes { .. } => return Ok(()),

            // These act on the host or on the network, or belong to the online book.
            Attach { .. }
            | LoadLabs { .. }
            | SyncWork { .. }
            | Pull(_)
            | Import { .. }
            | ImportWork { .. }
            | FindClass { .. }
            | JoinClass { .. }
            | LeaveClass => return Err(RequestError::NotHosted),

            Terminal { .. }
            | File { .. }
            | Lint { .. }
            | Picture(_)
            | Fetch { .. }
            | WriteAnswer { .. }
            | Hand { .. }
            | Close
            | Finish => true,
            Open(target) => target.homework.is_some(),
            Check(address) | Hint { address, .. } | Reset(address) | Prepare(address) => {
                address.target.homework.is_some()
            }
            StartOver(_)
            | Practice { .. }
            | Run(_)
            | Halt(_)
            | Solution(_)
            | Solve(_)
            | ExportWork
            | Submit { .. }
            | Download { .. } => false,
        };

        let Some(exam) = &self.exam else { return Ok(()) };
        let is_running = matches!(lock(&self.shared).orders.clock, Some(Clock::Running(_))) && !exam.is_finished();
        match (is_running, suits_exam) {
            (false, _) => Err(RequestError::ExamIsOver),
            (true, false) => Err(RequestError::NotInExam),
            (true, true) => Ok(()),
        }
    }
}
