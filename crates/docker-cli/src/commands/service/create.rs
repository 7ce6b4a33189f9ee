//! `docker service create`

use super::{registry, wait};
use crate::command::{Arity, Command};
use crate::commands::resolve;
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::spec::create::{Resolved, build_service_spec, check_flags};
use crate::spec::json::{strings, text};
use crate::spec::service_flags::NewServiceFlags;

pub(super) fn command() -> Command {
    Command::new("create", "[OPTIONS] IMAGE [COMMAND] [ARG...]", "Create a service", Arity::AtLeast(1), run)
        .flags_first()
}

crate::flags! { struct Flags;
    ..flags: NewServiceFlags;
    ..swap: super::swap::SwapFlags;
}

async fn run(context: &Context, Flags { flags, swap }: Flags, args: Vec<String>) -> Result {
    let env = resolve::environment(context.host(), &flags.env_file, &flags.env)?;
    check_flags(&flags).map_err(CliError::from_error)?;

    let resolved = Resolved {
        env,
        networks: resolve::networks(&context.client, &flags.network).await?,
        secrets: resolve::files(&context.client, &flags.secret, "secret").await?,
        configs: resolve::files(&context.client, &flags.config, "config").await?,
    };
    let mut spec = build_service_spec(&flags, &args, resolved).map_err(CliError::from_error)?;
    swap.apply(context, &mut spec).await?;

    let login = registry::login(context, &args[0], flags.shared.with_registry_auth);
    let pin_warning = match flags.shared.no_resolve_image {
        Some(true) => None,
        _ => registry::pin(context, &mut spec, &login).await,
    };

    let answer = context.client.post_with(login, "/services/create", "", spec).await?;
    for warning in strings(&answer, "Warnings").into_iter().chain(pin_warning) {
        context.warn(warning);
    }
    let id = text(&answer, "ID");
    context.line(id);

    if flags.shared.detach {
        return Ok(());
    }
    wait::converged(context, id, flags.shared.quiet).await
}
