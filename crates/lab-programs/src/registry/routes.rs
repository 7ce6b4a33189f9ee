//! The registry's HTTP routes. They implement the OCI distribution specification 1.1 as Docker's registry does, without
//! referrers.

use std::io::{self, BufRead, Seek, SeekFrom};

use serde_json::{Value, json};

use super::Registry;
use super::manifest::{self, Manifest};
use super::names::{Digest, Name, Reference, UploadId, by_parts};
use super::response::{Code, Response};
use super::uploads::{OpenError, Upload};
use crate::http::{self, Body, BodyError};
use crate::server::Head;

/// The default and maximum page sizes for listings.
const DEFAULT_PAGE_SIZE: usize = 100;
const MAX_PAGE_SIZE: usize = 1000;

/// The body of a request.
pub struct Payload<'a> {
    reader: &'a mut dyn BufRead,
    body: Body,
    /// Whether the body was read completely. If not, the client may still be sending.
    pub consumed: bool,
}

impl<'a> Payload<'a> {
    /// Returns `None` if the headers that determine the body's length are invalid.
    pub fn new(head: &Head, reader: &'a mut dyn BufRead) -> Option<Self> {
        let chunked = head.header("transfer-encoding").is_some_and(|encoding| encoding.eq_ignore_ascii_case("chunked"));
        let body = match (chunked, head.header("content-length")) {
            (true, None) => Body::Chunks,
            (false, length) if head.header("transfer-encoding").is_none() => {
                Body::Length(length.map_or(Ok(0), str::parse).ok()?)
            }
            _ => return None,
        };
        Some(Self { reader, body, consumed: body == Body::Length(0) })
    }

    fn copy(&mut self, sink: impl FnMut(&[u8]) -> io::Result<()>) -> Result<(), BodyError> {
        http::copy(&mut self.reader, self.body, sink)?;
        self.consumed = true;
        Ok(())
    }
}

type Result<T, E = Failed> = std::result::Result<T, E>;

/// The reason why a request failed.
pub enum Failed {
    /// An error response to send to the client.
    Client(Box<Response>),
    /// An internal error, which is logged.
    Internal(io::Error),
}

impl From<io::Error> for Failed {
    fn from(error: io::Error) -> Self {
        Self::Internal(error)
    }
}

impl From<Response> for Failed {
    fn from(response: Response) -> Self {
        Self::Client(Box::new(response))
    }
}

/// Routes and handles a request.
pub fn handle(registry: &Registry, head: &Head, payload: &mut Payload<'_>) -> Result<Response> {
    let method = head.method.as_str();
    let path = head.path();
    let reads = matches!(method, "GET" | "HEAD");
    let Some(path) = path.strip_prefix("/v2/") else {
        return Ok(match path {
            "/" if reads => Response::new(200),
            "/v2" if reads => Response::new(301).with("Location", "/v2/"),
            _ => not_found(),
        });
    };

    // A repository's name can contain slashes, so match the path from its end.
    let parts: Vec<&str> = path.split('/').collect();
    match (method, parts.as_slice()) {
        ("GET" | "HEAD", [""]) => Ok(Response::json(&json!({}))),
        ("GET", ["_catalog"]) => catalogue(registry, head),
        ("GET", [name @ .., "tags", "list"]) => tags(registry, head, &repository(name)?),
        (_, [name @ .., "manifests", reference]) => {
            handle_manifest(registry, head, payload, &repository(name)?, reference)
        }
        ("POST", [name @ .., "blobs", "uploads", ""] | [name @ .., "blobs", "uploads"]) => {
            begin(registry, head, payload, &repository(name)?)
        }
        (_, [name @ .., "blobs", "uploads", id]) => handle_upload(registry, head, payload, &repository(name)?, id),
        (_, [name @ .., "blobs", digest]) => handle_blob(registry, head, &repository(name)?, digest),
        _ => Ok(not_found()),
    }
}

fn not_found() -> Response {
    Response::new(404).with("Content-Type", "text/plain").bytes(b"404 page not found\n".to_vec())
}

/// Parses a repository's name from its path segments.
fn repository(parts: &[&str]) -> Result<Name> {
    let name = parts.join("/");
    Name::new(&name).ok_or_else(|| Code::NameInvalid.about(json!({ "name": name })).into())
}

fn handle_manifest(
    registry: &Registry,
    head: &Head,
    payload: &mut Payload<'_>,
    name: &Name,
    reference: &str,
) -> Result<Response> {
    let Some(reference) = Reference::new(reference) else {
        let code = if reference.contains(':') { Code::DigestInvalid } else { Code::TagInvalid };
        return Ok(code.about(json!({ "reference": reference })));
    };

    match head.method.as_str() {
        "GET" | "HEAD" => get_manifest(registry, name, &reference),
        "PUT" => put_manifest(registry, head, payload, name, &reference),
        "DELETE" if registry.deletes => {
            let existed = registry.store.remove_manifest(name, &reference)?;
            Ok(if existed { Response::new(202) } else { Code::ManifestUnknown.about(of(&reference)) })
        }
        _ => Ok(Code::Unsupported.about(Value::Null)),
    }
}

fn handle_upload(
    registry: &Registry,
    head: &Head,
    payload: &mut Payload<'_>,
    name: &Name,
    id: &str,
) -> Result<Response> {
    let unknown = || Code::UploadUnknown.about(json!({ "upload": id }));
    let id = UploadId::new(id).ok_or_else(unknown)?;

    match registry.uploads.open(&registry.store, name, &id) {
        Ok(upload) => continue_upload(registry, head, payload, name, &id, upload),
        Err(OpenError::Unknown) => Ok(unknown()),
        Err(OpenError::Busy) => Ok(Code::UploadInvalid.about(json!("another request is writing to this upload"))),
        Err(OpenError::Failed(error)) => Err(error.into()),
    }
}

fn handle_blob(registry: &Registry, head: &Head, name: &Name, digest: &str) -> Result<Response> {
    let digest = Digest::new(digest).ok_or_else(|| Code::DigestInvalid.about(json!({ "digest": digest })))?;

    match head.method.as_str() {
        "GET" | "HEAD" => blob(registry, head, name, &digest),
        "DELETE" if registry.deletes => {
            let existed = registry.store.remove_blob(name, &digest)?;
            Ok(if existed { Response::new(202) } else { Code::BlobUnknown.about(json!(digest.as_str())) })
        }
        _ => Ok(Code::Unsupported.about(Value::Null)),
    }
}

fn of(reference: &Reference) -> Value {
    match reference {
        Reference::Tag(tag) => json!({ "Tag": tag.as_str() }),
        Reference::Digest(digest) => json!({ "Digest": digest.as_str() }),
    }
}

fn parameter(head: &Head, name: &str) -> Option<String> {
    let mut pairs = form_urlencoded::parse(head.query().as_bytes());
    pairs.find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
}

/// Paginates a listing. Returns the names on the requested page and the `Link` header for the next page, if any.
fn page(head: &Head, all: Vec<String>, follows: impl Fn(&str, &str) -> bool) -> Result<(Vec<String>, Option<String>)> {
    let size = match parameter(head, "n") {
        Some(text) => {
            let invalid = || Code::PageInvalid.about(json!({ "n": text }));
            text.parse().ok().filter(|n| *n <= MAX_PAGE_SIZE).ok_or_else(invalid)?
        }
        None => DEFAULT_PAGE_SIZE,
    };

    let last = parameter(head, "last").unwrap_or_default();
    let mut rest = all.into_iter().filter(|name| last.is_empty() || follows(name, &last));
    let shown: Vec<String> = rest.by_ref().take(size).collect();

    let has_more = rest.next().is_some();
    let next = if has_more { shown.last().map(|last| next_page_link(head, last, size)) } else { None };
    Ok((shown, next))
}

fn next_page_link(head: &Head, last: &str, size: usize) -> String {
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.append_pair("last", last).append_pair("n", &size.to_string());
    format!("<{}?{}>; rel=\"next\"", head.path(), query.finish())
}

fn listed(list: &Value, next: Option<String>) -> Response {
    let response = Response::json(list);
    match next {
        Some(next) => response.with("Link", next),
        None => response,
    }
}

fn catalogue(registry: &Registry, head: &Head) -> Result<Response> {
    let (names, next) = page(head, registry.store.repositories(), |name, last| by_parts(name, last).is_gt())?;
    Ok(listed(&json!({ "repositories": names }), next))
}

fn tags(registry: &Registry, head: &Head, name: &Name) -> Result<Response> {
    let unknown = || Code::NameUnknown.about(json!({ "name": name.as_str() }));
    let tags = registry.store.tags(name)?.ok_or_else(unknown)?;
    let (tags, next) = page(head, tags, |tag, last| tag > last)?;
    Ok(listed(&json!({ "name": name.as_str(), "tags": tags }), next))
}

fn get_manifest(registry: &Registry, name: &Name, reference: &Reference) -> Result<Response> {
    let Some((digest, bytes)) = registry.store.manifest(name, reference)? else {
        return Ok(Code::ManifestUnknown.about(of(reference)));
    };
    let manifest = Manifest::parse(&bytes, None).map_err(io::Error::other)?;
    let response = Response::new(200).with("Content-Type", manifest.kind).with("Etag", format!("\"{digest}\""));
    Ok(response.about(&digest).bytes(bytes))
}

fn put_manifest(
    registry: &Registry,
    head: &Head,
    payload: &mut Payload<'_>,
    name: &Name,
    reference: &Reference,
) -> Result<Response> {
    let bytes = read_manifest(payload)?;
    let kind = head.header("content-type").and_then(|kind| kind.split(';').next()).map(str::trim);
    let manifest = match Manifest::parse(&bytes, kind.filter(|kind| !kind.is_empty())) {
        Ok(manifest) => manifest,
        Err(error) => return Ok(Code::ManifestInvalid.about(json!(error.to_string()))),
    };

    let tag = match reference {
        Reference::Digest(digest) if *digest != Digest::of(&bytes) => {
            return Ok(Code::DigestInvalid.about(Value::Null));
        }
        Reference::Digest(_) => None,
        Reference::Tag(tag) => Some(tag),
    };

    // Everything that the manifest refers to must have been pushed first.
    if let Some(missing) = missing_reference(registry, name, &manifest)? {
        return Ok(Code::ManifestBlobUnknown.about(json!({ "digest": missing.as_str() })));
    }

    let digest = registry.store.put_manifest(name, tag, &bytes)?;
    Ok(Response::new(201).with("Location", format!("/v2/{name}/manifests/{digest}")).about(&digest))
}

/// Returns the first blob or manifest that `manifest` refers to and the repository lacks.
fn missing_reference<'a>(registry: &Registry, name: &Name, manifest: &'a Manifest) -> Result<Option<&'a Digest>> {
    for digest in &manifest.blobs {
        if registry.store.blob(name, digest)?.is_none() {
            return Ok(Some(digest));
        }
    }
    Ok(manifest.manifests.iter().find(|digest| !registry.store.has_manifest(name, digest)))
}

fn read_manifest(payload: &mut Payload<'_>) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = payload.copy(|piece| {
        if (bytes.len() + piece.len()) as u64 > manifest::MAX_SIZE {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        bytes.extend_from_slice(piece);
        Ok(())
    });

    match read {
        Ok(()) => Ok(bytes),
        Err(BodyError::Write(_)) => Err(Code::ManifestInvalid.about(json!("the manifest is larger than 4 MiB")).into()),
        Err(_) => Err(Code::SizeInvalid.about(Value::Null).into()),
    }
}

fn blob(registry: &Registry, head: &Head, name: &Name, digest: &Digest) -> Result<Response> {
    let unknown = || Code::BlobUnknown.about(json!(digest.as_str()));
    let (mut file, length) = registry.store.blob(name, digest)?.ok_or_else(unknown)?;
    let response = |status| {
        let response = Response::new(status).with("Content-Type", "application/octet-stream").about(digest);
        response.with("Accept-Ranges", "bytes").with("Etag", format!("\"{digest}\""))
    };

    match head.header("range").and_then(|range| wanted(range, length)) {
        None => Ok(response(200).file(file, length)),
        Some(Ok((first, last))) => {
            file.seek(SeekFrom::Start(first))?;
            let response = response(206).with("Content-Range", format!("bytes {first}-{last}/{length}"));
            Ok(response.file(file, last - first + 1))
        }
        Some(Err(())) => Ok(Code::RangeInvalid.about(Value::Null).with("Content-Range", format!("bytes */{length}"))),
    }
}

/// Parses a `Range` header into the first and last byte.
///
/// Returns `None` if the header may be ignored, as with multiple ranges or other units (RFC 9110, section 14.2).
/// Returns `Err` if the range is unsatisfiable.
fn wanted(range: &str, length: u64) -> Option<Result<(u64, u64), ()>> {
    let (first, last) = range.strip_prefix("bytes=")?.split_once('-')?;
    let (first, last) = match (first.parse::<u64>(), last.parse::<u64>()) {
        (Ok(first), Ok(last)) if first <= last => (first, last.min(length.saturating_sub(1))),
        (Ok(first), Err(_)) if last.is_empty() => (first, length.saturating_sub(1)),
        (Err(_), Ok(0)) if first.is_empty() => return Some(Err(())),
        (Err(_), Ok(count)) if first.is_empty() => (length.saturating_sub(count), length.saturating_sub(1)),
        _ => return None,
    };
    Some(if first < length { Ok((first, last)) } else { Err(()) })
}

/// Starts an upload, unless the blob can be mounted from another repository.
fn begin(registry: &Registry, head: &Head, payload: &mut Payload<'_>, name: &Name) -> Result<Response> {
    if let Some(digest) = parameter(head, "mount").as_deref().and_then(Digest::new)
        && let Some(from) = parameter(head, "from").as_deref().and_then(Name::new)
        && registry.store.mount(name, &digest, &from)?
    {
        return Ok(stored(name, &digest));
    }

    // A request with a digest contains the whole blob.
    let id = registry.uploads.begin(&registry.store, name)?;
    match parameter(head, "digest") {
        Some(_) => {
            let upload = registry.uploads.open(&registry.store, name, &id);
            let upload =
                upload.map_err(|refused| io::Error::other(format!("failed to open a new upload: {refused:?}")))?;
            finish(registry, head, payload, name, upload)
        }
        None => Ok(upload_progress(202, name, &id, 0)),
    }
}

fn continue_upload(
    registry: &Registry,
    head: &Head,
    payload: &mut Payload<'_>,
    name: &Name,
    id: &UploadId,
    mut upload: Upload<'_>,
) -> Result<Response> {
    match head.method.as_str() {
        "GET" | "HEAD" => Ok(upload_progress(204, name, id, upload.length())),
        "DELETE" => {
            upload.remove();
            Ok(Response::new(204))
        }
        "PATCH" | "PUT" => {
            // A chunk must start where the upload currently ends.
            let range = head.header("content-range").map(|range| range.trim_start_matches("bytes "));
            let start = range.and_then(|range| range.split('-').next());
            if start.is_some_and(|start| start.parse() != Ok(upload.length())) {
                return Ok(upload_progress(416, name, id, upload.length()));
            }

            if head.method == "PUT" {
                return finish(registry, head, payload, name, upload);
            }
            receive(payload, &mut upload)?;
            Ok(upload_progress(202, name, id, upload.length()))
        }
        _ => Ok(Code::Unsupported.about(Value::Null)),
    }
}

/// Appends the request body to the upload. If the connection breaks, the received data is kept so that the client can
/// resume.
fn receive(payload: &mut Payload<'_>, upload: &mut Upload<'_>) -> Result<()> {
    match payload.copy(|piece| upload.write(piece)) {
        Ok(()) => Ok(()),
        Err(BodyError::Write(error)) => {
            // The disk is probably full, so delete the upload to free its space.
            upload.remove();
            Err(error.into())
        }
        Err(_) => Err(Code::SizeInvalid.about(Value::Null).into()),
    }
}

fn finish(
    registry: &Registry,
    head: &Head,
    payload: &mut Payload<'_>,
    name: &Name,
    mut upload: Upload<'_>,
) -> Result<Response> {
    let claimed = parameter(head, "digest");
    let Some(digest) = claimed.as_deref().and_then(Digest::new) else {
        return Ok(Code::DigestInvalid.about(json!({ "digest": claimed })));
    };
    receive(payload, &mut upload)?;
    match upload.finish(&registry.store, name, &digest)? {
        true => Ok(stored(name, &digest)),
        false => Ok(Code::DigestInvalid.about(json!({ "digest": digest.as_str() }))),
    }
}

fn stored(name: &Name, digest: &Digest) -> Response {
    Response::new(201).with("Location", format!("/v2/{name}/blobs/{digest}")).about(digest)
}

fn upload_progress(status: u16, name: &Name, id: &UploadId, length: u64) -> Response {
    let response = Response::new(status).with("Location", format!("/v2/{name}/blobs/uploads/{id}"));
    response.with("Range", format!("0-{}", length.saturating_sub(1))).with("Docker-Upload-Uuid", id)
}
