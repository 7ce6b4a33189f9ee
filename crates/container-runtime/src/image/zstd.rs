//! Decompresses a zstd stream of multiple frames (RFC 8878), ignoring skippable frames. Such streams come from tools
//! that split layers into chunks for partial pulls.

use std::io::{self, BufRead, BufReader, Read};

use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

/// The maximum window size, which limits how much memory an archive can make the decoder use.
const MAX_WINDOW_SIZE: u64 = 128 << 20;

/// A reader for the concatenated contents of all frames.
pub(super) struct Frames<R: Read> {
    source: BufReader<R>,
    decoder: FrameDecoder,
    in_frame: bool,
}

impl<R: Read> Frames<R> {
    pub(super) fn new(input: R) -> Self {
        let mut decoder = FrameDecoder::new();
        decoder.set_max_window_size(MAX_WINDOW_SIZE);
        Self { source: BufReader::new(input), decoder, in_frame: false }
    }

    /// Starts decoding the next frame. Returns `false` at the end of the stream.
    fn begin(&mut self) -> io::Result<bool> {
        loop {
            if self.source.fill_buf()?.is_empty() {
                return Ok(false);
            }
            match self.decoder.init(&mut self.source) {
                Ok(()) => return Ok(true),
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame { length, .. })) => {
                    let skipped = io::copy(&mut self.source.by_ref().take(length.into()), &mut io::sink())?;
                    if skipped < length.into() {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                }
                Err(error) => return Err(broken(&error)),
            }
        }
    }

    /// Reads from the current frame. Returns 0 at its end.
    fn read_in_frame(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.decoder.can_collect() == 0 && !self.decoder.is_finished() {
            let one = BlockDecodingStrategy::UptoBlocks(1);
            self.decoder.decode_blocks(&mut self.source, one).map_err(|error| broken(&error))?;
        }
        self.decoder.read(buffer)
    }

    /// Leaves the current frame and verifies its checksum, if it has one.
    fn end_frame(&mut self) -> io::Result<()> {
        self.in_frame = false;
        let expected = self.decoder.get_checksum_from_data();
        let found = self.decoder.get_calculated_checksum();
        if expected.is_some() && expected != found {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "zstd: frame checksum mismatch"));
        }
        Ok(())
    }
}

impl<R: Read> Read for Frames<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() {
            return Ok(0);
        }

        loop {
            if !self.in_frame {
                self.in_frame = self.begin()?;
                if !self.in_frame {
                    return Ok(0);
                }
            }

            let count = self.read_in_frame(buffer)?;
            if count > 0 {
                return Ok(count);
            }

            self.end_frame()?;
        }
    }
}

fn broken(error: &FrameDecoderError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("zstd: {error}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use ruzstd::encoding::{CompressionLevel, compress_to_vec};

    use super::*;

    fn read(stream: &[u8]) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        Frames::new(stream).read_to_end(&mut out).map(|_| out)
    }

    #[test]
    fn concatenates_frames_and_ignores_skippable_ones() {
        let text: Vec<u8> = (0..300_000u32).flat_map(|n| (n / 7).to_le_bytes()).collect();
        let (first, second) = text.split_at(700_001);
        let mut stream = compress_to_vec(first, CompressionLevel::Fastest);
        stream.extend([0x5f, 0x2a, 0x4d, 0x18, 3, 0, 0, 0, b'a', b'b', b'c']);
        stream.extend(compress_to_vec(second, CompressionLevel::Fastest));
        assert!(read(&stream).unwrap() == text);
        assert_eq!(read(&[]).unwrap(), b"");
    }

    #[test]
    fn truncated_or_corrupt_stream_is_an_error() {
        let stream = compress_to_vec(&b"two leaves and a bud"[..], CompressionLevel::Fastest);
        for length in 1..stream.len() {
            assert!(read(&stream[..length]).is_err(), "cut to {length} of {}", stream.len());
        }
        assert!(read(b"(\xb5/\xfd and no frame").is_err());
    }
}
