//! A registry on loopback with Docker Hub's documented behavior: anonymous tokens, official images under `library/`,
//! multi-platform indexes, and blobs behind a redirect to a CDN. It records its requests and can misbehave.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// `ann:secret` in base64. Only Ann may pull from `ann/`.
const ANN: &str = "Basic YW5uOnNlY3JldA==";

/// A way in which the hub misbehaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// It closes every connection without a response.
    Down,
    /// It refuses every manifest with Docker Hub's rate limit error.
    RateLimit,
    /// It answers every request for a manifest with 503.
    Overloaded,
    /// It changes a byte in every layer.
    Corrupt,
    /// It closes the connection halfway through every layer.
    Cut,
}

#[derive(Default)]
struct State {
    /// The manifests and blobs, by the path of their URL.
    files: BTreeMap<String, Vec<u8>>,
    requests: Vec<String>,
    fault: Option<Fault>,
}

/// A running hub.
pub struct Hub {
    /// `127.0.0.1:PORT`.
    pub address: String,
    state: Arc<Mutex<State>>,
}

fn digest(content: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(content)))
}

impl Hub {
    /// Starts a hub without images.
    pub fn start() -> Self {
        let [registry, cdn] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let addresses = [&registry, &cdn].map(|listener| listener.local_addr().unwrap().to_string());
        let hub = Self { address: addresses[0].clone(), state: Arc::default() };
        for listener in [registry, cdn] {
            let state = hub.state.clone();
            let addresses = addresses.clone();
            std::thread::spawn(move || {
                listener.incoming().flatten().for_each(|client| serve(client, &state, &addresses))
            });
        }
        hub
    }

    /// Publishes an image that runs `/hello`, and returns the digest of its index. `name` is `REPOSITORY:TAG`.
    pub fn publish(&self, name: &str, architecture: &str, layers: &[&[u8]]) -> String {
        let (repository, tag) = name.split_once(':').unwrap();
        let files = &mut self.state.lock().unwrap().files;
        // Stores content under its digest, and returns the descriptor that refers to it.
        let mut store = |kind: &str, media_type: &str, content: Vec<u8>| {
            let descriptor = json!({"mediaType": media_type, "digest": digest(&content), "size": content.len()});
            files.insert(format!("/v2/{repository}/{kind}/{}", digest(&content)), content);
            descriptor
        };

        let diff_ids: Vec<String> = layers.iter().map(|layer| digest(layer)).collect();
        let layers: Vec<Value> = layers
            .iter()
            .map(|layer| store("blobs", "application/vnd.oci.image.layer.v1.tar+gzip", gzip(layer)))
            .collect();

        let config = json!({"architecture": architecture, "os": "linux", "config": {"Cmd": ["/hello"]},
            "rootfs": {"type": "layers", "diff_ids": diff_ids}});
        let config_descriptor = store("blobs", "application/vnd.oci.image.config.v1+json", config.to_string().into());
        let manifest = json!({"schemaVersion": 2, "config": config_descriptor, "layers": layers});
        let mut manifest_descriptor =
            store("manifests", "application/vnd.oci.image.manifest.v1+json", manifest.to_string().into());
        manifest_descriptor["platform"] = json!({"architecture": architecture, "os": "linux"});

        // The index can be fetched both by digest and by tag.
        let index = json!({"schemaVersion": 2, "manifests": [manifest_descriptor]}).to_string().into_bytes();
        store("manifests", "", index.clone());
        files.insert(format!("/v2/{repository}/manifests/{tag}"), index.clone());
        digest(&index)
    }

    /// Starts or ends a fault.
    pub fn set_fault(&self, fault: Option<Fault>) {
        self.state.lock().unwrap().fault = fault;
    }

    /// Returns and forgets the requests so far, each as `METHOD PATH`. A response of 401 or 307 adds nothing but a
    /// further request, so such requests are listed by their status.
    pub fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().unwrap().requests)
    }
}

/// Answers and records one request to the registry or its CDN.
fn serve(mut client: TcpStream, state: &Mutex<State>, [registry, cdn]: &[String; 2]) {
    let head: Vec<String> =
        BufReader::new(&client).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let Some(request_line) = head.first() else { return };
    let words: Vec<&str> = request_line.split(' ').collect();
    let [method, target, ..] = words[..] else { return };
    let authorization = head.iter().find_map(|line| line.strip_prefix("authorization: "));
    let path = target.split('?').next().unwrap();
    let is_cdn = client.local_addr().unwrap().to_string() == *cdn;

    let mut state = state.lock().unwrap();
    if state.fault == Some(Fault::Down) {
        return;
    }

    let Response { status, header, mut body } = if is_cdn && authorization.is_some() {
        Response::new(400, "the CDN got credentials")
    } else if is_cdn && let Some(blob) = state.files.get(path) {
        Response::new(200, blob.clone())
    } else if path == "/token" {
        issue_token(authorization)
    } else {
        challenge(path, authorization, registry).unwrap_or_else(|| look_up(&state, path, cdn))
    };

    // The client repeats a request after a challenge or a redirect, so record only the status of those.
    state.requests.push(if [401, 307].contains(&status) { status.to_string() } else { format!("{method} {path}") });

    let announced_length = body.len();
    damage_layer(&mut body, state.fault);
    drop(state);

    let _ = write!(
        client,
        "HTTP/1.1 {status} Status\r\n{header}Content-Length: {announced_length}\r\nConnection: close\r\n\r\n"
    );
    let _ = client.write_all(if method == "HEAD" { &[] } else { &body });
}

/// Applies the fault to a response's body if that is a gzipped layer.
fn damage_layer(body: &mut Vec<u8>, fault: Option<Fault>) {
    let is_gzipped_layer = body.starts_with(&[0x1f, 0x8b]);
    let middle = body.len() / 2;
    match fault {
        Some(Fault::Corrupt) if is_gzipped_layer => body[middle] ^= 1,
        Some(Fault::Cut) if is_gzipped_layer => body.truncate(middle),
        _ => {}
    }
}

fn issue_token(authorization: Option<&str>) -> Response {
    match authorization {
        None => Response::new(200, r#"{"token": "anyone"}"#),
        Some(ANN) => Response::new(200, r#"{"token": "ann"}"#),
        Some(_) => Response::new(401, r#"{"details": "incorrect username or password"}"#),
    }
}

/// Returns a response that asks for a token, or `None` if the request's token allows it to read `path`.
fn challenge(path: &str, authorization: Option<&str>, registry: &str) -> Option<Response> {
    let is_public = path == "/v2/" || path.starts_with("/v2/library/");
    let error = match authorization {
        Some(token) if is_public || token == "Bearer ann" => return None,
        Some(_) => ",error=\"insufficient_scope\"",
        None => "",
    };
    let value = format!("Bearer realm=\"http://{registry}/token\",service=\"hub\"{error}");
    Some(Response::new(401, "").with_header("WWW-Authenticate", &value))
}

/// Answers an authorized request to the registry.
fn look_up(state: &State, path: &str, cdn: &str) -> Response {
    let error = |code: &str, message: &str| json!({"errors": [{"code": code, "message": message}]}).to_string();
    if path == "/v2/" {
        return Response::new(200, "");
    }
    if state.fault == Some(Fault::RateLimit) {
        let body = error("TOOMANYREQUESTS", "You have reached your pull rate limit");
        return Response::new(429, body).with_header("Retry-After", "21600");
    }
    if state.fault == Some(Fault::Overloaded) {
        return Response::new(503, "");
    }

    match state.files.get(path) {
        None => Response::new(404, error("MANIFEST_UNKNOWN", "manifest unknown")),
        Some(_) if path.contains("/blobs/") => {
            Response::new(307, "").with_header("Location", &format!("http://{cdn}{path}?signed=1"))
        }
        Some(manifest) => Response::new(200, manifest.clone()).with_header("Docker-Content-Digest", &digest(manifest)),
    }
}

struct Response {
    status: u16,
    /// One header line with its line ending, or nothing.
    header: String,
    body: Vec<u8>,
}

impl Response {
    fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Self { status, header: String::new(), body: body.into() }
    }

    fn with_header(self, name: &str, value: &str) -> Self {
        Self { header: format!("{name}: {value}\r\n"), ..self }
    }
}

fn gzip(layer: &[u8]) -> Vec<u8> {
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::none());
    packed.write_all(layer).unwrap();
    packed.finish().unwrap()
}
