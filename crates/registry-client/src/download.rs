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

use crate::connection::{SILENCE, Told};
use crate::error::{Error, Result};
use crate::manifest::Descriptor;
use crate::repository::{Repository, digest};

/// The maximum number of consecutive attempts that make no progress.
const TRIES: u32 = 4;
/// The base delay between attempts. It is multiplied by the attempt number.
const PAUSE: Duration = Duration::from_millis(250);

impl Repository {
    /// Downloads a blob to a new file, reporting the bytes received to the callback.
    ///
    /// A broken download is resumed if the registry supports range requests.
    ///
    /// # Errors
    /// On failure, the file is incomplete and the caller must remove it.
    pub async fn blob(&self, blob: &Descriptor, to: &Path, told: &Told) -> Result<()> {
        let file = File::create_new(to).map_err(|error| here(blob, &error))?;
        let mut part = Part { blob, file, hash: Sha256::new(), there: 0 };
        let (mut vain, mut furthest) = (0, 0);
        while let Err(error) = part.more(self, told).await {
            match error {
                // Keep retrying as long as each attempt makes progress.
                Error::Failed { .. } if part.there > furthest => (vain, furthest) = (0, part.there),
                Error::Failed { .. } if vain + 1 < TRIES && furthest > 0 => vain += 1,
                // The registry has nothing past this offset, so the data received so far may be wrong. Start over.
                Error::Refused { status: 416, .. } if vain + 1 < TRIES && part.there > 0 => {
                    vain += 1;
                    part.begin_anew()?;
                }
                error => return Err(error),
            }
            tokio::time::sleep(PAUSE * (vain + 1)).await;
        }
        match digest(&part.hash.finalize()) == blob.digest {
            true => Ok(()),
            false => Err(Error::Damaged(format!("filesystem layer verification failed for digest {}", blob.digest))),
        }
    }
}

fn here(blob: &Descriptor, error: &std::io::Error) -> Error {
    Error::Here(format!("storing {}: {error}", blob.digest))
}

struct Part<'a> {
    blob: &'a Descriptor,
    file: File,
    hash: Sha256,
    there: u64,
}

impl Part<'_> {
    fn begin_anew(&mut self) -> Result<()> {
        self.file.rewind().and_then(|()| self.file.set_len(0)).map_err(|error| here(self.blob, &error))?;
        (self.hash, self.there) = (Sha256::new(), 0);
        Ok(())
    }

    /// Downloads the remaining bytes over one connection.
    async fn more(&mut self, repository: &Repository, told: &Told) -> Result<()> {
        let mut request = repository.of("blobs", &self.blob.digest)?;
        if self.there > 0 {
            let range = format!("bytes={}-", self.there).try_into().map_err(|error| request.failed(error))?;
            request.headers.insert(RANGE, range);
        }
        let (request, answer) = repository.send_checked(request).await?;
        if self.there > 0 && answer.status() != StatusCode::PARTIAL_CONTENT {
            self.begin_anew()?;
        }
        let mut body = answer.into_body();
        while self.there < self.blob.size {
            let frame = timeout(SILENCE, body.frame()).await;
            let frame = frame.map_err(|_| request.failed("timeout awaiting more of the response body"))?;
            let Some(Ok(frame)) = frame else { return Err(request.failed("unexpected EOF")) };
            let Ok(piece) = frame.into_data() else { continue };
            if self.there + piece.len() as u64 > self.blob.size {
                return Err(Error::Damaged(format!("{} is longer than {} bytes", self.blob.digest, self.blob.size)));
            }
            self.file.write_all(&piece).map_err(|error| here(self.blob, &error))?;
            self.hash.update(&piece);
            self.there += piece.len() as u64;
            told(self.there);
        }
        Ok(())
    }
}
