//! `docker stack services`

use crate::command::{Arity, Command};
use crate::commands::{ListFlags, service};
use crate::context::Context;
use crate::error::Result;

pub fn command() -> Command {
    Command::new("services", "[OPTIONS] STACK", "List the services of a stack", Arity::Exactly(1), run)
}

async fn run(context: &Context, flags: ListFlags, args: Vec<String>) -> Result {
    let wanted = super::stack_filters(&args[0], flags.filter.clone())?;
    let services = service::ls::find(context, wanted, flags.quiet).await?;
    if services.is_empty() {
        context.warn(format_args!("Nothing found in stack: {}", args[0]));
        return Ok(());
    }
    service::ls::print(context, &services, &flags)
}
