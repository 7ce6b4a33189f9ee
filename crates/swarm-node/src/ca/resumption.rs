//! TLS session resumption, which spares two nodes that have met before all of a handshake's signatures.
//!
//! A resumed handshake reuses the certificates that an earlier one verified, so it must only succeed if verifying them
//! again would:
//!
//! - Tickets and their keys exist only in the memory of one [`Credentials`](super::Credentials). A new certificate or
//!   root CA on either side leads to a full handshake.
//! - No session is resumed after its peer's certificate has expired ([`FirstExpiry`]).
//! - Removed and demoted nodes are refused per request, whichever handshake came before.
//!
//! Every connection still has its own key exchange, and there is no early data that could be replayed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rustls::client::{
    ClientSessionMemoryCache, ClientSessionStore, Resumption, TicketRequest, Tls12ClientSessionValue,
    Tls13ClientSessionValue,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ProducesTickets;
use rustls::{ClientConfig, NamedGroup, ServerConfig};
use x509_parser::prelude::{FromDer, X509Certificate};

/// The number of tickets per handshake. Each is used once, so the second allows for concurrent or failed connections.
const TICKETS: u8 = 2;

/// The number of tickets that a client keeps: eight each for seven managers, the most that Docker recommends.
const MAX_TICKETS: usize = 56;

/// Enables resumption. The verifiers of both configurations must report every chain that they accept to `expiry`.
pub(super) fn enable(
    client: &mut ClientConfig,
    server: &mut ServerConfig,
    expiry: Arc<FirstExpiry>,
) -> Result<(), rustls::Error> {
    let tickets = UntilExpiry { inner: ClientSessionMemoryCache::new(MAX_TICKETS), expiry: expiry.clone() };
    client.resumption = Resumption::store(Arc::new(tickets));
    client.send_ticket_request = Some(TicketRequest { new_session_count: TICKETS, resumption_count: TICKETS });
    // This makes `transport::dial` name each manager by its address, which keeps their tickets apart.
    client.enable_sni = false;

    // The session is encrypted into its ticket, so a manager's memory doesn't grow with the number of nodes.
    server.ticketer = Arc::new(UntilExpiry { inner: rustls::crypto::ring::Ticketer::new()?, expiry });
    server.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});

    // Send tickets only on request. Release 0.3.0 closes a log stream without reading, so a ticket would reset the
    // connection and cut off the log.
    server.send_tls13_tickets = 0;
    server.max_tls13_tickets = TICKETS.into();
    Ok(())
}

/// When the first of the accepted certificates expires, in Unix seconds. From then on, all handshakes are full ones,
/// until the node renews its own certificate.
#[derive(Debug)]
pub(super) struct FirstExpiry(AtomicU64);

impl Default for FirstExpiry {
    fn default() -> Self {
        Self(AtomicU64::new(u64::MAX))
    }
}

impl FirstExpiry {
    /// Records a chain that a verifier has accepted.
    pub fn record(&self, end_entity: &CertificateDer<'_>, intermediates: &[CertificateDer<'_>]) {
        for der in intermediates.iter().chain([end_entity]) {
            let seconds = X509Certificate::from_der(der).map_or(0, |(_, x509)| x509.validity().not_after.timestamp());
            self.0.fetch_min(u64::try_from(seconds).unwrap_or(0), Ordering::SeqCst);
        }
    }

    fn has_passed(&self) -> bool {
        UnixTime::now().as_secs() >= self.0.load(Ordering::SeqCst)
    }
}

/// A client's or server's tickets, which stop working at `expiry`.
#[derive(Debug)]
struct UntilExpiry<T> {
    inner: T,
    expiry: Arc<FirstExpiry>,
}

impl ProducesTickets for UntilExpiry<Arc<dyn ProducesTickets>> {
    fn decrypt(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        self.inner.decrypt(ticket).filter(|_| !self.expiry.has_passed())
    }

    fn encrypt(&self, session: &[u8]) -> Option<Vec<u8>> {
        self.inner.encrypt(session)
    }

    fn enabled(&self) -> bool {
        true
    }

    fn lifetime(&self) -> u32 {
        self.inner.lifetime()
    }
}

impl ClientSessionStore for UntilExpiry<ClientSessionMemoryCache> {
    fn take_tls13_ticket(&self, server: &ServerName<'static>) -> Option<Tls13ClientSessionValue> {
        self.inner.take_tls13_ticket(server).filter(|_| !self.expiry.has_passed())
    }

    fn insert_tls13_ticket(&self, server: ServerName<'static>, ticket: Tls13ClientSessionValue) {
        self.inner.insert_tls13_ticket(server, ticket);
    }

    // All nodes prefer the same key exchange, and none uses TLS 1.2.
    fn set_kx_hint(&self, _: ServerName<'static>, _: NamedGroup) {}

    fn kx_hint(&self, _: &ServerName<'_>) -> Option<NamedGroup> {
        None
    }

    fn set_tls12_session(&self, _: ServerName<'static>, _: Tls12ClientSessionValue) {}

    fn tls12_session(&self, _: &ServerName<'_>) -> Option<Tls12ClientSessionValue> {
        None
    }

    fn remove_tls12_session(&self, _: &ServerName<'static>) {}
}
