//! `swarmlab export`: converts a stack for another orchestrator.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Subcommand;
use docker_cli::compose::{LoadError, Surroundings, read};

use kubernetes_export;
use lab_runner::error::CliError;

/// The maximum size of an input file, in bytes.
const MAX_FILE_BYTES: u64 = 4 << 20;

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
        Err(why) => CliError::usage(why).report(),
    }
}

fn export(files: &[PathBuf]) -> Result<String, String> {
    let texts: Vec<String> = files.iter().map(|path| text(path)).collect::<Result<_, _>>()?;
    let first = std::path::absolute(&files[0]).map_err(|error| error.to_string())?;
    let folder = first.parent().unwrap_or(Path::new("/")).to_string_lossy().into_owned();
    let variable = |name: &str| std::env::var(name).ok();
    let around =
        Surroundings { variable: &variable, folder: &folder, raw: false, warn: &|text| eprintln!("swarmlab: {text}") };
    let file = read(&texts, &around, &|path| text(Path::new(path))).map_err(|wrong| match wrong {
        LoadError::Said(text) | LoadError::Forbidden(text) => text,
    })?;
    file.notes.iter().for_each(|note| eprintln!("{}", note.trim_end()));
    kubernetes_export::manifests(&file, &|path| bytes(Path::new(path)))
}

fn bytes(path: &Path) -> Result<Vec<u8>, String> {
    let failed = |error: std::io::Error| format!("{}: {error}", path.display());
    match std::fs::metadata(path).map_err(failed)?.len() {
        0..=MAX_FILE_BYTES => std::fs::read(path).map_err(failed),
        _ => Err(format!("{}: file is larger than the limit of 4 MiB", path.display())),
    }
}

fn text(path: &Path) -> Result<String, String> {
    String::from_utf8(bytes(path)?).map_err(|_| format!("{}: not a UTF-8 text file", path.display()))
}
