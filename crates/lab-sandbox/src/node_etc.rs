//! Mounts a node's `/etc`: an overlay of the node's own changes, the files that describe the node, and the machine's files.
//!
//! Only the changes are on the node's disk. A file that nobody has edited therefore follows the lab and the machine.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use nix::mount::{MsFlags, mount};

use crate::mounts::{bind, make_dir};
use crate::new_root::NewRoot;
use crate::service::Unit;
use crate::{NodeSpec, SandboxError, SandboxSpec, internet, io_error, state};

/// The layers of a node's `/etc` that are in memory.
pub struct Layers {
    dir: PathBuf,
}

impl Layers {
    /// Refers to the layers in `dir`.
    pub fn at(dir: PathBuf) -> Self {
        Self { dir }
    }

    /// Writes the files that describe the node.
    pub fn create(&self, spec: &SandboxSpec, node: &NodeSpec) -> Result<(), SandboxError> {
        let own = self.own();
        make_dir(&own.join("docker"))?;
        for (name, text) in network_files(spec, node) {
            fs::write(own.join(name), text).map_err(io_error(format!("write {name}")))?;
        }
        for unit in [Unit::Service, Unit::Socket] {
            NewRoot(&own).link(unit.file(), unit.link_in_etc())?;
        }
        Ok(())
    }

    /// Mounts `/etc` at `target`. Changes are stored in `disk` if it's given and can hold them, and otherwise in memory.
    pub fn mount(&self, target: &Path, disk: Option<&Path>) -> Result<(), SandboxError> {
        let memory = self.dir.join(if disk.is_some() { "fallback" } else { "memory" });
        if disk.into_iter().chain([&*memory]).any(|changes| self.mount_overlay(target, changes).is_ok()) {
            return Ok(());
        }

        // Without overlayfs, bind-mount each file over the machine's file of the same name, if there is one.
        bind(Path::new("/etc"), target, MsFlags::empty())?;
        for file in fs::read_dir(self.own()).map_err(io_error("list the node's files in /etc"))?.flatten() {
            let covered = target.join(file.file_name());
            if covered.is_file() {
                bind(&file.path(), &covered, MsFlags::empty())?;
            }
        }
        Ok(())
    }

    fn own(&self) -> PathBuf {
        self.dir.join("own")
    }

    fn mount_overlay(&self, target: &Path, changes: &Path) -> std::io::Result<()> {
        let [upper, work] = ["upper", "work"].map(|name| changes.join(name));
        // A volatile mount leaves a mark there, with which the kernel refuses the next one.
        state::remove_tree(&work)?;
        fs::create_dir_all(&upper)?;
        fs::create_dir(&work)?;

        // The lower layers are new at every boot, which an index forbids. Without `volatile`, cutting a node's power would
        // flush all of the machine's file system.
        let options = format!(
            "lowerdir={}:/etc,upperdir={},workdir={},index=off,volatile,userxattr",
            self.own().display(),
            upper.display(),
            work.display()
        );
        mount(Some("overlay"), target, Some("overlay"), MsFlags::empty(), Some(options.as_str()))?;

        // The kernel gives its files there no permissions, so that only a mapped root could delete the disk.
        let mut created = work;
        for name in ["work", "incompat", "volatile", "dirty"] {
            created.push(name);
            let _ = fs::set_permissions(&created, fs::Permissions::from_mode(0o700));
        }
        Ok(())
    }
}

/// Returns the name and content of each file in `/etc` that is specific to the node.
fn network_files(spec: &SandboxSpec, node: &NodeSpec) -> [(&'static str, String); 3] {
    let mut hosts = String::from("127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n");
    for other in &spec.nodes {
        hosts.push_str(&format!("{}\t{}\n", other.address, other.name));
    }

    // Without a DNS server, point the resolver at localhost, where nothing is listening, so that lookups fail immediately
    // instead of hanging.
    let resolver = match spec.internet {
        Some(_) => format!("nameserver {}\n", internet::NAME_SERVER),
        None => "nameserver 127.0.0.1\noptions timeout:1 attempts:1\n".to_owned(),
    };
    [("hosts", hosts), ("hostname", format!("{}\n", node.name)), ("resolv.conf", resolver)]
}
