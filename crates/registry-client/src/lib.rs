//! A client for Docker's registry API v2, which became the OCI distribution specification. It transfers manifests and
//! blobs, verifies their digests, and handles authentication challenges, proxies and rate limits.
//!
//! Registries are untrusted. Every response has size and time limits, and credentials are never forwarded to the target
//! of a redirect.
//!
//! Image formats, image storage and progress display are outside the scope of this crate.

mod compat;
mod connection;
mod connector;
mod dial;
mod download;
mod error;
mod login;
mod manifest;
mod proxy;
mod repository;
mod retry;
mod server;
mod tls;

#[allow(deprecated)]
pub use compat::Told;
pub use connection::ProgressFn;
pub use error::{Error, Result};
pub use login::Login;
pub use manifest::{Descriptor, Document, Manifest, Platform, choose, digest_of};
pub use proxy::Proxies;
pub use repository::Repository;
pub use server::{Server, Trust};
