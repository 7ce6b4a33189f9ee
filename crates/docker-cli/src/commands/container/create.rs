//! `docker create`, and the code it shares with `docker run`.

use std::net::IpAddr;

use crate::client::Refusal;
use crate::command::{Arity, Command};
use crate::commands::image::pull::pull;
use crate::commands::image::transfer::ProgressOutput;
use crate::commands::resolve;
use crate::context::Context;
use crate::error::{CliError, EXIT_USAGE, Result};
use crate::flags::{Pairs, pair};
use crate::spec::container_flags::ContainerFlags;
use crate::spec::json::{at, strings, text};
use crate::spec::run::{ContainerRequest, build_container_request};
use docker_api::ApiVersion;
use docker_api::query::{CreateContainer, QueryParams};
use image_reference::ImageReference;
use serde_json::Value;

pub fn command() -> Command {
    Command::new(
        "create",
        "[OPTIONS] IMAGE [COMMAND] [ARG...]",
        "Create a container without starting it",
        Arity::AtLeast(1),
        run,
    )
    .flags_first()
    .also(&["docker container create", "docker create"])
}

async fn run(context: &Context, flags: ContainerFlags, args: Vec<String>) -> Result {
    let request = request(context, &flags, &args, "create")?;
    let id = create(context, &flags, &args[0], request).await?;
    context.line(id);
    Ok(())
}

/// Builds the create request from the flags. Invalid flags fail with Docker's help hint and exit code 125.
pub fn request(context: &Context, flags: &ContainerFlags, args: &[String], command: &str) -> Result<ContainerRequest> {
    build_request(context, flags, args).map_err(|error| with_help(error, command, EXIT_USAGE))
}

fn build_request(context: &Context, flags: &ContainerFlags, args: &[String]) -> Result<ContainerRequest> {
    let env = resolve::environment(context.host(), &flags.env_file, &flags.env)?;
    let labels = resolve::environment(context.host(), &flags.label_file, &[])?;
    let mut labels: Pairs = labels.iter().map(|text| pair(text)).collect();
    labels.extend(flags.label.clone());

    if !matches!(flags.pull.as_str(), "always" | "missing" | "never" | "") {
        let given = &flags.pull;
        return Err(CliError::new(format!(
            "invalid pull option: '{given}': must be one of \"always\", \"missing\" or \"never\""
        )));
    }
    build_container_request(flags, &args[0], &args[1..], env, labels).map_err(CliError::from_error)
}

/// Creates a container and returns its ID. `named` is the image reference as the user wrote it.
pub async fn create(
    context: &Context,
    flags: &ContainerFlags,
    named: &str,
    request: ContainerRequest,
) -> Result<String> {
    let image = named.parse::<ImageReference>().ok().map(ImageReference::with_default_tag);
    if flags.pull == "always"
        && let Some(image) = &image
    {
        pull_image(context, flags, image).await?;
    }
    let body = request.body;
    check_api_version(&body, context.client.version().await?)?;

    // If the engine lacks the image, pull it and try again.
    let query = CreateContainer { name: flags.name.clone(), platform: flags.platform.clone() };
    let post = async || context.client.post("/containers/create", &query.to_query(), Some(body.clone())).await;
    let answer = match (post().await, &image) {
        (Err(error), Some(image)) if error.refusal() == Some(Refusal::NoSuchImage) && flags.pull != "never" => {
            if !flags.quiet {
                context.warn(format_args!("Unable to find image '{}' locally", image.familiar()));
            }
            pull_image(context, flags, image).await?;
            post().await?
        }
        (answer, _) => answer?,
    };

    for warning in strings(&answer, "Warnings") {
        context.warn(format_args!("WARNING: {warning}"));
    }
    if let Some(server) = loopback_server(&body) {
        context.warn(format_args!("WARNING: Localhost DNS ({server}) may fail in containers."));
    }

    let id = text(&answer, "Id").to_owned();
    if let Some(path) = &flags.cidfile {
        context
            .host()
            .create_file(path, &id)
            .map_err(|e| CliError::new(format!("failed to create the container ID file: {e}")))?;
    }
    Ok(id)
}

/// Rejects a create request that the engine is too old to understand.
fn check_api_version(body: &Value, version: ApiVersion) -> Result {
    let names_mac = at(body, "NetworkingConfig.EndpointsConfig")
        .and_then(Value::as_object)
        .is_some_and(|map| map.values().any(|endpoint| endpoint.get("MacAddress").is_some()));
    if names_mac && version < (ApiVersion { major: 1, minor: 44 }) {
        return Err(CliError::new(format!(
            "\"specify mac-address per network\" requires API version 1.44, but the Docker daemon API version is {version}"
        )));
    }
    Ok(())
}

async fn pull_image(context: &Context, flags: &ContainerFlags, image: &ImageReference) -> Result {
    let progress = if flags.quiet { ProgressOutput::Nothing } else { ProgressOutput::Error };
    pull(context, image, &flags.platform, progress).await
}

/// Returns the first loopback address among the DNS servers in a container's create request.
fn loopback_server(body: &Value) -> Option<IpAddr> {
    let host = body.get("HostConfig")?;
    strings(host, "Dns").iter().filter_map(|text| text.parse().ok()).find(IpAddr::is_loopback)
}

/// Prefixes an error with `docker: ` and appends the hint to run `--help`.
pub fn with_help(error: CliError, command: &str, code: u8) -> CliError {
    CliError::with_code(code, format!("docker: {error}\n\nRun 'docker {command} --help' for more information"))
}
