//! `docker swarm`

mod ca;
mod init;
mod join;
mod join_token;
mod leave;
mod unlock;
mod update;

use crate::command::Command;
use crate::context::{Context, FileError};
use crate::error::{CliError, Result};
use crate::flags::Duration;
use crate::spec::authority::Authority;
use crate::spec::json::{child, object_mut, text};
use crate::spec::kinds::{ExternalCa, ListenAddress};
use serde_json::{Value, json};

/// The maximum size of a PEM file in bytes, which is ample for a certificate.
const MAX_PEM_SIZE: usize = 256 << 10;

/// Returns the `docker swarm` group.
pub fn group() -> Command {
    Command::group(
        "swarm",
        "Manage the swarm",
        vec![
            init::command(),
            join::command(),
            join_token::command(),
            leave::command(),
            unlock::command(),
            unlock::key_command(),
            update::command(),
            ca::command(),
        ],
    )
}

crate::flags! {
    /// Flags for swarm-wide settings.
    #[derive(PartialEq)]
    struct Settings;
    autolock: Option<bool>, "Require the unlock key to restart a manager";
    cert_expiry: Option<Duration> = "2160h0m0s", "Validity period of node certificates";
    dispatcher_heartbeat: Option<Duration> = "5s", "Interval between node heartbeats";
    external_ca: ExternalCa, "External certificate authorities";
    max_snapshots: Option<u64>, "Old Raft snapshots to keep";
    snapshot_interval: Option<u64> = "10000", "Log entries between Raft snapshots";
    task_history_limit: Option<i64> = "5", "Finished tasks to keep for each slot";
}

impl Settings {
    /// Applies the command-line flags to `spec`, skipping flags that weren't given. `authorities` is the result of
    /// [`external_cas`].
    fn apply(&self, authorities: Option<Vec<Value>>, spec: &mut Value) {
        for (section, key, value) in [
            ("Orchestration", "TaskHistoryRetentionLimit", json!(self.task_history_limit)),
            ("Dispatcher", "HeartbeatPeriod", json!(self.dispatcher_heartbeat)),
            ("Raft", "KeepOldSnapshots", json!(self.max_snapshots)),
            ("Raft", "SnapshotInterval", json!(self.snapshot_interval)),
            ("EncryptionConfig", "AutoLockManagers", json!(self.autolock)),
            ("CAConfig", "NodeCertExpiry", json!(self.cert_expiry)),
            ("CAConfig", "ExternalCAs", json!(authorities)),
        ] {
            if !value.is_null() {
                object_mut(child(spec, section)).insert(key.into(), value);
            }
        }
    }
}

/// A PEM file that can't be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PemError {
    #[error("open {path}: {error}")]
    Open {
        path: String,
        #[source]
        error: FileError,
    },
    #[error("file contents must be in PEM format")]
    NotPem,
}

/// Returns the `--external-ca` values with their certificates loaded, or `None` if there are none.
fn external_cas(context: &Context, given: &[Authority], command: fn() -> Command) -> Result<Option<Vec<Value>>> {
    if given.is_empty() {
        return Ok(None);
    }

    let mut authorities = Vec::new();
    for authority in given {
        let spec = authority.load_certificate(|path| read_pem(context, path)).map_err(|error| {
            let reason = match error {
                PemError::Open { .. } => format!("unable to read CA cert for external CA: {error}"),
                PemError::NotPem => "CA cert for external CA must be in PEM format".to_owned(),
            };
            command().invalid_flag(&context.path, "--external-ca", &authority.text, &reason)
        })?;
        authorities.push(spec);
    }
    Ok(Some(authorities))
}

fn read_pem(context: &Context, path: &str) -> std::result::Result<String, PemError> {
    let bytes =
        context.read_file(path, MAX_PEM_SIZE).map_err(|error| PemError::Open { path: path.to_owned(), error })?;
    match String::from_utf8(bytes) {
        Ok(text) if has_pem(&text) => Ok(text),
        _ => Err(PemError::NotPem),
    }
}

fn has_pem(text: &str) -> bool {
    let mut lines = text.lines().map(str::trim_end);
    let label = lines.find_map(|line| line.strip_circumfix("-----BEGIN ", "-----"));
    label.is_some_and(|label| lines.any(|line| line == format!("-----END {label}-----")))
}

crate::flags! {
    /// Flags shared by `swarm init` and `swarm join`.
    struct Membership;
    advertise_addr: String, "Address advertised to other nodes, IP or INTERFACE with an optional :PORT";
    availability: Option<String> = "active", "\"active\", \"pause\" or \"drain\"";
    data_path_addr: String, "Address for container traffic, IP or INTERFACE";
    listen_addr: ListenAddress = "0.0.0.0:2377", "Address to listen on";
}

impl Membership {
    fn availability(&self) -> Result<String> {
        let Some(given) = &self.availability else { return Ok(String::new()) };
        match given.to_lowercase() {
            value if matches!(value.as_str(), "active" | "pause" | "drain") => Ok(value),
            _ => Err(CliError::new(format!(
                "invalid availability {given:?}, only active, pause and drain are supported"
            ))),
        }
    }
}

/// The role that a join token gives a node.
#[derive(Clone, Copy, PartialEq)]
enum Role {
    Worker,
    Manager,
}

impl Role {
    fn name(self) -> &'static str {
        match self {
            Self::Worker => "worker",
            Self::Manager => "manager",
        }
    }

    fn join_token(self, swarm: &Value) -> &str {
        match self {
            Self::Worker => text(swarm, "JoinTokens.Worker"),
            Self::Manager => text(swarm, "JoinTokens.Manager"),
        }
    }
}

/// Prints the `docker swarm join` instructions for a role.
async fn print_join_command(context: &Context, node: &str, role: Role) -> Result {
    let node = context.client.get(&crate::client::path("/nodes", node, "")).await?;
    let swarm = context.client.get("/swarm").await?;
    let address = text(&node, "ManagerStatus.Addr");
    if address.is_empty() {
        return Ok(());
    }

    context.print(&format!(
        "To add a {} to this swarm, run the following command:\n\n    docker swarm join --token {} {address}\n\n",
        role.name(),
        role.join_token(&swarm)
    ));
    Ok(())
}

fn print_unlock_key(context: &Context, key: &str) {
    if !key.is_empty() {
        context.print(&format!(
            "To unlock a swarm manager after it restarts, run the `docker swarm unlock`\ncommand and provide the following key:\n\n    {key}\n\nRemember to store this key in a password manager, since without it you\nwill not be able to restart the manager.\n"
        ));
    }
}
