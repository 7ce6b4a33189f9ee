//! Tests against Distribution, the registry that Docker Hub is based on, with TLS and token authentication, directly and
//! through Tinyproxy. Everything listens on loopback. `.ci/run deep` installs both programs and runs these tests.
#![allow(clippy::unwrap_used, missing_docs)]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use registry_client::{Descriptor, Error, Login, ProgressFn, Proxies, Repository, Server, Trust};
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use serde_json::json;
use sha2::{Digest, Sha256};

type Identity = rcgen::CertifiedKey<rcgen::KeyPair>;

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

/// A server process, which is stopped on drop.
struct Process {
    child: Child,
    address: String,
}

impl Process {
    /// Runs `program ARGS CONFIG_FILE` and waits until it listens. `config` is given a free port.
    fn start(program: &str, args: &[&str], dir: &Path, config: impl Fn(u16) -> String) -> Self {
        let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let file = dir.join(program);
        std::fs::write(&file, config(port)).unwrap();
        let child = Command::new(program).args(args).arg(file).current_dir(dir).stdout(Stdio::null()).spawn();
        let child = child.unwrap_or_else(|error| panic!("cannot run {program}: {error}"));

        let process = Self { child, address: format!("127.0.0.1:{port}") };
        let began = Instant::now();
        while TcpStream::connect(&process.address).is_err() {
            assert!(began.elapsed() < Duration::from_secs(60), "{program} doesn't listen");
            std::thread::sleep(Duration::from_millis(20));
        }
        process
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Answers one request for a token. As on Docker Hub, anyone may pull from `library/`, and a token is issued even if it
/// grants nothing. Ann, with her password or her identity token, may do everything.
fn issue_token(mut stream: TcpStream, identity: &Identity) {
    let (head, form) = read_head_and_form(&stream);
    let values = |name| form_urlencoded::parse(&form).filter(move |(key, _)| key == name).map(|(_, value)| value);

    let basic_login = header(&head, "authorization: Basic ").map(|login| STANDARD.decode(login).unwrap());
    let identity_token = values("refresh_token").next().map(|token| token.as_bytes().to_vec());
    let is_ann = match basic_login.or(identity_token).as_deref() {
        None => false,
        Some(b"ann:secret" | b"r3fresh") => true,
        Some(_) => {
            stream.write_all(b"HTTP/1.1 401 Unauthorized\r\nConnection: close\r\nContent-Length: 0\r\n\r\n").unwrap();
            return;
        }
    };

    let access: Vec<_> = values("scope").map(|scope| grant(&scope, is_ann)).collect();
    let body = json!({ "access_token": signed_token(&access, identity) }).to_string();
    write!(stream, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
}

/// Reads a request, and returns the lines of its head and its URL-encoded parameters.
fn read_head_and_form(stream: &TcpStream) -> (Vec<String>, Vec<u8>) {
    let mut reader = BufReader::new(stream);
    let head: Vec<String> = (&mut reader).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();

    // The parameters are in the body of a POST, or in the query of a GET.
    let mut form = vec![0; header(&head, "content-length: ").map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut form).unwrap();
    if head[0].starts_with("GET") {
        // The request line is `GET PATH?QUERY HTTP/1.1`.
        let query = head[0].split([' ', '?']).nth(2).unwrap_or_default();
        form.extend(query.bytes());
    }
    (head, form)
}

fn header<'a>(head: &'a [String], prefix: &str) -> Option<&'a str> {
    head.iter().find_map(|line| line.strip_prefix(prefix))
}

/// Returns the access that a user gets to the repository in `scope`.
fn grant(scope: &str, is_ann: bool) -> serde_json::Value {
    let name = scope.split(':').nth(1).unwrap();
    let actions: &[&str] = if is_ann {
        &["pull", "push"]
    } else if name.starts_with("library/") {
        &["pull"]
    } else {
        &[]
    };
    json!({ "type": "repository", "name": name, "actions": actions })
}

fn signed_token(access: &[serde_json::Value], identity: &Identity) -> String {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let claims = json!({ "iss": "issuer", "aud": "registry", "nbf": now - 60, "exp": now + 300, "access": access });
    let head = json!({ "typ": "JWT", "alg": "ES256", "x5c": [STANDARD.encode(identity.cert.der())] });
    let signed = [head, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");

    let random = ring::rand::SystemRandom::new();
    let key =
        EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &identity.signing_key.serialize_der(), &random);
    let signature = URL_SAFE_NO_PAD.encode(key.unwrap().sign(&random, signed.as_bytes()).unwrap());
    format!("{signed}.{signature}")
}

struct Registry {
    process: Process,
    trust: Trust,
    dir: tempfile::TempDir,
}

impl Registry {
    /// Starts a registry with TLS and no authentication, or with plain HTTP and tokens.
    fn start(is_tls: bool) -> Self {
        let dir = tempfile::tempdir().unwrap();
        // The key also signs tokens, with ES256.
        let signing_key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let cert = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap().self_signed(&signing_key).unwrap();
        let identity = Identity { cert, signing_key };
        let trust = Trust { roots: vec![identity.cert.pem().into_bytes()], plain: !is_tls };
        std::fs::write(dir.path().join("cert.pem"), identity.cert.pem()).unwrap();
        std::fs::write(dir.path().join("key.pem"), identity.signing_key.serialize_pem()).unwrap();

        let issuer = TcpListener::bind("127.0.0.1:0").unwrap();
        let realm = format!("http://{}/token", issuer.local_addr().unwrap());
        std::thread::spawn(move || issuer.incoming().for_each(|stream| issue_token(stream.unwrap(), &identity)));

        let process = Process::start("docker-registry", &["serve"], dir.path(), |port| {
            let mut config = json!({
                "version": 0.1,
                "log": { "level": "error" },
                "storage": { "filesystem": { "rootdirectory": dir.path().join("data") } },
                "http": { "addr": format!("127.0.0.1:{port}"), "relativeurls": true, "secret": "test" },
            });
            if is_tls {
                config["http"]["tls"] = json!({ "certificate": "cert.pem", "key": "key.pem" });
            } else {
                config["auth"]["token"] =
                    json!({ "realm": realm, "service": "registry", "issuer": "issuer", "rootcertbundle": "cert.pem" });
            }
            config.to_string()
        });
        Self { process, trust, dir }
    }

    fn repository(&self, name: &str, login: Option<(&str, &str)>, proxies: &Proxies) -> Repository {
        let server = Server::new(&self.process.address, &self.trust).unwrap().through(proxies.clone());
        Repository::new(
            server,
            name,
            login.map(|(user, password)| Login { user: user.into(), password: password.into() }),
        )
    }
}

fn layer() -> Vec<u8> {
    (0..100_000u32).flat_map(u32::to_le_bytes).collect()
}

fn describe(media_type: &str, content: &[u8]) -> Descriptor {
    let digest = format!("sha256:{}", hex::encode(Sha256::digest(content)));
    Descriptor { media_type: media_type.into(), size: content.len() as u64, digest, platform: None }
}

async fn push(repository: &Repository) -> Result<(), Error> {
    let config = describe("application/vnd.oci.image.config.v1+json", b"{}");
    let blob = describe("application/vnd.oci.image.layer.v1.tar", &layer());
    repository.upload_bytes(&config.digest, b"{}".to_vec()).await?;
    repository.upload_bytes(&blob.digest, layer()).await?;
    let manifest = json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [blob] });
    repository.put_manifest("1", MANIFEST, manifest.to_string().into_bytes()).await
}

async fn pull(repository: &Repository) -> Result<(), Error> {
    let registry_client::Document::Image { layers, .. } = repository.manifest("1").await?.read()? else {
        panic!("an index")
    };
    let dir = tempfile::tempdir().unwrap();
    let progress: ProgressFn = Arc::new(|_| {});
    repository.blob(&layers[0], &dir.path().join("layer"), &progress).await?;
    assert!(std::fs::read(dir.path().join("layer")).unwrap() == layer());
    Ok(())
}

#[tokio::test]
#[ignore = "needs docker-registry"]
async fn tokens_decide_who_may_pull_and_push() {
    let registry = Registry::start(false);
    let open = |name, login| registry.repository(name, login, &Proxies::default());
    let ann = Some(("ann", "secret"));
    let denied = "denied: requested access to the resource is denied";

    // Anyone may pull from `library/`, but only Ann may push.
    push(&open("library/app", ann)).await.unwrap();
    pull(&open("library/app", None)).await.unwrap();
    assert_eq!(push(&open("library/app", None)).await.unwrap_err().to_string(), denied);

    // A private repository needs Ann's identity token or her password.
    let header = STANDARD.encode(r#"{"username":"ann","identitytoken":"r3fresh"}"#);
    let Login { user, password } = Login::from_header(&header).unwrap();
    push(&open("ann/private", Some((&user, &password)))).await.unwrap();
    pull(&open("ann/private", ann)).await.unwrap();
    assert_eq!(pull(&open("ann/private", None)).await.unwrap_err().to_string(), denied);
    for wrong in [("ann", "wrong"), ("<token>", "expired")] {
        let error = pull(&open("ann/private", Some(wrong))).await.unwrap_err();
        assert_eq!(error.to_string(), "unauthorized: authentication required");
    }

    // Mounting a layer needs access to two repositories.
    assert!(open("ann/copy", ann).mount(&describe("", &layer()).digest, "ann/private").await.unwrap());
}

#[tokio::test]
#[ignore = "needs docker-registry and tinyproxy"]
async fn transfers_pass_through_a_proxy_that_needs_a_password() {
    for is_tls in [true, false] {
        let registry = Registry::start(is_tls);
        let proxy = Process::start("tinyproxy", &["-d", "-c"], registry.dir.path(), |port| {
            format!("Listen 127.0.0.1\nPort {port}\nBasicAuth bob hunter2\n")
        });
        let address = proxy.address.clone();
        let open = |login: &str, no_proxy: &str| {
            let url = format!("http://{login}{address}");
            registry.repository("library/app", Some(("ann", "secret")), &Proxies::new(&url, &url, no_proxy))
        };

        push(&open("bob:hunter2@", "")).await.unwrap();
        pull(&open("bob:hunter2@", "")).await.unwrap();

        // A missing password is reported, and a wrong one isn't repeated in the error.
        let error = pull(&open("", "")).await.unwrap_err().to_string();
        assert!(
            error.contains(&format!("the proxy {address} responded with 407 Proxy Authentication Required; check")),
            "{error}"
        );
        let error = pull(&open("bob:guess@", "")).await.unwrap_err().to_string();
        assert!(!error.contains("guess"), "{error}");

        // Once the proxy is gone, only a pull that bypasses it works.
        drop(proxy);
        let error = pull(&open("bob:hunter2@", "")).await.unwrap_err().to_string();
        assert!(
            error.ends_with(&format!("proxyconnect tcp: dial tcp {address}: connect: connection refused")),
            "{error}"
        );
        pull(&open("bob:hunter2@", "127.0.0.0/8")).await.unwrap();
    }
}
