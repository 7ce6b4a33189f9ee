//! `swarmlab export`: converts a stack for another orchestrator.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Subcommand;

use kubernetes_export::export;
use lab_runner::error::CliError;

/// Arguments of `swarmlab export`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    to: To,
}

#[derive(Debug, Subcommand)]
enum To {
    /// Convert a Compose file to Kubernetes manifests and print them
    ///
    /// Settings that have no Kubernetes equivalent are listed in comments at the top. Variables are substituted from
    /// your environment, as `docker stack deploy` does.
    Kubernetes {
        /// Compose files; later files override earlier ones
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
    },
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    let To::Kubernetes { files } = args.to;
    match export(&files) {
        Ok(text) => {
            say!("{}", text.trim_end());
            ExitCode::SUCCESS
        }
        Err(why) => CliError::other(why).report(),
    }
}
