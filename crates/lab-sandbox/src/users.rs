//! Who the users of a sandbox are on the machine: always somebody who may do no more there than who started it.
//!
//! An ordinary user is root of a user namespace, with further users where the machine gives that user a range of ids. The
//! machine's root sets a range aside for each sandbox, so that root in a node is nobody outside, as with Docker's
//! `userns-remap`. What such a root cannot reach by its path, since it lies in folders of the machine's root, is shown in
//! the state folder while the sandbox is made.

use std::fs;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::stat::{Mode, SFlag, mknod};
use nix::unistd::{Gid, Pid, Uid};

use crate::{SandboxError, SandboxSpec, cgroup, io_error, program, state};

/// Ids of a sandbox: as many as images use.
const COUNT: u32 = 1 << 16;
/// The first id that is set aside, and for how many sandboxes there is room: above all that systemd hands out to
/// containers and users (<https://systemd.io/UIDS-GIDS/>), below what programs take for a negative number.
const FIRST: u32 = 0x7000_0000;
const ROOM: u32 = 0x0fff;

/// Below /dev, and below [`SHOWN`].
const TAP: &str = "net/tun";

/// The folder below the state folder where things are [`Shown`].
pub const SHOWN: &str = "shown";

/// Who the users of a sandbox are on the machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Users {
    /// The same: who starts it is the machine's root, and trusts whoever is root in it.
    Machine,
    /// Ids from here on that are nobody else's, for a sandbox that the machine's root starts.
    SetAside { first: u32 },
    /// The ordinary user who starts it, as root, and those of the range that the machine gives this user.
    Caller,
}

impl Users {
    /// Disks that were used before keep their range, even if they or the state folder have moved since.
    pub fn of(dir: &Path, spec: &SandboxSpec) -> Self {
        let owner = fs::metadata(spec.disks.as_deref().unwrap_or(dir).join("nodes")).map(|nodes| nodes.uid());
        let used = owner.ok().filter(|uid| (FIRST..FIRST + ROOM * COUNT).contains(uid) && uid % COUNT == 0);
        match (state::privileged(), spec.trusted) {
            (false, _) => Self::Caller,
            (true, true) => Self::Machine,
            (true, false) => Self::SetAside { first: used.unwrap_or(FIRST + (cgroup::number_of(dir) % ROOM) * COUNT) },
        }
    }

    /// The id here of a user or group that owns a file in another sandbox of the same kind.
    pub fn adopt(self, id: u32) -> u32 {
        match self {
            Self::SetAside { first } if id >= FIRST => first + id % COUNT,
            _ => id,
        }
    }

    /// The flag of `clone` for a user namespace, where they need one.
    pub fn namespace(self) -> i32 {
        if self == Self::Machine { 0 } else { nix::libc::CLONE_NEWUSER }
    }

    /// Gives the sandbox's root what it makes files and groups in, where that is somebody else.
    pub fn own(self, dir: &Path, spec: &SandboxSpec, groups: &[PathBuf]) -> Result<(), SandboxError> {
        let Self::SetAside { first } = self else { return Ok(()) };
        let mut folders = vec![dir.to_owned(), dir.join("root"), dir.join("nodes")];
        for node in fs::read_dir(dir.join("nodes")).map_err(io_error("list nodes"))?.flatten() {
            folders.extend(state::seen(&node.path()));
            folders.push(node.path());
        }
        if let Some(disks) = &spec.disks {
            folders.push(disks.join("nodes"));
            for node in spec.nodes.iter().map(|node| state::node_dir(disks, &node.name)) {
                folders.extend(state::DISKS.map(|disk| node.join(disk)));
                folders.push(node);
            }
        }
        for path in folders.into_iter().chain(cgroup::delegated(groups)) {
            chown(&path, Some(first), Some(first))
                .map_err(io_error(format!("give {} to the sandbox", path.display())))?;
        }
        Ok(())
    }

    /// Puts them into a process's fresh user namespace.
    pub fn map(self, child: Pid) -> Result<(), SandboxError> {
        match self {
            Self::Machine => Ok(()),
            Self::SetAside { first } => {
                let line = format!("0 {first} {COUNT}\n");
                ["uid_map", "gid_map"].iter().try_for_each(|file| write_map(child, file, &line))
            }
            Self::Caller => map_caller(child),
        }
    }

    /// Makes that process root there: so far the machine's may be nobody in it.
    pub fn become_root(self) -> Result<(), SandboxError> {
        if !matches!(self, Self::SetAside { .. }) {
            return Ok(());
        }
        let (user, group) = (Uid::from_raw(0), Gid::from_raw(0));
        let become_it = || {
            nix::unistd::setgroups(&[])?;
            nix::unistd::setresgid(group, group, group)?;
            nix::unistd::setresuid(user, user, user)?;
            // who changes users is a stranger to its own files in /proc until it says otherwise
            nix::sys::prctl::set_dumpable(true)
        };
        become_it().map_err(io_error("become the sandbox's root"))
    }
}

/// While it lives, the guard is in a mount namespace in which the program and the folders to bind can be reached from the
/// state folder, its working directory, by everybody.
pub struct Shown {
    home: fs::File,
}

impl Shown {
    /// Makes them so and changes the spec accordingly.
    pub fn to_all(dir: &Path, spec: &mut SandboxSpec) -> Result<Self, SandboxError> {
        let home = fs::File::open("/proc/self/ns/mnt").map_err(io_error("open mount namespace"))?;
        unshare(CloneFlags::CLONE_NEWNS).map_err(io_error("create mount namespace"))?;
        // from here on the namespace is left again whatever happens
        let shown = Self { home };
        let mount = |source: Option<&Path>, target: &Path, kind: Option<&str>, flags| {
            mount(source, target, kind, flags, None::<&str>)
                .map_err(io_error(format!("show {}", source.unwrap_or(target).display())))
        };
        mount(None, Path::new("/"), None, MsFlags::MS_REC | MsFlags::MS_PRIVATE)?;
        let mount_point = dir.join(SHOWN);
        fs::DirBuilder::new().mode(0o755).recursive(true).create(&mount_point).map_err(io_error("make a folder"))?;
        mount(None, &mount_point, Some("tmpfs"), MsFlags::MS_NOSUID)?;
        show_tap(&mount_point)?;
        let kept = dir.join(program::PROGRAM);
        let exe = if kept.exists() { kept } else { PathBuf::from("/proc/self/exe") };
        // where it was replaced since it started, the sandbox makes do with a copy
        if let Ok(exe) = exe.canonicalize() {
            let program = mount_point.join(program::PROGRAM);
            fs::write(&program, "").map_err(io_error("place our binary"))?;
            mount(Some(&exe), &program, None, MsFlags::MS_BIND)?;
        }
        for (number, (outside, _)) in spec.binds.iter_mut().enumerate() {
            let name = number.to_string();
            fs::create_dir(mount_point.join(&name)).map_err(io_error("make a folder"))?;
            mount(Some(outside), &mount_point.join(&name), None, MsFlags::MS_BIND | MsFlags::MS_REC)?;
            *outside = Path::new(SHOWN).join(name);
        }
        if let Some(disks) = &mut spec.disks {
            let nodes = mount_point.join("nodes");
            fs::create_dir(&nodes).map_err(io_error("make a folder"))?;
            mount(Some(&disks.join("nodes")), &nodes, None, MsFlags::MS_BIND)?;
            *disks = PathBuf::from(SHOWN);
        }
        nix::unistd::chdir(dir).map_err(io_error("enter the state folder"))?;
        Ok(shown)
    }
}

/// The device that makes network interfaces, as udev sets it up: for everybody, since it gives power over one's own network
/// namespaces only. Without udev it is the machine's root's alone.
fn show_tap(mount_point: &Path) -> Result<(), SandboxError> {
    let Ok(device) = fs::metadata(Path::new("/dev").join(TAP)) else { return Ok(()) };
    let here = mount_point.join(TAP);
    fs::create_dir_all(here.parent().unwrap_or(mount_point)).map_err(io_error("make a folder"))?;
    mknod(&here, SFlag::S_IFCHR, Mode::empty(), device.rdev())
        .map_err(std::io::Error::from)
        .and_then(|()| fs::set_permissions(&here, fs::Permissions::from_mode(0o666)))
        .map_err(io_error("make /dev/net/tun"))
}

impl Drop for Shown {
    fn drop(&mut self) {
        if setns(&self.home, CloneFlags::CLONE_NEWNS).is_err() {
            // The guard removes the state folder in the end, and with it would remove what is shown there. The next start
            // does that in its place.
            std::process::abort();
        }
    }
}

fn write_map(child: Pid, file: &str, text: &str) -> Result<(), SandboxError> {
    let path = format!("/proc/{child}/{file}");
    fs::write(&path, text).map_err(io_error(format!("write {path}")))
}

/// Makes whoever started the sandbox root in it: with a range of further users where `newuidmap` and /etc/subuid give
/// one (then containers' own users work), else alone.
pub fn map_caller(child: Pid) -> Result<(), SandboxError> {
    let (uid, gid) = (nix::unistd::geteuid(), nix::unistd::getegid());
    if map_ranges(child, uid, gid).is_some() {
        return Ok(());
    }
    write_map(child, "setgroups", "deny")?;
    write_map(child, "uid_map", &format!("0 {uid} 1\n"))?;
    write_map(child, "gid_map", &format!("0 {gid} 1\n"))
}

/// Makes the users of a fresh user namespace the same as here, by the same numbers.
pub fn map_the_same(child: Pid) -> Result<(), SandboxError> {
    ["uid_map", "gid_map"].iter().try_for_each(|file| {
        let ours = fs::read_to_string(format!("/proc/self/{file}")).map_err(io_error(format!("read {file}")))?;
        let same = ours.lines().filter_map(|line| {
            let mut numbers = line.split_whitespace();
            let (inside, _outside, count) = (numbers.next()?, numbers.next()?, numbers.next()?);
            Some(format!("{inside} {inside} {count}\n"))
        });
        write_map(child, file, &same.collect::<String>())
    })
}

fn map_ranges(child: Pid, uid: Uid, gid: Gid) -> Option<()> {
    let user = nix::unistd::User::from_uid(uid).ok().flatten()?.name;
    let (uid_start, uid_count) = sub_range("/etc/subuid", &user, uid.as_raw())?;
    let (gid_start, gid_count) = sub_range("/etc/subgid", &user, uid.as_raw())?;
    let run = |program: &str, own: u32, start: u32, count: u32| {
        std::process::Command::new(program)
            .args([child.to_string(), "0".into(), own.to_string(), "1".into()])
            .args(["1".to_owned(), start.to_string(), count.to_string()])
            .env("PATH", "/usr/local/bin:/usr/bin:/bin:/usr/local/sbin:/usr/sbin:/sbin")
            .stdin(std::process::Stdio::null())
            .stderr(std::process::Stdio::null())
            .status()
            .is_ok_and(|status| status.success())
    };
    // groups first: if they fail nothing is mapped yet and the plain mapping still can be
    (run("newgidmap", gid.as_raw(), gid_start, gid_count) && run("newuidmap", uid.as_raw(), uid_start, uid_count))
        .then_some(())
}

/// The user's first range in /etc/subuid or /etc/subgid, cut to the 65536 that images use.
fn sub_range(file: &str, user: &str, uid: u32) -> Option<(u32, u32)> {
    let text = fs::read_to_string(file).ok()?;
    text.lines().find_map(|line| {
        let mut parts = line.trim().split(':');
        let (name, start, count) = (parts.next()?, parts.next()?, parts.next()?);
        if name != user && name != uid.to_string() {
            return None;
        }
        let count: u32 = count.parse().ok()?;
        (count > 0).then_some((start.parse().ok()?, count.min(65536)))
    })
}
