//! A minimal external CA that implements the part of the CFSSL protocol that a swarm uses, over a real socket.

use std::sync::Mutex;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType, DnValue, IsCa,
    Issuer, KeyPair,
};
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::ca::Root;

/// How the CA responds to a request.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Behavior {
    Honest,
    /// Signs a certificate with the wrong role.
    WrongRole,
    /// Rejects the request.
    Refusing,
    /// Never responds.
    Silent,
}

pub(super) struct Authority {
    pub url: String,
    server: Arc<Server>,
    work: JoinHandle<()>,
}

struct Server {
    root: Root,
    acceptor: TlsAcceptor,
    behavior: Mutex<Behavior>,
    /// The common names of the certificates signed so far.
    signed: Mutex<Vec<String>>,
}

impl Drop for Authority {
    fn drop(&mut self) {
        self.work.abort();
    }
}

impl Authority {
    /// Starts a CA that signs with `root` and accepts client certificates issued by one of `clients`.
    pub async fn start(root: &Root, clients: &[&str]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}/api/v1/cfssl/sign", listener.local_addr().unwrap());
        let server = Arc::new(Server {
            root: root.clone(),
            acceptor: acceptor(root, clients),
            behavior: Mutex::new(Behavior::Honest),
            signed: Mutex::default(),
        });

        let shared = server.clone();
        let work = tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(serve(shared.clone(), socket));
            }
        });
        Self { url, server, work }
    }

    pub fn set(&self, behavior: Behavior) {
        *self.server.behavior.lock().unwrap() = behavior;
    }

    pub fn has_signed_for(&self, name: &str) -> bool {
        self.server.signed.lock().unwrap().iter().any(|signed| signed == name)
    }
}

fn acceptor(root: &Root, clients: &[&str]) -> TlsAcceptor {
    let key = KeyPair::generate().unwrap();
    let server_certificate =
        CertificateParams::new(["127.0.0.1".to_owned()]).unwrap().signed_by(&key, &issuer(root)).unwrap();

    let mut roots = RootCertStore::empty();
    for client in clients {
        roots.add(CertificateDer::from_pem_slice(client.as_bytes()).unwrap()).unwrap();
    }
    let provider = Arc::new(tls_provider::provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build().unwrap();

    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier)
        .with_single_cert(vec![server_certificate.der().clone()], PrivateKeyDer::try_from(key.serialize_der()).unwrap())
        .unwrap();
    TlsAcceptor::from(Arc::new(config))
}

async fn serve(server: Arc<Server>, socket: TcpStream) {
    // A reachability probe sends no request.
    let Some((request, mut stream)) = receive(server.acceptor.clone(), socket).await else { return };

    let behavior = *server.behavior.lock().unwrap();
    let answer = match behavior {
        Behavior::Silent => std::future::pending().await,
        Behavior::Refusing => {
            json!({"success": false, "result": null, "errors": [{"code": 1, "message": "not today"}]})
        }
        _ => {
            let certificate = sign(&server.root, &request, behavior == Behavior::WrongRole);
            server.signed.lock().unwrap().push(request["subject"]["CN"].as_str().unwrap().to_owned());
            json!({"success": true, "result": {"certificate": certificate}, "errors": [], "messages": []})
        }
    };

    let answer = answer.to_string();
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", answer.len());
    let _ = stream.write_all((head + &answer).as_bytes()).await;
    let _ = stream.shutdown().await;
}

async fn receive(
    acceptor: TlsAcceptor,
    socket: TcpStream,
) -> Option<(Value, tokio_rustls::server::TlsStream<TcpStream>)> {
    let mut stream = acceptor.accept(socket).await.ok()?;
    let mut received = Vec::new();
    loop {
        if stream.read_buf(&mut received).await.ok()? == 0 {
            return None;
        }
        let text = String::from_utf8_lossy(&received);
        if let Some((head, body)) = text.split_once("\r\n\r\n")
            && let Ok(request) = serde_json::from_str(body)
        {
            assert!(head.starts_with("POST /api/v1/cfssl/sign HTTP/1.1\r\n"), "{head}");
            return Some((request, stream));
        }
    }
}

fn issuer(root: &Root) -> Issuer<'static, KeyPair> {
    Issuer::from_ca_cert_pem(&root.certificate, KeyPair::from_pem(&root.key.0).unwrap()).unwrap()
}

/// Signs as CFSSL does, taking the key from the CSR and the names from the other request fields.
fn sign(root: &Root, request: &Value, force_manager_role: bool) -> String {
    let mut csr = CertificateSigningRequestParams::from_pem(request["certificate_request"].as_str().unwrap()).unwrap();
    let hosts = request["hosts"].as_array().into_iter().flatten().map(|host| host.as_str().unwrap().to_owned());
    let mut params = CertificateParams::new(hosts.collect::<Vec<_>>()).unwrap();
    params.distinguished_name = DistinguishedName::new();

    let subject = &request["subject"];
    for (kind, value) in [
        (DnType::OrganizationName, &subject["names"][0]["O"]),
        (DnType::OrganizationalUnitName, &subject["names"][0]["OU"]),
        (DnType::CommonName, &subject["CN"]),
    ] {
        let value = value.as_str().unwrap_or_default();
        let value = if force_manager_role && kind == DnType::OrganizationalUnitName { "swarm-manager" } else { value };
        if !value.is_empty() {
            params.distinguished_name.push(kind, DnValue::PrintableString(value.try_into().unwrap()));
        }
    }

    if request["profile"] == "CA" {
        assert_eq!(request["extensions"][0]["id"], "2.5.29.19", "the OID of the basic constraints");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }

    csr.params = params;
    csr.signed_by(&issuer(root)).unwrap().pem()
}
