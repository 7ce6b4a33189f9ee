//! Determines the TLS settings for a registry.
//!
//! Trusted certificates come from `/etc/docker/certs.d`, from the system's bundle, which `SSL_CERT_FILE` replaces, and from
//! its certificate directories, which `SSL_CERT_DIR` replaces. `openssl-probe` knows where each distribution keeps those.
//! `certs.d` may also hold a client certificate. These files are read on every use, from the filesystem that the node's users
//! see, so an edit needs no restart. So are the registries in `/etc/docker/daemon.json`.

use std::fs::OpenOptions;
use std::io::Read;
use std::net::Ipv4Addr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use container_runtime::{Error, Host, Kind, Result, on_host};
use nix::libc::O_NONBLOCK;
use registry_client::{Server, Trust};
use serde::Deserialize;
use swarm_types::Cidr;

use super::failed;

const CERTS_DIR: &str = "/etc/docker/certs.d";
const SETTINGS: &str = "/etc/docker/daemon.json";
/// The maximum size of one file in bytes, and the maximum number of certificate files per registry.
const MAX_FILE_BYTES: u64 = 4 << 20;
const MAX_CERT_FILES: usize = 16;
/// The maximum number of entries that are read from a directory of certificates.
const MAX_DIR_ENTRIES: usize = 1024;

/// The fields of `daemon.json` that are used here.
#[derive(Deserialize, Default)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct Settings {
    pub insecure_registries: Vec<String>,
    pub registry_mirrors: Vec<String>,
}

/// Loads `daemon.json`. This function blocks.
pub(super) fn settings(host: Option<Host>) -> Result<Settings> {
    let settings = on_host(host, || read(Path::new(SETTINGS)))?;
    parse_settings(&settings.unwrap_or_default())
}

/// Returns a registry's server with its TLS settings. `plain` is given if a URL has already chosen between HTTP and HTTPS.
/// This function blocks.
pub(super) fn server(registry: &str, insecure: &[String], plain: Option<bool>, host: Option<Host>) -> Result<Server> {
    on_host(host, || configure(registry, insecure, plain))?
}

/// Builds a registry's server from the node's TLS settings. `url_is_http` is `None` if the registry was named without a
/// URL scheme.
fn configure(registry: &str, insecure: &[String], url_is_http: Option<bool>) -> Result<Server> {
    let own_files = list(&Path::new(CERTS_DIR).join(registry));
    let mut roots: Vec<_> = with_extension(&own_files, "crt").filter_map(|path| read(path)).collect();

    let is_listed_insecure = is_insecure(registry, insecure);

    // If `certs.d` has certificates for this registry, always verify it.
    let skip_verification = may_skip_verification(registry, is_listed_insecure, url_is_http) && roots.is_empty();
    // Without a URL scheme, only an unverified registry may use plain HTTP.
    let allows_http = url_is_http.unwrap_or(skip_verification);

    match system_roots() {
        Ok(system) => roots.extend(system),
        Err(_) if allows_http => {}
        Err(error) => return Err(error),
    }

    let server = Server::new(registry, &Trust { roots, plain: allows_http }).map_err(failed)?;
    add_client_certificate(if skip_verification { server.insecure() } else { server }, &own_files)
}

fn may_skip_verification(registry: &str, is_listed_insecure: bool, url_is_http: Option<bool>) -> bool {
    match url_is_http {
        // Plain HTTP has no verification to skip.
        Some(true) => false,
        Some(false) => is_listed_insecure,
        None => is_listed_insecure || Trust::by_name(registry).plain,
    }
}

/// Reads the certificates that the machine trusts.
fn system_roots() -> Result<Vec<Vec<u8>>> {
    let (bundle_path, bundle) = system_bundle()?.unzip();
    let mut roots = Vec::from_iter(bundle);
    let mut total_bytes = 0;
    for pem in system_certificate_files(bundle_path.as_deref()).iter().filter_map(|path| read(path)) {
        total_bytes += pem.len() as u64;
        if total_bytes > MAX_FILE_BYTES {
            break;
        }
        roots.push(pem);
    }
    Ok(roots)
}

/// Returns the path and the contents of the machine's CA bundle, if it has one.
fn system_bundle() -> Result<Option<(PathBuf, Vec<u8>)>> {
    let Some(path) = non_empty_variable("SSL_CERT_FILE").map(PathBuf::from) else {
        let found = openssl_probe::probe().cert_file;
        return Ok(found.and_then(|path| read(&path).map(|bundle| (path, bundle))));
    };
    let Some(bundle) = read(&path) else {
        let why = format!("cannot read the CA certificates in {}; correct or unset SSL_CERT_FILE", path.display());
        return Err(Error::new(Kind::Internal, why));
    };
    Ok(Some((path, bundle)))
}

/// Lists the files that may hold certificates that aren't in the `bundle`.
fn system_certificate_files(bundle: Option<&Path>) -> Vec<PathBuf> {
    if let Some(folders) = non_empty_variable("SSL_CERT_DIR") {
        return std::env::split_paths(&folders).flat_map(|folder| list(&folder)).collect();
    }

    // The hundreds of links in these directories only repeat the bundle.
    let repeats_bundle = |path: &Path| bundle.is_some_and(|bundle| path == bundle || path.is_symlink());
    openssl_probe::candidate_cert_dirs().flat_map(list).filter(|path| !repeats_bundle(path)).collect()
}

fn non_empty_variable(name: &str) -> Option<std::ffi::OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}

/// Uses the first `NAME.cert` among a registry's files, with its `NAME.key`.
fn add_client_certificate(server: Server, files: &[PathBuf]) -> Result<Server> {
    let Some(certificate) = with_extension(files, "cert").next() else { return Ok(server) };
    let key = certificate.with_extension("key");
    if !files.contains(&key) {
        let why = format!(
            "missing key {} for client certificate {}. CA certificates must use the extension .crt",
            key.display(),
            certificate.display()
        );
        return Err(Error::new(Kind::InvalidArgument, why));
    }

    // The key is often readable only by Docker's daemon, and the registry may not insist on it.
    let Some(chain) = read(certificate) else { return Ok(server) };
    let Some(key) = read(&key) else { return Ok(server) };
    server
        .with_client_certificate(&chain, &key)
        .map_err(|error| Error::new(Kind::InvalidArgument, format!("{}: {error}", certificate.display())))
}

/// Parses `daemon.json`. As in Docker, it may be empty or start with a byte order mark.
fn parse_settings(text: &[u8]) -> Result<Settings> {
    let text = text.trim_prefix("\u{feff}".as_bytes()).trim_ascii_end();
    if text.is_empty() {
        return Ok(Settings::default());
    }
    serde_json::from_slice(text).map_err(|error| Error::new(Kind::Internal, format!("{SETTINGS} is invalid: {error}")))
}

/// Lists a directory in order of name. A missing one is empty.
fn list(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let mut files: Vec<PathBuf> = entries.take(MAX_DIR_ENTRIES).map(|entry| entry.path()).collect();
    files.sort();
    files
}

fn with_extension<'a>(files: &'a [PathBuf], extension: &'a str) -> impl Iterator<Item = &'a PathBuf> {
    files.iter().filter(move |path| path.extension().is_some_and(|end| end == extension)).take(MAX_CERT_FILES)
}

fn read(path: &Path) -> Option<Vec<u8>> {
    // Use `O_NONBLOCK`, so that a FIFO at this path can't block the daemon.
    let file = OpenOptions::new().read(true).custom_flags(O_NONBLOCK).open(path).ok()?;
    if !file.metadata().ok()?.is_file() {
        return None;
    }
    let mut text = Vec::new();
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
