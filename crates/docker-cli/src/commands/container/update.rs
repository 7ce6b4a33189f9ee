//! `docker update`

use crate::client::path;
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::spec::container_flags::LimitFlags;
use crate::spec::json::strings;
use crate::spec::run::build_limits;
use std::cell::RefCell;

pub fn command() -> Command {
    let usage = "[OPTIONS] CONTAINER [CONTAINER...]";
    Command::new("update", usage, "Change limits and restart policy of containers", Arity::AtLeast(1), run)
        .also(&["docker container update", "docker update"])
}

async fn run(context: &Context, flags: LimitFlags, args: Vec<String>) -> Result {
    if flags == LimitFlags::default() {
        return Err(CliError::new("you must provide one or more flags when using this command"));
    }

    let body = build_limits(&flags).map_err(CliError::from_error)?;
    let warnings = RefCell::new(Vec::new());
    let update = async |name: &str| {
        let answer = context.client.post(&path("/containers", name, "/update"), "", Some(body.clone())).await?;
        warnings.borrow_mut().extend(strings(&answer, "Warnings"));
        Ok(name.to_owned())
    };
    let done = context.each(&args, update).await;

    for warning in warnings.take() {
        context.line(warning);
    }
    done
}
