//! Handlers for `docker save` and `docker load`. The handlers only transfer the image archives. The container runtime
//! creates and unpacks them.

use docker_api::limits::MAX_IMAGE_ARCHIVE;
use docker_api::query::{LoadImages, SaveImages};
use serde_json::json;

use crate::call::Call;
use crate::reply::{self, ApiError, Result};
use crate::upload::upload;
use image_reference::familiar;

/// `POST /images/load`. The archive is streamed to the runtime.
pub(crate) async fn load(call: Call) -> Result {
    let LoadImages { quiet: _, platform } = call.query()?;
    if platform.iter().any(|value| !value.is_empty()) {
        return Err(ApiError::bad_request("choosing a platform on load is not supported by this engine"));
    }

    let archive = upload(&call, MAX_IMAGE_ARCHIVE);
    let loaded = call.api.engine.runtime().load_images(archive).await?;

    let mut lines = String::new();
    for image in loaded {
        if image.names.is_empty() {
            lines.push_str(&format!("{}\n", json!({"stream": format!("Loaded image ID: {}\n", image.id)})));
        }
        for name in image.names {
            lines.push_str(&format!("{}\n", json!({"stream": format!("Loaded image: {}\n", familiar(&name))})));
        }
    }
    Ok(reply::stream("application/json", futures_util::stream::once(std::future::ready(lines.into()))))
}

/// `GET /images/get?names=` and `GET /images/{name}/get`
pub(crate) async fn save(call: &Call, name: Option<String>) -> Result {
    let SaveImages { names, platform } = call.query()?;
    if platform.iter().any(|value| !value.is_empty()) {
        return Err(ApiError::bad_request("choosing a platform on save is not supported by this engine"));
    }
    let names: Vec<String> = name.into_iter().chain(names).collect();
    let pieces = call.api.engine.runtime().save_images(names).await?;
    Ok(reply::archive(pieces))
}
