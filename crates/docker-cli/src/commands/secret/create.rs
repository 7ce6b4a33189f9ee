//! `docker secret create` and `docker config create`

use super::Noun;
use crate::command::{Arity, Command};
use crate::context::{Context, FileError};
use crate::error::{CliError, Result};
use crate::flags::Label;
use crate::spec::json::{base64, set, text};
use futures_util::StreamExt;
use serde_json::json;

/// The maximum number of bytes read for a secret. This is twice the engine's limit, so that an oversized secret reaches
/// the engine and is rejected with the engine's own error.
const MAX_SECRET_READ: usize = 2 * 500 * 1024;
/// The maximum number of bytes that the CLI reads for a config. This is twice the engine's limit, so that an oversized
/// config is rejected with the engine's own error.
const MAX_CONFIG_READ: usize = 2 * 1000 * 1024;

crate::flags! { struct Secret;
    driver ('d'): String, "Secret driver that provides the value";
    label ('l'): Label, "Label of the secret";
    template_driver: String, TEMPLATE_DRIVER_HELP;
}

crate::flags! { struct Config;
    label ('l'): Label, "Label of the config";
    template_driver: String, TEMPLATE_DRIVER_HELP;
}

const TEMPLATE_DRIVER_HELP: &str = "Expand templates in the content for each task (golang)";

pub(super) fn secret() -> Command {
    Command::new(
        "create",
        "[OPTIONS] SECRET [file|-]",
        "Create a secret from a file or standard input",
        Arity::Between(1, 2),
        create_secret,
    )
}

pub(super) fn config() -> Command {
    Command::new(
        "create",
        "[OPTIONS] CONFIG file|-",
        "Create a config from a file or standard input",
        Arity::Exactly(2),
        create_config,
    )
}

async fn create_config(context: &Context, flags: Config, args: Vec<String>) -> Result {
    let Config { label, template_driver } = flags;
    create(context, Noun::Config, Secret { driver: String::new(), label, template_driver }, args).await
}

async fn create_secret(context: &Context, flags: Secret, args: Vec<String>) -> Result {
    create(context, Noun::Secret, flags, args).await
}

async fn create(context: &Context, noun: Noun, flags: Secret, args: Vec<String>) -> Result {
    let [name, rest @ ..] = args.as_slice() else {
        return Err(CliError::new("a name is required"));
    };

    let file = rest.first().map_or("", String::as_str);
    if !flags.driver.is_empty() && !file.is_empty() {
        return Err(CliError::new("When using secret driver secret data must be empty"));
    }

    let mut request = json!({ "Name": name, "Labels": flags.label });
    if flags.driver.is_empty() {
        let content = read_content(context, noun, file).await.map_err(|error| match noun {
            Noun::Secret => CliError::from_error(error),
            Noun::Config => CliError::new(format!("Error reading content from {file:?}: {error}")),
        })?;
        set(&mut request, "Data", json!(base64(&content)));
    } else {
        set(&mut request, "Driver", json!({ "Name": flags.driver }));
    }
    if !flags.template_driver.is_empty() {
        set(&mut request, "Templating", json!({ "Name": flags.template_driver }));
    }

    let answer = context.client.post(&format!("{}/create", noun.path()), "", Some(request)).await?;
    context.line(text(&answer, "ID"));
    Ok(())
}

/// The reason why there is no content for a secret or config.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ContentError {
    #[error("secret file is required")]
    MissingSecretFile,
    #[error("config file is required")]
    MissingConfigFile,
    #[error("error reading from {name}: {operation} {file}: {error}")]
    Open {
        name: String,
        operation: &'static str,
        file: String,
        #[source]
        error: FileError,
    },
    #[error("error reading from {name}: {error}")]
    Read {
        name: String,
        #[source]
        error: FileError,
    },
    #[error("error reading from {name}: data is empty")]
    Empty { name: String },
}

/// Reads a file, or standard input if `file` is `-`.
async fn read_content(context: &Context, noun: Noun, file: &str) -> std::result::Result<Vec<u8>, ContentError> {
    match (file, noun) {
        ("", Noun::Secret) => return Err(ContentError::MissingSecretFile),
        ("", Noun::Config) => return Err(ContentError::MissingConfigFile),
        _ => {}
    }
    let limit = match noun {
        Noun::Secret => MAX_SECRET_READ,
        Noun::Config => MAX_CONFIG_READ,
    };

    let (path, name) = if file == "-" { (None, "STDIN") } else { (Some(file), file) };
    let mut input = context.host().open_input(path).map_err(|error| {
        let error = FileError::from(error);
        // Go can open a directory, and fails only when it reads.
        let operation = if matches!(error, FileError::IsDirectory) { "read" } else { "open" };
        ContentError::Open { name: name.to_owned(), operation, file: file.to_owned(), error }
    })?;

    let mut out = Vec::new();
    while out.len() < limit
        && let Some(chunk) = input.next().await
    {
        let chunk = chunk.map_err(|error| ContentError::Read { name: name.to_owned(), error: error.into() })?;
        out.extend_from_slice(&chunk);
    }
    out.truncate(limit);

    if out.is_empty() {
        return Err(ContentError::Empty { name: name.to_owned() });
    }
    Ok(out)
}
