//! Generates keys, root certificates and node certificates.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType, DnValue,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, SanType, SerialNumber,
};
use ring::rand::{SecureRandom, SystemRandom};
use rustls::pki_types::CertificateSigningRequestDer;
use sha2::{Digest, Sha256};
use swarm_types::{ClusterId, JoinTokens, NodeId, NodeRole, RootRotation, SecretString, Timestamp};

use super::peer::subject_and_key;
use super::tls::{pem_certificate, root_digest, root_public_key};
use super::{CaError, CertificateFacts, role_name};

/// The lifetime of a root certificate: 20 years, as in SwarmKit.
pub(super) const ROOT_EXPIRY: Duration = Duration::from_hours(20 * 365 * 24);

/// How far certificates are backdated, to allow for nodes whose clocks are behind.
const BACKDATE: Duration = Duration::from_secs(3600);

/// A root certificate and its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Root {
    /// The certificate, in PEM format.
    pub certificate: String,
    /// The private key, in PEM format.
    pub key: SecretString,
}

impl Root {
    /// Generates a self-signed root CA certificate and its key.
    pub fn create(now: Timestamp) -> Result<Self, CaError> {
        let failed = CaError::new("create the swarm's root certificate");
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(|error| failed(&error))?;
        let certificate = root_params(now)?.self_signed(&key).map_err(|error| failed(&error))?;
        Ok(Self { certificate: certificate.pem(), key: SecretString(key.serialize_pem()) })
    }

    /// Returns the certificate's digest as stored in the cluster object: `sha256:` followed by 64 hex digits.
    pub fn digest(&self) -> Result<String, CaError> {
        Ok(format!("sha256:{}", hex::encode(root_digest(&self.certificate)?)))
    }

    /// Returns the public key, in DER format.
    pub fn public_key(&self) -> Result<Vec<u8>, CaError> {
        root_public_key(&self.certificate)
    }

    /// Builds the state of a CA rotation that makes this certificate the swarm's new root CA. `replaces` is the digest
    /// of the current root certificate. `cross_signed` is a copy of the new certificate, signed by the current root CA.
    pub fn replacing(self, replaces: String, cross_signed: String) -> Result<RootRotation, CaError> {
        Ok(RootRotation {
            cross_signed,
            digest: self.digest()?,
            public_key: root_public_key(&self.certificate)?,
            replaces,
            certificate: self.certificate,
            key: self.key,
            // The join tokens are left empty here, because the leader generates them.
            join_tokens: JoinTokens::default(),
        })
    }
}

/// A node's new private key and its certificate signing request (CSR).
pub struct NewKey {
    /// The private key, in PEM format.
    pub key: SecretString,
    /// The CSR, in DER format.
    pub request: Vec<u8>,
}

impl NewKey {
    /// Generates a key and a CSR. The CSR only proves possession of the key, and the issuer chooses the certificate's
    /// contents.
    pub fn create() -> Result<Self, CaError> {
        let failed = CaError::new("generate the node's key");
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(|error| failed(&error))?;
        Ok(Self { request: Self::signed_request(&key)?, key: SecretString(key.serialize_pem()) })
    }

    /// Returns a CSR for `key` with an empty subject, in DER format.
    pub(super) fn request_for(key: &SecretString) -> Result<Vec<u8>, CaError> {
        let failed = CaError::new("create a certificate request");
        Self::signed_request(&KeyPair::from_pem(&key.0).map_err(|error| failed(&error))?)
    }

    fn signed_request(key: &KeyPair) -> Result<Vec<u8>, CaError> {
        let failed = CaError::new("create a certificate request");
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        Ok(params.serialize_request(key).map_err(|error| failed(&error))?.der().to_vec())
    }
}

/// Parses and verifies a CSR. Returns it with the hex SHA-256 digest of its public key.
pub fn read_request(request: &[u8]) -> Result<(CertificateSigningRequestParams, String), CaError> {
    let failed = CaError::new("read the certificate request");
    let request = CertificateSigningRequestDer::from(request.to_vec());
    let request = CertificateSigningRequestParams::from_der(&request).map_err(|error| failed(&error))?;
    let digest = hex::encode(Sha256::digest(rcgen::PublicKeyData::der_bytes(&request.public_key)));
    Ok((request, digest))
}

/// Issues a node certificate, in PEM format.
pub fn issue_node_certificate(
    root: &Root,
    mut request: CertificateSigningRequestParams,
    cluster: ClusterId,
    node: NodeId,
    role: NodeRole,
    now: Timestamp,
    expiry: Duration,
) -> Result<String, CaError> {
    let failed = CaError::new("sign the node's certificate");
    let key = KeyPair::from_pem(&root.key.0).map_err(|error| failed(&error))?;
    let issuer = Issuer::from_ca_cert_pem(&root.certificate, key).map_err(|error| failed(&error))?;

    // Use only the public key from the request.
    let mut params = params(now, expiry)?;
    params.distinguished_name.push(DnType::OrganizationName, cluster.to_string());
    params.distinguished_name.push(DnType::OrganizationalUnitName, role_name(role));
    params.distinguished_name.push(DnType::CommonName, node.to_string());
    for name in [role_name(role), &node.to_string()] {
        let name = name.try_into().map_err(|error| failed(&error))?;
        params.subject_alt_names.push(SanType::DnsName(name));
    }

    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;
    request.params = params;
    let issued = request.signed_by(&issuer).map_err(|error| failed(&error))?;

    // rcgen may have written an incomplete issuer name, because it keeps only one value per name attribute. A
    // user-supplied root CA can have several values, such as two organizational units. Re-signing the certificate
    // restores the exact issuer name.
    let (name, _) = subject_and_key(&pem_certificate(&root.certificate)?)?;
    let has_exact_issuer = CertificateFacts::read(issued.der())?.issuer == name;
    if has_exact_issuer { Ok(issued.pem()) } else { root.re_sign(&issued.pem()) }
}

fn root_params(now: Timestamp) -> Result<CertificateParams, CaError> {
    let mut params = params(now, ROOT_EXPIRY)?;
    // Encode the CA's name as Go does, because the external CA software CFSSL is written in Go. CFSSL writes this name
    // into each certificate that it signs, and the result must match the name in the root certificate byte for byte.
    let name = "swarm-ca".try_into().map_err(|error| CaError::new("encode the root's name")(&error))?;
    params.distinguished_name.push(DnType::CommonName, DnValue::PrintableString(name));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
}

fn params(now: Timestamp, expiry: Duration) -> Result<CertificateParams, CaError> {
    let failed = CaError::new("create a certificate");
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();

    let since_epoch = Duration::from_nanos(u64::try_from(now.as_nanos()).unwrap_or(0));
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    params.not_before = epoch + since_epoch.saturating_sub(BACKDATE);
    params.not_after = epoch + since_epoch + expiry;

    let mut serial = [0; 16];
    SystemRandom::new().fill(&mut serial).map_err(|error| failed(&error))?;
    serial[0] &= 0x7f; // Serial numbers must be positive.
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    Ok(params)
}
