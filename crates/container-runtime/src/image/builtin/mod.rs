//! The built-in lab images, which need no download but are listed like any other image.
//!
//! Their root filesystem is a small generated skeleton, with `/usr` and related paths mounted read-only from the
//! machine. The web servers and the network commands are the swarmlab binary itself, mounted at [`EXE`]. The programs
//! are implemented in `lab-programs`.

pub(crate) mod loader;

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::OnceLock;

use serde_json::json;
use sha2::{Digest, Sha256};
use tar::{EntryType, Header};

use crate::error::Result;
use crate::image::{Image, ImageConfig, Layer, layer_dir};

/// Where the swarmlab binary appears in a container.
pub const EXE: &str = "/.swarmlab/bin";

/// The directory that swarmlab reserves in every container.
pub(crate) const OWN: &str = "/.swarmlab";

/// The network commands that `lab-programs` implements. Each is a link to [`EXE`] in [`APPLETS_DIR`].
const APPLETS: [&str; 7] = ["curl", "htpasswd", "nc", "nslookup", "ping", "promtool", "tcpdump"];

/// The directory in a container that holds the links for the network commands in [`APPLETS`].
const APPLETS_DIR: &str = "/.swarmlab/applets";

/// The definition of a built-in image.
struct Builtin {
    name: &'static str,
    args: &'static [&'static str],
    healthy: Option<&'static [&'static str]>,
    /// The lab program that the image runs, or `None` for a shell.
    program: Option<&'static str>,
    /// The port that the program listens on.
    port: Option<u16>,
    description: &'static str,
}

const PROBE: &[&str] = &["CMD", EXE, "lab-image", "probe", "http://127.0.0.1/health"];

const ALL: [Builtin; 17] = [
    Builtin {
        name: "swarmlab/tools:1.0",
        args: &["/bin/sh"],
        healthy: None,
        program: None,
        port: None,
        description: "a shell and the machine's own tools",
    },
    Builtin {
        name: "swarmlab/proxy:1.0",
        args: &[],
        healthy: None,
        program: Some("proxy"),
        port: Some(80),
        description: "a load balancer in front of the addresses in BACKENDS",
    },
    Builtin {
        name: "swarmlab/monitor:1.0",
        args: &["--config.file=/etc/prometheus/prometheus.yml"],
        healthy: None,
        program: Some("monitor"),
        port: Some(9090),
        description: "a small Prometheus, with its configuration and its queries",
    },
    Builtin {
        name: "swarmlab/registry:1.0",
        args: &[],
        healthy: None,
        program: Some("registry"),
        port: Some(5000),
        description: "a small registry for images, set up and used as Docker's own",
    },
    Builtin {
        name: "swarmlab/redeploy:1.0",
        args: &[],
        healthy: None,
        program: Some("redeploy"),
        port: None,
        description: "updates services when their tags mean something new",
    },
    Builtin {
        name: "swarmlab/console:1.0",
        args: &[],
        healthy: None,
        program: Some("console"),
        port: Some(8080),
        description: "shows a swarm in the browser",
    },
    web("swarmlab/web:1.0", &["--version", "1.0"], Some(PROBE), "a web server that tells who answers"),
    web("swarmlab/web:2.0", &["--version", "2.0"], Some(PROBE), "a web server that tells who answers"),
    web("swarmlab/web:3.0", &["--version", "3.0"], Some(PROBE), "a web server that tells who answers"),
    web(
        "swarmlab/web:crash",
        &["--version", "crash", "--crash-after", "2"],
        None,
        "a web server that fails after two seconds",
    ),
    web(
        "swarmlab/web:unhealthy",
        &["--version", "unhealthy", "--unhealthy"],
        Some(PROBE),
        "a web server that never gets well",
    ),
    web(
        "swarmlab/web:slow",
        &["--version", "slow", "--delay", "5"],
        Some(PROBE),
        "a web server that takes five seconds to listen",
    ),
    shop("swarmlab/storefront:1.0", "storefront", &["--version", "1.0"], "the tea shop's storefront"),
    shop("swarmlab/storefront:2.0", "storefront", &["--version", "2.0"], "the tea shop's storefront"),
    shop("swarmlab/storefront:3.0", "storefront", &["--version", "3.0"], "the tea shop's storefront"),
    shop("swarmlab/orders:1.0", "orders", &[], "the tea shop's order service"),
    shop("swarmlab/customers:1.0", "customers", &[], "customers who order tea, and remember what was confirmed"),
];

const fn shop(
    name: &'static str,
    program: &'static str,
    args: &'static [&'static str],
    description: &'static str,
) -> Builtin {
    Builtin { program: Some(program), ..web(name, args, Some(PROBE), description) }
}

const fn web(
    name: &'static str,
    args: &'static [&'static str],
    healthy: Option<&'static [&'static str]>,
    description: &'static str,
) -> Builtin {
    Builtin { name, args, healthy, program: Some("web"), port: Some(80), description }
}

/// Returns the built-in images and their names. Each image has a single layer, the base layer from [`skeleton`].
pub(crate) fn images() -> Result<Vec<(Image, &'static str)>> {
    let diff_id = skeleton_id().to_owned();
    let layer = Layer { dir: layer_dir(&diff_id)?, diff_id, size: 0 };
    Ok(ALL.iter().map(|b| (image(b, &layer), b.name)).collect())
}

/// Returns whether a layer is the base layer of the built-in images.
///
/// Every image with this base layer runs with the machine's `/usr` mounted, even if the image was pulled from a
/// registry. This is safe for untrusted images, because they only get the access that the built-in images on every node
/// already have.
pub(crate) fn is_skeleton(diff_id: &str) -> bool {
    diff_id == skeleton_id()
}

pub(crate) fn skeleton_id() -> &'static str {
    static ID: OnceLock<String> = OnceLock::new();
    ID.get_or_init(|| format!("sha256:{}", crate::id::hex(&Sha256::digest(skeleton()))))
}

/// Returns the names of all built-in images.
pub fn names() -> impl Iterator<Item = &'static str> {
    ALL.iter().map(|image| image.name)
}

/// Returns the name and configuration file of each built-in image, for loading into another engine.
///
/// The caller builds the images' layer and passes its ID as `diff_id`. That layer must contain the basic system
/// programs, and the swarmlab binary at [`EXE`].
pub fn exported(diff_id: &str) -> Result<Vec<(&'static str, String)>> {
    let layer = Layer { dir: layer_dir(diff_id)?, diff_id: diff_id.to_owned(), size: 0 };
    Ok(ALL.iter().map(|b| (b.name, image(b, &layer).config_json)).collect())
}

/// Returns the `config` section of a built-in image's configuration file.
fn container_defaults(builtin: &Builtin) -> serde_json::Value {
    let entrypoint = builtin.program.map_or(vec![], |program| vec![EXE, "lab-image", program]);
    let path_with_applets_first = crate::program::DEFAULT_PATH.replacen('=', &format!("={APPLETS_DIR}:"), 1);
    let mut config = json!({
        "Env": [path_with_applets_first],
        "Entrypoint": entrypoint,
        "Cmd": builtin.args,
        "WorkingDir": "/",
        "Labels": {
            "org.opencontainers.image.title": builtin.name,
            "org.opencontainers.image.description": builtin.description,
        },
    });

    if let Some(port) = builtin.port {
        config["ExposedPorts"] = json!({format!("{port}/tcp"): {}});
    }
    if builtin.program.is_some() {
        config["StopSignal"] = "SIGTERM".into();
    }
    if builtin.name.starts_with("swarmlab/registry") {
        // As with Docker's registry image, pushed images are stored in an anonymous volume unless the user mounts
        // another volume there.
        config["Volumes"] = json!({ "/var/lib/registry": {} });
    }
    if let Some(test) = builtin.healthy {
        config["Healthcheck"] = healthcheck(builtin.name, test);
    }
    config
}

fn healthcheck(image_name: &str, test: &[&str]) -> serde_json::Value {
    struct Millis {
        start_period: i64,
        start_interval: i64,
        interval: i64,
    }

    // Probe often, so that learners don't wait: a container becomes healthy immediately, or unhealthy after about
    // three seconds. Versions 1.0 and 2.0 of an image don't fail on purpose, so they are probed less often.
    // Most labs run many replicas of these versions, and probing each replica every second would use more CPU than
    // the rest of the lab.
    let timing = match image_name.rsplit_once(':').map(|(_, tag)| tag) {
        Some("1.0" | "2.0") => Millis { start_period: 10_000, start_interval: 100, interval: 10_000 },
        Some("slow") => Millis { start_period: 10_000, start_interval: 500, interval: 1000 },
        Some("unhealthy") => Millis { start_period: 0, start_interval: 0, interval: 1000 },
        _ => Millis { start_period: 500, start_interval: 100, interval: 1000 },
    };

    let nanos = |ms: i64| ms * 1_000_000;
    json!({
        "Test": test,
        "Interval": nanos(timing.interval),
        "Timeout": nanos(2000),
        "Retries": 3,
        "StartPeriod": nanos(timing.start_period),
        "StartInterval": nanos(timing.start_interval),
    })
}

fn image(builtin: &Builtin, layer: &Layer) -> Image {
    let created_by = format!("swarmlab built-in: {}", builtin.description);
    let file = json!({
        "created": "2026-01-01T00:00:00Z",
        "architecture": crate::image::architecture(),
        "os": "linux",
        "author": "swarmlab",
        "config": container_defaults(builtin),
        "rootfs": {"type": "layers", "diff_ids": [layer.diff_id]},
        "history": [{"created": "2026-01-01T00:00:00Z", "created_by": created_by}],
    });

    let text = file.to_string();
    Image {
        id: format!("sha256:{}", crate::id::hex(&Sha256::digest(&text))),
        // The JSON is generated above, so it always parses. If it didn't, every test that opens an image store would
        // fail.
        config: ImageConfig::parse(text.as_bytes()).unwrap_or_default(),
        config_json: text,
        layers: vec![layer.clone()],
        digests: BTreeSet::new(),
        loaded_at: CREATED_AT as i64,
        machine_userland: true,
    }
}

/// 2026-01-01T00:00:00Z, in seconds since the Unix epoch.
const CREATED_AT: u64 = 1_767_225_600;

const PASSWD: &str = "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/nonexistent:/bin/false\n";
const GROUP: &str = "root:x:0:\ntty:x:5:\nnogroup:x:65534:\n";

/// Returns the archive of the built-in images' base layer. It is identical on every machine, so the images have the
/// same digests everywhere. Machine-specific files are added by [`add_machine_files`].
pub(crate) fn skeleton() -> Vec<u8> {
    let mut tar = Vec::new();
    let applets = APPLETS_DIR.trim_start_matches('/');
    for path in [
        "usr",
        "etc",
        "root",
        "home",
        "proc",
        "sys",
        "dev",
        "run",
        "mnt",
        "opt",
        "srv",
        ".swarmlab",
        applets,
        "var",
        "var/log",
    ] {
        append_entry(&mut tar, EntryType::Directory, path, 0o755, "", "");
    }

    for path in ["tmp", "var/tmp"] {
        append_entry(&mut tar, EntryType::Directory, path, 0o1777, "", "");
    }

    append_entry(&mut tar, EntryType::Symlink, "var/run", 0o777, "../run", "");
    for name in APPLETS {
        append_entry(&mut tar, EntryType::Symlink, &format!("{applets}/{name}"), 0o777, EXE, "");
    }

    for (path, text) in [
        ("etc/passwd", PASSWD),
        ("etc/group", GROUP),
        ("etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n"),
        (
            "etc/os-release",
            "ID=swarmlab\nNAME=\"swarmlab tools\"\nPRETTY_NAME=\"swarmlab tools (the machine's own /usr)\"\n",
        ),
    ] {
        append_entry(&mut tar, EntryType::Regular, path, 0o644, "", text);
    }

    // Two blocks of zeros end the archive.
    tar.resize(tar.len() + 1024, 0);
    tar
}

fn append_entry(tar: &mut Vec<u8>, kind: EntryType, path: &str, mode: u32, link_target: &str, content: &str) {
    let mut header = Header::new_ustar();
    header.set_entry_type(kind);
    // Ignore errors, because these paths are short constants that fit in a tar header. A path that didn't fit would
    // be missing from the layer, and the container tests would fail.
    let _ = header.set_path(path);
    if !link_target.is_empty() {
        let _ = header.set_link_name(link_target);
    }
    header.set_mode(mode);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(CREATED_AT);
    header.set_size(content.len() as u64);
    header.set_cksum();

    tar.extend_from_slice(header.as_bytes());
    tar.extend_from_slice(content.as_bytes());
    tar.resize(tar.len().next_multiple_of(512), 0);
}

/// Adds the machine-specific links and mount points to the extracted base layer.
pub(crate) fn add_machine_files(dir: &Path) -> std::io::Result<()> {
    // Mirror the machine's layout. If the directory is a symlink into `/usr` on the machine, create the same symlink.
    // Otherwise, create a mount point.
    for name in ["bin", "sbin", "lib", "lib64", "lib32", "libx32"] {
        match fs::read_link(Path::new("/").join(name)) {
            Ok(target) => drop(symlink(target, dir.join(name))),
            Err(_) if Path::new("/").join(name).is_dir() => fs::create_dir_all(dir.join(name))?,
            Err(_) => {}
        }
    }

    // Create the mount points once here, instead of in every container's writable layer.
    for bind in machine_binds() {
        let at = dir.join(bind.trim_start_matches('/'));
        if Path::new(bind).is_dir() {
            fs::create_dir_all(at)?;
        } else {
            fs::write(at, "")?;
        }
    }
    for file in ["etc/hosts", "etc/hostname", "etc/resolv.conf", EXE.trim_start_matches('/')] {
        fs::write(dir.join(file), "")?;
    }
    Ok(())
}

/// Returns the machine's paths that are mounted read-only into built-in images.
pub(crate) fn machine_binds() -> Vec<&'static str> {
    let real_dir = |p: &&'static str| fs::symlink_metadata(p).is_ok_and(|m| m.is_dir());
    let mut binds: Vec<&str> =
        ["/usr", "/bin", "/sbin", "/lib", "/lib64", "/lib32", "/libx32", "/nix/store", "/gnu/store"]
            .into_iter()
            .filter(real_dir)
            .collect();

    // From `/etc`, mount only the files that the programs in `/usr` need. None of these files identifies the machine's
    // users.
    let etc = [
        "/etc/ld.so.cache",
        "/etc/ld.so.conf",
        "/etc/ld.so.conf.d",
        "/etc/alternatives",
        "/etc/ssl",
        // On Fedora and Arch, `/etc/ssl` has only links to the CA certificates in these.
        "/etc/pki/ca-trust",
        "/etc/pki/tls/certs",
        "/etc/ca-certificates",
        "/etc/protocols",
        "/etc/services",
        "/etc/mime.types",
        "/etc/terminfo",
        "/etc/ld-musl-aarch64.path",
        "/etc/ld-musl-x86_64.path",
    ];
    binds.extend(etc.into_iter().filter(|p| fs::symlink_metadata(p).is_ok_and(|m| m.is_dir() || m.is_file())));
    binds
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_images_link_the_applets_that_lab_programs_implements() {
        assert_eq!(APPLETS.as_slice(), lab_programs::APPLETS.as_slice());
        assert_eq!(APPLETS_DIR, lab_programs::APPLETS_DIR);
    }
}
