//! `docker events`

use crate::client::{Body, JsonLines};
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::Result;
use crate::flags::Filter;
use crate::formatter::{event, inspect};
use docker_api::query::{Events, QueryParams};
use futures_util::future::{Either, select};

crate::flags! { struct Flags;
    filter ('f'): Filter, "Filter the output, KEY=VALUE";
    format: String, "\"json\", or a Go template";
    since: String, "Show events after a timestamp or relative time (such as 42m)";
    until: String, "Show events until a timestamp or relative time (such as 42m)";
}

/// Returns the `docker events` command.
pub fn command() -> Command {
    Command::new("events", "[OPTIONS]", "Stream events from the engine", Arity::None, run)
        .also(&["docker system events", "docker events"])
}

async fn run(context: &Context, flags: Flags, _: Vec<String>) -> Result {
    let format = flags.format.as_str();
    let template = super::parse_format(format)?;

    let query =
        Events { since: time(context, &flags.since)?, until: time(context, &flags.until)?, filters: flags.filter };
    let response = context.client.send("GET", "/events", &query.to_query(), Body::Empty).await?;

    let mut lines = JsonLines::new(response);
    loop {
        let received = match select(lines.read(), context.host().interrupted()).await {
            Either::Left((received, _)) => received?,
            Either::Right(_interrupted) => return Ok(()),
        };
        let Some(event) = received else { return Ok(()) };

        match &template {
            None => context.line(event::line(&event)),
            Some(template) => context.line(template.execute(&event::with_go_names(event, format), inspect::UNTYPED)?),
        }
    }
}

fn time(context: &Context, given: &str) -> Result<String> {
    if given.is_empty() {
        return Ok(String::new());
    }
    let time = docker_api::time::parse_since(given, context.host().now());
    time.map(|time| time.to_param()).map_err(|e| crate::error::CliError::new(e.to_string()))
}
