//! Reads and saves a text file on a node, for the editor in the book's pages.
//!
//! [`request`] runs outside the node. It starts the internal subcommand `swarmlab text-file` in the node, which reads one
//! [`Request`] from stdin and prints one [`Reply`].

use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use lab_cluster::engine::{Cluster, Command, ExecOptions};
use serde::{Deserialize, Serialize};

use crate::journal;

/// The name of the internal subcommand.
pub const MODE: &str = "text-file";
/// The size of the largest file that can be edited, in bytes. An assignment's journal can record such a file.
pub const MAX_BYTES: usize = journal::MAX_FILE;
/// The maximum number of names that a reply suggests.
const MAX_NAMES: usize = 200;
const HOME: &str = "/root";

/// A request to read or save a file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The file. A relative path starts at `/root`.
    pub path: String,
    /// The text to save, or `None` to read the file.
    #[serde(default)]
    pub text: Option<String>,
    /// The version that `text` replaces, or `None` for a new file.
    #[serde(default)]
    pub version: Option<String>,
}

/// The result of a [`Request`]. A version is an opaque value that changes whenever the file does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "lowercase")]
pub enum Reply {
    /// The file's contents.
    File {
        /// The absolute path.
        path: PathBuf,
        /// The text, which is empty if the file doesn't exist.
        text: String,
        /// The version, or `None` if the file doesn't exist.
        version: Option<String>,
    },
    /// The path is a directory.
    Directory {
        /// Its visible entries, sorted. The names of directories end in a slash.
        names: Vec<String>,
    },
    /// The text was saved.
    Saved {
        /// The new version.
        version: String,
    },
    /// Nothing was saved, because the file has changed since it was read.
    Conflict {
        /// The current version.
        version: String,
    },
    /// The request failed.
    Error {
        /// What went wrong, for the learner.
        message: String,
    },
}

/// Carries out a request on a node. Every failure becomes a [`Reply::Error`].
pub fn request(cluster: &dyn Cluster, node: &str, request: &Request) -> Reply {
    let command = Command::Argv(vec!["swarmlab".into(), MODE.into()]);
    // JSON escapes a control character with six bytes.
    let options =
        ExecOptions { stdin: serde_json::to_vec(request).ok(), output_limit: 7 * MAX_BYTES, ..ExecOptions::default() };
    let result = cluster.exec(node, &command, &options);
    if request.text.is_some() {
        cluster.record_action();
    }

    let message = match result {
        Ok(result) => match serde_json::from_slice(&result.stdout) {
            Ok(reply) => return reply,
            Err(_) if result.timed_out => format!("{node} doesn't respond; check whether it's paused"),
            Err(_) => format!("can't reach the files of {node}: {}", String::from_utf8_lossy(&result.stderr).trim()),
        },
        Err(error) => error.to_string(),
    };
    Reply::Error { message }
}

/// The entry point of `swarmlab text-file`.
pub fn main() -> ExitCode {
    let Ok(request) = serde_json::from_reader::<_, Request>(io::stdin().lock()) else {
        eprintln!("`swarmlab {MODE}` is internal and is started by swarmlab itself");
        return ExitCode::from(2);
    };

    let path = resolve(&request.path);
    let failure = |verb, error| Reply::Error { message: format!("can't {verb} {}: {error}", path.display()) };
    let reply = match &request.text {
        None => read(&path).unwrap_or_else(|error| failure("open", error)),
        Some(text) => {
            save_and_record(&path, text, request.version.as_deref()).unwrap_or_else(|error| failure("save", error))
        }
    };

    serde_json::to_writer(io::BufWriter::new(io::stdout().lock()), &reply)
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn save_and_record(path: &Path, text: &str, replaces: Option<&str>) -> io::Result<Reply> {
    let reply = save(path, text, replaces)?;
    if matches!(reply, Reply::Saved { .. }) {
        journal::record_file(path)?;
    }
    Ok(reply)
}

fn resolve(path: &str) -> PathBuf {
    let path = if path == "~" { "" } else { path.trim_prefix("~/") };
    Path::new(HOME).join(path)
}

fn version(metadata: &Metadata) -> String {
    format!("{}.{}.{}", metadata.len(), metadata.mtime(), metadata.mtime_nsec())
}

/// Returns the metadata of a regular file or a directory, or `None` if nothing is at `path`.
fn inspect(path: &Path) -> io::Result<Option<Metadata>> {
    match fs::metadata(path) {
        Ok(metadata) if metadata.is_file() || metadata.is_dir() => Ok(Some(metadata)),
        Ok(_) => Err(io::Error::other("it isn't a regular file")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn too_large() -> io::Error {
    io::Error::other(format!("the editor's limit is {} KiB", MAX_BYTES >> 10))
}

fn read(path: &Path) -> io::Result<Reply> {
    let Some(metadata) = inspect(path)? else {
        return Ok(Reply::File { path: path.to_owned(), text: String::new(), version: None });
    };
    if metadata.is_dir() {
        let mut names: Vec<String> = fs::read_dir(path)?.flatten().filter_map(visible_name).take(MAX_NAMES).collect();
        names.sort();
        return Ok(Reply::Directory { names });
    }

    let mut bytes = Vec::new();
    // Reading some of the kernel's files would block.
    let file = File::options().read(true).custom_flags(nix::libc::O_NONBLOCK).open(path)?;
    file.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > MAX_BYTES {
        return Err(too_large());
    }

    let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    let text = text.ok_or_else(|| io::Error::other("it isn't UTF-8 text"))?;
    Ok(Reply::File { path: path.to_owned(), text, version: Some(version(&metadata)) })
}

/// Returns an entry's name, with a slash after a directory's, unless the entry is hidden.
fn visible_name(entry: fs::DirEntry) -> Option<String> {
    let name = entry.file_name().into_string().ok().filter(|name| !name.starts_with('.'))?;
    Some(if entry.path().is_dir() { name + "/" } else { name })
}

#[allow(clippy::disallowed_methods, reason = "the learner saves this file")]
fn save(path: &Path, text: &str, replaces: Option<&str>) -> io::Result<Reply> {
    if text.len() > MAX_BYTES {
        return Err(too_large());
    }

    match inspect(path)?.filter(Metadata::is_file).as_ref().map(version) {
        Some(version) if Some(version.as_str()) != replaces => return Ok(Reply::Conflict { version }),
        Some(_) => {}
        None => path.parent().map_or(Ok(()), fs::create_dir_all)?,
    }
    // Writing in place keeps the file's mode, and lets a container that has it bind-mounted see the change.
    fs::write(path, text)?;
    Ok(Reply::Saved { version: version(&fs::metadata(path)?) })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn paths_start_at_the_home_directory() {
        for (typed, path) in [("a.yml", "/root/a.yml"), ("~/a/b", "/root/a/b"), ("~", "/root"), ("/lab/a", "/lab/a")] {
            assert_eq!(resolve(typed), Path::new(path));
        }
    }

    #[test]
    fn a_file_that_changed_since_it_was_read_is_not_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new/stack.yml");
        let Reply::Saved { version: first } = save(&path, "a\n", None).unwrap() else { panic!("not saved") };
        assert_eq!(save(&path, "b\n", None).unwrap(), Reply::Conflict { version: first.clone() });
        fs::write(&path, "from a shell\n").unwrap();
        let Reply::Conflict { version } = save(&path, "b\n", Some(&first)).unwrap() else { panic!("saved") };
        assert_eq!(fs::read_to_string(&path).unwrap(), "from a shell\n");
        assert!(matches!(save(&path, "b\n", Some(&version)).unwrap(), Reply::Saved { .. }));
        assert!(matches!(read(&path).unwrap(), Reply::File { text, .. } if text == "b\n"));
        assert_eq!(read(dir.path()).unwrap(), Reply::Directory { names: vec!["new/".into()] });
    }

    #[test]
    fn only_small_text_files_are_opened() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        for (bytes, reason) in [(vec![0xff], "UTF-8"), (vec![0], "UTF-8"), (vec![b'a'; MAX_BYTES + 1], "256 KiB")] {
            fs::write(&path, bytes).unwrap();
            assert!(read(&path).unwrap_err().to_string().contains(reason));
        }
        assert!(read(Path::new("/dev/zero")).unwrap_err().to_string().contains("regular file"));
    }
}
