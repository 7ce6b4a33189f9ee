//! Certificate verifiers that ignore the start of the validity period.
//!
//! Clocks can jump back by hours, for example when a laptop corrects its time zone offset a few minutes after booting.
//! With the usual check, which Docker's nodes make, all nodes on that laptop would reject each other's certificates as
//! not yet valid until the clock caught up. Skipping the check is safe, because a swarm never issues a certificate for
//! future use. Expiry is still enforced.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::MANAGER_NAME;
use super::resumption::FirstExpiry;

/// Wraps a client certificate verifier so that it accepts certificates that aren't valid yet.
#[derive(Debug)]
pub(super) struct IgnoreNotBefore {
    pub inner: Arc<dyn ClientCertVerifier>,
    pub expiry: Arc<FirstExpiry>,
}

/// Returns the later of `now` and the latest `notBefore` time in the chain.
fn not_before(end_entity: &CertificateDer<'_>, intermediates: &[CertificateDer<'_>], now: UnixTime) -> UnixTime {
    let start_times = intermediates.iter().chain([end_entity]).filter_map(|der| {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        u64::try_from(certificate.validity().not_before.timestamp()).ok()
    });
    start_times.map(|seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds))).fold(now, UnixTime::max)
}

/// Wraps a server certificate verifier so that it accepts certificates that aren't valid yet.
/// A server that is named by its address must be a manager.
pub(super) fn servers(
    provider: Arc<CryptoProvider>,
    inner: Arc<WebPkiServerVerifier>,
    expiry: Arc<FirstExpiry>,
) -> Arc<dyn ServerCertVerifier> {
    known_server::judged_by(provider, move |end_entity, intermediates, name, ocsp, now| {
        let manager = ServerName::try_from(MANAGER_NAME).map_err(|_| Error::UnsupportedNameType)?;
        let name = if matches!(name, ServerName::IpAddress(_)) { &manager } else { name };
        inner.verify_server_cert(end_entity, intermediates, name, ocsp, not_before(end_entity, intermediates, now))?;
        expiry.record(end_entity, intermediates);
        Ok(())
    })
}

impl ClientCertVerifier for IgnoreNotBefore {
    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let now = not_before(end_entity, intermediates, now);
        let verified = self.inner.verify_client_cert(end_entity, intermediates, now)?;
        self.expiry.record(end_entity, intermediates);
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
