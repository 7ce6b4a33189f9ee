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

/// How many attempts in a row may make no progress before the download fails.
const MAX_ATTEMPTS: u32 = 4;
/// The base delay between attempts. It is multiplied by the attempt number.
const RETRY_DELAY: Duration = Duration::from_millis(250);

impl Repository {
    /// Downloads a blob to a new file. `progress` is called with the number of bytes received so far.
    ///
    /// A broken download is resumed if the registry supports range requests.
    ///
    /// # Errors
    /// On failure, the file is incomplete and the caller must remove it.
    pub async fn blob(&self, blob: &Descriptor, to: &Path, progress: &ProgressFn) -> Result<()> {
        let file = File::create_new(to).map_err(|error| local_error(blob, &error))?;
        let mut part = Part { blob, file, hash: Sha256::new(), received: 0 };
        let (mut failures, mut max_received) = (0, 0);
        while let Err(error) = part.fetch_rest(self, progress).await {
            match error {
                // Keep retrying as long as each attempt makes progress.
                Error::Failed { .. } if part.received > max_received => (failures, max_received) = (0, part.received),
                Error::Failed { .. } if failures + 1 < MAX_ATTEMPTS && max_received > 0 => failures += 1,
                // The registry has nothing past this offset, so the data received so far may be wrong. Start over.
                Error::Refused { status: 416, .. } if failures + 1 < MAX_ATTEMPTS && part.received > 0 => {
                    failures += 1;
                    part.restart()?;
                }
                error => return Err(error),
            }
            tokio::time::sleep(RETRY_DELAY * (failures + 1)).await;
        }
        match format!("sha256:{}", hex::encode(part.hash.finalize())) == blob.digest {
            true => Ok(()),
            false => Err(Error::Damaged(format!("filesystem layer verification failed for digest {}", blob.digest))),
        }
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
}

impl Part<'_> {
    fn restart(&mut self) -> Result<()> {
        self.file.rewind().and_then(|()| self.file.set_len(0)).map_err(|error| local_error(self.blob, &error))?;
        (self.hash, self.received) = (Sha256::new(), 0);
        Ok(())
    }

    /// Downloads the remaining bytes over one connection.
    async fn fetch_rest(&mut self, repository: &Repository, progress: &ProgressFn) -> Result<()> {
        let mut request = repository.get_request("blobs", &self.blob.digest)?;
        if self.received > 0 {
            let range = format!("bytes={}-", self.received).try_into().map_err(|error| request.failed(error))?;
            request.headers.insert(RANGE, range);
        }
        let (request, response) = repository.send_checked(request).await?;
        if self.received > 0 && response.status() != StatusCode::PARTIAL_CONTENT {
            self.restart()?;
        }
        let mut body = response.into_body();
        while self.received < self.blob.size {
            let frame = timeout(READ_TIMEOUT, body.frame()).await;
            let frame = frame.map_err(|_| request.failed("timeout awaiting more of the response body"))?;
            let Some(Ok(frame)) = frame else { return Err(request.failed("unexpected EOF")) };
            let Ok(piece) = frame.into_data() else { continue };
            if self.received + piece.len() as u64 > self.blob.size {
                return Err(Error::Damaged(format!("{} is longer than {} bytes", self.blob.digest, self.blob.size)));
            }
            self.file.write_all(&piece).map_err(|error| local_error(self.blob, &error))?;
            self.hash.update(&piece);
            self.received += piece.len() as u64;
            progress(self.received);
        }
        Ok(())
    }
}
