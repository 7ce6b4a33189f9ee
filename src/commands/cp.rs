//! `swarmlab cp`: copies files between this machine and a node.

use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};

use crate::commands::args::LabsDir;
use lab_cluster::copy;
use lab_cluster::engine::{self, EngineError};
use lab_learner::active_lab::homework::recording_copies;
use lab_learner::active_lab::{ActiveLab, playground};
use lab_learner::progress_file::cluster_name;
use lab_runner::error::CliError;

/// Arguments of `swarmlab cp`.
#[derive(Debug, clap::Args)]
#[command(after_help = "A relative path on a node starts at /root. Directories are copied with their contents; \
    if that replaces a file on this machine, the old one is kept as NAME.~1~.")]
pub struct Args {
    /// The file or directory to copy: PATH on this machine, or NODE:PATH
    #[arg(value_hint = clap::ValueHint::AnyPath)]
    source: String,
    /// Where to put it: NODE:PATH, or PATH on this machine
    #[arg(value_hint = clap::ValueHint::AnyPath)]
    destination: String,
    /// Use this playground cluster (see `swarmlab cluster up`) instead of the open lab
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    #[command(flatten)]
    labs: LabsDir,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

/// Splits `NODE:PATH`. As in `docker cp`, a local path may contain a colon after a slash.
fn on_node(argument: &str) -> Option<(&str, &str)> {
    let (node, path) = argument.split_once(':').filter(|(node, _)| !node.contains('/'))?;
    let path = path.trim_prefix("~/");
    Some((node, if path.is_empty() || path == "~" { "." } else { path }))
}

/// Returns the name that a copy gets inside a directory. For `DIR/.` there is none, so the contents are copied.
fn name_of(path: &str) -> &OsStr {
    Path::new(path).file_name().filter(|_| !path.ends_with("/.")).unwrap_or_default()
}

/// Why a copy failed.
#[derive(Debug, thiserror::Error)]
enum CopyError {
    #[error("exactly one of them must be on a node, as in manager1:stack.yml")]
    Direction,
    #[error(transparent)]
    Here(#[from] io::Error),
    /// The node's end printed this message.
    #[error("{0}")]
    InNode(String),
}

fn execute(args: &Args) -> Result<(), CliError> {
    let failed = |error| CliError::caused_by(format!("cannot copy {} to {}", args.source, args.destination), error);
    match (on_node(&args.source), on_node(&args.destination)) {
        (Some((node, path)), None) => {
            let mut in_node = start(args, node, &["send".as_ref(), path.as_ref()])?;
            let here = in_node.stdout.take().map_or(Ok(()), |stream| receive(stream, &args.destination, name_of(path)));
            finish(in_node, here).map_err(failed)
        }
        (None, Some((node, path))) => {
            std::fs::metadata(&args.source).map_err(CopyError::Here).map_err(failed)?;
            recording_copies(|| {
                let mut in_node = start(args, node, &["receive".as_ref(), path.as_ref(), name_of(&args.source)])?;
                let here = in_node.stdin.take().map_or(Ok(()), |stream| copy::send(args.source.as_ref(), stream));
                finish(in_node, here).map_err(failed)
            })
        }
        _ => Err(failed(CopyError::Direction)),
    }
}

fn receive(mut stream: impl Read, destination: &str, name: &OsStr) -> io::Result<()> {
    copy::receive(&mut stream, destination.as_ref(), name, copy::InTheWay::BackUp)?;
    // Read the archive's padding too, so that the sender doesn't fail with a broken pipe.
    io::copy(&mut stream.take(1 << 20), &mut io::sink())?;
    Ok(())
}

/// Waits for the node's end of a copy, and combines its result with the result `here`.
fn finish(in_node: Child, here: io::Result<()>) -> Result<(), CopyError> {
    let output = in_node.wait_with_output()?;
    if output.status.success() {
        return Ok(here?);
    }

    // When one side fails, the other sees only a broken stream.
    if let Err(error) = here
        && !matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::UnexpectedEof)
    {
        return Err(error.into());
    }
    let message = String::from_utf8_lossy(&output.stderr).replace(char::is_control, " ");
    Err(CopyError::InNode(message.trim().to_owned()))
}

/// Starts the other end of the copy in a node.
fn start(args: &Args, node: &str, job: &[&OsStr]) -> Result<Child, CliError> {
    let name = match playground(args.cluster.as_deref())? {
        Some(name) => name,
        None => {
            let lab = ActiveLab::open(args.labs.path())?;
            lab.cluster()?;
            cluster_name(&lab.disks)
        }
    };

    let known: Vec<String> = engine::attach(&name)?.nodes().iter().map(|node| node.name.clone()).collect();
    if !known.iter().any(|known| known == node) {
        return Err(EngineError::NoSuchNode { node: node.to_owned(), known }.into());
    }

    let mut command = Command::new("/proc/self/exe");
    command.arg0("swarmlab").args(["cluster", "exec", &name, node, "--", "swarmlab", copy::MODE]).args(job);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().map_err(CliError::io("cannot start the copy"))
}
