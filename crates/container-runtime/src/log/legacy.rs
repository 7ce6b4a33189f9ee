//! Converts the logs of releases up to 0.4.0.
//!
//! Those are files named `000001.log` and up, in the container's own directory. A record is a 16-byte header (magic, stream,
//! flags, length, time in nanoseconds) followed by a line or a part of one. A crash may have cut off a file's last record.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use super::record::Encoder;
use super::{LogFiles, MAX_LINE, Stream};

const MAGIC: u8 = 0xA7;
const TEMPORARY: &str = "converting";

/// Makes the log in `old_dir` the oldest file of `files`, and deletes `old_dir`. After an error, `old_dir` is unchanged.
pub(crate) fn convert(old_dir: &Path, files: &LogFiles) -> io::Result<()> {
    let _ = files.delete(TEMPORARY);
    let mut out = BufWriter::new(files.append_to(TEMPORARY)?);
    let copied = numbered_files(old_dir)?.iter().try_for_each(|path| copy_records(path, &mut out));
    if let Err(error) = copied.and_then(|()| out.flush()).and_then(|()| out.get_ref().sync_data()) {
        let _ = files.delete(TEMPORARY);
        return Err(error);
    }

    // The container may have run since an earlier attempt failed.
    files.rename(TEMPORARY, files.list().last().map_or(0, |oldest| oldest.age + 1))?;
    fs::remove_dir_all(old_dir)
}

/// Returns the log's files, oldest first.
fn numbered_files(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut numbered = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if let Some(number) = path.file_stem().and_then(|stem| stem.to_str()?.parse::<u32>().ok()) {
            numbered.push((number, path));
        }
    }
    numbered.sort();
    Ok(numbered.into_iter().map(|(_, path)| path).collect())
}

fn copy_records(path: &Path, out: &mut impl Write) -> io::Result<()> {
    let mut file = BufReader::new(File::open(path)?);
    loop {
        let (stream, at, bytes) = match read_record(&mut file) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            record => record?,
        };
        let mut line = Vec::new();
        Encoder::new(at, /* keeps_bytes */ true).encode(stream, &bytes, &mut line)?;
        out.write_all(&line)?;
    }
}

fn read_record(file: &mut impl Read) -> io::Result<(Stream, i64, Vec<u8>)> {
    let mut header = [0; 16];
    file.read_exact(&mut header)?;

    let [magic, stream, _, _, len0, len1, len2, len3, time @ ..] = header;
    let length = u32::from_le_bytes([len0, len1, len2, len3]) as usize;
    let stream = match (magic, stream) {
        (MAGIC, 1) if length <= MAX_LINE => Stream::Stdout,
        (MAGIC, 2) if length <= MAX_LINE => Stream::Stderr,
        // After a power loss, a file may end in zeros.
        (0, 0) => return Err(io::ErrorKind::UnexpectedEof.into()),
        _ => return Err(io::Error::other("a log record has an invalid header")),
    };

    let mut bytes = vec![0; length];
    file.read_exact(&mut bytes)?;
    Ok((stream, i64::from_le_bytes(time), bytes))
}
