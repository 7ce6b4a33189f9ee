//! A registry's address and transport: HTTPS, or plain HTTP for loopback and insecure registries.

use std::net::IpAddr;
use std::sync::Arc;

use http::Uri;
use http::uri::Authority;
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use crate::error::{Error, Result};
use crate::proxy::Proxies;
use crate::tls::TrustStore;

/// The TLS settings for a registry.
#[derive(Debug, Clone, Default)]
pub struct Trust {
    /// The trusted CA certificates, as PEM bundles. Entries that aren't valid certificates are skipped.
    pub roots: Vec<Vec<u8>>,
    /// Whether to use plain HTTP, because the registry is on this machine or is configured as insecure.
    pub plain: bool,
}

/// A registry's server.
#[derive(Clone)]
pub struct Server {
    /// `HOST` or `HOST:PORT`, as in image names.
    pub(crate) authority: String,
    /// Whether to use plain HTTP.
    pub(crate) plain: bool,
    /// TLS may be needed even for a plain HTTP registry, because the registry can redirect to an HTTPS URL.
    tls: Arc<ClientConfig>,
    /// Whether the registry's own host may present any certificate.
    pub(crate) insecure: bool,
    /// Whether any CA certificate is trusted. If not, the server's certificate isn't to blame for being rejected.
    pub(crate) has_roots: bool,
    pub(crate) proxies: Proxies,
    pub(crate) public_only: bool,
}

impl Server {
    /// Creates the server for a registry name.
    ///
    /// # Errors
    /// Fails if TLS can't be configured.
    pub fn new(name: &str, trust: &Trust) -> Result<Self> {
        let store = TrustStore::new(&trust.roots);
        let has_roots = !store.is_empty();
        let config =
            store.into_config().map_err(|reason| Error::Here(format!("Get \"https://{name}/v2/\": tls: {reason}")))?;
        Ok(Self {
            authority: name.to_owned(),
            plain: trust.plain,
            has_roots,
            tls: Arc::new(config),
            insecure: false,
            proxies: Proxies::default(),
            public_only: false,
        })
    }

    /// Sends all requests through these proxies, including those to token servers and redirect targets.
    #[must_use]
    pub fn through(self, proxies: Proxies) -> Self {
        Self { proxies, ..self }
    }

    /// Refuses to connect to loopback, link-local and private addresses, whether the registry's name, a redirect or a
    /// token server leads there. A proxy may have any address.
    #[must_use]
    pub fn public_only(self) -> Self {
        Self { public_only: true, ..self }
    }

    /// Presents a client certificate to servers that ask for one. Both arguments are PEM.
    ///
    /// # Errors
    /// Fails if either is invalid, or if the key isn't the certificate's.
    pub fn with_client_certificate(mut self, chain: &[u8], key: &[u8]) -> Result<Self> {
        let chain = CertificateDer::pem_slice_iter(chain).flatten().collect();
        let key = PrivateKeyDer::from_pem_slice(key)
            .map_err(|_| Error::Here("the key isn't a private key in PEM format".into()))?;
        let identity = CertifiedKey::from_der(chain, key, self.tls.crypto_provider())
            .map_err(|error| Error::Here(format!("invalid client certificate: {error}")))?;

        Arc::make_mut(&mut self.tls).client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(identity));
        Ok(self)
    }

    /// Accepts any certificate from the registry's own host, as Docker does for an insecure registry. Other hosts, such
    /// as the targets of redirects, are still verified.
    #[must_use]
    pub fn insecure(self) -> Self {
        Self { insecure: true, ..self }
    }

    /// Returns the TLS settings for a connection to `peer`.
    pub(crate) fn tls_for(&self, peer: &Uri) -> Arc<ClientConfig> {
        let mut config = self.tls.clone();
        if self.insecure && self.authority.parse::<Authority>().is_ok_and(|own| peer.host() == Some(own.host())) {
            let verifier = known_server::anyone(config.crypto_provider().clone());
            Arc::make_mut(&mut config).dangerous().set_certificate_verifier(verifier);
        }
        config
    }

    /// Returns whether a URL's authority is this server's. Either may omit the default port.
    pub(crate) fn is_at(&self, authority: &Authority) -> bool {
        let default_port = if self.plain { ":80" } else { ":443" };
        let ours = self.authority.trim_suffix(default_port);
        let theirs = authority.as_str().strip_suffix(default_port).unwrap_or(authority.as_str());
        ours.eq_ignore_ascii_case(theirs)
    }

    pub(crate) fn scheme(&self) -> &'static str {
        if self.plain { "http" } else { "https" }
    }
}

/// Returns whether a name is `localhost`, `::1` or in 127.0.0.0/8. No DNS lookup is done.
pub(crate) fn is_loopback(name: &str) -> bool {
    let host = match name.strip_prefix('[') {
        Some(v6) => v6.split(']').next().unwrap_or(v6),
        None => name.split(':').next().unwrap_or(name),
    };
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Returns whether an address is on the internet rather than on this machine or a private network.
pub(crate) fn is_public(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(v4) => {
            let [first, second, ..] = v4.octets();
            // 100.64.0.0/10 is the shared address space of RFC 6598, which VPNs use.
            let is_shared = first == 100 && second & 0xc0 == 64;
            !(v4.is_private() || v4.is_loopback() || v4.is_link_local() || is_shared || first == 0 || first >= 224)
        }
        IpAddr::V6(v6) => match v6.segments() {
            // NAT64 (RFC 6052) embeds an IPv4 address.
            [0x64, 0xff9b, 0, 0, 0, 0, high, low] => {
                is_public(IpAddr::V4((u32::from(high) << 16 | u32::from(low)).into()))
            }
            [first, ..] => first & 0xe000 == 0x2000,
        },
    }
}

impl Trust {
    /// Returns the default settings for a registry name: plain HTTP for loopback, and HTTPS otherwise.
    pub fn by_name(name: &str) -> Self {
        Self { roots: Vec::new(), plain: is_loopback(name) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_this_machine_and_private_networks_are_not_public() {
        let is_public = |text: &str| text.parse().is_ok_and(is_public);
        let private = "0.0.0.0 127.0.0.2 10.1.2.3 172.31.0.1 192.168.0.1 169.254.0.1 100.100.0.1 224.0.0.1 \
                       :: ::1 fe80::1 fd00::1 ::ffff:10.0.0.1 64:ff9b::a00:1";
        for address in private.split_whitespace() {
            assert!(!is_public(address), "{address}");
        }
        for address in ["172.32.0.1", "100.128.0.1", "2600::1", "64:ff9b::ac20:1"] {
            assert!(is_public(address), "{address}");
        }
    }

    #[test]
    fn only_loopback_names_use_plain_http() {
        for here in ["127.0.0.1:5000", "127.9.9.9", "localhost", "localhost:5000", "[::1]:5000"] {
            assert!(Trust::by_name(here).plain, "{here}");
        }
        for remote in ["10.0.0.1:5000", "localhost.example:80", "127.0.0.1.example", "registry:5000", "[fd00::1]:5000"]
        {
            assert!(!Trust::by_name(remote).plain, "{remote}");
        }
    }
}
