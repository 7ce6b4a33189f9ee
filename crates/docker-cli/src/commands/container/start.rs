//! `docker start`

use super::get;
use super::session::{Exit, attach, attach_options, check_terminal, exit_code, output_query, send_wait_request};
use crate::client::path;
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::spec::json::{text, truth};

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
        return start_detached(context, &args).await;
    }
    let [name] = args.as_slice() else {
        return Err(CliError::new("you cannot start and attach multiple containers at once"));
    };
    start_attached(context, flags, name).await
}

async fn start_detached(context: &Context, names: &[String]) -> Result {
    let mut failed = Vec::new();
    for name in names {
        match context.client.post(&path("/containers", name, "/start"), "", None).await {
            Ok(_) => context.line(name),
            Err(error) => {
                context.warn(error);
                failed.push(name.as_str());
            }
        }
    }

    if !failed.is_empty() {
        return Err(CliError::new(format!("Error: failed to start containers: {}", failed.join(", "))));
    }
    Ok(())
}

async fn start_attached(context: &Context, flags: Flags, name: &str) -> Result {
    let container = get(context, name).await?;
    let id = text(&container, "Id");
    let tty = truth(&container, "Config.Tty");
    let stdin = flags.interactive && truth(&container, "Config.OpenStdin");
    check_terminal(context, stdin, tty)?;

    // Attach and start waiting first, so that neither the first output nor a quick exit is missed.
    let query = output_query(stdin, flags.detach_keys);
    let forward_signals = !tty;
    let conversation = attach(context, id, &query, forward_signals).await?;
    let condition = if truth(&container, "HostConfig.AutoRemove") { "removed" } else { "next-exit" };
    let mut exit = Exit::new(context, id, condition);
    send_wait_request(context, &mut exit).await;
    context.client.post(&path("/containers", id, "/start"), "", None).await?;

    let detached = conversation.run(&context.client, attach_options(id, query, tty, forward_signals)).await?;
    if detached {
        return Ok(());
    }
    exit_code(exit.code().await?)
}
