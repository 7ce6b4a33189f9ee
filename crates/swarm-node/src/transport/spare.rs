//! A connection to the leader that is kept for the next read: a handshake costs many times what a read does.
//!
//! Only reads may use it. Whether a request arrived on a connection that turns out to be dead nobody knows, and only a read
//! can be asked again without harm.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rustls::ClientConfig;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::Connection;
use super::wire::{Answer, Request};

/// After so long without an answer a new connection is the better try.
const PATIENCE: Duration = Duration::from_secs(2);

/// Holds one connection at most; clones share it.
#[derive(Debug, Clone, Default)]
pub struct Spare(Arc<Mutex<Option<Kept>>>);

#[derive(Debug)]
struct Kept {
    addr: String,
    /// With the certificate that was presented.
    config: Arc<ClientConfig>,
    connection: Connection,
}

impl Spare {
    /// Keeps a connection that was dialed so, and whose request is answered.
    pub fn keep(&self, addr: &str, config: &Arc<ClientConfig>, connection: Connection) {
        let kept = Kept { addr: addr.to_owned(), config: config.clone(), connection };
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(kept);
    }

    /// Asks over the connection, if there is one that was dialed so. `None` without an answer: the caller then dials, and
    /// learns what is wrong.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        addr: &str,
        config: &Arc<ClientConfig>,
        read: Request,
        hops: u8,
    ) -> Option<Answer<T>> {
        let kept = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        let mut connection = kept.filter(|kept| kept.addr == addr && Arc::ptr_eq(&kept.config, config))?.connection;
        let Ok(Ok(answer)) = timeout(PATIENCE, connection.ask(read, hops)).await else { return None };
        self.keep(addr, config, connection);
        Some(answer)
    }
}
