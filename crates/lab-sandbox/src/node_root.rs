//! Builds a node's root file system from a copy of the sandbox's root file system, with a writable overlay on `/etc`
//! and fresh `/run`, `/tmp`, `/var`, `/home` and `/root`.
//!
//! A node has two parts, each with its own root file system. Shells and containers run in the *host* part. The daemon
//! and the lab's checks run in the *daemon* part, which processes in the host part can't reach.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use nix::mount::{MntFlags, MsFlags, mount, umount2};

use crate::cgroup::Hierarchy;
use crate::mounts::{
    below, bind, bind_read_only, change_mount, link, link_at, make_dir, make_mount_point, make_read_only, mount_kernel,
    mount_tmpfs, pivot,
};
use crate::root::{
    CGROUP, DAEMON_STATE, HOST_DIR, IMAGE_LAYERS, NODE_MARKER, NODE_STATE, SHARED, STATE, TOOLS, is_visible, make_dev,
    mount_cgroups, mount_devpts,
};
use crate::{NodeSpec, SandboxError, SandboxSpec, internet, io_error, state};

/// The directory in which Docker bind-mounts (pins) its network namespaces.
const NAMESPACES: &str = "/run/docker/netns";
/// The writable view of Docker's network namespace files, which the daemon uses. It is a subdirectory of [`SHARED`].
/// The node's shells see the same files read-only through [`NETNS_READ_ONLY`].
const NETNS_WRITABLE: &str = "netns";
const NETNS_READ_ONLY: &str = "netns-seen";
/// The name of the volumes directory in the daemon's data directory.
const VOLUMES: &str = "volumes";

/// The part of a node that a root file system is built for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The whole node: shells, containers and the daemon run together, so the node's root user has the daemon's
    /// privileges.
    Whole,
    /// The part that runs shells and containers.
    Host,
    /// The part that runs the daemon and the checks.
    Daemon,
}

/// Sets up the mounts that both [parts](Part) of a node share, and the mounts that must stay read-only for shells and
/// containers. Call this before creating the namespaces of [`Part::Host`]. The kernel locks the mounts that a less
/// privileged namespace inherits, so the node's users can't change them.
pub fn prepare(node: &NodeSpec, cgroups: Option<&[Hierarchy]>) -> Result<(), SandboxError> {
    change_mount(Path::new("/"), MsFlags::MS_REC | MsFlags::MS_PRIVATE)?;
    mount_kernel(Path::new("/proc"), "proc")?;
    mount_devpts(Path::new("/dev"))?;
    mount_cgroups(Path::new(CGROUP), cgroups)?;

    let state = state::node_dir(Path::new(STATE), &node.name);
    make_dir(&state.join("data").join(VOLUMES))?;
    let shared = Path::new(SHARED);
    mount_tmpfs(shared, "mode=755")?;
    for name in [state::INSIDE, NETNS_WRITABLE, NETNS_READ_ONLY] {
        make_dir(&shared.join(name))?;
    }
    bind_read_only(&state.join(state::INSIDE), &shared.join(state::INSIDE))?;

    // The running daemon bind-mounts network namespaces here, and these mounts propagate to the node's shells.
    mount_tmpfs(&shared.join(NETNS_WRITABLE), "mode=755")?;
    change_mount(&shared.join(NETNS_WRITABLE), MsFlags::MS_SHARED)?;
    bind(&shared.join(NETNS_WRITABLE), &shared.join(NETNS_READ_ONLY), MsFlags::empty())?;
    make_read_only(&shared.join(NETNS_READ_ONLY), MsFlags::MS_SLAVE)
}

/// Builds the root file system for one part of the node and moves this process into it. Call [`prepare`] first.
pub fn enter(spec: &SandboxSpec, node: &NodeSpec, part: Part) -> Result<(), SandboxError> {
    let state = state::node_dir(Path::new(STATE), &node.name);
    let shared = Path::new(SHARED);
    start_root(spec, part)?;
    mount_scratch_dirs()?;
    mount_node_state(&state, part)?;
    mount_data(spec, &state.join("data"), part)?;
    if part != Part::Whole {
        make_dir(Path::new(NAMESPACES))?;
        let names = if part == Part::Host { NETNS_READ_ONLY } else { NETNS_WRITABLE };
        bind(&shared.join(names), Path::new(NAMESPACES), MsFlags::empty())?;
    }
    make_etc(spec, node)?;

    // `/root` is part of the node's disk too, so its files and the shell history survive a power loss.
    let home = state.join("home");
    let root = Path::new("/root");
    if part == Part::Daemon {
        bind_read_only(&home, root)?;
    } else {
        bind(&home, root, MsFlags::empty())?;
        write_bashrc(&node.name).map_err(io_error("write /root/.bashrc"))?;
    }

    // Hide the other nodes' files.
    for hidden in [STATE, SHARED] {
        umount2(hidden, MntFlags::MNT_DETACH).map_err(io_error(format!("hide {hidden}")))?;
    }

    if part == Part::Host {
        // As systemd does. A container's bind mount with `rslave` can then follow what the node's users mount.
        change_mount(Path::new("/"), MsFlags::MS_REC | MsFlags::MS_SHARED)?;
        // Monitoring stacks mount Docker's directories. Only the volumes have any contents here.
        make_dir(&spec.data_at.join("containers"))?;
        link_at(&spec.data_at, Path::new("/var/lib/docker"))?;
    }
    Ok(())
}

/// Mounts the directories that start empty at every boot.
fn mount_scratch_dirs() -> Result<(), SandboxError> {
    mount_tmpfs(Path::new("/dev/shm"), "mode=1777")?;
    for (path, options) in [("/run", "mode=755"), ("/tmp", "mode=1777"), ("/var", "mode=755"), ("/home", "mode=755")] {
        mount_tmpfs(Path::new(path), options)?;
    }

    for name in ["lib", "log", "cache", "spool", "tmp"] {
        make_dir(&Path::new("/var").join(name))?;
    }
    let _ = fs::set_permissions("/var/tmp", fs::Permissions::from_mode(0o1777));

    make_dir(Path::new("/run/lock"))?;
    link("/run", "/var/run")?;
    link("/run/lock", "/var/lock")
}

/// Marks the root file system as a node's, and mounts what `part` may see of the node's state directory.
fn mount_node_state(state: &Path, part: Part) -> Result<(), SandboxError> {
    fs::write(NODE_MARKER, "").map_err(io_error(format!("create {NODE_MARKER}")))?;

    make_dir(Path::new(NODE_STATE))?;
    let inside = if part == Part::Host { Path::new(SHARED) } else { state };
    bind(&inside.join(state::INSIDE), Path::new(NODE_STATE), MsFlags::empty())?;
    // A relative link also works in a container that mounts all of `/run`.
    link(&format!("{}/docker.sock", NODE_STATE.trim_start_matches("/run/")), "/run/docker.sock")?;

    if part != Part::Host {
        make_dir(&state.join(state::DAEMON_ONLY))?;
        make_dir(Path::new(DAEMON_STATE))?;
        bind_read_only(&state.join(state::DAEMON_ONLY), Path::new(DAEMON_STATE))?;
    }
    Ok(())
}

/// Mounts the daemon's data directory. The part of the node that runs shells and containers sees only the `volumes`
/// subdirectory, at the same path as the daemon does.
fn mount_data(spec: &SandboxSpec, data: &Path, part: Part) -> Result<(), SandboxError> {
    make_dir(&spec.data_at)?;
    if part != Part::Whole {
        let volumes = spec.data_at.join(VOLUMES);
        make_dir(&volumes)?;
        bind(&data.join(VOLUMES), &volumes, MsFlags::empty())?;
    }
    // Mounting the whole data directory covers the `volumes` mount above. For a lab check, `host::judge` unmounts the
    // data directory, which leaves only the volumes visible.
    if part == Part::Host { Ok(()) } else { bind(data, &spec.data_at, MsFlags::empty()) }
}

/// Pivots to a new root file system and unmounts the sandbox's root file system with all its submounts. As a result, a
/// user who unmounts a directory finds none of the sandbox's files underneath, and writes to `/` or `/dev` aren't
/// visible outside the new root.
fn start_root(spec: &SandboxSpec, part: Part) -> Result<(), SandboxError> {
    let root = Path::new("/mnt");
    mount_tmpfs(root, "mode=755")?;

    recreate_top_level(root)?;

    bind_requested_mounts(root, spec, part)?;
    copy_tools(Path::new(TOOLS), &below(root, Path::new(TOOLS)))?;

    let dev = root.join("dev");
    make_dev(Path::new(STATE), &dev)?;
    bind(Path::new("/dev/pts"), &dev.join("pts"), MsFlags::empty())?;
    mount_kernel(&root.join("proc"), "proc")?;
    mount_kernel(&root.join("sys"), "sysfs")?;
    let groups = below(root, Path::new(CGROUP));
    if groups.is_dir() {
        bind(Path::new(CGROUP), &groups, MsFlags::empty())?;
    }

    pivot(root)
}

/// Recreates the top level of the sandbox's root in `root`, with the content of the directories that a node may see.
fn recreate_top_level(root: &Path) -> Result<(), SandboxError> {
    for entry in fs::read_dir("/").map_err(io_error("list /"))?.flatten() {
        let name = entry.file_name();
        let Some(name) = name.to_str() else { continue };
        let source = entry.path();
        let destination = root.join(name);
        match fs::read_link(&source) {
            Ok(target) => symlink(target, &destination).map_err(io_error(format!("link /{name}")))?,
            Err(_) => make_dir(&destination)?,
        }
        let is_node_setup_dir = source == Path::new(STATE) || source == Path::new(SHARED);
        if !destination.is_symlink() && (is_visible(name) || is_node_setup_dir) {
            bind(&source, &destination, MsFlags::empty())?;
        }
    }
    Ok(())
}

fn bind_requested_mounts(root: &Path, spec: &SandboxSpec, part: Part) -> Result<(), SandboxError> {
    let layers = (spec.image_layers.is_some() && part != Part::Host).then_some(Path::new(IMAGE_LAYERS));
    let host_dir = spec.host_dir.is_some().then_some(Path::new(HOST_DIR));
    for inside in spec.binds.iter().map(|(_, inside)| inside.as_path()).chain(layers).chain(host_dir) {
        make_mount_point(inside, &below(root, inside))?;
        bind(inside, &below(root, inside), MsFlags::empty())?;
    }
    Ok(())
}

/// Bind-mounts the swarmlab binary and recreates the symlinks next to it.
fn copy_tools(from: &Path, to: &Path) -> Result<(), SandboxError> {
    make_dir(to)?;
    for entry in fs::read_dir(from).map_err(io_error("list the programs to install in the node"))?.flatten() {
        let here = to.join(entry.file_name());
        match fs::read_link(entry.path()) {
            Ok(target) => link_at(&target, &here)?,
            Err(_) => {
                fs::write(&here, b"").map_err(io_error("create the mount point for the swarmlab binary"))?;
                bind(&entry.path(), &here, MsFlags::empty())?;
            }
        }
    }
    Ok(())
}

/// The part of a node's `.bashrc` that records commands.
///
/// Bash expands `PS0` just before it runs a command. The hook passes on the short variables that the command uses.
/// What is typed into a running command passes no hook, so the shell starts
/// again on a terminal that `swarmlab journal` relays.
const JOURNAL_HOOKS: &str = r#"_journal() {
  local _code=$?
  [ -d /root/.swarmlab ] || return $_code
  (
    _line=$(HISTTIMEFORMAT='' history 1) _rest=$_line
    while [[ $_rest =~ \$\{?([A-Za-z][A-Za-z0-9_]*)(.*) ]]; do
      _name=${BASH_REMATCH[1]} _rest=${BASH_REMATCH[2]} _value=${!_name-}
      [ ${#_value} -le 16 ] && export "SWARMLAB_VAR_$_name=$_value"
    done
    exec /swarmlab/bin/swarmlab journal "$1" $$ $_code "$_line"
  )
  return $_code
}
PS0='$(_journal begin)'
PROMPT_COMMAND="_journal end; $PROMPT_COMMAND"
if [[ -d /root/.swarmlab && -z $SWARMLAB_TERMINAL$BASH_EXECUTION_STRING && $- = *i* && -t 0 && -t 1 ]]; then
  exec /swarmlab/bin/swarmlab journal terminal bash
fi
"#;

/// The part of a node's `.bashrc` that notes how each command ended, which the history doesn't say. Bash expands `\#` to
/// the number of commands that it has run, so an empty line adds nothing.
const EXIT_HOOK: &str = r#"_note_exit() {
  local code=$? number='\#'
  [ "${number@P}" = "${_noted:-1}" ] && return
  _noted=${number@P}
  { printf '\0%s ' $code; HISTTIMEFORMAT='' history 1; } 2>/dev/null >>/root/.swarmlab-exits
}
"#;

/// The part of a node's `.bashrc` that tells a page where each prompt ends and each command's output begins. The module
/// `prompt` in `lab-web` reads these marks, and the colour sets commands apart for the reader. Homework has no
/// commands for a page to type.
const PAGE_MARKS: &str = r#"if [[ -n $SWARMLAB_PAGE && ! -d /root/.swarmlab ]]; then
  PS1='\[\e[32m\]'$PS1'\[\e[m\e]7770;$$.$((++_prompts));$?;\w\a\]' PS0+='\e]7770;\a'
fi
"#;

const BASHRC_END: &str = "# swarmlab rewrites the lines above at every boot. Add your own below.\n";

/// Returns whether the learner has added nothing to this `.bashrc`. In releases up to 0.3.0, it ended with the completion.
pub fn is_plain_bashrc(text: &[u8]) -> bool {
    [BASHRC_END, include_str!("completion.bash")].iter().any(|end| text.ends_with(end.as_bytes()))
}

/// Brings our part of `.bashrc` up to date, and keeps the learner's.
fn write_bashrc(node: &str) -> std::io::Result<()> {
    let path = Path::new("/root/.bashrc");
    // The node's users may have put anything there, such as a pipe.
    let is_readable = path.metadata().is_ok_and(|file| file.is_file() && file.len() < 1 << 20);
    let before = if is_readable { fs::read(path)? } else { Vec::new() };
    let marker = before.windows(BASHRC_END.len()).position(|line| line == BASHRC_END.as_bytes());
    let own = marker.map_or(&[][..], |at| &before[at + BASHRC_END.len()..]);

    let wanted = [bashrc(node).as_bytes(), own].concat();
    if wanted == before { Ok(()) } else { fs::write(path, wanted) }
}

/// Returns a node's `.bashrc`, which sets up the prompt, persistent history, the hooks that record commands, and
/// `docker` completion.
fn bashrc(node: &str) -> String {
    format!(
        "PS1='{node}$ '\n\
         HISTFILE=/root/.bash_history HISTCONTROL=ignoredups\n\
         shopt -s histappend\n\
         PROMPT_COMMAND='_note_exit; history -a'\n{EXIT_HOOK}{JOURNAL_HOOKS}{PAGE_MARKS}{}{BASHRC_END}",
        include_str!("completion.bash")
    )
}

/// Puts a writable overlay on `/etc`, so that the node has its own `hosts`, `hostname` and `resolv.conf`.
fn make_etc(spec: &SandboxSpec, node: &NodeSpec) -> Result<(), SandboxError> {
    let files = network_files(spec, node);

    let layer = Path::new("/run/.etc");
    make_dir(layer)?;
    mount_tmpfs(layer, "mode=755")?;
    for name in ["upper", "work"] {
        make_dir(&layer.join(name))?;
    }
    for (name, text) in &files {
        fs::write(layer.join("upper").join(name), text).map_err(io_error(format!("write {name}")))?;
    }

    let mount_overlay = |extra_options: &str| {
        let options = format!("lowerdir=/etc,upperdir=/run/.etc/upper,workdir=/run/.etc/work{extra_options}");
        mount(Some("overlay"), "/etc", Some("overlay"), MsFlags::empty(), Some(options.as_str()))
    };
    // In a user namespace, overlayfs needs the `userxattr` option. The machine's root user can do without it, so retry
    // if the kernel rejects it.
    let mounted = mount_overlay(",userxattr").or_else(|_| mount_overlay(""));
    if mounted.is_err() {
        // Without overlayfs, bind-mount each file over the machine's file of the same name, if there is one.
        for (name, _) in &files {
            let target = Path::new("/etc").join(name);
            if target.exists() {
                bind(&layer.join("upper").join(name), &target, MsFlags::empty())?;
            }
        }
        return Ok(());
    }

    umount2(layer, MntFlags::MNT_DETACH).map_err(io_error("unmount the temporary directory /run/.etc"))?;
    fs::remove_dir(layer).map_err(io_error("remove the temporary directory /run/.etc"))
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
