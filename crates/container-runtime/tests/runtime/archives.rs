//! Builders for valid and invalid image archives.

use std::io::Write;

use sha2::{Digest, Sha256};

/// A builder for a tar archive.
#[derive(Default)]
pub struct Tar(Vec<u8>);

impl Tar {
    pub fn file(self, path: &str, content: impl AsRef<[u8]>) -> Self {
        self.entry(path, tar::EntryType::Regular, "", content.as_ref())
    }

    pub fn dir(self, path: &str) -> Self {
        self.entry(path, tar::EntryType::Directory, "", b"")
    }

    pub fn link(self, path: &str, target: &str) -> Self {
        self.entry(path, tar::EntryType::Symlink, target, b"")
    }

    pub fn hard(self, path: &str, target: &str) -> Self {
        self.entry(path, tar::EntryType::Link, target, b"")
    }

    /// Adds a blob of an OCI layout, and returns its descriptor.
    fn add_blob(&mut self, bytes: &[u8], media_type: &str) -> serde_json::Value {
        let digest = digest(bytes);
        *self = std::mem::take(self).file(&format!("blobs/sha256/{digest}"), bytes);
        serde_json::json!({"mediaType": media_type, "digest": format!("sha256:{digest}"), "size": bytes.len()})
    }

    // Write the header directly, because the tar crate's builder rejects the unsafe names that these tests need.
    fn entry(mut self, path: &str, kind: tar::EntryType, target: &str, content: &[u8]) -> Self {
        let mut h = tar::Header::new_gnu();
        let tar::OldHeader { name, linkname, .. } = h.as_old_mut();
        for (field, text, long_form) in
            [(name, path, tar::EntryType::GNULongName), (linkname, target, tar::EntryType::GNULongLink)]
        {
            match field.get_mut(..text.len()) {
                Some(start) => start.copy_from_slice(text.as_bytes()),
                None => self = self.entry("././@LongLink", long_form, "", text.as_bytes()),
            }
        }

        h.set_entry_type(kind);
        h.set_mode(if kind == tar::EntryType::Directory { 0o755 } else { 0o644 });
        h.set_uid(0);
        h.set_gid(0);
        h.set_mtime(1_700_000_000);
        h.set_size(content.len() as u64);
        h.set_cksum();
        self.0.extend_from_slice(h.as_bytes());
        self.0.extend_from_slice(content);
        self.0.resize(self.0.len().div_ceil(512) * 512, 0);
        self
    }

    pub fn end(mut self) -> Vec<u8> {
        self.0.extend_from_slice(&[0; 1024]);
        self.0
    }
}

pub fn digest(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

pub fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut e = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    e.write_all(bytes).unwrap();
    e.finish().unwrap()
}

fn config(layers: &[Vec<u8>], config: serde_json::Value) -> Vec<u8> {
    let diff_ids: Vec<String> = layers.iter().map(|l| format!("sha256:{}", digest(l))).collect();
    let arch = if cfg!(target_arch = "x86_64") { "amd64" } else { "arm64" };
    serde_json::json!({"architecture": arch, "os": "linux", "created": "2025-01-01T00:00:00Z", "config": config,
        "rootfs": {"type": "layers", "diff_ids": diff_ids}})
    .to_string()
    .into_bytes()
}

/// Builds an archive in the `docker save` format.
pub fn docker(tag: &str, layers: &[Vec<u8>], settings: serde_json::Value) -> Vec<u8> {
    let config = config(layers, settings);
    let name = format!("{}.json", digest(&config));
    let names: Vec<String> = (0..layers.len()).map(|i| format!("{i}/layer.tar")).collect();
    let manifest = serde_json::json!([{"Config": name, "RepoTags": [tag], "Layers": names}]).to_string();
    let mut t = Tar::default();
    for (n, l) in names.iter().zip(layers) {
        t = t.file(n, l);
    }
    t.file(&name, config).file("manifest.json", manifest).end()
}

/// Builds an OCI layout with zstd layers.
pub fn oci(name: &str, layers: &[Vec<u8>], settings: serde_json::Value) -> Vec<u8> {
    let mut tar = Tar::default();
    let mut descriptors = Vec::new();
    for layer in layers {
        let packed = ruzstd::encoding::compress_to_vec(layer.as_slice(), ruzstd::encoding::CompressionLevel::Fastest);
        descriptors.push(tar.add_blob(&packed, "application/vnd.oci.image.layer.v1.tar+zstd"));
    }

    let config = tar.add_blob(&config(layers, settings), "application/vnd.oci.image.config.v1+json");
    let manifest = serde_json::json!({"schemaVersion": 2, "config": config, "layers": descriptors}).to_string();
    let mut manifest = tar.add_blob(manifest.as_bytes(), "application/vnd.oci.image.manifest.v1+json");
    manifest["annotations"] = serde_json::json!({"io.containerd.image.name": name});

    tar.file("oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#)
        .file("index.json", serde_json::json!({"schemaVersion": 2, "manifests": [manifest]}).to_string())
        .end()
}

/// Builds a layer in which `/bin` and `/lib*` are symlinks into `/usr`. The test bind-mounts `/usr` into the container.
pub fn userland() -> Tar {
    let mut t = Tar::default()
        .dir("usr/")
        .dir("etc/")
        .file("etc/passwd", "root:x:0:0::/root:/bin/sh\napp:x:1234:1234::/app:/bin/sh\n");
    for d in ["bin", "lib", "lib64"] {
        if let Ok(target) = std::fs::read_link(format!("/{d}")) {
            t = t.link(d, target.to_str().unwrap());
        }
    }
    t
}
