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
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509Certificate};

use super::tls::pem_certificate;
use super::{CaError, NewKey, Peer, Root, pem, role_name};

/// The timeout for a signing request, as in SwarmKit.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum size of a response in bytes, as in SwarmKit.
const MAX_RESPONSE: usize = 256 << 10;

/// The maximum number of characters of a response that an error message quotes.
const MAX_QUOTE: usize = 300;

/// The object identifier of the basic constraints extension, which marks a certificate as a CA's.
const BASIC_CONSTRAINTS: &str = "2.5.29.19";

/// Why no external CA issued a certificate.
#[derive(Debug, thiserror::Error)]
pub enum SignError {
    #[error("no external CA URLs")]
    NoUrls,
    #[error("external CA {url}: {source}")]
    Failed { url: String, source: RequestError },
}

/// Why one signing request failed.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    #[error("timed out after {} s", TIMEOUT.as_secs())]
    Timeout,
    #[error("unable to perform certificate signing request: {0}")]
    Connection(#[from] ConnectionError),
    #[error("unable to read CSR response body: {0}")]
    Body(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("unexpected status code in CSR response: {} - {body}", status.as_u16())]
    Status { status: StatusCode, body: String },
    #[error("unable to parse JSON response: {0}")]
    Json(#[from] serde_json::Error),
    #[error("response errors: {}", quote(&.0.to_string()))]
    Refused(Value),
    #[error("certificate signing request failed")]
    RefusedWithoutReason,
    #[error("invalid result certificate field type")]
    NoCertificate,
}

/// Why an external CA can't be reached.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    #[error(transparent)]
    Url(#[from] http::uri::InvalidUri),
    #[error("invalid HTTP scheme")]
    NotHttps,
    #[error(transparent)]
    HostName(#[from] rustls::pki_types::InvalidDnsNameError),
    #[error(transparent)]
    Request(#[from] http::Error),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("timed out after {} s", TIMEOUT.as_secs())]
    Timeout,
}

/// Builds the signing request for a node certificate. `csr` is in DER format.
pub fn node_request(csr: &[u8], peer: Peer) -> Value {
    let node = peer.node.to_string();
    let role = role_name(peer.role);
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
    let names = json!([{
        "C": first_value(subject.iter_country()),
        "ST": first_value(subject.iter_state_or_province()),
        "L": first_value(subject.iter_locality()),
        "O": first_value(subject.iter_organization()),
        "OU": first_value(subject.iter_organizational_unit()),
    }]);

    let constraints = certificate.extensions().iter().filter(|found| found.oid.to_id_string() == BASIC_CONSTRAINTS);
    let extensions: Vec<_> = constraints
        .map(|found| json!({"id": BASIC_CONSTRAINTS, "critical": found.critical, "value": hex::encode(found.value)}))
        .collect();

    let request = NewKey::request_for(&root.key)?;
    Ok(json!({
        "hosts": null,
        "certificate_request": pem("CERTIFICATE REQUEST", &request),
        "subject": {"CN": first_value(subject.iter_common_name()), "names": names},
        "profile": "CA",
        "extensions": extensions,
    }))
}

fn first_value<'a>(mut values: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>) -> &'a str {
    values.next().and_then(|value| value.as_str().ok()).unwrap_or_default()
}

/// Sends the signing request to each CA in turn. Returns the first certificate issued, in PEM format, or the last
/// error.
pub async fn sign(urls: &[String], tls: &Arc<ClientConfig>, request: &Value) -> Result<String, SignError> {
    let mut last = SignError::NoUrls;
    for url in urls {
        let signed = timeout(TIMEOUT, ask(url, tls, request)).await;
        match signed.unwrap_or(Err(RequestError::Timeout)) {
            Ok(certificate) => return Ok(certificate),
            Err(source) => last = SignError::Failed { url: url.clone(), source },
        }
    }
    Err(last)
}

/// Checks that the CA accepts a connection and presents a trusted certificate.
pub async fn reach(url: &str, tls: &Arc<ClientConfig>) -> Result<(), ConnectionError> {
    let uri: Uri = url.parse()?;
    timeout(TIMEOUT, connect(&uri, tls)).await.map_err(|_| ConnectionError::Timeout)??;
    Ok(())
}

async fn connect(uri: &Uri, tls: &Arc<ClientConfig>) -> Result<TlsStream<TcpStream>, ConnectionError> {
    if uri.scheme_str() != Some("https") {
        return Err(ConnectionError::NotHttps);
    }

    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
    let socket = TcpStream::connect((host.as_str(), uri.port_u16().unwrap_or(443))).await?;
    let name = ServerName::try_from(host)?;
    Ok(TlsConnector::from(tls.clone()).connect(name, socket).await?)
}

async fn ask(url: &str, tls: &Arc<ClientConfig>, request: &Value) -> Result<String, RequestError> {
    let uri: Uri = url.parse().map_err(ConnectionError::Url)?;
    let connection = connect(&uri, tls).await?;

    let target = uri.path_and_query().map_or("/", |target| target.as_str());
    let request = Request::builder()
        .method(Method::POST)
        .uri(target)
        .header(HOST, uri.authority().map_or("", |authority| authority.as_str()))
        .header(CONTENT_TYPE, "application/json")
        .body(Full::new(Bytes::from(request.to_string())))
        .map_err(ConnectionError::Request)?;
    let answer = http_connection::send(connection, request)
        .await
        .map_err(|error| ConnectionError::Io(std::io::Error::other(error)))?;

    let status = answer.status();
    let body = Limited::new(answer.into_body(), MAX_RESPONSE).collect().await;
    let body = body.map_err(RequestError::Body)?.to_bytes();
    if status != StatusCode::OK {
        let body = quote(&String::from_utf8_lossy(&body));
        return Err(RequestError::Status { status, body });
    }
    read_answer(&body)
}

fn read_answer(body: &[u8]) -> Result<String, RequestError> {
    let answer: Value = serde_json::from_slice(body)?;
    if answer["success"] != true || answer["result"].is_null() {
        return Err(match answer["errors"].as_array().filter(|errors| !errors.is_empty()) {
            Some(errors) => RequestError::Refused(json!(errors)),
            None => RequestError::RefusedWithoutReason,
        });
    }
    let certificate = answer["result"]["certificate"].as_str();
    Ok(certificate.ok_or(RequestError::NoCertificate)?.to_owned())
}

fn quote(text: &str) -> String {
    text.trim().chars().take(MAX_QUOTE).collect()
}
