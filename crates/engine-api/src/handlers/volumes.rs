//! Handlers for local volumes.

use container_engine::Volume;
use docker_api::query::{Forced, ListFiltered};
use docker_api::time::UnixTime;
use http::StatusCode;
use serde_json::{Value, json};

use super::filters::{Patterns, PruneFilter, optional_bool};
use crate::call::{Call, blocking};
use crate::convert::Fields;
use crate::reply::{self, ApiError, Result};

fn volume(call: &Call, from: &Volume) -> Value {
    json!({
        "CreatedAt": UnixTime::from_nanos(i128::from(from.created_at) / 1_000_000_000 * 1_000_000_000).to_string(),
        "Driver": "local",
        "Labels": if from.labels.is_empty() { Value::Null } else { json!(from.labels) },
        "Mountpoint": call.api.engine.volumes().data(&from.name),
        "Name": from.name,
        "Options": if from.options.is_empty() { Value::Null } else { json!(from.options) },
        "Scope": "local",
    })
}

/// Lists the volumes with their usage, for `docker system df`.
pub(crate) fn disk_usage(call: &Call) -> Vec<Value> {
    let engine = &call.api.engine;
    let mut lines = Vec::new();
    // Volumes with driver options are mounted from elsewhere and use no local space.
    for local in engine.volumes().list().iter().filter(|volume| volume.options.is_empty()) {
        let users = engine.volume_users(&local.name).len();
        let mut shown = volume(call, local);
        shown["UsageData"] = json!({"RefCount": users, "Size": engine.volumes().size(&local.name)});
        lines.push(shown);
    }
    lines
}

/// `GET /volumes`
pub(crate) fn list(call: &Call) -> Result {
    let ListFiltered { filters } = call.query()?;
    filters.validate(&["dangling", "name", "driver", "label"])?;
    let dangling = optional_bool(&filters, "dangling")?;
    let names = Patterns::of(&filters, "name");

    let mut all: Vec<Value> = call.api.engine.volumes().list().iter().map(|from| volume(call, from)).collect();
    all.retain(|volume| {
        let name = volume["Name"].as_str().unwrap_or("");
        names.matches(name)
            && filters.matches_exactly("driver", "local")
            && filters.matches_labels("label", |key| volume["Labels"][key].as_str())
            && dangling.is_none_or(|wanted| wanted == call.api.engine.volume_users(name).is_empty())
    });
    Ok(reply::json(json!({"Volumes": all, "Warnings": null})))
}

/// `GET /volumes/{name}`
pub(crate) fn inspect(call: &Call, name: &str) -> Result {
    Ok(reply::json(volume(call, &call.api.engine.volumes().get(name)?)))
}

/// `POST /volumes/create`
pub(crate) async fn create(mut call: Call) -> Result {
    let body = call.json().await?;
    let fields = Fields::new(&body, "VolumeCreateRequest")?;
    fields.refuse("ClusterVolumeSpec", "")?;
    let driver = fields.string("Driver")?;
    if !["", "local"].contains(&driver.as_str()) {
        return Err(ApiError::not_found(format!(
            "error looking up volume plugin {driver}: plugin \"{driver}\" not found"
        )));
    }

    let name = match fields.string("Name")?.as_str() {
        "" => container_runtime::random_id()?,
        name => name.to_owned(),
    };
    let (stored, is_new) = call.api.engine.volumes().ensure(&name, fields.map("Labels")?, fields.map("DriverOpts")?)?;
    if is_new {
        call.api.engine.emit_event("volume", "create", &name, &[("driver", "local")]);
    }
    Ok(reply::json_with(StatusCode::CREATED, volume(&call, &stored)))
}

/// `DELETE /volumes/{name}`
pub(crate) fn remove(call: &Call, name: &str) -> Result {
    let Forced { force } = call.query()?;
    let engine = &call.api.engine;
    match engine.volumes().get(name) {
        Err(_) if force => return Ok(reply::no_content()),
        other => other?,
    };

    let users = engine.volume_users(name);
    if !users.is_empty() {
        return Err(ApiError::conflict(format!("remove {name}: volume is in use - [{}]", users.join(", "))));
    }
    engine.volumes().remove(name)?;
    engine.emit_event("volume", "destroy", name, &[("driver", "local")]);
    Ok(reply::no_content())
}

/// `POST /volumes/prune`. Removes unused anonymous volumes, and also named ones with `all=true`.
pub(crate) async fn prune(call: &Call) -> Result {
    let wanted = PruneFilter::read(call, &["label", "label!", "all"])?;
    let all = wanted.filters.boolean("all", false)?;
    let engine = &call.api.engine;
    let is_in_use = |name: &str| !engine.volume_users(name).is_empty();

    let mut deleted = Vec::new();
    let mut freed = 0;
    for volume in engine.volumes().list() {
        let anonymous = volume.labels.contains_key("com.docker.volume.anonymous");
        let created = UnixTime::from_nanos(volume.created_at.into());
        let is_prunable = (all || anonymous) && volume.options.is_empty();
        let is_selected = is_prunable && wanted.matches(created, |key| volume.labels.get(key).map(String::as_str));
        if !is_selected || is_in_use(&volume.name) {
            continue;
        }

        let task_engine = engine.clone();
        let name = volume.name.clone();
        let bytes = blocking(move || Ok::<_, ApiError>(task_engine.volumes().size(&name))).await?;

        // Check again that no container uses the volume, because a container may have started using it in the meantime.
        if !is_in_use(&volume.name) && engine.volumes().remove(&volume.name).is_ok() {
            deleted.push(volume.name);
            freed += bytes;
        }
    }
    Ok(reply::json(json!({"VolumesDeleted": deleted, "SpaceReclaimed": freed})))
}
