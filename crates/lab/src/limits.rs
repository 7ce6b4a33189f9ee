//! Limits on the sizes, counts and durations in a lab. Labs may be untrusted, so the parser rejects anything larger.

use core::time::Duration;

/// The maximum size of a chapter's Markdown, in bytes.
pub const CHAPTER_BYTES: usize = 1 << 20;
/// The maximum size of a `lab.toml`, in bytes.
pub const LAB_BYTES: usize = 256 << 10;
/// The maximum number of steps in a chapter.
pub const STEPS: usize = 100;
/// The maximum number of checks in a step.
pub const CHECKS: usize = 20;
/// The maximum number of `[[step.wrong]]` tables per exercise. The same limit applies separately to
/// `[[step.alternative]]` and to `[[step.survivor]]`.
pub const EXAMPLES: usize = 50;
/// The maximum number of entries in a check's `values`.
pub const VALUES: usize = 50;
/// The maximum number of commands in a step, solution or reset.
pub const COMMANDS: usize = 50;
/// The maximum length of a command, in bytes.
pub const COMMAND_BYTES: usize = 4096;
/// The maximum number of commands in a student's answer to one exercise, including read-only commands and failed
/// attempts.
pub const ANSWER_COMMANDS: usize = 500;
/// The maximum length in bytes of a command in an answer, which may contain a whole file.
pub const ANSWER_COMMAND_BYTES: usize = 24 << 10;
/// The maximum size of a command's recorded output, in bytes.
pub const RECORDING_BYTES: usize = 64 << 10;
/// The maximum length in bytes of a string in a list, such as a hint. Other strings are limited by [`COMMAND_BYTES`].
pub const TEXT_BYTES: usize = 2000;
/// The maximum number of hints per exercise.
pub const HINTS: usize = 3;
/// The maximum timeout of a command, or of a check with `eventually`.
pub const TIMEOUT: Duration = Duration::from_secs(600);
/// The maximum Raft election timeout, which is Docker's default.
pub const ELECTION: Duration = Duration::from_secs(10);
/// The maximum interval between a node's heartbeats, which is Docker's default.
pub const HEARTBEAT: Duration = Duration::from_secs(5);
/// The minimum polling interval. Polling faster would only waste CPU time.
pub const INTERVAL: Duration = Duration::from_millis(20);
/// The maximum number of requests in an `http` check, or of runs in a `command` check.
pub const REQUESTS: i64 = 200;
/// The maximum number of points for a step.
pub const POINTS: i64 = 1000;
/// The maximum weight of a check.
pub const WEIGHT: i64 = 1000;
/// The maximum number of managers in a cluster. Docker recommends at most seven.
pub const MANAGERS: i64 = 7;
/// The maximum number of workers in a cluster.
pub const WORKERS: i64 = 20;
/// The maximum number of labels on a node. The same limit applies to its generic resources.
pub const NODE_SETTINGS: usize = 20;
/// The maximum nesting depth of a predicate such as `all = { any = { ... } }`.
pub const PREDICATE_DEPTH: usize = 4;
/// The maximum size of a compiled `matches` pattern, in bytes.
pub const PATTERN_BYTES: usize = 1 << 20;
/// The maximum number of output bytes that are evaluated or reported. Longer output is marked as truncated.
pub const OUTPUT_BYTES: usize = 256 << 10;
/// The maximum number of characters of an observed value in a check result's `seen` field.
pub const SEEN_CHARS: usize = 600;
