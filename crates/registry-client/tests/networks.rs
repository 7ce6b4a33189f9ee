//! Tests connection reuse, lost connections, TLS trust and CPU variants, with mock registries on loopback.
#![allow(clippy::unwrap_used, missing_docs)]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rcgen::{BasicConstraints, Certificate, CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyPair};
use registry_client::{Descriptor, Platform, ProgressFn, Repository, Server, Trust, choose, digest_of};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned};

const TEA: &str = "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\ntea";

/// Starts a server that drops its first `lost` connections. Returns its name and its count of connections.
fn registry(tls: Option<Arc<ServerConfig>>, lost: usize, response: &str) -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let name = listener.local_addr().unwrap().to_string();
    let connections = Arc::new(AtomicUsize::new(0));
    let counter = connections.clone();
    let response = response.to_owned();

    std::thread::spawn(move || {
        for stream in listener.incoming().flatten().filter(|_| counter.fetch_add(1, Ordering::SeqCst) >= lost) {
            let tls = tls.clone();
            let response = response.clone();
            std::thread::spawn(move || match tls {
                Some(tls) => serve(StreamOwned::new(ServerConnection::new(tls).unwrap(), stream), &response),
                None => serve(stream, &response),
            });
        }
    });
    (name, connections)
}

fn serve(stream: impl Read + Write, response: &str) {
    let mut stream = BufReader::new(stream);
    while stream.by_ref().lines().map_while(Result::ok).any(|line| line.is_empty()) {
        let _ = stream.get_mut().write_all(response.as_bytes());
    }
}

fn tea() -> Descriptor {
    Descriptor { media_type: String::new(), size: 3, digest: digest_of(b"tea"), platform: None }
}

fn plain(name: &str) -> Server {
    Server::new(name, &Trust::by_name(name)).unwrap()
}

fn trusting(name: &str, certificate: &Certificate) -> Server {
    Server::new(name, &Trust { roots: vec![certificate.pem().into()], plain: false }).unwrap()
}

async fn fetch(server: Server) -> Result<(), String> {
    Repository::new(server, "a", None).document(&tea()).await.map(drop).map_err(|error| error.to_string())
}

/// Creates a certificate like those of `openssl req -x509`.
fn self_signed(edit: fn(&mut CertificateParams)) -> (Certificate, KeyPair) {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    edit(&mut params);

    let key = KeyPair::generate().unwrap();
    (params.self_signed(&key).unwrap(), key)
}

fn tls_registry((certificate, key): &(Certificate, KeyPair), client: Option<&Certificate>) -> String {
    let provider = Arc::new(tls_provider::provider());
    let verifier = client.map_or_else(WebPkiClientVerifier::no_client_auth, |client| {
        let mut roots = RootCertStore::empty();
        roots.add(client.der().clone()).unwrap();
        WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone()).build().unwrap()
    });

    let key = PrivatePkcs8KeyDer::from(key.serialize_der());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier)
        .with_single_cert(vec![certificate.der().clone()], key.into());
    registry(Some(config.unwrap().into()), 0, TEA).0
}

#[tokio::test]
async fn requests_share_connections() {
    let (name, connections) = registry(None, 0, TEA);
    let repository = Repository::new(plain(&name), "a", None);
    for _ in 0..20 {
        repository.document(&tea()).await.unwrap();
    }
    // The pool may open a spare one while the first is on its way back.
    assert!(connections.load(Ordering::SeqCst) <= 2, "{connections:?}");
}

#[tokio::test]
async fn a_request_survives_a_lost_connection_and_a_layer_several() {
    assert_eq!(fetch(plain(&registry(None, 1, TEA).0)).await, Ok(()));

    let dir = tempfile::tempdir().unwrap();
    let progress: ProgressFn = Arc::new(|_| {});
    let repository = Repository::new(plain(&registry(None, 4, TEA).0), "a", None);
    assert_eq!(repository.blob(&tea(), &dir.path().join("blob"), &progress).await, Ok(()));
}

#[tokio::test]
async fn a_trusted_self_signed_certificate_still_needs_its_name_dates_and_purpose() {
    let good = self_signed(|_| {});
    assert_eq!(fetch(trusting(&tls_registry(&good, None), &good.0)).await, Ok(()));

    let error = fetch(trusting(&tls_registry(&self_signed(|_| {}), None), &good.0)).await.unwrap_err();
    assert!(error.contains("copy its CA certificate to /etc/docker/certs.d/127.0.0.1:"), "{error}");

    for (bad, words) in [
        (self_signed(|params| params.subject_alt_names.clear()), "not valid for name"),
        (self_signed(|params| params.not_after = rcgen::date_time_ymd(2001, 1, 1)), "Expired"),
        (self_signed(|params| params.not_before = rcgen::date_time_ymd(3001, 1, 1)), "NotValidYet"),
        (self_signed(|params| params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth)), "InvalidPurpose"),
    ] {
        let error = fetch(trusting(&tls_registry(&bad, None), &bad.0)).await.unwrap_err();
        assert!(error.contains(words), "{words}: {error}");
    }
}

#[tokio::test]
async fn an_insecure_registry_may_use_any_certificate_or_none_but_other_hosts_may_not() {
    let with_tls = tls_registry(&self_signed(|_| {}), None);
    for name in [&with_tls, &registry(None, 0, TEA).0] {
        assert_eq!(fetch(plain(name).insecure().prefer_tls().await).await, Ok(()));
    }

    let elsewhere = with_tls.replace("127.0.0.1", "localhost");
    let redirect = format!("HTTP/1.1 307 Moved\r\nLocation: https://{elsewhere}/\r\nContent-Length: 0\r\n\r\n");
    let error = fetch(plain(&registry(None, 0, &redirect).0).insecure()).await.unwrap_err();
    assert!(error.contains("tls: "), "{error}");
}

#[tokio::test]
async fn a_client_certificate_is_presented() {
    let own = self_signed(|_| {});
    let (client, key) = self_signed(|params| params.is_ca = IsCa::NoCa);
    let server = trusting(&tls_registry(&own, Some(&client)), &own.0);
    assert!(fetch(server.clone()).await.is_err());

    let server = server.with_client_certificate(client.pem().as_bytes(), key.serialize_pem().as_bytes());
    assert_eq!(fetch(server.unwrap()).await, Ok(()));
}

#[test]
fn an_index_resolves_to_the_baseline_variant() {
    for (architecture, offered, wanted, expected) in [
        ("amd64", "v4,v3,,v2", "", Some("")),
        ("amd64", "v3,v1", "", Some("v1")),
        ("amd64", "v4,v2", "", Some("v2")),
        ("amd64", ",v4,v2", "v3", Some("v2")),
        ("amd64", "v4", "v3", None),
        ("arm64", "v9,v8.2,v8", "", Some("v8")),
        ("arm", "v8,v5,v7,v6", "", Some("v7")),
    ] {
        let platform =
            |variant: &str| Platform { architecture: architecture.into(), os: "linux".into(), variant: variant.into() };
        let index: Vec<_> =
            offered.split(',').map(|variant| Descriptor { platform: Some(platform(variant)), ..tea() }).collect();

        let chosen = choose(&index, &platform(wanted)).ok().and_then(|image| image.platform.clone());
        assert_eq!(chosen, expected.map(platform), "{wanted:?} of {offered}");
    }
}
