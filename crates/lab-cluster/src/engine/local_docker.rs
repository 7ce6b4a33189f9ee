//! Checks whether the learner's Docker Engine can run a lab's nodes.

use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use super::api;
use crate::machine::{Finding, Severity};
use lab_sandbox::state;

/// The timeout for `GET /info`.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Suggests the `docker` engine to a user who can't create namespaces, if a usable Docker Engine is running.
pub fn instead() -> Option<Finding> {
    usable().ok()?;
    let remedy = if cfg!(feature = "docker") {
        ""
    } else {
        "install a release of swarmlab or rebuild it with `--features docker`, then "
    };
    Some(Finding {
        id: "docker",
        severity: Severity::Missing,
        what: "Docker is running on this machine, so you can run the nodes as Docker containers instead".into(),
        remedy: format!("{remedy}run the same command with --engine docker"),
        command: None,
    })
}

fn missing(what: String, remedy: &str) -> Finding {
    Finding::missing("docker", what, format!("{remedy}; or use --engine embedded"))
}

/// Returns a [`Finding`] saying that swarmlab was built without the `docker` feature.
pub fn not_built() -> Finding {
    missing(
        "swarmlab was built without support for `--engine docker`".into(),
        "install a release of swarmlab, or rebuild it with `cargo build --features docker`",
    )
}

/// Returns the address of the learner's Docker Engine, if it can run nodes.
pub fn usable() -> Result<String, Finding> {
    let found = docker_endpoint::find(&Default::default(), &|name| std::env::var(name).ok());
    let host = found.map_err(|why| missing(why, "run `docker context use default`"))?.to_string();
    check(&host).map(|()| host)
}

/// Checks that the Docker Engine at `host` can run nodes.
fn check(host: &str) -> Result<(), Finding> {
    let Some(socket) = host.strip_prefix("unix://").map(Path::new) else {
        let what = format!(
            "`docker` connects to {host}, but the lab needs a local Docker Engine because the nodes use this machine's programs"
        );
        return Err(missing(what, "unset DOCKER_HOST, or run `docker context use default`"));
    };
    if state::base_dir().is_ok_and(|base| socket.starts_with(base)) {
        let what = format!(
            "`docker` connects to {host}, which is the socket of a lab node rather than your own Docker Engine"
        );
        return Err(missing(what, "unset DOCKER_HOST"));
    }

    if let Err(error) = UnixStream::connect(socket) {
        return Err(match error.kind() {
            ErrorKind::PermissionDenied => missing(
                format!("you don't have permission to use Docker at {host}"),
                "sudo usermod -aG docker $USER, then log in again",
            ),
            ErrorKind::NotFound | ErrorKind::ConnectionRefused => {
                missing(format!("Docker isn't running at {host}"), "sudo systemctl start docker")
            }
            _ => missing(format!("Docker at {host} isn't responding: {error}"), "run `docker info` for details"),
        });
    }

    let info = api::call(socket, "GET", "/info", None, TIMEOUT).map_err(|error| {
        missing(format!("Docker at {host} isn't responding: {error}"), "run `docker info` for details")
    })?;
    if info["OperatingSystem"].as_str().is_some_and(|system| system.contains("Docker Desktop")) {
        let what = "Docker Desktop runs containers in a virtual machine, where they can't use this machine's programs";
        return Err(missing(what.into(), "if Docker Engine is also installed, run `docker context use default`"));
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn an_unusable_docker_is_reported_with_a_remedy() {
        let elsewhere = check("tcp://10.0.0.1:2375").unwrap_err();
        assert!(elsewhere.remedy.starts_with("unset DOCKER_HOST"), "{elsewhere:?}");
        let dir = tempfile::tempdir().unwrap();
        let host = format!("unix://{}", dir.path().join("docker.sock").display());
        let off = check(&host).unwrap_err();
        assert_eq!(off.what, format!("Docker isn't running at {host}"));
        assert_eq!(off.remedy, "sudo systemctl start docker; or use --engine embedded");
    }
}
