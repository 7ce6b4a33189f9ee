//! Writes a task's secrets and configs to files that are bind-mounted into its container. The files are on a tmpfs and
//! never reach the disk.

use std::borrow::Cow;
use std::fmt::Display;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use container_runtime::config::{self, MountSource};
use container_runtime::hex;
use dockerfile::joined;
use sha2::{Digest, Sha256};
use swarm_manager::task_template::TaskContext;
use swarm_node::runner::{RunnerError, TaskInputs};
use swarm_types::{Driver, FileTarget, Task, TaskId};

use super::refused;

/// Returns the directory for a node's task files, or `None` if there is no writable tmpfs. The name is derived from the
/// state directory, because several nodes may share a machine in tests.
pub(super) fn folder(state_dir: &Path) -> Option<PathBuf> {
    let node = Sha256::digest(state_dir.as_os_str().as_encoded_bytes());
    let dir = ["/run", "/dev/shm"].iter().map(Path::new).find(|dir| in_memory(dir))?;
    Some(dir.join(format!("swarmlab-files-{}", hex(&node[..6]))))
}

fn in_memory(dir: &Path) -> bool {
    let writable = nix::unistd::access(dir, nix::unistd::AccessFlags::W_OK).is_ok();
    writable && nix::sys::statfs::statfs(dir).is_ok_and(|fs| fs.filesystem_type() == nix::sys::statfs::TMPFS_MAGIC)
}

/// Removes a task's files, if it has any.
pub(super) fn remove(folder: Option<&Path>, task: TaskId) {
    if let Some(folder) = folder {
        let _ = std::fs::remove_dir_all(folder.join(task.to_string()));
    }
}

/// Writes a task's secrets and configs, and returns their mounts.
pub(super) fn write(
    task: &Task,
    inputs: &TaskInputs,
    context: &TaskContext,
    folder: Option<&Path>,
) -> Result<Vec<config::Mount>, RunnerError> {
    let wanted = task_files(task, inputs, context)?;
    if wanted.is_empty() {
        return Ok(Vec::new());
    }

    let folder = folder.ok_or_else(|| {
        refused("cannot store secrets and configs in memory: neither /run nor /dev/shm is a writable tmpfs")
    })?;
    let dir = &folder.join(task.id.to_string());
    let failed = |error: std::io::Error| refused(format!("failed to write secrets and configs: {error}"));
    std::fs::create_dir_all(dir).map_err(failed)?;
    std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o700)).map_err(failed)?;

    let mut mounts = Vec::new();
    for (number, TaskFile { path, target, data }) in wanted.into_iter().enumerate() {
        let file = dir.join(number.to_string());
        std::fs::write(&file, data).map_err(failed)?;
        let mode = if target.mode == 0 { 0o444 } else { target.mode & 0o7777 };
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(mode)).map_err(failed)?;
        set_owner(&file, target)?;
        mounts.push(config::Mount { target: path, read_only: true, source: MountSource::Own(file) });
    }
    Ok(mounts)
}

/// A secret or config as the container sees it.
struct TaskFile<'a> {
    path: String,
    target: &'a FileTarget,
    data: Cow<'a, [u8]>,
}

/// Looks up a task's secrets and configs, and expands those that are templates.
fn task_files<'a>(
    task: &'a Task,
    inputs: &'a TaskInputs,
    context: &TaskContext,
) -> Result<Vec<TaskFile<'a>>, RunnerError> {
    let spec = &task.spec.container;
    let expand = |data: &[u8], driver: &Driver| context.content(data, driver, spec, &inputs.secrets, &inputs.configs);
    let mut files = Vec::new();

    for reference in &spec.secrets {
        let Some(secret) = inputs.secrets.iter().find(|secret| secret.id == reference.secret_id) else {
            return Err(refused(format!("secret not found: {}", reference.secret_name)));
        };
        let target = &reference.target;
        let mut data = Cow::Borrowed(&secret.spec.data.0[..]);
        if let Some(driver) = &secret.spec.templating {
            data = expand(&data, driver).map_err(|error| template_error("secret", secret.id, error))?.into();
        }
        files.push(TaskFile { path: joined("/run/secrets", &target.name), target, data });
    }

    for reference in &spec.configs {
        let Some(config) = inputs.configs.iter().find(|config| config.id == reference.config_id) else {
            return Err(refused(format!("config not found: {}", reference.config_name)));
        };
        let Some(target) = &reference.target else { continue };
        let mut data = Cow::Borrowed(&config.spec.data[..]);
        if let Some(driver) = &config.spec.templating {
            data = expand(&data, driver).map_err(|error| template_error("config", config.id, error))?.into();
        }
        files.push(TaskFile { path: joined("/", &target.name), target, data });
    }
    Ok(files)
}

fn template_error(kind: &str, id: impl Display, error: impl Display) -> RunnerError {
    let reason = format!("unable to get {kind} from {kind} store: failed to expand templated {kind} {id}");
    refused(format!("starting container failed: {reason}: {error}"))
}

/// Parses a user or group ID, which is root's if it's empty.
fn parse_owner(text: &str, file_name: &str) -> Result<u32, RunnerError> {
    if text.is_empty() {
        return Ok(0);
    }
    text.parse().map_err(|_| refused(format!("invalid owner {text:?} for {file_name}: expected a numeric ID")))
}

fn set_owner(file: &Path, target: &FileTarget) -> Result<(), RunnerError> {
    let uid = parse_owner(&target.uid, &target.name)?;
    let gid = parse_owner(&target.gid, &target.name)?;
    if (uid, gid) == (0, 0) {
        return Ok(());
    }

    std::os::unix::fs::chown(file, Some(uid), Some(gid)).map_err(|error| {
        refused(format!(
            "failed to chown {} to {uid}:{gid}: {error} (rootless containers have only one user)",
            target.name
        ))
    })
}

#[cfg(test)]
mod tests {
    use dockerfile::joined;

    #[test]
    fn a_secret_target_resolves_parent_components_up_to_the_root() {
        for (name, path) in [
            ("key", "/run/secrets/key"),
            ("a/b", "/run/secrets/a/b"),
            ("../x", "/run/x"),
            ("../../../../x", "/x"),
            ("/etc/../y", "/y"),
        ] {
            assert_eq!(joined("/run/secrets", name), path);
        }
    }
}
