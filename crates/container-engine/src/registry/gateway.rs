//! The protocol between a lab's node, which has no route out, and the image gateway, which pulls on its behalf.
//!
//! A node sends one [`Request`] per connection to a Unix socket. The gateway sends any number of progress messages and then
//! one final [`Response`]. Each is a line of JSON.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;

use container_runtime::{Error, Kind, Result};
use registry_client::Login;
use serde::{Deserialize, Serialize};
use swarm_types::Cidr;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use super::{Failure, Progress};

/// Where a node finds the gateway.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Gateway {
    /// The gateway's socket. If nothing listens there, the node has only its own images and the lab's registries.
    pub socket: PathBuf,
    /// The mount point of the gateway's [shared layers](container_runtime::image::SharedLayers). If it is missing or
    /// empty, the node requests copies.
    pub layers: PathBuf,
    /// The lab's network. The node connects to registries on it directly.
    pub lab_network: Cidr,
}

/// A node's request.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// Asks for an image's documents.
    Describe {
        /// The image's name.
        image: String,
        /// The credentials for its registry.
        login: Option<Login>,
    },
    /// Asks for an image's documents, once all its layers are in the cache. They stay there at least until the node closes
    /// the connection.
    Pull {
        /// The image's name.
        image: String,
        /// The credentials for its registry.
        login: Option<Login>,
    },
    /// Asks for the uncompressed archive of one layer of a pulled image. It follows [`Response::Done`].
    Layer {
        /// The image's name, with its digest.
        image: String,
        /// The layer's diff ID.
        diff_id: String,
    },
    /// Asks whether a registry accepts these credentials.
    Login {
        /// The registry's name.
        registry: String,
        /// The credentials.
        login: Login,
    },
}

/// A message from the gateway.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    /// A progress message in Docker's format.
    Progress(serde_json::Value),
    /// The request succeeded. Holds the [documents](super::Description::documents), if it asked for any.
    Done(Vec<String>),
    /// The request failed.
    Failed(Failure),
}

impl Gateway {
    /// Returns whether a registry is on this node or on the lab's network.
    pub(super) async fn is_in_lab(&self, registry: &str) -> bool {
        let has_port = registry.rsplit(']').next().is_some_and(|end| end.contains(':'));
        let name = if has_port { registry.to_owned() } else { format!("{registry}:443") };
        let mut addresses = tokio::net::lookup_host(name).await.into_iter().flatten();
        addresses.any(|address| match address.ip() {
            std::net::IpAddr::V4(v4) => v4.is_loopback() || self.lab_network.contains(v4),
            std::net::IpAddr::V6(v6) => v6.is_loopback(),
        })
    }

    /// Sends a request and relays its progress. Returns the documents and the open connection, or `None` if the lab has no
    /// gateway.
    pub(super) async fn ask(
        &self,
        request: &Request,
        progress: &Progress,
    ) -> Option<std::result::Result<(Vec<String>, impl Send + use<>), Failure>> {
        let mut socket = UnixStream::connect(&self.socket).await.ok()?;
        let exchange = async {
            socket.write_all(&encode(request)).await.map_err(broken)?;
            let mut lines = tokio::io::BufReader::new(socket).lines();
            loop {
                match decode(&lines.next_line().await.map_err(broken)?.unwrap_or_default())? {
                    Response::Progress(line) => progress.line(line).await,
                    Response::Done(documents) => return Ok((documents, lines)),
                    Response::Failed(failure) => return Err(failure),
                }
            }
        };
        Some(exchange.await)
    }

    /// Opens the archive of a layer. This function and the reader block.
    pub(super) fn layer(&self, image: String, diff_id: String) -> Result<impl BufRead + use<>> {
        let mut socket = std::os::unix::net::UnixStream::connect(&self.socket).map_err(broken)?;
        socket.write_all(&encode(&Request::Layer { image, diff_id })).map_err(broken)?;
        let mut reader = BufReader::new(socket);
        let mut line = String::new();
        reader.read_line(&mut line).map_err(broken)?;
        match decode(&line)? {
            Response::Failed(failure) => Err(failure.error),
            _ => Ok(reader),
        }
    }
}

/// Encodes a request or a response as a line.
pub fn encode(message: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(message).unwrap_or_default();
    line.push(b'\n');
    line
}

fn decode(line: &str) -> Result<Response> {
    serde_json::from_str(line).map_err(|_| broken("it closed the connection"))
}

fn broken(why: impl std::fmt::Display) -> Error {
    Error::new(Kind::Internal, format!("the lab's image gateway failed: {why}; try again"))
}
