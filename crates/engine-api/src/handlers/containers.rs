//! Handlers for containers: `docker run`, `ps`, `stop` and so on. Streams are handled in `attach` and `exec`.

use container_engine::{Engine, WaitCondition};
use container_runtime::{ContainerId, now_nanos};
use docker_api::query::{
    CreateContainer, InspectContainer, KillContainer, ListContainers, RemoveContainer, RenameContainer, Resize,
    StopContainer, TopContainer, WaitContainer,
};
use docker_api::time::UnixTime;
use http::StatusCode;
use serde_json::{Value, json};

use super::container_filter::ContainerFilter;
use super::filters::PruneFilter;
use crate::call::{Call, blocking};
use crate::convert::container::{grace_of, read_create_with, read_host_settings, read_update};
use crate::convert::container_inspect::Shown;
use crate::convert::{endpoint_options, list_or_null};
use crate::reply::{self, ApiError, Result};

/// `POST /containers/create`
pub(crate) async fn create(mut call: Call) -> Result {
    let CreateContainer { name, platform } = call.query()?;
    let body = call.json().await?;
    if !platform.is_empty() && !platform_fits(&platform) {
        return Err(ApiError::not_found(format!(
            "image with reference {} was found but does not match the specified platform: wanted {platform}",
            body["Image"].as_str().unwrap_or("")
        )));
    }

    let request = read_create_with(&body, &call.api.engine.config().log)?;
    let settings = read_host_settings(&body)?;
    let options = endpoint_options::read_all(&body, &request.network)?;
    let (id, warnings) = call.api.engine.create_on_host(request, settings, options, Some(name)).await?;
    Ok(reply::json_with(StatusCode::CREATED, json!({"Id": id.as_str(), "Warnings": warnings})))
}

pub(super) fn platform_fits(platform: &str) -> bool {
    container_engine::registry::read_platform(platform)
        .is_ok_and(|wanted| wanted.os == "linux" && wanted.architecture == container_runtime::image::architecture())
}

/// `POST /containers/{id}/start`
pub(crate) async fn start(call: &Call, id: &str) -> Result {
    let id = call.api.engine.resolve(id)?;
    Ok(change_response(call.api.engine.start(&id).await?))
}

fn change_response(changed: bool) -> reply::Answer {
    if changed { reply::no_content() } else { reply::empty(StatusCode::NOT_MODIFIED) }
}

type StopSettings = (Option<i32>, Option<std::time::Duration>);

fn stop_settings(call: &Call) -> Result<StopSettings> {
    let StopContainer { signal, timeout } = call.query()?;
    let signal = if signal.is_empty() { None } else { Some(Engine::signal(&signal)?) };
    Ok((signal, timeout.map(grace_of)))
}

/// `POST /containers/{id}/stop`
pub(crate) async fn stop(call: &Call, id: &str) -> Result {
    let (signal, grace) = stop_settings(call)?;
    let id = call.api.engine.resolve(id)?;
    Ok(change_response(call.api.engine.stop(&id, signal, grace).await?))
}

/// `POST /containers/{id}/restart`
pub(crate) async fn restart(call: &Call, id: &str) -> Result {
    let (signal, grace) = stop_settings(call)?;
    let id = call.api.engine.resolve(id)?;
    call.api.engine.restart(&id, signal, grace).await?;
    Ok(reply::no_content())
}

/// `POST /containers/{id}/kill`
pub(crate) async fn kill(call: &Call, id: &str) -> Result {
    let KillContainer { signal } = call.query()?;
    let signal = Engine::signal(&signal)?;
    let id = call.api.engine.resolve(id)?;
    call.api.engine.kill(&id, signal).await?;
    Ok(reply::no_content())
}

/// `POST /containers/{id}/pause`
pub(crate) async fn pause(call: &Call, id: &str) -> Result {
    let id = call.api.engine.resolve(id)?;
    call.api.engine.runtime().pause(&id).await?;
    Ok(reply::no_content())
}

/// `POST /containers/{id}/unpause`
pub(crate) async fn unpause(call: &Call, id: &str) -> Result {
    let id = call.api.engine.resolve(id)?;
    call.api.engine.runtime().unpause(&id).await?;
    Ok(reply::no_content())
}

/// `POST /containers/{id}/update`
pub(crate) async fn update(mut call: Call, id: &str) -> Result {
    let body = call.json().await?;
    let id = call.api.engine.resolve(id)?;
    let change = read_update(&body)?;
    let warnings = call.api.engine.update(&id, change).await?;
    Ok(reply::json(json!({"Warnings": list_or_null(&warnings)})))
}

/// `POST /containers/{id}/wait`. The response headers are sent immediately, so that the client knows the wait has
/// begun. The body follows when the container reaches the requested state.
pub(crate) async fn wait(call: &Call, id: &str) -> Result {
    let WaitContainer { condition } = call.query()?;
    let condition = WaitCondition::parse(&condition)?;
    let id = call.api.engine.resolve(id)?;
    let wait = call.api.engine.begin_wait(&id, condition)?;
    let body = futures_util::stream::once(async move {
        let code = wait.done().await;
        format!("{}\n", json!({"StatusCode": code})).into()
    });
    Ok(reply::stream("application/json", body))
}

/// `DELETE /containers/{id}`
pub(crate) async fn remove(call: &Call, id: &str) -> Result {
    let RemoveContainer { volumes, force, link } = call.query()?;
    if link {
        return Err(ApiError::bad_request("removing links is not supported by this engine"));
    }
    let id = call.api.engine.resolve(id)?;
    call.api.engine.remove(&id, force, volumes).await?;
    Ok(reply::no_content())
}

/// `POST /containers/{id}/rename`
pub(crate) fn rename(call: &Call, id: &str) -> Result {
    let RenameContainer { name } = call.query()?;
    let id = call.api.engine.resolve(id)?;
    call.api.engine.rename(&id, &name)?;
    Ok(reply::no_content())
}

/// `POST /containers/{id}/resize`
pub(crate) async fn resize(call: &Call, id: &str) -> Result {
    let Resize { height, width } = call.query()?;
    let id = call.api.engine.resolve(id)?;
    call.api.engine.runtime().resize(&id, height.unwrap_or(0), width.unwrap_or(0)).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// `POST /containers/prune`
pub(crate) async fn prune(call: &Call) -> Result {
    let wanted = PruneFilter::read(call, &["label", "label!", "until"])?;
    let engine = &call.api.engine;

    let mut deleted = Vec::new();
    let mut freed = 0;
    for (inspect, ..) in engine.list() {
        let running = matches!(inspect.state.status, container_runtime::Status::Running);
        let created = UnixTime::from_nanos(inspect.created_at.into());
        let chosen = wanted.matches(created, |key| inspect.labels.get(key).map(String::as_str));
        if running || !chosen {
            continue;
        }

        let (writable_layer, _) = sizes(engine, &inspect.id).await?;
        let force = false;
        let remove_volumes = false;
        if engine.remove(&inspect.id, force, remove_volumes).await.is_ok() {
            deleted.push(inspect.id.to_string());
            freed += writable_layer;
        }
    }
    Ok(reply::json(json!({"ContainersDeleted": deleted, "SpaceReclaimed": freed})))
}

/// Returns the size in bytes of a container's writable layer, and its total size including the image.
async fn sizes(engine: &Engine, id: &ContainerId) -> Result<(u64, u64)> {
    let engine = engine.clone();
    let id = id.clone();
    blocking(move || Ok::<_, ApiError>(engine.sizes(&id))).await
}

/// `GET /containers/{id}/json`
pub(crate) async fn inspect(call: &Call, id: &str) -> Result {
    let InspectContainer { size } = call.query()?;
    let engine = &call.api.engine;
    let id = engine.resolve(id)?;
    let (inspect, record, restarting) = engine.inspect(&id)?;
    let size = if size { Some(sizes(engine, &id).await?) } else { None };
    let shown = Shown { inspect: &inspect, record: &record, restarting, size, image: &inspect.config.image };
    let mut full = shown.full();
    full["LogPath"] = engine.runtime().log_path(&id).unwrap_or_default().to_string_lossy().into();
    endpoint_options::show(&engine.network_options(&id), &mut full);
    Ok(reply::json(full))
}

/// `GET /containers/json`
pub(crate) async fn list(call: Call) -> Result {
    let query: ListContainers = call.query()?;
    match query.size {
        true => blocking(move || list_filtered(&call, &query)).await,
        false => list_filtered(&call, &query),
    }
}

fn list_filtered(call: &Call, query: &ListContainers) -> Result {
    let engine = &call.api.engine;
    let filter = ContainerFilter::read(engine, query)?;
    let now = now_nanos();

    let mut lines = Vec::new();
    for (inspect, record, restarting) in engine.list() {
        let shown = Shown { inspect: &inspect, record: &record, restarting, size: None, image: &inspect.config.image };
        if !filter.matches(&shown) {
            continue;
        }

        let size = query.size.then(|| engine.sizes(&inspect.id));
        lines.push(Shown { size, ..shown }.summary(now));
        if query.limit.is_some_and(|limit| limit > 0 && lines.len() as i64 >= limit) {
            break;
        }
    }
    Ok(reply::json(lines))
}

/// Returns the summaries of all containers, for `docker system df`.
pub(crate) fn summaries(call: &Call, size: bool) -> Vec<Value> {
    let engine = &call.api.engine;
    let now = now_nanos();
    engine
        .list()
        .iter()
        .map(|(inspect, record, restarting)| {
            let size = size.then(|| engine.sizes(&inspect.id));
            Shown { inspect, record, restarting: *restarting, size, image: &inspect.config.image }.summary(now)
        })
        .collect()
}

/// `GET /containers/{id}/top`
pub(crate) fn top(call: &Call, id: &str) -> Result {
    let TopContainer { ps_args } = call.query()?;
    if !["", "-ef", "aux", "-eo pid,cmd"].contains(&ps_args.as_str()) {
        return Err(ApiError::bad_request(format!(
            "ps options {ps_args:?} are not supported by this engine: omit them or use -ef"
        )));
    }

    let id = call.api.engine.resolve(id)?;
    let runtime = call.api.engine.runtime();
    let processes = runtime.top(&id)?;
    let boot = boot_seconds();

    let mut rows = Vec::new();
    for process in processes {
        let user = if process.uid == 0 { "root".to_owned() } else { process.uid.to_string() };
        let pid = runtime.known_as(process.pid).to_string();
        let parent = runtime.known_as(process.parent).to_string();

        // The kernel counts in hundredths of a second.
        let started = jiff::Timestamp::from_second(boot + (process.start_ticks / 100) as i64);
        let start_time = started.map(|at| at.strftime("%H:%M").to_string()).unwrap_or_default();
        let seconds = process.cpu_ticks / 100;
        let cpu_time = format!("{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
        rows.push(json!([user, pid, parent, "0", start_time, "?", cpu_time, process.command]));
    }
    Ok(reply::json(json!({"Titles": ["UID", "PID", "PPID", "C", "STIME", "TTY", "TIME", "CMD"], "Processes": rows})))
}

/// Returns when the machine booted, in seconds since the Unix epoch.
pub(super) fn boot_seconds() -> i64 {
    let text = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    text.lines().find_map(|line| line.strip_prefix("btime ")?.trim().parse().ok()).unwrap_or(0)
}
