//! Handlers that use registries: pull, push, login and manifest lookup (`GET /distribution`).

use std::future::Future;

use bytes::Bytes;
use container_engine::registry::{DOCKER_HUB, Progress};
use container_runtime::{Error, Kind};
use docker_api::query::{CreateImage, PushImage};
use futures_util::{StreamExt, stream};
use http::StatusCode;
use image_reference::ImageReference;
use registry_client::Login;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::call::Call;
use crate::reply::{self, ApiError, Result};

/// The number of progress lines to buffer for a client that reads slowly.
const PROGRESS_QUEUE: usize = 64;

/// Returns the credentials in the `X-Registry-Auth` header.
pub(crate) fn login(call: &Call) -> Option<Login> {
    call.parts.headers.get("X-Registry-Auth").and_then(|value| Login::from_header(value.to_str().ok()?))
}

/// `POST /images/create`
pub(crate) async fn pull(call: &Call) -> Result {
    let CreateImage { from_image, tag, platform, .. } = call.query()?;
    let name = match tag.as_str() {
        "" => from_image,
        tag if tag.contains(':') => format!("{from_image}@{tag}"),
        tag => format!("{from_image}:{tag}"),
    };
    let reference: ImageReference = name.parse()?;
    let all_tags = reference.tag.is_none() && reference.digest.is_none();

    let engine = call.api.engine.clone();
    let login = login(call);
    let image = reference.with_default_tag();
    stream_progress(async move |progress| {
        if all_tags {
            engine.pull_all(&image, login, &progress).await
        } else {
            engine.pull(&image, login, &platform, &progress).await
        }
    })
    .await
}

/// `POST /images/{name}/push`
pub(crate) async fn push(call: &Call, name: &str) -> Result {
    let PushImage { tag, platform } = call.query()?;
    if !platform.is_empty() {
        return Err(ApiError::bad_request("choosing a platform on push is not supported by this engine"));
    }
    let image = ImageReference::tagged(&if tag.is_empty() { name.to_owned() } else { format!("{name}:{tag}") })?;
    if image.domain == DOCKER_HUB && !call.api.engine.reaches_docker_hub() {
        return Err(ApiError::unsupported(
            "push to Docker Hub is not supported from a lab; run swarmlab/registry:1.0 as a service and push to that",
        ));
    }

    let all_tags = tag.is_empty() && !name.rsplit('/').next().unwrap_or_default().contains(':');
    let engine = call.api.engine.clone();
    let login = login(call);
    stream_progress(async move |progress| engine.push(&image, all_tags, login, &progress).await).await
}

/// `POST /auth`
pub(crate) async fn log_in(mut call: Call) -> Result {
    let body = call.json().await?;
    let text = |key: &str| body.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();

    let address = text("serveraddress");
    let server = address.split_once("://").map_or(address.as_str(), |(_, rest)| rest);
    let server = server.split('/').next().unwrap_or_default();
    let server = if matches!(server, "" | "registry-1.docker.io") { DOCKER_HUB } else { server };
    // Normalize the server name by the same rules as in image references.
    let server = ImageReference::tagged(&format!("{server}/x"))?.domain;

    let login = Login { user: text("username"), password: text("password") };
    match call.api.engine.try_login(&server, login).await {
        Ok(()) => Ok(reply::json(json!({"IdentityToken": "", "Status": "Login Succeeded"}))),
        Err(error) if error.kind == Kind::Forbidden => Err(ApiError::new(StatusCode::UNAUTHORIZED, error.message)),
        Err(error) => Err(error.into()),
    }
}

/// `GET /distribution/{name}/json`
pub(crate) async fn look_up(call: &Call, name: &str) -> Result {
    let image = ImageReference::tagged(name)?;
    let (manifest, platforms) = call.api.engine.look_up(&image, login(call)).await?;
    let descriptor = json!({"mediaType": manifest.media_type, "digest": manifest.digest, "size": manifest.bytes.len()});
    Ok(reply::json(json!({"Descriptor": descriptor, "Platforms": platforms})))
}

/// An image pull or push that runs in the background. When the client disconnects, this value is dropped, which aborts
/// the transfer.
struct Running(tokio::task::JoinHandle<container_runtime::Result<()>>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Running {
    async fn outcome(&mut self) -> container_runtime::Result<()> {
        (&mut self.0)
            .await
            .unwrap_or_else(|error| Err(Error::new(Kind::Internal, format!("the transfer was aborted: {error}"))))
    }
}

/// Streams the progress of `work` to the client. An error before the first progress line sets the HTTP status. A later
/// error is sent as the last line of the stream.
async fn stream_progress<W, F>(work: W) -> Result
where
    W: FnOnce(Progress) -> F,
    F: Future<Output = container_runtime::Result<()>> + Send + 'static,
{
    let (send, mut lines) = mpsc::channel(PROGRESS_QUEUE);
    let mut running = Running(tokio::spawn(work(Progress::to(send))));
    let Some(first) = lines.recv().await else {
        // The work ended without reporting any progress.
        running.outcome().await?;
        return Ok(reply::stream("application/json", stream::empty()));
    };

    // The response owns `running`, so the transfer is aborted if the client disconnects.
    let error_line = stream::iter([running]).filter_map(|mut running| async move {
        match running.outcome().await {
            Ok(_) => None,
            Err(error) => Some(json!({"errorDetail": {"message": error.message}, "error": error.message})),
        }
    });
    let all = stream::iter([first]).chain(reply::received(lines)).chain(error_line);
    Ok(reply::stream("application/json", all.map(|line| Bytes::from(format!("{line}\r\n")))))
}
