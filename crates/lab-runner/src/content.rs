//! Locates chapters, labs and fixtures. They can be in a directory that the user names, in the Git checkout that
//! contains the current directory, or embedded in the binary.
//!
//! A [`Content`] is a tree with `book/` and `labs/`. Each directory in `labs/` that has a `lab.toml` is a lab; the
//! chapter for `labs/chapter-3` is `chapter-3.md` in the book's [source directory](source_dir).

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use classroom::assignment::{Book, CONTEXT};
use lab::{Check, Command, Diagnostic, Lab, Source};

use crate::paths::stays_inside;
use crate::{fixtures, released};
use lab_cluster::IN_PAGE;
use lab_sandbox::embedded;

/// The directory that stands in for the embedded book in the online book's machine. The page fills it.
pub const LOADED_BOOK: &str = "/book";

/// An error from finding or parsing a lab.
#[derive(Debug, thiserror::Error)]
pub enum ContentError {
    /// The `--labs` directory has no `labs` subdirectory.
    #[error("{}: no `labs` folder found; set --labs to a folder that contains `labs/` and `book/`", .0.display())]
    NoLabs(PathBuf),
    /// A file or folder cannot be read or written.
    #[error("{}: {why}", path.display())]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// The underlying error.
        why: io::Error,
    },
    /// swarmlab was run on one of a lab's nodes, where its binary doesn't include the book or the labs.
    #[error("this command needs the book's files, which a lab's nodes don't have; run it on your own machine")]
    Inside,
    /// No chapter has this name.
    #[error("no chapter `{name}`{help}")]
    Unknown {
        /// The requested name.
        name: String,
        /// A hint that suggests similar names.
        help: String,
    },
    /// The chapter or its `lab.toml` is malformed.
    #[error("{}", .0.iter().map(Diagnostic::to_string).collect::<Vec<_>>().join("\n"))]
    Malformed(Vec<Diagnostic>),
}

/// A tree of chapters and labs.
#[derive(Debug, Clone)]
pub enum Content {
    /// The content embedded in the binary.
    Embedded,
    /// A directory that contains `book/` and `labs/`.
    Folder(PathBuf),
    /// An assignment folder that was handed out to a student. The assignment's own labs are in `exercises/`, the chapters
    /// that it uses are those that it was made from, and all other labs come from the binary.
    Assignment(PathBuf),
}

/// Where our own book, and a new one, have their chapters.
const SOURCE_DIR: &str = "book/src";
/// The name of an assignment's settings file.
const ASSIGNMENT: &str = "assignment.toml";
/// The line that marks these settings as a student's copy.
const HANDOUT_LINE: &str = "handout = true";

/// Parses a lab like [`Source::parse`], and also validates the commands and checks that run on the learner's own
/// machine (those with the `lab$` prompt).
pub fn parse(source: &Source) -> Result<Lab, Vec<Diagnostic>> {
    let lab = source.parse(false)?;
    let nodes = lab.cluster.nodes();

    let mut diagnostics = Vec::new();
    for step in &lab.steps {
        for command in &step.commands {
            diagnostics.extend(host_command_errors(&source.chapter_path, command, &nodes));
        }
        for command in step.solution.iter().chain(&step.reset) {
            diagnostics.extend(host_command_errors(&source.lab_path, command, &nodes));
        }
    }
    for check in lab.steps.iter().flat_map(|step| step.given.iter().chain(&step.checks)) {
        diagnostics.extend(host_check_error(&source.lab_path, check));
    }

    for diagnostic in &mut diagnostics {
        source.locate(diagnostic);
    }
    if diagnostics.is_empty() { Ok(lab) } else { Err(diagnostics) }
}

fn host_command_errors(file: &str, command: &Command, nodes: &[String]) -> Vec<Diagnostic> {
    if command.node != lab::LAB_NODE {
        return Vec::new();
    }

    let line = &command.line;
    let error = |found: String, expected: String| Diagnostic::new(file, command.source_line, found, expected);
    let action = match lab_cluster::host_command::parse(line) {
        Ok(action) => action,
        Err(expected) => return vec![error(format!("invalid command `lab$ {line}`"), expected.to_string())],
    };

    let unknown = action.nodes().into_iter().filter(|node| !nodes.iter().any(|known| known == node));
    let expected = format!("one of {}", nodes.join(", "));
    unknown.map(|node| error(format!("unknown node `{node}` in `lab$ {line}`"), expected.clone())).collect()
}

fn host_check_error(file: &str, check: &Check) -> Option<Diagnostic> {
    if check.node == lab::LAB_NODE
        && let lab::Probe::Http { url, .. } = check.probe()
        && let Err(expected) = lab_cluster::host_http::port(url)
    {
        let found = format!("a check with `node = \"lab\"` cannot use the URL `{url}`");
        return Some(Diagnostic::new(file, check.line, found, expected.to_string()));
    }
    None
}

impl Content {
    /// Locates the chapters and labs. The first available source is used: `labs_dir` (`--labs DIR`), then the
    /// assignment handout or Git checkout that contains the current directory, then the content embedded in the binary.
    pub fn find(labs_dir: Option<&Path>) -> Result<Self, ContentError> {
        if let Some(folder) = labs_dir {
            if Self::is_handout(folder) {
                return Ok(Self::Assignment(folder.to_owned()));
            }
            return match folder.join("labs").is_dir() {
                true => Ok(Self::Folder(folder.to_owned())),
                false => Err(ContentError::NoLabs(folder.to_owned())),
            };
        }

        let cwd = std::env::current_dir().unwrap_or_default();
        if Self::is_handout(&cwd) {
            return Ok(Self::Assignment(cwd));
        }

        let checkout = cwd.ancestors().find(|folder| is_checkout(folder));
        match checkout {
            Some(folder) => Ok(Self::Folder(folder.to_owned())),
            None if embedded::is_empty() => Err(ContentError::Inside),
            None => Ok(Self::Embedded),
        }
    }

    /// Returns whether `folder` is a student's copy of an assignment.
    pub fn is_handout(folder: &Path) -> bool {
        let text = fs::read_to_string(folder.join(ASSIGNMENT)).unwrap_or_default();
        text.lines().any(|line| line == HANDOUT_LINE)
    }

    /// Returns the chapters that a handout was made from. Other content has none.
    fn handed_out(&self) -> Result<Book, ContentError> {
        let Self::Assignment(folder) = self else { return Ok(Book::default()) };
        released::book_of_handout(folder).map(Option::unwrap_or_default).map_err(|mut error| {
            error.file = display_path(&folder.join(&error.file));
            ContentError::Malformed(vec![error])
        })
    }

    /// Returns the content's directory, or `None` for embedded content.
    pub fn folder(&self) -> Option<&Path> {
        match self {
            Self::Embedded => None,
            Self::Folder(folder) | Self::Assignment(folder) => Some(folder),
        }
    }

    /// Returns the ids of all labs in numerical order.
    pub fn ids(&self) -> Result<Vec<String>, ContentError> {
        let mut ids: Vec<String> = match self {
            Self::Embedded if IN_PAGE => Self::Folder(LOADED_BOOK.into()).ids()?,
            Self::Embedded => {
                let lab = |path: &str| Some(path.strip_circumfix("labs/", "/lab.toml")?.to_owned());
                embedded::index().iter().filter_map(|(path, ..)| lab(path)).collect()
            }
            Self::Assignment(folder) => {
                let mut ids = exercise_ids(folder);
                ids.extend(self.handed_out()?.chapters.into_keys());
                ids.extend(Self::Embedded.ids()?);
                ids
            }
            Self::Folder(folder) => {
                let labs = folder.join("labs");
                labs_in(&labs).map_err(|why| ContentError::Io { path: labs, why })?
            }
        };

        ids.sort_by_key(|id| (chapter_number(id).unwrap_or(u32::MAX), id.clone()));
        ids.dedup();
        Ok(ids)
    }

    /// Returns the ids of the labs that follow one another: the numbered ones, or all if none has a number.
    pub fn chapter_ids(&self) -> Vec<String> {
        let (numbered, others): (Vec<_>, Vec<_>) =
            self.ids().unwrap_or_default().into_iter().partition(|id| chapter_number(id).is_some());
        if numbered.is_empty() { others } else { numbered }
    }

    /// Reads the chapter and the `lab.toml` of the lab `id`, with its example answers and scripts inlined.
    pub fn source(&self, id: &str) -> Result<Source, ContentError> {
        if let Self::Assignment(folder) = self {
            if self.is_exercise(id) {
                return exercise_source(folder, id);
            }
            return match self.handed_out()?.source(id) {
                Some(source) => Ok(source),
                None => Self::Embedded.source(id),
            };
        }

        let chapter_name = self.chapter_file(id);
        let lab_name = format!("labs/{id}/lab.toml");
        let path = |name: &str| self.folder().map_or_else(|| name.to_owned(), |f| display_path(&f.join(name)));
        self.assemble(Source {
            id: id.to_owned(),
            chapter: self.text(&chapter_name)?,
            chapter_path: path(&chapter_name),
            lab: self.text(&lab_name)?,
            lab_path: path(&lab_name),
        })
    }

    /// Returns the path of a lab's chapter, from the root of the tree.
    pub fn chapter_file(&self, id: &str) -> String {
        // Releases up to 0.3.0 looked here whatever `book.toml` said.
        let usual = format!("{SOURCE_DIR}/{id}.md");
        match self {
            Self::Folder(folder) if !folder.join(&usual).exists() => format!("{}/{id}.md", source_dir(folder)),
            _ => usual,
        }
    }

    /// Inlines the other files of a lab in this tree.
    pub(crate) fn assemble(&self, source: Source) -> Result<Source, ContentError> {
        let id = source.id.clone();
        source.assemble(&|path| self.lab_part(&id, path)).map_err(ContentError::Malformed)
    }

    /// Reads a file for the lab `id`, by its path in `labs/`. The text ends up in reports and handouts, so a symbolic
    /// link mustn't bring in one of the user's other files.
    fn lab_part(&self, id: &str, path: &str) -> io::Result<String> {
        if let Self::Folder(folder) = self {
            let labs = folder.join("labs").canonicalize()?;
            // The lab's whole directory may be a link.
            let own = labs.join(id).canonicalize()?;
            let file = labs.join(path).canonicalize()?;
            if !file.starts_with(&labs) && !file.starts_with(own) {
                return Err(io::Error::other("a symbolic link leads outside the `labs` directory"));
            }
        }

        self.text(&format!("labs/{path}")).map_err(|error| match error {
            ContentError::Io { why, .. } => why,
            other => io::Error::other(other),
        })
    }

    /// Reads the `picture.toml` of the lab `id`, if it has one. A handout's chapters use the built-in book's.
    pub fn picture(&self, id: &str) -> Result<Option<String>, ContentError> {
        match self.text(&format!("labs/{id}/picture.toml")) {
            _ if self.is_exercise(id) => Ok(None),
            Err(ContentError::Io { why, .. }) if why.kind() == io::ErrorKind::NotFound => Ok(None),
            text => text.map(Some),
        }
    }

    /// Reads what a handout says about the exercises of the lab `id`, if the lab has such a file.
    pub fn context(&self, id: &str) -> Result<Option<String>, ContentError> {
        let path = format!("{id}/{CONTEXT}");
        match self.lab_part(id, &path) {
            Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(None),
            text => text.map(Some).map_err(|why| ContentError::Io { path: Path::new("labs").join(path), why }),
        }
    }

    /// Reads a file by its path from the root of the tree.
    pub fn text(&self, name: &str) -> Result<String, ContentError> {
        match self {
            Self::Embedded | Self::Assignment(_) if IN_PAGE => read_text(Path::new(LOADED_BOOK).join(name)),
            Self::Embedded | Self::Assignment(_) => {
                let file = embedded::index().iter().find(|(path, ..)| *path == name);
                let text = file.and_then(|(_, from, to)| std::str::from_utf8(&embedded::bytes()[*from..*to]).ok());
                let missing = || ContentError::Io { path: name.into(), why: io::ErrorKind::NotFound.into() };
                text.map(str::to_owned).ok_or_else(missing)
            }
            Self::Folder(folder) => read_text(folder.join(name)),
        }
    }

    /// Returns whether the lab is one of a handout's own.
    fn is_exercise(&self, id: &str) -> bool {
        matches!(self, Self::Assignment(folder) if folder.join("exercises").join(id).join("lab.toml").is_file())
    }

    fn parse(&self, source: &Source) -> Result<Lab, ContentError> {
        // A handout omits solutions and other parts that students must not see.
        let parsed = if matches!(self, Self::Assignment(_)) { source.parse(true) } else { parse(source) };
        parsed.map_err(ContentError::Malformed)
    }

    /// Finds a lab by id, slug or number, and parses it.
    pub fn lab(&self, name: &str) -> Result<(Source, Lab), ContentError> {
        let ids = self.ids()?;
        let wanted = if name.chars().all(|c| c.is_ascii_digit()) { format!("chapter-{name}") } else { name.to_owned() };
        if ids.contains(&wanted) {
            let source = self.source(&wanted)?;
            let lab = self.parse(&source)?;
            return Ok((source, lab));
        }

        let mut slugs = BTreeMap::new();
        for id in &ids {
            // Ignore malformed labs, so that they don't prevent finding the requested lab.
            if let Ok(source) = self.source(id)
                && let Ok(lab) = self.parse(&source)
            {
                slugs.insert(lab.slug.clone(), (source, lab));
            }
        }
        if let Some(found) = slugs.remove(name) {
            return Ok(found);
        }

        let known: Vec<&str> = ids.iter().map(String::as_str).chain(slugs.keys().map(String::as_str)).collect();
        Err(ContentError::Unknown { name: name.to_owned(), help: lab::suggestion(name, &known) })
    }

    /// Returns the title of the lab `id`. That is usually much quicker than parsing the lab.
    pub fn title(&self, id: &str) -> Option<String> {
        let from_head = || {
            let text = self.text(&format!("labs/{id}/lab.toml")).ok()?;
            let head: toml::Table = text.split_once("\n[")?.0.parse().ok()?;
            Some(head.get("title")?.as_str()?.to_owned())
        };
        from_head().or_else(|| Some(self.lab(id).ok()?.1.title))
    }

    /// Parses every lab.
    pub fn all(&self) -> Result<Vec<(Source, Lab)>, ContentError> {
        let mut labs = Vec::new();
        let mut diagnostics = Vec::new();
        for id in self.ids()? {
            let source = self.source(&id)?;
            match self.parse(&source) {
                Ok(lab) => labs.push((source, lab)),
                Err(ContentError::Malformed(more)) => diagnostics.extend(more),
                Err(other) => return Err(other),
            }
        }
        if diagnostics.is_empty() { Ok(labs) } else { Err(ContentError::Malformed(diagnostics)) }
    }

    /// Returns the directory with a lab's fixtures (the files that nodes see in `/lab`), or `None` if the lab has none.
    /// The fixtures may be copied to `dest`, which must be a directory for this purpose alone. Don't delete it while they
    /// are in use.
    pub fn fixtures(&self, id: &str, dest: &Path) -> Result<Option<PathBuf>, ContentError> {
        let dir = match self {
            Self::Folder(folder) => folder.join("labs").join(id).join("fixtures"),
            Self::Assignment(folder) if folder.join("exercises").join(id).is_dir() => {
                folder.join("exercises").join(id).join("fixtures")
            }
            Self::Embedded | Self::Assignment(_) => return self.unpack_fixtures(id, dest),
        };

        let Some(dir) = dir.canonicalize().ok().filter(|dir| dir.is_dir()) else { return Ok(None) };
        fixtures::prepare(&dir, dest).map(Some).map_err(|why| ContentError::Io { path: dir, why })
    }

    /// Writes the fixtures of a chapter that is packed in a handout or in the binary.
    fn unpack_fixtures(&self, id: &str, dest: &Path) -> Result<Option<PathBuf>, ContentError> {
        let has_files = match self.handed_out()?.fixtures(id) {
            Some(files) => {
                let all = files.iter().map(|(path, content)| (Path::new(path), content));
                fixtures::write(all, dest).map_err(|why| ContentError::Io { path: dest.to_owned(), why })?;
                !files.is_empty()
            }
            None => extract(&format!("labs/{id}/fixtures/"), dest)?,
        };
        Ok(has_files.then(|| dest.to_owned()))
    }

    /// Returns a directory that contains the book and the labs, because mdBook can only read from disk. Content that is
    /// embedded in the binary is extracted to `dest`.
    pub fn tree(&self, dest: &Path) -> Result<PathBuf, ContentError> {
        match self {
            Self::Folder(folder) => Ok(folder.clone()),
            Self::Embedded | Self::Assignment(_) => {
                extract("", dest)?;
                Ok(dest.to_owned())
            }
        }
    }
}

/// Returns the directory with the chapters of the book in `root`: the one that mdBook would read, or `book/src` if there is no
/// mdBook. A setting that leads outside `root` is ignored.
pub fn source_dir(root: &Path) -> String {
    let Ok(text) = read_text(root.join("book.toml")) else {
        return if root.join("src/SUMMARY.md").is_file() { "src" } else { SOURCE_DIR }.to_owned();
    };

    let settings: toml::Table = text.parse().unwrap_or_default();
    let named = settings.get("book").and_then(|book| book.get("src")?.as_str()).unwrap_or("src");
    if stays_inside(named.as_ref()) { named.trim_end_matches('/') } else { SOURCE_DIR }.to_owned()
}

fn is_checkout(root: &Path) -> bool {
    let Ok(labs) = labs_in(&root.join("labs")) else { return false };
    let has_summary = |dir: &str| root.join(dir).join("SUMMARY.md").is_file();
    has_summary(SOURCE_DIR) || (!labs.is_empty() && has_summary(&source_dir(root)))
}

/// Returns the names of the subdirectories that have a `lab.toml`.
fn labs_in(dir: &Path) -> io::Result<Vec<String>> {
    let mut ids = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.path().join("lab.toml").is_file() {
            ids.extend(entry.file_name().into_string());
        }
    }
    Ok(ids)
}

/// Returns the ids of an assignment's own labs. Unlike [`labs_in`], it skips whatever can't be read.
fn exercise_ids(folder: &Path) -> Vec<String> {
    let Ok(entries) = fs::read_dir(folder.join("exercises")) else { return Vec::new() };
    let labs = entries.flatten().filter(|entry| entry.path().join("lab.toml").is_file());
    labs.filter_map(|entry| entry.file_name().into_string().ok()).collect()
}

fn chapter_number(id: &str) -> Option<u32> {
    id.rsplit('-').next()?.parse().ok()
}

/// Reads one of the own labs of the handout in `folder`.
fn exercise_source(folder: &Path, id: &str) -> Result<Source, ContentError> {
    let dir = folder.join("exercises").join(id);
    let chapter = dir.join("chapter.md");
    let lab = dir.join("lab.toml");
    Ok(Source {
        id: id.to_owned(),
        chapter_path: display_path(&chapter),
        chapter: read_text(chapter)?,
        lab_path: display_path(&lab),
        lab: read_text(lab)?,
    })
}

fn read_text(path: PathBuf) -> Result<String, ContentError> {
    fs::read_to_string(&path).map(|text| lab::unix_text(&text)).map_err(|why| ContentError::Io { path, why })
}

/// Returns the embedded files under `prefix`, with their paths relative to it.
pub(crate) fn embedded_files(prefix: &str) -> io::Result<Vec<(PathBuf, Cow<'static, [u8]>)>> {
    let mut files = Vec::new();
    for (path, from, to) in embedded::index() {
        files.extend(path.strip_prefix(prefix).map(|path| (path.into(), embedded::bytes()[*from..*to].into())));
    }

    let loaded = Path::new(LOADED_BOOK).join(prefix);
    if IN_PAGE && loaded.is_dir() {
        for entry in walkdir::WalkDir::new(&loaded) {
            let path = entry?.into_path();
            if let Some(name) = path.strip_prefix(&loaded).ok().filter(|_| path.is_file()) {
                files.push((name.to_owned(), fs::read(&path)?.into()));
            }
        }
    }
    Ok(files)
}

/// Extracts the embedded files under `prefix`, and returns whether there are any.
fn extract(prefix: &str, dest: &Path) -> Result<bool, ContentError> {
    let failed = |why| ContentError::Io { path: dest.to_owned(), why };
    let files = embedded_files(prefix).map_err(failed)?;
    fixtures::write(files.iter().map(|(path, content)| (path.as_path(), &**content)), dest).map_err(failed)?;
    Ok(!files.is_empty())
}

/// Returns `path` relative to the current directory, if `path` is inside that directory.
fn display_path(path: &Path) -> String {
    let cwd = std::env::current_dir().unwrap_or_default();
    path.trim_prefix(&cwd).display().to_string()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_link_out_of_the_labs_is_not_read() {
        let root = tempfile::tempdir().unwrap();
        let checks = root.path().join("labs/tea/checks");
        fs::create_dir_all(&checks).unwrap();
        fs::write(checks.join("own.sh"), "true").unwrap();
        fs::write(root.path().join("notes"), "private").unwrap();
        std::os::unix::fs::symlink("../../../notes", checks.join("link.sh")).unwrap();

        let content = Content::Folder(root.path().to_owned());
        assert_eq!(content.lab_part("tea", "tea/checks/own.sh").unwrap(), "true");
        assert_eq!(content.lab_part("tea", "tea/answers.toml").unwrap_err().kind(), io::ErrorKind::NotFound);
        assert!(content.lab_part("tea", "tea/checks/link.sh").unwrap_err().to_string().contains("leads outside"));
    }
}
