//! `swarmlab cp`: copies files between this machine and a node.

use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};

use crate::commands::args::LabsDir;
use lab_cluster::copy;
use lab_cluster::engine::{self, EngineError};
use lab_learner::active_lab::ActiveLab;
use lab_learner::progress_file::cluster_name;
use lab_runner::error::CliError;

/// Arguments of `swarmlab cp`.
#[derive(Debug, clap::Args)]
#[command(after_help = "A relative path on a node starts at /root. Directories are copied with their contents.")]
pub struct Args {
    /// The file or directory to copy: PATH on this machine, or NODE:PATH
    source: String,
    /// Where to put it: NODE:PATH, or PATH on this machine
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
    let path = path.strip_prefix("~/").unwrap_or(path);
    Some((node, if path.is_empty() || path == "~" { "." } else { path }))
}

/// Returns the name that a copy gets inside a directory. For `DIR/.` there is none, so the contents are copied.
fn name_of(path: &str) -> &OsStr {
    Path::new(path).file_name().filter(|_| !path.ends_with("/.")).unwrap_or_default()
}

fn execute(args: &Args) -> Result<(), CliError> {
    let failed = |why: String| CliError::usage(format!("cannot copy {} to {}: {why}", args.source, args.destination));
    let (in_node, here) = match (on_node(&args.source), on_node(&args.destination)) {
        (Some((node, path)), None) => {
            let mut child = start(args, node, &["send".as_ref(), path.as_ref()])?;
            let here = child.stdout.as_mut().map(|stream| {
                copy::receive(&mut *stream, args.destination.as_ref(), name_of(path))?;
                std::io::copy(&mut std::io::Read::take(stream, 1 << 20), &mut std::io::sink()).map(drop)
            });
            child.stdout = None;
            (child, here)
        }
        (None, Some((node, path))) => {
            std::fs::metadata(&args.source).map_err(|error| failed(error.to_string()))?;
            let mut child = start(args, node, &["receive".as_ref(), path.as_ref(), name_of(&args.source)])?;
            let here = child.stdin.take().map(|stream| copy::send(args.source.as_ref(), stream));
            (child, here)
        }
        _ => return Err(failed("exactly one of them must be on a node, as in manager1:stack.yml".into())),
    };
    let output = in_node.wait_with_output().map_err(|error| failed(error.to_string()))?;
    let there = String::from_utf8_lossy(&output.stderr).replace(char::is_control, " ");
    // When one side fails, the other sees only a broken stream.
    let is_effect = |error: &std::io::Error| {
        matches!(error.kind(), std::io::ErrorKind::BrokenPipe | std::io::ErrorKind::UnexpectedEof)
    };
    match here.transpose() {
        Err(error) if !is_effect(&error) || output.status.success() => Err(failed(error.to_string())),
        _ if !output.status.success() => Err(failed(there.trim().to_owned())),
        _ => Ok(()),
    }
}

/// Starts the other end of the copy in a node.
fn start(args: &Args, node: &str, job: &[&OsStr]) -> Result<Child, CliError> {
    let name = match &args.cluster {
        Some(name) => name.clone(),
        None => {
            let lab = ActiveLab::open(args.labs.path())
                .inspect_err(|_| eprintln!("To copy to or from a playground, pass --cluster NAME."))?;
            lab.cluster()?;
            cluster_name(&lab.lab.id)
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
