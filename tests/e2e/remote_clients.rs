//! Tests reaching a remote engine over TLS and SSH, with `docker`, the console and `run --engine remote`.
#![allow(clippy::unwrap_used)]

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;

use crate::serve::Book;
use crate::support::{Cluster, CommandResult};

/// Creates a CA and certificates for the engine and a client. Writes the client's files, and returns the engine's
/// configuration.
fn certificates(client: &Path) -> rustls::ServerConfig {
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

    let (certificate, key) = signed("me");
    for (name, text) in [("ca.pem", &authority.pem()), ("cert.pem", &certificate), ("key.pem", &key)] {
        std::fs::write(client.join(name), text).unwrap();
        std::fs::set_permissions(client.join(name), std::fs::Permissions::from_mode(0o644)).unwrap();
    }

    let mut roots = RootCertStore::empty();
    roots.add(authority.der().clone()).unwrap();
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone()).build().unwrap();

    let (certificate, key) = signed("localhost");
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

    // A fake `ssh` runs the remote command locally.
    let ssh = home.join("ssh");
    let binary = c.user.command(&[]).get_program().to_str().unwrap().to_owned();
    let socket = c.socket("manager1");
    let script = format!(
        "#!/bin/sh\nall=$*\nwhile [ \"$1\" != -- ]; do shift; done\n\
         [ \"$2\" = far ] || {{ echo \"who is $all\" >&2; exit 255; }}\nshift 3\n\
         DOCKER_HOST=unix://{} exec {binary} docker \"$@\"\n",
        socket.display()
    );
    std::fs::write(&ssh, script).unwrap();
    std::fs::set_permissions(&ssh, std::fs::Permissions::from_mode(0o755)).unwrap();
    let path = format!("{}:{}", home.display(), std::env::var("PATH").unwrap());

    let tls_host = format!("tcp://localhost:{port}");
    let by_certificate =
        [("DOCKER_HOST", tls_host.as_str()), ("DOCKER_TLS_VERIFY", "1"), ("DOCKER_CERT_PATH", home.to_str().unwrap())];
    for environment in [&by_certificate[..], &[("DOCKER_HOST", "ssh://me@far")]] {
        let run = |args: &[&str]| {
            let mut command = c.user.command(args);
            command.env("PATH", &path).env("HOME", &home).envs(environment.iter().copied());
            command
        };
        let services = CommandResult::of(run(&["docker", "service", "ls", "--format", "{{.Name}}"]).output().unwrap());
        assert_eq!((services.code, services.out.trim()), (Some(0), "kept"), "{environment:?}: {services:?}");
        // `docker run` hijacks the connection for streaming.
        let printed =
            CommandResult::of(run(&["docker", "run", "--rm", "swarmlab/tools:1.0", "echo", "hi"]).output().unwrap());
        assert_eq!((printed.code, printed.out.trim()), (Some(0), "hi"), "{environment:?}: {printed:?}");

        let step = ["run", "chapter-3", "--engine", "remote", "--step", "inspect", "--format", "plain"];
        let chapter = CommandResult::of(run(&step).output().unwrap());
        assert_eq!(chapter.code, Some(0), "{environment:?}: {chapter:?}");

        let console = Book::of(run(&["console", "--port", "0"]));
        crate::console::Page::open(&console).awaits("service:", &serde_json::json!({ "name": "kept" }));
    }

    let refused = |set: &[(&str, &str)], says: &str| {
        let mut command = c.user.command(&["docker", "ps"]);
        command.env("PATH", &path).env("HOME", &home).envs(set.iter().copied());
        let done = CommandResult::of(command.output().unwrap());
        assert!(done.code == Some(1) && done.err.contains(says), "{set:?}: {done:?}");
    };
    refused(&[("DOCKER_HOST", "ssh://near")], "stderr=who is -o ConnectTimeout=30 -T -- near docker system dial-stdio");
    refused(&[by_certificate[0], ("DOCKER_TLS_VERIFY", "1")], ".docker/ca.pem: no such file or directory");
    let other_ca = c.user.folder("strange");
    drop(certificates(&other_ca));
    let other_ca = ("DOCKER_CERT_PATH", other_ca.to_str().unwrap());
    refused(&[by_certificate[0], by_certificate[1], other_ca], "certificate signed by unknown authority");
    refused(&[by_certificate[0], ("DOCKER_TLS", "1"), other_ca], "check your TLS client certification settings");
}
