//! The daemon's client for a shim's control socket. The frames are defined in `shim::wire`.

use std::fs::File;
use std::path::Path;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use crate::error::{Context, Error, Result};
use crate::plan::Paths;
use crate::shim::wire::{self, Kind, Reply, Request};

/// Connects to a shim's control socket and sends `request` as the first frame.
pub(crate) async fn open(dir: &Path, request: &Request) -> Result<UnixStream> {
    let handle = File::open(dir).context(|| format!("failed to open {}", dir.display()))?;
    let mut stream = UnixStream::connect(Paths::short_socket(&handle, Paths::SOCKET))
        .await
        .context(|| "failed to connect to the container's shim".into())?;
    send(&mut stream, request).await?;
    Ok(stream)
}

/// Sends one request and returns the shim's reply.
pub(crate) async fn call(dir: &Path, request: &Request) -> Result<Reply> {
    let mut stream = open(dir, request).await?;
    match next(&mut stream).await? {
        Some((Kind::Json, bytes)) => reply(&bytes),
        _ => Err(Error::internal("the container's shim closed the connection without replying")),
    }
}

/// Opens a stream and waits for the shim's acknowledgement, which carries the PID.
pub(crate) async fn stream(dir: &Path, request: &Request) -> Result<(UnixStream, i32)> {
    let mut stream = open(dir, request).await?;
    match next(&mut stream).await? {
        Some((Kind::Json, bytes)) => match reply(&bytes)? {
            Reply::Ok { pid } => Ok((stream, pid)),
            _ => Err(Error::internal("unexpected reply from the container's shim")),
        },
        _ => Err(Error::conflict("the container is not running")),
    }
}

pub(crate) async fn send(stream: &mut (impl AsyncWriteExt + Unpin), request: &Request) -> Result<()> {
    let mut bytes = Vec::new();
    wire::json(request, &mut bytes);
    stream.write_all(&bytes).await.context(|| "failed to write to the container's shim".into())
}

/// Decodes a reply, converting `Reply::Error` into `Err`.
pub(crate) fn reply(bytes: &[u8]) -> Result<Reply> {
    match serde_json::from_slice(bytes) {
        Ok(Reply::Error(e)) => Err(e),
        Ok(r) => Ok(r),
        Err(e) => Err(Error::internal(format!("failed to decode the shim's reply: {e}"))),
    }
}

/// Reads the next frame. Returns `None` at the end of the stream.
pub(crate) async fn next<R: AsyncReadExt + Unpin>(stream: &mut R) -> Result<Option<(Kind, Vec<u8>)>> {
    let mut head = [0; wire::HEADER];
    match stream.read_exact(&mut head).await {
        Ok(_) => {}
        Err(e) if matches!(e.kind(), std::io::ErrorKind::UnexpectedEof | std::io::ErrorKind::ConnectionReset) => {
            return Ok(None);
        }
        Err(e) => return Err(e).context(|| "failed to read from the container's shim".into()),
    }

    let (kind, len) = wire::header(&head)?;
    let mut payload = vec![0; len];
    match stream.read_exact(&mut payload).await {
        Ok(_) => Ok(Some((kind, payload))),
        Err(_) => Ok(None),
    }
}
