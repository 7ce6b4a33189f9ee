//! Writes the grader's files. Under `sudo`, they belong to the teacher, who can then edit, move and delete them.

use std::os::unix::fs::lchown;
use std::path::Path;
use std::{fs, io};

/// Creates a directory and its missing parents.
pub fn create_dir(dir: &Path) -> io::Result<()> {
    let missing: Vec<&Path> = dir.ancestors().take_while(|dir| !dir.as_os_str().is_empty() && !dir.exists()).collect();
    fs::create_dir_all(dir)?;
    missing.into_iter().for_each(give_to_teacher);
    Ok(())
}

/// Replaces a file atomically, creating its directory if necessary.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    path.parent().map_or(Ok(()), create_dir)?;
    versioned_file::replace(path, content).map(|()| give_to_teacher(path))
}

fn give_to_teacher(path: &Path) {
    let id = |name: &str| std::env::var(name).ok()?.parse().ok();
    if lab_sandbox::state::privileged() {
        // Some file systems have no owners, such as a USB stick's. That is no reason to lose the grades.
        let _ = lchown(path, id("SUDO_UID"), id("SUDO_GID"));
    }
}
