//! An in-memory folder with validated paths.
//!
//! Every path in [`Files`] is safe to write under any directory: it's relative, can't point outside that directory, and
//! has no control or invisible characters.

use std::collections::BTreeMap;

use lab::Diagnostic;

use crate::limits;

/// Files sorted by their relative, `/`-separated paths.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Files {
    all: BTreeMap<String, Vec<u8>>,
    bytes: usize,
}

/// The names of metadata files that operating systems, editors and version control systems leave in folders.
const JUNK: &[&str] = &["__MACOSX", ".DS_Store", "Thumbs.db", "desktop.ini", ".git", ".gitignore", ".idea", ".vscode"];

/// Returns whether a file or folder is such metadata. WSL stores a download's origin beside it, as `NAME:Zone.Identifier`.
pub fn is_junk(name: &str) -> bool {
    JUNK.contains(&name) || name.starts_with("._") || name.ends_with("Zone.Identifier")
}

/// Returns a file's name without its extensions. Other dots are part of the name, as in `kim.minsu.md`.
pub fn stem(name: &str) -> &str {
    const EXTENSIONS: [&str; 22] = [
        "7z", "csv", "doc", "docx", "gz", "htm", "html", "markdown", "md", "odt", "pdf", "rar", "rtf", "sh", "tar",
        "tgz", "tsv", "txt", "xls", "xlsx", "xz", "zip",
    ];
    match name.rsplit_once('.') {
        Some((start, end)) if !start.is_empty() && EXTENSIONS.contains(&end.to_lowercase().as_str()) => stem(start),
        _ => name,
    }
}

impl Files {
    /// Creates an empty folder.
    pub fn new() -> Self {
        Self::default()
    }

    /// Validates an untrusted path and adds the file. Operating system and editor metadata is skipped.
    ///
    /// `within` names the archive or folder in diagnostics.
    pub fn add(&mut self, within: &str, path: &str, content: Vec<u8>) -> Result<(), Diagnostic> {
        let reject = |found: String, expected: &str| Err(Diagnostic::new(within, 1, found, expected));
        let shown = shown(path);

        let Some(parts) = parts(path) else {
            return reject(
                format!("the path `{shown}` is empty or points outside the folder"),
                "a relative path that stays inside the folder",
            );
        };
        if parts.iter().any(|part| is_junk(part)) {
            return Ok(());
        }
        if parts.iter().any(|part| part.chars().any(is_invisible)) {
            return reject(
                format!("the name `{shown}` contains invisible characters"),
                "letters, digits, `-`, `_` and `.`",
            );
        }

        let path = parts.join("/");
        if path.len() > limits::PATH_BYTES || parts.len() > limits::DEPTH {
            return reject(
                format!("the path `{shown}` is too long or too deep"),
                "a shorter path with fewer nested folders",
            );
        }

        if content.len() > limits::FILE_BYTES {
            return reject(
                format!("`{shown}` is larger than {} MiB", limits::FILE_BYTES >> 20),
                "only the files that you wrote for the exercises, without images or binaries",
            );
        }

        // A file with the same path is replaced, so its size no longer counts.
        let before = self.all.get(&path).map_or(0, Vec::len);
        let is_one_too_many = self.all.len() == limits::FILES && !self.all.contains_key(&path);
        if is_one_too_many || self.bytes - before + content.len() > limits::FILES_BYTES {
            let limit = format!("at most {} files and {} MiB in total", limits::FILES, limits::FILES_BYTES >> 20);
            return reject(
                format!("with `{shown}` included, the number of files or their total size exceeds the limit"),
                &limit,
            );
        }

        self.bytes = self.bytes - before + content.len();
        self.all.insert(path, content);
        Ok(())
    }

    /// Adds a generated text file, without validating its path.
    pub(crate) fn text(&mut self, path: &str, text: impl Into<String>) {
        let content = text.into().into_bytes();
        self.bytes += content.len();
        self.all.insert(path.to_owned(), content);
    }

    /// Adds a file copied from another [`Files`], without validating its path again.
    pub(crate) fn raw(&mut self, path: &str, content: &[u8]) {
        self.bytes += content.len();
        self.all.insert(path.to_owned(), content.to_vec());
    }

    /// Returns the content of a file.
    pub fn get(&self, path: &str) -> Option<&[u8]> {
        self.all.get(path).map(Vec::as_slice)
    }

    /// Iterates over all files, sorted by path.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.all.iter().map(|(path, content)| (path.as_str(), content.as_slice()))
    }

    /// Returns the number of files.
    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// Returns whether there are no files.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns the files under `folder`, with paths relative to it. `""` selects all files.
    pub fn below(&self, folder: &str) -> Files {
        let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        let mut below = Files::new();
        for (path, content) in self.all.iter() {
            if let Some(rest) = path.strip_prefix(&prefix) {
                below.bytes += content.len();
                below.all.insert(rest.to_owned(), content.clone());
            }
        }
        below
    }

    /// Keeps only the files whose paths satisfy `wanted`.
    pub(crate) fn keep(&mut self, wanted: impl Fn(&str) -> bool) {
        self.all.retain(|path, _| wanted(path));
        self.bytes = self.all.values().map(Vec::len).sum();
    }

    /// Removes a file and returns its content.
    pub(crate) fn take(&mut self, path: &str) -> Option<Vec<u8>> {
        let content = self.all.remove(path)?;
        self.bytes -= content.len();
        Some(content)
    }
}

/// Splits a path into components. Returns `None` if it's empty, absolute or contains `..`.
fn parts(path: &str) -> Option<Vec<&str>> {
    // Treat `\` as a separator, because archives created on Windows may use it, and no exercise needs a backslash in a
    // file name.
    let rooted = path.starts_with(['/', '\\']) || path.get(1..2) == Some(":");
    let parts: Vec<&str> = path.split(['/', '\\']).filter(|part| !part.is_empty() && *part != ".").collect();
    (!rooted && !parts.is_empty() && !parts.contains(&"..")).then_some(parts)
}

/// Returns whether `c` is a control, bidirectional or zero-width character, which could disguise a name.
fn is_invisible(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}' | '\u{fffd}')
}

/// Sanitizes an untrusted path for use in messages.
pub(crate) fn shown(path: &str) -> String {
    let seen: String = path.chars().map(|c| if is_invisible(c) || c == '`' { '?' } else { c }).collect();
    crate::text::cut(&seen, 100)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn paths_stay_within_the_folder() {
        let mut files = Files::new();
        for bad in
            ["/etc/passwd", "../x", "a/../../x", "C:\\x", "\\\\server\\x", "..\\x", "", ".", "a\u{202e}b", "a\nb"]
        {
            assert!(files.add("x.zip", bad, vec![]).is_err(), "{bad:?}");
        }
        files.add("x.zip", "./a\\Übung 1.yml", b"x".to_vec()).unwrap();
        files.add("x.zip", "__MACOSX/._a", b"x".to_vec()).unwrap();
        assert_eq!(files.iter().collect::<Vec<_>>(), [("a/Übung 1.yml", &b"x"[..])]);
    }

    #[test]
    fn sizes_and_counts_are_bounded() {
        let mut files = Files::new();
        assert!(files.add("x", "big", vec![0; limits::FILE_BYTES + 1]).is_err());
        for n in 0..limits::FILES_BYTES / limits::FILE_BYTES {
            files.add("x", &format!("{n}"), vec![0; limits::FILE_BYTES]).unwrap();
        }
        assert!(files.add("x", "more", vec![0]).unwrap_err().found.contains("exceeds the limit"));
        files.add("x", "0", vec![]).unwrap();
        files.add("x", "more", vec![0]).unwrap();
    }

    #[test]
    fn below_returns_relative_paths() {
        let mut files = Files::new();
        files.text("a/b.md", "1");
        files.text("ab/c.md", "2");
        assert_eq!(files.below("a").iter().collect::<Vec<_>>(), [("b.md", &b"1"[..])]);
        assert_eq!(files.below("").len(), 2);
    }
}
