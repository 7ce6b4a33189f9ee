//! User-supplied root CAs: parsing, validation and cross-signing.
//!
//! The error messages are those of SwarmKit (`ca/certificates.go`) and the libraries it uses.

use rcgen::{CertificateParams, KeyPair, PublicKeyData, SigningKey};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use swarm_types::{ClusterId, GivenRoot, NodeId, NodeRole, SecretString, Timestamp};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::der::{BIT_STRING, OCTET_STRING, SEQUENCE, element, elements};
use super::issue::ROOT_EXPIRY;
use super::tls::pem_certificate;
use super::{CaError, NewKey, Root, check_issued, issue_node_certificate, pem, read_request};

/// The minimum remaining lifetime of a root certificate, in seconds.
const MIN_EXPIRY: i64 = 365 * 24 * 3600;

/// The maximum size of a certificate or key in bytes, as in SwarmKit.
const MAX_SIZE: usize = 256 << 10;

const NO_CERTIFICATE: &str = r#"invalid root certificates: {"code":1003,"message":"Failed to parse certificate"}"#;

/// Parses and validates a root certificate and its key. The key may be empty if an external CA holds it. Errors never
/// include key material.
pub fn read_root(given: &GivenRoot, now: Timestamp) -> Result<Root, String> {
    if given.certificate.len().max(given.key.0.len()) > MAX_SIZE {
        return Err("the root certificate and its key must each be at most 256 KiB".into());
    }
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(given.certificate.as_bytes()).collect();
    let found = found.map_err(|_| NO_CERTIFICATE)?;
    let [first, extra @ ..] = found.as_slice() else { return Err(NO_CERTIFICATE.into()) };
    let first = check(first, now)?;
    for certificate in extra {
        check(certificate, now)?;
    }
    let key = match given.key.0.trim() {
        "" => SecretString::default(),
        text => read_key(text, first.public_key().raw)?,
    };
    if !extra.is_empty() {
        return Err("the desired CA certificate cannot contain multiple certificates".into());
    }
    if first.validity().not_after.timestamp() < seconds(now) + MIN_EXPIRY {
        return Err("CA certificate expires too soon".into());
    }
    let root = Root { certificate: pem("CERTIFICATE", &found[0]), key };
    if !root.key.0.is_empty() {
        // Issue a trial certificate to check that nodes would accept certificates from this root CA. For example, they
        // would reject a certificate whose issuer name is encoded differently from the root certificate's subject.
        let (new, node) = (NewKey::create().map_err(text)?, NodeId::from_bits(1));
        let (request, _) = read_request(&new.request).map_err(text)?;
        let cluster = ClusterId::from_bits(1);
        let trial = issue_node_certificate(&root, request, cluster, node, NodeRole::Worker, now, ROOT_EXPIRY);
        let accepted = trial.and_then(|trial| check_issued(&trial, &root.certificate, now));
        accepted.map_err(|error| format!("nodes would not accept certificates signed by this root: {error}"))?;
    }
    Ok(root)
}

/// Converts a timestamp to seconds since the Unix epoch.
fn seconds(now: Timestamp) -> i64 {
    now.as_nanos() / 1_000_000_000
}

fn text(error: CaError) -> String {
    error.to_string()
}

/// Checks that a certificate is a currently valid, self-signed CA certificate.
fn check(der: &[u8], now: Timestamp) -> Result<X509Certificate<'_>, String> {
    let invalid = |reason: String| format!("error while validating Root CA Certificate: x509: {reason}");
    let (_, certificate) = X509Certificate::from_der(der).map_err(|_| NO_CERTIFICATE)?;
    let (from, until) = (certificate.validity().not_before.timestamp(), certificate.validity().not_after.timestamp());
    let time =
        |secs: i64| jiff::Timestamp::from_second(secs).map_or_else(|_| secs.to_string(), |time| time.to_string());
    let expired = |relation: &str, limit: i64| {
        let now = time(seconds(now));
        invalid(format!(
            "certificate has expired or is not yet valid: current time {now} is {relation} {}",
            time(limit)
        ))
    };
    if seconds(now) < from {
        return Err(expired("before", from));
    }
    if seconds(now) > until {
        return Err(expired("after", until));
    }
    if !certificate.is_ca() {
        return Err("certificate not a CA".into());
    }
    if certificate.subject().as_raw() != certificate.issuer().as_raw() || certificate.verify_signature(None).is_err() {
        return Err(invalid("certificate signed by unknown authority".into()));
    }
    Ok(certificate)
}

/// Converts a PKCS #1, SEC 1 or PKCS #8 private key to PKCS #8 PEM, and checks that it matches the DER public key
/// `public`.
fn read_key(text: &str, public: &[u8]) -> Result<SecretString, String> {
    const UNREADABLE: &str = r#"malformed private key: {"code":2003,"message":"Failed to parse private key"}"#;
    const UNSUPPORTED: &str = "unknown or unsupported certificate public key algorithm";
    let key = PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| UNREADABLE)?;
    // PKCS #8 starts with a version and an algorithm identifier, which can be copied from the certificate.
    let algorithm = elements(public).and_then(|parts| parts.first().copied()).ok_or(UNSUPPORTED)?;
    let wrapped = |key: &[u8]| element(SEQUENCE, &[&[2, 1, 0], algorithm, &element(OCTET_STRING, &[key])]);
    let pkcs8 = match &key {
        PrivateKeyDer::Pkcs8(key) => key.secret_pkcs8_der().to_vec(),
        PrivateKeyDer::Sec1(key) => wrapped(key.secret_sec1_der()),
        PrivateKeyDer::Pkcs1(key) => wrapped(key.secret_pkcs1_der()),
        _ => return Err(UNREADABLE.into()),
    };
    // A PKCS #1 or SEC 1 key was converted above using the certificate's algorithm identifier. If the result doesn't
    // parse, the key's algorithm differs from the certificate's.
    let mismatch = "certificate key mismatch";
    let is_wrapped = !matches!(key, PrivateKeyDer::Pkcs8(_));
    let key = KeyPair::try_from(pkcs8.as_slice()).map_err(|_| if is_wrapped { mismatch } else { UNREADABLE })?;
    match key.subject_public_key_info() == public {
        true => Ok(SecretString(key.serialize_pem())),
        false => Err(mismatch.into()),
    }
}

impl Root {
    /// Checks that `cross_signed` is a copy of this root certificate, signed by the `older` root CA. With such a copy,
    /// nodes that trust the older CA also trust this CA.
    pub fn is_signed_as(&self, cross_signed: &str, older: &str, now: Timestamp) -> Result<(), CaError> {
        let failed = CaError::new("check the cross-signed root certificate");
        let (root, found, older) =
            (pem_certificate(&self.certificate)?, pem_certificate(cross_signed)?, pem_certificate(older)?);
        let read = |der| X509Certificate::from_der(der).map(|(_, read)| read).map_err(|error| failed(&error));
        let (root, found, older) = (read(&root)?, read(&found)?, read(&older)?);
        let validity = found.validity();
        let valid = (validity.not_before.timestamp()..=validity.not_after.timestamp()).contains(&seconds(now));
        match () {
            () if found.subject().as_raw() != root.subject().as_raw() => {
                Err(failed(&"its subject differs from the new root's"))
            }
            () if found.public_key().raw != root.public_key().raw => {
                Err(failed(&"its public key differs from the new root's"))
            }
            () if !found.is_ca() => Err(failed(&"it is not a CA certificate")),
            () if !valid => Err(failed(&"it has expired or is not yet valid")),
            () if found.issuer().as_raw() != older.subject().as_raw() => {
                Err(failed(&"it was not issued by the current root"))
            }
            () => found.verify_signature(Some(older.public_key())).map_err(|error| failed(&error)),
        }
    }

    /// Re-signs the certificate `other` with this root CA as its issuer, leaving all other fields unchanged.
    pub fn re_sign(&self, other: &str) -> Result<String, CaError> {
        let failed = CaError::new("re-sign a certificate");
        let broken = || failed(&"malformed DER");
        let key = KeyPair::from_pem(&self.key.0).map_err(|error| failed(&error))?;
        let (root, other) = (pem_certificate(&self.certificate)?, pem_certificate(other)?);
        let (_, root) = X509Certificate::from_der(&root).map_err(|error| failed(&error))?;
        // Sign a throwaway certificate to get the encoded signature algorithm for this key.
        let sample = CertificateParams::default().self_signed(&key).map_err(|error| failed(&error))?;
        let sample = elements(sample.der()).ok_or_else(broken)?;
        let algorithm = *sample.get(1).ok_or_else(broken)?;
        let parts = elements(&other).ok_or_else(broken)?;
        // The certificate's first fields are the version, serial number, signature algorithm and issuer.
        let mut body =
            parts.first().and_then(|body| elements(body)).filter(|body| body.len() > 6).ok_or_else(broken)?;
        (body[2], body[3]) = (algorithm, root.subject().as_raw());
        let body = element(SEQUENCE, &body);
        let signature = key.sign(&body).map_err(|error| failed(&error))?;
        Ok(pem("CERTIFICATE", &element(SEQUENCE, &[&body, algorithm, &element(BIT_STRING, &[&[0], &signature])])))
    }

    /// The former name of [`Self::re_sign`].
    #[deprecated(since = "0.2.0", note = "renamed to `re_sign`")]
    pub fn sign_anew(&self, other: &str) -> Result<String, CaError> {
        self.re_sign(other)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::clock::now;

    const YEAR: i64 = 365 * 24 * 3600 * 1_000_000_000;

    fn root_created(years_ago: i64) -> Root {
        Root::create(Timestamp::from_nanos(now().as_nanos() - years_ago * YEAR)).unwrap()
    }

    fn read(certificate: &str, key: &SecretString) -> Result<Root, String> {
        read_root(&GivenRoot { certificate: certificate.to_owned(), key: key.clone() }, now())
    }

    #[test]
    fn a_root_that_nodes_could_not_trust_is_refused_with_the_reason() {
        let root = root_created(0);
        let intermediate = root_created(0).re_sign(&root.certificate).unwrap();
        let new = NewKey::create().unwrap();
        let (request, _) = read_request(&new.request).unwrap();
        let (cluster, node) = (ClusterId::from_bits(1), NodeId::from_bits(1));
        let leaf = issue_node_certificate(&root, request, cluster, node, NodeRole::Worker, now(), ROOT_EXPIRY).unwrap();
        for (certificate, key, fragment) in [
            (
                root_created(21).certificate.as_str(),
                &root.key,
                "x509: certificate has expired or is not yet valid: current time",
            ),
            (&root_created(-1).certificate, &root.key, " is before "),
            (&intermediate, &root.key, "x509: certificate signed by unknown authority"),
            (&leaf, &new.key, "certificate not a CA"),
            ("no certificate", &root.key, "invalid root certificates: "),
            (&root.certificate, &SecretString("no key".into()), "malformed private key: "),
            (&root.certificate, &new.key, "certificate key mismatch"),
        ] {
            let refused = read(certificate, key).unwrap_err();
            assert!(refused.contains(fragment), "{refused} instead of {fragment}");
        }
        let late = Root::create(Timestamp::from_nanos(now().as_nanos() - 19 * YEAR - YEAR / 2)).unwrap();
        assert_eq!(read(&late.certificate, &late.key).unwrap_err(), "CA certificate expires too soon");
        assert_eq!(read(&root.certificate, &root.key).unwrap(), root);
    }

    /// `openssl ecparam -genkey` and CFSSL write keys in SEC 1 format.
    #[test]
    fn a_sec1_key_is_converted() {
        let root = root_created(0);
        let key = PrivateKeyDer::from_pem_slice(root.key.0.as_bytes()).unwrap();
        let inner = elements(key.secret_der()).unwrap()[2];
        // Skip the tag and length of the octet string.
        let old = pem("EC PRIVATE KEY", &inner[inner.len() - usize::from(inner[1])..]);
        let old = "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n".to_owned() + &old;
        let read = read(&root.certificate, &SecretString(old)).unwrap();
        let public = |root: &Root| KeyPair::from_pem(&root.key.0).unwrap().subject_public_key_info();
        assert_eq!(public(&read), public(&root));
    }
}
