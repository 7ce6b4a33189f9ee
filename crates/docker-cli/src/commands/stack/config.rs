//! `docker stack config`

use crate::command::{Arity, Command};
use crate::compose::{LoadError, show};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::flags::Commas;

crate::flags! { struct Flags;
    compose_file ('c'): Commas, super::COMPOSE_FILE_HELP;
    skip_interpolation: bool, "Do not interpolate variables";
}

pub fn command() -> Command {
    Command::new("config", "[OPTIONS]", "Print the merged Compose configuration", Arity::None, run)
}

async fn run(context: &Context, flags: Flags, _: Vec<String>) -> Result {
    let file =
        super::files(context, &flags.compose_file, flags.skip_interpolation).await?.map_err(|error| match error {
            LoadError::Said(text) => CliError::new(text),
            LoadError::Forbidden(_) => CliError::new("Configuration contains forbidden properties"),
        })?;
    context.print(&show(&file)?);
    Ok(())
}
