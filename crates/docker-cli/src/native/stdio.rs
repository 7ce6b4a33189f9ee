//! Standard streams and files.

use crate::client::ByteStream;
use bytes::Bytes;
use futures_util::StreamExt;
use std::io::Write;
use std::path::{Path, PathBuf};
use tokio::io::AsyncReadExt;

/// A file can't be read or written as a stream.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StreamError {
    #[error("is a directory")]
    IsDirectory,
    #[error("invalid output path: stat {folder}: no such file or directory")]
    MissingParent { folder: PathBuf },
    #[error("{message}")]
    Content { message: String },
    #[error("{}", reason(.0))]
    Io(#[from] std::io::Error),
    #[error("open {path}: {}", reason(.source))]
    Open { path: PathBuf, source: std::io::Error },
}

/// Writes to standard output. On a broken pipe, exits as if killed by SIGPIPE.
pub fn out(bytes: &[u8]) {
    write_or_exit(std::io::stdout().lock(), bytes);
}

/// Writes to standard error.
pub fn err(bytes: &[u8]) {
    write_or_exit(std::io::stderr().lock(), bytes);
}

fn write_or_exit(mut stream: impl Write, bytes: &[u8]) {
    if let Err(error) = stream.write_all(bytes).and_then(|()| stream.flush())
        && error.kind() == std::io::ErrorKind::BrokenPipe
    {
        // 141 is 128 + SIGPIPE, the exit code that shells report for a process killed by that signal.
        std::process::exit(141);
    }
}

/// Opens a file, or standard input if `path` is `None`, as a byte stream.
pub fn open(path: Option<&str>) -> Result<ByteStream, StreamError> {
    match path {
        Some(path) => {
            let file = std::fs::File::open(path)?;
            if file.metadata().is_ok_and(|m| m.is_dir()) {
                return Err(StreamError::IsDirectory);
            }
            Ok(stream(tokio::fs::File::from_std(file)))
        }
        None => Ok(stream(tokio::io::stdin())),
    }
}

/// Writes a file atomically by renaming a temporary file in the same directory.
pub async fn write(path: &str, mut content: ByteStream) -> Result<(), StreamError> {
    let path = Path::new(path);
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    if !folder.is_dir() {
        return Err(StreamError::MissingParent { folder: folder.to_owned() });
    }

    if std::fs::symlink_metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
        // Write directly to a device or pipe instead of replacing it.
        let mut file = std::fs::File::options().write(true).open(path)?;
        return copy_to_file(&mut file, &mut content).await;
    }

    let opened = atomic_file::AtomicFile::create(path, atomic_file::PRIVATE);
    let mut file = opened.map_err(|source| StreamError::Open { path: path.to_owned(), source })?;
    copy_to_file(&mut file, &mut content).await?;
    Ok(file.commit()?)
}

async fn copy_to_file(file: &mut impl Write, content: &mut ByteStream) -> Result<(), StreamError> {
    while let Some(piece) = content.next().await {
        let piece = piece.map_err(|message| StreamError::Content { message })?;
        file.write_all(&piece)?;
    }
    Ok(())
}

fn stream(reader: impl tokio::io::AsyncRead + Unpin + Send + 'static) -> ByteStream {
    Box::pin(futures_util::stream::unfold(reader, |mut reader| async move {
        let mut buffer = vec![0; 64 * 1024];
        match reader.read(&mut buffer).await {
            Ok(0) => None,
            Ok(n) => {
                buffer.truncate(n);
                Some((Ok(Bytes::from(buffer)), reader))
            }
            Err(error) => Some((Err(reason(&error)), reader)),
        }
    }))
}

/// Formats an OS error as Go does: in lowercase and without the error number.
pub fn reason(error: &std::io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or(&text);
    let mut chars = text.chars();
    chars.next().map_or(String::new(), |first| first.to_lowercase().chain(chars).collect())
}
