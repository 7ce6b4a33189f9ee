//! Handlers that list, inspect, tag and remove local images.

use container_runtime::image::{ImageInfo, Removed};
use docker_api::query::{ListImages, RemoveImage, TagImage};
use docker_api::time::UnixTime;
use http::StatusCode;
use image_reference::ImageReference;
use serde_json::{Value, json};

use crate::call::Call;
use crate::reply::{self, ApiError, Result};
use image_reference::familiar;

/// `GET /images/json`
pub(crate) fn list(call: &Call) -> Result {
    let query: ListImages = call.query()?;
    let filters = &query.filters;
    filters.validate(&["dangling", "label", "reference", "before", "since", "until"])?;
    let before = time_of_image(call, filters.get("before").last())?;
    let since = time_of_image(call, filters.get("since").last())?;
    let until = super::filters::until(filters)?.map(|until| until.seconds);
    let dangling = super::filters::optional_bool(filters, "dangling")?;

    let mut images = call.api.engine.runtime().images().list();
    images.retain(|info| {
        dangling.is_none_or(|wanted| wanted == info.tags.is_empty())
            && filters.matches_labels("label", |key| info.image.config.labels.get(key).map(String::as_str))
            && before.is_none_or(|at| created(info) < at)
            && until.is_none_or(|at| created(info) < at)
            && since.is_none_or(|at| created(info) > at)
    });

    // Only show the names that match the `reference` filter, and the images that have such a name. A tag keeps the
    // digests of its repository.
    if filters.contains("reference") {
        let matches = |name: &str| filters.get("reference").any(|pattern| reference_matches(pattern, name));
        for ImageInfo { tags, digests, .. } in &mut images {
            tags.retain(|tag| matches(tag));
            digests.retain(|digest| matches(digest) || tags.iter().any(|tag| repository(tag) == repository(digest)));
        }
        images.retain(|info| !info.tags.is_empty() || !info.digests.is_empty());
    }
    Ok(reply::json(summaries(call, &images)))
}

/// Returns the creation time of the image that a filter names, if it names one.
fn time_of_image(call: &Call, name: Option<&str>) -> Result<Option<i64>> {
    let Some(name) = name else { return Ok(None) };
    Ok(Some(created(&call.api.engine.runtime().images().inspect(name)?)))
}

fn reference_matches(pattern: &str, name: &str) -> bool {
    glob(pattern.as_bytes(), name.as_bytes()) || glob(pattern.as_bytes(), repository(name).as_bytes())
}

/// Returns the first part of `REPOSITORY@DIGEST` or `REPOSITORY:TAG`.
fn repository(name: &str) -> &str {
    name.split_once('@').or_else(|| name.rsplit_once(':')).map_or(name, |(repository, _)| repository)
}

/// Matches a glob pattern. As in Go's `path.Match`, `*` and `?` don't match a slash.
fn glob(pattern: &[u8], text: &[u8]) -> bool {
    match (pattern.split_first(), text.split_first()) {
        (None, None) => true,
        (Some((b'*', rest)), _) => {
            glob(rest, text) || text.split_first().is_some_and(|(c, more)| *c != b'/' && glob(pattern, more))
        }
        (Some((b'?', rest)), Some((c, more))) => *c != b'/' && glob(rest, more),
        (Some((p, rest)), Some((c, more))) => p == c && glob(rest, more),
        _ => false,
    }
}

/// Returns an image's creation time in seconds since the Unix epoch, or 0 if it has none.
pub(crate) fn created(info: &ImageInfo) -> i64 {
    UnixTime::parse_rfc3339(&info.image.config.created).map_or(0, |at| at.seconds)
}

/// Returns the entries for `GET /images/json`, newest first.
pub(crate) fn summaries(call: &Call, images: &[ImageInfo]) -> Vec<Value> {
    let containers = call.api.engine.list();
    let mut images: Vec<&ImageInfo> = images.iter().collect();
    images.sort_by_cached_key(|info| std::cmp::Reverse(created(info)));

    let mut lines = Vec::new();
    for info in images {
        let users = containers.iter().filter(|(inspect, ..)| inspect.image_id == info.image.id).count();
        lines.push(json!({
            "Id": info.image.id,
            "ParentId": "",
            "RepoTags": info.tags,
            "RepoDigests": info.digests,
            "Created": created(info),
            "Size": info.image.shown_size(),
            "SharedSize": -1,
            "Labels": info.image.config.labels,
            "Containers": users,
        }));
    }
    lines
}

/// `GET /images/{name}/json`
pub(crate) fn inspect(call: &Call, name: &str) -> Result {
    call.refuse_parameters(&["platform"])?;
    let info = find(call, name)?;
    let image = &info.image;
    let config = &image.config;

    // Use the original JSON, which has fields that the runtime doesn't parse.
    let original: Value = serde_json::from_str(&image.config_json).unwrap_or_default();
    let original_config = original.get("config").cloned().unwrap_or_else(|| json!({}));

    Ok(reply::json(json!({
        "Id": image.id,
        "RepoTags": info.tags,
        "RepoDigests": info.digests,
        "Parent": "",
        "Comment": config.history.last().map_or("", |step| &step.comment),
        "Created": config.created,
        "DockerVersion": "",
        "Author": config.author,
        "Config": original_config,
        "Architecture": config.architecture,
        "Os": config.os,
        "Size": image.shown_size(),
        "GraphDriver": {"Name": "overlay2", "Data": null},
        "RootFS": {"Type": "layers", "Layers": config.diff_ids},
        "Metadata": {"LastTagTime": UnixTime::new(image.loaded_at, 0).to_string()},
    })))
}

fn find(call: &Call, name: &str) -> Result<ImageInfo> {
    let found = call.api.engine.runtime().images().inspect(name);
    found.map_err(|error| match error.kind {
        container_runtime::Kind::NotFound => ApiError::not_found(format!("No such image: {}", familiar(name))),
        _ => error.into(),
    })
}

/// `GET /images/{name}/history`
pub(crate) fn history(call: &Call, name: &str) -> Result {
    call.refuse_parameters(&["platform"])?;
    let info = find(call, name)?;
    let mut lines: Vec<Value> = Vec::new();
    for (at, step) in call.api.engine.runtime().images().history(name)?.iter().enumerate() {
        let created = UnixTime::parse_rfc3339(&step.created).map_or(0, |at| at.seconds);
        lines.push(json!({
            "Id": if at == 0 { info.image.id.as_str() } else { "<missing>" },
            "Created": created,
            "CreatedBy": step.created_by,
            "Tags": if at == 0 { json!(info.tags) } else { Value::Null },
            "Size": step.size,
            "Comment": step.comment,
        }));
    }
    Ok(reply::json(lines))
}

/// `POST /images/{name}/tag`
pub(crate) fn tag(call: &Call, name: &str) -> Result {
    let TagImage { repo, tag } = call.query()?;
    find(call, name)?;
    let target = if tag.is_empty() { repo } else { format!("{repo}:{tag}") };
    call.api.engine.runtime().tag_image(name, &ImageReference::tagged(&target)?.familiar())?;
    Ok(reply::empty(StatusCode::CREATED))
}

/// `DELETE /images/{name}`
pub(crate) fn remove(call: &Call, name: &str) -> Result {
    call.refuse_parameters(&["platforms"])?;
    // `noprune` changes nothing, because images have no parents here.
    let RemoveImage { force, noprune: _ } = call.query()?;
    find(call, name)?;
    let removed = call.api.engine.runtime().remove_image(name, force)?;
    Ok(reply::json(removed.into_iter().map(removal).collect::<Vec<Value>>()))
}

/// Formats one effect of removing an image.
pub(super) fn removal(removed: Removed) -> Value {
    match removed {
        Removed::Untagged(name) => json!({"Untagged": name}),
        Removed::Deleted(id) => json!({"Deleted": id}),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_match_by_name_or_by_name_and_tag() {
        assert!(reference_matches("swarmlab/*", "swarmlab/web:1.0"));
        assert!(reference_matches("swarmlab/web:?.0", "swarmlab/web:1.0"));
        assert!(reference_matches("*", "web:1.0") && !reference_matches("*", "swarmlab/web:1.0"));
    }
}
