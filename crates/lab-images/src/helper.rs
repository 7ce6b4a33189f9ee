//! The child process that extracts and reads layers. It runs as a sandbox's root user, because a layer's files belong to
//! many users. For a user who can't create a sandbox, and so needs `--engine docker`, it runs as that user.

use std::ffi::OsString;
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};

use container_runtime::image::{ArchivedImage, Limits, SharedLayers};
use container_runtime::{Error, Kind, Result};
use nix::sys::stat::Mode;
use serde::{Deserialize, Serialize};

/// The hidden subcommand.
pub const MODE: &str = "image-helper";
/// The exit code that blames the archive rather than this machine.
const INVALID_INPUT: u8 = 3;

/// What the helper does. `layers` is the cache's directory of layers.
#[derive(Serialize, Deserialize)]
pub(crate) enum Job {
    /// Prints whether files can belong to users other than root.
    KeepsOwners,
    /// Extracts the layer on stdin.
    Extract { layers: PathBuf, scratch: PathBuf, diff_id: String, max_bytes: u64 },
    /// Extracts a layer again that was extracted before the user had subordinate IDs.
    RestoreOwners { layers: PathBuf, scratch: PathBuf, diff_id: String },
    /// Prints a layer's archive.
    Archive { layers: PathBuf, diff_id: String },
    /// Extracts the image archive on stdin, and prints its [`Contents`].
    Load { layers: PathBuf, scratch: PathBuf, max_bytes: u64 },
    /// Prints an image archive with the [`Contents`] on stdin.
    Save { layers: PathBuf },
}

/// An archive's images and its attachment.
pub(crate) type Contents = (Vec<ArchivedImage>, String);

impl Job {
    /// Runs the job in a child process and waits for it. Returns its output if `stdout` is a pipe.
    pub fn run(&self, stdin: Stdio, stdout: Stdio) -> Result<Vec<u8>> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("swarmlab").args([MODE, &serde_json::to_string(self).map_err(failed)?]).env_clear();
        command.stdin(stdin).stdout(stdout).stderr(Stdio::piped());

        let child = if lab_sandbox::has_mapped_root() {
            lab_sandbox::spawn_as_mapped_root(command).map_err(failed)?
        } else {
            command.spawn().map_err(failed)?
        };

        let output = child.wait_with_output().map_err(failed)?;
        match String::from_utf8_lossy(&output.stderr).trim() {
            _ if output.status.success() => Ok(output.stdout),
            "" => Err(failed(format_args!("the process that handles layers failed ({})", output.status))),
            why if output.status.code() == Some(INVALID_INPUT.into()) => Err(Error::new(Kind::InvalidArgument, why)),
            why => Err(failed(why)),
        }
    }

    fn perform(self) -> Result<()> {
        let limits = |max: u64| Limits { layer_bytes: max.min(Limits::default().layer_bytes), ..Limits::default() };
        let mut input = io::stdin().lock();
        let mut output = BufWriter::with_capacity(1 << 16, io::stdout().lock());

        match self {
            Self::KeepsOwners => write!(output, "{}", SharedLayers::keeps_owners()).map_err(failed)?,
            Self::Extract { layers, scratch, diff_id, max_bytes } => {
                SharedLayers::for_this_process(&layers).add(input, &diff_id, &scratch, &limits(max_bytes))?;
            }
            Self::RestoreOwners { layers, scratch, diff_id } => {
                let archive = SharedLayers::new(&layers, false).archive(&diff_id)?;
                SharedLayers::for_this_process(&layers).add(archive, &diff_id, &scratch, &Limits::default())?;
            }
            Self::Archive { layers, diff_id } => {
                io::copy(&mut SharedLayers::for_this_process(&layers).archive(&diff_id)?, &mut output)
                    .map_err(failed)?;
            }
            Self::Load { layers, scratch, max_bytes } => {
                let layers = SharedLayers::for_this_process(&layers);
                let (images, attachment) = layers.load(&mut input, &scratch, &limits(max_bytes))?;
                // Read the archive's padding too, so that the program that writes it doesn't get SIGPIPE.
                io::copy(&mut input.take(1 << 20), &mut io::sink()).map_err(failed)?;
                let contents: Contents = (images, String::from_utf8_lossy(&attachment.unwrap_or_default()).into());
                serde_json::to_writer(&mut output, &contents).map_err(failed)?;
            }
            Self::Save { layers } => {
                let (images, attachment): Contents = serde_json::from_reader(input).map_err(failed)?;
                SharedLayers::for_this_process(&layers).save(&images, attachment.as_bytes(), &mut output)?;
            }
        }

        output.flush().map_err(failed)
    }
}

/// Returns whether this user's labs have the user IDs that images use.
pub(crate) fn keeps_owners() -> Result<bool> {
    Ok(Job::KeepsOwners.run(Stdio::null(), Stdio::piped())? == b"true")
}

pub(crate) fn failed(why: impl ToString) -> Error {
    Error::new(Kind::Internal, why.to_string())
}

/// The entry point of `swarmlab image-helper JOB`.
pub fn main(args: &[OsString]) -> ExitCode {
    let Some(job) = args.first().and_then(|job| serde_json::from_slice::<Job>(job.as_encoded_bytes()).ok()) else {
        eprintln!("swarmlab {MODE} is an internal command; don't run it directly");
        return ExitCode::from(2);
    };
    // Directories that a layer doesn't list get their mode from the umask.
    nix::sys::stat::umask(Mode::from_bits_truncate(0o022));
    let Err(error) = job.perform() else { return ExitCode::SUCCESS };

    eprintln!("{error}");
    if error.kind == Kind::InvalidArgument { ExitCode::from(INVALID_INPUT) } else { ExitCode::FAILURE }
}
