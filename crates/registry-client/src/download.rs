//! Downloads a blob to a file, resuming after broken connections, and verifies its digest.

use std::fs::File;
use std::io::{Seek, Write};
use std::path::Path;
use std::time::Duration;

use http::StatusCode;
use http::header::RANGE;
use http_body_util::BodyExt;
use sha2::{Digest, Sha256};
use tokio::time::timeout;

use crate::connection::{ProgressFn, READ_TIMEOUT};
use crate::error::{Error, Result};
use crate::manifest::Descriptor;
use crate::repository::Repository;

/// How many attempts in a row may make no progress before the download fails, as in Docker.
const MAX_ATTEMPTS: u32 = 5;
/// The delay after a response that broke off.
const RESUME_DELAY: Duration = Duration::from_millis(250);
/// The first delay after an attempt that got no response. It doubles, so a download outlasts 15 seconds without a network.
const OUTAGE_DELAY: Duration = Duration::from_secs(1);

impl Repository {
    /// Downloads a blob to a new file. `progress` is called with the number of bytes received so far.
    ///
    /// A broken download is resumed if the registry supports range requests.
    ///
    /// # Errors
    /// On failure, the file is incomplete and the caller must remove it.
    pub async fn blob(&self, blob: &Descriptor, to: &Path, progress: &ProgressFn) -> Result<()> {
        let file = File::create_new(to).map_err(|error| local_error(blob, &error))?;
        let mut part = Part { blob, file, hash: Sha256::new(), received: 0, got_response: false };
        let mut attempts = 0;
        let mut max_received = 0;

        while let Err(error) = part.fetch_rest(self, progress).await {
            // Progress starts the count again, so a large layer survives any number of breaks.
            attempts = if part.received > max_received { 1 } else { attempts + 1 };
            max_received = max_received.max(part.received);

            if attempts == MAX_ATTEMPTS {
                return Err(error);
            }
            let delay = match error {
                // Resume a broken transfer soon, but back off exponentially while the registry doesn't respond.
                Error::Failed { .. } if part.got_response => RESUME_DELAY,
                Error::Failed { .. } => OUTAGE_DELAY * (1 << (attempts - 1)),
                // The registry has nothing past this offset, so the data received so far may be wrong. Start over.
                Error::Refused { status: 416, .. } if part.received > 0 => {
                    part.restart()?;
                    RESUME_DELAY
                }
                _ => return Err(error),
            };
            tokio::time::sleep(delay).await;
        }

        let digest = format!("sha256:{}", hex::encode(part.hash.finalize()));
        if digest != blob.digest {
            return Err(Error::Damaged(format!("filesystem layer verification failed for digest {}", blob.digest)));
        }
        Ok(())
    }
}

fn local_error(blob: &Descriptor, error: &std::io::Error) -> Error {
    Error::Here(format!("failed to store {}: {error}", blob.digest))
}

struct Part<'a> {
    blob: &'a Descriptor,
    file: File,
    hash: Sha256,
    received: u64,
    /// Whether the last attempt got as far as the body.
    got_response: bool,
}

impl Part<'_> {
    fn restart(&mut self) -> Result<()> {
        self.file.rewind().and_then(|()| self.file.set_len(0)).map_err(|error| local_error(self.blob, &error))?;
        self.hash = Sha256::new();
        self.received = 0;
        Ok(())
    }

    /// Downloads the remaining bytes over one connection.
    async fn fetch_rest(&mut self, repository: &Repository, progress: &ProgressFn) -> Result<()> {
        let mut request = repository.get_request("blobs", &self.blob.digest)?;
        if self.received > 0 {
            let range = format!("bytes={}-", self.received).try_into().map_err(|error| request.failed(error))?;
            request.headers.insert(RANGE, range);
        }

        let sent = repository.send_checked(request).await;
        self.got_response = sent.is_ok();
        let (request, response) = sent?;

        // A server that ignores the range sends the whole blob.
        if self.received > 0 && response.status() != StatusCode::PARTIAL_CONTENT {
            self.restart()?;
        }

        let mut body = response.into_body();
        while self.received < self.blob.size {
            let frame = match timeout(READ_TIMEOUT, body.frame()).await {
                Ok(Some(Ok(frame))) => frame,
                Ok(_) => return Err(request.failed("unexpected EOF")),
                Err(_) => return Err(request.failed("timeout awaiting more of the response body")),
            };
            let Ok(piece) = frame.into_data() else { continue };
            self.append(&piece)?;
            progress(self.received);
        }
        Ok(())
    }

    /// Writes and hashes the blob's next bytes, unless they exceed its declared size.
    fn append(&mut self, piece: &[u8]) -> Result<()> {
        if self.received + piece.len() as u64 > self.blob.size {
            return Err(Error::Damaged(format!("{} is longer than {} bytes", self.blob.digest, self.blob.size)));
        }

        self.file.write_all(piece).map_err(|error| local_error(self.blob, &error))?;
        self.hash.update(piece);
        self.received += piece.len() as u64;
        Ok(())
    }
}
