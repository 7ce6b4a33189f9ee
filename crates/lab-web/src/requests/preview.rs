//! Fetches from a published port for the online book, whose browser has no connection to the lab's network.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Bytes;
use hyper::{Request, header};
use serde_json::{Value, json};

use super::error::{RequestError, Result};
use crate::ports::{self, PortError};
use crate::state::AppState;
use lab_runner::error::CliError;

/// Sends a GET request to a port on `node`, or through the routing mesh.
pub fn fetch(app: &Arc<AppState>, port: u16, node: Option<&str>, path: &str) -> Result<Value> {
    let request = Request::get(path).header(header::HOST, format!("localhost:{port}")).body(Empty::<Bytes>::new());
    let request = request.map_err(CliError::other)?;

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(RequestError::Spawn)?;
    runtime.block_on(async {
        let (head, body) = ports::send(app, port, node, request).await?.into_parts();
        let body = tokio::time::timeout(ports::TIMEOUT, Limited::new(body, ports::MAX_PREVIEW_MIB << 20).collect());
        let Ok(Ok(body)) = body.await else { return Err(PortError::Incomplete(port).into()) };

        let [kind, location] =
            [header::CONTENT_TYPE, header::LOCATION].map(|name| head.headers.get(name)?.to_str().ok());
        let base64 = BASE64_STANDARD.encode(body.to_bytes());
        Ok(json!({ "status": head.status.as_u16(), "type": kind, "location": location, "base64": base64 }))
    })
}
