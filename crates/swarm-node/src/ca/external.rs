//! A client for external CAs that use the CFSSL protocol (`POST /api/v1/cfssl/sign`).
//!
//! The caller must verify the returned certificate with [`super::check_issued`]. The error messages are SwarmKit's
//! (`ca/external.go`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST};
use http::{Method, Request, StatusCode, Uri};
use http_body_util::{BodyExt, Full, Limited};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use serde_json::{Value, json};
use swarm_types::NodeRole;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::tls::pem_certificate;
use super::{CaError, NewKey, Peer, Root, pem, role_name};

/// The timeout for a signing request, as in SwarmKit.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum size of a response in bytes, as in SwarmKit.
const MAX_RESPONSE: usize = 256 << 10;

/// The maximum number of characters of a response that an error message quotes.
const MAX_QUOTE: usize = 300;

/// Builds the signing request for a node certificate. `csr` is in DER format.
pub fn node_request(csr: &[u8], peer: Peer) -> Value {
    let (node, role) = (peer.node.to_string(), role_name(peer.role));
    let mut hosts = vec![role, &node];
    if peer.role == NodeRole::Manager {
        hosts.push("swarm-ca");
    }
    json!({
        "hosts": hosts,
        "certificate_request": pem("CERTIFICATE REQUEST", csr),
        "subject": {"CN": node, "names": [{"OU": role, "O": peer.cluster.to_string()}]},
        "profile": "",
    })
}

/// Builds the request to cross-sign the new root certificate `root` with the previous root CA. The external CA must
/// have a signing profile named `CA`.
pub fn cross_request(root: &Root) -> Result<Value, CaError> {
    let failed = CaError::new("request a cross-signed root certificate");
    let der = pem_certificate(&root.certificate)?;
    let (_, certificate) = X509Certificate::from_der(&der).map_err(|error| failed(&error))?;
    let subject = certificate.subject();
    let first = |mut values: Box<dyn Iterator<Item = &x509_parser::x509::AttributeTypeAndValue<'_>> + '_>| {
        values.next().and_then(|value| value.as_str().ok()).unwrap_or_default().to_owned()
    };
    let names = json!([{
        "C": first(Box::new(subject.iter_country())),
        "ST": first(Box::new(subject.iter_state_or_province())),
        "L": first(Box::new(subject.iter_locality())),
        "O": first(Box::new(subject.iter_organization())),
        "OU": first(Box::new(subject.iter_organizational_unit())),
    }]);
    let constraints = certificate.extensions().iter().filter(|found| found.oid.to_id_string() == "2.5.29.19");
    let extensions: Vec<_> = constraints
        .map(|found| json!({"id": found.oid.to_id_string(), "critical": found.critical, "value": hex::encode(found.value)}))
        .collect();
    let request = NewKey::request_for(&root.key)?;
    Ok(json!({
        "hosts": null,
        "certificate_request": pem("CERTIFICATE REQUEST", &request),
        "subject": {"CN": first(Box::new(subject.iter_common_name())), "names": names},
        "profile": "CA",
        "extensions": extensions,
    }))
}

/// Sends the signing request to each CA in turn. Returns the first certificate issued, in PEM format, or the last
/// error.
pub async fn sign(urls: &[String], tls: &Arc<ClientConfig>, request: &Value) -> Result<String, String> {
    let mut last = "no external CA URLs".to_owned();
    for url in urls {
        let signed = timeout(TIMEOUT, ask(url, tls, request)).await;
        match signed.unwrap_or_else(|_| Err(format!("timed out after {} s", TIMEOUT.as_secs()))) {
            Ok(certificate) => return Ok(certificate),
            Err(error) => last = format!("external CA {url}: {error}"),
        }
    }
    Err(last)
}

/// Checks that the CA accepts a connection and presents a trusted certificate.
pub async fn reach(url: &str, tls: &Arc<ClientConfig>) -> Result<(), String> {
    let uri = url.parse::<Uri>().map_err(|error| error.to_string())?;
    let connected = timeout(TIMEOUT, connect(&uri, tls)).await;
    connected.map_err(|_| format!("timed out after {} s", TIMEOUT.as_secs()))?.map(drop)
}

async fn connect(uri: &Uri, tls: &Arc<ClientConfig>) -> Result<TlsStream<TcpStream>, String> {
    if uri.scheme_str() != Some("https") {
        return Err("invalid HTTP scheme".into());
    }
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
    let socket = TcpStream::connect((host.as_str(), uri.port_u16().unwrap_or(443)));
    let socket = socket.await.map_err(|error| error.to_string())?;
    let name = ServerName::try_from(host).map_err(|error| error.to_string())?;
    TlsConnector::from(tls.clone()).connect(name, socket).await.map_err(|error| error.to_string())
}

async fn ask(url: &str, tls: &Arc<ClientConfig>, request: &Value) -> Result<String, String> {
    let failed = |error: &dyn std::fmt::Display| format!("unable to perform certificate signing request: {error}");
    let uri = url.parse::<Uri>().map_err(|error| failed(&error))?;
    let connection = connect(&uri, tls).await.map_err(|error| failed(&error))?;
    let target = uri.path_and_query().map_or("/", |target| target.as_str());
    let request = Request::builder()
        .method(Method::POST)
        .uri(target)
        .header(HOST, uri.authority().map_or("", |authority| authority.as_str()))
        .header(CONTENT_TYPE, "application/json")
        .body(Full::new(Bytes::from(request.to_string())))
        .map_err(|error| failed(&error))?;
    let answer = http_connection::send(connection, request).await.map_err(|error| failed(&error))?;
    let status = answer.status();
    let body = Limited::new(answer.into_body(), MAX_RESPONSE).collect().await;
    let body = body.map_err(|error| format!("unable to read CSR response body: {error}"))?.to_bytes();
    if status != StatusCode::OK {
        let body = quote(&String::from_utf8_lossy(&body));
        return Err(format!("unexpected status code in CSR response: {} - {body}", status.as_u16()));
    }
    read_answer(&body)
}

fn read_answer(body: &[u8]) -> Result<String, String> {
    let answer: Value =
        serde_json::from_slice(body).map_err(|error| format!("unable to parse JSON response: {error}"))?;
    if answer["success"] != true || answer["result"].is_null() {
        return Err(match answer["errors"].as_array().filter(|errors| !errors.is_empty()) {
            Some(errors) => format!("response errors: {}", quote(&json!(errors).to_string())),
            None => "certificate signing request failed".into(),
        });
    }
    let certificate = answer["result"]["certificate"].as_str();
    Ok(certificate.ok_or("invalid result certificate field type")?.to_owned())
}

fn quote(text: &str) -> String {
    text.trim().chars().take(MAX_QUOTE).collect()
}
