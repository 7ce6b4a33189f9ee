//! The client's `config.json`, which holds registry credentials and the current context.

use crate::context::{Context, FileError};
use crate::credentials::to_text;
use crate::error::{CliError, Result};
use serde_json::{Value, json};

/// The maximum size of a configuration file in bytes.
pub(super) const MAX_FILE_SIZE: usize = 1024 * 1024;

pub(super) fn file(context: &Context) -> String {
    format!("{}/config.json", context.host().settings())
}

/// Reads `config.json`. A missing or empty file is treated as an empty object.
pub(super) fn read(context: &Context) -> Result<Value> {
    let path = file(context);
    match context.read_file(&path, MAX_FILE_SIZE) {
        Err(FileError::NotFound) => Ok(json!({})),
        Err(error) => Err(CliError::new(format!("loading config file: {path}: {error}"))),
        Ok(bytes) if bytes.is_empty() => Ok(json!({})),
        Ok(bytes) => serde_json::from_slice(&bytes)
            .map_err(|error| CliError::new(format!("parsing config file ({path}): {error}"))),
    }
}

/// Replaces `config.json`.
pub(super) async fn write(context: &Context, settings: &Value) -> Result {
    context.host().make_folder(&context.host().settings())?;
    write_file(context, &file(context), to_text(settings).into_bytes()).await
}

/// Writes or replaces a small file that only its owner can access.
pub(super) async fn write_file(context: &Context, path: &str, content: Vec<u8>) -> Result {
    let content = futures_util::stream::iter([Ok(content.into())]);
    Ok(context.host().write_file(path, Box::pin(content)).await?)
}
