//! Converts the swarm's settings and the `init`, `join` and `unlock` requests to and from JSON.

use serde_json::{Value, json};
use swarm_types::{
    Cluster, ClusterSpec, ExternalCa, GivenRoot, InitOptions, JoinOptions, NodeAvailability, NodeTlsInfo, RootCa,
    SecretString,
};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::json::nanos;
use super::node::{read_availability, tls_info};
use super::{Fields, InvalidField, Result, Writer, annotations, driver, object, read_driver};

/// Formats the swarm for `GET /swarm`.
pub fn swarm(from: &Cluster) -> Value {
    cluster_info(from)
        .put(
            "JoinTokens",
            json!({"Worker": from.root_ca.join_tokens.worker.0, "Manager": from.root_ca.join_tokens.manager.0}),
        )
        .build()
}

/// Formats the swarm without its join tokens, for `GET /info`.
pub fn cluster_info(from: &Cluster) -> Writer {
    object(from.id, &from.meta)
        .put("Spec", cluster_spec(&from.spec))
        .put("TLSInfo", tls_info(&root_info(&from.root_ca)))
        .put("RootRotationInProgress", from.root_ca.rotation.is_some())
        .put("DefaultAddrPool", json!(from.default_address_pool))
        .put("SubnetSize", from.subnet_size)
        .put("DataPathPort", from.data_path_port)
}

/// Returns the trusted root CA certificate, plus the subject and public key (in DER) of the CA that signs node
/// certificates. These are normally the same CA. During a CA rotation, the old CA is still the trusted root, while the
/// new CA does the signing.
fn root_info(root: &RootCa) -> NodeTlsInfo {
    let mut info = NodeTlsInfo { trust_root: root.certificate.clone(), ..NodeTlsInfo::default() };
    let signs = root.rotation.as_ref().map_or(&root.certificate, |new| &new.certificate);
    if let Ok((_, pem)) = x509_parser::pem::parse_x509_pem(signs.as_bytes())
        && let Ok((_, certificate)) = X509Certificate::from_der(&pem.contents)
    {
        info.cert_issuer_subject = certificate.subject().as_raw().to_vec();
        info.cert_issuer_public_key = certificate.public_key().raw.to_vec();
    }
    info
}

fn cluster_spec(from: &ClusterSpec) -> Value {
    let raft = json!({
        "SnapshotInterval": from.raft.snapshot_interval,
        "KeepOldSnapshots": from.raft.keep_old_snapshots,
        "LogEntriesForSlowFollowers": from.raft.log_entries_for_slow_followers,
        "ElectionTick": from.raft.election_tick,
        "HeartbeatTick": from.raft.heartbeat_tick,
    });

    let external = from.external_cas.iter().map(|authority| {
        Writer::default()
            .put("Protocol", "cfssl")
            .put("URL", authority.url.as_str())
            .map("Options", &authority.options)
            .put("CACert", authority.certificate.as_str())
            .build()
    });
    // If the user supplied the root CA certificate, leave it out of the response. Clients update the swarm by sending
    // back the spec that they read, so their update would otherwise contain the certificate without its private key.
    let ca = Writer::default()
        .list("ExternalCAs", external)
        .duration("NodeCertExpiry", from.node_cert_expiry)
        .number("ForceRotate", i128::from(from.ca_force_rotate));

    annotations(Writer::default(), &from.annotations)
        .put("Orchestration", json!({"TaskHistoryRetentionLimit": from.task_history_retention_limit}))
        .put("Raft", raft)
        .put("Dispatcher", json!({"HeartbeatPeriod": nanos(from.heartbeat_period)}))
        .put("CAConfig", ca.build())
        .put("TaskDefaults", Writer::default().some("LogDriver", from.default_log_driver.as_ref().map(driver)).build())
        .put("EncryptionConfig", json!({"AutoLockManagers": from.auto_lock_managers}))
        .build()
}

/// Merges the swarm spec that a client sent into the current spec. Fields that are missing or zero keep their current
/// value.
pub fn merge_cluster_spec(fields: &Fields<'_>, current: &ClusterSpec) -> Result<ClusterSpec> {
    let mut spec = current.clone();

    if let Some(name) = fields.non_empty("Name")? {
        spec.annotations.name = name;
    }
    let labels = fields.map("Labels")?;
    if !labels.is_empty() {
        spec.annotations.labels = labels;
    }

    if let Some(orchestration) = fields.object("Orchestration")?
        && let Some(limit) = orchestration.opt_int("TaskHistoryRetentionLimit")?
    {
        spec.task_history_retention_limit = limit;
    }

    if let Some(raft) = fields.object("Raft")? {
        let to = &mut spec.raft;
        set_unless_zero(&mut to.snapshot_interval, raft.int("SnapshotInterval")?);
        to.keep_old_snapshots = raft.opt_int("KeepOldSnapshots")?.unwrap_or(to.keep_old_snapshots);
        set_unless_zero(&mut to.log_entries_for_slow_followers, raft.int("LogEntriesForSlowFollowers")?);
        set_unless_zero(&mut to.election_tick, raft.int("ElectionTick")?);
        set_unless_zero(&mut to.heartbeat_tick, raft.int("HeartbeatTick")?);
    }
    if let Some(dispatcher) = fields.object("Dispatcher")? {
        set_unless_zero(&mut spec.heartbeat_period, dispatcher.duration("HeartbeatPeriod")?);
    }

    if let Some(ca) = fields.object("CAConfig")? {
        spec.external_cas = ca.list("ExternalCAs", read_external_ca)?;
        set_unless_zero(&mut spec.node_cert_expiry, ca.duration("NodeCertExpiry")?);
        spec.ca_force_rotate = ca.int("ForceRotate")?;
    }

    if let Some(defaults) = fields.object("TaskDefaults")?
        && let Some(log) = defaults.object("LogDriver")?
    {
        spec.default_log_driver = Some(read_driver(&log)?);
    }
    if let Some(encryption) = fields.object("EncryptionConfig")? {
        spec.auto_lock_managers = encryption.boolean("AutoLockManagers")?;
    }
    Ok(spec)
}

fn read_external_ca(fields: &Fields<'_>) -> Result<ExternalCa> {
    let protocol = fields.string("Protocol")?;
    if !protocol.eq_ignore_ascii_case("cfssl") {
        return Err(InvalidField::Value(format!("invalid protocol: {protocol:?}")));
    }
    let url = fields.string("URL")?;
    let certificate = fields.string("CACert")?;
    Ok(ExternalCa { url, options: fields.map("Options")?, certificate })
}

/// Returns the root CA supplied in the body of `POST /swarm/update`, if any.
pub fn read_given_root(body: &Value) -> Result<Option<GivenRoot>> {
    let Some(ca) = Fields::new(body, "Spec")?.object("CAConfig")? else { return Ok(None) };
    let certificate = ca.string("SigningCACert")?;
    let key = SecretString(ca.string("SigningCAKey")?);
    Ok((!certificate.is_empty() || !key.0.is_empty()).then_some(GivenRoot { certificate, key }))
}

fn set_unless_zero<T: Default + PartialEq>(to: &mut T, value: T) {
    if value != T::default() {
        *to = value;
    }
}

/// Parses the body of `POST /swarm/update`.
pub fn read_update(body: &Value, current: &ClusterSpec) -> Result<ClusterSpec> {
    merge_cluster_spec(&Fields::new(body, "Spec")?, current)
}

/// Parses the body of `POST /swarm/init`. With `--force-new-cluster`, the `current` settings are kept unless the body
/// overrides them.
pub fn read_init(body: &Value, current: &ClusterSpec) -> Result<InitOptions> {
    let fields = Fields::new(body, "InitRequest")?;
    let mut spec = match fields.object("Spec")? {
        Some(requested) => {
            refuse_root_ca(&requested)?;
            merge_cluster_spec(&requested, current)?
        }
        None => current.clone(),
    };
    spec.auto_lock_managers |= fields.boolean("AutoLockManagers")?;

    Ok(InitOptions {
        advertise_addr: fields.string("AdvertiseAddr")?,
        listen_addr: listen_addr(&fields)?,
        force_new_cluster: fields.boolean("ForceNewCluster")?,
        spec,
        availability: opt_availability(&fields)?,
        default_addr_pool: fields.strings("DefaultAddrPool")?,
        subnet_size: fields.int("SubnetSize")?,
        data_path_port: fields.int("DataPathPort")?,
        data_path_addr: fields.string("DataPathAddr")?,
    })
}

fn refuse_root_ca(spec: &Fields<'_>) -> Result<()> {
    if let Some(ca) = spec.object("CAConfig")? {
        let remedy = ": after init, install your root CA with `docker swarm ca --rotate`";
        ca.refuse("SigningCACert", remedy)?;
        ca.refuse("SigningCAKey", remedy)?;
    }
    Ok(())
}

/// Parses the body of `POST /swarm/join`.
pub fn read_join(body: &Value) -> Result<JoinOptions> {
    let fields = Fields::new(body, "JoinRequest")?;
    let remote_addrs = fields.strings("RemoteAddrs")?;
    if remote_addrs.iter().all(String::is_empty) {
        return Err(InvalidField::Value("at least 1 RemoteAddr is required to join".into()));
    }
    Ok(JoinOptions {
        remote_addrs,
        token: SecretString(fields.string("JoinToken")?),
        advertise_addr: fields.string("AdvertiseAddr")?,
        listen_addr: listen_addr(&fields)?,
        data_path_addr: fields.string("DataPathAddr")?,
        availability: opt_availability(&fields)?,
    })
}

/// Parses the body of `POST /swarm/unlock`.
pub fn read_unlock(body: &Value) -> Result<SecretString> {
    Ok(SecretString(Fields::new(body, "UnlockRequest")?.string("UnlockKey")?))
}

fn listen_addr(fields: &Fields<'_>) -> Result<String> {
    match fields.string("ListenAddr")? {
        address if address.is_empty() => {
            Err(InvalidField::Value("invalid ListenAddr \"\": invalid empty address".into()))
        }
        address => Ok(address),
    }
}

fn opt_availability(fields: &Fields<'_>) -> Result<NodeAvailability> {
    match fields.string("Availability")?.as_str() {
        "" => Ok(NodeAvailability::Active),
        text => read_availability(text),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn external_cas_round_trip_and_a_supplied_root_is_parsed_separately() {
        let mut spec = ClusterSpec::default();
        spec.external_cas.push(ExternalCa {
            url: "https://ca.example/sign".into(),
            options: [("a".into(), "b".into())].into(),
            certificate: "root".into(),
        });
        let mut body = cluster_spec(&spec);
        assert_eq!(body["CAConfig"]["ExternalCAs"][0]["Protocol"], "cfssl");
        assert_eq!(read_given_root(&body).unwrap(), None);

        body["CAConfig"]["SigningCACert"] = json!("certificate");
        body["CAConfig"]["SigningCAKey"] = json!("key");
        assert_eq!(read_update(&body, &ClusterSpec::default()).unwrap(), spec);
        let given = GivenRoot { certificate: "certificate".into(), key: SecretString("key".into()) };
        assert_eq!(read_given_root(&body).unwrap(), Some(given));

        body["CAConfig"]["ExternalCAs"][0]["Protocol"] = json!("mine");
        assert_eq!(read_update(&body, &spec).unwrap_err().to_string(), "invalid protocol: \"mine\"");
    }
}
