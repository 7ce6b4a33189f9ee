//! Lets the swarmlab binary run in containers whose image has a different C library, or none. To do so, the current
//! process's dynamic linker and libraries are mounted into the container, and the binary is started through that
//! linker.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use super::EXE;

/// The directory in the container where the libraries are mounted.
const DIR: &str = "/.swarmlab/lib";

/// Returns the binary's shared libraries, as a map from each library's path in the container to its path on the
/// machine. Empty for a static binary.
pub fn libraries() -> &'static BTreeMap<String, PathBuf> {
    static FOUND: OnceLock<BTreeMap<String, PathBuf>> = OnceLock::new();
    FOUND.get_or_init(|| {
        let maps = fs::read_to_string("/proc/self/maps").unwrap_or_default();
        mapped(&maps).into_iter().flat_map(names).collect()
    })
}

/// Returns the command that runs the binary in a container.
pub fn command() -> Vec<String> {
    let linker = libraries().keys().find(|name| name.rsplit('/').next().is_some_and(|name| name.starts_with("ld")));
    match linker {
        Some(linker) => vec![linker.clone(), "--library-path".to_owned(), DIR.to_owned(), EXE.to_owned()],
        None => vec![EXE.to_owned()],
    }
}

/// Returns the shared libraries listed in `/proc/PID/maps`.
fn mapped(maps: &str) -> Vec<PathBuf> {
    let files = maps.lines().filter_map(|line| line.find('/').and_then(|at| line.get(at..)));
    let mut files: Vec<PathBuf> = files.filter(|file| file.contains(".so")).map(PathBuf::from).collect();
    files.sort();
    files.dedup();
    files
}

/// Returns all names of a library, because the dynamic linker may look for it under a symlink's name (`libc.so.6` for
/// `libc-2.31.so`).
fn names(file: PathBuf) -> Vec<(String, PathBuf)> {
    let file_name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let stem = file_name.split(['.', '-']).next().unwrap_or_default();
    let siblings = file.parent().and_then(|folder| fs::read_dir(folder).ok()).into_iter().flatten().flatten();

    let mut names = Vec::new();
    for sibling in siblings {
        let name = sibling.file_name().to_string_lossy().into_owned();
        if name.starts_with(stem) && name.contains(".so") && resolves_to(&file.with_file_name(&name), &file) {
            names.push(name);
        }
    }
    names.push(file_name);
    names.into_iter().map(|name| (format!("{DIR}/{name}"), file.clone())).collect()
}

fn resolves_to(link: &Path, file: &Path) -> bool {
    fs::canonicalize(link).is_ok_and(|found| found == *file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_libraries_of_a_process_are_found_once_each() {
        let maps = "5600-5700 r-xp 00000000 fe:00 1 /work/swarmlab\n\
                    7f00-7f01 r--p 00000000 fe:00 2 /usr/lib/libc.so.6\n\
                    7f01-7f02 r-xp 00001000 fe:00 2 /usr/lib/libc.so.6\n\
                    7f03-7f04 rw-p 00000000 00:00 0 [heap]\n";
        assert_eq!(mapped(maps), [PathBuf::from("/usr/lib/libc.so.6")]);
        assert_eq!(command().last().map(String::as_str), Some(EXE));
    }
}
