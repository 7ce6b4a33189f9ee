//! `docker stack deploy`

use super::{check_name, list_in_stack};
use crate::client::path;
use crate::command::{Arity, Command};
use crate::commands::resolve;
use crate::commands::service::{registry, wait};
use crate::compose::{File, LoadError, objects, service};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::flags::Commas;
use crate::spec::json::{at, child, int, object_mut, strings, text, truth};
use crate::spec::networks::is_user_defined;
use docker_api::query::{QueryParams, UpdateService};
use image_reference::ImageReference;
use image_reference::familiar;

const IN_BACKGROUND: &str = "Since --detach=false was not specified, tasks will be created in the background.\n\
                             In a future release, --detach=false will become the default.";

crate::flags! { struct Flags;
    compose_file ('c'): Commas, super::COMPOSE_FILE_HELP;
    detach ('d'): Option<bool> = "true", "Do not wait for the services to converge";
    prune: bool, "Remove services that are no longer in the file";
    quiet ('q'): bool, "Do not show progress";
    resolve_image: String = "always", "When to resolve image digests: always, changed or never";
    with_registry_auth: Option<bool>, "Send the registry credentials to the nodes";
}

pub fn command() -> Command {
    Command::new("deploy", "[OPTIONS] STACK", "Create or update a stack", Arity::Exactly(1), run).aliases(&["up"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let stack = args[0].as_str();
    check_name(stack)?;
    let file = super::files(context, &flags.compose_file, false).await?.map_err(|error| match error {
        LoadError::Said(text) => CliError::new(text),
        LoadError::Forbidden(details) => {
            CliError::new(format!("Compose file contains unsupported options:\n\n{details}\n"))
        }
    })?;
    for note in &file.notes {
        context.warn(note);
    }
    for (name, service) in &file.services {
        let image = text(service, "image");
        let invalid = |reason: &str| CliError::new(format!("invalid image reference for service {name}: {reason}"));
        if image.is_empty() {
            return Err(invalid("no image specified"));
        }
        image.parse::<ImageReference>().map_err(|error| invalid(&error.to_string()))?;
    }
    let resolve = flags.resolve_image.as_str();
    if !matches!(resolve, "always" | "changed" | "never") {
        return Err(CliError::new(format!("Invalid option {resolve} for flag --resolve-image")));
    }
    let detach = flags.detach.unwrap_or(true);
    if flags.detach.is_none() {
        context.warn(IN_BACKGROUND);
    }
    let info = context.client.get("/info").await?;
    if !truth(&info, "Swarm.ControlAvailable") {
        return Err(CliError::new(
            "this node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to swarm and try again",
        ));
    }
    // Read the secret and config files first, so that a missing file is reported before anything in the swarm changes.
    // Docker differs here: it reads these files after it has pruned services and created networks.
    let open = |path: &str| {
        context.host().read_file(path, super::MAX_FILE_SIZE).map_err(|error| format!("open {path}: {error}"))
    };
    let secrets = objects::contents(stack, &file.secrets, &open)?;
    let configs = objects::contents(stack, &file.configs, &open)?;
    if flags.prune {
        prune(context, stack, &file).await?;
    }
    networks(context, stack, &file).await?;
    contents(context, "secret", secrets).await?;
    contents(context, "config", configs).await?;
    let deployed = services(context, stack, &file, resolve, flags.with_registry_auth).await?;
    if detach {
        return Ok(());
    }
    let mut failed = Vec::new();
    for id in deployed {
        if let Err(error) = wait::converged(context, &id, flags.quiet).await {
            failed.push(format!("{id}: {error}"));
        }
    }
    if failed.is_empty() { Ok(()) } else { Err(CliError::new(failed.join("\n"))) }
}

async fn prune(context: &Context, stack: &str, file: &File) -> Result {
    let prefix = format!("{stack}_");
    let existing = list_in_stack(context, stack, "/services").await?;
    let obsolete = existing.into_iter().filter(|service| {
        let name = text(service, "Spec.Name");
        !file.services.contains_key(name.strip_prefix(&prefix).unwrap_or(name))
    });
    super::rm::remove_services(context, obsolete.collect()).await;
    Ok(())
}

async fn networks(context: &Context, stack: &str, file: &File) -> Result {
    let (external, wanted) = objects::networks(stack, file);
    for name in external.iter().filter(|name| is_user_defined(name)) {
        let declared = format!("network {name:?} is declared as external, but");
        match context.client.get(&path("/networks", name, "")).await {
            Err(error) if error.is_not_found() => {
                return Err(CliError::new(format!(
                    "{declared} could not be found. You need to create a swarm-scoped network before the stack is deployed"
                )));
            }
            Err(error) => return Err(error.into()),
            Ok(network) if text(&network, "Scope") != "swarm" => {
                let scope = text(&network, "Scope");
                return Err(CliError::new(format!(
                    "{declared} it is not in the right scope: {scope:?} instead of \"swarm\""
                )));
            }
            Ok(_) => {}
        }
    }
    let existing = list_in_stack(context, stack, "/networks").await?;
    for (name, network) in
        wanted.into_iter().filter(|(name, _)| !existing.iter().any(|other| text(other, "Name") == name))
    {
        context.line(format_args!("Creating network {name}"));
        let created = context.client.post("/networks/create", "", Some(network)).await;
        created.map_err(|error| CliError::new(format!("failed to create network {name}: {error}")))?;
    }
    Ok(())
}

/// Creates or updates secrets or configs.
async fn contents(context: &Context, what: &str, specs: Vec<(String, serde_json::Value)>) -> Result {
    for (name, spec) in specs {
        let failed = |operation: &str, error: &dyn std::fmt::Display| {
            CliError::new(format!("failed to {operation} {what} {name}: {error}"))
        };
        match context.client.get(&path(&format!("/{what}s"), &name, "")).await {
            Ok(known) => {
                let target = path(&format!("/{what}s"), text(&known, "ID"), "/update");
                let version = format!("version={}", int(&known, "Version.Index"));
                let updated = context.client.post(&target, &version, Some(spec)).await;
                updated.map_err(|error| failed("update", &error))?;
            }
            Err(error) if error.is_not_found() => {
                context.line(format_args!("Creating {what} {name}"));
                let created = context.client.post(&format!("/{what}s/create"), "", Some(spec)).await;
                created.map_err(|error| failed("create", &error))?;
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Creates or updates every service and returns their IDs.
async fn services(
    context: &Context,
    stack: &str,
    file: &File,
    resolve: &str,
    with_login: Option<bool>,
) -> Result<Vec<String>> {
    let mut specs = Vec::new();
    for (name, service) in &file.services {
        let failed = |error: &dyn std::fmt::Display| CliError::new(format!("service {name}: {error}"));
        let mut given = Vec::new();
        for (what, definitions) in [("secret", &file.secrets), ("config", &file.configs)] {
            let wanted = service::references(stack, service, &format!("{what}s"), definitions);
            let wanted = wanted.map_err(|error| failed(&error))?;
            given.push(resolve::with_ids(&context.client, wanted, what).await.map_err(|error| failed(&error))?);
        }
        let configs = given.pop().unwrap_or_default();
        let secrets = given.pop().unwrap_or_default();
        specs.push(service::spec(stack, name, file, secrets, configs).map_err(|error| failed(&error))?);
    }
    let existing = list_in_stack(context, stack, "/services").await?;
    let mut ids = Vec::new();
    for mut spec in specs {
        let name = text(&spec, "Name").to_owned();
        let image = text(&spec, "TaskTemplate.ContainerSpec.Image").to_owned();
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = familiar(&image).into();
        let login = registry::login(context, &image, with_login);
        let mut unpinned = None;
        let answer = match existing.iter().find(|service| text(service, "Spec.Name") == name) {
            Some(known) => {
                let id = text(known, "ID");
                context.line(format_args!("Updating service {name} (id: {id})"));
                if resolve != "always" && known["Spec"]["Labels"][service::IMAGE] == image.as_str() {
                    // Keep the deployed image reference, which may be pinned to a digest. Changing the reference in any
                    // way would restart every task.
                    let known = &known["Spec"]["TaskTemplate"];
                    spec["TaskTemplate"]["ContainerSpec"]["Image"] = known["ContainerSpec"]["Image"].clone();
                    if let Some(platforms) = at(known, "Placement.Platforms") {
                        let placement = child(&mut spec["TaskTemplate"], "Placement");
                        object_mut(placement).insert("Platforms".into(), platforms.clone());
                    }
                } else if resolve != "never" {
                    unpinned = registry::pin(context, &mut spec, &login).await;
                }
                spec["TaskTemplate"]["ForceUpdate"] = int(known, "Spec.TaskTemplate.ForceUpdate").into();
                ids.push(id.to_owned());
                let query = UpdateService { version: Some(int(known, "Version.Index") as u64), ..Default::default() };
                let target = path("/services", id, "/update");
                let updated = context.client.post_with(login, &target, &query.to_query(), spec).await;
                updated.map_err(|error| CliError::new(format!("failed to update service {name}: {error}")))?
            }
            None => {
                context.line(format_args!("Creating service {name}"));
                if resolve != "never" {
                    // Discard the warning about a failed image lookup. Docker prints this warning when it updates a
                    // service, but not when it creates a service.
                    let _ = registry::pin(context, &mut spec, &login).await;
                }
                let created = context.client.post_with(login, "/services/create", "", spec).await;
                let created =
                    created.map_err(|error| CliError::new(format!("failed to create service {name}: {error}")))?;
                ids.push(text(&created, "ID").to_owned());
                created
            }
        };
        for warning in strings(&answer, "Warnings").into_iter().chain(unpinned) {
            context.warn(warning);
        }
    }
    Ok(ids)
}
