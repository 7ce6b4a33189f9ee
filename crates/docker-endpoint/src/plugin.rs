//! Finds the plugins of Docker's CLI, such as Compose.

use std::env;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The directory in which a lab's nodes see the machine's plugins.
pub const NODE_PLUGINS: &str = "/swarmlab/cli-plugins";

/// The directories that packages install plugins in, in the order in which Docker's CLI searches them.
const SYSTEM_PLUGINS: [&str; 4] = [
    "/usr/local/lib/docker/cli-plugins",
    "/usr/local/libexec/docker/cli-plugins",
    "/usr/lib/docker/cli-plugins",
    "/usr/libexec/docker/cli-plugins",
];

/// Finds a program such as `docker-compose` among the user's plugins, among the system's, or on the `PATH`.
pub fn find_plugin(program: &str) -> Option<PathBuf> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let settings = variable("DOCKER_CONFIG").or_else(|| Some(variable("HOME")?.join(".docker")));

    let mut directories = Vec::from_iter(settings.map(|settings| settings.join("cli-plugins")));
    directories.push(NODE_PLUGINS.into());
    directories.extend(SYSTEM_PLUGINS.map(PathBuf::from));
    directories.extend(env::split_paths(&env::var_os("PATH").unwrap_or_default()).filter(|dir| dir.is_absolute()));

    directories.iter().map(|directory| directory.join(program)).find(|path| is_another_program(path))
}

/// In a node, `docker-compose` is a link to this program.
fn is_another_program(path: &Path) -> bool {
    let is_executable = path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0);
    is_executable && path.canonicalize().ok() != env::current_exe().ok()
}
