//! What a check observes. Code that runs, judges or describes a check matches on its [`Probe`].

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

impl Check {
    /// Returns whether the check reads its state from the Engine API. That is cheap, and it doesn't lag behind the
    /// managers as logs, DNS and connections do.
    pub fn reads_api(&self) -> bool {
        matches!(self.probe(), Probe::Object(_) | Probe::Api { .. })
    }
}
