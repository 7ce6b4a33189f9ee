//! Builds the online book. It has the same pages as `swarmlab serve`, with an emulated machine instead of a server, so
//! any static file host can serve it.

use std::path::Path;
use std::{fs, io};

use crate::files;

/// The manifest that lists the emulated machine's files.
const LIST: &str = "machine.json";

/// Returns whether `folder` contains an emulated machine's image, as built by `book/online/make`.
pub fn is_machine(folder: &Path) -> bool {
    folder.join(LIST).is_file()
}

/// Adds the lab scripts and the machine's files to a built book.
pub fn add_machine(book: &Path, machine: &Path) -> io::Result<()> {
    for entry in fs::read_dir(book)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if files::is_page(&name) {
            fs::write(&path, files::inject_scripts(&name, fs::read(&path)?))?;
        }
    }

    for (name, text) in files::front_end() {
        let path = book.join(name);
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(path, text)?;
    }

    // The emulator takes the place of the WebSocket.
    fs::rename(book.join("live/machine.js"), book.join("live/way.js"))?;
    copy(machine, &book.join("live"))
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let to = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &to)?;
        } else {
            fs::copy(entry.path(), to)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn pages_get_a_machine_and_everything_it_needs() {
        let (book, machine) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::write(book.path().join("index.html"), "<head></head>").unwrap();
        fs::write(book.path().join("toc.html"), "<head></head>").unwrap();
        fs::create_dir(machine.path().join("licences")).unwrap();
        fs::write(machine.path().join("licences/README"), "BSD").unwrap();
        assert!(!is_machine(machine.path()));
        fs::write(machine.path().join(LIST), "{}").unwrap();
        assert!(is_machine(machine.path()));

        add_machine(book.path(), machine.path()).unwrap();
        let read = |name: &str| fs::read_to_string(book.path().join(name)).unwrap();
        assert!(read("index.html").contains("live/main.js") && !read("toc.html").contains("live/main.js"));
        assert!(read("live/way.js").contains("V86"));
        assert_eq!((read("live/machine.json"), read("live/licences/README")), ("{}".into(), "BSD".into()));
    }
}
