//! The default seccomp filter. It blocks the same system calls as [Docker's default
//! profile](https://docs.docker.com/engine/security/seccomp/). Most importantly, it blocks the creation of user
//! namespaces, which would expose much of the kernel to unprivileged code.
//!
//! Docker's profile lists the allowed system calls, whereas this filter lists the blocked ones. A system call that
//! neither list mentions is therefore blocked by Docker but allowed here. Custom profiles are not supported. Programs
//! built for a different architecture than the node's can't run under the filter.

use std::collections::BTreeMap;

use nix::libc::{self, c_long};
use seccompiler::{
    BpfProgram, Error, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule,
};

use crate::caps::Caps;

/// The `libc` crate lacks this number for arm64 with musl.
#[cfg(target_arch = "aarch64")]
const SYS_KEXEC_FILE_LOAD: c_long = 294;
#[cfg(not(target_arch = "aarch64"))]
const SYS_KEXEC_FILE_LOAD: c_long = libc::SYS_kexec_file_load;

/// System calls that are always blocked.
const ALWAYS_BLOCKED: &[c_long] = &[
    libc::SYS_add_key,
    libc::SYS_get_mempolicy,
    libc::SYS_io_uring_enter,
    libc::SYS_io_uring_register,
    libc::SYS_io_uring_setup,
    SYS_KEXEC_FILE_LOAD,
    libc::SYS_kexec_load,
    libc::SYS_keyctl,
    libc::SYS_mbind,
    libc::SYS_migrate_pages,
    libc::SYS_move_pages,
    libc::SYS_nfsservctl,
    libc::SYS_pivot_root,
    libc::SYS_request_key,
    libc::SYS_set_mempolicy,
    libc::SYS_userfaultfd,
];

/// System calls that are blocked unless the container has the given capability.
const BLOCKED_WITHOUT_CAP: [(&str, &[c_long]); 6] = [
    (
        "SYS_ADMIN",
        &[
            libc::SYS_bpf,
            libc::SYS_fanotify_init,
            libc::SYS_fsconfig,
            libc::SYS_fsmount,
            libc::SYS_fsopen,
            libc::SYS_fspick,
            libc::SYS_lookup_dcookie,
            libc::SYS_mount,
            libc::SYS_mount_setattr,
            libc::SYS_move_mount,
            libc::SYS_open_tree,
            libc::SYS_perf_event_open,
            libc::SYS_quotactl,
            libc::SYS_setns,
            libc::SYS_swapoff,
            libc::SYS_swapon,
            libc::SYS_umount2,
            libc::SYS_unshare,
        ],
    ),
    ("DAC_READ_SEARCH", &[libc::SYS_open_by_handle_at]),
    ("SYS_BOOT", &[libc::SYS_reboot]),
    ("SYS_MODULE", &[libc::SYS_delete_module, libc::SYS_finit_module, libc::SYS_init_module]),
    ("SYS_PACCT", &[libc::SYS_acct]),
    ("SYS_TIME", &[libc::SYS_clock_settime, libc::SYS_settimeofday]),
];

/// The `clone` flags that create namespaces.
const NAMESPACES: [i32; 7] = [
    libc::CLONE_NEWCGROUP,
    libc::CLONE_NEWIPC,
    libc::CLONE_NEWNET,
    libc::CLONE_NEWNS,
    libc::CLONE_NEWPID,
    libc::CLONE_NEWUSER,
    libc::CLONE_NEWUTS,
];

/// Installs the filter for this process and its descendants. Call this after setting up the container, which needs some
/// of the blocked system calls, but before dropping `CAP_SYS_ADMIN`.
pub(crate) fn confine(caps: Caps) -> Result<(), Error> {
    // `seccompiler::apply_filter` would also set `no_new_privs`, which disables setuid programs such as `sudo`.
    for mut filter in filters(caps)? {
        let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr().cast() };
        // SAFETY: `program` points to `len` instructions in the kernel's layout, and both outlive the call.
        if unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, 0, &raw const program) } != 0 {
            return Err(Error::Seccomp(std::io::Error::last_os_error()));
        }
    }
    Ok(())
}

fn filters(caps: Caps) -> Result<Vec<BpfProgram>, Error> {
    // A system call with no rules is refused whatever its arguments are.
    let always = |call: &c_long| (*call, Vec::new());
    let mut refused: BTreeMap<c_long, Vec<SeccompRule>> = ALWAYS_BLOCKED.iter().map(always).collect();
    for (_, calls) in BLOCKED_WITHOUT_CAP.iter().filter(|(capability, _)| !caps.has(capability)) {
        refused.extend(calls.iter().map(always));
    }

    let mut filters = Vec::new();
    if !caps.has("SYS_ADMIN") {
        let rules = NAMESPACES.into_iter().map(first_argument_has).collect::<Result<_, _>>()?;
        refused.insert(libc::SYS_clone, rules);
        // `clone3` passes its flags in memory, which seccomp can't inspect. Make it fail with `ENOSYS`, so that C
        // libraries fall back to `clone`.
        filters.push(program(BTreeMap::from([(libc::SYS_clone3, Vec::new())]), libc::ENOSYS)?);
    }
    filters.push(program(refused, libc::EPERM)?);
    Ok(filters)
}

/// Returns a rule that matches if `flag` is set in a system call's first argument.
fn first_argument_has(flag: i32) -> Result<SeccompRule, Error> {
    let flag = u64::from(flag.cast_unsigned());
    let is_set = SeccompCondition::new(0, SeccompCmpArgLen::Qword, SeccompCmpOp::MaskedEq(flag), flag)?;
    Ok(SeccompRule::new(vec![is_set])?)
}

fn program(refused: BTreeMap<c_long, Vec<SeccompRule>>, errno: i32) -> Result<BpfProgram, Error> {
    let arch = std::env::consts::ARCH.try_into()?;
    let deny = SeccompAction::Errno(errno.cast_unsigned());
    Ok(SeccompFilter::new(refused, SeccompAction::Allow, deny, arch)?.try_into()?)
}
