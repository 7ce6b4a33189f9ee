//! Adapts a request body for reading from a blocking thread.

use std::io::Error;
use std::time::Duration;

use container_runtime::image::ChannelReader;
use http_body_util::BodyExt;
use tokio::sync::mpsc;

use crate::call::Call;

/// How long an upload may stall before it fails. A limit is needed because containers and images stay locked during the
/// upload.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

/// The maximum number of bytes to read and discard from a rejected upload.
const MAX_DRAIN_BYTES: u64 = 16 << 20;

/// Returns a reader for a request body of at most `limit` bytes. If the upload is cut off, stalls or exceeds the limit,
/// the reader returns an error, so a partial body is never mistaken for a complete body.
pub(super) fn upload(call: &Call, limit: u64) -> ChannelReader {
    let (send, pieces) = mpsc::channel(8);
    if let Some(mut body) = call.body.take() {
        tokio::spawn(async move {
            let mut left = limit;
            loop {
                let piece = match tokio::time::timeout(STALL_TIMEOUT, body.frame()).await {
                    Ok(None) => return,
                    Ok(Some(Ok(frame))) => match frame.into_data() {
                        Ok(data) if data.len() as u64 <= left => Ok(data),
                        Ok(_) => Err(Error::other(format!("the upload is larger than {limit} bytes"))),
                        Err(_) => continue,
                    },
                    Ok(Some(Err(error))) => Err(error),
                    Err(_) => Err(Error::other(format!("the upload stalled for {} seconds", STALL_TIMEOUT.as_secs()))),
                };
                left -= piece.as_ref().map_or(0, |piece| piece.len() as u64);
                if piece.is_err() {
                    let _ = send.send(piece).await;
                    return;
                }
                // If the upload has been rejected, keep reading and discard up to `MAX_DRAIN_BYTES` more. Many clients
                // that can't finish sending report a broken pipe instead of showing the error response.
                if send.send(piece).await.is_err() {
                    left = left.min(MAX_DRAIN_BYTES);
                }
            }
        });
    }
    ChannelReader::new(pieces)
}
