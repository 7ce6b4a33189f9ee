//! `docker logs`

use super::get;
use crate::client::{Body, path};
use crate::command::{Arity, Command};
use crate::commands::service::logs_copy;
use crate::context::Context;
use crate::error::Result;
use crate::spec::json::{text, truth};
use docker_api::query::{Logs, QueryParams};

crate::flags! { struct Flags;
    details: bool, "Show the attributes of each message";
    follow ('f'): bool, "Keep streaming new messages";
    since: String, "Show messages after a timestamp or relative time (such as 42m)";
    tail ('n'): String = "all", "Number of recent messages to show";
    timestamps ('t'): bool, "Show timestamps";
    until: String, "Show messages before a timestamp or relative time (such as 42m)";
}

pub fn command() -> Command {
    Command::new("logs", "[OPTIONS] CONTAINER", "Show the logs of a container", Arity::Exactly(1), run)
        .also(&["docker container logs", "docker logs"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let container = get(context, &args[0]).await?;
    let query = Logs {
        stdout: true,
        stderr: true,
        since: logs_copy::since(context, &flags.since, "since")?,
        until: logs_copy::since(context, &flags.until, "until")?,
        timestamps: flags.timestamps,
        follow: flags.follow,
        tail: flags.tail,
        details: flags.details,
    };
    let target = path("/containers", text(&container, "Id"), "/logs");
    let response = context.client.send("GET", &target, &query.to_query(), Body::Empty).await?;
    logs_copy::copy(context, response, truth(&container, "Config.Tty")).await
}
