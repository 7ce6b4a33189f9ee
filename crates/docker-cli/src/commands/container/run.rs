//! `docker run`

use super::create::{create, request, with_help};
use super::session::{Exit, attach, attach_options, check_terminal, exit_code, send_wait_request};
use crate::client::path;
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, EXIT_USAGE, Result};
use crate::spec::container_flags::ContainerFlags;
use crate::spec::json::{child, object_mut};
use crate::spec::run::ContainerRequest;
use docker_api::query::AttachContainer;
use serde_json::json;

crate::flags! { struct Flags;
    ..container: ContainerFlags;
    detach ('d'): bool, "Run in the background and print the container ID";
    detach_keys: String, "Key sequence for detaching from the container";
    sig_proxy: bool = "true", "Forward signals to the container";
}

/// Returns the `docker run` command.
pub fn command() -> Command {
    Command::new("run", "[OPTIONS] IMAGE [COMMAND] [ARG...]", "Create and start a container", Arity::AtLeast(1), run)
        .flags_first()
        .also(&["docker container run", "docker run"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let Flags { container, detach, detach_keys, sig_proxy } = flags;
    let mut wanted = request(context, &container, &args, "run")?;
    let tty = container.tty;
    if detach {
        detach_streams(&container, &mut wanted)?;
    }
    let [stdin, stdout, stderr] = wanted.attach;
    check_terminal(context, stdin, tty)?;
    if tty && let Some((rows, columns)) = context.host().terminal_size() {
        let host = child(&mut wanted.body, "HostConfig");
        object_mut(host).insert("ConsoleSize".into(), json!([rows, columns]));
    }

    let id = create(context, &container, &args[0], wanted).await.map_err(run_error)?;
    let attached = stdin || stdout || stderr;
    if !attached {
        // Docker prints the container ID before it waits for the container to start.
        context.line(&id);
        return start(context, &id).await;
    }

    // Attach and start waiting first, so that neither the first output nor a quick exit is missed.
    let query = AttachContainer { stream: true, stdin, stdout, stderr, detach_keys, ..Default::default() };
    let forward_signals = sig_proxy && !tty;
    let conversation = attach(context, &id, &query, forward_signals).await?;
    let condition = if container.rm { "removed" } else { "next-exit" };
    let mut exit = Exit::new(context, &id, condition);
    send_wait_request(context, &mut exit).await;
    start(context, &id).await?;

    let options = attach_options(&id, query, tty, forward_signals);
    let detached = conversation.run(&context.client, options).await?;
    if detached {
        return Ok(());
    }
    exit_code(exit.code().await?)
}

/// Changes the request so that no stream is attached.
fn detach_streams(flags: &ContainerFlags, wanted: &mut ContainerRequest) -> Result {
    if flags.attach != [false; 3] {
        return Err(CliError::new("conflicting options: cannot specify both --attach and --detach"));
    }
    wanted.attach = [false; 3];
    for key in ["AttachStdin", "AttachStdout", "AttachStderr", "StdinOnce"] {
        object_mut(&mut wanted.body).insert(key.into(), json!(false));
    }
    Ok(())
}

async fn start(context: &Context, id: &str) -> Result {
    let started = context.client.post(&path("/containers", id, "/start"), "", None).await;
    started.map(drop).map_err(|error| run_error(error.into()))
}

/// Sets the exit code for a failed run: 127 if the command wasn't found, 126 if it isn't executable, otherwise 125.
///
/// The Docker CLI derives the code from the text of any error, so scripts see the same codes only if this does too.
fn run_error(error: CliError) -> CliError {
    let has = |texts: &[&str]| texts.iter().any(|text| error.message.contains(text));
    let code = if has(&["executable file not found", "no such file or directory"]) && !has(&["No such image"]) {
        127
    } else if has(&["permission denied", "is a directory"]) {
        126
    } else {
        EXIT_USAGE
    };
    with_help(error, "run", code)
}
