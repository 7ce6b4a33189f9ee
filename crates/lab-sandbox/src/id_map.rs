//! Writes the user and group ID maps of new user namespaces.

use std::fs;

use nix::unistd::{Gid, Pid, Uid};

use crate::{SandboxError, io_error};

/// Writes `text` to `/proc/CHILD/FILE`.
pub fn write_map(child: Pid, file: &str, text: &str) -> Result<(), SandboxError> {
    let path = format!("/proc/{child}/{file}");
    fs::write(&path, text).map_err(io_error(format!("write {path}")))
}

/// Maps the calling user to the root user in the child's user namespace. Also maps a range of subordinate IDs if
/// `newuidmap` and `/etc/subuid` provide one. Containers with non-root users need that range.
pub fn map_caller(child: Pid) -> Result<(), SandboxError> {
    let uid = nix::unistd::geteuid();
    let gid = nix::unistd::getegid();
    if map_ranges(child, uid, gid).is_some() {
        return Ok(());
    }
    write_map(child, "setgroups", "deny")?;
    write_map(child, "uid_map", &format!("0 {uid} 1\n"))?;
    write_map(child, "gid_map", &format!("0 {gid} 1\n"))
}

/// Writes an identity mapping of this namespace's IDs for the child's new user namespace.
pub fn map_identity(child: Pid) -> Result<(), SandboxError> {
    for file in ["uid_map", "gid_map"] {
        let current_map = fs::read_to_string(format!("/proc/self/{file}")).map_err(io_error(format!("read {file}")))?;
        let mut identity = String::new();
        for line in current_map.lines() {
            if let [inside, _outside, count, ..] = line.split_whitespace().collect::<Vec<_>>()[..] {
                identity.push_str(&format!("{inside} {inside} {count}\n"));
            }
        }
        write_map(child, file, &identity)?;
    }
    Ok(())
}

fn map_ranges(child: Pid, uid: Uid, gid: Gid) -> Option<()> {
    // A static build can't look up accounts in a directory such as LDAP. Their ranges can still be listed by user ID.
    let user = nix::unistd::User::from_uid(uid).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name);
    let (uid_start, uid_count) = sub_range("/etc/subuid", &user, uid.as_raw())?;
    let (gid_start, gid_count) = sub_range("/etc/subgid", &user, uid.as_raw())?;

    // Map the groups first: if that fails, nothing is mapped yet and the single-ID fallback still works.
    let is_mapped = run_mapper("newgidmap", child, gid.as_raw(), gid_start, gid_count)
        && run_mapper("newuidmap", child, uid.as_raw(), uid_start, uid_count);
    is_mapped.then_some(())
}

/// Has `program` map ID 0 to `own_id`, and the next `count` IDs to the range at `start`. Returns whether it succeeded.
fn run_mapper(program: &str, child: Pid, own_id: u32, start: u32, count: u32) -> bool {
    std::process::Command::new(program)
        .args([child.to_string(), "0".into(), own_id.to_string(), "1".into()])
        .args(["1".to_owned(), start.to_string(), count.to_string()])
        .env("PATH", "/run/wrappers/bin:/usr/local/bin:/usr/bin:/bin:/usr/local/sbin:/usr/sbin:/sbin")
        .stdin(std::process::Stdio::null())
        .stderr(std::process::Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

/// Returns the user's first range in `/etc/subuid` or `/etc/subgid`, capped at the 65536 IDs that images use.
fn sub_range(file: &str, user: &str, uid: u32) -> Option<(u32, u32)> {
    let text = fs::read_to_string(file).ok()?;
    text.lines().find_map(|line| {
        let [name, start, count, ..] = line.trim().split(':').collect::<Vec<_>>()[..] else { return None };
        if name != user && name != uid.to_string() {
            return None;
        }
        let count: u32 = count.parse().ok()?;
        (count > 0).then_some((start.parse().ok()?, count.min(65536)))
    })
}
