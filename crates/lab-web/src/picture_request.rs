//! The messages that a page's picture sends to the server.

use serde::{Deserialize, Serialize};

/// A message from the picture.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(tag = "action", rename_all = "lowercase")]
pub enum PictureRequest {
    /// Sends `GET /` through the cluster. The result appears on the board as `picture:request`.
    Send {
        /// The node where the request enters, or where its client runs.
        node: String,
        /// The client and the destination.
        route: Route,
    },
    /// Forgets the requests so far.
    Clear,
}

/// Where a request comes from and goes to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Route {
    /// To a published port of the node.
    Published { port: u16 },
    /// From a task of the service `from` to port 80 of the service `to`, by name.
    Internal { from: String, to: String },
}
