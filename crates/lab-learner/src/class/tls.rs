//! TLS between the class server and its students, with a self-signed certificate that is pinned by the class code.
//! Verification uses no CA, host name or clock, because none of them can be trusted on a school network.
//!
//! The code has to be short, so it contains only the first 60 bits of a deliberately slow digest of the certificate. To
//! impersonate the teacher, an attacker has to find a key that matches those bits, at a cost of 2^16 hashes per
//! attempt.

use std::num::NonZeroU32;
use std::sync::{Arc, OnceLock};

use classroom::room::code::Code;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};
use ring::pbkdf2;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{CertificateError, ClientConfig, ServerConfig};
use serde::{Deserialize, Serialize};

/// The number of PBKDF2 iterations. Each iteration computes two hashes.
const ROUNDS: NonZeroU32 = NonZeroU32::new(1 << 15).unwrap();
const SALT: &[u8] = b"swarmlab class 1";

/// The class server's certificate and private key, in PEM format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    certificate: String,
    key: String,
}

impl Identity {
    /// Generates a key and a self-signed certificate.
    pub fn create() -> Result<Self, rcgen::Error> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let mut params = CertificateParams::new(vec!["class.swarmlab.internal".to_owned()])?;
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, "a class of swarmlab");
        Ok(Self { certificate: params.self_signed(&key)?.pem(), key: key.serialize_pem() })
    }

    /// Returns the certificate digest from which the class code is derived.
    pub fn digest(&self) -> Result<[u8; 8], rustls::Error> {
        Ok(digest(&self.certificate()?))
    }

    /// Returns the TLS configuration for the class server.
    pub fn server(&self) -> Result<Arc<ServerConfig>, rustls::Error> {
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes()).map_err(unreadable)?;
        let config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_no_client_auth()
            .with_single_cert(vec![self.certificate()?], key)?;
        Ok(Arc::new(config))
    }

    fn certificate(&self) -> Result<CertificateDer<'static>, rustls::Error> {
        CertificateDer::from_pem_slice(self.certificate.as_bytes()).map_err(unreadable)
    }
}

fn unreadable(error: impl std::fmt::Display) -> rustls::Error {
    rustls::Error::General(format!("can't read the class certificate: {error}"))
}

fn digest(certificate: &CertificateDer<'_>) -> [u8; 8] {
    let mut digest = [0; 8];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ROUNDS, SALT, certificate, &mut digest);
    digest
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(tls_provider::provider())
}

/// Returns a client configuration that accepts only the certificate pinned by `code`.
pub fn client(code: Code) -> Result<Arc<ClientConfig>, rustls::Error> {
    let provider = provider();

    // Cache the verified certificate, because the digest is slow to compute.
    let known: OnceLock<Vec<u8>> = OnceLock::new();
    let verifier = known_server::by_certificate(provider.clone(), move |certificate| {
        if known.get().is_some_and(|known| known == certificate.as_ref()) {
            return Ok(());
        }
        if !code.vouches(digest(certificate)) {
            return Err(CertificateError::ApplicationVerificationFailure.into());
        }
        let _ = known.set(certificate.to_vec());
        Ok(())
    });

    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.enable_sni = false;
    Ok(Arc::new(config))
}
