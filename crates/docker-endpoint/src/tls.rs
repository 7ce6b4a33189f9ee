//! TLS connections to engines. Public root CAs are not trusted, because an engine's certificate comes from a private CA
//! that the engine's operator runs.

use std::error::Error;
use std::io;
use std::sync::Arc;

use rustls::client::{VerifierBuilderError, WebPkiServerVerifier};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, InvalidDnsNameError, PrivateKeyDer, ServerName};
use rustls::{CertificateError, ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The contents of `ca.pem`, `cert.pem` and `key.pem`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Files {
    pub authority: Option<Vec<u8>>,
    pub certificate: Option<Vec<u8>>,
    pub key: Option<Vec<u8>>,
}

/// TLS files that can't be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfigError {
    #[error("ca.pem seems invalid")]
    InvalidAuthority,
    #[error("ca.pem is missing, so the engine's certificate cannot be verified")]
    MissingAuthority,
    #[error("cert.pem: {error}")]
    CertificatePem {
        #[source]
        error: pem::Error,
    },
    #[error("key.pem: {error}")]
    KeyPem {
        #[source]
        error: pem::Error,
    },
    #[error("tls: private key does not match public key")]
    KeyMismatch,
    #[error("cert.pem: {error}")]
    Certificate {
        #[source]
        error: rustls::Error,
    },
    #[error(transparent)]
    Protocol(#[from] rustls::Error),
    #[error(transparent)]
    Verifier(#[from] VerifierBuilderError),
}

/// Builds the client TLS configuration. With `verify`, the server's certificate must be signed by the given CA.
pub(crate) fn config(files: &Files, verify: bool) -> Result<Arc<ClientConfig>, ConfigError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(
        CertificateDer::pem_slice_iter(files.authority.as_deref().unwrap_or_default()).flatten(),
    );
    if roots.is_empty() && files.authority.is_some() {
        return Err(ConfigError::InvalidAuthority);
    }
    if roots.is_empty() && verify {
        return Err(ConfigError::MissingAuthority);
    }

    let provider = Arc::new(tls_provider::provider());
    let builder = ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions()?;
    let builder = if verify {
        let verifier = WebPkiServerVerifier::builder_with_provider(roots.into(), provider).build();
        builder.with_webpki_verifier(verifier?)
    } else {
        // The user turned off verification, so accept any server certificate.
        builder.dangerous().with_custom_certificate_verifier(known_server::anyone(provider))
    };

    let (Some(certificate), Some(key)) = (&files.certificate, &files.key) else {
        return Ok(Arc::new(builder.with_no_client_auth()));
    };
    let chain = CertificateDer::pem_slice_iter(certificate).collect::<Result<Vec<_>, _>>();
    let chain = chain.map_err(|error| ConfigError::CertificatePem { error })?;
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|error| ConfigError::KeyPem { error })?;
    let config = builder.with_client_auth_cert(chain, key).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => ConfigError::KeyMismatch,
        error => ConfigError::Certificate { error },
    })?;
    Ok(Arc::new(config))
}

/// A TLS connection that couldn't be established.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    #[error("tls: {host}: {error}")]
    ServerName {
        host: String,
        #[source]
        error: InvalidDnsNameError,
    },
    #[error("{}", reason(.0))]
    Io(#[source] io::Error),
}

/// Performs the TLS handshake with the server at `address` (`HOST:PORT`).
pub(crate) async fn handshake(
    socket: TcpStream,
    address: &str,
    config: &Arc<ClientConfig>,
) -> Result<TlsStream<TcpStream>, HandshakeError> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned())
        .map_err(|error| HandshakeError::ServerName { host: host.to_owned(), error })?;
    TlsConnector::from(config.clone()).connect(name, socket).await.map_err(HandshakeError::Io)
}

/// Describes a connection error, using Docker's wording for TLS errors.
///
/// If an engine rejects the client certificate, the error appears only after the first request, not during the
/// handshake.
pub fn reason(error: &(dyn Error + 'static)) -> String {
    let unverified = "tls: failed to verify certificate: x509:";
    match find_tls_error(error) {
        Some(rustls::Error::InvalidMessage(_)) => "tls: first record does not look like a TLS handshake".into(),
        // `BadSignature` means that the server's certificate was signed by another CA, which has the same name as the
        // trusted CA but a different key.
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature)) => {
            format!("{unverified} certificate signed by unknown authority")
        }
        Some(rustls::Error::InvalidCertificate(error)) => format!("{unverified} {error}"),
        Some(rustls::Error::AlertReceived(alert)) => format!(
            "the server probably has client authentication (--tlsverify) enabled; check your TLS client certification \
             settings: remote error: tls: {alert:?}"
        ),
        Some(error) => format!("tls: {error}"),
        None => error.source().map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}")),
    }
}

fn find_tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    if let Some(found) = error.downcast_ref() {
        return Some(found);
    }
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(inner) => find_tls_error(inner),
        None => find_tls_error(error.source()?),
    }
}
