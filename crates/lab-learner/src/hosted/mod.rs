//! What a host and its [seats](lab_sandbox::seat) tell each other, as lines of JSON on a seat's standard input and output.
//!
//! The host sends the [`Settings`], and then its [`Orders`] every second. The seat answers each with its [`Status`]. Both are whole
//! states, so nothing depends on a single message. A seat stops its lab and exits when its input ends.

pub mod exam;
pub mod prompt;

use std::path::PathBuf;

use classroom::room::message::State;
use serde::{Deserialize, Serialize};

/// The hidden subcommand that runs a seat's workbench.
pub const MODE: &str = "seat";
/// The socket for pages. The first byte of a connection is a [`Visitor`], and WebSocket frames follow.
pub const PAGES: &str = "pages.sock";
/// The socket for HTTP requests to the lab's published ports.
pub const PORTS: &str = "ports.sock";
/// The subdirectory of a seat's directory that holds the student's handout.
pub const HANDOUT: &str = "handout";

/// Whose page is connected to a seat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Visitor {
    /// The student's.
    Student,
    /// The teacher's, which can do what the student's can.
    Helper,
    /// The teacher's, which can only look.
    Watcher,
}

impl Visitor {
    /// All of them, each at the position of its byte.
    pub const ALL: [Self; 3] = [Self::Student, Self::Helper, Self::Watcher];
}

/// What stays the same while a seat runs.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Settings {
    /// The student's name.
    pub name: String,
    /// The class's title.
    pub title: String,
    /// The directory of the book, unless it's the built-in one.
    pub book: Option<PathBuf>,
    /// After how many seconds without input the lab stops. An exam's never does.
    pub idle_seconds: u64,
    /// The teacher's folder of the exam, and the student's id in it.
    pub exam: Option<(PathBuf, String)>,
}

/// What the host says.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Orders {
    /// The token in the addresses of the published ports. It changes with the student's link.
    pub ports: String,
    /// The seat's latest ticket that the host has seen, and its position in the queue. At 0, the seat may run a lab.
    pub queue: Option<(u64, usize)>,
    /// The number of the student's last request for help that the teacher has answered.
    pub helped: u32,
    /// Whether the teacher has a page of this seat open.
    pub is_watched: bool,
    /// Where the student is in the exam.
    pub clock: Option<Clock>,
}

/// Where a student is in an exam.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Clock {
    /// It hasn't started.
    Waiting,
    /// They have this many seconds left.
    Running(u64),
    /// Their time is up.
    Over,
}

/// What a seat says.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// Set while the seat has a lab or waits for one. Each new wait has a higher number.
    pub ticket: Option<u64>,
    /// Whether a lab is ready for the student.
    pub is_running: bool,
    /// The student's progress in the open lab.
    pub progress: Option<State>,
    /// Whether the student has ended the exam early.
    pub is_finished: bool,
    /// Why the seat couldn't do something by itself. It may give the cause of an incident away.
    pub trouble: Option<String>,
}
