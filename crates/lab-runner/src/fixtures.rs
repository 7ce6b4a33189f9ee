//! Makes a lab's fixtures usable on its nodes, wherever they were written.
//!
//! Under `sudo`, a node's root user isn't the files' owner, so the files must be readable by everyone, whatever the umask
//! was. Scripts must have Unix line endings, because `sh` takes a carriage return for part of a word. Other files aren't
//! converted.
//!
//! A script that sets up a riddle is sealed, so that a learner who opens it doesn't see the answer by accident.

use std::borrow::Cow;
use std::fs::{self, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

/// The size above which a file isn't treated as a script.
const MAX_SCRIPT_BYTES: u64 = 1 << 20;

/// The subdirectory that holds a converted copy. Nothing outside it is ever deleted.
const COPY: &str = ".converted";

/// Returns `dir` if nodes can use it as it is, so that an author's edits show in a running lab. Otherwise returns a
/// usable copy below `scratch`, which becomes private, because the copy is readable by everyone who can reach it.
#[allow(clippy::disallowed_methods, reason = "writes only in a scratch directory")]
pub fn prepare(dir: &Path, scratch: &Path) -> io::Result<PathBuf> {
    if is_usable(dir)? {
        return Ok(dir.to_owned());
    }

    fs::create_dir_all(scratch)?;
    fs::set_permissions(scratch, Permissions::from_mode(0o700))?;
    let dest = scratch.join(COPY);
    create_dir(&dest)?;

    // Empty an earlier copy but keep its directory, which a running lab may have mounted.
    for entry in fs::read_dir(&dest)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() { fs::remove_dir_all(entry.path()) } else { fs::remove_file(entry.path()) }?;
    }
    copy(dir, &dest).map(|()| dest)
}

/// Writes files under `dest`. Each is given as its relative path and its content.
#[allow(clippy::disallowed_methods, reason = "writes only in a scratch directory")]
pub fn write<'f>(files: impl Iterator<Item = (&'f Path, &'f [u8])>, dest: &Path) -> io::Result<()> {
    for (path, content) in files {
        for dir in path.ancestors().skip(1) {
            create_dir(&dest.join(dir))?;
        }
        let to = dest.join(path);
        fs::write(&to, for_nodes(path, content))?;
        // Copies don't record modes, so a script is recognized by its first line.
        fs::set_permissions(to, mode(content.starts_with(b"#!")))?;
    }
    Ok(())
}

fn mode(executable: bool) -> Permissions {
    Permissions::from_mode(if executable { 0o755 } else { 0o644 })
}

fn create_dir(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    fs::set_permissions(dir, mode(true))
}

/// Converts a script's line endings and seals it, and returns any other file unchanged.
fn for_nodes<'c>(path: &Path, content: &'c [u8]) -> Cow<'c, [u8]> {
    match lab::sealed_script(&path.to_string_lossy(), content) {
        Some(script) => script.into_bytes().into(),
        None => content.into(),
    }
}

/// Returns a file's converted content, or `None` if it needs no conversion.
fn converted(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let mut content = Vec::new();
    fs::File::open(path)?.take(MAX_SCRIPT_BYTES + 1).read_to_end(&mut content)?;
    if content.len() as u64 > MAX_SCRIPT_BYTES {
        return Ok(None);
    }

    let new = for_nodes(path, &content).into_owned();
    Ok((new != content).then_some(new))
}

fn is_usable(path: &Path) -> io::Result<bool> {
    let found = fs::symlink_metadata(path)?;
    let others_may = |bits: u32| found.permissions().mode() & bits == bits;
    if !found.is_dir() {
        return Ok(!found.is_file() || (others_may(0o004) && converted(path)?.is_none()));
    }

    for entry in fs::read_dir(path)? {
        if !is_usable(&entry?.path())? {
            return Ok(false);
        }
    }
    Ok(others_may(0o005))
}

#[allow(clippy::disallowed_methods, reason = "writes only in a scratch directory")]
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let found = fs::symlink_metadata(from)?;
    if found.is_symlink() {
        symlink(fs::read_link(from)?, to)
    } else if found.is_dir() {
        create_dir(to)?;
        for entry in fs::read_dir(from)? {
            let entry = entry?;
            copy(&entry.path(), &to.join(entry.file_name()))?;
        }
        Ok(())
    } else if found.is_file() {
        if let Some(content) = converted(from)? {
            fs::write(to, content)?;
        } else {
            fs::copy(from, to)?;
        }
        let is_executable = found.permissions().mode() & 0o100 != 0;
        fs::set_permissions(to, mode(is_executable))
    } else {
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_sealed_script_is_unreadable_and_does_the_same() {
        let script = "#!/bin/sh\r\n# swarmlab: sealed\r\necho \"pause $1\" '100% \\d é'\r\nexit 3\r\n";
        let once = for_nodes("a.sh".as_ref(), script.as_bytes());
        let text = std::str::from_utf8(&once).unwrap();
        assert!(!text.contains("pause"));
        assert_eq!(for_nodes("a.sh".as_ref(), &once), once);

        let ran = std::process::Command::new("sh").args(["-c", text, "sh", "worker2"]).output().unwrap();
        assert_eq!((&*ran.stdout, ran.status.code()), ("pause worker2 100% \\d é\n".as_bytes(), Some(3)));
    }

    #[test]
    fn fixtures_are_copied_only_if_nodes_could_not_use_them() {
        let top = tempfile::tempdir().unwrap();
        // The scratch directory has other contents, which must survive.
        let scratch = top.path();
        let dir = scratch.join("fixtures");
        let dest = scratch.join(COPY);
        let script: &[u8] = b"#!/bin/sh\ntrue\n";
        let data: &[u8] = b"a,b\r\n";
        let files = [("a/run", script), ("data.csv", data)];
        write(files.iter().map(|(path, content)| (Path::new(path), *content)), &dir).unwrap();
        fs::set_permissions(dir.join("a/run"), mode(true)).unwrap();
        assert_eq!(prepare(&dir, scratch).unwrap(), dir);

        // A script with a BOM and CRLF line endings is converted in a copy. Data files stay as they are.
        fs::write(dir.join("a/run"), "\u{feff}#!/bin/sh\r\ntrue\r\n").unwrap();
        assert_eq!(prepare(&dir, scratch).unwrap(), dest);
        assert_eq!(fs::read(dest.join("a/run")).unwrap(), script);
        assert_eq!(fs::read(dest.join("data.csv")).unwrap(), data);
        assert_eq!(fs::metadata(dest.join("a/run")).unwrap().permissions().mode() & 0o777, 0o755);

        // A file that only its owner can read also needs a copy, which replaces the earlier one.
        fs::remove_dir_all(dir.join("a")).unwrap();
        fs::set_permissions(dir.join("data.csv"), Permissions::from_mode(0o600)).unwrap();
        assert_eq!(prepare(&dir, scratch).unwrap(), dest);
        assert_eq!(fs::metadata(dest.join("data.csv")).unwrap().permissions().mode() & 0o777, 0o644);
        assert!(!dest.join("a").exists());
        assert_eq!(fs::metadata(scratch).unwrap().permissions().mode() & 0o777, 0o700);
    }
}
