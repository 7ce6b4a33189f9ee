//! Reconstructs a layer's archive byte for byte from its extracted files.
//!
//! During extraction, everything except file contents (headers, padding and order) is recorded in a framing file. The
//! idea is the same as in Docker's tar-split, but the format is different. Compression of the archive itself is not
//! reproduced.
//!
//! The framing file is a gzip-compressed sequence of records:
//!
//! ```text
//! 0  length: u32  bytes                    literal archive bytes
//! 1  length: u64  path length: u32  path   the content of this file in the layer
//! ```

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use nix::fcntl::OFlag;
use nix::sys::stat::Mode;
use sha2::{Digest, Sha256};

use crate::confined;

const BYTES: u8 = 0;
const FILE: u8 = 1;
/// The maximum length of a record. A longer record means that the framing file is corrupt.
const MAX_RECORD_LEN: u32 = 1 << 20;

/// Records an archive's framing (everything except file contents) while the archive is extracted.
pub(super) struct Recorder {
    path: PathBuf,
    out: RefCell<Out>,
    /// Set while a file's content is being read. That content isn't recorded, because the extracted file already holds
    /// it.
    content: Cell<bool>,
    /// Whether file contents are recorded too, in addition to headers and padding. This becomes necessary when the
    /// archive overwrites one of its own files, because the earlier content is then lost from the layer.
    whole: Cell<bool>,
}

type Out = GzEncoder<BufWriter<File>>;

impl Recorder {
    pub(super) fn create(path: &Path) -> io::Result<Recorder> {
        Ok(Recorder {
            path: path.into(),
            out: RefCell::new(create(path)?),
            content: Cell::new(false),
            whole: Cell::new(false),
        })
    }

    /// Wraps `archive` in a reader that records the archive's headers and padding as they are read.
    pub(super) fn reading<R: Read>(&self, archive: R) -> Recorded<'_, R> {
        Recorded { archive, recorder: self }
    }

    /// Runs the closure `copy`, which extracts one file to `path` in the layer. Only the file's path and length are
    /// recorded, not its content.
    pub(super) fn file<T>(&self, path: &str, length: u64, copy: impl FnOnce() -> T) -> io::Result<T> {
        if self.whole.get() {
            return Ok(copy());
        }

        let mut out = self.out.borrow_mut();
        out.write_all(&[FILE])?;
        out.write_all(&length.to_le_bytes())?;
        out.write_all(&(path.len() as u32).to_le_bytes())?;
        out.write_all(path.as_bytes())?;
        drop(out);

        self.content.set(true);
        let copied = copy();
        self.content.set(false);
        Ok(copied)
    }

    /// Makes the recorder store full file contents instead of references to the extracted files. References that were
    /// already recorded are replaced too. Call this before overwriting an extracted file, which only happens in the
    /// rare archives that have duplicate entries.
    #[allow(clippy::disallowed_methods, reason = "works in a staging directory")]
    pub(super) fn keep_contents(&self, layer: &OwnedFd) -> io::Result<()> {
        if self.whole.replace(true) {
            return Ok(());
        }

        let full_path = self.path.with_extension("whole");
        let before = std::mem::replace(&mut *self.out.borrow_mut(), create(&full_path)?);
        before.finish()?.flush()?;

        let mut so_far = Archive::open(&self.path, layer.try_clone()?, None)?;
        let mut buffer = vec![0; 64 << 10];
        loop {
            match so_far.read(&mut buffer)? {
                0 => break,
                count => bytes(&mut self.out.borrow_mut(), &buffer[..count])?,
            }
        }
        std::fs::rename(&full_path, &self.path)
    }

    pub(super) fn finish(self) -> io::Result<()> {
        self.out.into_inner().finish()?.flush()
    }
}

fn create(path: &Path) -> io::Result<Out> {
    Ok(GzEncoder::new(BufWriter::new(File::create(path)?), Compression::fast()))
}

fn bytes(out: &mut Out, data: &[u8]) -> io::Result<()> {
    for part in data.chunks(MAX_RECORD_LEN as usize) {
        out.write_all(&[BYTES])?;
        out.write_all(&(part.len() as u32).to_le_bytes())?;
        out.write_all(part)?;
    }
    Ok(())
}

/// See [`Recorder::reading`].
pub(super) struct Recorded<'a, R> {
    archive: R,
    recorder: &'a Recorder,
}

impl<R: Read> Read for Recorded<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.archive.read(buffer)?;
        if !self.recorder.content.get() && count > 0 {
            bytes(&mut self.recorder.out.borrow_mut(), &buffer[..count])?;
        }
        Ok(count)
    }
}

/// A reader for the records in a framing file.
struct RecordReader(BufReader<GzDecoder<BufReader<File>>>);

enum Record {
    /// The number of literal archive bytes that follow in the framing file.
    Bytes(u64),
    /// Path and length of a file.
    File(String, u64),
}

impl RecordReader {
    fn open(path: &Path) -> io::Result<RecordReader> {
        Ok(RecordReader(BufReader::new(GzDecoder::new(BufReader::new(File::open(path)?)))))
    }

    /// Reads the next record, or returns `None` at the end.
    fn next(&mut self) -> io::Result<Option<Record>> {
        let invalid_record = || damaged("the file that stores its tar headers has an invalid record");
        let mut kind_byte = [0];
        if self.0.read(&mut kind_byte)? == 0 {
            return Ok(None);
        }
        let [kind] = kind_byte;

        // Only a file record has a file size. Both kinds continue with the length of the rest of the record.
        let mut file_size = [0; 8];
        if kind == FILE {
            self.0.read_exact(&mut file_size)?;
        }
        let mut length = [0; 4];
        self.0.read_exact(&mut length)?;
        let length = u32::from_le_bytes(length);
        if length > MAX_RECORD_LEN || !matches!(kind, BYTES | FILE) {
            return Err(invalid_record());
        }

        if kind == BYTES {
            return Ok(Some(Record::Bytes(length.into())));
        }
        let mut path = vec![0; length as usize];
        self.0.read_exact(&mut path)?;
        let path = String::from_utf8(path).map_err(|_| invalid_record())?;
        Ok(Some(Record::File(path, u64::from_le_bytes(file_size))))
    }
}

/// A reader for a layer's original uncompressed archive. The final read fails if the data doesn't match the layer's
/// digest.
pub struct Archive {
    framing: RecordReader,
    length: u64,
    layer: OwnedFd,
    /// The file being read. `left` is the number of bytes remaining in the current record.
    file: Option<File>,
    left: u64,
    /// The expected digest in hexadecimal, and the running hash.
    expected: Option<(String, Sha256)>,
}

impl Archive {
    /// Opens an archive. If `expected` is given, the data is verified against this hexadecimal digest.
    pub(super) fn open(framing: &Path, layer: OwnedFd, expected: Option<&str>) -> io::Result<Archive> {
        // Go through the records once to add up the archive's length.
        let mut records = RecordReader::open(framing)?;
        let mut length = 0;
        while let Some(record) = records.next()? {
            length += match record {
                Record::Bytes(bytes) => io::copy(&mut (&mut records.0).take(bytes), &mut io::sink())?,
                Record::File(_, bytes) => bytes,
            };
        }

        Ok(Archive {
            framing: RecordReader::open(framing)?,
            length,
            layer,
            file: None,
            left: 0,
            expected: expected.map(|digits| (digits.to_owned(), Sha256::new())),
        })
    }

    /// Returns the total size of the archive in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Advances to the next record. Returns `false` at the end.
    fn next_record(&mut self) -> io::Result<bool> {
        self.left = match self.framing.next()? {
            None => return Ok(false),
            Some(Record::Bytes(length)) => length,
            Some(Record::File(path, length)) => {
                let flags = OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
                let file = confined::open(&self.layer, path.as_str(), flags, Mode::empty());
                self.file = Some(file.map_err(|e| damaged(&format!("{path}: {}", io::Error::from(e))))?.into());
                length
            }
        };
        Ok(true)
    }

    fn verify_digest(&mut self) -> io::Result<()> {
        let Some((expected, hash)) = self.expected.take() else { return Ok(()) };
        match crate::id::hex(&hash.finalize()) == expected {
            true => Ok(()),
            false => Err(damaged(&format!("its files no longer match sha256:{expected}"))),
        }
    }
}

impl Read for Archive {
    /// Reads from the current record, whose bytes are either in one of the layer's files or in the framing file itself.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.left == 0 {
            self.file = None;
            if !self.next_record()? {
                return self.verify_digest().map(|()| 0);
            }
        }

        let limit = buffer.len().min(usize::try_from(self.left).unwrap_or(usize::MAX));
        let count = match &mut self.file {
            Some(file) => file.read(&mut buffer[..limit])?,
            None => self.framing.0.read(&mut buffer[..limit])?,
        };
        if count == 0 && limit > 0 {
            return Err(damaged("one of its files is shorter than expected"));
        }

        self.left -= count as u64;
        if let Some((_, hash)) = &mut self.expected {
            hash.update(&buffer[..count]);
        }
        Ok(count)
    }
}

fn damaged(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("a layer on this node's disk is damaged: {why}"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {

    use proptest::prelude::*;

    use super::*;
    use crate::image::archive::Limits;
    use crate::image::layer;
    use crate::privilege::Privilege;

    const KINDS: &[u8] = b"00000557127xgLKS";
    const NAMES: [&str; 8] = ["a", "b", "d", "d/a", "d/e/a", ".wh.a", "d/.wh..wh..opq", "l/a"];

    /// Builds an irregular archive, with entries in any order, duplicate names, extension headers and misplaced
    /// contents. Each entry is `(kind, name, target, length)`: `kind` indexes `KINDS`, and the next two index `NAMES`.
    fn tar(entries: &[(usize, usize, usize, usize)], trailing_junk: usize) -> Vec<u8> {
        const TYPE_FLAG_OFFSET: usize = 156;
        const END_MARKER_LEN: usize = 1024;
        const JUNK_BYTE: u8 = 9;

        let mut tar = Vec::new();
        for (kind, name, target, length) in entries {
            let mut header = tar::Header::new_gnu();
            header.set_path(NAMES[*name]).unwrap();
            header.set_link_name(NAMES[*target]).unwrap();
            header.as_mut_bytes()[TYPE_FLAG_OFFSET] = KINDS[*kind];
            header.set_mode(0o644);
            header.set_uid(0);
            header.set_gid(0);
            header.set_size(*length as u64);
            header.set_cksum();

            tar.extend_from_slice(header.as_bytes());
            let arbitrary_content = (0..*length).map(|offset| (offset * 7 + kind + name) as u8);
            tar.extend(arbitrary_content);
            // Tar padding is usually zeros but doesn't have to be, so test other values too.
            tar.resize(tar.len().next_multiple_of(512), *name as u8);
        }

        tar.resize(tar.len() + END_MARKER_LEN, 0);
        tar.resize(tar.len() + trailing_junk, JUNK_BYTE);
        tar
    }

    fn round_trip(tar: &[u8]) -> Option<Vec<u8>> {
        let dir = tempfile::tempdir().unwrap();
        let files = dir.path().join("files");
        let framing = dir.path().join("notes");
        std::fs::create_dir(&files).unwrap();
        let recorder = Recorder::create(&framing).unwrap();
        layer::unpack(tar, &files, &recorder, &Default::default(), Privilege::current(), &Limits::default()).ok()?;
        recorder.finish().unwrap();

        let mut back = Vec::new();
        let expected = crate::id::hex(&Sha256::digest(tar));
        let mut archive = Archive::open(&framing, File::open(&files).unwrap().into(), Some(&expected)).unwrap();
        archive.read_to_end(&mut back).unwrap();
        Some(back)
    }

    proptest! {
        #[test]
        fn extractable_archives_round_trip_byte_for_byte(
            entries in proptest::collection::vec((0..KINDS.len(), 0..8usize, 0..8usize, prop_oneof![Just(0), 1..2000usize]), 0..8),
            end in 0..700usize,
        ) {
            let tar = tar(&entries, end);
            if let Some(back) = round_trip(&tar) {
                prop_assert!(back == tar);
            }
        }
    }

    #[test]
    fn duplicate_entries_round_trip() {
        let tar = tar(&[(0, 0, 0, 700), (0, 1, 0, 5), (0, 0, 0, 900), (0, 3, 0, 5), (0, 0, 0, 0)], 3);
        assert!(round_trip(&tar).unwrap() == tar);
    }

    #[test]
    fn layer_modified_on_disk_fails_verification() {
        let dir = tempfile::tempdir().unwrap();
        let files = dir.path().join("files");
        let framing = dir.path().join("notes");
        std::fs::create_dir(&files).unwrap();
        let regular_file = 0; // An index into `KINDS`.
        let name_a = 0; // An index into `NAMES`.
        let original = tar(&[(regular_file, name_a, name_a, 700)], 0);
        let recorder = Recorder::create(&framing).unwrap();
        layer::unpack(
            original.as_slice(),
            &files,
            &recorder,
            &Default::default(),
            Privilege::current(),
            &Limits::default(),
        )
        .unwrap();
        recorder.finish().unwrap();

        let read = || {
            let expected = crate::id::hex(&Sha256::digest(&original));
            let mut archive = Archive::open(&framing, File::open(&files).unwrap().into(), Some(&expected)).unwrap();
            archive.read_to_end(&mut Vec::new()).map_err(|error| error.to_string())
        };
        assert_eq!(read(), Ok(original.len()));
        assert_eq!(
            Archive::open(&framing, File::open(&files).unwrap().into(), None).unwrap().length(),
            original.len() as u64
        );

        File::options().write(true).open(files.join("a")).unwrap().write_all(b"x").unwrap();
        assert!(read().unwrap_err().contains("no longer"), "{:?}", read());
        File::options().write(true).open(files.join("a")).unwrap().set_len(3).unwrap();
        assert!(read().unwrap_err().contains("shorter"), "{:?}", read());
    }
}
