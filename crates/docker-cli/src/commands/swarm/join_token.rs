//! `docker swarm join-token`

use super::{Role, print_join_command};
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::spec::json::{int, text};
use docker_api::query::{QueryParams, UpdateSwarm};

crate::flags! { struct Flags;
    quiet ('q'): bool, "Show the token only";
    rotate: bool, "Replace the token and invalidate the old one";
}

pub fn command() -> Command {
    Command::new("join-token", "[OPTIONS] (worker|manager)", "Show or rotate the join tokens", Arity::Exactly(1), run)
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let role = match args[0].as_str() {
        "worker" => Role::Worker,
        "manager" => Role::Manager,
        other => return Err(CliError::new(format!("unknown role {other}"))),
    };

    let quiet = flags.quiet;
    if flags.rotate {
        let swarm = context.client.get("/swarm").await?;
        let query = UpdateSwarm {
            version: Some(int(&swarm, "Version.Index") as u64),
            rotate_worker_token: role == Role::Worker,
            rotate_manager_token: role == Role::Manager,
            ..Default::default()
        };
        context.client.post("/swarm/update", &query.to_query(), Some(swarm["Spec"].clone())).await?;
        if !quiet {
            context.print(&format!("Successfully rotated {} join token.\n\n", role.name()));
        }
    }

    let swarm = context.client.get("/swarm").await?;
    if quiet {
        context.line(role.join_token(&swarm));
        return Ok(());
    }
    let info = context.client.get("/info").await?;
    print_join_command(context, text(&info, "Swarm.NodeID"), role).await
}
