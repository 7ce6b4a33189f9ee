//! `docker stack`: manages the objects in a Compose file as a unit.

mod config;
mod deploy;
mod ls;
mod ps;
mod rm;
mod services;

use crate::command::Command;
use crate::compose::{File, LoadError, LoadOptions, STACK, decode, read_named};
use crate::context::Context;
use crate::error::{CliError, Result};
use docker_api::Filters;
use docker_api::query::ListFiltered;
use futures_util::StreamExt;
use serde_json::Value;

/// The maximum size of a Compose file, or of a file that it refers to, in bytes.
const MAX_FILE_SIZE: usize = 4 * 1024 * 1024;

/// Returns the `docker stack` group.
pub fn group() -> Command {
    Command::group(
        "stack",
        "Manage swarm stacks",
        vec![config::command(), deploy::command(), ls::command(), ps::command(), rm::command(), services::command()],
    )
}

const COMPOSE_FILE_HELP: &str = "Compose file to read, \"-\" for standard input";

/// Rejects a name that consists only of whitespace and quotes.
fn check_name(name: &str) -> Result {
    match name.trim_matches(|c: char| c.is_whitespace() || matches!(c, '"' | '\'')).is_empty() {
        true => Err(CliError::new(format!("invalid stack name: {name:?}"))),
        false => Ok(()),
    }
}

/// Adds a label filter to `filters`, so that only the objects of this stack match.
fn stack_filters(stack: &str, mut filters: Filters) -> Result<Filters> {
    check_name(stack)?;
    filters.add("label", format!("{STACK}={stack}"));
    Ok(filters)
}

/// Lists the stack's objects at an API path such as `/services` or `/networks`.
async fn list_in_stack(context: &Context, stack: &str, path: &str) -> Result<Vec<Value>> {
    let mut filters = Filters::default();
    filters.add("label", format!("{STACK}={stack}"));
    Ok(context.client.list(path, &ListFiltered { filters }).await?)
}

/// Reads the files given to `--compose-file`.
async fn files(context: &Context, names: &[String], raw: bool) -> Result<std::result::Result<File, LoadError>> {
    let host = context.host();
    let Some(first) = names.first() else {
        return Err(CliError::new("Specify a Compose file (with --compose-file)"));
    };
    let mut texts = Vec::new();
    for name in names {
        texts.push(text(context, name).await.map_err(CliError::new)?);
    }
    // Relative paths are resolved against the directory of the first file.
    let cwd = host.folder();
    let folder = match first.rsplit_once('/') {
        _ if first == "-" => cwd,
        Some((folder, _)) if first.starts_with('/') => folder.to_owned(),
        Some((folder, _)) => format!("{cwd}/{folder}"),
        None => cwd,
    };
    let variable = |name: &str| host.env(name);
    let warn = |text: &str| context.warn(format!("level=warning msg={text:?}"));
    let env = LoadOptions { variable: &variable, folder: &folder, raw, warn: &warn };
    let open = |path: &str| {
        let bytes = host.read_file(path, MAX_FILE_SIZE).map_err(|error| format!("open {path}: {error}"))?;
        String::from_utf8(bytes).map_err(|_| format!("env file {path} contains invalid utf8 bytes"))
    };
    let files: Vec<(&str, &str)> = names.iter().zip(&texts).map(|(name, text)| (&**name, &**text)).collect();
    Ok(read_named(&files, &env, &open))
}

async fn text(context: &Context, name: &str) -> std::result::Result<String, String> {
    let bytes = if name == "-" {
        let mut input = context.host().open_input(None)?;
        let mut bytes = Vec::new();
        while let Some(chunk) = input.next().await {
            bytes.extend_from_slice(&chunk?);
            if bytes.len() > MAX_FILE_SIZE {
                return Err(format!("the Compose file is longer than {MAX_FILE_SIZE} bytes"));
            }
        }
        bytes
    } else {
        context.host().read_file(name, MAX_FILE_SIZE).map_err(|error| format!("open {name}: {error}"))?
    };
    decode(bytes).map_err(|why| format!("{name}: {why}"))
}
