//! The terminal tabs that a learner can switch between. This module does no I/O.

use lab::LAB_NODE;

/// The name of the tab in which images are pulled.
pub const PULL: &str = "pull";

/// A shell's exit code, if known.
pub type Ended = Option<i32>;

/// A swarmlab command that runs in its own tab.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Work {
    /// `swarmlab solve`
    Solve,
    /// `swarmlab reset`
    Reset,
    /// `swarmlab goto`
    Goto,
}

impl Work {
    /// Returns the name of the subcommand.
    pub fn name(self) -> &'static str {
        match self {
            Self::Solve => "solve",
            Self::Reset => "reset",
            Self::Goto => "goto",
        }
    }
}

/// The kind of program that a tab runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// A shell on the named node.
    Node(String),
    /// A shell on the host.
    Host,
    /// A swarmlab command for the step with this index.
    Work(Work, usize),
    /// `swarmlab image pull` for these images.
    Pull(Vec<String>),
}

impl Kind {
    /// Returns whether the tab runs a single command, which takes no input, instead of a shell.
    pub fn is_command(&self) -> bool {
        matches!(self, Self::Work(..) | Self::Pull(_))
    }
}

/// A terminal tab.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tab {
    /// The kind of program that the tab runs.
    pub kind: Kind,
    /// Set once the program has exited.
    pub ended: Option<Ended>,
}

impl Tab {
    /// Creates a tab whose program hasn't exited.
    pub fn new(kind: Kind) -> Self {
        Self { kind, ended: None }
    }

    /// Returns the tab's label.
    pub fn name(&self) -> &str {
        match &self.kind {
            Kind::Node(name) => name,
            Kind::Host => LAB_NODE,
            Kind::Work(work, _) => work.name(),
            Kind::Pull(_) => PULL,
        }
    }

    /// Returns the notice to print after the program has exited.
    pub fn exit_notice(&self) -> &'static str {
        match self.kind {
            Kind::Work(..) | Kind::Pull(_) => "\r\n[done; press Enter to return to the step]",
            _ => "\r\n[this shell has exited; press Enter to open a new one]",
        }
    }
}
