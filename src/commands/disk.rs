//! `swarmlab disk`: shows what swarmlab keeps on disk, and removes what the user chooses.

use std::io::IsTerminal;
use std::process::ExitCode;

use serde_json::json;

use docker_cli::formatter::units::human_size;
use lab_cluster::host_command::Format;
use lab_learner::active_lab::restore;
use lab_learner::consent::Consent;
use lab_learner::storage::{self, Item, Kind};
use lab_runner::error::CliError;

/// Arguments of `swarmlab disk`.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Args {
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Delete items permanently, including files that `rm -r` can't delete
    Rm {
        /// Names from `swarmlab disk`
        #[arg(required_unless_present = "all", value_name = "NAME")]
        names: Vec<String>,
        /// Delete everything, including your progress, as before uninstalling
        #[arg(long, conflicts_with = "names")]
        all: bool,
        /// Don't ask before deleting your work
        #[arg(long)]
        yes: bool,
    },
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    let result = match args.action {
        None => list(args.format),
        Some(Action::Rm { names, all, yes }) => remove(&names, all, yes),
    };
    result.map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn size(bytes: u64) -> String {
    human_size(bytes as f64, 3)
}

fn list(format: Format) -> Result<(), CliError> {
    let items = storage::list()?;
    let sizes: Vec<u64> = items.iter().map(Item::size).collect();
    let total = sizes.iter().sum();

    if matches!(format, Format::Json) {
        let mut items = serde_json::to_value(items).map_err(CliError::other)?;
        sizes.iter().enumerate().for_each(|(index, size)| items[index]["size"] = json!(size));
        say!("{:#}", json!({ "format_version": 1, "items": items, "size": total }));
        return Ok(());
    }

    let Some(width) = items.iter().map(|item| item.name.chars().count().max("NAME".len())).max() else {
        say!("swarmlab keeps nothing on disk.");
        return Ok(());
    };
    say!("{:width$}  {:>7}  CONTENTS", "NAME", "SIZE");
    for (item, bytes) in items.iter().zip(sizes) {
        say!("{:width$}  {:>7}  {}", item.name, size(bytes), item.description);
    }
    say!("\n{} in total. `swarmlab disk rm NAME` deletes an item, and `--format json` shows the paths.", size(total));
    Ok(())
}

fn remove(names: &[String], all: bool, yes: bool) -> Result<(), CliError> {
    // A full disk may have no room for the lock, and that is when this command is needed.
    let _lock = restore::lock_lab().ok();
    let mut items = storage::list()?;
    let known: Vec<&str> = items.iter().map(|item| item.name.as_str()).collect();
    if let Some(name) = names.iter().find(|name| !known.contains(&name.as_str())) {
        return Err(CliError::usage(format!("`swarmlab disk` lists no `{name}`{}", lab::suggestion(name, &known))));
    }

    items.retain(|item| all || names.contains(&item.name));
    if let Some(item) = items.iter().find(|item| item.in_use) {
        return Err(CliError::usage(format!(
            "`{}` is in use, so nothing was deleted; run `swarmlab stop` or `swarmlab cluster stop NAME` first",
            item.name
        )));
    }
    if !yes {
        confirm(&items)?;
    }

    for item in items {
        let bytes = item.size();
        item.remove()?;
        say!("Deleted {} ({}).", item.name, size(bytes));
    }
    if all {
        storage::remove_directories()?.iter().for_each(|kept| say!("Kept {}, which has other files.", kept.display()));
    }
    Ok(())
}

fn confirm(items: &[Item]) -> Result<(), CliError> {
    let work = items.iter().filter(|item| item.kind != Kind::Cache);
    let listed: String = work.map(|item| format!("\n  {}: {}", item.name, item.description)).collect();
    if listed.is_empty() {
        return Ok(());
    }

    let warning = format!("This deletes your work, and keeps no copy:{listed}");
    if !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal() {
        return Err(CliError::usage(format!("{warning}\nNothing was deleted. Pass `--yes` to go ahead.")));
    }
    Consent::default().confirm(&warning)
}
