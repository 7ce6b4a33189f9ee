//! Tests reaching a remote engine over TLS and SSH, with `docker`, the console and `run --engine remote`.
#![allow(clippy::unwrap_used)]

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;

use crate::serve::Book;
use crate::support::{Cluster, CommandResult, User, write_program};

/// Creates a CA and certificates for the engine and a client. Writes the client's files, and returns the engine's
/// configuration.
fn certificates(client_dir: &Path) -> rustls::ServerConfig {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = params.self_signed(&key).unwrap();
    let issuer = Issuer::new(params, key);

    let signed = |name: &str| {
        let key = KeyPair::generate().unwrap();
        let certificate = CertificateParams::new(vec![name.to_owned()]).unwrap().signed_by(&key, &issuer).unwrap();
        (certificate.pem(), key.serialize_pem())
    };

    let (client_certificate, client_key) = signed("me");
    for (name, text) in [("ca.pem", &authority.pem()), ("cert.pem", &client_certificate), ("key.pem", &client_key)] {
        std::fs::write(client_dir.join(name), text).unwrap();
        std::fs::set_permissions(client_dir.join(name), std::fs::Permissions::from_mode(0o644)).unwrap();
    }

    let (engine_certificate, engine_key) = signed("localhost");
    server_config(authority.der().clone(), &engine_certificate, &engine_key)
}

/// Configures a server with this PEM certificate and key. It accepts only clients that `authority` has signed.
fn server_config(authority: CertificateDer<'static>, certificate: &str, key: &str) -> rustls::ServerConfig {
    let mut roots = RootCertStore::empty();
    roots.add(authority).unwrap();
    let provider = Arc::new(tls_provider::provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone()).build().unwrap();

    rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier)
        .with_single_cert(
            vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()],
            PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap(),
        )
        .unwrap()
}

/// Proxies authenticated TLS connections to a local socket, like `dockerd --tlsverify`. Returns the port.
fn listen(config: rustls::ServerConfig, socket: PathBuf) -> u16 {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    listener.set_nonblocking(true).unwrap();

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    std::thread::spawn(move || {
        runtime.block_on(async move {
            let listener = tokio::net::TcpListener::from_std(listener).unwrap();
            while let Ok((stream, _)) = listener.accept().await {
                let acceptor = acceptor.clone();
                let socket = socket.clone();
                tokio::spawn(async move {
                    let mut client = acceptor.accept(stream).await?;
                    let mut engine = tokio::net::UnixStream::connect(socket).await?;
                    tokio::io::copy_bidirectional(&mut client, &mut engine).await
                });
            }
        });
    });
    port
}

#[test]
fn remote_swarm_is_reachable_over_tls_and_ssh() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    c.ok("manager1 service create -d --name kept --replicas 0 swarmlab/tools:1.0 sleep 1000");
    let home = c.user.folder("home");
    let port = listen(certificates(&home), c.socket("manager1"));
    install_fake_ssh(&c, &home);

    let tls_address = format!("tcp://localhost:{port}");
    let tls_host = ("DOCKER_HOST", tls_address.as_str());
    let verify = ("DOCKER_TLS_VERIFY", "1");
    let own_ca = ("DOCKER_CERT_PATH", home.to_str().unwrap());
    let client = Client { user: &c.user, home: &home };
    client.reaches_the_swarm(&[tls_host, verify, own_ca]);
    client.reaches_the_swarm(&[("DOCKER_HOST", "ssh://me@far")]);

    // The fake `ssh` only knows the host `far`. For any other, it fails and prints its arguments.
    let ssh_error = "stderr=who is -o ConnectTimeout=30 -T -- near docker system dial-stdio";
    client.is_refused(&[("DOCKER_HOST", "ssh://near")], ssh_error);
    client.is_refused(&[tls_host, verify], ".docker/ca.pem: no such file or directory");

    // With another CA's files, the client rejects the engine. If it doesn't verify, the engine rejects the client.
    let other_dir = c.user.folder("strange");
    drop(certificates(&other_dir));
    let other_ca = ("DOCKER_CERT_PATH", other_dir.to_str().unwrap());
    client.is_refused(&[tls_host, verify, other_ca], "certificate signed by unknown authority");
    client.is_refused(&[tls_host, ("DOCKER_TLS", "1"), other_ca], "check your TLS client certification settings");
}

/// Writes an `ssh` that runs `ssh OPTIONS -- far docker ARGS` locally, against manager1. For any other host, it prints
/// its arguments and fails.
fn install_fake_ssh(c: &Cluster, dir: &Path) {
    let binary = c.user.command(&[]).get_program().to_str().unwrap().to_owned();
    let socket = c.socket("manager1").display().to_string();
    let script = format!(
        r#"#!/bin/sh
all=$*
while [ "$1" != -- ]; do shift; done
[ "$2" = far ] || {{ echo "who is $all" >&2; exit 255; }}
shift 3
DOCKER_HOST=unix://{socket} exec {binary} docker "$@"
"#
    );

    write_program(&dir.join("ssh"), script.as_bytes());
}

/// A user who selects an engine with environment variables.
struct Client<'a> {
    user: &'a User,
    /// The home directory. It comes first in `PATH`, because it holds the fake `ssh`.
    home: &'a Path,
}

impl Client<'_> {
    fn reaches_the_swarm(&self, env: &[(&str, &str)]) {
        let services = self.run(env, &["docker", "service", "ls", "--format", "{{.Name}}"]);
        assert_eq!((services.code, services.out.trim()), (Some(0), "kept"), "{env:?}: {services:?}");

        // `docker run` hijacks the connection for streaming.
        let printed = self.run(env, &["docker", "run", "--rm", "swarmlab/tools:1.0", "echo", "hi"]);
        assert_eq!((printed.code, printed.out.trim()), (Some(0), "hi"), "{env:?}: {printed:?}");

        let step = ["run", "chapter-3", "--engine", "remote", "--step", "inspect", "--format", "plain"];
        let chapter = self.run(env, &step);
        assert_eq!(chapter.code, Some(0), "{env:?}: {chapter:?}");

        let console = Book::of(self.command(env, &["console", "--port", "0"]));
        crate::console::Page::open(&console).awaits("service:", &serde_json::json!({ "name": "kept" }));
    }

    fn is_refused(&self, env: &[(&str, &str)], message: &str) {
        let done = self.run(env, &["docker", "ps"]);
        assert!(done.code == Some(1) && done.err.contains(message), "{env:?}: {done:?}");
    }

    fn run(&self, env: &[(&str, &str)], args: &[&str]) -> CommandResult {
        CommandResult::of(self.command(env, args).output().unwrap())
    }

    fn command(&self, env: &[(&str, &str)], args: &[&str]) -> Command {
        let path = format!("{}:{}", self.home.display(), std::env::var("PATH").unwrap());
        let mut command = self.user.command(args);
        command.env("PATH", path).env("HOME", self.home).envs(env.iter().copied());
        command
    }
}
