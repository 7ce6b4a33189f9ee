//! `docker run`

use super::create::{create, request, with_help};
use super::session::{Exit, attach, exit_code, send_wait_request};
use crate::client::path;
use crate::command::{Arity, Command};
use crate::context::{AttachOptions, Context};
use crate::error::{CliError, EXIT_USAGE, Result};
use crate::spec::container_flags::ContainerFlags;
use crate::spec::json::object_mut;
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
    if detach && container.attach != [false; 3] {
        return Err(CliError::new("conflicting options: cannot specify both --attach and --detach"));
    }
    if detach {
        wanted.attach = [false; 3];
        for key in ["AttachStdin", "AttachStdout", "AttachStderr", "StdinOnce"] {
            object_mut(&mut wanted.body).insert(key.into(), json!(false));
        }
    } else if wanted.attach[0] && tty && !context.host().stdin_is_terminal() {
        return Err(CliError::new("the input device is not a TTY"));
    }
    let [stdin, stdout, stderr] = wanted.attach;
    if tty && let Some((rows, columns)) = context.host().terminal_size() {
        let host = crate::spec::json::child(&mut wanted.body, "HostConfig");
        object_mut(host).insert("ConsoleSize".into(), json!([rows, columns]));
    }
    let id = create(context, &container, &args[0], wanted).await.map_err(run_error)?;
    let attached = stdin || stdout || stderr;
    if !attached {
        // Docker prints the container ID before it waits for the container to start.
        context.line(&id);
        return start(context, &id).await;
    }
    let query =
        AttachContainer { stream: true, stdin, stdout, stderr, detach_keys: detach_keys.clone(), ..Default::default() };
    let forward_signals = sig_proxy && !tty;
    let conversation = attach(context, &id, &query, forward_signals).await?;
    let condition = if container.rm { "removed" } else { "next-exit" };
    let mut exit = Exit::new(context, &id, condition);
    send_wait_request(context, &mut exit).await;
    start(context, &id).await?;
    let options = AttachOptions {
        stdin,
        tty,
        detach_keys,
        resize: tty.then(|| path("/containers", &id, "/resize")),
        signals: forward_signals.then(|| path("/containers", &id, "/kill")),
    };
    let detached = conversation.run(&context.client, options).await?;
    if detached {
        return Ok(());
    }
    exit_code(exit.code().await?)
}

async fn start(context: &Context, id: &str) -> Result {
    let started = context.client.post(&path("/containers", id, "/start"), "", None).await;
    started.map(drop).map_err(|error| run_error(error.into()))
}

/// Sets the exit code for a failed run: 127 if the command wasn't found, 126 if it isn't executable, otherwise 125.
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
