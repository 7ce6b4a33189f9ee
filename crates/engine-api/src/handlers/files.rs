//! Handlers for a container's files: `docker cp`, `diff` and `export`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use container_runtime::{Kind, PathStat, Unpacking};
use docker_api::limits::MAX_IMAGE_ARCHIVE;
use docker_api::query::ContainerPath;
use http::{HeaderName, HeaderValue, StatusCode};
use serde_json::{Value, json};

use crate::call::Call;
use crate::convert::container_inspect::stamp;
use crate::reply::{self, Answer, ApiError, Result};
use crate::upload::upload;

const STAT: HeaderName = HeaderName::from_static("x-docker-container-path-stat");

fn query(call: &Call) -> Result<ContainerPath> {
    let query: ContainerPath = call.query()?;
    if query.path.is_empty() {
        return Err(ApiError::bad_request("bad parameter: path cannot be empty"));
    }
    Ok(query)
}

/// Returns a function that rewrites a "file not found" error to mention the container. `name` is the container's name
/// as the client wrote it.
fn in_container(name: &str) -> impl Fn(container_runtime::Error) -> ApiError {
    move |mut error| {
        if error.kind == Kind::NotFound {
            error.message = format!("{} in container {name}", error.message);
        }
        error.into()
    }
}

/// `HEAD /containers/{id}/archive`
pub(crate) async fn stat(call: &Call, name: &str) -> Result {
    let ContainerPath { path, .. } = query(call)?;
    let id = call.api.engine.resolve(name)?;
    let stat = call.api.engine.runtime().stat_path(&id, &path).await.map_err(in_container(name))?;
    with_stat(reply::empty(StatusCode::OK), &stat)
}

/// `GET /containers/{id}/archive`
pub(crate) async fn read(call: &Call, name: &str) -> Result {
    let ContainerPath { path, .. } = query(call)?;
    let id = call.api.engine.resolve(name)?;
    let (stat, pieces) = call.api.engine.runtime().read_path(&id, &path).await.map_err(in_container(name))?;
    call.api.engine.emit_container_event(&id, "archive-path", &[]);
    with_stat(reply::archive(pieces), &stat)
}

/// `PUT /containers/{id}/archive`
pub(crate) async fn write(call: &Call, name: &str) -> Result {
    let ContainerPath { path, same_kind, users } = query(call)?;
    let id = call.api.engine.resolve(name)?;
    let body = upload(call, MAX_IMAGE_ARCHIVE);
    let written = call.api.engine.runtime().write_path(&id, &path, Unpacking { users, same_kind }, body).await;
    written.map_err(in_container(name))?;
    call.api.engine.emit_container_event(&id, "extract-to-dir", &[]);
    Ok(reply::empty(StatusCode::OK))
}

/// `GET /containers/{id}/changes`
pub(crate) async fn changes(call: &Call, name: &str) -> Result {
    let id = call.api.engine.resolve(name)?;
    let changes = call.api.engine.runtime().changes(&id).await?;
    let lines = changes.iter().map(|change| json!({"Path": change.path.to_string_lossy(), "Kind": change.kind as u8}));
    let lines: Vec<Value> = lines.collect();
    Ok(reply::json(if lines.is_empty() { Value::Null } else { lines.into() }))
}

/// `GET /containers/{id}/export`
pub(crate) fn export(call: &Call, name: &str) -> Result {
    let id = call.api.engine.resolve(name)?;
    let pieces = call.api.engine.runtime().export(&id)?;
    call.api.engine.emit_container_event(&id, "export", &[]);
    Ok(reply::archive(pieces))
}

fn with_stat(mut answer: Answer, stat: &PathStat) -> Result {
    let shown = json!({
        "name": stat.name, "size": stat.size, "mode": go_mode(stat.mode),
        "mtime": stamp(Some(stat.modified)), "linkTarget": stat.link_target,
    });
    let value = HeaderValue::from_str(&STANDARD.encode(shown.to_string()));
    let value = value.map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
    answer.headers_mut().insert(STAT, value);
    Ok(answer)
}

/// Converts a Unix mode to Go's `fs.FileMode`.
fn go_mode(mode: u32) -> u32 {
    let kind = match mode & 0o170_000 {
        0o040_000 => 1 << 31,
        0o120_000 => 1 << 27,
        0o060_000 => 1 << 26,
        0o020_000 => 1 << 26 | 1 << 21,
        0o010_000 => 1 << 25,
        0o140_000 => 1 << 24,
        _ => 0,
    };
    let special = [(0o4000, 1 << 23), (0o2000, 1 << 22), (0o1000, 1 << 20)];
    let special = special.into_iter().filter(|(bit, _)| mode & bit != 0).map(|(_, go)| go).sum::<u32>();
    kind | special | mode & 0o777
}

#[cfg(test)]
mod tests {
    use super::go_mode;

    #[test]
    fn modes_are_gos() {
        // These values were recorded from Docker Engine.
        assert_eq!(go_mode(0o040_755), 2_147_484_141);
        assert_eq!(go_mode(0o120_777), 134_218_239);
        assert_eq!(go_mode(0o100_644), 420);
        assert_eq!(go_mode(0o041_777), 1 << 31 | 1 << 20 | 0o777);
    }
}
