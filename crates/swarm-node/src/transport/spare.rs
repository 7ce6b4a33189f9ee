//! Keeps an idle connection to the leader for the next read-only request, because a TLS handshake costs far more than
//! such a request.
//!
//! Only read-only requests may use the connection. If the connection turns out to be dead, the request may or may not
//! have arrived, and only a read is safe to retry.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rustls::ClientConfig;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::Connection;
use super::wire::{Answer, Request};

/// How long to wait for a response before falling back to a new connection.
const TIMEOUT: Duration = Duration::from_secs(2);

/// A pool of at most one idle connection, shared by all clones.
#[derive(Debug, Clone, Default)]
pub struct Spare(Arc<Mutex<Option<IdleConnection>>>);

#[derive(Debug)]
struct IdleConnection {
    addr: String,
    /// The TLS configuration that the connection was opened with, including the client certificate.
    config: Arc<ClientConfig>,
    connection: Connection,
}

impl Spare {
    /// Stores an idle connection that was opened to `addr` with `config`.
    pub fn keep(&self, addr: &str, config: &Arc<ClientConfig>, connection: Connection) {
        let idle = IdleConnection { addr: addr.to_owned(), config: config.clone(), connection };
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(idle);
    }

    /// Sends a read-only request over the idle connection, if there is one for `addr` and `config`.
    ///
    /// Returns `None` if there is no such connection or the request fails. The caller should then open a new
    /// connection, which reveals any real error.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        addr: &str,
        config: &Arc<ClientConfig>,
        read: Request,
        hops: u8,
    ) -> Option<Answer<T>> {
        let idle = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        let mut connection = idle.filter(|idle| idle.addr == addr && Arc::ptr_eq(&idle.config, config))?.connection;
        let Ok(Ok(answer)) = timeout(TIMEOUT, connection.ask(read, hops)).await else { return None };
        self.keep(addr, config, connection);
        Some(answer)
    }
}
