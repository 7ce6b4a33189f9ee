//! `docker swarm update`

use super::{Settings, external_cas, print_unlock_key};
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::Result;
use crate::spec::json::{int, text, truth};
use docker_api::query::{QueryParams, UpdateSwarm};

pub fn command() -> Command {
    Command::new("update", "[OPTIONS]", "Change settings of the swarm", Arity::None, run)
}

async fn run(context: &Context, settings: Settings, _: Vec<String>) -> Result {
    if settings == Settings::default() {
        // Like Docker, show the help page if no flag is given.
        let root = crate::commands::root();
        let args = ["swarm", "update", "--help"].map(str::to_owned);
        if let Ok(crate::command::Action::Print(page)) = crate::command::resolve(&root, &args) {
            context.print(&page);
        }
        return Ok(());
    }

    let authorities = external_cas(context, &settings.external_ca, command)?;
    let mut swarm = context.client.get("/swarm").await?;
    let locked_before = truth(&swarm, "Spec.EncryptionConfig.AutoLockManagers");
    settings.apply(authorities, &mut swarm["Spec"]);
    let query = UpdateSwarm { version: Some(int(&swarm, "Version.Index") as u64), ..Default::default() };
    context.client.post("/swarm/update", &query.to_query(), Some(swarm["Spec"].clone())).await?;
    context.line("Swarm updated.");

    if truth(&swarm, "Spec.EncryptionConfig.AutoLockManagers") && !locked_before {
        let key = context.client.get("/swarm/unlockkey").await?;
        print_unlock_key(context, text(&key, "UnlockKey"));
    }
    Ok(())
}
