//! Creates images from containers (`docker commit`) and from tar archives (`docker import`).

use std::collections::BTreeSet;
use std::io::Read;

use container_runtime::image::ImageImport;
use container_runtime::{ContainerId, Error, Kind, Result, Status};
use dockerfile::Settings;
use image_reference::ImageReference;
use serde_json::Value;

use super::Engine;
use super::draft::{Draft, now};

/// The name and metadata for a new image.
#[derive(Debug, Clone, Default)]
pub struct Naming {
    /// The name, or `None` for an untagged image.
    pub name: Option<ImageReference>,
    /// The commit message.
    pub comment: String,
    /// The image's author.
    pub author: String,
    /// Dockerfile instructions to apply to the image's configuration.
    pub changes: Vec<String>,
}

/// The image configuration fields that are taken from the container.
const SETTINGS: [&str; 11] = [
    "Cmd",
    "Entrypoint",
    "Env",
    "ExposedPorts",
    "Healthcheck",
    "Labels",
    "Shell",
    "StopSignal",
    "User",
    "Volumes",
    "WorkingDir",
];

fn apply_changes(settings: &mut Settings, changes: &[String]) -> Result<()> {
    for change in changes {
        settings.apply_change(change).map_err(|error| Error::new(Kind::InvalidArgument, error.to_string()))?;
    }
    Ok(())
}

impl Engine {
    /// Creates an image by adding a container's writable layer to the container's image. If `pause` is set, a running
    /// container is paused during the commit, so that its files don't change while they are copied.
    pub async fn commit(&self, id: &ContainerId, naming: Naming, pause: bool) -> Result<String> {
        let (inspect, record, _) = self.inspect(id)?;
        let runtime = &self.inner.runtime;
        let mut draft = Draft::based_on(&*runtime.images().resolve(&inspect.image_id)?);

        // The container's settings override the image's, and the requested changes override both.
        let container_settings = record.settings(&inspect);
        draft.settings = merge_settings(&draft.settings, &container_settings);
        apply_changes(&mut draft.settings, &naming.changes)?;

        let import = runtime.images().begin_import()?;
        let paused = pause && inspect.state.status == Status::Running && runtime.pause(id).await.is_ok();
        let layer = runtime.add_layer(id, import, None).await;
        if paused {
            // Ignore errors, because the container may have exited during the commit.
            let _ = runtime.unpause(id).await;
        }
        let (import, layer) = layer?;

        let created_by = command_line(&container_settings);
        draft.author.clone_from(&naming.author);
        draft.step(now(), &created_by, &naming.comment, layer.map(|layer| layer.diff_id), None);
        let image = self.store_image(import, &draft, naming.name.as_ref())?;

        let name = naming.name.map(|name| name.familiar()).unwrap_or_default();
        self.emit_container_event(
            id,
            "commit",
            &[("comment", &naming.comment), ("imageID", &image), ("imageRef", &name)],
        );
        Ok(image)
    }

    /// Creates an image from a tar archive of a filesystem. This function blocks.
    pub fn import(&self, archive: impl Read, naming: &Naming) -> Result<String> {
        let mut import = self.inner.runtime.images().begin_import()?;
        let mut draft = Draft { author: naming.author.clone(), ..Draft::default() };
        apply_changes(&mut draft.settings, &naming.changes)?;
        let layer = import.layer(archive)?;
        let comment = if naming.comment.is_empty() { "Imported from -" } else { &naming.comment };
        draft.step(now(), "", comment, Some(layer.diff_id), None);
        let image = self.store_image(import, &draft, naming.name.as_ref())?;
        self.emit_event("image", "import", &image, &[("name", &image)]);
        Ok(image)
    }

    /// Adds a draft image to the image store, together with its new layers.
    pub(super) fn store_image(
        &self,
        mut import: ImageImport,
        draft: &Draft,
        name: Option<&ImageReference>,
    ) -> Result<String> {
        let names: Vec<ImageReference> = name.into_iter().cloned().collect();
        let id = import.image(draft.file(), &names, BTreeSet::new())?;
        self.inner.runtime.images().add(import)?;
        for name in names {
            self.emit_event("image", "tag", &id, &[("name", &name.familiar())]);
        }
        Ok(id)
    }
}

fn merge_settings(image_settings: &Settings, container_settings: &Value) -> Settings {
    let mut config = image_settings.config();
    for key in SETTINGS {
        if let Some(value) = container_settings.get(key).filter(|value| !value.is_null()) {
            config[key] = value.clone();
        }
    }
    Settings::new(config)
}

fn command_line(settings: &Value) -> String {
    let Some(words) = settings["Cmd"].as_array() else { return String::new() };
    words.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" ")
}
