//! Arguments that several commands share.

use std::net::{IpAddr, TcpListener};
use std::path::{Path, PathBuf};

use super::remedy::with_remedy;
use lab_learner::consent::Consent;
use lab_runner::error::CliError;

/// The `--labs DIR` option.
#[derive(Debug, clap::Args)]
pub struct LabsDir {
    /// Directory that contains `book/` and `labs/` [default: the enclosing checkout, or else the built-in book]
    #[arg(long, value_name = "DIR", global = true)]
    labs: Option<PathBuf>,
}

impl LabsDir {
    /// Returns the directory, if one was given.
    pub fn path(&self) -> Option<&Path> {
        self.labs.as_deref()
    }
}

/// Arguments of `verify`.
#[derive(Debug, clap::Args)]
pub struct ChapterArgs {
    /// Chapter id, number or name (`chapter-3`, `3`), `all`, or `incidents`
    pub chapter: String,
    /// Engine that runs the cluster: embedded, docker or dockerd
    #[arg(long, default_value = "embedded")]
    pub engine: String,
    /// The location of the chapters.
    #[command(flatten)]
    pub labs: LabsDir,
}

/// Arguments of `check` and `hint`.
#[derive(Debug, clap::Args)]
pub struct StepArgs {
    /// Step number or id [default: the first unfinished step]
    pub step: Option<String>,
    /// The location of the chapters.
    #[command(flatten)]
    pub labs: LabsDir,
}

/// Arguments of `solve` and `reset`, which may have to rebuild the lab.
#[derive(Debug, clap::Args)]
pub struct RedoArgs {
    /// Step number or id [default: the first unfinished step; for `reset`, the last finished one]
    pub step: Option<String>,
    /// Whether the learner's own work may be discarded.
    #[command(flatten)]
    pub consent: Consent,
    /// The location of the chapters.
    #[command(flatten)]
    pub labs: LabsDir,
}

/// The `--listen ADDR` option.
#[derive(Debug, clap::Args)]
pub struct Listen {
    /// Also expose published ports on this local address, for example in a classroom (0.0.0.0 for all addresses)
    #[arg(long, value_name = "ADDR")]
    listen: Option<IpAddr>,
}

impl Listen {
    /// Returns the address, if one was given. Fails if it can't be bound on this machine.
    pub fn address(&self) -> Result<Option<IpAddr>, CliError> {
        if let Some(address) = self.listen
            && let Err(error) = TcpListener::bind((address, 0))
        {
            let error = with_remedy(error, "use an IP address of this machine");
            return Err(CliError::caused_by(format!("--listen {address}"), error));
        }
        Ok(self.listen)
    }
}
