//! Routes requests: parses the version prefix and the path, calls the handler, and adds the common headers.

use std::sync::Arc;

use bytes::Bytes;
use docker_api::ApiVersion;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::request::Parts;
use http::{HeaderValue, Method, Request};
use hyper::body::Body as HttpBody;

use crate::Api;
use crate::call::{Body, BoxError, Call, blocking};
use crate::handlers::{
    archives, attach, build, containers, events, exec, files, images, logs, networks, nodes, prune, registry, secrets,
    services, stats, swarm, system, tasks, volumes,
};
use crate::reply::{self, Answer, ApiError, Result};

/// Handles one API request.
///
/// Requests that hijack the connection, such as `docker attach`, need hyper's `OnUpgrade` in their extensions. hyper's
/// own server adds it.
pub fn answer(
    api: Arc<Api>,
    request: Request<impl HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static>,
) -> BoxFuture<'static, Answer> {
    let (parts, body) = request.into_parts();
    // Box the future, because it is very large: it holds the combined state of all handlers. Without the box, the
    // future's type would exceed the compiler's limits, and even idle connections would reserve memory for the whole
    // future.
    respond(api, parts, Body::new(body)).boxed()
}

async fn respond(api: Arc<Api>, parts: Parts, body: Body) -> Answer {
    let mut answer = match dispatch(api, parts, body.clone()).await {
        Ok(answer) => answer,
        Err(error) => {
            body.skip().await;
            tracing::debug!(status = error.status.as_u16(), "refused: {}", error.message);
            error.into_answer()
        }
    };

    let headers = answer.headers_mut();
    headers.insert(
        "Api-Version",
        HeaderValue::from_str(&ApiVersion::MAX.to_string()).unwrap_or(HeaderValue::from_static("1.55")),
    );
    headers.insert("Docker-Experimental", HeaderValue::from_static("false"));
    headers.insert("Ostype", HeaderValue::from_static("linux"));
    headers.insert("Server", HeaderValue::from_static("swarmlab (linux)"));
    answer
}

async fn dispatch(api: Arc<Api>, parts: Parts, body: Body) -> Result {
    let path = parts.uri.path().to_owned();
    let (version, rest) = ApiVersion::split_path(&path);
    let version = version.unwrap_or(ApiVersion::MAX).check_supported()?;
    let segments = segments(rest)?;
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    let method = parts.method.clone();
    let call = Call { api, parts, version, body };
    to_handler(call, &method, &segments).await
}

/// Dispatches to the handler. There is one line per route, grouped by resource.
async fn to_handler(call: Call, method: &Method, path: &[&str]) -> Result {
    let get = method == Method::GET;
    let post = method == Method::POST;
    let delete = method == Method::DELETE;
    let head = method == Method::HEAD;
    let put = method == Method::PUT;

    match path {
        ["_ping"] if get || head => system::ping(&call).await,
        ["version"] if get => Ok(system::version()),
        ["info"] if get => system::info(&call).await,
        ["events"] if get => events::events(&call).await,
        ["events", "keep"] if post => events::keep(&call),
        ["system", "df"] if get => blocking(move || system::disk_usage(&call)).await,
        ["auth"] if post => registry::log_in(call).await,
        ["build"] if post => build::build(&call).await,
        ["build", "prune"] if post => Ok(reply::json(serde_json::json!({"CachesDeleted": null, "SpaceReclaimed": 0}))),
        ["session" | "grpc"] | ["build", "cancel"] if post => {
            Err(ApiError::unsupported("BuildKit is not supported by this engine: set DOCKER_BUILDKIT=0"))
        }
        ["commit"] if post => build::commit(call).await,
        ["plugins"] if get => Ok(reply::json(serde_json::json!([]))),
        ["plugins", ..] => Err(ApiError::unsupported("plugins are not supported by this engine")),
        ["distribution", name @ .., "json"] if get => registry::look_up(&call, &name.join("/")).await,

        ["swarm"] if get => swarm::inspect(&call).await,
        ["swarm", "init"] if post => swarm::init(call).await,
        ["swarm", "join"] if post => swarm::join(call).await,
        ["swarm", "leave"] if post => swarm::leave(&call).await,
        ["swarm", "update"] if post => swarm::update(call).await,
        ["swarm", "unlockkey"] if get => swarm::unlock_key(&call).await,
        ["swarm", "unlock"] if post => swarm::unlock(call).await,

        ["nodes"] if get => nodes::list(&call).await,
        ["nodes", id] if get => nodes::inspect(&call, id).await,
        ["nodes", id] if delete => nodes::remove(&call, id).await,
        ["nodes", id, "update"] if post => nodes::update(call, id).await,
        ["nodes", id, "lost"] if post => nodes::lost(&call, id).await,

        ["services"] if get => services::list(&call).await,
        ["services", "create"] if post => services::create(call).await,
        ["services", id] if get => services::inspect(&call, id).await,
        ["services", id] if delete => services::remove(&call, id).await,
        ["services", id, "update"] if post => services::update(call, id).await,
        ["services", id, "logs"] if get => logs::service(&call, id).await,

        ["tasks"] if get => tasks::list(&call).await,
        ["tasks", id] if get => tasks::inspect(&call, id).await,
        ["tasks", id, "logs"] if get => logs::task(&call, id).await,

        [kind @ ("secrets" | "configs"), rest @ ..] => secrets::dispatch(call, method, kind, rest).await,

        ["networks"] if get => networks::list(&call).await,
        ["networks", "create"] if post => networks::create(call).await,
        ["networks", "prune"] if post => networks::prune(&call).await,
        ["networks", id, "connect"] if post => networks::connect(call, id).await,
        ["networks", id, "disconnect"] if post => networks::disconnect(call, id).await,
        ["networks", id] if get => networks::inspect(&call, id).await,
        ["networks", id] if delete => networks::remove(&call, id).await,

        ["volumes"] if get => volumes::list(&call),
        ["volumes", "create"] if post => volumes::create(call).await,
        ["volumes", "prune"] if post => volumes::prune(&call).await,
        ["volumes", name] if get => volumes::inspect(&call, name),
        ["volumes", name] if delete => volumes::remove(&call, name),
        ["volumes", _] if put => Err(ApiError::unsupported("cluster volumes are not supported by this engine")),

        ["images", "json"] if get => images::list(&call),
        ["images", "load"] if post => archives::load(call).await,
        ["images", "create"] if post && build::is_import(&call) => build::import(&call).await,
        ["images", "create"] if post => registry::pull(&call).await,
        ["images", "get"] if get => archives::save(&call, None).await,
        ["images", name @ .., "get"] if get => archives::save(&call, Some(name.join("/"))).await,
        ["images", "search"] if get => {
            Err(ApiError::unsupported("this engine has no registry access: search is not supported"))
        }
        ["images", "prune"] if post => prune::images(&call),
        ["images", name @ .., "push"] if post => registry::push(&call, &name.join("/")).await,
        ["images", name @ .., "json"] if get && !name.is_empty() => images::inspect(&call, &name.join("/")),
        ["images", name @ .., "attestations"] if get && !name.is_empty() => {
            Err(ApiError::unsupported("attestations are not supported by this engine"))
        }
        ["images", name @ .., "history"] if get && !name.is_empty() => images::history(&call, &name.join("/")),
        ["images", name @ .., "tag"] if post && !name.is_empty() => images::tag(&call, &name.join("/")),
        ["images", name @ ..] if delete && !name.is_empty() => images::remove(&call, &name.join("/")),

        ["containers", "json"] if get => containers::list(call).await,
        ["containers", "create"] if post => containers::create(call).await,
        ["containers", "prune"] if post => containers::prune(&call).await,
        ["containers", id] if delete => containers::remove(&call, id).await,
        ["containers", id, "json"] if get => containers::inspect(&call, id).await,
        ["containers", id, "logs"] if get => logs::container(&call, id).await,
        ["containers", id, "top"] if get => containers::top(&call, id),
        ["containers", id, "stats"] if get => stats::stats(&call, id),
        ["containers", id, "archive"] if get => files::read(&call, id).await,
        ["containers", id, "archive"] if head => files::stat(&call, id).await,
        ["containers", id, "archive"] if put => files::write(&call, id).await,
        ["containers", id, "changes"] if get => files::changes(&call, id).await,
        ["containers", id, "export"] if get => files::export(&call, id),
        ["containers", id, "start"] if post => containers::start(&call, id).await,
        ["containers", id, "stop"] if post => containers::stop(&call, id).await,
        ["containers", id, "restart"] if post => containers::restart(&call, id).await,
        ["containers", id, "kill"] if post => containers::kill(&call, id).await,
        ["containers", id, "wait"] if post => containers::wait(&call, id).await,
        ["containers", id, "rename"] if post => containers::rename(&call, id),
        ["containers", id, "resize"] if post => containers::resize(&call, id).await,
        ["containers", id, "attach"] if post => attach::container(call, id).await,
        ["containers", id, "exec"] if post => exec::create(call, id).await,
        ["containers", id, "pause"] if post => containers::pause(&call, id).await,
        ["containers", id, "unpause"] if post => containers::unpause(&call, id).await,
        ["containers", id, "update"] if post => containers::update(call, id).await,
        ["containers", id, "attach", "ws"] if get => {
            call.api.engine.resolve(id)?;
            Err(ApiError::unsupported(
                "attaching by websocket is not supported by this engine: use POST /containers/{id}/attach",
            ))
        }

        ["exec", id, "start"] if post => exec::start(call, id).await,
        ["exec", id, "resize"] if post => exec::resize(&call, id).await,
        ["exec", id, "json"] if get => exec::inspect(&call, id),

        _ => Err(ApiError::page_not_found()),
    }
}

/// Splits a path into percent-decoded segments. Empty segments in the middle are kept.
fn segments(path: &str) -> Result<Vec<String>> {
    path.trim_start_matches('/').split('/').map(decode).collect()
}

fn decode(segment: &str) -> Result<String> {
    let invalid = || ApiError::bad_request(format!("invalid URL escape in path segment {segment:?}"));
    docker_api::query::decode_segment(segment).ok_or_else(invalid)
}
