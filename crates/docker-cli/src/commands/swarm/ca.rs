//! `docker swarm ca`

use docker_api::query::{QueryParams, UpdateSwarm};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{external_cas, read_pem};
use crate::command::{Arity, Command};
use crate::commands::screen::Screen;
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::flags::Duration;
use crate::progress::Message;
use crate::spec::json::{child, int, object_mut, set_given, text, truth};
use crate::spec::kinds::{ExternalCa, PemFile};

crate::flags! { struct Flags;
    ca_cert: Option<PemFile>, "File with the new root certificate";
    ca_key: Option<PemFile>, "File with the key of the new root certificate";
    cert_expiry: Option<Duration> = "2160h0m0s", "Validity period of node certificates";
    detach ('d'): bool, "Do not wait for the rotation";
    external_ca: ExternalCa, "External certificate authorities";
    quiet ('q'): bool, "Do not show progress";
    rotate: bool, "Rotate the root certificate";
}

pub fn command() -> Command {
    Command::new("ca", "[OPTIONS]", "Show or rotate the root certificate", Arity::None, run)
}

async fn run(context: &Context, flags: Flags, _: Vec<String>) -> Result {
    let change = CaChange {
        certificate: pem_file(context, "--ca-cert", &flags.ca_cert)?,
        key: pem_file(context, "--ca-key", &flags.ca_key)?,
        authorities: external_cas(context, &flags.external_ca, command)?,
        expiry: flags.cert_expiry,
    };
    let mut swarm = context.client.get("/swarm").await?;
    if !flags.rotate {
        change.require_empty()?;
        return show(context, &swarm);
    }

    change.validate()?;
    change.apply(&mut swarm);
    let query = UpdateSwarm { version: Some(int(&swarm, "Version.Index") as u64), ..Default::default() };
    context.client.post("/swarm/update", &query.to_query(), Some(swarm["Spec"].clone())).await?;
    if flags.detach {
        return Ok(());
    }

    watch(context, flags.quiet).await?;
    if flags.quiet {
        return Ok(());
    }
    show(context, &context.client.get("/swarm").await?)
}

/// The flags that change the CA, with their files read.
struct CaChange {
    certificate: Option<String>,
    key: Option<String>,
    authorities: Option<Vec<Value>>,
    expiry: Option<i64>,
}

impl CaChange {
    fn require_empty(&self) -> Result {
        let Self { certificate, key, authorities, expiry } = self;
        let given = [
            ("ca-cert", certificate.is_some()),
            ("ca-key", key.is_some()),
            ("cert-expiry", expiry.is_some()),
            ("external-ca", authorities.is_some()),
        ];
        match given.iter().find(|(_, given)| *given) {
            Some((name, _)) => {
                Err(CliError::new(format!("`--{name}` flag requires the `--rotate` flag to update the CA")))
            }
            None => Ok(()),
        }
    }

    fn validate(&self) -> Result {
        let Self { certificate, key, authorities, .. } = self;
        if authorities.is_some() && certificate.is_none() {
            return Err(CliError::new(
                "rotating to an external CA requires the `--ca-cert` flag to specify the external CA's cert - to add an external CA \
                    with the current root CA certificate, use the `update` command instead",
            ));
        }
        if certificate.is_some() && authorities.is_none() && key.is_none() {
            return Err(CliError::new(
                "the --ca-cert flag requires that a --ca-key flag and/or --external-ca flag be provided as well",
            ));
        }
        Ok(())
    }

    fn apply(self, swarm: &mut Value) {
        let Self { certificate, key, authorities, expiry } = self;
        let rotations = int(swarm, "Spec.CAConfig.ForceRotate") + 1;
        let config = object_mut(child(&mut swarm["Spec"], "CAConfig"));

        // Without a given root CA, a change of this counter makes the swarm generate one.
        if certificate.is_none() && key.is_none() {
            config.insert("ForceRotate".into(), json!(rotations));
        }
        if let Some(mut authorities) = authorities {
            // The external CAs will sign on behalf of the new root CA, so the new root certificate replaces each CA's
            // `cacert` option.
            for authority in &mut authorities {
                authority["CACert"] = json!(certificate);
            }
            config.insert("ExternalCAs".into(), json!(authorities));
        }

        set_given(
            &mut swarm["Spec"]["CAConfig"],
            [("SigningCACert", json!(certificate)), ("SigningCAKey", json!(key)), ("NodeCertExpiry", json!(expiry))],
        );
    }
}

fn pem_file(context: &Context, flag: &str, path: &Option<String>) -> Result<Option<String>> {
    let Some(path) = path else { return Ok(None) };
    let read = read_pem(context, path);
    read.map(Some).map_err(|reason| command().invalid_flag(&context.path, flag, path, &reason.to_string()))
}

fn show(context: &Context, swarm: &Value) -> Result {
    match text(swarm, "TLSInfo.TrustRoot").trim() {
        "" => Err(CliError::new("No CA information available")),
        root => {
            context.line(root);
            Ok(())
        }
    }
}

/// Waits until every node has a certificate issued by the new root CA and trusts that CA.
async fn watch(context: &Context, quiet: bool) -> Result {
    let mut screen = Screen::new(context, quiet).await;
    screen.show(&Message::new("desired root digest", ""));
    screen.show(&Message::new(CERTIFICATES, ""));
    screen.show(&Message::new(ROOTS, " "));

    loop {
        let swarm = context.client.get("/swarm").await?;
        let nodes = context.client.get("/nodes").await?;
        let nodes = nodes.as_array().map_or(&[][..], Vec::as_slice);
        let progress = Progress::new(&swarm, nodes);

        let digest = Sha256::digest(text(&swarm, "TLSInfo.TrustRoot"));
        screen.show(&Message::new("desired root digest", format!("sha256:{}", hex::encode(digest))));
        screen.show(&Message::counted(CERTIFICATES, "", progress.certificates, progress.nodes, "nodes"));
        screen.show(&Message::counted(ROOTS, " ", progress.roots, progress.nodes, "nodes"));

        if progress.roots == progress.nodes {
            return Ok(());
        }
        if !screen.pause().await {
            // Docker's message goes on to mention a SwarmKit tool. This CLI leaves that part out, because the tool
            // doesn't ship with Docker.
            screen.plain("Operation continuing in background.");
            return Ok(());
        }
    }
}

const CERTIFICATES: &str = "  rotated TLS certificates";
const ROOTS: &str = "  rotated CA certificates";

/// The progress of a root CA rotation, as counts of nodes.
struct Progress {
    nodes: u64,
    /// The number of nodes with a certificate issued by the new root CA.
    certificates: u64,
    /// The number of nodes that trust the new root CA. This is 0 until every node has its new certificate.
    roots: u64,
}

impl Progress {
    fn new(swarm: &Value, nodes: &[Value]) -> Self {
        let all = nodes.len() as u64;
        let certificates = count_matching(swarm, nodes, &["CertIssuerSubject", "CertIssuerPublicKey"]);
        let finished = certificates == all && !truth(swarm, "RootRotationInProgress");
        let roots = if finished { count_matching(swarm, nodes, &["TrustRoot"]) } else { 0 };
        Self { nodes: all, certificates, roots }
    }
}

/// Counts the nodes whose `TLSInfo` agrees with the swarm's in all of `keys`.
fn count_matching(swarm: &Value, nodes: &[Value], keys: &[&str]) -> u64 {
    let agrees = |node: &Value, key| text(&node["Description"]["TLSInfo"], key) == text(&swarm["TLSInfo"], key);
    nodes.iter().filter(|node| keys.iter().all(|key| agrees(node, key))).count() as u64
}
