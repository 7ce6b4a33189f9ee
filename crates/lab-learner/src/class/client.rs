//! A student's side of the connection to a class: one short request at a time.

use std::sync::Arc;
use std::time::Duration;

use classroom::room::code::{Invitation, digits};
use classroom::room::message::{Reply, VERSION, Welcome, Word};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::{DnsName, ServerName};
use serde::de::DeserializeOwned;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// Bytes of an answer.
const ANSWER: usize = 16 << 10;
/// Characters of the class's words that are shown.
const LINE: usize = 300;

/// Why a class was not told.
#[derive(Debug, thiserror::Error)]
pub enum Trouble {
    /// Nobody answers.
    #[error("the class at {0} does not answer ({1}); is this machine in the same network as your teacher's?")]
    Away(String, String),
    /// Somebody else answers.
    #[error(
        "whoever answers at {0} is not the class of this code, and was told nothing. Look whether you typed all of it right; \
         if so, show this to your teacher"
    )]
    Stranger(String),
    /// The class does not want it.
    #[error("the class refuses: {0}")]
    Refused(String),
}

/// A class as students reach it.
pub struct Client {
    class: Invitation,
    tls: Arc<ClientConfig>,
}

impl Client {
    /// The class of this invitation; nothing is sent yet.
    pub fn new(class: &Invitation) -> Result<Self, Trouble> {
        let tls = super::tls::client(class.code).map_err(|error| Trouble::Refused(error.to_string()))?;
        Ok(Self { class: class.clone(), tls })
    }

    /// Asks what the class works on. Of the student nothing is told.
    pub fn welcome(&self, patience: Duration) -> Result<Welcome, Trouble> {
        let mut welcome: Welcome = self.ask(Method::GET, "/class", Vec::new(), patience)?;
        welcome.title = plain(&welcome.title);
        if welcome.version > VERSION {
            return Err(Trouble::Refused("it is held by a newer swarmlab: get the same as your teacher's".to_owned()));
        }
        Ok(welcome)
    }

    /// Says something.
    pub fn say(&self, word: &Word, patience: Duration) -> Result<Reply, Trouble> {
        let text = serde_json::to_vec(word).map_err(|error| Trouble::Refused(error.to_string()))?;
        self.ask(Method::POST, "/student", text, patience)
    }

    fn ask<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
        patience: Duration,
    ) -> Result<T, Trouble> {
        let away = |error: &dyn std::fmt::Display| Trouble::Away(self.class.address.clone(), error.to_string());
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|error| away(&error))?;
        let answer = runtime.block_on(async {
            let late = || away(&format!("nothing within {} s", patience.as_secs()));
            tokio::time::timeout(patience, self.exchange(method, path, body)).await.map_err(|_| late())?
        });
        // a look-up of a name that hangs must not hold us
        runtime.shutdown_background();
        serde_json::from_slice(&answer?).map_err(|error| Trouble::Refused(format!("an answer that is none: {error}")))
    }

    /// One request, on a connection of its own.
    pub async fn exchange(&self, method: Method, path: &str, body: Vec<u8>) -> Result<Bytes, Trouble> {
        let address = &self.class.address;
        let away = |error: &dyn std::fmt::Display| Trouble::Away(address.clone(), error.to_string());
        let stream = TcpStream::connect(address.as_str()).await.map_err(|error| away(&error))?;
        let name = DnsName::try_from("class.swarmlab.internal").map_err(|error| away(&error))?;
        let stream = TlsConnector::from(self.tls.clone()).connect(ServerName::DnsName(name), stream).await;
        let stream = stream.map_err(|error| {
            let told_by_tls = error.get_ref().is_some_and(|inner| inner.is::<rustls::Error>());
            if told_by_tls { Trouble::Stranger(address.clone()) } else { away(&error) }
        })?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(|error| away(&error))?;
        // ends by itself when `sender` is dropped
        tokio::spawn(connection);
        let secret = digits(u128::from(self.class.code.secret), 8);
        let request = Request::builder().method(method).uri(path).header("Host", "class").header("Connection", "close");
        let request = request.header("Authorization", format!("Bearer {secret}")).body(Full::new(Bytes::from(body)));
        let response =
            sender.send_request(request.map_err(|error| away(&error))?).await.map_err(|error| away(&error))?;
        let status = response.status();
        let body = Limited::new(response.into_body(), ANSWER).collect().await.map_err(|error| away(&error))?.to_bytes();
        match status.is_success() {
            true => Ok(body),
            false => Err(Trouble::Refused(plain(&String::from_utf8_lossy(&body)))),
        }
    }
}

/// What came from outside as one line for a terminal.
fn plain(text: &str) -> String {
    text.chars().take(LINE).map(|c| if c.is_control() { ' ' } else { c }).collect()
}
