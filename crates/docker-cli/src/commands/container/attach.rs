//! `docker attach`

use super::get;
use super::session::{Exit, attach, attach_options, check_terminal, exit_code, output_query, send_wait_request};
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::spec::json::{text, truth};

crate::flags! { struct Flags;
    detach_keys: String, "Key sequence for detaching from the container";
    no_stdin: bool, "Do not send standard input";
    sig_proxy: bool = "true", "Forward signals to the container";
}

pub fn command() -> Command {
    Command::new(
        "attach",
        "[OPTIONS] CONTAINER",
        "Attach to a running container's input and output",
        Arity::Exactly(1),
        run,
    )
    .also(&["docker container attach", "docker attach"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let container = get(context, &args[0]).await?;
    if !truth(&container, "State.Running") {
        return Err(CliError::new("You cannot attach to a stopped container, start it first"));
    }
    if truth(&container, "State.Paused") {
        return Err(CliError::new("You cannot attach to a paused container, unpause it first"));
    }
    if truth(&container, "State.Restarting") {
        return Err(CliError::new("You cannot attach to a restarting container, wait until it is running"));
    }

    let tty = truth(&container, "Config.Tty");
    let stdin = !flags.no_stdin && truth(&container, "Config.OpenStdin");
    check_terminal(context, stdin, tty)?;

    let id = text(&container, "Id");
    let mut exit = Exit::new(context, id, "");
    send_wait_request(context, &mut exit).await;

    let query = output_query(stdin, flags.detach_keys);
    let forward_signals = flags.sig_proxy && !tty;
    let conversation = attach(context, id, &query, forward_signals).await?;
    let detached = conversation.run(&context.client, attach_options(id, query, tty, forward_signals)).await?;
    if detached {
        return Err(CliError::new("read escape sequence"));
    }
    exit_code(exit.code().await?)
}
