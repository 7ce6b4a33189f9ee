//! `docker service update`

use super::swap::SwapFlags;
use super::{get, put, registry, wait};
use crate::command::{Arity, Command};
use crate::commands::resolve;
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::spec::create::Resolved;
use crate::spec::json::text;
use crate::spec::service_flags::{ServiceChanges, ServiceFlags};
use crate::spec::update::apply_changes;
use docker_api::query::UpdateService;

pub(super) fn command() -> Command {
    Command::new("update", "[OPTIONS] SERVICE", "Update a service", Arity::Exactly(1), run)
}

crate::flags! { struct Flags;
    ..flags: ServiceChanges;
    ..swap: SwapFlags;
}

async fn run(context: &Context, Flags { flags, swap }: Flags, args: Vec<String>) -> Result {
    let name = args[0].as_str();
    let mut service = get(context, name).await?;
    let rollback = flags.rollback == Some(true);
    if rollback {
        check_rollback_flags(&flags, &swap)?;
    } else {
        change_spec(context, &flags, &mut service["Spec"]).await?;
        swap.apply(context, &mut service["Spec"]).await?;
    }

    let image = text(&service, "Spec.TaskTemplate.ContainerSpec.Image").to_owned();
    let login = registry::login(context, &image, flags.shared.with_registry_auth);
    if flags.image.is_some()
        && flags.shared.no_resolve_image != Some(true)
        && let Some(pin_warning) = registry::pin(context, &mut service["Spec"], &login).await
    {
        context.warn(pin_warning);
    }

    let query = UpdateService {
        registry_auth_from: "spec".into(),
        rollback: if rollback { "previous".into() } else { String::new() },
        ..Default::default()
    };
    for warning in put(context, &service, query, login).await? {
        context.warn(warning);
    }
    context.line(name);

    if flags.shared.detach {
        return Ok(());
    }
    wait::converged(context, name, flags.shared.quiet).await
}

/// Allows only `--detach` and `--quiet` beside `--rollback`.
fn check_rollback_flags(flags: &ServiceChanges, swap: &SwapFlags) -> Result {
    let shared = ServiceFlags { detach: flags.shared.detach, quiet: flags.shared.quiet, ..Default::default() };
    let allowed = ServiceChanges { rollback: flags.rollback, shared, ..Default::default() };
    if *flags != allowed || *swap != SwapFlags::default() {
        return Err(CliError::new("other flags may not be combined with --rollback"));
    }
    Ok(())
}

/// Looks up the objects that the flags name, and applies the flags to `spec`.
async fn change_spec(context: &Context, flags: &ServiceChanges, spec: &mut serde_json::Value) -> Result {
    let client = &context.client;
    let mut removed = Vec::new();
    for network in &flags.network_rm {
        removed.push(resolve::network_id(client, network).await?);
    }
    let resolved = Resolved {
        env: resolve::environment(context.host(), &[], &flags.env_add)?,
        networks: resolve::networks(client, &flags.network_add).await?,
        secrets: resolve::files(client, &flags.secret_add, "secret").await?,
        configs: resolve::files(client, &flags.config_add, "config").await?,
    };
    apply_changes(flags, spec, resolved, &removed).map_err(CliError::from_error)
}
