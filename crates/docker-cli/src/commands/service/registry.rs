//! Registry access for services. This module pins an image tag to a digest, so that all nodes run the same image. It
//! also provides the credentials that nodes use to pull the image.

use crate::client::path;
use crate::commands::login::login_for;
use crate::context::Context;
use crate::spec::json::{array, at, child, object_mut, text};
use image_reference::ImageReference;
use serde_json::{Value, json};

/// Returns the `X-Registry-Auth` header for the image's registry if `--with-registry-auth` is set.
pub fn login(context: &Context, image: &str, wanted: Option<bool>) -> Vec<(&'static str, String)> {
    match image.parse::<ImageReference>() {
        Ok(image) if wanted == Some(true) => vec![("X-Registry-Auth", login_for(context, &image))],
        _ => Vec::new(),
    }
}

/// Pins the image in a service spec to its current digest and records the platforms that the image supports.
///
/// If the registry lookup fails, the image is left unchanged and a warning is returned. The built-in `swarmlab/` images
/// are never looked up, even though their names have the form of Docker Hub names.
pub async fn pin(context: &Context, spec: &mut Value, login: &[(&'static str, String)]) -> Option<String> {
    let named = text(spec, "TaskTemplate.ContainerSpec.Image").to_owned();
    let image = named.parse::<ImageReference>().ok()?.with_default_tag();
    if image.digest.is_some() || (image.domain == "docker.io" && image.path.starts_with("swarmlab/")) {
        return None;
    }

    let familiar = image.familiar();
    let answer = context.client.get_as(login.to_vec(), &path("/distribution", &familiar, "/json")).await;
    let answer = answer.unwrap_or_default();
    let digest = text(&answer, "Descriptor.digest");
    if digest.is_empty() {
        return Some(format!(
            "image {familiar} could not be accessed on a registry to record\nits digest. Each node will access {familiar} independently,\npossibly leading to different nodes running different\nversions of the image.\n"
        ));
    }

    let template = child(spec, "TaskTemplate");
    object_mut(child(template, "ContainerSpec")).insert("Image".into(), format!("{familiar}@{digest}").into());
    let platforms: Vec<Value> = array(&answer, "Platforms").iter().map(platform).collect();
    if !platforms.is_empty() {
        object_mut(child(template, "Placement")).insert("Platforms".into(), platforms.into());
    }
    None
}

/// Converts a registry platform, whose field names are lowercase, to the format of a service spec.
fn platform(found: &Value) -> Value {
    let part = |name: &str| at(found, name).cloned().unwrap_or_default();
    json!({ "Architecture": part("architecture"), "OS": part("os") })
}
