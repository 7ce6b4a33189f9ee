//! `docker stack`: manages the objects in a Compose file as a unit.

mod config;
mod deploy;
#[cfg(not(target_family = "wasm"))]
pub(crate) mod drift;
mod ls;
mod ps;
mod rm;
mod services;

use crate::command::Command;
use crate::compose::{File, LoadError, LoadOptions, STACK, decode_text, read_named};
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
    if name.trim_matches(|c: char| c.is_whitespace() || matches!(c, '"' | '\'')).is_empty() {
        return Err(CliError::new(format!("invalid stack name: {name:?}")));
    }
    Ok(())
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

/// Reads the files given to `--compose-file`. The outer error is about reading them. The inner one is about their
/// contents, which each command reports in its own words.
async fn files(context: &Context, names: &[String], raw: bool) -> Result<std::result::Result<File, LoadError>> {
    let host = context.host();
    let Some(first) = names.first() else {
        return Err(CliError::new("Specify a Compose file (with --compose-file)"));
    };
    let mut texts = Vec::new();
    for name in names {
        texts.push(read_compose_file(context, name).await?);
    }

    // Relative paths are resolved against the directory of the first file.
    let folder = parent_folder(first, host.folder());
    let variable = |name: &str| host.env(name);
    let warn = |text: &str| context.warn(format!("level=warning msg={text:?}"));
    let options = LoadOptions { variable: &variable, folder: &folder, raw, warn: &warn };
    let open = |path: &str| read_env_file(context, path).map_err(|error| error.message);
    let named_texts: Vec<(&str, &str)> =
        names.iter().zip(&texts).map(|(name, text)| (name.as_str(), text.as_str())).collect();
    Ok(read_named(&named_texts, &options, &open))
}

/// Returns the absolute path of the directory that contains `file`.
fn parent_folder(file: &str, cwd: String) -> String {
    match file.rsplit_once('/') {
        Some((folder, _)) if file.starts_with('/') => folder.to_owned(),
        Some((folder, _)) => format!("{cwd}/{folder}"),
        None => cwd,
    }
}

fn read_file(context: &Context, path: &str) -> Result<Vec<u8>> {
    context.read_file(path, MAX_FILE_SIZE).map_err(|error| CliError::new(format!("open {path}: {error}")))
}

fn read_env_file(context: &Context, path: &str) -> Result<String> {
    let bytes = read_file(context, path)?;
    String::from_utf8(bytes).map_err(|_| CliError::new(format!("env file {path} contains invalid utf8 bytes")))
}

async fn read_compose_file(context: &Context, name: &str) -> Result<String> {
    let bytes = if name == "-" { read_input(context).await? } else { read_file(context, name)? };
    decode_text(bytes).map_err(|why| CliError::new(format!("{name}: {why}")))
}

async fn read_input(context: &Context) -> Result<Vec<u8>> {
    let mut input = context.host().open_input(None)?;
    let mut bytes = Vec::new();
    while let Some(chunk) = input.next().await {
        bytes.extend_from_slice(&chunk?);
        if bytes.len() > MAX_FILE_SIZE {
            return Err(CliError::new(format!("the Compose file is longer than {MAX_FILE_SIZE} bytes")));
        }
    }
    Ok(bytes)
}
