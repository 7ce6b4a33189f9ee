//! `docker inspect`, and helpers shared by all `inspect` commands.

use crate::client::{Answer, ClientError, Refusal, path};
use crate::command::{Arity, Command};
use crate::commands::INSPECT_FORMAT_HELP;
use crate::context::Context;
use crate::error::{CliError, Result, fail_if_any};
use crate::formatter::inspect::{parse, render};
use docker_api::query::{InspectContainer, InspectService};
use serde_json::Value;

crate::flags! { struct Flags;
    format ('f'): String, INSPECT_FORMAT_HELP;
    size ('s'): bool, "Include file sizes of containers";
    r#type: Option<String>, "Inspect only objects of this type";
}

/// Returns the `docker inspect` command.
pub fn command() -> Command {
    Command::new(
        "inspect",
        "[OPTIONS] NAME|ID [NAME|ID...]",
        "Show details of any type of object",
        Arity::AtLeast(1),
        run,
    )
}

/// The object types, in the order in which Docker searches them.
const KINDS: &[(&str, &str, &str)] = &[
    ("container", "/containers", "/json"),
    ("image", "/images", "/json"),
    ("network", "/networks", ""),
    ("volume", "/volumes", ""),
    ("service", "/services", ""),
    ("task", "/tasks", ""),
    ("node", "/nodes", ""),
    ("secret", "/secrets", ""),
    ("config", "/configs", ""),
    ("plugin", "/plugins", "/json"),
];

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let kind = flags.r#type.as_deref().unwrap_or_default();
    if flags.r#type.is_some() && kind.is_empty() {
        return Err(CliError::new(
            "type is empty: must be one of \"config\", \"container\", \"image\", \"network\", \"node\", \"plugin\", \"secret\", \"service\", \"task\", \"volume\"",
        ));
    }
    if !kind.is_empty() && !KINDS.iter().any(|(name, _, _)| *name == kind) {
        return Err(CliError::new(format!(
            "unknown type: {kind:?}: must be one of \"config\", \"container\", \"image\", \"network\", \"node\", \"plugin\", \"secret\", \"service\", \"task\", \"volume\""
        )));
    }

    let size = flags.size;
    each(context, &flags.format, &args, None, async |name: &str| find(context, name, kind, size).await).await
}

/// Looks for `name` among each type of object in turn, or among the type `only` if that isn't empty.
async fn find(context: &Context, name: &str, only: &str, size: bool) -> Result<Value> {
    for (kind, prefix, suffix) in KINDS {
        if !only.is_empty() && only != *kind {
            continue;
        }

        let target = path(prefix, name, suffix);
        let client = &context.client;
        let found = match *kind {
            "container" => client.get_with(&target, &InspectContainer { size }).await,
            "service" => client.get_with(&target, &InspectService { insert_defaults: true }).await,
            _ => client.get(&target).await,
        };

        match found {
            Ok(object) => return Ok(object),
            Err(error) if only.is_empty() && should_skip(&error) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(CliError::new(format!("Error: No such object: {name}")))
}

/// Returns `true` if the error means that the object doesn't exist or that the engine doesn't serve this type of
/// object.
fn should_skip(error: &ClientError) -> bool {
    matches!(error, ClientError::Refused { status: 404 | 501 | 503, .. })
        || matches!(error.refusal(), Some(Refusal::InvalidReference | Refusal::NotAManager | Refusal::Unsupported))
}

/// Inspects several objects. Prints those that were found, then reports the errors for the rest.
pub async fn each<'a, F>(
    context: &'a Context,
    format: &str,
    names: &'a [String],
    type_name: Option<&'static str>,
    get: F,
) -> Result
where
    F: AsyncFn(&'a str) -> Result<Value>,
{
    if !matches!(format, "" | "json") {
        parse(format).map_err(|e| CliError::with_code(64, e))?;
    }

    let mut objects = Vec::new();
    let mut errors = Vec::new();
    for name in names {
        match get(name).await {
            Ok(object) => objects.push(object),
            Err(error) => errors.push(error.message),
        }
    }

    let (text, failures) = render(format, &objects, type_name);
    context.print(&text);
    errors.extend(failures);
    fail_if_any(&errors)
}

/// Fetches the object at `{prefix}/{name}{suffix}`.
pub async fn object(context: &Context, prefix: &str, name: &str, suffix: &str) -> Result<Value> {
    let answer: Answer = context.client.get(&path(prefix, name, suffix)).await;
    Ok(answer?)
}
