//! Arguments that several commands share.

use std::net::{IpAddr, TcpListener};
use std::path::{Path, PathBuf};

use lab_learner::consent::Consent;
use lab_runner::error::Failure;

/// `--labs DIR`
#[derive(Debug, clap::Args)]
pub struct LabsDir {
    /// A folder that holds `book/` and `labs/`, instead of the checkout around here or the binary's own
    #[arg(long, value_name = "DIR", global = true)]
    labs: Option<PathBuf>,
}

impl LabsDir {
    /// The folder, if one was named.
    pub fn path(&self) -> Option<&Path> {
        self.labs.as_deref()
    }
}

/// What the author's commands take: `record`, `verify`.
#[derive(Debug, clap::Args)]
pub struct ChapterArgs {
    /// A chapter (`chapter-3`, `3` or its word); for `verify` also `all`
    pub chapter: String,
    /// What runs the cluster: embedded, docker or dockerd
    #[arg(long, default_value = "embedded")]
    pub engine: String,
    /// Where the chapters are.
    #[command(flatten)]
    pub labs: LabsDir,
}

/// What the commands take that look at a step of the open lab: `check`, `hint`.
#[derive(Debug, clap::Args)]
pub struct StepArgs {
    /// The step, by its number in the book or its id [default: the first that is open]
    pub step: Option<String>,
    /// Where the chapters are.
    #[command(flatten)]
    pub labs: LabsDir,
}

/// What the commands take that may need fresh machines: `solve`, `reset`.
#[derive(Debug, clap::Args)]
pub struct RedoArgs {
    /// The step, by its number in the book or its id [default: the first that is open; for `reset` the last that is not]
    pub step: Option<String>,
    /// Whether what is there may go.
    #[command(flatten)]
    pub consent: Consent,
    /// Where the chapters are.
    #[command(flatten)]
    pub labs: LabsDir,
}

/// `--listen ADDR`
#[derive(Debug, clap::Args)]
pub struct Listen {
    /// Make published ports reachable at this address of the machine too (0.0.0.0: at every one), for a classroom
    #[arg(long, value_name = "ADDR")]
    listen: Option<IpAddr>,
}

impl Listen {
    /// The address, if one was given; refused where this machine does not have it.
    pub fn address(&self) -> Result<Option<IpAddr>, Failure> {
        if let Some(address) = self.listen {
            let refused =
                |error| Failure::usage(format!("--listen {address}: {error}; name an address of this machine"));
            TcpListener::bind((address, 0)).map_err(refused)?;
        }
        Ok(self.listen)
    }
}
