//! `docker compose`, which runs the machine's Docker Compose.

use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::command::Global;
use crate::error::CliError;

/// Set for Compose. On some machines `docker-compose` is a script that runs `docker compose`, which would loop forever.
const STARTED: &str = "SWARMLAB_IN_COMPOSE";

const MISSING: &str = "docker: unknown command: docker compose\n\n\
    Docker Compose isn't installed. Install it on your own machine, and start the lab again. The package is \
    docker-compose on Debian, Fedora and Arch, docker-compose-v2 on Ubuntu, and docker-compose-plugin in Docker's \
    repositories.\n\
    Without it, build images with `docker build`, and run a Compose file with `docker stack deploy -c FILE NAME`.";

/// Replaces this process with Compose, and returns only if that fails. `args` are the words after `compose`.
pub(super) fn exec(global: &Global, args: &[String]) -> CliError {
    let found = docker_endpoint::find_plugin("docker-compose").filter(|_| std::env::var_os(STARTED).is_none());
    let Some(program) = found else { return CliError::new(MISSING) };

    // Every version of Compose can run as a standalone program, including those that aren't plugins.
    let mut command = Command::new(&program);
    command.args(connection_flags(global)).args(args).env(STARTED, "1");

    // Like `docker build`, use the classic builder.
    command.env("DOCKER_BUILDKIT", "0");
    if !global.config.is_empty() {
        command.env("DOCKER_CONFIG", &global.config);
    }

    let error = command.exec();
    CliError::new(format!("cannot run {}: {error}; reinstall Docker Compose", program.display()))
}

/// Returns the global flags that select an engine, in the long form that a standalone Compose accepts.
fn connection_flags(global: &Global) -> Vec<&str> {
    let mut values = vec![
        ["--context", global.context.as_str()],
        ["--tlscacert", global.tlscacert.as_str()],
        ["--tlscert", global.tlscert.as_str()],
        ["--tlskey", global.tlskey.as_str()],
    ];
    values.extend(global.host.iter().map(|host| ["--host", host.as_str()]));

    let mut flags: Vec<&str> = values.into_iter().filter(|[_, value]| !value.is_empty()).flatten().collect();
    flags.extend(global.tls.then_some("--tls"));
    flags.extend(global.tlsverify.then_some("--tlsverify"));
    flags
}
