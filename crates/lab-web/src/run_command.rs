//! Runs a command from a chapter at a browser page's request, and streams the output. The command runs on the node
//! named in its shell prompt.

use std::io::{PipeReader, Read};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout};

use lab_cluster::engine::{Cluster, EngineError, Running};
use lab_learner::active_lab::typed::NOTE_RUN;

/// The maximum number of output bytes to keep. Earlier output is dropped.
const MAX_OUTPUT_BYTES: usize = 32 * 1024;
/// The capacity of a pipe; see pipe(7). One read of this size drains all the output that an exited command left in the
/// pipe.
const PIPE_CAPACITY: usize = 64 * 1024;
/// The minimum interval between updates of a running command's output.
const UPDATE_INTERVAL: Duration = Duration::from_millis(25);

/// The tail of a command's output.
#[derive(Debug, Default)]
pub struct Output {
    bytes: Vec<u8>,
    /// Whether earlier output was dropped.
    pub cut: bool,
}

impl Output {
    /// Wraps the complete output of a command that has finished.
    pub fn of(bytes: &[u8]) -> Self {
        let mut output = Self::default();
        output.append(bytes);
        output
    }

    /// Adds output, and drops the oldest lines if there is too much.
    pub fn append(&mut self, bytes: &[u8]) {
        self.bytes.extend(bytes);
        let excess = self.bytes.len().saturating_sub(MAX_OUTPUT_BYTES);
        if excess > 0 {
            // Truncate at a line boundary.
            let line =
                self.bytes[excess..].iter().position(|byte| *byte == b'\n').map_or(excess, |end| excess + end + 1);
            self.bytes.drain(..line);
            self.cut = true;
        }
    }

    /// Returns the output as the book shows it: without colours, and with only the final state of progress displays.
    pub fn text(&self) -> String {
        lab::recording::tidy(&String::from_utf8_lossy(&self.bytes))
    }
}

/// Starts a command on a node, with no input and with stdout and stderr on one pipe.
pub fn begin(cluster: &dyn Cluster, node: &str, line: &str) -> Result<(Running, PipeReader), EngineError> {
    // Append the command to the shell history, because the watcher uses the history to detect that a demo was run.
    let wrapped = &format!("line=$1; shift; \"$@\"; code=$?; {NOTE_RUN}; exit $code");
    let recorded = lab_learner::journal::recorded(&["sh", "-c", line].map(str::to_owned));
    cluster.start(node, &[&["sh", "-c", wrapped, "sh", line].map(str::to_owned)[..], &recorded].concat())
}

/// Reads until the command exits or closes its output, and periodically passes the output so far to the callback.
pub fn follow(command: &Running, mut reader: PipeReader, on_output: &mut dyn FnMut(&Output)) -> Output {
    let mut output = Output::default();
    let mut bytes = vec![0u8; PIPE_CAPACITY];
    let mut next_update = Instant::now();
    let mut has_new_output = false;

    loop {
        if has_new_output && Instant::now() >= next_update {
            on_output(&output);
            next_update = Instant::now() + UPDATE_INTERVAL;
            has_new_output = false;
        }

        let timeout = if has_new_output { timeout_at(next_update) } else { PollTimeout::NONE };
        let mut ready = [command.ended(), reader.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        match nix::poll::poll(&mut ready, timeout) {
            Ok(0) | Err(nix::errno::Errno::EINTR) => continue,
            Ok(_) => {}
            Err(_) => return output,
        }

        let [ended, printed] = ready.map(|fd| fd.any().unwrap_or(true));
        if printed {
            let Ok(count @ 1..) = reader.read(&mut bytes) else { return output };
            output.append(&bytes[..count]);
            has_new_output = true;
        }

        // Don't wait for EOF, because a background process may keep the pipe open forever.
        if ended {
            return output;
        }
    }
}

/// Returns the time until `deadline`, rounded up to the milliseconds that `poll` takes.
fn timeout_at(deadline: Instant) -> PollTimeout {
    let remaining = deadline.saturating_duration_since(Instant::now());
    PollTimeout::try_from(remaining + Duration::from_millis(1)).unwrap_or(PollTimeout::ZERO)
}
