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
const MAX_MIB: usize = 16;

/// Reads the files that running the labs in `source` needs.
pub fn select(source: &Path) -> io::Result<Tree> {
    let mut selected = Tree::new();
    for (path, bytes) in read_tree(&source.join("labs"))? {
        match path.split('/').collect::<Vec<_>>()[..] {
            [id, "lab.toml"] => {
                let chapter = format!("book/src/{id}.md");
                selected.insert(chapter.clone(), fs::read(source.join(chapter))?);

                // The machine gets the lab with its answers and scripts inlined.
                let assembled = Content::Folder(source.to_owned()).source(id).map_err(io::Error::other)?;
                selected.insert(format!("labs/{path}"), assembled.lab.into_bytes());
                continue;
            }
            [_, "picture.toml"] | [_, "fixtures", ..] => {}
            _ => continue,
        }
        selected.insert(format!("labs/{path}"), bytes);
    }

    if selected.values().map(Vec::len).sum::<usize>() > MAX_MIB << 20 {
        let advice = format!("the labs have more than {MAX_MIB} MiB; remove large files from their fixtures");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, advice));
    }
    Ok(selected)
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
pub fn unpack(archive: &[u8], directory: &Path) -> io::Result<()> {
    let staging = tempfile::tempdir_in(directory.parent().unwrap_or(directory))?;
    tar::Archive::new(GzDecoder::new(archive)).unpack(staging.path().join("new"))?;

    fs::rename(directory, staging.path().join("old"))?;
    fs::rename(staging.path().join("new"), directory)
}

/// Reads what defines the lab `id` in an unpacked archive, for comparing editions.
pub fn definition(directory: &Path, id: &str) -> Option<(Vec<u8>, Tree)> {
    let chapter = fs::read(directory.join(format!("book/src/{id}.md"))).ok()?;
    Some((chapter, read_tree(&directory.join("labs").join(id)).ok()?))
}
