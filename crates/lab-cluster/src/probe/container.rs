//! Gives the probe access to a container's namespaces, settings, hosts file and DNS server.

use std::fs::{self, File};
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use nix::sched::{CloneFlags, setns};
use serde_json::Value;

use crate::engine::api::{self, ApiError};

/// The node's own Docker socket.
const SOCKET: &str = "/run/docker.sock";
const TIMEOUT: Duration = Duration::from_secs(10);

/// An error from entering a container's network namespace.
#[derive(Debug, thiserror::Error)]
#[error("couldn't enter the container's network namespace: {0}")]
pub struct EnterNetworkError(std::io::Error);

/// A running container of this node.
pub struct Container {
    pid: i32,
    /// The response to `docker inspect`.
    details: Value,
}

impl Container {
    /// Looks up a container by ID. Returns `None` if it isn't running.
    pub async fn find(id: &str) -> Result<Option<Self>, ApiError> {
        let path = lab::encode_query(&format!("/containers/{id}/json"));
        match api::get(Path::new(SOCKET), &path, TIMEOUT).await {
            Ok(details) => {
                let pid =
                    details["State"]["Pid"].as_i64().and_then(|pid| i32::try_from(pid).ok()).filter(|pid| *pid > 0);
                Ok(pid.and_then(container_runtime::process).map(|pid| Self { pid, details }))
            }
            Err(ApiError::Refused { status: 404, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Moves this process into the container's network namespace.
    pub fn enter_network(&self) -> Result<(), EnterNetworkError> {
        let path = format!("/proc/{}/ns/net", self.pid);
        let enter = || setns(File::open(&path)?, CloneFlags::CLONE_NEWNET).map_err(Into::into);
        enter().map_err(EnterNetworkError)
    }

    /// Gives this process the container's host name and files. The process must have only one thread.
    pub fn enter_files(&self) -> std::io::Result<()> {
        setns(File::open(format!("/proc/{}/ns/uts", self.pid))?, CloneFlags::CLONE_NEWUTS)?;
        Ok(setns(File::open(format!("/proc/{}/ns/mnt", self.pid))?, CloneFlags::CLONE_NEWNS)?)
    }

    /// Returns the container's settings.
    pub fn config(&self) -> &Value {
        &self.details["Config"]
    }

    /// Inspects the container's image.
    pub async fn image(&self) -> Result<Value, ApiError> {
        let id = self.details["Image"].as_str().unwrap_or_default();
        api::get(Path::new(SOCKET), &format!("/images/{id}/json"), TIMEOUT).await
    }

    /// Returns `true` if the container has exited since it was found.
    pub fn ended(&self) -> bool {
        // A zombie process is still in `/proc`, but has no namespaces.
        fs::read_link(format!("/proc/{}/ns/net", self.pid)).is_err()
    }

    /// Returns the first DNS server in the container's `/etc/resolv.conf`.
    pub fn name_server(&self) -> Option<IpAddr> {
        let text = self.file("etc/resolv.conf")?;
        text.lines().find_map(|line| line.trim().strip_prefix("nameserver")?.trim().parse().ok())
    }

    /// Looks up a name in the container's `/etc/hosts`.
    pub fn host(&self, name: &str) -> Option<IpAddr> {
        host(&self.file("etc/hosts")?, name)
    }

    fn file(&self, name: &str) -> Option<String> {
        fs::read_to_string(format!("/proc/{}/root/{name}", self.pid)).ok()
    }
}

/// Returns the first address for `name` in the contents of a hosts file.
fn host(text: &str, name: &str) -> Option<IpAddr> {
    text.lines().find_map(|line| {
        let mut words = line.split('#').next()?.split_whitespace();
        let address = words.next()?.parse().ok()?;
        words.any(|word| word.eq_ignore_ascii_case(name)).then_some(address)
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn an_exited_container_is_detected_before_and_after_it_is_reaped() {
        let mut child = std::process::Command::new("sleep").arg("1000").spawn().unwrap();
        let container = Container { pid: child.id().cast_signed(), details: Value::Null };
        assert!(!container.ended());
        child.kill().unwrap();
        // Wait for the exit without reaping the child, so that it stays a zombie.
        let child_id = nix::sys::wait::Id::Pid(nix::unistd::Pid::from_raw(child.id().try_into().unwrap()));
        let flags = nix::sys::wait::WaitPidFlag::WEXITED | nix::sys::wait::WaitPidFlag::WNOWAIT;
        nix::sys::wait::waitid(child_id, flags).unwrap();
        assert!(container.ended() && container.enter_network().is_err());
        child.wait().unwrap();
        assert!(container.ended());
    }

    #[test]
    fn a_hosts_file_is_read_without_its_comments() {
        let text = "# 10.0.0.9 web\n127.0.0.1\tlocalhost\n10.0.1.2 web.1 Web # other\n";
        assert_eq!(host(text, "web"), "10.0.1.2".parse().ok());
        assert_eq!(host(text, "other"), None);
    }
}
