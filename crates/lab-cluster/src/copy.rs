//! Copies a file or directory between this machine and a node, as a tar stream between [`send`] and [`receive`].
//!
//! The receiver alone decides where the copy goes. The stream's names only count below a copied directory, so a node can't
//! write anywhere else on the user's machine.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};
use std::process::ExitCode;

/// The hidden subcommand that runs in the node.
pub const MODE: &str = "copy-stream";
/// The maximum size of one copy in bytes.
const MAX_BYTES: u64 = 16 << 30;

/// Writes a file, or a directory with its contents. Symlinks inside a directory stay symlinks.
///
/// # Errors
/// Fails if something can't be read.
pub fn send(source: &Path, out: impl Write) -> io::Result<()> {
    let mut archive = tar::Builder::new(BufWriter::new(out));
    archive.follow_symlinks(false);
    archive.sparse(false);
    let source = source.canonicalize()?;
    match source.metadata()?.file_type() {
        kind if kind.is_dir() => archive.append_dir_all(".", &source)?,
        kind if kind.is_file() => archive.append_path_with_name(&source, "file")?,
        _ => return Err(io::Error::other("not a regular file or a directory")),
    }
    archive.into_inner()?.flush()
}

/// What happens to a file that is in the way of one inside a copied directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InTheWay {
    /// It is replaced.
    Replace,
    /// If it differs, it is kept as `NAME.~N~`, with a message.
    BackUp,
}

/// Reads what [`send`] wrote, and stores it as `cp -r` would: inside `destination` under `name` if that is a directory,
/// and otherwise as `destination`. An existing file is replaced only by a complete copy.
///
/// # Errors
/// Fails if the stream is incomplete or something can't be written.
pub fn receive(input: impl Read, destination: &Path, name: &OsStr, in_the_way: InTheWay) -> io::Result<()> {
    receive_and_list(input, destination, name, in_the_way, &mut Vec::new())
}

/// Like [`receive`], and adds each file to `written`, even if a later one fails.
fn receive_and_list(
    input: impl Read,
    destination: &Path,
    name: &OsStr,
    in_the_way: InTheWay,
    written: &mut Vec<PathBuf>,
) -> io::Result<()> {
    let target = if destination.is_dir() { destination.join(name) } else { destination.to_owned() };
    let mut archive = tar::Archive::new(input.take(MAX_BYTES));
    let mut entries = archive.entries()?;

    let first = entries.next().ok_or(io::ErrorKind::UnexpectedEof)??;
    if first.header().entry_type().is_dir() {
        receive_directory(entries, &target, in_the_way, written)
    } else {
        receive_file(first, &target).map(|()| written.push(target))
    }
}

fn receive_file(mut file: tar::Entry<'_, impl Read>, target: &Path) -> io::Result<()> {
    if target.as_os_str().as_encoded_bytes().ends_with(b"/") {
        return Err(io::Error::other("no such directory"));
    }

    let mut partial = atomic_file::AtomicFile::create(target, atomic_file::PRIVATE)?;
    if io::copy(&mut file, &mut partial)? != file.size() {
        return Err(io::Error::other(format!("the copy ended early; the limit is {} GiB", MAX_BYTES >> 30)));
    }

    partial.as_file().set_permissions(fs::Permissions::from_mode(file.header().mode()? & 0o755))?;
    partial.commit()
}

fn receive_directory(
    entries: tar::Entries<'_, impl Read>,
    target: &Path,
    in_the_way: InTheWay,
    written: &mut Vec<PathBuf>,
) -> io::Result<()> {
    if !target.is_dir() {
        fs::create_dir(target)?;
    }

    let mut directories = Vec::new();
    for entry in entries {
        let mut entry = entry?;
        entry.set_mask(0o022);
        if entry.header().entry_type().is_dir() {
            // A read-only directory would refuse its own contents, so wait with its mode until the end.
            directories.push(entry);
            continue;
        }

        match in_the_way {
            InTheWay::BackUp => unpack_with_backup(&mut entry, target)?,
            InTheWay::Replace => drop(entry.unpack_in(target)?),
        }
        written.push(target.join(entry.path()?));
    }

    for mut directory in directories.into_iter().rev() {
        directory.unpack_in(target)?;
    }
    Ok(())
}

#[allow(clippy::disallowed_methods, reason = "moves files to free names")]
fn unpack_with_backup(entry: &mut tar::Entry<'_, impl Read>, target: &Path) -> io::Result<()> {
    let root = target.canonicalize()?;
    let name: PathBuf = entry.path()?.components().filter(|part| *part != Component::RootDir).collect();
    let path = root.join(name);
    let is_inside = path.parent().and_then(|dir| dir.canonicalize().ok()).is_some_and(|dir| dir.starts_with(&root));
    if !is_inside || !path.symlink_metadata().is_ok_and(|found| !found.is_dir()) {
        return entry.unpack_in(target).map(drop);
    }

    let backup = backup_name(&path);
    fs::rename(&path, &backup)?;
    match entry.unpack_in(target) {
        Ok(true) if is_same_file(&path, &backup)? => fs::remove_file(backup),
        Ok(true) => {
            eprintln!("Note: the file that was in the way is now {backup:?}.");
            Ok(())
        }
        skipped_or_failed => fs::rename(&backup, &path).and(skipped_or_failed.map(drop)),
    }
}

/// Returns the first free name of the form that `cp --backup=numbered` uses.
fn backup_name(path: &Path) -> PathBuf {
    let mut number = 1;
    loop {
        let mut name: PathBuf = path.components().collect();
        name.as_mut_os_string().push(format!(".~{number}~"));
        if name.symlink_metadata().is_err() {
            return name;
        }
        number += 1;
    }
}

/// Returns whether both paths are regular files with the same content, or links with the same target.
pub(crate) fn is_same_file(one: &Path, other: &Path) -> io::Result<bool> {
    let first = one.symlink_metadata()?;
    let second = other.symlink_metadata()?;
    if first.is_symlink() && second.is_symlink() {
        return Ok(fs::read_link(one)? == fs::read_link(other)?);
    }

    let may_be_equal = first.is_file() && second.is_file() && first.len() == second.len();
    Ok(may_be_equal && fs::read(one)? == fs::read(other)?)
}

/// The entry point of `swarmlab copy-stream`. The arguments are `send PATH` or `receive PATH NAME`. `record` gets the
/// files that were received.
pub fn main(args: &[OsString], record: impl FnOnce(&[PathBuf])) -> ExitCode {
    let (path, result) = match args {
        [verb, path] if verb == "send" => (path, send(path.as_ref(), io::stdout().lock())),
        [verb, path, name] if verb == "receive" => {
            let mut input = io::stdin().lock();
            let mut written = Vec::new();
            let received = receive_and_list(&mut input, path.as_ref(), name, InTheWay::Replace, &mut written);
            record(&written);

            // Read the rest of the stream, so that the sender doesn't fail with a broken pipe.
            (path, received.and_then(|()| io::copy(&mut input, &mut io::sink()).map(drop)))
        }
        _ => {
            eprintln!("swarmlab {MODE} is an internal command; don't run it directly");
            return ExitCode::from(2);
        }
    };

    if let Err(error) = result {
        eprint!("{}: {error}", path.display());
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_cannot_write_outside_its_destination() {
        let dir = tempfile::tempdir().unwrap();
        let mut archive = tar::Builder::new(Vec::new());
        let mut add = |name: &str, kind, link: &Path| {
            let mut header = tar::Header::new_old();
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_link_name_literal(link.as_os_str().as_encoded_bytes()).unwrap();
            header.set_entry_type(kind);
            header.set_size(0);
            header.set_mode(0o4755);
            header.set_mtime(0);
            header.set_cksum();
            archive.append(&header, io::empty()).unwrap();
        };

        add(".", tar::EntryType::Directory, Path::new(""));
        add("program", tar::EntryType::Regular, Path::new(""));
        add("../above", tar::EntryType::Regular, Path::new(""));
        add("link", tar::EntryType::Symlink, dir.path());
        add("link/through", tar::EntryType::Regular, Path::new(""));

        assert!(receive(&archive.into_inner().unwrap()[..], dir.path(), "copy".as_ref(), InTheWay::BackUp).is_err());
        // Only `copy` was created, and the program in it has lost its setuid bit.
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        assert_eq!(dir.path().join("copy/program").metadata().unwrap().permissions().mode() & 0o7777, 0o755);
    }
}
