//! How a class and its students know each other: TLS with a certificate that the class has made for itself, and that its code
//! vouches for. No authority, no name and no clock are asked: a school's network has none that could be trusted.
//!
//! The code has to be short, so what it holds of the certificate is the beginning of a digest that is slow to compute. Somebody
//! who wants to play the teacher needs a key of their own with the same 60 bits, at 2^16 steps for each that they try.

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

/// Rounds of the digest, of two hashes each.
const ROUNDS: NonZeroU32 = NonZeroU32::new(1 << 15).unwrap();
const SALT: &[u8] = b"swarmlab class 1";

/// A class's certificate and its key, in PEM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    certificate: String,
    key: String,
}

impl Identity {
    /// A new one.
    pub fn create() -> Result<Self, rcgen::Error> {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::new(vec!["class.swarmlab.internal".to_owned()])?;
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, "a class of swarmlab");
        Ok(Self { certificate: params.self_signed(&key)?.pem(), key: key.serialize_pem() })
    }

    /// What the class's code holds of it.
    pub fn digest(&self) -> Result<[u8; 8], rustls::Error> {
        Ok(digest(&self.certificate()?))
    }

    /// For the class's side of connections.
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
    rustls::Error::General(format!("the class's certificate cannot be read: {error}"))
}

fn digest(certificate: &CertificateDer<'_>) -> [u8; 8] {
    let mut digest = [0; 8];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ROUNDS, SALT, certificate, &mut digest);
    digest
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// For a student's side: takes the certificate that the code vouches for, and no other.
pub fn client(code: Code) -> Result<Arc<ClientConfig>, rustls::Error> {
    let provider = provider();
    // the one that was found to be right: its digest need not be computed again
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
