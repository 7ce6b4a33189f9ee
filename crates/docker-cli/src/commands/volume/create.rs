//! `docker volume create`. Cluster volumes aren't supported, so their flags are omitted.

use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::flags::{Label, Map};
use crate::spec::json::{set, text};
use serde_json::json;

crate::flags! { struct Flags;
    driver ('d'): String = "local", "Volume driver";
    label: Label, "Label of the volume";
    name: String;
    opt ('o'): Map = "map[]", "Option for the driver";
}

pub(super) fn command() -> Command {
    Command::new("create", "[OPTIONS] [VOLUME]", "Create a volume", Arity::AtMost(1), run)
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    if !flags.name.is_empty() && !args.is_empty() {
        return Err(CliError::new(
            "conflicting options: cannot specify a volume-name through both --name and as a positional arg",
        ));
    }
    let name = args.first().unwrap_or(&flags.name);

    let mut request = json!({ "Driver": flags.driver });
    set(&mut request, "DriverOpts", json!(flags.opt));
    set(&mut request, "Labels", json!(flags.label));
    set(&mut request, "Name", json!(name));
    let answer = context.client.post("/volumes/create", "", Some(request)).await?;
    context.line(text(&answer, "Name"));
    Ok(())
}
