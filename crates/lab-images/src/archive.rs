//! Moves images between the cache and archives in the format of `docker save`.
//!
//! That format loses the digest under which a registry knows an image, because its layers aren't compressed. Our archives
//! therefore also carry the registry's documents, from which the digest can be verified.

use std::collections::BTreeSet;
use std::fs::File;
use std::process::Stdio;

use container_engine::registry::{Description, is_builtin};
use container_runtime::image::{ArchivedImage, ImageConfig};
use container_runtime::{Error, Kind, Result};
use image_reference::ImageReference;
use serde::{Deserialize, Serialize};
use serde_json::json;
use versioned_file::FileFormat;

use crate::cache::{Cache, not_cached};
use crate::cleanup::LOADING;
use crate::helper::{Contents, Job, failed};
use crate::lock::Locks;
use crate::settings::Settings;
use crate::{index, io_error};

const ATTACHMENT: FileFormat = FileFormat { name: "the archive's file", version: 1, max_bytes: 8 << 20 };

#[derive(Default, Serialize, Deserialize)]
struct Attachment {
    format_version: u32,
    /// Each image's name, by tag or by digest, and its documents.
    images: Vec<(String, Vec<String>)>,
}

impl Cache {
    /// Writes an archive of the images that both [`load`](Self::load) and `docker load` accept.
    ///
    /// # Errors
    /// Fails if an image isn't cached or `out` can't be written.
    pub fn save(&self, images: &[ImageReference], out: Stdio) -> Result<()> {
        let index = self.index()?;
        let scratch = self.scratch()?;
        let lease = Locks::new(&self.dir)?;

        let mut archived: Vec<ArchivedImage> = Vec::new();
        let mut attachment = Attachment { format_version: ATTACHMENT.version, images: Vec::new() };
        for image in images {
            let description = index.find(image).and_then(|(digest, _)| self.description(digest));
            let description = description.ok_or_else(|| not_cached(image))?;
            for (_, diff_id) in &description.layers {
                lease.share(diff_id)?;
                self.restore_owners(diff_id)?;
            }

            let tagged_name = image.tag.is_some().then(|| ImageReference { digest: None, ..image.clone() }.to_string());
            let name = tagged_name.clone().unwrap_or_else(|| index::key(image, &description.manifest.digest));
            attachment.images.push((name, description.documents().to_vec()));

            // An image with several names is archived once.
            match archived.iter_mut().find(|known| known.config_json == description.config_json()) {
                Some(known) => known.names.extend(tagged_name),
                None => archived.push(ArchivedImage {
                    config_json: description.config_json().into(),
                    names: tagged_name.into_iter().collect(),
                }),
            }
        }

        // The helper writes the archive, and reads the list of its contents from stdin.
        let contents: Contents = (archived, serde_json::to_string(&attachment).map_err(failed)?);
        let json = serde_json::to_vec(&contents).map_err(failed)?;
        let path = scratch.path.join("contents");
        std::fs::write(&path, json).map_err(io_error("write", &path))?;
        let input = File::open(&path).map_err(io_error("write", &path))?;
        Job::Save { layers: self.layers_dir() }.run(input.into(), out)?;
        Ok(())
    }

    /// Adds the images in an archive from `swarmlab image save`, `docker save` or `podman save`, and returns their names.
    /// The archive may be compressed with gzip or zstd.
    ///
    /// # Errors
    /// Fails without adding any name if the archive is invalid, is for another platform, has an image without a name, or
    /// doesn't fit in the cache.
    pub fn load(&self, archive: Stdio) -> Result<Vec<ImageReference>> {
        let loaded = self.extract_and_name(archive);
        // A failure may have left layers that no name refers to.
        let _ = self.sweep();
        loaded
    }

    fn extract_and_name(&self, archive: Stdio) -> Result<Vec<ImageReference>> {
        let max_bytes = Settings::read()?.max_size();
        // Report a damaged index before extracting anything.
        self.index()?;
        let all_layers_lock = Locks::new(&self.dir)?;
        let own_layers_lock = Locks::new(&self.dir)?;
        let scratch = self.scratch()?;

        // Which layers the archive has is unknown until it's extracted, so hold off every sweep.
        all_layers_lock.share(LOADING)?;
        let job = Job::Load { layers: self.layers_dir(), scratch: scratch.path.clone(), max_bytes };
        let output = job.run(archive, Stdio::piped())?;
        let (images, attachment): Contents = serde_json::from_slice(&output).map_err(failed)?;
        let named = name_images(&images, &attachment)?;

        // From here on, it's enough to protect those layers.
        for (_, diff_id) in named.iter().flat_map(|(_, description)| &description.layers) {
            own_layers_lock.share(diff_id)?;
        }
        drop(all_layers_lock);
        self.make_room(max_bytes, named.iter().map(|(_, description)| description))?;

        for (name, description) in &named {
            self.store_description(description)?;
            let is_from_archive = true;
            self.add(name, description, is_from_archive)?;
        }
        Ok(named.into_iter().map(|(name, _)| name).collect())
    }
}

/// Pairs each name in an archive with its image's documents.
fn name_images(images: &[ArchivedImage], attachment: &str) -> Result<Vec<(ImageReference, Description)>> {
    let invalid = |why: String| Error::new(Kind::InvalidArgument, why);
    let attachment = match attachment {
        "" => Attachment::default(),
        text => {
            ATTACHMENT.parse("swarmlab.json".as_ref(), text.as_bytes()).map_err(|error| invalid(error.to_string()))?
        }
    };

    // Our own archives carry the registry's documents.
    let mut named = Vec::new();
    for (name, documents) in attachment.images {
        let name = ImageReference::tagged(&name)?;
        let description = Description::new(documents)?;
        let is_in_archive = images.iter().any(|image| image.config_json == description.config_json());
        let digest_matches = name.digest.as_ref().is_none_or(|digest| *digest == description.manifest.digest);
        if !is_in_archive || !digest_matches {
            return Err(invalid(format!("the archive's manifest for {} doesn't match its images", name.familiar())));
        }
        named.push((name, description));
    }

    // The other images get generated documents.
    for image in images {
        if named.iter().any(|(_, known)| known.config_json() == image.config_json) {
            continue;
        }
        if image.names.is_empty() {
            return Err(invalid(
                "the archive has an image without a name: save it by NAME:TAG instead of by ID".into(),
            ));
        }
        for name in with_short_names(&image.names)? {
            named.push((name, describe(image)?));
        }
    }

    if let Some((name, _)) = named.iter().find(|(name, _)| is_builtin(name)) {
        return Err(invalid(format!("{}: names under swarmlab/ are reserved; tag it differently", name.familiar())));
    }
    Ok(named)
}

/// Parses the names. Podman calls a locally built image `localhost/NAME`, so such an image also gets the name that its user
/// typed.
fn with_short_names(names: &BTreeSet<String>) -> Result<Vec<ImageReference>> {
    let short = names.iter().filter_map(|name| name.strip_prefix("localhost/"));
    names.iter().map(String::as_str).chain(short).map(|name| Ok(ImageReference::tagged(name)?)).collect()
}

/// Makes up a manifest for an image that has none. It depends only on the image ID, so every user gets the same digest.
fn describe(image: &ArchivedImage) -> Result<Description> {
    let config = &image.config_json;
    // Nothing downloads these layers, so their sizes don't matter.
    let layer = |diff_id| json!({"mediaType": "application/vnd.oci.image.layer.v1.tar", "digest": diff_id, "size": 0});
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": {
            "mediaType": "application/vnd.oci.image.config.v1+json",
            "digest": registry_client::digest_of(config.as_bytes()),
            "size": config.len(),
        },
        "layers": ImageConfig::parse(config.as_bytes())?.diff_ids.iter().map(layer).collect::<Vec<_>>(),
    });
    Description::new(vec![manifest.to_string(), config.clone()])
}
