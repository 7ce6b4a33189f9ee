//! `docker attach`

use super::get;
use super::session::{Exit, attach, exit_code, send_wait_request};
use crate::client::path;
use crate::command::{Arity, Command};
use crate::context::{AttachOptions, Context};
use crate::error::{CliError, Result};
use crate::spec::json::{text, truth};
use docker_api::query::AttachContainer;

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
    if stdin && tty && !context.host().stdin_is_terminal() {
        return Err(CliError::new("the input device is not a TTY"));
    }
    let id = text(&container, "Id");
    let keys = flags.detach_keys;
    let query = AttachContainer {
        stream: true,
        stdin,
        stdout: true,
        stderr: true,
        detach_keys: keys.clone(),
        ..Default::default()
    };
    let mut exit = Exit::new(context, id, "");
    send_wait_request(context, &mut exit).await;
    let forward_signals = flags.sig_proxy && !tty;
    let conversation = attach(context, id, &query, forward_signals).await?;
    let options = AttachOptions {
        stdin,
        tty,
        detach_keys: keys,
        resize: tty.then(|| path("/containers", id, "/resize")),
        signals: forward_signals.then(|| path("/containers", id, "/kill")),
    };
    match conversation.run(&context.client, options).await? {
        true => Err(CliError::new("read escape sequence")),
        false => exit_code(exit.code().await?),
    }
}
