//! Sparse files in the PAX format, which GNU tar and bsdtar write and the `tar` crate takes for regular files.
//!
//! Such an entry holds only the fragments between the file's holes. Its `GNU.sparse.*` records give the real name and
//! size. A map lists each fragment's offset and length: in further records (versions 0.0 and 0.1), or at the start of the
//! entry's content (version 1.0).

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};

use tar::Entry;

/// The maximum length of a map in an entry's content, in blocks of 512 bytes. It limits memory use.
const MAX_MAP_BLOCKS: usize = 2048;

/// What the PAX records of an entry say about its sparse file.
#[derive(Default)]
pub(super) struct SparseFile {
    /// The real path, if the entry has a made-up one.
    pub name: Option<Vec<u8>>,
    /// The size in bytes, including the holes.
    pub size: u64,
    major_version: u64,
    /// The offset and length of each fragment, alternating.
    map: Vec<u64>,
}

impl SparseFile {
    /// Reads an entry's records. Returns `None` if it isn't a sparse file.
    pub fn of(entry: &mut Entry<'_, impl Read>) -> io::Result<Option<Self>> {
        if !entry.header().entry_type().is_file() {
            return Ok(None);
        }
        let Some(records) = entry.pax_extensions()? else { return Ok(None) };

        // The `tar` crate can't parse a record with a newline in it, such as a binary extended attribute. Skip those.
        let mut sparse = None::<Self>;
        for record in records.flatten() {
            if let Some(key) = record.key_bytes().strip_prefix(b"GNU.sparse.") {
                sparse.get_or_insert_default().add_record(key, record.value_bytes())?;
            }
        }
        // Without a map, the records are only leftovers on a regular file.
        Ok(sparse.filter(|sparse| sparse.major_version > 0 || !sparse.map.is_empty()))
    }

    fn add_record(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        match key {
            b"name" => self.name = Some(value.to_vec()),
            b"size" | b"realsize" => self.size = number(value)?,
            b"major" => self.major_version = number(value)?,
            b"offset" | b"numbytes" | b"map" => {
                for digits in value.split(|byte| *byte == b',') {
                    self.map.push(number(digits)?);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Writes the fragments in `content` to an empty file, and leaves holes between them. Returns the file's size.
    pub fn extract(self, content: &mut impl Read, file: &mut File) -> io::Result<u64> {
        let map = match self.major_version {
            0 => self.map,
            1 => read_map(content)?,
            _ => return Err(malformed("an unsupported format version")),
        };

        let mut end = 0;
        for fragment in map.chunks(2) {
            let &[offset, length] = fragment else { return Err(malformed("a fragment without a length")) };
            if offset < end || offset > self.size || length > self.size - offset {
                return Err(malformed("fragments that overlap or exceed its size"));
            }
            end = offset + length;

            file.seek(SeekFrom::Start(offset))?;
            if io::copy(&mut content.take(length), file)? < length {
                return Err(malformed("less data than its map lists"));
            }
        }

        if content.read(&mut [0])? > 0 {
            return Err(malformed("more data than its map lists"));
        }
        file.set_len(self.size)?;
        Ok(self.size)
    }
}

/// Reads a map of version 1.0: the number of fragments, and then their offsets and lengths. Each number is on a line of
/// its own, and the last block is padded.
fn read_map(content: &mut impl Read) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    let mut line = Vec::new();
    for _ in 0..MAX_MAP_BLOCKS {
        let mut block = [0; 512];
        content.read_exact(&mut block).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => malformed("an incomplete map"),
            _ => error,
        })?;

        for byte in block {
            if byte != b'\n' {
                line.push(byte);
                continue;
            }
            numbers.push(number(&line)?);
            line.clear();

            if let [count, map @ ..] = &numbers[..]
                && map.len() as u64 == count.saturating_mul(2)
            {
                return Ok(map.to_vec());
            }
        }
    }
    Err(malformed("too many fragments"))
}

fn number(digits: &[u8]) -> io::Result<u64> {
    String::from_utf8_lossy(digits).parse().map_err(|_| malformed("an invalid number in its header or map"))
}

fn malformed(defect: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("a sparse file has {defect}"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::error::{Kind, Result};
    use crate::image::framing::Recorder;
    use crate::image::{Archive, Limits, layer};
    use crate::privilege::Privilege;

    const MADE_UP_NAME: &str = "GNUSparseFile.0/holes";

    /// Builds a layer with a sparse file and a regular file after it. `records` are `key=value` words.
    fn archive(name: &str, records: &str, content: &[u8]) -> Vec<u8> {
        let records: Vec<String> = records.split(' ').map(|record| format!("GNU.sparse.{record}")).collect();
        let pairs = records.iter().map(|record| record.split_once('=').unwrap());
        let mut tar = tar::Builder::new(Vec::new());
        tar.append_pax_extensions(pairs.map(|(key, value)| (key, value.as_bytes()))).unwrap();

        for (name, content) in [(name, content), ("next", b"intact")] {
            let mut header = tar::Header::new_ustar();
            header.set_mode(0o644);
            header.set_size(content.len() as u64);
            tar.append_data(&mut header, name, content).unwrap();
        }
        tar.into_inner().unwrap()
    }

    fn version_1(size: usize, map: &str, data: &[u8]) -> Vec<u8> {
        let mut content = map.as_bytes().to_vec();
        content.resize(content.len().next_multiple_of(512), 0);
        content.extend(data);
        archive(MADE_UP_NAME, &format!("major=1 minor=0 name=holes realsize={size}"), &content)
    }

    /// Extracts a layer, checks that its archive can be reconstructed, and returns the content of `holes`.
    fn extract(tar: &[u8]) -> Result<Vec<u8>> {
        let files = tempfile::tempdir().unwrap();
        let framing = tempfile::NamedTempFile::new().unwrap();
        let recorder = Recorder::create(framing.path()).unwrap();
        let limits = Limits { layer_bytes: 1 << 20, ..Limits::default() };
        layer::unpack(tar, files.path(), &recorder, &Default::default(), Privilege::current(), &limits)?;
        recorder.finish().unwrap();

        let mut saved = Vec::new();
        let root = File::open(files.path()).unwrap();
        Archive::open(framing.path(), root.into(), None).unwrap().read_to_end(&mut saved).unwrap();
        assert!(saved == tar);

        assert_eq!(std::fs::read_dir(files.path()).unwrap().count(), 2);
        assert_eq!(std::fs::read(files.path().join("next")).unwrap(), b"intact");
        Ok(std::fs::read(files.path().join("holes")).unwrap())
    }

    #[test]
    fn every_version_is_extracted_under_its_real_name_with_its_holes() {
        for tar in [
            archive("holes", "size=9 numblocks=2 offset=1 numbytes=2 offset=6 numbytes=1", b"abc"),
            archive(MADE_UP_NAME, "size=9 numblocks=2 name=holes map=1,2,6,1", b"abc"),
            version_1(9, "3\n1\n2\n6\n1\n9\n0\n", b"abc"),
        ] {
            assert_eq!(extract(&tar).unwrap(), b"\0ab\0\0\0c\0\0");
        }
    }

    #[test]
    fn a_map_may_be_empty_or_span_blocks() {
        assert_eq!(extract(&version_1(3, "0\n", b"")).unwrap(), [0; 3]);

        let fragments: String = (0..300).map(|index| format!("{}\n1\n", 2 * index)).collect();
        let tar = version_1(600, &format!("300\n{fragments}"), &[b'x'; 300]);
        assert_eq!(extract(&tar).unwrap(), b"x\0".repeat(300));
    }

    #[test]
    fn malformed_sparse_files_are_refused() {
        for (tar, message) in [
            (archive("holes", "size=9 map=1,2,2,1", b"abc"), "overlap"),
            (archive("holes", "size=9 map=8,3", b"abc"), "exceed its size"),
            (archive("holes", "size=9 map=1", b""), "without a length"),
            (archive("holes", "size=9 map=0,4", b"abc"), "less data"),
            (archive("holes", "size=9 map=0,2", b"abc"), "more data"),
            (archive("holes", "size=-1 map=0,0", b""), "invalid number"),
            (archive("holes", "major=2", b""), "unsupported format version"),
            (archive("holes", "name=../holes size=0 map=0,0", b""), "unsafe path"),
            (version_1(9, "2\n0\n1\n", b"a"), "incomplete map"),
            (version_1(2 << 20, "0\n", b""), "more than 1048576 bytes"),
        ] {
            let error = extract(&tar).unwrap_err();
            assert!(error.kind == Kind::InvalidArgument && error.message.contains(message), "{message}: {error}");
        }
    }
}
