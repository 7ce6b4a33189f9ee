//! Reads the teacher's own certificate.

use std::path::Path;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use lab_runner::error::CliError;

/// The maximum size of a PEM file.
const MAX_BYTES: u64 = 1 << 20;

/// Returns the configuration for a chain of certificates and its private key, both in PEM format.
pub fn read(certificate: &Path, key: &Path) -> Result<Arc<ServerConfig>, CliError> {
    let expected =
        |path: &Path, what: &str| CliError::usage(format!("{}: expected {what} in PEM format", path.display()));
    let chain = CertificateDer::pem_slice_iter(&read_file(certificate)?).collect::<Result<Vec<_>, _>>();
    let chain = chain.ok().filter(|chain| !chain.is_empty()).ok_or_else(|| expected(certificate, "a certificate"))?;
    let private = PrivateKeyDer::from_pem_slice(&read_file(key)?);
    let private = private.map_err(|_| expected(key, "a private key without a passphrase"))?;

    let builder = ServerConfig::builder_with_provider(Arc::new(tls_provider::provider()));
    let builder = builder.with_safe_default_protocol_versions().map_err(CliError::other)?.with_no_client_auth();
    let mismatch =
        |error| CliError::caused_by(format!("{} doesn't go with {}", key.display(), certificate.display()), error);
    builder.with_single_cert(chain, private).map(Arc::new).map_err(mismatch)
}

fn read_file(path: &Path) -> Result<Vec<u8>, CliError> {
    let mut bytes = Vec::new();
    let read =
        std::fs::File::open(path).and_then(|file| std::io::copy(&mut std::io::Read::take(file, MAX_BYTES), &mut bytes));
    read.map_err(|error| CliError::caused_by(format!("cannot read {}", path.display()), error))?;
    Ok(bytes)
}
