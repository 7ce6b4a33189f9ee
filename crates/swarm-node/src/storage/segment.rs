//! One file of the Raft log: a header followed by records.
//!
//! A record consists of its length, a CRC-32 of the length and payload, and the encrypted payload. The segment number
//! and offset are authenticated with the payload, so a record can't be substituted for another.

use std::fs::{self, File, OpenOptions};
use std::io::{Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use swarm_manager::consensus::{PersistedEntry, PersistedHardState};

use super::file::sync_dir_of;
use super::seal::OVERHEAD;
use super::{SealKey, StorageError};

const MAGIC: &[u8; 8] = b"SWLABLOG";
const FORMAT: u32 = 1;
const HEADER_LEN: usize = 24;
const RECORD_HEADER_LEN: usize = 8;

/// The maximum size of a record. An entry holds at most one proposal, which the transport limits to a few megabytes.
const MAX_RECORD: usize = 64 * 1024 * 1024;

/// A record in the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Record {
    /// A log entry, which replaces all entries with the same or a later index.
    Entry(PersistedEntry),
    /// The term, vote and commit index.
    HardState(PersistedHardState),
    /// Discards all previous entries. The next entry has the index `index + 1`.
    Reset { index: u64 },
}

/// A segment that is open for appending.
#[derive(Debug)]
pub(super) struct Segment {
    pub number: u64,
    path: PathBuf,
    file: File,
    length: u64,
}

impl Segment {
    /// Creates an empty segment.
    pub fn create(dir: &Path, number: u64) -> Result<Self, StorageError> {
        let path = path_of(dir, number);
        let io = |action| StorageError::io(action, &path);
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&path)
            .map_err(io("create"))?;

        #[cfg(test)]
        super::full_disk::check(&path)?;
        file.write_all(&header(number)).map_err(io("write"))?;
        file.sync_all().map_err(io("sync"))?;
        sync_dir_of(&path)?;
        Ok(Self { number, path, file, length: HEADER_LEN as u64 })
    }

    /// Reopens a segment for appending, truncating it to its first `valid_len` bytes.
    pub fn reopen(dir: &Path, number: u64, valid_len: u64) -> Result<Self, StorageError> {
        let path = path_of(dir, number);
        let io = |action| StorageError::io(action, &path);
        let mut file = OpenOptions::new().read(true).write(true).open(&path).map_err(io("open"))?;
        if file.metadata().map_err(io("stat"))?.len() != valid_len {
            file.set_len(valid_len).map_err(io("truncate"))?;
            file.sync_all().map_err(io("sync"))?;
        }
        file.seek(SeekFrom::End(0)).map_err(io("seek in"))?;
        Ok(Self { number, path, file, length: valid_len })
    }

    /// Returns the segment's length in bytes.
    pub fn len(&self) -> u64 {
        self.length
    }

    /// Appends records in a single write. A failed write is rolled back. If the rollback fails too, the rollback's
    /// error is returned.
    pub fn append(&mut self, key: &SealKey, records: &[Record]) -> Result<(), StorageError> {
        let io = |action| StorageError::io(action, &self.path);
        let mut bytes = Vec::new();
        for record in records {
            let start = bytes.len();
            let label = label(self.number, self.length + start as u64);
            let content =
                rmp_serde::to_vec(record).map_err(|error| io("encode a record for")(std::io::Error::other(error)))?;
            if content.len() > MAX_RECORD {
                return Err(io("write")(std::io::Error::other("a Raft entry is larger than 64 MiB")));
            }

            // The header depends on the encrypted payload, so reserve its space and fill it in afterwards.
            bytes.extend_from_slice(&[0; RECORD_HEADER_LEN]);
            key.seal(&label, &content, &mut bytes).map_err(io("encrypt a record for"))?;
            fill_record_header(&mut bytes[start..]);
        }

        #[cfg(test)]
        super::full_disk::check(&self.path)?;
        if let Err(error) = self.file.write_all_at(&bytes, self.length) {
            self.file.set_len(self.length).map_err(io("undo a failed write to"))?;
            return Err(io("write")(error));
        }
        self.length += bytes.len() as u64;
        Ok(())
    }

    /// Syncs the appended records to disk.
    pub fn sync(&self) -> Result<(), StorageError> {
        self.file.sync_data().map_err(StorageError::io("sync", &self.path))
    }
}

/// The kind of damage found in a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Damage {
    /// The last write didn't complete, so its record is truncated.
    TornTail,
    /// The header or a record in the middle is corrupt.
    Corrupt,
}

/// The records of a segment.
#[derive(Debug)]
pub(super) struct Content {
    pub records: Vec<Record>,
    /// The length of the valid prefix, in bytes. It is 0 if the header is invalid.
    pub valid_len: u64,
    pub damage: Option<Damage>,
}

/// Reads a segment up to the first damaged record.
pub(super) fn read(dir: &Path, number: u64, key: &SealKey) -> Result<Content, StorageError> {
    let path = path_of(dir, number);
    let bytes = fs::read(&path).map_err(StorageError::io("read", &path))?;
    let mut content = Content { records: Vec::new(), valid_len: 0, damage: None };

    if bytes.get(..HEADER_LEN) != Some(&header(number)) {
        if has_other_format(&bytes) {
            return Err(StorageError::newer(&path));
        }
        content.damage = Some(if bytes.len() < HEADER_LEN { Damage::TornTail } else { Damage::Corrupt });
        return Ok(content);
    }

    let mut offset = HEADER_LEN;
    while offset < bytes.len() {
        let Some(sealed) = record_at(&bytes, offset) else {
            content.damage = Some(if reaches_end(&bytes, offset) { Damage::TornTail } else { Damage::Corrupt });
            break;
        };
        let Some(opened) = key.open(&label(number, offset as u64), sealed) else {
            return Err(StorageError::wrong_key(path));
        };
        let record = rmp_serde::from_slice(&opened).map_err(|error| {
            let reason = format!("has a record that this version of the program cannot read: {error}");
            StorageError::Unusable { path: path.clone(), reason }
        })?;
        content.records.push(record);
        offset += RECORD_HEADER_LEN + sealed.len();
    }

    content.valid_len = offset as u64;
    Ok(content)
}

/// Returns whether a segment starts with an intact header of another format version.
fn has_other_format(bytes: &[u8]) -> bool {
    let Some(header) = bytes.get(..HEADER_LEN) else { return false };
    let Some(after_magic) = header.strip_prefix(MAGIC) else { return false };
    !after_magic.starts_with(&FORMAT.to_le_bytes()) && has_valid_checksum(header)
}

/// Returns the numbers of the segments in `dir`, in ascending order.
pub(super) fn list(dir: &Path) -> Result<Vec<u64>, StorageError> {
    super::list_numbered(dir, "log-")
}

/// Returns the path of a segment.
pub(super) fn path_of(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("log-{number:016x}"))
}

fn record_at(bytes: &[u8], offset: usize) -> Option<&[u8]> {
    let header = bytes.get(offset..offset + RECORD_HEADER_LEN)?;
    let length: [u8; 4] = header[..4].try_into().ok()?;
    let crc = u32::from_le_bytes(header[4..].try_into().ok()?);
    let start = offset + RECORD_HEADER_LEN;
    let sealed = bytes.get(start..start.checked_add(u32::from_le_bytes(length) as usize)?)?;
    (sealed.len() >= OVERHEAD && checksum(length, sealed) == crc).then_some(sealed)
}

/// Returns whether an invalid record extends to the end of the file, as it does after an interrupted write.
fn reaches_end(bytes: &[u8], offset: usize) -> bool {
    let Some(length) = bytes.get(offset..offset + 4).and_then(|length| length.try_into().ok()) else { return true };
    let length = u32::from_le_bytes(length) as usize;
    (length <= MAX_RECORD + OVERHEAD && offset + RECORD_HEADER_LEN + length >= bytes.len())
        || bytes[offset..].iter().all(|byte| *byte == 0)
}

fn checksum(length: [u8; 4], sealed: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&length);
    hasher.update(sealed);
    hasher.finalize()
}

fn label(number: u64, offset: u64) -> [u8; 16] {
    let mut label = [0; 16];
    label[..8].copy_from_slice(&number.to_le_bytes());
    label[8..].copy_from_slice(&offset.to_le_bytes());
    label
}

fn header(number: u64) -> [u8; HEADER_LEN] {
    let mut header = [0; HEADER_LEN];
    header[..8].copy_from_slice(MAGIC);
    header[8..12].copy_from_slice(&FORMAT.to_le_bytes());
    header[12..20].copy_from_slice(&number.to_le_bytes());
    let crc = crc32fast::hash(&header[..20]);
    header[20..].copy_from_slice(&crc.to_le_bytes());
    header
}

fn has_valid_checksum(header: &[u8]) -> bool {
    crc32fast::hash(&header[..20]).to_le_bytes() == header[20..24]
}

/// Writes the length and checksum of a record's payload into the space that is reserved at its start.
fn fill_record_header(record: &mut [u8]) {
    let (record_header, sealed) = record.split_at_mut(RECORD_HEADER_LEN);
    let length = u32::try_from(sealed.len()).unwrap_or(u32::MAX).to_le_bytes();
    let (length_field, crc_field) = record_header.split_at_mut(length.len());
    length_field.copy_from_slice(&length);
    crc_field.copy_from_slice(&checksum(length, sealed).to_le_bytes());
}
