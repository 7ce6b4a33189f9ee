//! `docker swarm init`

use super::{Membership, Role, Settings, external_cas, print_join_command, print_unlock_key};
use crate::client::{ClientError, Refusal};
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::spec::json::text;
use crate::spec::kinds::Pools;
use serde_json::json;

crate::flags! { struct Flags;
    ..settings: Settings;
    ..membership: Membership;
    data_path_port: u32, "UDP port for container traffic, 1024 to 49151 (0 means 4789)";
    default_addr_pool: Pools, "Addresses for new networks, in CIDR form";
    default_addr_pool_mask_length: u32 = "24", "Prefix length of subnets allocated from the pool";
    force_new_cluster: bool, "Create a single-manager swarm from the current state";
}

pub fn command() -> Command {
    Command::new("init", "[OPTIONS]", "Create a swarm with this node as its manager", Arity::None, run)
}

async fn run(context: &Context, flags: Flags, _: Vec<String>) -> Result {
    let mut spec = json!({
        "Labels": null, "Orchestration": {}, "Raft": {"ElectionTick": 0, "HeartbeatTick": 0}, "Dispatcher": {}, "CAConfig": {},
        "TaskDefaults": {}, "EncryptionConfig": {"AutoLockManagers": false},
    });
    let Flags { settings, membership, .. } = &flags;
    settings.apply(external_cas(context, &settings.external_ca, command)?, &mut spec);
    let autolock = settings.autolock == Some(true);

    let request = json!({
        "ListenAddr": membership.listen_addr,
        "AdvertiseAddr": membership.advertise_addr,
        "DataPathAddr": membership.data_path_addr,
        "DataPathPort": flags.data_path_port,
        "ForceNewCluster": flags.force_new_cluster,
        "Spec": spec,
        "AutoLockManagers": autolock,
        "Availability": membership.availability()?,
        "DefaultAddrPool": flags.default_addr_pool,
        "SubnetSize": flags.default_addr_pool_mask_length,
    });
    let (node, warning) = context.client.post_with_warning("/swarm/init", request).await.map_err(with_address_hint)?;
    if let Some(warning) = warning {
        context.warn(format_args!("WARNING: {warning}"));
    }

    let node = node.as_str().unwrap_or("");
    context.print(&format!("Swarm initialized: current node ({node}) is now a manager.\n\n"));
    print_join_command(context, node, Role::Worker).await?;
    context.line("To add a manager to this swarm, run 'docker swarm join-token manager' and follow the instructions.");
    if autolock {
        let key = context.client.get("/swarm/unlockkey").await?;
        print_unlock_key(context, text(&key, "UnlockKey"));
    }
    Ok(())
}

fn with_address_hint(error: ClientError) -> CliError {
    match error.refusal() {
        Some(Refusal::NoAdvertiseAddress) => CliError::new(format!("{error} - specify one with --advertise-addr")),
        _ => error.into(),
    }
}
