//! Adapts a request body for reading from a blocking thread.

use std::io::Error;
use std::time::Duration;

use bytes::Bytes;
use container_runtime::image::ChannelReader;
use http_body_util::BodyExt;
use hyper::body::Body;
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
    if let Some(body) = call.body.take() {
        tokio::spawn(async move {
            if let Err(error) = forward(body, limit, &send).await {
                let _ = send.send(Err(error)).await;
            }
        });
    }
    ChannelReader::new(pieces)
}

/// Passes a body to the reader, piece by piece.
async fn forward(
    mut body: impl Body<Data = Bytes, Error = Error> + Unpin,
    limit: u64,
    reader: &mpsc::Sender<Result<Bytes, Error>>,
) -> Result<(), Error> {
    let stalled = |_| Error::other(format!("the upload stalled for {} seconds", STALL_TIMEOUT.as_secs()));
    let mut left = limit;

    while let Some(frame) = tokio::time::timeout(STALL_TIMEOUT, body.frame()).await.map_err(stalled)? {
        let Ok(data) = frame?.into_data() else { continue };
        if data.len() as u64 > left {
            return Err(Error::other(format!("the upload is larger than {limit} bytes")));
        }
        left -= data.len() as u64;

        // If the upload has been rejected, keep reading and discard up to `MAX_DRAIN_BYTES` more. Many clients that
        // can't finish sending report a broken pipe instead of showing the error response.
        if reader.send(Ok(data)).await.is_err() {
            left = left.min(MAX_DRAIN_BYTES);
        }
    }
    Ok(())
}
