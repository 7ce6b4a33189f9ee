//! `docker service scale`

use super::{get, put, wait};
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result, fail_if_any};
use crate::flags::NumberError;
use crate::spec::json::{at, object_mut};
use docker_api::query::UpdateService;
use serde_json::json;

const ABOUT: &str = "Change the number of replicas of services";
const USAGE: &str = "SERVICE=REPLICAS [SERVICE=REPLICAS...]";

crate::flags! { struct Flags;
    detach ('d'): bool, "Do not wait for the services to converge";
}

pub fn command() -> Command {
    Command::new("scale", USAGE, ABOUT, Arity::AtLeast(1), run)
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    for arg in &args {
        if arg.split_once('=').is_none_or(|(name, count)| name.is_empty() || count.is_empty()) {
            return Err(CliError::new(format!(
                "invalid scale specifier '{arg}'.\nSee 'docker service scale --help'.\n\nUsage:  docker service scale {USAGE}\n\n{ABOUT}"
            )));
        }
    }

    let mut errors = Vec::new();
    let mut scaled = Vec::new();
    for (name, count) in args.iter().filter_map(|arg| arg.split_once('=')) {
        match scale(context, name, count).await {
            Ok(()) => scaled.push(name),
            Err(error) => errors.push(format!("{name}: {error}")),
        }
    }

    if !flags.detach {
        for name in scaled {
            if let Err(error) = wait::converged(context, name, false).await {
                errors.push(format!("{name}: {error}"));
            }
        }
    }
    fail_if_any(&errors)
}

async fn scale(context: &Context, name: &str, count: &str) -> Result {
    let count = count.parse::<u64>().map_err(|error| {
        let reason = NumberError::from(error);
        CliError::new(format!("invalid replicas value {count}: strconv.ParseUint: parsing {count:?}: {reason}"))
    })?;

    let mut service = get(context, name).await?;
    let (mode, key) = if at(&service, "Spec.Mode.Replicated").is_some() {
        ("Replicated", "Replicas")
    } else if at(&service, "Spec.Mode.ReplicatedJob").is_some() {
        ("ReplicatedJob", "TotalCompletions")
    } else {
        return Err(CliError::new("scale can only be used with replicated or replicated-job mode"));
    };
    object_mut(&mut service["Spec"]["Mode"][mode]).insert(key.into(), json!(count));

    for warning in put(context, &service, UpdateService::default(), Vec::new()).await? {
        context.warn(warning);
    }
    context.line(format_args!("{name} scaled to {count}"));
    Ok(())
}
