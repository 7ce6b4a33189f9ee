//! Selects an engine from flags, environment variables and [contexts], with the same precedence as the Docker CLI.
//!
//! [contexts]: https://docs.docker.com/engine/manage-resources/contexts/

use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::tls::{self, Files};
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

/// Resolves the engine endpoint. `variable` looks up an environment variable.
///
/// # Errors
/// Returns Docker's error message if the address is invalid, or if a context or certificate is missing.
pub fn find(options: &ConnectOptions<'_>, variable: &dyn Fn(&str) -> Option<String>) -> Result<Endpoint, String> {
    let set = |name: &str| variable(name).filter(|value| !value.is_empty());
    let folder = Some(options.settings.to_owned()).filter(|folder| !folder.is_empty()).or_else(|| set("DOCKER_CONFIG"));
    let folder = folder.map(PathBuf::from);
    let folder = folder.unwrap_or_else(|| PathBuf::from(set("HOME").unwrap_or_default()).join(".docker"));
    let host = match options.hosts {
        [] => set("DOCKER_HOST"),
        [host] => Some(host.clone()),
        _ => return Err("unable to resolve docker endpoint: Specify only one -H".into()),
    };
    let named = |name: &str| Some(name.to_owned()).filter(|name| !name.is_empty());
    let context = named(options.context).or_else(|| match host {
        Some(_) => None,
        None => {
            set("DOCKER_CONTEXT").or_else(|| named(json(&folder.join("config.json")).ok()?["currentContext"].as_str()?))
        }
    });
    match context {
        Some(name) if name != "default" => from_context(&folder, &name)
            .map_err(|reason| format!("unable to resolve docker endpoint: context {name:?}: {reason}")),
        _ => from_host(options, host, &folder, &set),
    }
}

fn from_host(
    options: &ConnectOptions<'_>,
    host: Option<String>,
    folder: &Path,
    set: &dyn Fn(&str) -> Option<String>,
) -> Result<Endpoint, String> {
    let verify = options.verify || set("DOCKER_TLS_VERIFY").is_some();
    if !(verify || options.tls || set("DOCKER_TLS").is_some()) {
        return Ok(Endpoint::open(Address::parse(&host.unwrap_or_default())?));
    }
    let folder = set("DOCKER_CERT_PATH").map_or_else(|| folder.to_owned(), PathBuf::from);
    let file = |named: &str, default_name: &str| match named {
        "" => read(&folder.join(default_name)),
        named => read(Path::new(named)),
    };
    let optional = |named: &str, default_name: &str| match file(named, default_name) {
        Err((ErrorKind::NotFound, _)) if named.is_empty() => Ok(None),
        read => read.map(Some),
    };
    let files = || {
        let authority = Some(file(options.authority, "ca.pem")?);
        let (certificate, key) = (optional(options.certificate, "cert.pem")?, optional(options.key, "key.pem")?);
        Ok(Files { authority, certificate, key })
    };
    let files = files().map_err(|(_, reason): ReadError| format!("unable to resolve docker endpoint: {reason}"))?;
    let address = Address::parse(&host.unwrap_or_else(|| DEFAULT_TLS_HOST.into()))?;
    Ok(Endpoint { address, tls: Some(tls::config(&files, verify)?) })
}

/// Loads a Docker context. The context's files are in directories whose name is the SHA-256 digest of the context's
/// name.
fn from_context(folder: &Path, name: &str) -> Result<Endpoint, String> {
    let digest = format!("{:x}", Sha256::digest(name));
    let folder = folder.join("contexts");
    let metadata = json(&folder.join("meta").join(&digest).join("meta.json"));
    let metadata = metadata.map_err(|(kind, reason)| match kind {
        ErrorKind::NotFound => format!("context not found: {reason}"),
        _ => reason,
    })?;
    let engine = &metadata["Endpoints"]["docker"];
    let address = Address::parse(engine["Host"].as_str().unwrap_or_default())?;
    let files = folder.join("tls").join(digest).join("docker");
    let file = |name: &str| match read(&files.join(name)) {
        Err((ErrorKind::NotFound, _)) => Ok(None),
        read => read.map(Some).map_err(|(_, reason)| reason),
    };
    let files = Files { authority: file("ca.pem")?, certificate: file("cert.pem")?, key: file("key.pem")? };
    let verify = engine["SkipTLSVerify"] != true;
    let tls = !verify || files != Files::default();
    Ok(Endpoint { address, tls: tls.then(|| tls::config(&files, verify)).transpose()? })
}

/// The kind and message of an error from reading a file.
type ReadError = (ErrorKind, String);

fn json(path: &Path) -> Result<Value, ReadError> {
    let text = read(path)?;
    serde_json::from_slice(&text)
        .map_err(|error| (ErrorKind::InvalidData, format!("parsing {}: {error}", path.display())))
}

fn read(path: &Path) -> Result<Vec<u8>, ReadError> {
    let mut text = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_FILE_SIZE).read_to_end(&mut text));
    read.map_err(|error| {
        let reason = error.to_string().to_lowercase();
        let reason = reason.split(" (os error").next().unwrap_or_default();
        (error.kind(), format!("open {}: {reason}", path.display()))
    })?;
    Ok(text)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::DEFAULT_HOST;

    /// The metadata directory of the Docker context named `mine`. The directory's name is the SHA-256 digest of the
    /// context's name.
    const CONTEXT_DIR: &str = "contexts/meta/3fd30542fe3f61b14bd4a4b2dc0b6fb30fa6f63ebce52dd1778aaa8c4dc02cff";

    #[test]
    fn endpoint_precedence_matches_docker() {
        let home = tempfile::tempdir().unwrap();
        let docker = home.path().join(".docker");
        std::fs::create_dir_all(docker.join(CONTEXT_DIR)).unwrap();
        let metadata = r#"{"Endpoints":{"docker":{"Host":"unix:///mine.sock"}}}"#;
        std::fs::write(docker.join(CONTEXT_DIR).join("meta.json"), metadata).unwrap();
        let with = |hosts: &[&str], context: &str, set: &[(&str, &str)]| {
            let hosts: Vec<String> = hosts.iter().map(|&host| host.to_owned()).collect();
            let all = [set, &[("HOME", home.path().to_str().unwrap())]].concat();
            let variable =
                |name: &str| all.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned());
            find(&ConnectOptions { hosts: &hosts, context, ..ConnectOptions::default() }, &variable)
                .map(|found| found.to_string())
        };
        let (host, mine) = (("DOCKER_HOST", "tcp://a:1"), ("DOCKER_CONTEXT", "mine"));
        let is = |text: &str| Ok(text.to_owned());
        assert_eq!(with(&[], "", &[]), is(DEFAULT_HOST));
        assert_eq!(with(&[], "", &[mine]), is("unix:///mine.sock"));
        std::fs::write(docker.join("config.json"), r#"{"currentContext":"mine"}"#).unwrap();
        assert_eq!(with(&[], "", &[]), is("unix:///mine.sock"));
        assert_eq!(with(&[], "default", &[]), is(DEFAULT_HOST));
        assert_eq!(with(&[], "", &[host, mine]), is("tcp://a:1"));
        assert_eq!(with(&[], "default", &[host]), is("tcp://a:1"));
        assert_eq!(with(&[], "mine", &[host]), is("unix:///mine.sock"));
        assert_eq!(with(&["unix:///x"], "", &[host, mine]), is("unix:///x"));
        let reason = with(&[], "other", &[]).unwrap_err();
        assert!(reason.contains("context \"other\": context not found: open "), "{reason}");
        assert!(reason.ends_with("/meta.json: no such file or directory"), "{reason}");
        let reason = with(&[], "", &[host, ("DOCKER_TLS_VERIFY", "1"), ("DOCKER_CERT_PATH", "/none")]).unwrap_err();
        assert_eq!(reason, "unable to resolve docker endpoint: open /none/ca.pem: no such file or directory");
    }
}
