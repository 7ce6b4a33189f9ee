#![allow(clippy::unwrap_used)]

use std::io::{BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::disk::Store;
use super::names::Digest;
use super::uploads::Uploads;
use super::{Registry, serve};
use crate::http::{self, Body};

const IMAGE: &str = "application/vnd.docker.distribution.manifest.v2+json";

/// A running registry with its own temporary directory.
struct Lab {
    address: std::net::SocketAddr,
    folder: TempDir,
}

struct Reply {
    code: u16,
    head: String,
    body: Vec<u8>,
}

impl Reply {
    fn header(&self, name: &str) -> String {
        let line = self.head.lines().find_map(|line| line.strip_prefix(&format!("{name}: ")));
        line.unwrap_or_else(|| panic!("no {name} in {}", self.head)).to_owned()
    }

    /// Returns the error code in the response body.
    fn error(&self) -> String {
        let body: Value = serde_json::from_slice(&self.body).unwrap();
        body["errors"][0]["code"].as_str().unwrap().to_owned()
    }
}

fn start(folder: &Path) -> std::net::SocketAddr {
    let store = Store::open(folder).unwrap();
    let registry = Arc::new(Registry { store, uploads: Uploads::default(), users: None, deletes: true });
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || serve(&registry, &listener, None));
    address
}

impl Lab {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        Self { address: start(folder.path()), folder }
    }

    fn ask(&self, method: &str, target: &str, headers: &str, body: &[u8]) -> Reply {
        let mut stream = TcpStream::connect(self.address).unwrap();
        let length = if headers.contains("Length:") || headers.contains("chunked") {
            String::new()
        } else {
            format!("Content-Length: {}\r\n", body.len())
        };
        stream.write_all(format!("{method} {target} HTTP/1.1\r\n{headers}{length}\r\n").as_bytes()).unwrap();
        stream.write_all(body).unwrap();

        let mut reader = BufReader::new(stream);
        let head = http::read_head(&mut reader, method).unwrap();
        let mut body = Vec::new();
        if head.body != Body::Length(0) {
            reader.read_to_end(&mut body).unwrap();
        }
        Reply { code: head.code, head: String::from_utf8(head.text).unwrap().replace("\r\n", "\n"), body }
    }

    fn get(&self, target: &str) -> Reply {
        self.ask("GET", target, "", b"")
    }

    /// Follows a listing's `Link` headers, and returns the names on all of its pages, which must have at most two each.
    fn list_all(&self, first: &str, field: &str) -> Vec<String> {
        let mut next = first.to_owned();
        let mut seen = Vec::new();
        loop {
            let reply = self.get(&next);
            let body: Value = serde_json::from_slice(&reply.body).unwrap();
            let page: Vec<String> = serde_json::from_value(body[field].clone()).unwrap();
            assert!(page.len() <= 2);
            seen.extend(page);

            if !reply.head.contains("\nLink: ") {
                return seen;
            }
            next = reply.header("Link").trim_start_matches('<').split('>').next().unwrap().to_owned();
        }
    }

    fn begin(&self, name: &str) -> String {
        let begun = self.ask("POST", &format!("/v2/{name}/blobs/uploads/"), "", b"");
        assert_eq!(begun.code, 202);
        begun.header("Location")
    }

    fn push_blob(&self, name: &str, bytes: &[u8]) -> Digest {
        let digest = Digest::of(bytes);
        let put = self.ask("PUT", &format!("{}?digest={digest}", self.begin(name)), "", bytes);
        assert_eq!((put.code, put.header("Docker-Content-Digest")), (201, digest.to_string()));
        digest
    }

    /// Pushes a single-layer image and returns its manifest's digest.
    fn push_image(&self, name: &str, tag: &str, layer: &str) -> Digest {
        let config = self.push_blob(name, b"{}");
        let layer = self.push_blob(name, layer.as_bytes());
        let manifest = manifest(&config, &layer);
        let put = self.ask("PUT", &format!("/v2/{name}/manifests/{tag}"), &kind(), manifest.as_bytes());
        assert_eq!(put.code, 201, "{}", String::from_utf8_lossy(&put.body));
        Digest::of(manifest.as_bytes())
    }
}

fn kind() -> String {
    format!("Content-Type: {IMAGE}\r\n")
}

fn manifest(config: &Digest, layer: &Digest) -> String {
    let one = |digest: &Digest| json!({ "digest": digest.as_str(), "size": 2 });
    json!({ "schemaVersion": 2, "mediaType": IMAGE, "config": one(config), "layers": [one(layer)] }).to_string()
}

#[test]
fn a_pushed_manifest_is_served_until_it_is_deleted() {
    let lab = Lab::new();
    let digest = lab.push_image("team/shop", "1.0", "a layer");
    for reference in ["1.0", digest.as_str()] {
        let got = lab.get(&format!("/v2/team/shop/manifests/{reference}"));
        assert_eq!(
            (got.code, got.header("Content-Type").as_str(), Digest::of(&got.body)),
            (200, IMAGE, digest.clone())
        );
    }

    let head = lab.ask("HEAD", "/v2/team/shop/manifests/1.0", "", b"");
    assert_eq!((head.code, head.body.len()), (200, 0));
    assert_ne!(head.header("Content-Length"), "0");

    let gone = lab.ask("DELETE", &format!("/v2/team/shop/manifests/{digest}"), "", b"");
    assert_eq!((gone.code, lab.get("/v2/team/shop/manifests/1.0").error().as_str()), (202, "MANIFEST_UNKNOWN"));
}

#[test]
fn blobs_support_chunked_uploads_and_range_requests() {
    let lab = Lab::new();
    let upload_url = lab.begin("shop");

    // Upload "abcde" with chunked encoding, repeat it, and then append "fg".
    let first = lab.ask("PATCH", &upload_url, "Transfer-Encoding: chunked\r\n", b"3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n");
    assert_eq!((first.code, first.header("Range").as_str()), (202, "0-4"));
    let again = lab.ask("PATCH", &upload_url, "Content-Range: 0-4\r\n", b"abcde");
    assert_eq!((again.code, again.header("Range").as_str()), (416, "0-4"), "the chunk was already uploaded");
    assert_eq!(lab.ask("PATCH", &upload_url, "Content-Range: 5-6\r\n", b"fg").code, 202);

    let digest = Digest::of(b"abcdefg");
    assert_eq!(lab.ask("PUT", &format!("{upload_url}?digest={digest}"), "", b"").code, 201);

    // Download parts of the blob. An invalid range is ignored, and one past the end is refused.
    let blob = format!("/v2/shop/blobs/{digest}");
    for (range, code, body) in
        [("0-1", 206, "ab"), ("5-", 206, "fg"), ("-3", 206, "efg"), ("2-99", 206, "cdefg"), ("x", 200, "abcdefg")]
    {
        let got = lab.ask("GET", &blob, &format!("Range: bytes={range}\r\n"), b"");
        assert_eq!((got.code, got.body.as_slice()), (code, body.as_bytes()), "{range}");
    }
    assert_eq!(lab.ask("GET", &blob, "Range: bytes=7-\r\n", b"").code, 416);
}

#[test]
fn an_interrupted_upload_resumes_after_a_restart() {
    let mut lab = Lab::new();
    let place = lab.begin("shop");
    {
        // Announce five bytes but send only three.
        let mut stream = TcpStream::connect(lab.address).unwrap();
        stream.write_all(format!("PATCH {place} HTTP/1.1\r\nContent-Length: 5\r\n\r\nabc").as_bytes()).unwrap();
        stream.shutdown(std::net::Shutdown::Write).unwrap();
        let mut reply = String::new();
        stream.read_to_string(&mut reply).unwrap();
        assert!(reply.contains("SIZE_INVALID"), "{reply}");
    }

    lab.address = start(lab.folder.path());
    assert_eq!(lab.get(&place).header("Range"), "0-2");
    let digest = Digest::of(b"abcde");
    assert_eq!(lab.ask("PUT", &format!("{place}?digest={digest}"), "Content-Range: 3-4\r\n", b"de").code, 201);
    assert_eq!(lab.get(&format!("/v2/shop/blobs/{digest}")).body, b"abcde");
}

#[test]
fn invalid_content_is_not_stored() {
    let lab = Lab::new();
    let right = Digest::of(b"right");
    let wrong = Digest::of(b"wrong");

    let place = lab.begin("shop");
    assert_eq!(lab.ask("PUT", &format!("{place}?digest={right}"), "", b"wrong").error(), "DIGEST_INVALID");
    assert_eq!(lab.get(&place).error(), "BLOB_UPLOAD_UNKNOWN", "the upload should be discarded");
    for digest in [&right, &wrong] {
        assert_eq!(lab.get(&format!("/v2/shop/blobs/{digest}")).error(), "BLOB_UNKNOWN");
    }

    let missing = manifest(&right, &wrong);
    let put = |reference: &str, text: &str| {
        lab.ask("PUT", &format!("/v2/shop/manifests/{reference}"), &kind(), text.as_bytes()).error()
    };
    assert_eq!(put("1.0", &missing), "MANIFEST_BLOB_UNKNOWN");
    assert_eq!(put(right.as_str(), &missing), "DIGEST_INVALID");
    assert_eq!(put("1.0", "{}"), "MANIFEST_INVALID");
    assert_eq!(put("1.0", &" ".repeat((4 << 20) + 1)), "MANIFEST_INVALID");
    assert_eq!(lab.get("/v2/shop/tags/list").error(), "NAME_UNKNOWN");
}

#[test]
fn blobs_belong_to_repositories_and_can_be_mounted_into_others() {
    let lab = Lab::new();
    let digest = lab.push_blob("shop", b"secret");
    assert_eq!(lab.get(&format!("/v2/other/blobs/{digest}")).code, 404);
    let mount = |from: &str| lab.ask("POST", &format!("/v2/other/blobs/uploads/?mount={digest}&from={from}"), "", b"");
    assert_eq!(mount("nobody").code, 202, "a failed mount starts an upload");
    assert_eq!(mount("shop").code, 201);
    assert_eq!(lab.get(&format!("/v2/other/blobs/{digest}")).body, b"secret");
}

#[test]
fn listings_are_paginated() {
    let lab = Lab::new();
    for name in ["a-b", "a/b", "a"] {
        for tag in ["1", "2", "3"] {
            lab.push_image(name, tag, "x");
        }
    }

    assert_eq!(lab.list_all("/v2/_catalog?n=2", "repositories"), ["a", "a/b", "a-b"]);
    assert_eq!(lab.list_all("/v2/a/b/tags/list?n=2", "tags"), ["1", "2", "3"]);
    assert_eq!(lab.get("/v2/_catalog?n=-1").error(), "PAGINATION_NUMBER_INVALID");
}

#[test]
fn path_traversal_is_rejected() {
    let lab = Lab::new();
    std::fs::write(lab.folder.path().join("secret"), "x").unwrap();
    for target in ["/v2/../../secret", "/v2/a/../../manifests/1", "/v2/a/manifests/..", "/v2/a/blobs/uploads/../../x"] {
        assert!(lab.get(target).code >= 400, "{target}");
    }
    let outside = lab.ask("POST", "/v2/../../../x/blobs/uploads/", "", b"");
    assert_eq!((outside.code, outside.error().as_str()), (400, "NAME_INVALID"));
}
