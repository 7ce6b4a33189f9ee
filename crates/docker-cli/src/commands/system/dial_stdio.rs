//! `docker system dial-stdio`: an internal command that remote clients run over SSH to reach the local engine.

use crate::command::Command;
use crate::context::Context;
use crate::error::Result;

/// Returns the hidden `dial-stdio` command.
pub(super) fn command() -> Command {
    Command::hidden("dial-stdio", run)
}

async fn run(context: &Context, _: Vec<String>) -> Result {
    Ok(context.host().relay().await?)
}
