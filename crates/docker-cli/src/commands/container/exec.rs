//! `docker exec`

use super::get;
use super::session::{check_terminal, exit_code};
use crate::client::{Body, path};
use crate::command::{Arity, Command};
use crate::commands::resolve;
use crate::context::{AttachOptions, Context};
use crate::error::{CliError, Result};
use crate::flags::{List, Variable};
use crate::spec::json::{int, text};
use serde_json::json;

crate::flags! { struct Flags;
    detach ('d'): bool, "Do not wait for the command";
    detach_keys: String, "Key sequence for detaching from the command";
    env ('e'): Variable, "Set an environment variable";
    env_file: List, "Read environment variables from a file";
    interactive ('i'): bool, "Keep standard input open";
    privileged: bool, "Run the command with extended privileges";
    tty ('t'): bool, "Give the command a terminal";
    user ('u'): String, "User of the command, NAME|UID[:GROUP|GID]";
    workdir ('w'): String, "Working directory";
}

/// Returns the `docker exec` command.
pub fn command() -> Command {
    Command::new(
        "exec",
        "[OPTIONS] CONTAINER COMMAND [ARG...]",
        "Run a command in a running container",
        Arity::AtLeast(2),
        run,
    )
    .flags_first()
    .also(&["docker container exec", "docker exec"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let env = resolve::environment(context.host(), &flags.env_file, &flags.env)?;
    // Look up the container first, so that a mistyped name produces a "No such container" error.
    get(context, &args[0]).await?;
    let Flags { tty, interactive: stdin, detach, .. } = flags;
    check_terminal(context, stdin && !detach, tty)?;

    let keys = &flags.detach_keys;
    let mut config = json!({
        "User": flags.user,
        "Privileged": flags.privileged,
        "Tty": tty,
        "AttachStdin": stdin && !detach,
        "AttachStdout": !detach,
        "AttachStderr": !detach,
        "DetachKeys": keys,
        "Env": env,
        "WorkingDir": flags.workdir,
        "Cmd": args[1..],
    });
    if tty && let Some((rows, columns)) = context.host().terminal_size() {
        config["ConsoleSize"] = json!([rows, columns]);
    }

    let client = &context.client;
    let answer = client.post(&path("/containers", &args[0], "/exec"), "", Some(config)).await?;
    let id = text(&answer, "Id");
    if id.is_empty() {
        return Err(CliError::new("exec ID empty"));
    }

    let start = path("/exec", id, "/start");
    if detach {
        client.post(&start, "", Some(json!({ "Detach": true, "Tty": tty }))).await?;
        return Ok(());
    }

    let conversation = client.converse(&start, "", Body::Json(json!({ "Detach": false, "Tty": tty }))).await?;
    let options = AttachOptions {
        stdin,
        tty,
        detach_keys: keys.to_owned(),
        resize: tty.then(|| path("/exec", id, "/resize")),
        signals: None,
    };
    let detached = conversation.run(client, options).await?;
    if detached {
        return Err(CliError::new("read escape sequence"));
    }

    let result = client.get(&path("/exec", id, "/json")).await?;
    exit_code(int(&result, "ExitCode"))
}
