//! `docker swarm join`

use super::Membership;
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::Result;
use crate::spec::json::truth;
use serde_json::json;

crate::flags! { struct Flags;
    ..membership: Membership;
    token: String, "Join token, which determines the swarm and the role";
}

pub fn command() -> Command {
    Command::new("join", "[OPTIONS] HOST:PORT", "Join a swarm as a worker or manager", Arity::Exactly(1), run)
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let request = json!({
        "ListenAddr": flags.membership.listen_addr,
        "AdvertiseAddr": flags.membership.advertise_addr,
        "DataPathAddr": flags.membership.data_path_addr,
        "RemoteAddrs": [args[0]],
        "JoinToken": flags.token,
        "Availability": flags.membership.availability()?,
    });
    context.client.post("/swarm/join", "", Some(request)).await?;
    let info = context.client.get("/info").await?;
    let role = if truth(&info, "Swarm.ControlAvailable") { "manager" } else { "worker" };
    context.line(format_args!("This node joined a swarm as a {role}."));
    Ok(())
}
