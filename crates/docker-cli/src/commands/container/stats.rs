//! `docker stats`

use crate::client::path;
use crate::command::{Arity, Command};
use crate::commands::FORMAT_HELP;
use crate::context::Context;
use crate::error::{Result, fail_if_any};
use crate::formatter::{list, stats};
use crate::spec::json::text;
use docker_api::query::{ListContainers, StatsContainer};
use futures_util::future::{Either, select};
use std::time::Duration;

crate::flags! { struct Flags;
    all ('a'): bool, "Include stopped containers";
    format: String, FORMAT_HELP;
    no_stream: bool, "Print one sample and exit";
    no_trunc: bool, "Do not truncate the output";
}

pub fn command() -> Command {
    Command::new("stats", "[OPTIONS] [CONTAINER...]", "Show the resource usage of containers", Arity::AtLeast(0), run)
        .also(&["docker container stats", "docker stats"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let once = flags.no_stream;
    loop {
        let page = measure(context, &flags, &args).await?;
        if !once {
            // Clear the screen before each refresh, as Docker does.
            context.print("\x1b[2J\x1b[H");
        }
        context.print(&page);
        if once {
            return Ok(());
        }

        let pause = context.host().sleep(Duration::from_millis(500));
        if let Either::Right(_) = select(pause, context.host().interrupted()).await {
            return Ok(());
        }
    }
}

async fn measure(context: &Context, flags: &Flags, args: &[String]) -> Result<String> {
    let names = if args.is_empty() {
        let query = ListContainers { all: flags.all, ..Default::default() };
        let containers = context.client.list("/containers/json", &query).await?;
        containers.iter().map(|c| text(c, "Id").to_owned()).collect()
    } else {
        args.to_vec()
    };

    let query = StatsContainer { stream: Some(false), one_shot: false };
    let mut rows = Vec::new();
    let mut errors = Vec::new();
    for name in &names {
        match context.client.get_with(&path("/containers", name, "/stats"), &query).await {
            Ok(measured) => rows.push(stats::list_row(&measured, name, !flags.no_trunc)),
            Err(error) => errors.push(error.to_string()),
        }
    }
    fail_if_any(&errors)?;

    Ok(list::render(stats::LIST, &flags.format, false, &rows)?)
}
