//! The archive from which the online book's machine loads its labs. The machine has none of its own, so one machine
//! serves every book.

use std::path::Path;
use std::{fs, io};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use lab_runner::content::Content;

use super::Tree;
use crate::files::read_tree;

/// The maximum size of the labs with their fixtures. They take up the machine's memory.
const MAX_MIB: u64 = 16;

/// Reads the files that running the labs in `source` needs.
pub fn select(source: &Path) -> io::Result<Tree> {
    let root = source.canonicalize()?;
    let content = Content::Folder(source.to_owned());
    let mut selected = Tree::new();
    let mut total = 0;

    for entry in walkdir::WalkDir::new(root.join("labs")) {
        let entry = entry?;
        refuse_link(entry.path())?;
        let name = entry.path().strip_prefix(&root).ok().and_then(Path::to_str);
        let Some(name) = name.filter(|_| entry.file_type().is_file()) else { continue };

        match name.split('/').collect::<Vec<_>>()[..] {
            ["labs", id, "lab.toml"] => {
                let chapter = format!("book/src/{id}.md");
                let assembled = content.source(id).map_err(io::Error::other)?;
                refuse_link(&root.join(content.chapter_file(id)))?;

                count(&mut total, (assembled.chapter.len() + assembled.lab.len()) as u64)?;
                selected.insert(chapter, assembled.chapter.into_bytes());
                selected.insert(name.to_owned(), assembled.lab.into_bytes());
            }
            ["labs", _, "picture.toml" | "states.toml"]
            | ["labs", _, "fixtures", ..]
            | ["labs", lab_incident::DIRECTORY, ..] => {
                count(&mut total, entry.metadata()?.len())?;
                selected.insert(name.to_owned(), fs::read(entry.path())?);
            }
            _ => {}
        }
    }
    Ok(selected)
}

/// Fails if an absolute path leads through a symbolic link, which could publish a file from anywhere on this machine.
fn refuse_link(path: &Path) -> io::Result<()> {
    match path.ancestors().find(|part| part.is_symlink()) {
        Some(link) => Err(io::Error::other(format!("{} is a symbolic link; replace it with a copy", link.display()))),
        None => Ok(()),
    }
}

/// Adds to the size of the selection, and fails if that exceeds the limit.
fn count(total: &mut u64, bytes: u64) -> io::Result<()> {
    *total += bytes;
    if *total > MAX_MIB << 20 {
        let advice = format!("the labs have more than {MAX_MIB} MiB; remove large files from their fixtures");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, advice));
    }
    Ok(())
}

/// Returns the files as a `.tar.gz`.
pub fn pack(files: &Tree) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::best()));
    for (path, bytes) in files {
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o644);
        header.set_size(bytes.len() as u64);
        archive.append_data(&mut header, path, bytes.as_slice())?;
    }
    archive.into_inner()?.finish()
}

/// Replaces `directory` with the content of an archive from [`pack`].
#[allow(clippy::disallowed_methods, reason = "runs in the online book's machine")]
pub fn unpack(archive: &[u8], directory: &Path) -> io::Result<()> {
    let staging = tempfile::tempdir_in(directory.parent().unwrap_or(directory))?;
    tar::Archive::new(GzDecoder::new(archive)).unpack(staging.path().join("new"))?;

    fs::rename(directory, staging.path().join("old"))?;
    fs::rename(staging.path().join("new"), directory)
}

/// Reads what defines the lab `id` in an unpacked archive, for comparing editions: its steps' blocks in the chapter, and
/// its files. A running lab doesn't depend on the prose between the steps.
pub fn definition(directory: &Path, id: &str) -> Option<(Vec<String>, Tree)> {
    let (source, lab) = Content::Folder(directory.to_owned()).lab(id).ok()?;
    let blocks = lab.steps.into_iter().map(|step| source.chapter.get(step.block).map(str::to_owned));
    let blocks: Option<Vec<String>> = blocks.collect();

    blocks.zip(read_tree(&directory.join("labs").join(id)).ok())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn course() -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for name in ["book/src/tea.md", "labs/tea/lab.toml", "labs/tea/fixtures/menu", "labs/tea/notes"] {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "# Tea\n").unwrap();
        }
        root
    }

    #[test]
    fn nothing_is_published_through_a_link() {
        for name in ["book/src/tea.md", "book/src", "labs/tea/fixtures/menu", "labs/tea"] {
            let root = course();
            let target = root.path().join("private");
            fs::rename(root.path().join(name), &target).unwrap();
            std::os::unix::fs::symlink(target, root.path().join(name)).unwrap();

            let error = select(root.path()).unwrap_err().to_string();
            assert!(error.contains(&format!("{name} is a symbolic link")), "{error}");
        }
    }

    #[test]
    fn only_published_files_count_against_the_limit() {
        let root = course();
        let enlarge = |name| fs::File::create(root.path().join(name)).unwrap().set_len(MAX_MIB << 21).unwrap();

        enlarge("labs/tea/notes");
        assert_eq!(select(root.path()).unwrap().len(), 3);

        enlarge("labs/tea/fixtures/menu");
        assert_eq!(select(root.path()).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
    }

    #[test]
    fn steps_and_fixtures_define_a_lab_and_prose_does_not() {
        let mut files = select(Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))).unwrap();
        files.retain(|path, _| path.contains("chapter-7"));
        let book = tempfile::tempdir().unwrap();
        unpack(&pack(&files).unwrap(), book.path()).unwrap();

        let read = || definition(book.path(), "chapter-7").unwrap();
        let chapter = book.path().join("book/src/chapter-7.md");
        let text = fs::read_to_string(&chapter).unwrap();
        let before = read();

        fs::write(&chapter, text.replace("$ docker volume ls", "$ docker volume list")).unwrap();
        assert_ne!(read(), before);

        fs::write(&chapter, text.replacen('\n', "\n\nA new paragraph.\n", 1)).unwrap();
        assert_eq!(read(), before);

        fs::write(book.path().join("labs/chapter-7/fixtures/new.txt"), "fresh").unwrap();
        assert_ne!(read(), before);
    }
}
