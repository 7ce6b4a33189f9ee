//! Registry responses. Errors use the wording of Docker's registry, because clients show them to users.

use std::fs::File;
use std::io::{self, Read, Write};

use serde_json::{Value, json};

use super::names::Digest;
use crate::server::reason;

/// An HTTP response.
#[derive(Debug)]
pub struct Response {
    pub status: u16,
    headers: Vec<(&'static str, String)>,
    body: Body,
}

#[derive(Debug)]
enum Body {
    /// No body, only a length (for HEAD).
    Length(u64),
    Bytes(Vec<u8>),
    /// An open file, and the number of bytes to send from its current position.
    File(File, u64),
}

impl Response {
    /// Creates a response without a body.
    pub fn new(status: u16) -> Self {
        Self { status, headers: Vec::new(), body: Body::Length(0) }
    }

    pub fn json(value: &Value) -> Self {
        Self::new(200).with("Content-Type", "application/json").bytes(value.to_string().into_bytes())
    }

    pub fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }

    pub fn bytes(mut self, bytes: Vec<u8>) -> Self {
        self.body = Body::Bytes(bytes);
        self
    }

    pub fn file(mut self, file: File, length: u64) -> Self {
        self.body = Body::File(file, length);
        self
    }

    /// Adds the `Docker-Content-Digest` header.
    pub fn about(self, digest: &Digest) -> Self {
        self.with("Docker-Content-Digest", digest)
    }

    /// Writes the response. Set `head_only` for a HEAD request.
    pub fn write(self, to: &mut impl Write, head_only: bool) -> io::Result<()> {
        let length = match &self.body {
            Body::Length(length) | Body::File(_, length) => *length,
            Body::Bytes(bytes) => bytes.len() as u64,
        };

        let mut head = format!("HTTP/1.1 {} {}\r\n", self.status, reason(self.status));
        head +=
            "Docker-Distribution-Api-Version: registry/2.0\r\nX-Content-Type-Options: nosniff\r\nConnection: close\r\n";
        if self.status != 204 {
            head += &format!("Content-Length: {length}\r\n");
        }
        for (name, value) in &self.headers {
            head += &format!("{name}: {value}\r\n");
        }
        to.write_all((head + "\r\n").as_bytes())?;

        match self.body {
            Body::Bytes(bytes) if !head_only => to.write_all(&bytes)?,
            Body::File(file, length) if !head_only => {
                let sent = io::copy(&mut file.take(length), to)?;
                if sent < length {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
            _ => {}
        }
        to.flush()
    }
}

/// An error code from the distribution specification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Code {
    BlobUnknown,
    UploadInvalid,
    UploadUnknown,
    DigestInvalid,
    ManifestBlobUnknown,
    ManifestInvalid,
    ManifestUnknown,
    NameInvalid,
    NameUnknown,
    RangeInvalid,
    SizeInvalid,
    PageInvalid,
    TagInvalid,
    Unauthorized,
    Unsupported,
    Unknown,
}

impl Code {
    /// Returns the HTTP status, the code's name and its message.
    fn words(self) -> (u16, &'static str, &'static str) {
        match self {
            Self::BlobUnknown => (404, "BLOB_UNKNOWN", "blob unknown to registry"),
            Self::UploadInvalid => (400, "BLOB_UPLOAD_INVALID", "blob upload invalid"),
            Self::UploadUnknown => (404, "BLOB_UPLOAD_UNKNOWN", "blob upload unknown to registry"),
            Self::DigestInvalid => (400, "DIGEST_INVALID", "provided digest did not match uploaded content"),
            Self::ManifestBlobUnknown => (400, "MANIFEST_BLOB_UNKNOWN", "blob unknown to registry"),
            Self::ManifestInvalid => (400, "MANIFEST_INVALID", "manifest invalid"),
            Self::ManifestUnknown => (404, "MANIFEST_UNKNOWN", "manifest unknown"),
            Self::NameInvalid => (400, "NAME_INVALID", "invalid repository name"),
            Self::NameUnknown => (404, "NAME_UNKNOWN", "repository name not known to registry"),
            Self::RangeInvalid => (416, "RANGE_INVALID", "invalid content range"),
            Self::SizeInvalid => (400, "SIZE_INVALID", "provided length did not match content length"),
            Self::PageInvalid => (400, "PAGINATION_NUMBER_INVALID", "invalid number of results requested"),
            Self::TagInvalid => (400, "TAG_INVALID", "manifest tag did not match URI"),
            Self::Unauthorized => (401, "UNAUTHORIZED", "authentication required"),
            Self::Unsupported => (405, "UNSUPPORTED", "The operation is unsupported."),
            Self::Unknown => (500, "UNKNOWN", "unknown error"),
        }
    }

    /// Builds the error response with the given `detail`.
    pub fn about(self, detail: Value) -> Response {
        let (status, code, message) = self.words();
        let mut response =
            Response::json(&json!({ "errors": [{ "code": code, "message": message, "detail": detail }] }));
        response.status = status;
        response
    }
}
