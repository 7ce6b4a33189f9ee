//! Limits for a live class. Anyone who has the class code can send messages, so all input is bounded.

/// The maximum number of students. When the class is full, the student who has been absent longest is removed.
pub const STUDENTS: usize = 500;
/// The maximum length of a name, in characters.
pub const NAME: usize = 60;
/// The maximum length of a student id or chapter id, in characters.
pub const ID: usize = 64;
/// The maximum number of steps in one message.
pub const STEPS: usize = 1000;
/// The maximum size of a message, in bytes. A progress message for the longest chapter is about 4,000 bytes.
pub const MESSAGE: usize = 64 << 10;
/// The maximum length of a `host:port` address, in characters.
pub const ADDRESS: usize = 260;
/// The upper limit on the number of failed checks, and of hints, that is recorded for a student on one step.
pub const COUNT: u32 = 999;
