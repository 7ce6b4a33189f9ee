//! Image disk usage and `docker image prune`.

use std::collections::BTreeMap;

use container_runtime::image::{Image, ImageInfo};
use docker_api::time::UnixTime;
use serde_json::{Value, json};

use super::filters::PruneFilter;
use crate::call::Call;
use crate::reply::{self, Result};

/// Returns the name and size of each part of an image. The program of the built-in images counts as one more layer.
fn parts(image: &Image) -> impl Iterator<Item = (&str, u64)> {
    let layers = image.layers.iter().map(|layer| (layer.diff_id.as_str(), layer.size));
    layers.chain(image.machine_userland.then(|| ("program", image.shown_size() - image.size())))
}

/// Returns the size of each layer and the number of images that use it.
fn layer_usage(images: &[ImageInfo]) -> BTreeMap<&str, (u64, usize)> {
    let mut usage = BTreeMap::new();
    for (name, size) in images.iter().flat_map(|info| parts(&info.image)) {
        usage.entry(name).or_insert((size, 0)).1 += 1;
    }
    usage
}

/// Returns the total size of all layers in bytes, counting shared layers once.
pub(crate) fn layers_size(images: &[ImageInfo]) -> u64 {
    layer_usage(images).values().map(|(size, _)| size).sum()
}

/// Sets `SharedSize` in each image summary to the size of the layers that other images also use.
pub(crate) fn add_shared(images: &[ImageInfo], lines: &mut [Value]) {
    let usage = layer_usage(images);
    let is_shared = |(name, _): &(&str, u64)| usage.get(*name).is_some_and(|(_, count)| *count > 1);
    for line in lines {
        if let Some(info) = images.iter().find(|info| line["Id"] == info.image.id.as_str()) {
            line["SharedSize"] = json!(parts(&info.image).filter(is_shared).map(|(_, size)| size).sum::<u64>());
        }
    }
}

/// `POST /images/prune`
pub(crate) fn images(call: &Call) -> Result {
    let wanted = PruneFilter::read(call, &["dangling", "label", "label!", "until"])?;
    let only_dangling = wanted.filters.boolean("dangling", true)?;
    let runtime = call.api.engine.runtime();
    let before = runtime.images().list();
    let used: Vec<String> = runtime.list().into_iter().map(|container| container.image_id).collect();

    let mut removed = Vec::new();
    for info in &before {
        let image = &info.image;
        let created = UnixTime::new(super::images::created(info), 0);
        let is_dangling = info.tags.is_empty();
        if only_dangling && !is_dangling {
            continue;
        }
        let is_selected = wanted.matches(created, |key| image.config.labels.get(key).map(String::as_str));
        // Built-in images use no disk space, and the node couldn't pull them again.
        let is_needed = image.is_built_in() || used.contains(&image.id) || call.api.engine.is_used_by_build(&image.id);
        if is_selected && !is_needed {
            removed.extend(remove_image(call, info));
        }
    }

    let freed = layers_size(&before).saturating_sub(layers_size(&runtime.images().list()));
    let deleted = if removed.is_empty() { Value::Null } else { json!(removed) };
    Ok(reply::json(json!({"ImagesDeleted": deleted, "SpaceReclaimed": freed})))
}

/// Removes an image's tags, and then the image with the digests that are left. Returns the entries for `ImagesDeleted`.
fn remove_image(call: &Call, info: &ImageInfo) -> Vec<Value> {
    let runtime = call.api.engine.runtime();
    let mut removed = Vec::new();
    let names = info.tags.iter().chain([&info.image.id]);

    // If a container has started using the image in the meantime, the removal fails and the image is kept.
    let force = false;
    for name in names {
        if let Ok(removals) = runtime.remove_image(name, force) {
            removed.extend(removals);
        }
    }
    removed.into_iter().map(super::images::removal).collect()
}
