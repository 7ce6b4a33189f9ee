//! The CLI's commands, with one module per object type (such as `service`) and one file per subcommand (such as
//! `create`). Each file declares its flags, builds requests with [`crate::spec`] and prints with [`crate::formatter`].

mod complete;
pub mod container;
pub mod context;
pub mod image;
pub mod inspect;
pub mod login;
pub mod network;
pub mod node;
mod resolve;
mod screen;
pub mod secret;
pub mod service;
mod settings;
pub mod stack;
pub mod swarm;
pub mod system;
mod unsupported;
pub mod volume;

use crate::command::{Command, Global};
use crate::error::{CliError, Result};
use crate::flags::{Filter, Flags};
use docker_api::Filters;

/// Returns the full command tree.
pub fn root() -> Command {
    let mut commands = vec![
        container::run::command().section("Common Commands"),
        container::exec::command().section("Common Commands"),
        container::ls::command().named("ps", &[]).section("Common Commands"),
        image::pull::command().section("Common Commands"),
        image::push::command().section("Common Commands"),
        image::build::command().section("Common Commands"),
        image::ls::command().named("images", &[]).section("Common Commands"),
        login::login().section("Common Commands"),
        login::logout().section("Common Commands"),
        system::version::command().section("Common Commands"),
        system::info::command().section("Common Commands"),
        container::group(),
        context::group(),
        image::group(),
        network::group(),
        system::group(),
        volume::group(),
        node::group().section("Swarm Commands"),
        secret::configs().section("Swarm Commands"),
        secret::secrets().section("Swarm Commands"),
        service::group().section("Swarm Commands"),
        stack::group().section("Swarm Commands"),
        swarm::group().section("Swarm Commands"),
        complete::command(),
        system::events::command(),
        inspect::command(),
        image::import::command(),
        image::load::command(),
        image::save::command(),
        image::tag::command(),
        image::history::command(),
        image::rm::command().named("rmi", &[]),
    ];
    commands.extend(container::shortcuts());
    commands.extend(unsupported::commands());

    let mut root = Command::group("docker", "Runs and orchestrates containers", commands);
    root.flags = Global::declared;
    root
}

const FORMAT_HELP: &str = "\"table\" (default), \"table TEMPLATE\", \"json\", or a Go template";

crate::flags! {
    /// Flags shared by the `ls` commands.
    struct ListFlags;
    filter ('f'): Filter, "Filter the output, KEY=VALUE";
    format: String, FORMAT_HELP;
    quiet ('q'): bool, "Show only IDs";
}

crate::flags! {
    /// Flags shared by the `prune` commands.
    struct PruneFlags;
    filter: Filter, "Remove only matching objects, KEY=VALUE";
    force ('f'): bool, "Do not ask for confirmation";
}

const INSPECT_FORMAT_HELP: &str = "\"json\", or a Go template for each object";

crate::flags! {
    /// Flags shared by the `inspect` commands.
    struct InspectFlags;
    format ('f'): String, INSPECT_FORMAT_HELP;
}

crate::flags! {
    /// Flags of the `inspect` commands that support `--pretty`.
    struct PageFlags;
    format ('f'): Option<String>, INSPECT_FORMAT_HELP;
    pretty: bool, "Print a readable summary instead of JSON";
}

impl PageFlags {
    /// Returns the requested format, which is `pretty` if `--pretty` is set.
    fn format(&self) -> Result<&str> {
        let format = if self.pretty { "pretty" } else { self.format.as_deref().unwrap_or_default() };
        if format.starts_with("pretty") && format != "pretty" {
            return Err(CliError::new("cannot supply extra formatting options to the pretty template"));
        }
        Ok(format)
    }
}

/// Parses `--filter` values. As in Docker, keys are case-insensitive.
fn filters(values: &[String]) -> Filters {
    let mut filters = Filters::default();
    for (key, value) in values.iter().filter_map(|text| text.split_once('=')) {
        filters.add(key.trim().to_lowercase(), value.trim());
    }
    filters
}
