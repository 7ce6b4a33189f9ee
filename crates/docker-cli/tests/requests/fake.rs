//! A fake engine that records each request and answers it from a table of canned responses.

use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::{Arc, Mutex};

/// The newest API version that the Docker 28.2 CLI supports. The fake engine reports this version, so that this crate's
/// CLI and the Docker CLI negotiate the same API version.
pub const API: &str = "1.50";

/// The table of canned responses.
#[derive(Clone)]
pub struct Engine(Arc<serde_json::Map<String, Value>>);

/// The requests that a client has sent.
#[derive(Clone, Default)]
pub struct Requests(Arc<Mutex<Sent>>);

#[derive(Default)]
struct Sent {
    requests: Vec<Value>,
    /// The name of the active set of canned responses. For example, if this is `worker`, the table entry `@worker GET
    /// /x` is used instead of the entry `GET /x`.
    variant: String,
}

impl Requests {
    /// Returns and clears the recorded requests. `variant` selects the set of canned responses for the next command.
    pub fn take(&self, variant: &str) -> Vec<Value> {
        let Ok(mut sent) = self.0.lock() else { return Vec::new() };
        sent.variant = variant.to_owned();
        std::mem::take(&mut sent.requests)
    }
}

impl Engine {
    /// Parses a table such as `{"GET /networks/x": {"body": ...}, "POST /y": {"status": 500, "body": {"message":
    /// ...}}}`.
    pub fn new(table: &str) -> Result<Self, String> {
        match serde_json::from_str(table) {
            Ok(Value::Object(table)) => Ok(Self(Arc::new(table))),
            other => Err(format!("engine.json: {other:?}")),
        }
    }

    /// Returns a copy with a different response for `request`.
    pub fn with(&self, request: &str, body: Value) -> Self {
        let mut table = (*self.0).clone();
        table.insert(request.to_owned(), json!({ "body": body }));
        Self(Arc::new(table))
    }

    /// Records a request and returns the response status and body. `target` includes the version prefix and the query.
    pub fn answer(&self, requests: &Requests, method: &str, target: &str, body: Option<Value>) -> (u16, Value) {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let path = decode_path(path);
        if path == "/_ping" {
            return (200, json!("OK"));
        }
        // This test doesn't compare how or when clients wait for a container.
        if path.ends_with("/wait") {
            return (200, json!({ "StatusCode": 0 }));
        }
        // This test doesn't compare digest lookups.
        if path.starts_with("/distribution/") {
            return (404, json!({ "message": "no registry" }));
        }

        let mut request = json!({ "request": format!("{method} {path}") });
        let query = normalize_query(query);
        if !query.is_empty() {
            request["query"] = json!(query);
        }
        if let Some(body) = body {
            request["body"] = body;
        }

        // The canned responses of the active variant have a prefix, as in `@worker GET /info`.
        let variant_prefix = match requests.0.lock() {
            Ok(mut sent) => {
                sent.requests.push(request);
                format!("@{} ", sent.variant)
            }
            Err(_) => String::new(),
        };

        match self.canned_response(&variant_prefix, method, &path) {
            Some(answer) => (answer["status"].as_u64().unwrap_or(200) as u16, answer["body"].clone()),
            None => (404, json!({ "message": format!("{path} not found") })),
        }
    }

    /// Looks for the variant's entry, then the general one, then one that ends with `/*`.
    fn canned_response(&self, variant: &str, method: &str, path: &str) -> Option<&Value> {
        let for_variant = self.0.get(&format!("{variant}{method} {path}"));
        for_variant.or_else(|| self.0.get(&format!("{method} {path}"))).or_else(|| {
            let (parent, _) = path.rsplit_once('/')?;
            self.0.get(&format!("{method} {parent}/*"))
        })
    }

    /// Serves requests on a Unix socket from background threads until the process exits.
    pub fn listen(&self, socket: &std::path::Path, requests: &Requests) -> Result<(), String> {
        let listener = UnixListener::bind(socket).map_err(|e| e.to_string())?;
        let engine = self.clone();
        let requests = requests.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let engine = engine.clone();
                let requests = requests.clone();
                std::thread::spawn(move || engine.serve(stream, &requests));
            }
        });
        Ok(())
    }

    fn serve(&self, stream: UnixStream, requests: &Requests) -> Option<()> {
        let mut reader = BufReader::new(stream.try_clone().ok()?);
        let mut stream = stream;
        loop {
            let mut line = String::new();
            if reader.read_line(&mut line).ok()? == 0 {
                return None;
            }
            let mut words = line.split_whitespace();
            let method = words.next()?.to_owned();
            let target = words.next()?.to_owned();
            let body = read_body(&mut reader)?;

            let (status, answer) = self.answer(requests, &method, &target, serde_json::from_slice(&body).ok());
            let text = match (method.as_str(), status) {
                ("HEAD", _) | (_, 204) => String::new(),
                _ => answer.to_string(),
            };
            write!(
                stream,
                "HTTP/1.1 {status} Answer\r\nApi-Version: {API}\r\nOstype: linux\r\nSwarm: active/manager\r\n\
                 Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{text}",
                text.len()
            )
            .ok()?;
        }
    }
}

/// Strips the version prefix from a path, and decodes the rest.
fn decode_path(path: &str) -> String {
    let path = path.trim_prefix(&format!("/v{API}"));
    let path = docker_api::query::Query::parse(&format!("x={}", path.replace('+', "%2B").replace('&', "%26")));
    path.ok().and_then(|query| query.get("x").map(str::to_owned)).unwrap_or_default()
}

fn normalize_query(query: &str) -> String {
    let query = docker_api::query::Query::parse(query).unwrap_or_default();
    let mut pairs: Vec<&str> = Vec::new();
    let text = query.encode();
    // The engine treats false and empty parameters as absent, so drop them.
    pairs.extend(text.split('&').filter(|pair| !pair.ends_with("=false") && !pair.ends_with('=')));
    pairs.sort_unstable();
    pairs.join("&").replace("=true", "=1")
}

/// Reads a request's headers, and returns its body.
fn read_body(reader: &mut impl BufRead) -> Option<Vec<u8>> {
    let mut length = 0;
    loop {
        let mut header = String::new();
        reader.read_line(&mut header).ok()?;
        let (name, value) = header.split_once(':').unwrap_or((header.trim(), ""));
        match name.to_lowercase().as_str() {
            "" => break,
            "content-length" => length = value.trim().parse().ok()?,
            "transfer-encoding" => panic!("the fake engine does not support chunked request bodies"),
            _ => {}
        }
    }

    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    Some(body)
}
