//! Tests against well-behaved, broken and malicious mock registries, over real sockets.
#![allow(clippy::unwrap_used, missing_docs)]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use base64::Engine;
use registry_client::{Descriptor, Error, Login, ProgressFn, Repository, Server, Trust};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The received requests, each with its request line, headers and body.
type Seen = Arc<Mutex<Vec<String>>>;

/// Starts a mock registry that responds to each request with the raw bytes that `answer` returns. The bytes may be a
/// truncated response.
fn registry(answer: impl Fn(&str, &str) -> Vec<u8> + Send + Sync + 'static) -> (String, Seen) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let name = listener.local_addr().unwrap().to_string();
    let seen = Seen::default();
    let log = seen.clone();
    std::thread::spawn(move || {
        // The client's pool may hold a connection on which it sends nothing.
        std::thread::scope(|scope| {
            for stream in listener.incoming().flatten() {
                scope.spawn(|| serve(stream, &answer, &log));
            }
        });
    });
    (name, seen)
}

fn serve(mut stream: TcpStream, answer: &dyn Fn(&str, &str) -> Vec<u8>, seen: &Seen) -> Option<()> {
    let mut reader = BufReader::new(stream.try_clone().ok()?);
    let mut head = String::new();
    let mut length = 0;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).ok()?;
        if line.trim().is_empty() {
            break;
        }
        if let Some(text) = line.to_lowercase().strip_prefix("content-length:") {
            length = text.trim().parse().ok()?;
        }
        head.push_str(&line);
    }

    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    seen.lock().unwrap().push(format!("{head}{}", String::from_utf8_lossy(&body)));

    let line = head.lines().next()?.trim_end_matches(" HTTP/1.1").to_owned();
    stream.write_all(&answer(&line, &head)).ok()
}

fn http(status: &str, headers: &str, body: &[u8]) -> Vec<u8> {
    let mut all = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n{headers}\r\n", body.len()).into_bytes();
    all.extend_from_slice(body);
    all
}

fn repository(registry: &str, login: Option<Login>) -> Repository {
    Repository::new(Server::new(registry, &Trust::by_name(registry)).unwrap(), "a/tiny", login)
}

fn ann() -> Option<Login> {
    Some(Login { user: "ann".into(), password: "secret".into() })
}

fn blob(content: &[u8]) -> Descriptor {
    Descriptor {
        media_type: String::new(),
        size: content.len() as u64,
        digest: format!("sha256:{}", hex::encode(Sha256::digest(content))),
        platform: None,
    }
}

fn no_progress() -> ProgressFn {
    Arc::new(|_| {})
}

async fn fetch(registry: &str, blob: &Descriptor) -> Result<Vec<u8>, Error> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("blob");
    repository(registry, None).blob(blob, &file, &no_progress()).await?;
    Ok(std::fs::read(file).unwrap())
}

#[tokio::test]
async fn blob_download_resumes_after_a_broken_connection() {
    let content: Vec<u8> = (0..5000u32).flat_map(u32::to_le_bytes).collect();
    let all = content.clone();
    let (name, seen) = registry(move |_, head| {
        let from =
            head.to_lowercase().split_once("range: bytes=").and_then(|(_, rest)| rest.split('-').next()?.parse().ok());
        let from: usize = from.unwrap_or(0);
        let status = if from > 0 { "206 Partial Content" } else { "200 OK" };
        let mut answer = http(status, "", &all[from..]);
        // Each connection delivers at most 9000 bytes of the blob.
        answer.truncate(answer.len() - (all.len() - from).saturating_sub(9000));
        answer
    });

    assert!(fetch(&name, &blob(&content)).await.unwrap() == content);
    assert_eq!(seen.lock().unwrap().len(), 3);
}

#[tokio::test]
async fn download_of_a_truncated_blob_eventually_fails() {
    let (name, seen) = registry(|_, head| match head.to_lowercase().contains("range: bytes=4-") {
        true => http("416 Range Not Satisfiable", "", b""),
        false => b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf".to_vec(),
    });
    let error = fetch(&name, &blob(b"half of it")).await.unwrap_err().to_string();
    assert!(error.ends_with(": unexpected EOF") || error.contains("416"), "{error}");
    assert!(seen.lock().unwrap().len() < 10);
}

async fn answer_once(mut stream: impl AsyncRead + AsyncWrite + Unpin) {
    assert!(stream.read(&mut [0; 999]).await.unwrap() > 0);
    stream.write_all(&http("200 OK", "", b"")).await.unwrap();
}

/// Starts a server that answers one request with 200, using TLS if a certificate is given.
async fn serve_once(certificate: Option<rcgen::CertifiedKey<rcgen::KeyPair>>) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let name = listener.local_addr().unwrap().to_string();
    let acceptor = certificate.map(tls_acceptor);

    tokio::spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        match acceptor {
            Some(acceptor) => {
                if let Ok(stream) = acceptor.accept(stream).await {
                    answer_once(stream).await;
                }
            }
            None => answer_once(stream).await,
        }
    });
    name
}

fn tls_acceptor(certified: rcgen::CertifiedKey<rcgen::KeyPair>) -> tokio_rustls::TlsAcceptor {
    let provider = Arc::new(tls_provider::provider());
    let key = rustls::pki_types::PrivatePkcs8KeyDer::from(certified.signing_key.serialize_der());
    let config = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let config = config.with_no_client_auth().with_single_cert(vec![certified.cert.der().clone()], key.into()).unwrap();
    tokio_rustls::TlsAcceptor::from(Arc::new(config))
}

#[tokio::test]
async fn https_requires_a_trusted_certificate() {
    let self_signed = || rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let good = self_signed();
    let other = self_signed();
    let pem = good.cert.pem().into_bytes();
    let reach = async |name: &str| {
        let server = Server::new(name, &Trust { roots: vec![pem.clone()], plain: false }).unwrap();
        Repository::new(server, "a", None).reach().await.map_err(|error| error.to_string())
    };

    assert_eq!(reach(&serve_once(Some(good)).await).await, Ok(()));
    let message = reach(&serve_once(Some(other)).await).await.unwrap_err();
    assert!(message.contains("tls: invalid peer certificate"), "{message}");
    let name = serve_once(None).await;
    let message = format!("Get \"https://{name}/v2/\": http: server gave HTTP response to HTTPS client");
    assert_eq!(reach(&name).await, Err(message));
}

#[tokio::test]
async fn missing_ca_certificates_are_blamed_only_if_the_registry_uses_tls() {
    let error = async |name: String| {
        let server = Server::new(&name, &Trust::default()).unwrap();
        Repository::new(server, "a", None).reach().await.unwrap_err().to_string()
    };
    let certified = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let message = error(serve_once(Some(certified)).await).await;
    assert!(message.contains("this machine has no trusted CA certificates"), "{message}");
    let message = error(serve_once(None).await).await;
    assert!(message.ends_with("server gave HTTP response to HTTPS client"), "{message}");
}

#[tokio::test]
async fn content_must_match_its_digest() {
    let (name, _) = registry(|_, _| http("200 OK", "", b"other"));
    let error = fetch(&name, &blob(b"known")).await.unwrap_err().to_string();
    assert!(error.starts_with("filesystem layer verification failed for digest sha256:"), "{error}");
    let error = fetch(&name, &blob(b"less")).await.unwrap_err().to_string();
    assert!(error.ends_with("is longer than 4 bytes"), "{error}");
    let wanted = blob(b"{}").digest;
    let error = repository(&name, None).manifest(&wanted).await.unwrap_err().to_string();
    assert_eq!(error, format!("manifest verification failed for digest {wanted}"));
    let error = repository(&name, None).document(&blob(b"known")).await.unwrap_err().to_string();
    assert!(error.starts_with("image config verification failed"), "{error}");
}

#[tokio::test]
async fn credentials_are_not_sent_to_redirect_targets() {
    let content = b"content";
    let (other_host, other_requests) = registry(|_, _| http("200 OK", "", content));
    let target = other_host.clone();
    let (name, seen) = registry(move |_, head| match head.to_lowercase().contains("authorization: basic") {
        true => http("307 Temporary Redirect", &format!("Location: http://{target}/bucket?key=x\r\n"), b""),
        false => http("401 Unauthorized", "WWW-Authenticate: Basic realm=\"x\"\r\n", b""),
    });

    let dir = tempfile::tempdir().unwrap();
    let repository = repository(&name, ann());
    repository.blob(&blob(content), &dir.path().join("blob"), &no_progress()).await.unwrap();
    assert_eq!(seen.lock().unwrap().len(), 2);
    let seen = other_requests.lock().unwrap();
    assert!(seen.len() == 1 && !seen[0].to_lowercase().contains("authorization"), "{seen:?}");
}

#[tokio::test]
async fn token_is_fetched_for_the_challenged_scope() {
    let (issuer, token_requests) = registry(|_, _| http("200 OK", "", br#"{"token":"t0ken"}"#));
    let (name, _) = registry(move |_, head| match head.contains("Bearer t0ken") {
        true => http("200 OK", "", br#"{"tags":["1"]}"#),
        false => {
            let scope = "repository:a/tiny:pull";
            let challenge = format!("Bearer realm=\"http://{issuer}/token\",service=\"reg\",scope=\"{scope}\"");
            http("401 Unauthorized", &format!("WWW-Authenticate: {challenge}\r\n"), b"")
        }
    });

    assert_eq!(repository(&name, ann()).tags().await, Ok(vec!["1".to_owned()]));

    let token_requests = token_requests.lock().unwrap().join("");
    assert!(
        token_requests.starts_with("GET /token?account=ann&service=reg&scope=repository%3Aa%2Ftiny%3Apull "),
        "{token_requests}"
    );
    let basic = base64::engine::general_purpose::STANDARD.encode("ann:secret");
    assert!(
        token_requests.to_lowercase().contains(&format!("authorization: basic {basic}").to_lowercase()),
        "{token_requests}"
    );
}

#[tokio::test]
async fn errors_match_dockers_messages() {
    let (name, _) = registry(|line, _| match line {
        "GET /v2/" => http("401 Unauthorized", "WWW-Authenticate: Basic realm=\"x\"\r\n", b""),
        "GET /v2/a/tiny/manifests/no" => {
            http("404 Not Found", "", br#"{"errors":[{"code":"MANIFEST_UNKNOWN","message":"manifest unknown"}]}"#)
        }
        "GET /v2/a/tiny/manifests/mad" => http("302 Found", "Location: /v2/a/tiny/manifests/mad\r\n", b""),
        _ => http("500 Internal Server Error", "", b"<html>"),
    });

    let message = async |reference: &str| repository(&name, None).manifest(reference).await.unwrap_err().to_string();
    assert_eq!(message("no").await, "manifest unknown: manifest unknown");
    assert_eq!(message("1").await, "received unexpected HTTP status: 500 Internal Server Error");
    assert!(message("mad").await.ends_with("stopped after 8 redirects"));

    let error = repository(&name, None).try_login().await.unwrap_err().to_string();
    assert_eq!(error, format!("login attempt to http://{name}/v2/ failed with status: 401 Unauthorized"));

    let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let error = repository(&free, None).reach().await.unwrap_err().to_string();
    assert_eq!(error, format!("Get \"http://{free}/v2/\": dial tcp {free}: connect: connection refused"));
}

#[tokio::test]
async fn upload_is_a_single_put_to_the_returned_location() {
    let (name, seen) = registry(|line, _| match line.split(' ').next() {
        Some("POST") => http("202 Accepted", "Location: /v2/a/tiny/blobs/uploads/1?state=x\r\n", b""),
        _ => http("201 Created", "", b""),
    });
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("blob");
    let sent = blob(b"content");
    std::fs::write(&file, "content").unwrap();

    repository(&name, None).upload(&sent, &file, no_progress()).await.unwrap();
    let seen = seen.lock().unwrap();
    assert!(
        seen[1].starts_with(&format!("PUT /v2/a/tiny/blobs/uploads/1?state=x&digest={} ", sent.digest)),
        "{seen:?}"
    );
    assert!(seen[1].ends_with("content"));
}

#[tokio::test]
async fn a_redirected_manifest_counts_as_pushed_only_if_it_was_stored() {
    let (name, seen) = registry(|line, _| match line {
        "PUT /v2/a/tiny/manifests/kept" => {
            http("307 Temporary Redirect", "Location: ../../new/manifests/kept\r\n", b"")
        }
        "PUT /v2/a/new/manifests/kept" => http("201 Created", "", b""),
        "PUT /v2/a/tiny/manifests/lost" => http("302 Found", "Location: /login\r\n", b""),
        _ => http("200 OK", "", b""),
    });
    let push = async |tag| repository(&name, None).put_manifest(tag, "application/json", b"{}".to_vec()).await;
    assert_eq!(push("kept").await, Ok(()));
    assert!(seen.lock().unwrap()[1].ends_with("{}"));
    assert_eq!(push("lost").await.unwrap_err().to_string(), "received unexpected HTTP status: 302 Found");
}

#[tokio::test]
async fn a_location_is_relative_to_the_request_that_it_answers() {
    let (name, seen) = registry(|line, head| {
        let host = head.lines().find_map(|line| line.strip_prefix("host: ")).unwrap();
        match line {
            "POST /v2/a/tiny/blobs/uploads/" => {
                http("308 Permanent Redirect", &format!("Location: //{host}/store/new\r\n"), b"")
            }
            "POST /store/new" => http("202 Accepted", "Location: 17?state=x\r\n", b""),
            _ => http("201 Created", "", b""),
        }
    });
    let digest = blob(b"content").digest;
    repository(&name, None).upload_bytes(&digest, b"content".to_vec()).await.unwrap();
    let seen = seen.lock().unwrap();
    assert!(seen[2].starts_with(&format!("PUT /store/17?state=x&digest={digest} ")), "{seen:?}");
}

#[tokio::test]
async fn a_busy_registry_is_asked_again_but_a_long_rate_limit_is_reported_at_once() {
    let responses = Mutex::new(vec![
        http("200 OK", "", b"content"),
        http("429 Too Many Requests", "Retry-After: 0\r\n", b""),
        http("502 Bad Gateway", "", b"<html>"),
    ]);
    let (name, _) = registry(move |_, _| responses.lock().unwrap().pop().unwrap());
    assert_eq!(fetch(&name, &blob(b"content")).await.unwrap(), b"content");

    let body = br#"{"errors":[{"code":"TOOMANYREQUESTS","message":"pull limit reached"}]}"#;
    let (name, seen) = registry(|_, _| http("429 Too Many Requests", "Retry-After: 7200\r\n", body));
    let error = repository(&name, None).manifest("1").await.unwrap_err().to_string();
    assert_eq!(error, "toomanyrequests: pull limit reached (try again in 120 min)");
    assert_eq!(seen.lock().unwrap().len(), 1);
}
