//! The error type of a conversion.

use std::path::PathBuf;

/// The reason why a stack can't be converted.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// A Compose file, or a file that it names, can't be read.
    #[error("{}: {}", .0.display(), .1)]
    Unreadable(PathBuf, std::io::Error),
    /// A file exceeds the size limit.
    #[error("{}: file is larger than the limit of 4 MiB", .0.display())]
    TooLarge(PathBuf),
    /// A file that must be text isn't valid UTF-8.
    #[error("{}: not a UTF-8 text file", .0.display())]
    NotText(PathBuf),
    /// A Compose file is invalid. The text is what `docker stack deploy` would print.
    #[error("{0}")]
    Compose(String),
    /// A duration is invalid.
    #[error(transparent)]
    Duration(#[from] docker_api::time::TimeError),
    /// A manifest can't be written as YAML.
    #[error(transparent)]
    Yaml(#[from] serde_saphyr::ser::Error),
}
