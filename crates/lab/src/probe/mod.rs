//! What a check observes. Other code asks a [`Probe`] for what it needs to know, so that the compiler lists every decision
//! that a new kind of check needs.

pub(crate) mod words;

use core::time::Duration;

use crate::{Check, HttpPart, Location, Object, Parse, Pointer, Predicate, RecordKind, Stream};

/// How a check observes the lab, from [`Check::probe`].
///
/// Unlike [`CheckKind`](crate::CheckKind), it tells a check of a swarm object from an API request.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the fields are borrowed from `CheckKind`, which documents them")]
pub enum Probe<'c> {
    /// Read the properties of a swarm object from a manager.
    Object(Object<'c>),
    /// `GET` a path of the Docker Engine API.
    Api { path: &'c str, status: u16, select: &'c Pointer, filter: &'c [(Pointer, Predicate)] },
    /// Run a read-only command.
    Command {
        run: &'c str,
        exit: Option<i32>,
        stream: Stream,
        parse: Parse,
        select: &'c Pointer,
        timeout: Duration,
        times: u32,
    },
    /// `GET` a URL.
    Http { from: &'c Location, url: &'c str, requests: u32, part: HttpPart, select: &'c Pointer },
    /// Read a file.
    File { source: &'c Location, path: &'c str },
    /// Query a container's DNS server.
    Dns { container: &'c str, name: &'c str, record: RecordKind },
}

impl<'c> Probe<'c> {
    /// Returns the kind's name in reports.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Object(_) | Self::Api { .. } => "api",
            Self::Command { .. } => "command",
            Self::Http { .. } => "http",
            Self::File { .. } => "file",
            Self::Dns { .. } => "dns",
        }
    }

    /// Returns the text that says what is observed: a name, a path, a command or a URL. For a probe in a container, it's the
    /// prefix of the container's name.
    pub fn target(self) -> &'c str {
        match self {
            Self::Object(object) => object.name(),
            Self::Http { from: Location::Container(container), .. }
            | Self::File { source: Location::Container(container), .. } => container,
            Self::Dns { container, .. } => container,
            Self::Api { path, .. } | Self::File { path, .. } => path,
            Self::Command { run, .. } => run,
            Self::Http { url, .. } => url,
        }
    }

    /// Returns the shell command that it runs, if any.
    pub fn command(self) -> Option<&'c str> {
        match self {
            Self::Command { run, .. } => Some(run),
            Self::Object(_) | Self::Api { .. } | Self::Http { .. } | Self::File { .. } | Self::Dns { .. } => None,
        }
    }

    /// Returns whether it enters a container, or sends a request to one.
    pub fn reaches_containers(self) -> bool {
        match self {
            Self::Http { .. } | Self::Dns { .. } => true,
            Self::File { source, .. } => matches!(source, Location::Container(_)),
            Self::Object(_) | Self::Api { .. } | Self::Command { .. } => false,
        }
    }

    /// Returns whether it can run on the learner's own machine, from which only the published ports can be reached.
    pub(crate) fn works_from_outside(self) -> bool {
        matches!(self, Self::Http { from: Location::Node, .. })
    }
}

impl Check {
    /// Returns whether the check reads its state from the Engine API. That is cheap, and it doesn't lag behind the
    /// managers as logs, DNS and connections do.
    pub fn reads_api(&self) -> bool {
        matches!(self.probe(), Probe::Object(_) | Probe::Api { .. })
    }
}
