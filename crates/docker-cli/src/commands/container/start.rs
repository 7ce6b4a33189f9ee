//! `docker start`

use super::get;
use super::session::{Exit, attach, exit_code, send_wait_request};
use crate::client::path;
use crate::command::{Arity, Command};
use crate::context::{AttachOptions, Context};
use crate::error::{CliError, Result};
use crate::spec::json::{text, truth};
use docker_api::query::AttachContainer;

crate::flags! { struct Flags;
    attach ('a'): bool, "Attach to the container's output";
    detach_keys: String, "Key sequence for detaching from the container";
    interactive ('i'): bool, "Send standard input";
}

pub fn command() -> Command {
    Command::new("start", "[OPTIONS] CONTAINER [CONTAINER...]", "Start containers", Arity::AtLeast(1), run)
        .also(&["docker container start", "docker start"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    if !flags.attach && !flags.interactive {
        let mut failed = Vec::new();
        for name in &args {
            match context.client.post(&path("/containers", name, "/start"), "", None).await {
                Ok(_) => context.line(name),
                Err(error) => {
                    context.warn(error);
                    failed.push(name.as_str());
                }
            }
        }
        return match failed.is_empty() {
            true => Ok(()),
            false => Err(CliError::new(format!("Error: failed to start containers: {}", failed.join(", ")))),
        };
    }
    let [name] = args.as_slice() else {
        return Err(CliError::new("you cannot start and attach multiple containers at once"));
    };
    let container = get(context, name).await?;
    let id = text(&container, "Id");
    let tty = truth(&container, "Config.Tty");
    let stdin = flags.interactive && truth(&container, "Config.OpenStdin");
    if stdin && tty && !context.host().stdin_is_terminal() {
        return Err(CliError::new("the input device is not a TTY"));
    }
    let keys = flags.detach_keys;
    let query = AttachContainer {
        stream: true,
        stdin,
        stdout: true,
        stderr: true,
        detach_keys: keys.clone(),
        ..Default::default()
    };
    let forward_signals = !tty;
    let conversation = attach(context, id, &query, forward_signals).await?;
    let condition = if truth(&container, "HostConfig.AutoRemove") { "removed" } else { "next-exit" };
    let mut exit = Exit::new(context, id, condition);
    send_wait_request(context, &mut exit).await;
    context.client.post(&path("/containers", id, "/start"), "", None).await?;
    let options = AttachOptions {
        stdin,
        tty,
        detach_keys: keys,
        resize: tty.then(|| path("/containers", id, "/resize")),
        signals: forward_signals.then(|| path("/containers", id, "/kill")),
    };
    match conversation.run(&context.client, options).await? {
        true => Ok(()),
        false => exit_code(exit.code().await?),
    }
}
