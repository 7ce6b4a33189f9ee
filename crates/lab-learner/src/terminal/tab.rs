//! The shells that one can go to. Pure.

use lab::LAB_NODE;

/// What a shell ended with, where that is known.
pub type Ended = Option<i32>;

/// What swarmlab does for the learner, in a shell of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Work {
    /// `swarmlab solve`
    Solve,
    /// `swarmlab reset`
    Reset,
}

impl Work {
    /// The command's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Solve => "solve",
            Self::Reset => "reset",
        }
    }
}

/// What a shell is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// On this node.
    Node(String),
    /// On the learner's own machine.
    Own,
    /// This work on a step.
    Work(Work, usize),
}

/// A shell that can be gone to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tab {
    /// What it is.
    pub kind: Kind,
    /// It has ended.
    pub ended: Option<Ended>,
}

impl Tab {
    /// One that has a shell to get.
    pub fn new(kind: Kind) -> Self {
        Self { kind, ended: None }
    }

    /// What it is called.
    pub fn name(&self) -> &str {
        match &self.kind {
            Kind::Node(name) => name,
            Kind::Own => LAB_NODE,
            Kind::Work(work, _) => work.name(),
        }
    }

    /// What its shell shows last, when it has ended.
    pub fn last_words(&self) -> &'static str {
        match self.kind {
            Kind::Work(..) => "\r\n[done; Enter goes back to the step]",
            _ => "\r\n[this shell has ended; Enter opens a new one]",
        }
    }
}
