//! Selects an engine from flags, environment variables and [contexts], with the same precedence as the Docker CLI.
//!
//! [contexts]: https://docs.docker.com/engine/manage-resources/contexts/

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::address::AddressError;
use crate::tls::{self, ConfigError, Files};
use crate::{Address, Endpoint};

/// The maximum number of bytes read from a client configuration file.
const MAX_FILE_SIZE: u64 = 1 << 20;
/// The default address when TLS is enabled and no host is given.
const DEFAULT_TLS_HOST: &str = "tcp://localhost:2376";

/// The connection flags from the command line. An empty value means that the flag wasn't given.
#[derive(Debug, Clone, Copy, Default)]
pub struct ConnectOptions<'a> {
    /// The `--host` values. More than one is an error.
    pub hosts: &'a [String],
    /// The context name (`--context`).
    pub context: &'a str,
    /// The client configuration directory (`--config`).
    pub settings: &'a str,
    /// Whether to use TLS (`--tls`).
    pub tls: bool,
    /// Whether to use TLS and verify the server (`--tlsverify`).
    pub verify: bool,
    /// The path of the CA certificate (`--tlscacert`).
    pub authority: &'a str,
    /// The path of the client certificate (`--tlscert`).
    pub certificate: &'a str,
    /// The path of the client key (`--tlskey`).
    pub key: &'a str,
}

/// The reason why no engine can be selected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FindError {
    #[error("unable to resolve docker endpoint: Specify only one -H")]
    SeveralHosts,
    #[error("unable to resolve docker endpoint: context {name:?}: {reason}")]
    Context {
        name: String,
        #[source]
        reason: Box<FindError>,
    },
    #[error("unable to resolve docker endpoint: {0}")]
    TlsFile(#[source] ReadError),
    #[error("context not found: {0}")]
    NoSuchContext(#[source] ReadError),
    #[error(transparent)]
    ContextFile(#[from] ReadError),
    #[error(transparent)]
    Address(#[from] AddressError),
    #[error("failed to retrieve context tls info: {0}")]
    Tls(#[from] ConfigError),
}

/// Resolves the engine endpoint. `variable` looks up an environment variable.
pub(crate) fn find_endpoint(
    options: &ConnectOptions<'_>,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Endpoint, FindError> {
    let non_empty = |name: &str| variable(name).filter(|value| !value.is_empty());
    let folder = if !options.settings.is_empty() {
        PathBuf::from(options.settings)
    } else if let Some(folder) = non_empty("DOCKER_CONFIG") {
        PathBuf::from(folder)
    } else {
        PathBuf::from(non_empty("HOME").unwrap_or_default()).join(".docker")
    };
    let host = match options.hosts {
        [] => non_empty("DOCKER_HOST"),
        [host] => Some(host.clone()),
        _ => return Err(FindError::SeveralHosts),
    };

    // `--context` wins over a host, and a host wins over the other ways to select a context.
    let context = if !options.context.is_empty() {
        Some(options.context.to_owned())
    } else if host.is_some() {
        None
    } else {
        non_empty("DOCKER_CONTEXT").or_else(|| current_context(&folder))
    };
    match context {
        Some(name) if name != "default" => {
            from_context(&folder, &name).map_err(|reason| FindError::Context { name, reason: Box::new(reason) })
        }
        _ => from_host(options, host, &folder, &non_empty),
    }
}

/// Returns the context that `docker context use` selected.
fn current_context(folder: &Path) -> Option<String> {
    let settings = json(&folder.join("config.json")).ok()?;
    settings["currentContext"].as_str().filter(|name| !name.is_empty()).map(str::to_owned)
}

fn from_host(
    options: &ConnectOptions<'_>,
    host: Option<String>,
    folder: &Path,
    non_empty: &dyn Fn(&str) -> Option<String>,
) -> Result<Endpoint, FindError> {
    let verify = options.verify || non_empty("DOCKER_TLS_VERIFY").is_some();
    if !(verify || options.tls || non_empty("DOCKER_TLS").is_some()) {
        return Ok(Endpoint::open(Address::from_text(&host.unwrap_or_default())?));
    }

    let folder = non_empty("DOCKER_CERT_PATH").map_or_else(|| folder.to_owned(), PathBuf::from);
    let files = tls_files(options, &folder).map_err(FindError::TlsFile)?;
    let address = Address::from_text(&host.unwrap_or_else(|| DEFAULT_TLS_HOST.into()))?;
    Ok(Endpoint { address, tls: Some(tls::config(&files, verify)?) })
}

/// Reads the files that the flags name, or else those in `folder`, where only `ca.pem` has to exist.
fn tls_files(options: &ConnectOptions<'_>, folder: &Path) -> Result<Files, ReadError> {
    let authority = if options.authority.is_empty() { folder.join("ca.pem") } else { options.authority.into() };
    Ok(Files {
        authority: Some(read(&authority)?),
        certificate: read_named_or(options.certificate, &folder.join("cert.pem"))?,
        key: read_named_or(options.key, &folder.join("key.pem"))?,
    })
}

fn read_named_or(named: &str, default: &Path) -> Result<Option<Vec<u8>>, ReadError> {
    if named.is_empty() { read_if_present(default) } else { read(Path::new(named)).map(Some) }
}

/// Loads a Docker context. The context's files are in directories whose name is the SHA-256 digest of the context's
/// name.
fn from_context(folder: &Path, name: &str) -> Result<Endpoint, FindError> {
    let digest = hex::encode(Sha256::digest(name));
    let folder = folder.join("contexts");
    let metadata = match json(&folder.join("meta").join(&digest).join("meta.json")) {
        Err(error) if error.is_not_found() => return Err(FindError::NoSuchContext(error)),
        result => result?,
    };
    let engine = &metadata["Endpoints"]["docker"];
    let address = Address::from_text(engine["Host"].as_str().unwrap_or_default())?;

    let files = folder.join("tls").join(digest).join("docker");
    let file = |name: &str| read_if_present(&files.join(name));
    let files = Files { authority: file("ca.pem")?, certificate: file("cert.pem")?, key: file("key.pem")? };
    let verify = engine["SkipTLSVerify"] != true;
    let uses_tls = !verify || files != Files::default();
    let tls = if uses_tls { Some(tls::config(&files, verify)?) } else { None };
    Ok(Endpoint { address, tls })
}

/// A configuration file that can't be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error("parsing {path}: {source}")]
    Json { path: PathBuf, source: serde_json::Error },
    #[error("open {path}: {}", go_message(.source))]
    Open { path: PathBuf, source: io::Error },
}

impl ReadError {
    fn is_not_found(&self) -> bool {
        matches!(self, Self::Open { source, .. } if source.kind() == ErrorKind::NotFound)
    }
}

/// Formats an OS error as Go does: in lowercase and without the error number.
fn go_message(error: &io::Error) -> String {
    let reason = error.to_string().to_lowercase();
    reason.split(" (os error").next().unwrap_or_default().to_owned()
}

fn read_if_present(path: &Path) -> Result<Option<Vec<u8>>, ReadError> {
    match read(path) {
        Err(error) if error.is_not_found() => Ok(None),
        result => result.map(Some),
    }
}

fn json(path: &Path) -> Result<Value, ReadError> {
    let text = read(path)?;
    serde_json::from_slice(&text).map_err(|source| ReadError::Json { path: path.to_owned(), source })
}

fn read(path: &Path) -> Result<Vec<u8>, ReadError> {
    let mut text = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_FILE_SIZE).read_to_end(&mut text));
    read.map_err(|source| ReadError::Open { path: path.to_owned(), source })?;
    Ok(text)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::{DEFAULT_HOST, find};

    /// The metadata directory of the Docker context named `mine`. The directory's name is the SHA-256 digest of the
    /// context's name.
    const CONTEXT_DIR: &str = "contexts/meta/3fd30542fe3f61b14bd4a4b2dc0b6fb30fa6f63ebce52dd1778aaa8c4dc02cff";

    /// Returns the address that is selected with these `--host` and `--context` values, and the variables in `set`.
    fn selected(home: &Path, hosts: &[&str], context: &str, set: &[(&str, &str)]) -> Result<String, String> {
        let hosts: Vec<String> = hosts.iter().map(|&host| host.to_owned()).collect();
        let options = ConnectOptions { hosts: &hosts, context, ..ConnectOptions::default() };
        let all = [set, &[("HOME", home.to_str().unwrap())]].concat();
        let variable = |name: &str| all.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned());
        Ok(find(&options, &variable)?.to_string())
    }

    #[test]
    fn endpoint_precedence_matches_docker() {
        let home = tempfile::tempdir().unwrap();
        let docker = home.path().join(".docker");
        std::fs::create_dir_all(docker.join(CONTEXT_DIR)).unwrap();
        let metadata = r#"{"Endpoints":{"docker":{"Host":"unix:///mine.sock"}}}"#;
        std::fs::write(docker.join(CONTEXT_DIR).join("meta.json"), metadata).unwrap();

        let with_env = |env: &[(&str, &str)]| selected(home.path(), &[], "", env);
        let with_context_flag = |context: &str, env: &[(&str, &str)]| selected(home.path(), &[], context, env);
        let with_host_flag = |host: &str, env: &[(&str, &str)]| selected(home.path(), &[host], "", env);
        let host_var = ("DOCKER_HOST", "tcp://a:1");
        let context_var = ("DOCKER_CONTEXT", "mine");

        // The variable or `config.json` can select the context `mine`.
        assert_eq!(with_env(&[]).unwrap(), DEFAULT_HOST);
        assert_eq!(with_env(&[context_var]).unwrap(), "unix:///mine.sock");
        std::fs::write(docker.join("config.json"), r#"{"currentContext":"mine"}"#).unwrap();
        assert_eq!(with_env(&[]).unwrap(), "unix:///mine.sock");

        // `DOCKER_HOST` wins over both, and the flags win over everything. The default context uses `DOCKER_HOST`.
        assert_eq!(with_env(&[host_var, context_var]).unwrap(), "tcp://a:1");
        assert_eq!(with_context_flag("default", &[]).unwrap(), DEFAULT_HOST);
        assert_eq!(with_context_flag("default", &[host_var]).unwrap(), "tcp://a:1");
        assert_eq!(with_context_flag("mine", &[host_var]).unwrap(), "unix:///mine.sock");
        assert_eq!(with_host_flag("unix:///x", &[host_var, context_var]).unwrap(), "unix:///x");

        // Errors name the missing file.
        let reason = with_context_flag("other", &[]).unwrap_err();
        assert!(reason.contains("context \"other\": context not found: open "), "{reason}");
        assert!(reason.ends_with("/meta.json: no such file or directory"), "{reason}");
        let reason = with_env(&[host_var, ("DOCKER_TLS_VERIFY", "1"), ("DOCKER_CERT_PATH", "/none")]).unwrap_err();
        assert_eq!(reason, "unable to resolve docker endpoint: open /none/ca.pem: no such file or directory");
    }
}
