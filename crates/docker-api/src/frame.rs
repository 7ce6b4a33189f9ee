//! The multiplexed stream used by `logs` and `attach` when there is no TTY.
//!
//! Each frame is an 8-byte header, `[stream, 0, 0, 0, length as big-endian u32]`, followed by the payload. With a TTY,
//! the stream is raw bytes without frames. [`Decoder`] accepts chunks of any size and emits payload as it arrives, so
//! it never buffers a frame.

use crate::limits::MAX_FRAME;

/// The length of a frame header in bytes.
pub const HEADER_LEN: usize = 8;

/// The stream that a frame belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Stream {
    /// Standard input that the engine echoes back to an attached client. Clients treat these frames as standard output.
    Stdin = 0,
    /// Standard output.
    Stdout = 1,
    /// Standard error.
    Stderr = 2,
    /// An engine error that occurred while streaming. The payload is the error message.
    SystemError = 3,
}

/// Returns the header for a payload of `len` bytes.
pub fn header(stream: Stream, len: u32) -> [u8; HEADER_LEN] {
    let [a, b, c, d] = len.to_be_bytes();
    [stream as u8, 0, 0, 0, a, b, c, d]
}

/// Appends `payload` as one frame, or as several if it exceeds [`MAX_FRAME`]. An empty payload adds nothing.
pub fn encode(stream: Stream, payload: &[u8], out: &mut Vec<u8>) {
    for chunk in payload.chunks(MAX_FRAME) {
        out.reserve(HEADER_LEN + chunk.len());
        out.extend_from_slice(&header(stream, chunk.len() as u32));
        out.extend_from_slice(chunk);
    }
}

/// An incremental decoder for a multiplexed stream.
#[derive(Debug, Default)]
pub struct Decoder {
    header: [u8; HEADER_LEN],
    /// How much of `header` has arrived. It is reset once the frame's first piece has been emitted.
    filled: usize,
    /// The stream of the frame that is being read, and the number of its bytes that are still to come.
    current: Option<(Stream, usize)>,
}

impl Decoder {
    /// Creates a decoder positioned at the start of a stream.
    pub fn new() -> Self {
        Self::default()
    }

    /// Decodes the next chunk, calling `emit` for each piece of payload.
    ///
    /// [`Piece::starts`] marks the first piece of a frame. Code that parses logs uses it to find the prefix at the
    /// start of each log message.
    pub fn decode(&mut self, mut input: &[u8], mut emit: impl FnMut(Piece<'_>)) -> Result<(), FrameError> {
        while !input.is_empty() {
            let Some((stream, remaining)) = self.current else {
                input = self.read_header(input)?;
                continue;
            };

            let take = remaining.min(input.len());
            let (data, rest) = input.split_at(take);
            let starts = self.filled == HEADER_LEN;
            let ends = take == remaining;
            emit(Piece { stream, starts, ends, data });

            self.filled = 0;
            self.current = (!ends).then_some((stream, remaining - take));
            input = rest;
        }
        Ok(())
    }

    /// Consumes as much of a frame's header as `input` has, and returns the rest of `input`.
    fn read_header<'a>(&mut self, input: &'a [u8]) -> Result<&'a [u8], FrameError> {
        let take = (HEADER_LEN - self.filled).min(input.len());
        self.header[self.filled..self.filled + take].copy_from_slice(&input[..take]);
        self.filled += take;

        if self.filled == HEADER_LEN {
            let (stream, len) = parse_header(self.header)?;
            if len == 0 {
                self.filled = 0;
            } else {
                self.current = Some((stream, len));
            }
        }
        Ok(&input[take..])
    }

    /// Checks that the stream didn't end in the middle of a frame. Call this at EOF.
    pub fn finish(&self) -> Result<(), FrameError> {
        if self.current.is_some() || self.filled > 0 {
            return Err(FrameError::Truncated);
        }
        Ok(())
    }
}

/// A piece of one frame's payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Piece<'a> {
    /// The stream that the frame belongs to.
    pub stream: Stream,
    /// Whether this is the first piece of its frame.
    pub starts: bool,
    /// Whether this is the last piece of its frame.
    pub ends: bool,
    /// The payload bytes. Never empty.
    pub data: &'a [u8],
}

fn parse_header(header: [u8; HEADER_LEN]) -> Result<(Stream, usize), FrameError> {
    let [kind, _, _, _, a, b, c, d] = header;
    let stream = match kind {
        0 => Stream::Stdin,
        1 => Stream::Stdout,
        2 => Stream::Stderr,
        3 => Stream::SystemError,
        other => return Err(FrameError::UnknownStream(other)),
    };
    let len = u32::from_be_bytes([a, b, c, d]) as usize;
    if len > MAX_FRAME {
        return Err(FrameError::TooLong(len));
    }
    Ok((stream, len))
}

/// An unrecoverable error while decoding a multiplexed stream.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The header names an unknown stream. This usually means that a raw TTY stream was read as frames.
    #[error("Unrecognized input header: {0}")]
    UnknownStream(u8),
    /// The length in the header exceeds [`MAX_FRAME`].
    #[error("frame of {0} bytes is longer than the limit of {MAX_FRAME}")]
    TooLong(usize),
    /// The stream ended inside a frame.
    #[error("unexpected EOF")]
    Truncated,
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_frame_is_eight_bytes_and_its_payload() {
        let mut out = Vec::new();
        encode(Stream::Stderr, b"oh", &mut out);
        assert_eq!(out, b"\x02\0\0\0\0\0\0\x02oh");
    }

    #[test]
    fn corrupt_headers_and_truncated_frames_are_errors() {
        let mut decoder = Decoder::new();
        assert_eq!(decoder.decode(b"hello world", |_| ()), Err(FrameError::UnknownStream(b'h')));
        let mut decoder = Decoder::new();
        assert!(matches!(decoder.decode(b"\x01\0\0\0\xff\xff\xff\xff", |_| ()), Err(FrameError::TooLong(_))));
        let mut decoder = Decoder::new();
        decoder.decode(b"\x01\0\0\0\0\0\0\x05ab", |_| ()).unwrap();
        assert_eq!(decoder.finish(), Err(FrameError::Truncated));
    }

    proptest! {
        #[test]
        fn decoding_is_independent_of_chunk_size(
            frames in proptest::collection::vec((1u8..=2, proptest::collection::vec(any::<u8>(), 0..40)), 0..8),
            step in 1usize..20,
        ) {
            let mut wire = Vec::new();
            let mut expected = Vec::new();
            for (kind, payload) in &frames {
                let stream = if *kind == 1 { Stream::Stdout } else { Stream::Stderr };
                encode(stream, payload, &mut wire);
                if !payload.is_empty() {
                    expected.push((stream, payload.clone()));
                }
            }

            let mut seen: Vec<(Stream, Vec<u8>)> = Vec::new();
            let mut decoder = Decoder::new();
            for chunk in wire.chunks(step) {
                decoder.decode(chunk, |piece| {
                    if piece.starts {
                        seen.push((piece.stream, Vec::new()));
                    }
                    seen.last_mut().unwrap().1.extend_from_slice(piece.data);
                }).unwrap();
            }

            decoder.finish().unwrap();
            prop_assert_eq!(seen, expected);
        }

        #[test]
        fn decoding_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = Decoder::new().decode(&bytes, |_| ());
        }
    }
}
