//! The HTTPS client that a student uses to talk to the class server. Each request is short and has its own connection.

use std::sync::Arc;
use std::time::Duration;

use classroom::room::code::{Invitation, digits};
use classroom::room::message::{ClientMessage, Reply, VERSION, Welcome};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::{Method, Request};
use rustls::ClientConfig;
use rustls::pki_types::{DnsName, ServerName};
use serde::de::DeserializeOwned;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The maximum size of a response body, in bytes.
const MAX_RESPONSE_BYTES: usize = 16 << 10;
/// The maximum number of characters of server-supplied text to display.
const MAX_LINE_CHARS: usize = 300;

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// An error from a request to the class server.
#[derive(Debug, thiserror::Error)]
pub enum ClassError {
    /// The server is unreachable. Holds its address and the cause.
    #[error("can't reach the class server at {0} ({1}); check that you are on the same network as your teacher")]
    Unreachable(String, #[source] Cause),
    /// The server at this address has a certificate that doesn't match the class code.
    #[error(
        "the server at {0} doesn't match this class code, so nothing was sent to it. Check the code for typos; \
         if it is correct, show this message to your teacher"
    )]
    CertificateMismatch(String),
    /// The server rejected the request with this message.
    #[error("the request to the class server failed: {0}")]
    Refused(String),
    /// The request can't be encoded, or TLS can't be configured.
    #[error("the request to the class server failed: {0}")]
    Setup(#[source] Cause),
    /// The response isn't the expected JSON.
    #[error("the request to the class server failed: invalid response: {0}")]
    InvalidResponse(#[source] serde_json::Error),
    /// The server speaks a newer version of the protocol.
    #[error(
        "the request to the class server failed: your teacher runs a newer version of swarmlab; install that version \
         to join the class"
    )]
    NewerServer,
}

/// A client for one class server.
pub struct Client {
    class: Invitation,
    tls: Arc<ClientConfig>,
}

impl Client {
    /// Creates a client for the class in this invitation, without connecting.
    pub fn new(class: &Invitation) -> Result<Self, ClassError> {
        let tls = super::tls::client(class.code).map_err(|error| ClassError::Setup(error.into()))?;
        Ok(Self { class: class.clone(), tls })
    }

    /// Fetches the description of the class. The request contains no information about the student.
    pub fn welcome(&self, timeout: Duration) -> Result<Welcome, ClassError> {
        let mut welcome: Welcome = self.request(Method::GET, "/class", Vec::new(), timeout)?;
        welcome.title = sanitize(&welcome.title);
        if welcome.version > VERSION {
            return Err(ClassError::NewerServer);
        }
        Ok(welcome)
    }

    /// Sends a message to the server and returns its reply.
    pub fn send(&self, message: &ClientMessage, timeout: Duration) -> Result<Reply, ClassError> {
        // A seat has no network. Its workbench reports for it.
        if lab_sandbox::seat::is_inside() {
            return Ok(Reply::default());
        }
        let text = serde_json::to_vec(message).map_err(|error| ClassError::Setup(error.into()))?;
        self.request(Method::POST, "/student", text, timeout)
    }

    fn request<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
        timeout: Duration,
    ) -> Result<T, ClassError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| self.unreachable(error))?;
        let in_time =
            runtime.block_on(async { tokio::time::timeout(timeout, self.exchange(method, path, body)).await });
        // Don't block on a DNS lookup that hangs.
        runtime.shutdown_background();

        let Ok(response) = in_time else {
            return Err(self.unreachable(format!("no response within {} s", timeout.as_secs())));
        };
        serde_json::from_slice(&response?).map_err(ClassError::InvalidResponse)
    }

    /// Sends one request on a new connection and returns the response body.
    pub async fn exchange(&self, method: Method, path: &str, body: Vec<u8>) -> Result<Bytes, ClassError> {
        let stream = self.connect().await?;

        let secret = digits(u128::from(self.class.code.secret), 8);
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("Host", "class")
            .header("Connection", "close")
            .header("Authorization", format!("Bearer {secret}"))
            .body(Full::new(Bytes::from(body)))
            .map_err(|error| self.unreachable(error))?;
        let response = http_connection::send(stream, request).await.map_err(|error| self.unreachable(error))?;

        let status = response.status();
        let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
        let body = body.map_err(|error| self.unreachable(error))?.to_bytes();
        if !status.is_success() {
            return Err(ClassError::Refused(sanitize(&String::from_utf8_lossy(&body))));
        }
        Ok(body)
    }

    async fn connect(&self) -> Result<TlsStream<TcpStream>, ClassError> {
        let address = &self.class.address;
        let stream = TcpStream::connect(address.as_str()).await.map_err(|error| self.unreachable(error))?;
        let name = DnsName::try_from("class.swarmlab.internal").map_err(|error| self.unreachable(error))?;

        let handshake = TlsConnector::from(self.tls.clone()).connect(ServerName::DnsName(name), stream).await;
        handshake.map_err(|error| {
            let is_tls_error = error.get_ref().is_some_and(|inner| inner.is::<rustls::Error>());
            if is_tls_error { ClassError::CertificateMismatch(address.clone()) } else { self.unreachable(error) }
        })
    }

    fn unreachable(&self, cause: impl Into<Cause>) -> ClassError {
        ClassError::Unreachable(self.class.address.clone(), cause.into())
    }
}

/// Sanitizes untrusted text so that it can be printed as one line on a terminal.
fn sanitize(text: &str) -> String {
    text.chars().take(MAX_LINE_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect()
}
