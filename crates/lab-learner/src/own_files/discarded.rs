//! The copies of a learner's files from labs that were discarded or started over, as `CHAPTER@TIME/NODE/PATH`.

use std::path::{Path, PathBuf};

use super::store;
use crate::progress_file;
use lab_runner::error::CliError;
use lab_sandbox::usage;

/// Beyond either limit, the oldest copies are deleted. The newest always stays.
const MAX_COPIES: usize = 20;
const MAX_BYTES: u64 = (4 * lab_cluster::home::MAX_MIB) << 20;

/// One copy.
pub struct Copy {
    /// The name of its directory.
    pub name: String,
    /// The lab that it's from.
    pub chapter: String,
    /// Its directory.
    pub path: PathBuf,
}

fn directory() -> Result<PathBuf, CliError> {
    Ok(progress_file::folder()?.join("discarded"))
}

/// Lists the copies, the newest first.
pub fn list() -> Result<Vec<Copy>, CliError> {
    Ok(list_in(&directory()?))
}

fn list_in(directory: &Path) -> Vec<Copy> {
    let mut copies = Vec::new();
    for (name, path) in store::entries(directory) {
        if let Some((chapter, time)) = name.rsplit_once('@')
            && let Ok(time) = time.parse::<jiff::Timestamp>()
        {
            copies.push((time, Copy { chapter: chapter.to_owned(), name, path }));
        }
    }

    copies.sort_by_key(|(time, _)| *time);
    copies.into_iter().rev().map(|(_, copy)| copy).collect()
}

/// Returns the place for a new copy, without creating it.
pub(super) fn new_dir(chapter: &str) -> Result<PathBuf, CliError> {
    Ok(directory()?.join(format!("{chapter}@{}", jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%.3fZ"))))
}

/// Completes a new copy. It doesn't exist if the learner had no files.
pub(super) fn announce_and_prune(copy: &Path) -> Result<(), CliError> {
    if !copy.exists() {
        return Ok(());
    }

    eprintln!("A copy of your files is in {}. `swarmlab work recover` puts it into the open lab.", copy.display());
    prune(&directory()?, copy)
}

fn prune(directory: &Path, newest: &Path) -> Result<(), CliError> {
    let mut bytes = usage::measure(newest);
    // After the clock was set back, the newest copy isn't the first.
    for (count, copy) in (2..).zip(list_in(directory).iter().filter(|copy| copy.path != newest)) {
        bytes += usage::measure(&copy.path);
        if count > MAX_COPIES || bytes > MAX_BYTES {
            store::remove(&copy.path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_copies_go_but_never_the_new_one_or_a_strangers_directory() {
        let directory = tempfile::tempdir().unwrap();
        let copy = |day: usize| directory.path().join(format!("chapter-{}@202601{day:02}T120000.000Z", 30 - day));
        (1..=23).for_each(|day| std::fs::create_dir(copy(day)).unwrap());
        std::fs::create_dir(directory.path().join("ada@home")).unwrap();

        prune(directory.path(), &copy(1)).unwrap();
        assert_eq!(Vec::from_iter((1..=23).filter(|day| !copy(*day).exists())), [2, 3, 4]);
        assert!(directory.path().join("ada@home").exists());
    }
}
