//! Reads Compose files, and the files that they name, for a conversion.

use std::path::{Path, PathBuf};

use docker_cli::compose::{LoadError, LoadOptions, decode, read_named};

use crate::{ExportError, manifests};

/// The maximum size of an input file, in bytes.
const MAX_FILE_BYTES: u64 = 4 << 20;

/// Converts the stack that `files` describe; later files override earlier ones. Variables come from the environment,
/// and warnings go to standard error, as in `docker stack deploy`.
pub fn export(files: &[PathBuf]) -> Result<String, ExportError> {
    let texts: Vec<String> = files.iter().map(|path| read_text(path)).collect::<Result<_, _>>()?;
    let folder = base_folder(files)?;

    let variable = |name: &str| std::env::var(name).ok();
    let options = LoadOptions {
        variable: &variable,
        folder: &folder,
        raw: false,
        warn: &|warning| eprintln!("swarmlab: {warning}"),
    };
    let open = |path: &str| read_text(Path::new(path)).map_err(|error| error.to_string());

    let names: Vec<_> = files.iter().map(|path| path.to_string_lossy()).collect();
    let named: Vec<(&str, &str)> =
        names.iter().zip(&texts).map(|(name, text)| (name.as_ref(), text.as_str())).collect();
    let file = match read_named(&named, &options, &open) {
        Ok(file) => file,
        Err(LoadError::Said(message) | LoadError::Forbidden(message)) => return Err(ExportError::Compose(message)),
    };
    for note in &file.notes {
        eprintln!("{}", note.trim_end());
    }
    manifests(&file, &|path| bytes(Path::new(path)))
}

/// Returns the directory of the first file, against which relative paths are resolved.
fn base_folder(files: &[PathBuf]) -> Result<String, ExportError> {
    let first = files.first().map_or(Path::new("."), PathBuf::as_path);
    let first = std::path::absolute(first).map_err(|error| ExportError::Unreadable(first.into(), error))?;
    Ok(first.parent().unwrap_or(Path::new("/")).to_string_lossy().into_owned())
}

fn bytes(path: &Path) -> Result<Vec<u8>, ExportError> {
    let failed = |error| ExportError::Unreadable(path.into(), error);
    match std::fs::metadata(path).map_err(failed)?.len() {
        0..=MAX_FILE_BYTES => std::fs::read(path).map_err(failed),
        _ => Err(ExportError::TooLarge(path.into())),
    }
}

fn read_text(path: &Path) -> Result<String, ExportError> {
    decode(bytes(path)?).map_err(|_| ExportError::NotText(path.into()))
}
