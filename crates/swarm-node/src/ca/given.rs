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

/// The prefix of the errors from Go's certificate validation.
const INVALID: &str = "error while validating Root CA Certificate: x509";
const OUT_OF_DATE: &str = "certificate has expired or is not yet valid";

/// Why a user's root CA can't be used. Errors about the key have no cause, because it might quote the key.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RootError {
    #[error("the root certificate and its key must each be at most 256 KiB")]
    TooLarge,
    #[error(r#"invalid root certificates: {{"code":1003,"message":"Failed to parse certificate"}}"#)]
    NoCertificate,
    #[error("the desired CA certificate cannot contain multiple certificates")]
    SeveralCertificates,
    #[error("certificate not a CA")]
    NotCa,
    #[error("{INVALID}: certificate signed by unknown authority")]
    NotSelfSigned,

    #[error("{INVALID}: {OUT_OF_DATE}: current time {} is before {}", date(*now), date(*from))]
    NotYetValid { now: i64, from: i64 },
    #[error("{INVALID}: {OUT_OF_DATE}: current time {} is after {}", date(*now), date(*until))]
    Expired { now: i64, until: i64 },
    #[error("CA certificate expires too soon")]
    ExpiresSoon,

    #[error(r#"malformed private key: {{"code":2003,"message":"Failed to parse private key"}}"#)]
    MalformedKey,
    #[error("unknown or unsupported certificate public key algorithm")]
    UnsupportedAlgorithm,
    #[error("certificate key mismatch")]
    KeyMismatch,

    #[error("nodes would not accept certificates signed by this root: {0}")]
    NotAccepted(#[source] CaError),
    #[error(transparent)]
    Crypto(#[from] CaError),
}

/// Parses and validates a root certificate and its key. The key may be empty if an external CA holds it. Errors never
/// include key material.
pub(crate) fn parse_root(given: &GivenRoot, now: Timestamp) -> Result<Root, RootError> {
    if given.certificate.len().max(given.key.0.len()) > MAX_SIZE {
        return Err(RootError::TooLarge);
    }

    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(given.certificate.as_bytes()).collect();
    let certificates = certificates.map_err(|_| RootError::NoCertificate)?;
    let [root_der, extra @ ..] = certificates.as_slice() else { return Err(RootError::NoCertificate) };
    let parsed = check(root_der, now)?;
    for certificate in extra {
        check(certificate, now)?;
    }

    let key = match given.key.0.trim() {
        "" => SecretString::default(),
        text => read_key(text, parsed.public_key().raw)?,
    };
    if !extra.is_empty() {
        return Err(RootError::SeveralCertificates);
    }
    if parsed.validity().not_after.timestamp() < seconds(now) + MIN_EXPIRY {
        return Err(RootError::ExpiresSoon);
    }

    let root = Root { certificate: pem("CERTIFICATE", root_der), key };
    if !root.key.0.is_empty() {
        try_issuing(&root, now)?;
    }
    Ok(root)
}

/// Issues a trial certificate to check that nodes would accept certificates from this root CA. For example, they would
/// reject a certificate whose issuer name is encoded differently from the root certificate's subject.
fn try_issuing(root: &Root, now: Timestamp) -> Result<(), RootError> {
    let (request, _) = read_request(&NewKey::create()?.request)?;
    let cluster = ClusterId::from_bits(1);
    let node = NodeId::from_bits(1);

    let trial = issue_node_certificate(root, request, cluster, node, NodeRole::Worker, now, ROOT_EXPIRY)
        .map_err(RootError::NotAccepted)?;
    check_issued(&trial, &root.certificate, now).map_err(RootError::NotAccepted)?;
    Ok(())
}

/// Converts a timestamp to seconds since the Unix epoch.
fn seconds(now: Timestamp) -> i64 {
    now.as_nanos() / 1_000_000_000
}

/// Formats seconds since the Unix epoch.
fn date(seconds: i64) -> String {
    jiff::Timestamp::from_second(seconds).map_or_else(|_| seconds.to_string(), |time| time.to_string())
}

/// Checks that a certificate is a currently valid, self-signed CA certificate.
fn check(der: &[u8], now: Timestamp) -> Result<X509Certificate<'_>, RootError> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|_| RootError::NoCertificate)?;

    let now = seconds(now);
    let from = certificate.validity().not_before.timestamp();
    let until = certificate.validity().not_after.timestamp();
    if now < from {
        return Err(RootError::NotYetValid { now, from });
    }
    if now > until {
        return Err(RootError::Expired { now, until });
    }

    if !certificate.is_ca() {
        return Err(RootError::NotCa);
    }
    if certificate.subject().as_raw() != certificate.issuer().as_raw() || certificate.verify_signature(None).is_err() {
        return Err(RootError::NotSelfSigned);
    }
    Ok(certificate)
}

/// Converts a PKCS #1, SEC 1 or PKCS #8 private key to PKCS #8 PEM, and checks that it matches the DER public key
/// `public`.
fn read_key(text: &str, public: &[u8]) -> Result<SecretString, RootError> {
    let key = PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| RootError::MalformedKey)?;

    // PKCS #8 is a DER sequence of a version, an algorithm identifier and the key. The identifier can be copied from
    // the public key, where it's the first element.
    let algorithm = elements(public).and_then(|parts| parts.first().copied()).ok_or(RootError::UnsupportedAlgorithm)?;
    let version_zero: &[u8] = &[2, 1, 0]; // INTEGER tag, length 1, value 0
    let to_pkcs8 = |key: &[u8]| element(SEQUENCE, &[version_zero, algorithm, &element(OCTET_STRING, &[key])]);
    let pkcs8 = match &key {
        PrivateKeyDer::Pkcs8(key) => key.secret_pkcs8_der().to_vec(),
        PrivateKeyDer::Sec1(key) => to_pkcs8(key.secret_sec1_der()),
        PrivateKeyDer::Pkcs1(key) => to_pkcs8(key.secret_pkcs1_der()),
        _ => return Err(RootError::MalformedKey),
    };

    // A PKCS #1 or SEC 1 key was converted above using the certificate's algorithm identifier. If the result doesn't
    // parse, the key's algorithm differs from the certificate's.
    let pair = KeyPair::try_from(pkcs8.as_slice()).map_err(|_| match key {
        PrivateKeyDer::Pkcs8(_) => RootError::MalformedKey,
        _ => RootError::KeyMismatch,
    })?;
    if pair.subject_public_key_info() != public {
        return Err(RootError::KeyMismatch);
    }
    Ok(SecretString(pair.serialize_pem()))
}

impl Root {
    /// Checks that `cross_signed` is a copy of this root certificate, signed by the `older` root CA. With such a copy,
    /// nodes that trust the older CA also trust this CA.
    pub fn is_signed_as(&self, cross_signed: &str, older: &str, now: Timestamp) -> Result<(), CaError> {
        let failed = CaError::new("check the cross-signed root certificate");
        let new_root_der = pem_certificate(&self.certificate)?;
        let copy_der = pem_certificate(cross_signed)?;
        let old_root_der = pem_certificate(older)?;
        let (_, new_root) = X509Certificate::from_der(&new_root_der).map_err(|error| failed(&error))?;
        let (_, copy) = X509Certificate::from_der(&copy_der).map_err(|error| failed(&error))?;
        let (_, old_root) = X509Certificate::from_der(&old_root_der).map_err(|error| failed(&error))?;

        if copy.subject().as_raw() != new_root.subject().as_raw() {
            return Err(failed(&"its subject differs from the new root's"));
        }
        if copy.public_key().raw != new_root.public_key().raw {
            return Err(failed(&"its public key differs from the new root's"));
        }
        if !copy.is_ca() {
            return Err(failed(&"it is not a CA certificate"));
        }

        let validity = copy.validity().not_before.timestamp()..=copy.validity().not_after.timestamp();
        if !validity.contains(&seconds(now)) {
            return Err(failed(&"it has expired or is not yet valid"));
        }

        if copy.issuer().as_raw() != old_root.subject().as_raw() {
            return Err(failed(&"it was not issued by the current root"));
        }
        copy.verify_signature(Some(old_root.public_key())).map_err(|error| failed(&error))
    }

    /// Re-signs the certificate `other` with this root CA as its issuer, leaving all other fields unchanged.
    pub fn re_sign(&self, other: &str) -> Result<String, CaError> {
        // A certificate is a DER sequence of a body, a signature algorithm and a signature. The body's fields start
        // with the version, serial number, signature algorithm and issuer.
        const ALGORITHM_FIELD: usize = 2;
        const ISSUER_FIELD: usize = 3;
        const MIN_FIELDS: usize = 7;

        let failed = CaError::new("re-sign a certificate");
        let malformed = || failed(&"malformed DER");
        let key = KeyPair::from_pem(&self.key.0).map_err(|error| failed(&error))?;
        let root_der = pem_certificate(&self.certificate)?;
        let other_der = pem_certificate(other)?;
        let (_, root) = X509Certificate::from_der(&root_der).map_err(|error| failed(&error))?;

        // Sign a throwaway certificate to get the encoded signature algorithm for this key.
        let sample = CertificateParams::default().self_signed(&key).map_err(|error| failed(&error))?;
        let sample_parts = elements(sample.der()).ok_or_else(malformed)?;
        let [_body, algorithm, ..] = sample_parts[..] else { return Err(malformed()) };

        let parts = elements(&other_der).ok_or_else(malformed)?;
        let old_body = *parts.first().ok_or_else(malformed)?;
        let mut fields = elements(old_body).filter(|fields| fields.len() >= MIN_FIELDS).ok_or_else(malformed)?;
        fields[ALGORITHM_FIELD] = algorithm;
        fields[ISSUER_FIELD] = root.subject().as_raw();
        let body = element(SEQUENCE, &fields);

        let signature = key.sign(&body).map_err(|error| failed(&error))?;
        // A DER bit string starts with its number of unused bits.
        let signature_field = element(BIT_STRING, &[&[0], &signature]);
        Ok(pem("CERTIFICATE", &element(SEQUENCE, &[&body, algorithm, &signature_field])))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::ca::read_root;
    use crate::clock::now;

    const YEAR: i64 = 365 * 24 * 3600 * 1_000_000_000;

    fn root_aged_years(years_ago: i64) -> Root {
        Root::create(Timestamp::from_nanos(now().as_nanos() - years_ago * YEAR)).unwrap()
    }

    fn read(certificate: &str, key: &SecretString) -> Result<Root, String> {
        read_root(&GivenRoot { certificate: certificate.to_owned(), key: key.clone() }, now())
    }

    #[test]
    fn a_root_that_nodes_could_not_trust_is_refused_with_the_reason() {
        let root = root_aged_years(0);
        let intermediate = root_aged_years(0).re_sign(&root.certificate).unwrap();
        let leaf_key = NewKey::create().unwrap();
        let (request, _) = read_request(&leaf_key.request).unwrap();
        let cluster = ClusterId::from_bits(1);
        let node = NodeId::from_bits(1);
        let leaf = issue_node_certificate(&root, request, cluster, node, NodeRole::Worker, now(), ROOT_EXPIRY).unwrap();

        // A root is valid for 20 years.
        let expired = root_aged_years(21);
        let not_yet_valid = root_aged_years(-1);
        for (certificate, key, fragment) in [
            (
                expired.certificate.as_str(),
                &root.key,
                "x509: certificate has expired or is not yet valid: current time",
            ),
            (&not_yet_valid.certificate, &root.key, " is before "),
            (&intermediate, &root.key, "x509: certificate signed by unknown authority"),
            (&leaf, &leaf_key.key, "certificate not a CA"),
            ("no certificate", &root.key, "invalid root certificates: "),
            (&root.certificate, &SecretString("no key".into()), "malformed private key: "),
            (&root.certificate, &leaf_key.key, "certificate key mismatch"),
        ] {
            let refused = read(certificate, key).unwrap_err();
            assert!(refused.contains(fragment), "{refused} instead of {fragment}");
        }

        let nearly_expired = Root::create(Timestamp::from_nanos(now().as_nanos() - 19 * YEAR - YEAR / 2)).unwrap();
        assert_eq!(
            read(&nearly_expired.certificate, &nearly_expired.key).unwrap_err(),
            "CA certificate expires too soon"
        );
        assert_eq!(read(&root.certificate, &root.key).unwrap(), root);
    }

    /// `openssl ecparam -genkey` and CFSSL write keys in SEC 1 format.
    #[test]
    fn a_sec1_key_is_converted() {
        let root = root_aged_years(0);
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
