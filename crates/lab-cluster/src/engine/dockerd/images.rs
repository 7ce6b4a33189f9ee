//! Packs the built-in lab images for `docker load`. The images share one layer, with programs from this machine and the
//! swarmlab binary. The archive is cached.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use container_runtime::image::builtin;
use serde_json::json;
use sha2::{Digest, Sha256};

use super::userland;
use lab_sandbox::SandboxError;

/// The programs that labs use in containers. Those that the machine lacks are skipped.
const PROGRAMS: &[&str] = &[
    "sh",
    "bash",
    "cat",
    "ls",
    "echo",
    "printf",
    "true",
    "false",
    "test",
    "expr",
    "sleep",
    "timeout",
    "date",
    "env",
    "printenv",
    "hostname",
    "uname",
    "id",
    "whoami",
    "kill",
    "ps",
    "top",
    "free",
    "nproc",
    "uptime",
    "grep",
    "sed",
    "awk",
    "mawk",
    "gawk",
    "head",
    "tail",
    "cut",
    "sort",
    "uniq",
    "wc",
    "tr",
    "tee",
    "seq",
    "yes",
    "dd",
    "stat",
    "touch",
    "mkdir",
    "rmdir",
    "rm",
    "mv",
    "cp",
    "ln",
    "chmod",
    "chown",
    "df",
    "du",
    "find",
    "xargs",
    "readlink",
    "realpath",
    "dirname",
    "basename",
    "mktemp",
    "which",
    "getent",
    "ip",
    "ss",
    "wget",
    "nc",
    "dig",
    "md5sum",
    "sha256sum",
    "base64",
    "od",
    "mount",
    "umount",
    "sysctl",
    "sync",
    "tar",
    "gzip",
    "nohup",
    "setsid",
];

/// Returns the archive's path in the cache.
pub fn archive_path() -> Result<PathBuf, SandboxError> {
    let failed = |source: io::Error| SandboxError::Io { what: "read the swarmlab binary's metadata".into(), source };
    let binary = fs::metadata("/proc/self/exe").map_err(failed)?;
    // The binary's size and modification time identify the build. The cache key ignores the programs that are copied
    // from this machine, because changes to them are rare and harmless.
    let key = format!("{:x}-{:x}-{:x}", binary.size(), binary.mtime(), binary.mtime_nsec());
    Ok(cache_dir().join(format!("lab-images-{key}.tar")))
}

/// Returns the archive, building it if it isn't cached.
pub fn archive() -> Result<Vec<u8>, SandboxError> {
    let path = archive_path()?;
    if let Ok(bytes) = fs::read(&path) {
        return Ok(bytes);
    }

    let what = "build the lab images from this machine's programs".into();
    let bytes = build().map_err(|source| SandboxError::Io { what, source })?;
    replace_cached(&path, &bytes);
    Ok(bytes)
}

/// Caches an archive in place of those of other builds. Errors are ignored, because it can always be built again.
fn replace_cached(path: &Path, bytes: &[u8]) {
    let folder = cache_dir();
    if fs::create_dir_all(&folder).is_err() {
        return;
    }

    for entry in fs::read_dir(&folder).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with("lab-images-") {
            let _ = fs::remove_file(entry.path());
        }
    }

    let _ = atomic_file::write(path, bytes);
}

fn cache_dir() -> PathBuf {
    let from_env = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    from_env("XDG_CACHE_HOME")
        .or_else(|| from_env("HOME").map(|home| home.join(".cache")))
        .unwrap_or_else(|| PathBuf::from("/tmp"))
        .join("swarmlab")
}

fn build() -> io::Result<Vec<u8>> {
    let layer = layer()?;
    let diff_id = format!("sha256:{}", hex::encode(Sha256::digest(&layer)));
    let images = builtin::exported(&diff_id).map_err(io::Error::other)?;

    let mut archive = tar::Builder::new(Vec::with_capacity(layer.len() + (1 << 20)));
    append(&mut archive, "layer.tar", 0o644, layer.as_slice(), layer.len())?;
    let mut manifest = Vec::new();
    for (name, config) in images {
        let file = format!("{}.json", hex::encode(Sha256::digest(&config)));
        append(&mut archive, &file, 0o644, config.as_bytes(), config.len())?;
        manifest.push(json!({ "Config": file, "RepoTags": [name], "Layers": ["layer.tar"] }));
    }

    let manifest = json!(manifest).to_string();
    append(&mut archive, "manifest.json", 0o644, manifest.as_bytes(), manifest.len())?;
    archive.into_inner()
}

/// Builds the layer that all lab images share.
fn layer() -> io::Result<Vec<u8>> {
    let mut tar = tar::Builder::new(Vec::new());
    // Docker rejects a layer that contains a path twice.
    let mut added_paths = BTreeSet::new();
    for dir in ["usr", "etc", "tmp", "var", "var/tmp", "root", "home", "proc", "sys", "dev", "run", "mnt", ".swarmlab"]
    {
        folder(&mut tar, dir, if dir.ends_with("tmp") { 0o1777 } else { 0o755 })?;
        added_paths.insert(PathBuf::from(dir));
    }

    for (name, text) in [
        ("etc/passwd", "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/nonexistent:/bin/false\n"),
        ("etc/group", "root:x:0:\ntty:x:5:\nnogroup:x:65534:\n"),
        ("etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n"),
    ] {
        append(&mut tar, name, 0o644, text.as_bytes(), text.len())?;
    }

    // Recreate the machine's symlinks that point into `/usr`, such as `/bin`.
    for name in ["bin", "sbin", "lib", "lib32", "lib64", "libx32"] {
        if let Ok(target) = fs::read_link(Path::new("/").join(name)) {
            link(&mut tar, name, &target)?;
        }
    }

    // The lab's own programs are links to the swarmlab binary.
    let applets = Path::new(lab_programs::APPLETS_DIR.trim_start_matches('/'));
    folder(&mut tar, applets, 0o755)?;
    for name in lab_programs::APPLETS {
        link(&mut tar, applets.join(name), Path::new(builtin::EXE))?;
    }

    append_programs(&mut tar, added_paths)?;
    tar.into_inner()
}

/// Copies swarmlab, this machine's programs and their libraries, with the directories that aren't in `added_paths`.
fn append_programs(tar: &mut tar::Builder<Vec<u8>>, mut added_paths: BTreeSet<PathBuf>) -> io::Result<()> {
    let mut files = Vec::from_iter(userland::collect(PROGRAMS, Path::new("/proc/self/exe"))?);
    files.push((PathBuf::from(builtin::EXE), PathBuf::from("/proc/self/exe")));

    for (inside, outside) in files {
        let inside = inside.trim_prefix("/").to_path_buf();
        let mut parents: Vec<&Path> = inside.ancestors().skip(1).filter(|p| !p.as_os_str().is_empty()).collect();
        parents.reverse();
        for parent in parents {
            if added_paths.insert(parent.to_path_buf()) {
                folder(tar, parent, 0o755)?;
            }
        }

        let bytes = fs::read(&outside)?;
        append(tar, &inside, 0o755, bytes.as_slice(), bytes.len())?;
    }
    Ok(())
}

fn header(kind: tar::EntryType, mode: u32, size: usize) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size as u64);
    header
}

fn append(
    tar: &mut tar::Builder<Vec<u8>>,
    path: impl AsRef<Path>,
    mode: u32,
    bytes: impl Read,
    size: usize,
) -> io::Result<()> {
    tar.append_data(&mut header(tar::EntryType::Regular, mode, size), path, bytes)
}

fn folder(tar: &mut tar::Builder<Vec<u8>>, path: impl AsRef<Path>, mode: u32) -> io::Result<()> {
    tar.append_data(&mut header(tar::EntryType::Directory, mode, 0), path, io::empty())
}

fn link(tar: &mut tar::Builder<Vec<u8>>, path: impl AsRef<Path>, target: &Path) -> io::Result<()> {
    tar.append_link(&mut header(tar::EntryType::Symlink, 0o777, 0), path, target)
}
