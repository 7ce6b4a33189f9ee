//! The files in a node's `/root`: which of them the lab wrote, taking the others out, and putting them back.
//!
//! Files may belong to any of a node's users, so the work is done by `swarmlab home-files`, in the node or beside its disk.

mod listing;
mod merge;
mod pack;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{self, ExitCode, Stdio};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::engine::{Cluster, Command, EngineError, ExecOptions, ExecResult};
pub use listing::{DIRECTORY, Listing};
pub use merge::{Conflict, Rules, SetAside, merge};
pub use pack::MAX_MIB;

/// The hidden subcommand.
pub const MODE: &str = "home-files";
/// The exit code of any release for a command line that it doesn't know.
const UNKNOWN_REQUEST: u8 = 2;
const HOME: &str = "/root";
const TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Serialize, Deserialize)]
enum Request {
    List(Option<Vec<String>>),
    Mark(Option<Vec<String>>),
    Pack,
    Merge(Rules),
}

/// A learner's files from one node.
pub struct Packed {
    /// A tar archive, or nothing if the learner has no files.
    pub archive: Vec<u8>,
    /// Some of the files that it lacks, each with the reason.
    pub left_out: Vec<String>,
}

impl Packed {
    fn of(archive: Vec<u8>, messages: &[u8]) -> Self {
        Self { archive, left_out: String::from_utf8_lossy(messages).lines().map(str::to_owned).collect() }
    }
}

/// Lists those of the `paths` that exist, or else all files.
pub fn list(cluster: &dyn Cluster, node: &str, paths: Option<Vec<String>>) -> Result<Listing, EngineError> {
    parse(&run(cluster, node, &Request::List(paths), None)?)
}

/// Records these files, or else all, as written by the lab. They stay the lab's until they change.
pub fn mark_as_written(cluster: &dyn Cluster, node: &str, paths: Option<Vec<String>>) -> Result<(), EngineError> {
    run(cluster, node, &Request::Mark(paths), None).map(drop)
}

/// Copies the learner's files out of a node that is up.
pub fn pack_node(cluster: &dyn Cluster, node: &str) -> Result<Packed, EngineError> {
    let done = run(cluster, node, &Request::Pack, None)?;
    Ok(Packed::of(done.stdout, &done.stderr))
}

/// Copies the learner's files out of the directory that is a node's `/root`.
pub fn pack_disk(home: &Path) -> Result<Packed, EngineError> {
    let mut command = process::Command::new("/proc/self/exe");
    command.arg0("swarmlab").arg(MODE).arg(home).arg(serde_json::to_string(&Request::Pack).map_err(failed)?);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = match lab_sandbox::has_mapped_root() {
        true => lab_sandbox::spawn_as_mapped_root(command)?,
        false => command.spawn().map_err(failed)?,
    };

    let done = child.wait_with_output().map_err(failed)?;
    if !done.status.success() {
        return Err(failed(io::Error::other(String::from_utf8_lossy(&done.stderr).trim())));
    }
    Ok(Packed::of(done.stdout, &done.stderr))
}

/// Adds the files of a tar archive to a node.
pub fn put_back(
    cluster: &dyn Cluster,
    node: &str,
    archive: Vec<u8>,
    rules: Rules,
) -> Result<Vec<SetAside>, EngineError> {
    parse(&run(cluster, node, &Request::Merge(rules), Some(archive))?)
}

fn run(
    cluster: &dyn Cluster,
    node: &str,
    request: &Request,
    stdin: Option<Vec<u8>>,
) -> Result<ExecResult, EngineError> {
    let argv = ["swarmlab", MODE, HOME, &serde_json::to_string(request).map_err(failed)?].map(str::to_owned);
    // A reader runs as a check does, so that nothing that the learner has mounted or installed gets in its way.
    let judges = matches!(request, Request::List(_) | Request::Pack);
    let options = ExecOptions {
        stdin,
        judges,
        timeout: TIMEOUT,
        output_limit: pack::MAX_ARCHIVE_BYTES,
        ..ExecOptions::default()
    };
    let done = cluster.exec(node, &Command::Argv(argv.into()), &options)?;

    if done.exit_code == i32::from(UNKNOWN_REQUEST) {
        return Err(failed(io::Error::other(
            "another release of swarmlab started this lab; stop it and start it again",
        )));
    }
    if done.exit_code != 0 || done.truncated {
        return Err(failed(io::Error::other(format!("{node}: {}", String::from_utf8_lossy(&done.stderr).trim()))));
    }
    Ok(done)
}

fn parse<T: DeserializeOwned>(done: &ExecResult) -> Result<T, EngineError> {
    serde_json::from_slice(&done.stdout).map_err(failed)
}

fn failed(source: impl Into<io::Error>) -> EngineError {
    EngineError::Host { what: "couldn't handle the files in /root", source: source.into() }
}

/// The entry point of `swarmlab home-files DIR REQUEST`. `record` gets the files and directories that were put back.
pub fn main(args: &[OsString], record: impl FnOnce(&[PathBuf])) -> ExitCode {
    let request = args.get(1).and_then(|request| serde_json::from_slice(request.as_encoded_bytes()).ok());
    let (Some(home), Some(request)) = (args.first(), request) else {
        eprintln!("swarmlab {MODE} is an internal command; don't run it directly");
        return ExitCode::from(UNKNOWN_REQUEST);
    };

    let mut written = Vec::new();
    let served = serve(home.as_ref(), request, &mut written);
    record(&written);
    served.inspect_err(|error| eprintln!("{error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn serve(home: &Path, request: Request, written: &mut Vec<PathBuf>) -> io::Result<()> {
    let list = |paths: Option<Vec<String>>| {
        paths.map_or_else(|| listing::of_all(home), |paths| listing::of_paths(home, paths))
    };
    match request {
        Request::List(paths) => serde_json::to_writer(io::stdout(), &list(paths))?,
        Request::Mark(paths) => listing::mark_as_written(home, list(paths))?,
        Request::Pack => pack::pack(home, io::stdout().lock())?.iter().for_each(|omission| eprintln!("{omission}")),
        Request::Merge(rules) => {
            let set_aside = merge::merge_and_list(io::stdin().lock(), home, &rules, written)?;
            serde_json::to_writer(io::stdout(), &set_aside)?;
        }
    }
    Ok(())
}
