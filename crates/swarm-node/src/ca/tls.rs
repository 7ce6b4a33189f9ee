//! TLS configurations of nodes, and of a joiner that has no certificate yet.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use sha2::{Digest, Sha256};
use swarm_types::{NodeTlsInfo, SecretString, Timestamp};

use super::early::{self, Early};
use super::peer::subject_and_key;
use super::{CaError, CertificateFacts};

/// A node's certificate with its key and the root that it trusts, ready for TLS.
#[derive(Debug, Clone)]
pub struct Credentials {
    /// The node's certificate in PEM, perhaps followed by that of its issuer, signed by a former root.
    pub certificate: String,
    /// What it says.
    pub facts: CertificateFacts,
    /// For connections from here: presents the certificate, trusts the root.
    pub client: Arc<ClientConfig>,
    /// For connections to here: a client's certificate is checked if it presents one.
    pub server: Arc<ServerConfig>,
    /// What the node reports of itself.
    pub tls_info: NodeTlsInfo,
}

impl Credentials {
    /// Checks that key, certificate and root belong together, and makes the configurations.
    pub fn new(root: &str, certificate: &str, key: &SecretString) -> Result<Self, CaError> {
        let failed = CaError::new("set up TLS with the node's certificate");
        let root_der = pem_certificate(root)?;
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificate.as_bytes()).collect();
        let mut chain = chain.map_err(|error| failed(&error))?;
        let own = chain.first().ok_or_else(|| failed(&"there is none"))?;
        let facts = CertificateFacts::read(own)?;
        let (subject, public_key) = subject_and_key(chain.get(1).unwrap_or(&root_der))?;
        let private = || PrivateKeyDer::from_pem_slice(key.0.as_bytes()).map_err(|error| failed(&error));
        let mut trusted = roots(root)?;
        // The root that signed this certificate, and that a former one vouches for, is good too: while this node was away, it may have
        // taken the former one's place, and a third may be about to take its own.
        if let Some(issuer) = chain.get(1) {
            trusted.add(issuer.clone()).map_err(|error| failed(&error))?;
        }
        let roots = Arc::new(trusted);
        let provider = provider();
        let client = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| failed(&error))?
            .dangerous()
            .with_custom_certificate_verifier(servers(roots.clone())?)
            .with_client_auth_cert(chain.clone(), private()?)
            .map_err(|error| failed(&error))?;
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider.clone())
            .allow_unauthenticated()
            .build()
            .map_err(|error| failed(&error))?;
        chain.push(root_der);
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| failed(&error))?
            .with_client_cert_verifier(Arc::new(Early(verifier)))
            .with_single_cert(chain, private()?)
            .map_err(|error| failed(&error))?;
        // Sessions are not resumed: a resumed one would not see that its certificate was revoked meanwhile.
        server.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        let mut client = client;
        client.resumption = rustls::client::Resumption::disabled();
        let tls_info = NodeTlsInfo {
            trust_root: root.to_owned(),
            cert_issuer_subject: subject,
            cert_issuer_public_key: public_key,
        };
        let certificate = certificate.to_owned();
        Ok(Self { certificate, facts, client: Arc::new(client), server: Arc::new(server), tls_info })
    }
}

impl Credentials {
    /// For connections to a certificate authority outside the swarm, which has a certificate of one of these roots.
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

/// Checks a node's certificate (in PEM, perhaps with that of its issuer beside it) as the nodes will that trust this root.
pub fn check_issued(certificate: &str, root: &str, now: Timestamp) -> Result<CertificateFacts, CaError> {
    let failed = CaError::new("check the node's certificate");
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificate.as_bytes()).collect();
    let chain = chain.map_err(|error| failed(&error))?;
    let [own, others @ ..] = chain.as_slice() else { return Err(failed(&"there is none")) };
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots(root)?), provider());
    let verifier = verifier.build().map_err(|error| failed(&error))?;
    let since_epoch = Duration::from_nanos(u64::try_from(now.as_nanos()).unwrap_or(0));
    let accepted = verifier.verify_client_cert(own, others, UnixTime::since_unix_epoch(since_epoch));
    accepted.map_err(|error| failed(&error))?;
    CertificateFacts::read(own)
}

/// For a joiner: without a root (to fetch it, whoever answers), or trusting one that the token's digest vouches for.
pub fn joiner_config(root: Option<&str>) -> Result<Arc<ClientConfig>, CaError> {
    let failed = CaError::new("set up TLS");
    let provider = provider();
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| failed(&error))?;
    let config = match root {
        Some(root) => builder.dangerous().with_custom_certificate_verifier(servers(Arc::new(roots(root)?))?),
        // the root's digest is then compared with the token's
        None => builder.dangerous().with_custom_certificate_verifier(known_server::anyone(provider)),
    };
    let mut config = config.with_no_client_auth();
    config.resumption = rustls::client::Resumption::disabled();
    Ok(Arc::new(config))
}

/// SHA-256 of a root certificate given in PEM.
pub fn root_digest(root: &str) -> Result<[u8; 32], CaError> {
    Ok(Sha256::digest(pem_certificate(root)?).into())
}

/// The public key of a root certificate given in PEM, in DER.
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

/// Checks whom a node connects to.
fn servers(roots: Arc<RootCertStore>) -> Result<Arc<dyn ServerCertVerifier>, CaError> {
    let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider()).build();
    Ok(early::servers(provider(), verifier.map_err(|error| CaError::new("set up TLS")(&error))?))
}

fn provider() -> Arc<CryptoProvider> {
    let mut provider = rustls::crypto::ring::default_provider();
    provider.signature_verification_algorithms.all = super::verified::algorithms();
    // As Go's TLS does: where the processor has no instructions for AES, as in the book's pages, ChaCha20 is several times as fast.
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
