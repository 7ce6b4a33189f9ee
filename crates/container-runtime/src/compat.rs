//! Released names that have since been replaced. Each one forwards to its successor.

#![allow(deprecated)]

use crate::daemon::{ContainerMetadata, Runtime};
use crate::error::{Error, Result};
use crate::files::{Copying, Source, SourcesError};
use crate::id::ContainerId;
use crate::image::{ImageImport, Store};

/// Deprecated alias for [`ContainerMetadata`].
#[deprecated(since = "0.2.0", note = "renamed to `ContainerMetadata`")]
pub trait Kept: ContainerMetadata {}

impl<T: ContainerMetadata> Kept for T {}

impl<K: ContainerMetadata> Runtime<K> {
    /// Like [`digest_sources`](Self::digest_sources), but with the runtime's general error type.
    pub async fn digest_files(&self, from: &Source, copying: &Copying) -> Result<String> {
        self.digest_sources(from, copying).await.map_err(|error| match error {
            SourcesError::NeedsDirectory => Error::invalid(error.to_string()),
            SourcesError::Read(cause) => cause,
        })
    }

    /// Deprecated alias for [`emit_transfer`](Self::emit_transfer).
    #[deprecated(since = "0.2.0", note = "renamed to `emit_transfer`")]
    pub fn tell_moved(&self, image: &str, pushed: bool) {
        self.emit_transfer(image, pushed)
    }

    /// Deprecated alias for [`metadata`](Self::metadata).
    #[deprecated(since = "0.2.0", note = "renamed to `metadata`")]
    pub fn kept(&self, id: &ContainerId) -> Result<K> {
        self.metadata(id)
    }

    /// Deprecated alias for [`all_metadata`](Self::all_metadata).
    #[deprecated(since = "0.2.0", note = "renamed to `all_metadata`")]
    pub fn all_kept(&self) -> Vec<(ContainerId, K)> {
        self.all_metadata()
    }

    /// Deprecated alias for [`find_by_metadata`](Self::find_by_metadata).
    #[deprecated(since = "0.2.0", note = "renamed to `find_by_metadata`")]
    pub fn find_kept(&self, test: impl Fn(&K) -> bool) -> Option<ContainerId> {
        self.find_by_metadata(test)
    }

    /// Deprecated alias for [`set_metadata`](Self::set_metadata).
    #[deprecated(since = "0.2.0", note = "renamed to `set_metadata`")]
    pub fn keep(&self, id: &ContainerId, metadata: K) -> Result<()> {
        self.set_metadata(id, metadata)
    }
}

impl Store {
    /// Deprecated alias for [`begin_import`](Self::begin_import).
    #[deprecated(since = "0.2.0", note = "renamed to `begin_import`")]
    pub fn parcel(&self) -> Result<ImageImport> {
        self.begin_import()
    }
}
