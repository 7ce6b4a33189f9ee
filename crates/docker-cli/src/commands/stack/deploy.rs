//! `docker stack deploy`

use super::{check_name, list_in_stack};
use crate::client::path;
use crate::command::{Arity, Command};
use crate::commands::resolve;
use crate::commands::service::{registry, wait};
use crate::compose::{File, LoadError, objects, service};
use crate::context::Context;
use crate::error::{CliError, Result, fail_if_any};
use crate::flags::Commas;
use crate::spec::json::{at, child, int, object_mut, strings, text, truth};
use crate::spec::networks::is_user_defined;
use docker_api::query::{QueryParams, UpdateService};
use image_reference::ImageReference;
use image_reference::familiar;
use serde_json::Value;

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

/// When an image's tag is pinned to its digest.
#[derive(Clone, Copy, PartialEq)]
enum ResolveImage {
    Always,
    Changed,
    Never,
}

impl ResolveImage {
    fn parse(text: &str) -> Result<Self> {
        match text {
            "always" => Ok(Self::Always),
            "changed" => Ok(Self::Changed),
            "never" => Ok(Self::Never),
            _ => Err(CliError::new(format!("Invalid option {text} for flag --resolve-image"))),
        }
    }
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let stack = args[0].as_str();
    check_name(stack)?;
    let file = load(context, &flags.compose_file).await?;
    let resolve = ResolveImage::parse(&flags.resolve_image)?;
    if flags.detach.is_none() {
        context.warn(IN_BACKGROUND);
    }
    require_manager(context).await?;

    // Read the secret and config files first, so that a missing file is reported before anything in the swarm changes.
    // Docker differs here: it reads these files after it has pruned services and created networks.
    let open = |path: &str| super::read_file(context, path);
    let secrets = objects::content_specs(stack, &file.secrets, open)?;
    let configs = objects::content_specs(stack, &file.configs, open)?;

    if flags.prune {
        prune(context, stack, &file).await?;
    }
    deploy_networks(context, stack, &file).await?;
    deploy_contents(context, "secret", secrets).await?;
    deploy_contents(context, "config", configs).await?;
    let deployed = deploy_services(context, stack, &file, resolve, flags.with_registry_auth).await?;
    if flags.detach.unwrap_or(true) {
        return Ok(());
    }

    let mut failed = Vec::new();
    for id in deployed {
        if let Err(error) = wait::converged(context, &id, flags.quiet).await {
            failed.push(format!("{id}: {error}"));
        }
    }
    fail_if_any(&failed)
}

/// Reads the Compose files, prints their warnings and checks their image references.
pub(super) async fn load(context: &Context, names: &[String]) -> Result<File> {
    let file = super::files(context, names, false).await?.map_err(|error| match error {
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
    Ok(file)
}

async fn require_manager(context: &Context) -> Result {
    let info = context.client.get("/info").await?;
    if !truth(&info, "Swarm.ControlAvailable") {
        return Err(CliError::new(
            "this node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to swarm and try again",
        ));
    }
    Ok(())
}

async fn prune(context: &Context, stack: &str, file: &File) -> Result {
    let prefix = format!("{stack}_");
    let existing = list_in_stack(context, stack, "/services").await?;
    let obsolete = existing.into_iter().filter(|service| {
        let name = text(service, "Spec.Name");
        !file.services.contains_key(name.trim_prefix(&prefix))
    });
    super::rm::remove_services(context, obsolete.collect()).await;
    Ok(())
}

async fn deploy_networks(context: &Context, stack: &str, file: &File) -> Result {
    let (external, wanted) = objects::networks(stack, file);
    for name in external.iter().filter(|name| is_user_defined(name)) {
        check_external_network(context, name).await?;
    }

    let existing = list_in_stack(context, stack, "/networks").await?;
    for (name, network) in wanted {
        if existing.iter().any(|other| text(other, "Name") == name) {
            continue;
        }
        context.line(format_args!("Creating network {name}"));
        let created = context.client.post("/networks/create", "", Some(network)).await;
        created.map_err(|error| CliError::new(format!("failed to create network {name}: {error}")))?;
    }
    Ok(())
}

async fn check_external_network(context: &Context, name: &str) -> Result {
    let declared = format!("network {name:?} is declared as external, but");
    let network = match context.client.get(&path("/networks", name, "")).await {
        Ok(network) => network,
        Err(error) if error.is_not_found() => {
            return Err(CliError::new(format!(
                "{declared} could not be found. You need to create a swarm-scoped network before the stack is deployed"
            )));
        }
        Err(error) => return Err(error.into()),
    };

    let scope = text(&network, "Scope");
    if scope != "swarm" {
        return Err(CliError::new(format!("{declared} it is not in the right scope: {scope:?} instead of \"swarm\"")));
    }
    Ok(())
}

/// Creates or updates secrets or configs.
async fn deploy_contents(context: &Context, what: &str, specs: Vec<(String, Value)>) -> Result {
    for (name, spec) in specs {
        match context.client.get(&path(&format!("/{what}s"), &name, "")).await {
            Ok(known) => {
                let target = path(&format!("/{what}s"), text(&known, "ID"), "/update");
                let version = format!("version={}", int(&known, "Version.Index"));
                let updated = context.client.post(&target, &version, Some(spec)).await;
                updated.map_err(|error| CliError::new(format!("failed to update {what} {name}: {error}")))?;
            }
            Err(error) if error.is_not_found() => {
                context.line(format_args!("Creating {what} {name}"));
                let created = context.client.post(&format!("/{what}s/create"), "", Some(spec)).await;
                created.map_err(|error| CliError::new(format!("failed to create {what} {name}: {error}")))?;
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Creates or updates every service and returns their IDs.
async fn deploy_services(
    context: &Context,
    stack: &str,
    file: &File,
    resolve: ResolveImage,
    with_login: Option<bool>,
) -> Result<Vec<String>> {
    // Build every spec first, so that a mistake in one service leaves all of them unchanged.
    let mut specs = Vec::new();
    for name in file.services.keys() {
        let spec = service_spec(context, stack, name, file).await;
        specs.push(spec.map_err(|error| CliError::new(format!("service {name}: {error}")))?);
    }

    let existing = list_in_stack(context, stack, "/services").await?;
    let mut ids = Vec::new();
    for mut spec in specs {
        let name = text(&spec, "Name").to_owned();
        let image = text(&spec, "TaskTemplate.ContainerSpec.Image").to_owned();
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = familiar(&image).into();
        let login = registry::login(context, &image, with_login);

        let known = existing.iter().find(|service| text(service, "Spec.Name") == name);
        let deployment = Deployment { name, image, spec, login };
        ids.push(match known {
            Some(known) => deployment.update(context, known, resolve).await?,
            None => deployment.create(context, resolve).await?,
        });
    }
    Ok(ids)
}

/// Builds the spec of one service, looking up the IDs of its secrets and configs.
pub(super) async fn service_spec(context: &Context, stack: &str, name: &str, file: &File) -> Result<Value> {
    let definition = &file.services[name];
    let secrets =
        service::file_references(stack, definition, "secrets", &file.secrets).map_err(CliError::from_error)?;
    let secrets = resolve::with_ids(&context.client, secrets, "secret").await?;
    let configs =
        service::file_references(stack, definition, "configs", &file.configs).map_err(CliError::from_error)?;
    let configs = resolve::with_ids(&context.client, configs, "config").await?;
    service::build_spec(stack, name, file, secrets, configs).map_err(CliError::from_error)
}

/// A service that is about to be sent to the engine.
struct Deployment {
    name: String,
    /// The image as written in the Compose file.
    image: String,
    spec: Value,
    login: Vec<(&'static str, String)>,
}

impl Deployment {
    /// Creates the service and returns its ID.
    async fn create(self, context: &Context, resolve: ResolveImage) -> Result<String> {
        let Self { name, mut spec, login, .. } = self;
        context.line(format_args!("Creating service {name}"));
        if resolve != ResolveImage::Never {
            // Discard the warning about a failed image lookup. Docker prints this warning when it updates a
            // service, but not when it creates a service.
            let _ = registry::pin(context, &mut spec, &login).await;
        }

        let created = context.client.post_with(login, "/services/create", "", spec).await;
        let created = created.map_err(|error| CliError::new(format!("failed to create service {name}: {error}")))?;
        for warning in strings(&created, "Warnings") {
            context.warn(warning);
        }
        Ok(text(&created, "ID").to_owned())
    }

    /// Updates the deployed service `known` and returns its ID.
    async fn update(self, context: &Context, known: &Value, resolve: ResolveImage) -> Result<String> {
        let Self { name, image, mut spec, login } = self;
        let id = text(known, "ID");
        context.line(format_args!("Updating service {name} (id: {id})"));

        let mut pin_warning = None;
        let is_same_image = known["Spec"]["Labels"][service::IMAGE] == image.as_str();
        if resolve != ResolveImage::Always && is_same_image {
            keep_deployed_image(&mut spec, known);
        } else if resolve != ResolveImage::Never {
            pin_warning = registry::pin(context, &mut spec, &login).await;
        }
        // Keep the deployed counter, because a different value would restart the tasks.
        spec["TaskTemplate"]["ForceUpdate"] = int(known, "Spec.TaskTemplate.ForceUpdate").into();

        let query = UpdateService { version: Some(int(known, "Version.Index") as u64), ..Default::default() };
        let target = path("/services", id, "/update");
        let updated = context.client.post_with(login, &target, &query.to_query(), spec).await;
        let answer = updated.map_err(|error| CliError::new(format!("failed to update service {name}: {error}")))?;
        for warning in strings(&answer, "Warnings").into_iter().chain(pin_warning) {
            context.warn(warning);
        }
        Ok(id.to_owned())
    }
}

/// Copies the image reference of the deployed service `known`, which may be pinned to a digest. Changing the reference
/// in any way would restart every task.
fn keep_deployed_image(spec: &mut Value, known: &Value) {
    let known = &known["Spec"]["TaskTemplate"];
    spec["TaskTemplate"]["ContainerSpec"]["Image"] = known["ContainerSpec"]["Image"].clone();
    if let Some(platforms) = at(known, "Placement.Platforms") {
        let placement = child(&mut spec["TaskTemplate"], "Placement");
        object_mut(placement).insert("Platforms".into(), platforms.clone());
    }
}
