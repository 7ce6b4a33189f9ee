//! Determines the TLS settings for a registry.
//!
//! Trusted CA certificates come from `/etc/docker/certs.d` and from the system's CA bundle, which `SSL_CERT_FILE`
//! replaces. Insecure registries are listed in the daemon's options and in `/etc/docker/daemon.json`. These files are read
//! from the filesystem that the node's users see. Those users can't restart the daemon to apply an edit, so the files are
//! read again on every use.

use std::fs::OpenOptions;
use std::io::Read;
use std::net::Ipv4Addr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use container_runtime::{Error, Host, Kind, Result, on_host};
use nix::libc::O_NONBLOCK;
use registry_client::Trust;
use serde::Deserialize;
use swarm_types::Cidr;

/// The locations of the system's CA bundle on common distributions. The first one that exists is used.
const SYSTEM_CA_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
const CERTS_DIR: &str = "/etc/docker/certs.d";
const SETTINGS: &str = "/etc/docker/daemon.json";
/// The maximum size of one file in bytes, and the maximum number of certificate files per registry.
const MAX_FILE_BYTES: u64 = 4 << 20;
const MAX_CERT_FILES: usize = 16;

/// The fields of `daemon.json` that are used here.
#[derive(Deserialize, Default)]
#[serde(default, rename_all = "kebab-case")]
struct Settings {
    insecure_registries: Vec<String>,
    registry_mirrors: Vec<String>,
}

/// Loads the URLs of Docker Hub's mirrors. This function blocks.
pub(super) fn mirrors(host: Option<Host>) -> Result<Vec<String>> {
    let settings = on_host(host, || read(Path::new(SETTINGS)))?;
    Ok(parse_settings(&settings.unwrap_or_default())?.registry_mirrors)
}

/// Loads the trust settings for a registry. `plain` is given if a URL has already chosen between HTTP and HTTPS. This
/// function blocks.
pub(super) fn of(registry: &str, insecure: &[String], plain: Option<bool>, host: Option<Host>) -> Result<Trust> {
    let bundle = std::env::var_os("SSL_CERT_FILE").filter(|path| !path.is_empty()).map(PathBuf::from);
    let (registry_roots, machine, settings) = on_host(host, || {
        let machine = match &bundle {
            Some(path) => read(path),
            None => SYSTEM_CA_BUNDLES.iter().find_map(|path| read(Path::new(path))),
        };
        (read_registry_roots(&Path::new(CERTS_DIR).join(registry)), machine, read(Path::new(SETTINGS)))
    })?;
    let settings = parse_settings(&settings.unwrap_or_default())?;
    let insecure = is_insecure(registry, insecure) || is_insecure(registry, &settings.insecure_registries);
    // If `certs.d` has certificates for this registry, always use TLS.
    let plain = plain.unwrap_or(registry_roots.is_none() && (Trust::by_name(registry).plain || insecure));
    if let Some(path) = bundle.filter(|_| machine.is_none() && !plain) {
        let why = format!("cannot read the CA certificates in {}; correct or unset SSL_CERT_FILE", path.display());
        return Err(Error::new(Kind::Internal, why));
    }
    Ok(Trust { roots: registry_roots.into_iter().flatten().chain(machine).collect(), plain })
}

/// Parses `daemon.json`. As in Docker, it may be empty or start with a byte order mark.
fn parse_settings(text: &[u8]) -> Result<Settings> {
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text).trim_ascii_end();
    if text.is_empty() {
        return Ok(Settings::default());
    }
    serde_json::from_slice(text).map_err(|error| Error::new(Kind::Internal, format!("{SETTINGS} is invalid: {error}")))
}

/// Reads the `*.crt` files from a registry's directory in `certs.d`.
fn read_registry_roots(folder: &Path) -> Option<Vec<Vec<u8>>> {
    let files = std::fs::read_dir(folder).ok()?.flatten().map(|file| file.path());
    let files: Vec<PathBuf> =
        files.filter(|path| path.extension().is_some_and(|end| end == "crt")).take(MAX_CERT_FILES).collect();
    (!files.is_empty()).then(|| files.iter().filter_map(|path| read(path)).collect())
}

fn read(path: &Path) -> Option<Vec<u8>> {
    // Use `O_NONBLOCK`, so that a FIFO at this path can't block the daemon.
    let file = OpenOptions::new().read(true).custom_flags(O_NONBLOCK).open(path).ok()?;
    let mut text = Vec::new();
    file.metadata().ok()?.is_file().then_some(())?;
    file.take(MAX_FILE_BYTES).read_to_end(&mut text).ok()?;
    Some(text)
}

fn is_insecure(registry: &str, insecure: &[String]) -> bool {
    let host = registry.split(':').next().and_then(|host| host.parse::<Ipv4Addr>().ok());
    let is_in = |range: &Cidr| host.is_some_and(|host| range.contains(host));
    insecure.iter().any(|one| one == registry || one.parse::<Cidr>().is_ok_and(|range| is_in(&range)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_in_the_settings_is_reported_with_its_position() {
        let read = |text: &str| {
            parse_settings(text.as_bytes()).map(|read| read.insecure_registries).map_err(|error| error.to_string())
        };
        assert_eq!(
            read("\u{feff}{\"insecure-registries\": [\"a:1\"], \"debug\": true}\r\n"),
            Ok(vec!["a:1".to_owned()])
        );
        assert_eq!(read(" \n"), Ok(Vec::new()));
        let expected = "/etc/docker/daemon.json is invalid: trailing comma at line 2 column 31";
        assert_eq!(read("{\n\"insecure-registries\": [\"a:1\",]}"), Err(expected.to_owned()));
    }

    #[test]
    fn insecure_registries_are_named_or_in_a_range() {
        let list = ["reg:5000".to_owned(), "10.0.0.0/8".to_owned(), "nonsense/99".to_owned()];
        for (registry, expected) in [
            ("reg:5000", true),
            ("reg", false),
            ("10.77.0.11:5000", true),
            ("11.0.0.1:5000", false),
            ("other:5000", false),
        ] {
            assert_eq!(is_insecure(registry, &list), expected, "{registry}");
        }
        assert!(is_insecure("8.8.8.8", &["0.0.0.0/0".to_owned()]));
    }
}
