//! Verifies a registry's certificate.
//!
//! Go, and so Docker, accepts a server's certificate that is itself in the trust store, whoever issued it and even if it's
//! a CA's. `openssl req -x509` creates such certificates, and WebPKI's rules alone would reject them.

use std::sync::Arc;

use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, Error, RootCertStore};
use x509_parser::certificate::X509Certificate;

/// The trusted certificates.
pub(crate) struct TrustStore {
    certificates: Vec<CertificateDer<'static>>,
    anchors: RootCertStore,
}

impl TrustStore {
    /// Reads PEM bundles, skipping whatever isn't a certificate.
    pub fn new(bundles: &[Vec<u8>]) -> Self {
        let certificates: Vec<_> =
            bundles.iter().flat_map(|pem| CertificateDer::pem_slice_iter(pem)).flatten().collect();
        let mut anchors = RootCertStore::empty();
        anchors.add_parsable_certificates(certificates.iter().cloned());
        Self { certificates, anchors }
    }

    pub fn is_empty(&self) -> bool {
        self.anchors.is_empty()
    }

    pub fn into_config(self) -> Result<ClientConfig, Error> {
        let provider = Arc::new(tls_provider::provider());
        let verifier = known_server::judged_by(provider.clone(), move |certificate, intermediates, name, _, now| {
            self.verify_issuer(certificate, intermediates, now)?;
            verify_server_name(&ParsedCertificate::try_from(certificate)?, name)
        });

        let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        Ok(builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
    }

    fn verify_issuer(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).map_err(|_| CertificateError::BadEncoding)?;
        if self.certificates.iter().any(|trusted| trusted[..] == der[..]) {
            return Ok(check_usable(&certificate, now)?);
        }
        // WebPKI would complain that this is a CA's certificate, when all that it lacks is trust.
        if certificate.is_ca() && certificate.issuer() == certificate.subject() {
            return Err(CertificateError::UnknownIssuer.into());
        }

        let algorithms = tls_provider::provider().signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(der)?,
            &self.anchors,
            intermediates,
            now,
            algorithms,
        )
    }
}

/// Checks the dates and the purpose of a certificate that needs no issuer.
fn check_usable(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let now = now.as_secs().cast_signed();
    if now < certificate.validity().not_before.timestamp() {
        return Err(CertificateError::NotValidYet);
    }
    if now > certificate.validity().not_after.timestamp() {
        return Err(CertificateError::Expired);
    }

    match certificate.extended_key_usage().map_err(|_| CertificateError::BadEncoding)? {
        Some(usage) if !usage.value.server_auth && !usage.value.any => Err(CertificateError::InvalidPurpose),
        _ => Ok(()),
    }
}
