//! TLS configurations for nodes, and for joining nodes that have no certificate yet.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};
use sha2::{Digest, Sha256};
use swarm_manager::ca::token_digest;
use swarm_types::{NodeTlsInfo, SecretString, Timestamp};

use super::early::{self, IgnoreNotBefore};
use super::peer::subject_and_key;
use super::resumption::{self, FirstExpiry};
use super::{CaError, CertificateFacts};

/// A node's TLS credentials: its certificate, its key and the root CA certificate that it trusts.
#[derive(Debug, Clone)]
pub struct Credentials {
    /// The node's certificate in PEM format. It may be followed by the issuer's certificate, cross-signed by the
    /// previous root CA.
    pub certificate: String,
    /// The parsed contents of the certificate.
    pub facts: CertificateFacts,
    /// The configuration for outgoing connections.
    pub client: Arc<ClientConfig>,
    /// The configuration for incoming connections. Client certificates are optional, but verified if present.
    pub server: Arc<ServerConfig>,
    /// The TLS information that the node reports to the managers.
    pub tls_info: NodeTlsInfo,
}

impl Credentials {
    /// Builds the TLS configurations. `certificate` is a PEM chain: the node's certificate, optionally followed by its
    /// cross-signed issuer. Fails if the key doesn't match the certificate.
    pub fn new(root: &str, certificate: &str, key: &SecretString) -> Result<Self, CaError> {
        let failed = CaError::new("set up TLS with the node's certificate");
        let root_der = pem_certificate(root)?;
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificate.as_bytes()).collect();
        let chain = chain.map_err(|error| failed(&error))?;
        let end_entity = chain.first().ok_or_else(|| failed(&"no certificate found"))?;
        let facts = CertificateFacts::read(end_entity)?;
        let cross_signed_issuer = chain.get(1);
        let issuer_der = cross_signed_issuer.unwrap_or(&root_der);
        let (issuer_subject, issuer_public_key) = subject_and_key(issuer_der)?;

        let mut trusted = roots(root)?;
        // If the chain includes a cross-signed root CA as the issuer of this node's certificate, trust that CA too.
        // While this node was offline, the swarm may have finished rotating to that CA and even started another
        // rotation.
        if let Some(issuer) = cross_signed_issuer {
            trusted.add(issuer.clone()).map_err(|error| failed(&error))?;
        }
        let (client, server) = mutual_tls(Arc::new(trusted), chain, root_der, key)?;

        let tls_info = NodeTlsInfo {
            trust_root: root.to_owned(),
            cert_issuer_subject: issuer_subject,
            cert_issuer_public_key: issuer_public_key,
        };
        let certificate = certificate.to_owned();
        Ok(Self { certificate, facts, client: Arc::new(client), server: Arc::new(server), tls_info })
    }

    /// Returns a TLS client configuration for connecting to an external CA. The CA's server certificate must chain to
    /// one of the `trusted` root certificates.
    pub fn for_authority(&self, trusted: &[&str]) -> Result<Arc<ClientConfig>, CaError> {
        let failed = CaError::new("set up TLS");
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| failed(&error))?
            .with_root_certificates(roots(&trusted.concat())?)
            .with_client_cert_resolver(self.client.client_auth_cert_resolver.clone());
        Ok(Arc::new(config))
    }
}

/// Verifies a node's certificate chain (in PEM format) against the root CA certificate `root`, with the same checks
/// that other nodes make.
pub fn check_issued(certificate: &str, root: &str, now: Timestamp) -> Result<CertificateFacts, CaError> {
    let failed = CaError::new("check the node's certificate");
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificate.as_bytes()).collect();
    let chain = chain.map_err(|error| failed(&error))?;
    let [end_entity, intermediates @ ..] = chain.as_slice() else { return Err(failed(&"no certificate found")) };

    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots(root)?), provider());
    let verifier = verifier.build().map_err(|error| failed(&error))?;
    let since_epoch = Duration::from_nanos(u64::try_from(now.as_nanos()).unwrap_or(0));
    let accepted = verifier.verify_client_cert(end_entity, intermediates, UnixTime::since_unix_epoch(since_epoch));
    accepted.map_err(|error| failed(&error))?;
    CertificateFacts::read(end_entity)
}

/// Returns a client configuration for a joining node.
///
/// If `root` is `None`, the configuration accepts any server and must only be used to fetch the root CA certificate.
/// Otherwise it trusts `root`, which the caller must have verified against the join token.
pub fn joiner_config(root: Option<&str>) -> Result<Arc<ClientConfig>, CaError> {
    anonymous_config(match root {
        Some(root) => servers(Arc::new(roots(root)?), Arc::default())?,
        // Skipping verification is safe here, because the caller checks the fetched root CA certificate against the
        // digest in the join token.
        None => known_server::anyone(provider()),
    })
}

/// Returns a client configuration for one connection of a joining node. It trusts only the root CA certificate with the
/// join token's `digest`, which managers present at the end of their chain.
///
/// The handshake sets `found` to that certificate in PEM format, or to `None` if the server has another root CA.
pub(crate) fn pinned_config(
    digest: String,
    found: Arc<OnceLock<Option<String>>>,
) -> Result<Arc<ClientConfig>, CaError> {
    anonymous_config(known_server::judged_by(provider(), move |end_entity, intermediates, name, ocsp, now| {
        let root = intermediates.last().filter(|der| token_digest(Sha256::digest(der).into()) == digest);
        let root = found.get_or_init(|| root.map(|der| pem("CERTIFICATE", der)));
        let root = root.as_ref().ok_or(CertificateError::UnknownIssuer)?;

        // Anyone can present the root CA certificate, so the server's own must still be verified against it.
        let verifier = roots(root).and_then(|roots| servers(Arc::new(roots), Arc::default()));
        let verifier = verifier.map_err(|error| rustls::Error::General(error.to_string()))?;
        verifier.verify_server_cert(end_entity, intermediates, name, ocsp, now).map(drop)
    }))
}

fn anonymous_config(verifier: Arc<dyn ServerCertVerifier>) -> Result<Arc<ClientConfig>, CaError> {
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| CaError::new("set up TLS")(&error))?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.resumption = rustls::client::Resumption::disabled();
    Ok(Arc::new(config))
}

/// Returns the SHA-256 digest of a PEM root certificate.
pub fn root_digest(root: &str) -> Result<[u8; 32], CaError> {
    Ok(Sha256::digest(pem_certificate(root)?).into())
}

/// Returns the DER public key of a PEM root certificate.
pub(super) fn root_public_key(root: &str) -> Result<Vec<u8>, CaError> {
    Ok(subject_and_key(&pem_certificate(root)?)?.1)
}

pub(super) fn pem_certificate(pem: &str) -> Result<CertificateDer<'static>, CaError> {
    let failed = CaError::new("read a certificate");
    CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|error| failed(&error))
}

fn roots(pem: &str) -> Result<RootCertStore, CaError> {
    let failed = CaError::new("read the swarm's root certificate");
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let certificate = certificate.map_err(|error| failed(&error))?;
        roots.add(certificate).map_err(|error| failed(&error))?;
    }
    Ok(roots)
}

/// Returns the verifier for server certificates.
fn servers(roots: Arc<RootCertStore>, expiry: Arc<FirstExpiry>) -> Result<Arc<dyn ServerCertVerifier>, CaError> {
    let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider()).build();
    Ok(early::servers(provider(), verifier.map_err(|error| CaError::new("set up TLS")(&error))?, expiry))
}

fn provider() -> Arc<CryptoProvider> {
    let mut provider = tls_provider::provider();
    provider.signature_verification_algorithms.all = super::verified::algorithms();
    // On CPUs without AES instructions, ChaCha20 is several times faster than AES, so prefer it there, as Go's TLS
    // does. One such CPU is the emulated one on which the online book runs labs in the browser.
    if !has_aes() {
        provider
            .cipher_suites
            .sort_by_key(|suite| suite.suite() != rustls::CipherSuite::TLS13_CHACHA20_POLY1305_SHA256);
    }
    Arc::new(provider)
}

fn has_aes() -> bool {
    #[cfg(any(target_arch = "x86", target_arch = "x86_64"))]
    return std::arch::is_x86_feature_detected!("aes");
    #[cfg(not(any(target_arch = "x86", target_arch = "x86_64")))]
    true
}

/// Builds both sides of a node's TLS. Each presents `chain` and trusts `roots`. The server also presents `root_der`.
fn mutual_tls(
    roots: Arc<RootCertStore>,
    chain: Vec<CertificateDer<'static>>,
    root_der: CertificateDer<'static>,
    key: &SecretString,
) -> Result<(ClientConfig, ServerConfig), CaError> {
    let failed = CaError::new("set up TLS with the node's certificate");
    let provider = provider();

    // Load the key only once, because that costs as much as a signature.
    let key = PrivateKeyDer::from_pem_slice(key.0.as_bytes()).map_err(|error| failed(&error))?;
    let as_client = CertifiedKey::from_der(chain, key, &provider).map_err(|error| failed(&error))?;
    let mut as_server = as_client.clone();
    as_server.cert.push(root_der);

    let expiry = Arc::<FirstExpiry>::default();
    let mut client = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| failed(&error))?
        .dangerous()
        .with_custom_certificate_verifier(servers(roots.clone(), expiry.clone())?)
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(as_client)));

    // The server accepts clients without a certificate, because a joining node doesn't have one yet.
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider.clone())
        .allow_unauthenticated()
        .build()
        .map_err(|error| failed(&error))?;
    let mut server = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| failed(&error))?
        .with_client_cert_verifier(Arc::new(IgnoreNotBefore { inner: verifier, expiry: expiry.clone() }))
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(as_server)));

    resumption::enable(&mut client, &mut server, expiry).map_err(|error| failed(&error))?;
    Ok((client, server))
}

/// Encodes DER as PEM.
pub(super) fn pem(label: &str, der: &[u8]) -> String {
    let mut text = format!("-----BEGIN {label}-----\n");
    let mut rest = STANDARD.encode(der);
    while !rest.is_empty() {
        let next = rest.split_off(rest.len().min(64));
        text += &rest;
        text.push('\n');
        rest = next;
    }
    text + &format!("-----END {label}-----\n")
}
