//! Why a page's request wasn't carried out.

use serde_json::{Value, json};

use crate::homework::HandoutError;
use lab_cluster::engine::EngineError;
use lab_learner::class::client::ClassError;
use lab_learner::progress_file::ProgressError;
use lab_runner::content::ContentError;
use lab_runner::error::CliError;

pub type Result<T = ()> = std::result::Result<T, RequestError>;

#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// Another lab, which has this title, would have to be stopped.
    #[error("The lab for “{0}” is running, and only one lab can run at a time. Your progress in it is kept.")]
    OtherLab(String),
    /// The objects that this message lists would be discarded.
    #[error("{0}")]
    NeedsConsent(String),
    /// A swarmlab subcommand failed with this message.
    #[error("{0}")]
    Failed(String),
    #[error("can't run swarmlab: {0}")]
    Spawn(#[source] std::io::Error),
    #[error("Wait until {0} has finished.")]
    Busy(&'static str),
    #[error("The lab isn't running. Start it, then try again.")]
    NotRunning,
    #[error("This page is out of date. Reload it.")]
    Outdated,
    #[error("Your teacher has turned off {0} for this assignment.")]
    TurnedOff(&'static str),
    #[error("That isn't possible on your teacher's machine.")]
    NotHosted,
    #[error("That isn't possible during the exam.")]
    NotInExam,
    #[error("You're only watching. To take part, use Open on your page.")]
    OnlyWatching,
    #[error("The exam is over.")]
    ExamIsOver,
    /// The reason could give the task's cause away, so only the teacher gets it.
    #[error("The task couldn't be set up. Try again, or raise your hand.")]
    NotSetUp,
    #[error("This page has too many requests running. Wait until they have finished.")]
    TooManyRequests,
    #[error("Your teacher can't see that yet, but swarmlab keeps trying: {0}")]
    NotReported(#[source] ClassError),
    #[error("You have left the class, but your data couldn't be deleted from it: {0}")]
    NotDeleted(#[source] ClassError),
    #[error(transparent)]
    Class(#[from] ClassError),
    #[error(transparent)]
    Handout(#[from] HandoutError),
    #[error(transparent)]
    Port(#[from] crate::ports::PortError),
    #[error(transparent)]
    Content(#[from] ContentError),
    #[error(transparent)]
    Progress(#[from] ProgressError),
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Lab(#[from] CliError),
}

impl RequestError {
    /// Returns the reply to the page: an error, or a question. If the learner agrees, the page repeats its request with the
    /// question's flag set.
    pub fn reply(&self) -> Value {
        let (action, flag) = match self {
            Self::OtherLab(_) => ("Stop it and switch", "instead"),
            Self::NeedsConsent(_) => ("Discard them", "yes"),
            _ => return json!({ "error": self.to_string() }),
        };
        json!({ "ask": { "text": self.to_string(), "action": action, "flag": flag } })
    }
}
