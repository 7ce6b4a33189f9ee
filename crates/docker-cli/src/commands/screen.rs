//! Displays progress while a command waits for the swarm, and stops on Ctrl-C. The messages come from
//! [`crate::progress`].

use crate::context::Context;
use crate::progress::{Display, Message};
use futures_util::future::{Either, select};
use std::time::Duration;

/// The polling interval, which matches Docker's. On the online book's emulated CPU, a poll alone takes that long.
const POLL_INTERVAL: Duration =
    Duration::from_millis(if option_env!("SWARMLAB_IN_PAGE").is_some() { 700 } else { 200 });

/// The progress display of a command.
pub struct Screen<'a> {
    context: &'a Context,
    display: Display,
    quiet: bool,
}

impl<'a> Screen<'a> {
    /// Creates a progress display on standard output. If `quiet` is set, the display prints nothing.
    ///
    /// This also installs the Ctrl-C handler, so that Ctrl-C ends the wait instead of killing the process. If the
    /// handler weren't installed until the first call to `pause`, an earlier Ctrl-C would kill the process silently (or
    /// be lost, in a process that was started with SIGINT ignored).
    pub async fn new(context: &'a Context, quiet: bool) -> Self {
        let host = context.host();
        let columns = host.stdout_is_terminal().then(|| host.terminal_size().map_or(80, |(_, columns)| columns));
        select(host.interrupted(), std::future::ready(())).await;
        Self { context, display: Display::new(columns), quiet }
    }

    /// Draws or updates a progress line.
    pub fn show(&mut self, message: &Message) {
        if !self.quiet {
            let text = self.display.draw(message);
            self.context.print(&text);
        }
    }

    /// Prints text that isn't part of a progress line.
    pub fn plain(&mut self, text: &str) {
        if !self.quiet {
            let text = self.display.plain(text);
            self.context.print(&text);
        }
    }

    /// Sleeps until the next poll. Returns `false` if the user pressed Ctrl-C.
    pub async fn pause(&self) -> bool {
        let host = self.context.host();
        matches!(select(host.sleep(POLL_INTERVAL), host.interrupted()).await, Either::Left(_))
    }
}
