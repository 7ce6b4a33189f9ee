//! `docker service rollback`

use super::{get, put, wait};
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::Result;
use docker_api::query::UpdateService;

crate::flags! { struct Flags;
    detach ('d'): bool, "Do not wait for the service to converge";
    quiet ('q'): bool, "Do not show progress";
}

pub fn command() -> Command {
    Command::new("rollback", "[OPTIONS] SERVICE", "Roll a service back to its previous spec", Arity::Exactly(1), run)
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let name = args[0].as_str();
    let service = get(context, name).await?;
    let query = UpdateService { rollback: "previous".into(), ..Default::default() };
    for warning in put(context, &service, query, Vec::new()).await? {
        context.warn(warning);
    }
    context.line(name);
    if flags.detach {
        return Ok(());
    }
    wait::converged(context, name, flags.quiet).await
}
