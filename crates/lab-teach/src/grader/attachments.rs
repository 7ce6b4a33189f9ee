//! Keeps the files that students hand in beside their sheets on disk until an answer runs, because a whole class's may not fit
//! in memory.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use classroom::Files;
use lab_runner::digest;

/// The attachments of all uploads, in one unnamed temporary file. Uploads are numbered from 0, in the order of [`Self::push`].
pub struct Attachments {
    spool: File,
    spool_bytes: u64,
    uploads: Vec<StoredUpload>,
}

struct StoredUpload {
    digest: String,
    files: Vec<StoredFile>,
}

struct StoredFile {
    path: String,
    offset: u64,
    length: usize,
}

impl Attachments {
    /// Creates an empty store on the file system of `folder`.
    pub fn create_in(folder: &Path) -> io::Result<Self> {
        Ok(Self { spool: tempfile::tempfile_in(folder)?, spool_bytes: 0, uploads: Vec::new() })
    }

    /// Stores the next upload's files.
    pub fn push(&mut self, files: &Files) -> io::Result<()> {
        let mut stored = Vec::new();
        for (path, content) in files.iter() {
            self.spool.write_all_at(content, self.spool_bytes)?;
            stored.push(StoredFile { path: path.to_owned(), offset: self.spool_bytes, length: content.len() });
            self.spool_bytes += content.len() as u64;
        }

        self.uploads.push(StoredUpload { digest: digest::of_files(Some(files)), files: stored });
        Ok(())
    }

    /// Returns a hash of an upload's paths and contents.
    pub fn digest(&self, upload: usize) -> &str {
        &self.uploads[upload].digest
    }

    /// Reads an upload's files.
    pub fn load(&self, upload: usize) -> io::Result<Files> {
        let mut files = Files::new();
        for StoredFile { path, offset, length } in &self.uploads[upload].files {
            let mut content = vec![0; *length];
            self.spool.read_exact_at(&mut content, *offset)?;

            // Without `./`, a name such as `a:b` would be taken for a Windows drive.
            let added = files.add("the submission", &format!("./{path}"), content);
            added.map_err(|refusal| io::Error::other(refusal.found))?;
        }
        Ok(files)
    }
}
