//! Volumes with mount options, as in Docker's `local` driver.
//!
//! A tmpfs, a directory on the node or a network share is mounted on the volume's directory while containers use it.
//! Block devices and quotas are not supported.

use std::collections::{BTreeMap, BTreeSet};
use std::net::ToSocketAddrs;
use std::path::Path;
use std::sync::{Arc, Mutex};

use container_runtime::{ContainerId, Error, Kind, Result, Status, on_host};
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};

use super::registry::blocking;
use super::{Engine, Entry, lock};

/// The driver options of a volume.
type Options = BTreeMap<String, String>;

/// The containers that use a volume. Locked while the volume is mounted or unmounted.
type Users = Arc<tokio::sync::Mutex<BTreeSet<ContainerId>>>;

/// The mounted volumes. Each has its own lock, because mounting a share whose server is down takes minutes.
#[derive(Default)]
pub(super) struct Mounted(Mutex<BTreeMap<String, Users>>);

impl Mounted {
    /// Returns a volume's users. `find` provides them if the volume isn't known to be in use.
    fn users(&self, name: &str, find: impl FnOnce() -> BTreeSet<ContainerId>) -> Users {
        let mut volumes = lock(&self.0);
        volumes.retain(|_, users| Arc::get_mut(users).is_none_or(|users| !users.get_mut().is_empty()));
        volumes.entry(name.to_owned()).or_insert_with(|| Arc::new(find().into())).clone()
    }
}

/// Rejects unknown or incomplete volume options.
pub(super) fn check(options: &Options) -> Result<()> {
    let invalid = |why: String| Err(Error::new(Kind::InvalidArgument, why));
    if let Some(odd) = options.keys().find(|name| !["type", "o", "device", "size"].contains(&name.as_str())) {
        return invalid(format!("invalid option: {odd:?}"));
    }
    if options.contains_key("size") {
        return invalid("quota size requested but no quota support".into());
    }
    match ["device", "type"].into_iter().find(|name| !options.contains_key(*name)) {
        Some(missing) if !options.is_empty() => invalid(format!("missing required option: {missing:?}")),
        _ => Ok(()),
    }
}

/// Parses a `mount -o` option string into mount flags and filesystem-specific options.
fn parse_mount_options(words: &str) -> (MsFlags, String) {
    let mut flags = MsFlags::empty();
    let mut rest = Vec::new();
    for word in words.split(',').filter(|word| !word.is_empty()) {
        match word {
            "defaults" | "rw" | "suid" | "dev" | "exec" | "async" | "atime" => {}
            "ro" => flags |= MsFlags::MS_RDONLY,
            "bind" => flags |= MsFlags::MS_BIND,
            "rbind" => flags |= MsFlags::MS_BIND | MsFlags::MS_REC,
            "noexec" => flags |= MsFlags::MS_NOEXEC,
            "nosuid" => flags |= MsFlags::MS_NOSUID,
            "nodev" => flags |= MsFlags::MS_NODEV,
            "sync" => flags |= MsFlags::MS_SYNCHRONOUS,
            "noatime" => flags |= MsFlags::MS_NOATIME,
            "nodiratime" => flags |= MsFlags::MS_NODIRATIME,
            "relatime" => flags |= MsFlags::MS_RELATIME,
            word => rest.push(resolve_addr(word)),
        }
    }
    (flags, rest.join(","))
}

/// Resolves a hostname in an `addr=` option, because the kernel only accepts IP addresses.
fn resolve_addr(word: &str) -> String {
    let host = word.strip_prefix("addr=").filter(|host| host.parse::<std::net::IpAddr>().is_err());
    let found = host.and_then(|host| (host, 0).to_socket_addrs().ok()?.find(std::net::SocketAddr::is_ipv4));
    found.map_or_else(|| word.to_owned(), |found| format!("addr={}", found.ip()))
}

/// Mounts a volume at the path `to`. Call this inside `on_host`, so that the node's users can see the mount.
fn mount_volume(options: &Options, to: &Path) -> Result<()> {
    let option = |name: &str| options.get(name).map_or("", String::as_str);
    let kind = option("type");
    let device = option("device");
    let (flags, data) = parse_mount_options(option("o"));

    let done = if flags.contains(MsFlags::MS_BIND) {
        bind_mount(device, to, flags)
    } else if ["tmpfs", "nfs", "nfs4", "cifs"].contains(&kind) {
        let flags = flags | MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        mount(Some(device), to, Some(kind), flags, Some(data.as_str()).filter(|data| !data.is_empty()))
    } else {
        // Reject other filesystem types, because they could expose the processes or disks of the daemon's machine.
        Err(Errno::ENODEV)
    };
    done.map_err(|error| mount_error(error, device, to, &data))
}

fn bind_mount(source: &str, to: &Path, flags: MsFlags) -> nix::Result<()> {
    // Always include submounts. Leaving one out would expose the files beneath it, which the kernel refuses if the
    // submount was inherited from a parent namespace.
    let bind = MsFlags::MS_BIND | MsFlags::MS_REC;
    mount(Some(source), to, None::<&str>, bind, None::<&str>)?;

    // A new bind mount ignores other flags, so they take a remount.
    let other_flags = flags - bind;
    if other_flags.is_empty() {
        return Ok(());
    }
    let remount = other_flags | MsFlags::MS_REMOUNT | MsFlags::MS_BIND;
    mount(None::<&str>, to, None::<&str>, remount, None::<&str>).inspect_err(|_| unmount_all(to))
}

fn mount_error(error: Errno, device: &str, to: &Path, data: &str) -> Error {
    let data = if data.is_empty() { String::new() } else { format!(", data: {data}") };
    let target = to.display();
    let hint = match error {
        Errno::EPERM => "; this mount requires a lab that runs as root",
        Errno::ENODEV => "; use type tmpfs, nfs or cifs (if the kernel supports it), or a directory with o=bind",
        _ => "",
    };
    let why = error.desc().to_lowercase();
    Error::new(
        Kind::Internal,
        format!(
            "error while mounting volume '{target}': failed to mount local volume: mount {device}:{target}{data}: {why}{hint}"
        ),
    )
}

/// Unmounts everything that is mounted at the path `from`. Call this inside `on_host`, because volumes are mounted in
/// the mount namespace of the node's users.
pub(super) fn unmount_all(from: &Path) {
    while umount2(from, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW).is_ok() {}
}

impl Engine {
    /// Returns the container's volumes that have mount options.
    fn to_mount(&self, entry: &Entry) -> Vec<(String, Options)> {
        let record = entry.record();
        let names = record.mounts.iter().filter(|mount| mount.kind == "volume").map(|mount| &mount.name);
        let volumes = names.filter_map(|name| self.inner.volumes.get(name).ok());
        volumes.filter(|volume| !volume.options.is_empty()).map(|volume| (volume.name, volume.options)).collect()
    }

    /// Returns the set of containers that use a mounted volume. After a daemon restart, the set is rebuilt from the
    /// running containers.
    fn users(&self, name: &str) -> Users {
        self.inner.mounted.users(name, || {
            let runs = |id: &ContainerId| self.status(id).is_ok_and(|status| status == Status::Running);
            self.volume_users(name).iter().filter_map(|id| self.resolve(id).ok()).filter(runs).collect()
        })
    }

    /// Mounts each of the container's volumes that isn't mounted yet.
    pub(super) async fn mount_volumes(&self, id: &ContainerId, entry: &Entry) -> Result<()> {
        for (name, options) in self.to_mount(entry) {
            let mut users = self.users(&name).lock_owned().await;
            if users.is_empty() {
                let host = self.inner.runtime.host();
                let path = self.inner.volumes.data(&name);
                blocking(move || {
                    on_host(host, || {
                        unmount_all(&path);
                        mount_volume(&options, &path)
                    })?
                })
                .await?;
            }
            users.insert(id.clone());
        }
        Ok(())
    }

    /// Unmounts each of the container's volumes that no other container uses.
    pub(super) async fn unmount_volumes(&self, id: &ContainerId, entry: &Entry) {
        for (name, _) in self.to_mount(entry) {
            let mut users = self.users(&name).lock_owned().await;
            if users.remove(id) && users.is_empty() {
                let host = self.inner.runtime.host();
                let path = self.inner.volumes.data(&name);
                if let Err(error) = blocking(move || on_host(host, || unmount_all(&path))).await {
                    tracing::warn!(volume = name, "failed to unmount the volume: {error}");
                }
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_volume_blocks_only_itself() {
        let mounted = Mounted::default();
        let try_lock = |name| mounted.users(name, BTreeSet::new).try_lock_owned();

        let mounting = try_lock("share").unwrap();
        assert!(try_lock("other").is_ok());
        assert!(try_lock("share").is_err());

        drop(mounting);
        assert!(try_lock("share").is_ok());
        assert_eq!(lock(&mounted.0).len(), 1, "unused volumes are forgotten");
    }

    #[test]
    fn invalid_options_produce_dockers_errors() {
        let refused = |pairs: &[(&str, &str)]| {
            let options = pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            check(&options).map_err(|error| error.message)
        };
        assert_eq!(refused(&[]), Ok(()));
        assert_eq!(refused(&[("type", "tmpfs"), ("device", "tmpfs"), ("o", "size=1m")]), Ok(()));
        for (pairs, message) in [
            (&[("foo", "bar")], "invalid option: \"foo\""),
            (&[("type", "tmpfs")], "missing required option: \"device\""),
            (&[("device", "x")], "missing required option: \"type\""),
            (&[("o", "x")], "missing required option: \"device\""),
            (&[("size", "1m")], "quota size requested but no quota support"),
        ] {
            assert_eq!(refused(pairs), Err(message.to_owned()));
        }
    }

    #[test]
    fn mount_options_split_into_flags_and_filesystem_data() {
        let flags = MsFlags::MS_BIND | MsFlags::MS_RDONLY;
        assert_eq!(parse_mount_options("bind,ro,size=1m,addr=10.0.0.1"), (flags, "size=1m,addr=10.0.0.1".to_owned()));
    }
}
