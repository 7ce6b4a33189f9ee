//! `docker network rm`

use crate::client::path;
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::spec::json::truth;

const INGRESS_WARNING: &str = "WARNING! Before removing the routing-mesh network, make sure all the nodes in your swarm run the same docker engine version. Otherwise, removal may not be effective and functionality of newly create ingress networks will be impaired.\nAre you sure you want to continue?";

crate::flags! { struct Flags;
    force ('f'): bool, "Ignore networks that do not exist";
}

pub(super) fn command() -> Command {
    Command::new("rm", "NETWORK [NETWORK...]", "Remove networks", Arity::AtLeast(1), run).aliases(&["remove"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let mut failed = false;
    for name in &args {
        let target = path("/networks", name, "");
        // Ask before removing the ingress network, because the swarm's routing mesh depends on it.
        let found = context.client.get(&target).await;
        if found.is_ok_and(|network| truth(&network, "Ingress")) && !context.confirm(INGRESS_WARNING)? {
            continue;
        }

        match context.client.delete(&target, "").await {
            Ok(_) => context.line(name),
            Err(error) if flags.force && error.is_not_found() => {}
            Err(error) => {
                context.warn(error);
                failed = true;
            }
        }
    }

    if failed {
        return Err(CliError::new("exit status 1"));
    }
    Ok(())
}
