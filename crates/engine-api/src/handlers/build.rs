//! Handlers that create images: `docker build` (classic builder protocol), `docker commit` and `docker import`.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use container_engine::registry::DOCKER_HUB;
use container_engine::{BuildRequest, Naming};
use docker_api::limits::MAX_IMAGE_ARCHIVE;
use docker_api::query::{BuildImage, Commit, CreateImage};
use futures_util::stream::unfold;
use http::StatusCode;
use image_reference::ImageReference;
use registry_client::Login;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::call::{Call, blocking};
use crate::convert::Fields;
use crate::convert::container::read_extra_host;
use crate::reply::{self, ApiError, Result};
use crate::upload::upload;

/// While a build produces no output, the engine sends the client an empty line at this interval. The engine must cancel
/// the build if the client disconnects, and it can only detect a disconnect when a write fails.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// The options of a build that the engine doesn't support.
const UNSUPPORTED: [&str; 13] = [
    "memory",
    "memswap",
    "cpushares",
    "cpusetcpus",
    "cpusetmems",
    "cpuperiod",
    "cpuquota",
    "cgroupparent",
    "shmsize",
    "ulimits",
    "securityopt",
    "squash",
    "outputs",
];

fn check_platform(platform: &str) -> Result<()> {
    if !platform.is_empty() && !super::containers::platform_fits(platform) {
        return Err(ApiError::bad_request(format!("the platform {platform:?} is not supported by this engine")));
    }
    Ok(())
}

/// Parses an image name, with `latest` as the default tag. Returns `None` if `repository` is empty.
fn parse_image_name(repository: &str, tag: &str) -> Result<Option<ImageReference>> {
    let text = if tag.is_empty() { repository.to_owned() } else { format!("{repository}:{tag}") };
    if repository.is_empty() {
        return Ok(None);
    }
    let reference: ImageReference = text.parse()?;
    if reference.digest.is_some() {
        return Err(ApiError::bad_request("refusing to create a tag with a digest reference"));
    }
    Ok(Some(reference.with_default_tag()))
}

fn parse_string_map(text: &str, what: &str) -> Result<BTreeMap<String, Option<String>>> {
    match text {
        "" => Ok(BTreeMap::new()),
        text => serde_json::from_str(text)
            .map_err(|error| ApiError::bad_request(format!("failed to parse {what}: {error}"))),
    }
}

/// Returns the credentials in the `X-Registry-Config` header, by registry.
fn logins(call: &Call) -> BTreeMap<String, Login> {
    let header = call.parts.headers.get("X-Registry-Config").and_then(|value| value.to_str().ok()).unwrap_or_default();
    let text = [URL_SAFE, STANDARD].iter().find_map(|alphabet| alphabet.decode(header).ok()).unwrap_or_default();
    let entries: BTreeMap<String, Value> = serde_json::from_slice(&text).unwrap_or_default();

    let mut logins = BTreeMap::new();
    for (registry, entry) in entries {
        let Some(login) = Login::from_header(&STANDARD.encode(entry.to_string())) else { continue };
        // Docker's clients store Docker Hub's credentials under the URL of its first API.
        let name = if registry == "https://index.docker.io/v1/" { DOCKER_HUB.to_owned() } else { registry };
        logins.insert(name, login);
    }
    logins
}

/// `POST /commit`
pub(crate) async fn commit(mut call: Call) -> Result {
    let Commit { container, repo, tag, comment, author, pause, changes } = call.query()?;
    if let Some(config) = call.opt_json().await?.filter(Value::is_object) {
        let fields = Fields::new(&config, "Config")?;
        let mut keys = config.as_object().into_iter().flat_map(|config| config.keys());
        keys.try_for_each(|key| fields.refuse(key, ": pass it as a Dockerfile instruction in `changes`"))?;
    }

    let changes = changes.iter().flat_map(|lines| lines.lines()).filter(|line| !line.trim().is_empty());
    let naming =
        Naming { name: parse_image_name(&repo, &tag)?, comment, author, changes: changes.map(str::to_owned).collect() };
    let id = call.api.engine.resolve(&container)?;
    let image = call.api.engine.commit(&id, naming, pause.unwrap_or(true)).await?;
    Ok(reply::json_with(StatusCode::CREATED, json!({ "Id": image })))
}

/// Returns whether `POST /images/create` is an import rather than a pull.
pub(crate) fn is_import(call: &Call) -> bool {
    call.query::<CreateImage>().is_ok_and(|query| !query.from_src.is_empty())
}

/// `POST /images/create` with `fromSrc`
pub(crate) async fn import(call: &Call) -> Result {
    let CreateImage { from_src, repo, tag, message, changes, platform, .. } = call.query()?;
    check_platform(&platform)?;
    if from_src != "-" {
        return Err(ApiError::unsupported(
            "importing from a URL is not supported by this engine: download the archive and import the file",
        ));
    }

    let naming = Naming { name: parse_image_name(&repo, &tag)?, comment: message, author: String::new(), changes };
    let archive = upload(call, MAX_IMAGE_ARCHIVE);
    let engine = call.api.engine.clone();
    let image = blocking(move || engine.import(archive, &naming)).await?;
    let line = format!("{}\n", json!({ "status": image }));
    Ok(reply::stream("application/json", futures_util::stream::once(std::future::ready(line.into()))))
}

/// `POST /build`
pub(crate) async fn build(call: &Call) -> Result {
    let query: BuildImage = call.query()?;
    check_supported(call, &query)?;
    let parameters = call.parameters()?;
    check_platform(parameters.get("platform").unwrap_or_default())?;

    let network = match parameters.get("networkmode") {
        None | Some("" | "default") => "bridge",
        Some(mode) => mode,
    };
    let mut hosts = Vec::new();
    for host in parameters.get_all("extrahosts").filter(|host| !host.is_empty()) {
        hosts.push(read_extra_host(host)?);
    }
    let quiet = query.quiet;
    let request = build_request(call, query)?;

    // An error in the context or the Dockerfile sets the HTTP status.
    let (progress, lines) = mpsc::channel(64);
    let outcome = progress.clone();
    let context = upload(call, MAX_IMAGE_ARCHIVE);
    let engine = call.api.engine.clone();
    let prepared = blocking(move || engine.prepare_build(request, context, progress)).await?;
    let job = prepared.on_network(network.to_owned(), hosts);

    // The outcome of the build itself is the last line of the response.
    tokio::spawn(async move {
        let line = match job.run().await {
            Ok(id) if quiet => json!({ "stream": format!("{id}\n") }),
            Ok(_) => return,
            Err(error) => error_line(&error.message, error.code),
        };
        // Ignore a failed send, because the client may have disconnected.
        let _ = outcome.send(line).await;
    });
    Ok(stream_with_keepalive(lines))
}

fn check_supported(call: &Call, query: &BuildImage) -> Result<()> {
    if query.version == "2" {
        return Err(ApiError::bad_request("BuildKit is not supported by this engine: set DOCKER_BUILDKIT=0"));
    }
    if !query.remote.is_empty() && query.remote != "client-session" {
        return Err(ApiError::unsupported(
            "remote build contexts are not supported by this engine: build from a local directory",
        ));
    }
    call.refuse_parameters(&UNSUPPORTED)?;
    Ok(())
}

fn error_line(message: &str, exit_code: Option<i32>) -> Value {
    let mut detail = json!({ "message": message });
    if let Some(code) = exit_code {
        detail["code"] = json!(code);
    }
    json!({ "errorDetail": detail, "error": message })
}

fn build_request(call: &Call, query: BuildImage) -> Result<BuildRequest> {
    let names = query.names.iter().map(|name| parse_image_name(name, "")).collect::<Result<Vec<_>>>()?;
    let labels = parse_string_map(&query.labels, "labels")?;
    let arguments = parse_string_map(&query.arguments, "build args")?;

    Ok(BuildRequest {
        dockerfile: if query.dockerfile.is_empty() { "Dockerfile".into() } else { query.dockerfile },
        names: names.into_iter().flatten().collect(),
        arguments: arguments.into_iter().filter_map(|(name, value)| Some((name, value?))).collect(),
        logins: logins(call),
        pull: query.pull,
        quiet: query.quiet,
        target: query.target,
        no_cache: query.no_cache,
        labels: labels.into_iter().map(|(name, value)| (name, value.unwrap_or_default())).collect(),
    })
}

fn stream_with_keepalive(lines: mpsc::Receiver<Value>) -> reply::Answer {
    let lines = unfold(lines, |mut lines: mpsc::Receiver<Value>| async move {
        let text = match tokio::time::timeout(KEEPALIVE_INTERVAL, lines.recv()).await {
            Ok(line) => format!("{}\n", line?),
            Err(_) => "\n".into(),
        };
        Some((text.into(), lines))
    });
    reply::stream("application/json", lines)
}
