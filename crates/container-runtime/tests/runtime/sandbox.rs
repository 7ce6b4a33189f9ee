//! Imitates the lab's sandbox: new user, mount, PID, network, UTS and IPC namespaces, a tmpfs root filesystem with the
//! machine's `/usr` and related paths, and a tmpfs on `/sys/fs/cgroup`.

use std::ffi::CString;
use std::fs;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::wait::{WaitStatus, wait, waitpid};
use nix::unistd::{ForkResult, fork, getegid, geteuid, pivot_root};

/// Runs this binary again with `args`, as the root user of a new user namespace, and captures its output. `state` is
/// the state directory to use.
pub fn rootless(args: &[String], state: &Path) -> Child {
    let exe = std::env::current_exe().unwrap();
    let mut command = Command::new(exe);
    command.arg("sandbox-init").args(args).env("RUNTIME_TEST_STATE", state);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// The entry point when this test binary is re-executed with the `sandbox-init` argument to set up the sandbox.
pub fn init(args: Vec<String>) -> ExitCode {
    let uid = geteuid();
    let gid = getegid();
    unshare(
        CloneFlags::CLONE_NEWUSER
            | CloneFlags::CLONE_NEWNS
            | CloneFlags::CLONE_NEWPID
            | CloneFlags::CLONE_NEWNET
            | CloneFlags::CLONE_NEWUTS
            | CloneFlags::CLONE_NEWIPC,
    )
    .unwrap();
    fs::write("/proc/self/setgroups", "deny").unwrap();
    fs::write("/proc/self/uid_map", format!("0 {uid} 1")).unwrap();
    fs::write("/proc/self/gid_map", format!("0 {gid} 1")).unwrap();

    // Only a child can enter the new PID namespace.
    let ForkResult::Parent { child } = unsafe { fork() }.unwrap() else { run_as_pid_1(args) };
    match waitpid(child, None).unwrap() {
        WaitStatus::Exited(_, code) => ExitCode::from(code as u8),
        _ => ExitCode::FAILURE,
    }
}

/// Runs the tests in a child process, and reaps processes until that child exits.
fn run_as_pid_1(args: Vec<String>) -> ! {
    enter_new_root();
    let ForkResult::Parent { child } = unsafe { fork() }.unwrap() else {
        let argv: Vec<CString> =
            std::iter::once("runtime".to_owned()).chain(args).map(|arg| CString::new(arg).unwrap()).collect();
        let _ = nix::unistd::execv(c"/swarmlab-test", &argv);
        unsafe { nix::libc::_exit(99) }
    };

    let code = loop {
        match wait() {
            Ok(WaitStatus::Exited(pid, code)) if pid == child => break code,
            Ok(WaitStatus::Signaled(pid, ..)) if pid == child => break 1,
            _ => {}
        }
    };
    unsafe { nix::libc::_exit(code) }
}

/// Pivots to a new root on a tmpfs, with the machine's programs, the test binary and the state directory.
fn enter_new_root() {
    let none = None::<&str>;
    let tmpfs = |at: &Path| mount(Some("tmpfs"), at, Some("tmpfs"), MsFlags::empty(), none).unwrap();
    let bind = |from: &Path, to: &Path| mount(Some(from), to, none, MsFlags::MS_BIND | MsFlags::MS_REC, none).unwrap();
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).unwrap();

    // Open the state directory and the test binary now, because the tmpfs that is mounted below will hide their paths.
    let state = std::env::var_os("RUNTIME_TEST_STATE").map(std::path::PathBuf::from).unwrap();
    let exe = fs::File::open(std::env::current_exe().unwrap()).unwrap();
    let state_fd = fs::File::open(&state).unwrap();
    let new_root = Path::new("/tmp");
    let old_root = fs::File::open("/").unwrap();

    tmpfs(new_root);
    for name in ["usr", "etc", "proc", "sys", "dev", "tmp", "run", "state", "var"] {
        fs::create_dir(new_root.join(name)).unwrap();
    }
    for name in ["usr", "etc", "dev"] {
        bind(&Path::new("/").join(name), &new_root.join(name));
    }
    for name in ["bin", "sbin", "lib", "lib64"] {
        match fs::read_link(Path::new("/").join(name)) {
            Ok(target) => std::os::unix::fs::symlink(target, new_root.join(name)).unwrap(),
            Err(_) if Path::new("/").join(name).is_dir() => {
                fs::create_dir(new_root.join(name)).unwrap();
                bind(&Path::new("/").join(name), &new_root.join(name));
            }
            Err(_) => {}
        }
    }

    fs::write(new_root.join("swarmlab-test"), "").unwrap();
    let path_of = |f: &fs::File| std::path::PathBuf::from(format!("/proc/self/fd/{}", f.as_raw_fd()));
    bind(&path_of(&exe), &new_root.join("swarmlab-test"));
    bind(&path_of(&state_fd), &new_root.join("state"));
    machine_check::mount_kernel(&new_root.join("proc"), "proc").unwrap();
    machine_check::mount_kernel(&new_root.join("sys"), "sysfs").unwrap();
    tmpfs(&new_root.join("sys/fs/cgroup"));

    drop((exe, state_fd, old_root));
    std::env::set_current_dir(new_root).unwrap();
    // This stacks the old root on top of the new one, so unmounting `.` detaches the old root.
    pivot_root(".", ".").unwrap();
    umount2(".", MntFlags::MNT_DETACH).unwrap();
    std::env::set_current_dir("/").unwrap();
}
