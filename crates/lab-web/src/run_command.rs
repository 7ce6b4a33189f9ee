//! A command of a chapter that the page runs: in the node that its prompt names, with its output as it comes.

use std::io::{PipeReader, Read};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout};

use lab_cluster::engine::{Cluster, EngineError, Running};

/// Bytes of output that are kept: the last ones. A page is no place for more.
const KEPT: usize = 32 * 1024;
/// Bytes that a pipe holds, pipe(7): one read takes all that a command has left in it.
const PIPE: usize = 64 * 1024;
/// The shortest time between two looks at what a command has printed so far.
const MOMENT: Duration = Duration::from_millis(25);

/// What a command has printed, and whether there was more before it.
#[derive(Debug, Default)]
pub struct Output {
    bytes: Vec<u8>,
    /// What came first is no longer there.
    pub cut: bool,
}

impl Output {
    /// That of a command that has ended.
    pub fn of(bytes: &[u8]) -> Self {
        let mut output = Self::default();
        output.take_in(bytes);
        output
    }

    fn take_in(&mut self, bytes: &[u8]) {
        self.bytes.extend(bytes);
        let over = self.bytes.len().saturating_sub(KEPT);
        if over > 0 {
            // from the beginning of a line on
            let line = self.bytes[over..].iter().position(|byte| *byte == b'\n').map_or(over, |end| over + end + 1);
            self.bytes.drain(..line);
            self.cut = true;
        }
    }

    /// As the book writes it: without colours, and of a progress display the last state.
    pub fn text(&self) -> String {
        lab::recording::tidy(&String::from_utf8_lossy(&self.bytes))
    }
}

/// Begins a command in a cluster's node, with both outputs on one pipe. Nobody types anything for it.
pub fn begin(cluster: &dyn Cluster, node: &str, line: &str) -> Result<(Running, PipeReader), EngineError> {
    // It counts as typed there: what the history has is how demos are known to be done.
    let wrapped = "line=$1; shift; \"$@\"; code=$?; printf '%s\\n' \"$line\" >>/root/.bash_history; exit $code";
    let recorded = lab_learner::journal::recorded(&["sh", "-c", line].map(str::to_owned));
    cluster.start(node, &[&["sh", "-c", wrapped, "sh", line].map(str::to_owned)[..], &recorded].concat())
}

/// Reads until the command has ended or closed its outputs, and tells now and then what there is.
pub fn follow(command: &Running, mut from: PipeReader, tell: &mut dyn FnMut(&Output)) -> Output {
    let mut output = Output::default();
    let mut bytes = vec![0u8; PIPE];
    let (mut told, mut fresh) = (None::<Instant>, false);
    loop {
        if fresh && told.is_none_or(|told| told.elapsed() >= MOMENT) {
            tell(&output);
            (told, fresh) = (Some(Instant::now()), false);
        }
        let rest = told.map_or(Duration::ZERO, |told| MOMENT.saturating_sub(told.elapsed()));
        let patience = if fresh {
            PollTimeout::try_from(rest + Duration::from_millis(1)).unwrap_or(PollTimeout::ZERO)
        } else {
            PollTimeout::NONE
        };
        let mut ready = [command.ended(), from.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        match nix::poll::poll(&mut ready, patience) {
            Ok(0) | Err(nix::errno::Errno::EINTR) => continue,
            Ok(_) => {}
            Err(_) => return output,
        }
        let [ended, printed] = ready.map(|fd| fd.any().unwrap_or(true));
        if printed {
            let Ok(count @ 1..) = from.read(&mut bytes) else { return output };
            output.take_in(&bytes[..count]);
            fresh = true;
        }
        // what it has left running in the background may hold the pipe for ever
        if ended {
            return output;
        }
    }
}
