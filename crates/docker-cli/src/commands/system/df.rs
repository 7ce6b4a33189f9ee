//! `docker system df`

use crate::command::{Arity, Command};
use crate::commands::FORMAT_HELP;
use crate::context::Context;
use crate::error::Result;
use crate::formatter::{disk, list};

crate::flags! { struct Flags;
    format: String, FORMAT_HELP;
    verbose ('v'): bool, "List each image, container and volume";
}

pub fn command() -> Command {
    Command::new("df", "[OPTIONS]", "Show disk usage", Arity::None, run)
}

async fn run(context: &Context, flags: Flags, _: Vec<String>) -> Result {
    let usage = context.client.get("/system/df").await?;
    let format = flags.format.as_str();
    if !flags.verbose {
        context.print(&list::render(disk::SUMMARY, format, false, &disk::summary(&usage))?);
        return Ok(());
    }

    // Values are truncated in any table, whether its columns are the default ones or not.
    let trunc = format.is_empty() || format.starts_with("table");
    let rows = disk::rows(&usage, context.host().now(), trunc);
    let is_custom_format = !matches!(format, "" | "table");
    if is_custom_format {
        context.print(&disk::fill_in(format, &rows)?);
        return Ok(());
    }

    for (title, kind, rows) in [
        ("Images", disk::IMAGES, rows.images),
        ("Containers", disk::CONTAINERS, rows.containers),
        ("Local Volumes", disk::VOLUMES, rows.volumes),
    ] {
        context.print(&format!("{title} space usage:\n\n{}\n", list::render(kind, "", false, &rows)?));
    }
    context.print("Build cache usage: 0B\n\n");
    context.print(&list::render(disk::CACHE, "", false, &[])?);
    Ok(())
}
