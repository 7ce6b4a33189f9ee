//! `docker context`: manages named engine endpoints and selects the current one.
//!
//! Contexts are stored in Docker's own file format, which `docker-endpoint` reads. `export` and `import` are not
//! implemented.

use crate::command::{Arity, Command};
use crate::commands::settings::{self, MAX_FILE_SIZE, write_file};
use crate::commands::{FORMAT_HELP, InspectFlags, inspect};
use crate::context::{Context, FileError};
use crate::error::{CliError, Result};
use crate::flags::{Pairs, Settings, parse_bool};
use crate::formatter::{context as formatter, list, natural_order};
use crate::spec::json::{object_mut, text};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// The built-in context, whose endpoint comes from flags, the environment or the default socket.
const DEFAULT: &str = "default";
const DEFAULT_DESCRIPTION: &str = "Current DOCKER_HOST based configuration";
const DEFAULT_HOST: &str = "unix:///var/run/docker.sock";
/// Maps each TLS option of the `--docker` flag to the file name under which that certificate or private key is stored.
const TLS_FILES: [(&str, &str); 3] = [("ca", "ca.pem"), ("cert", "cert.pem"), ("key", "key.pem")];

crate::flags! { struct LsFlags;
    format: String, FORMAT_HELP;
    quiet ('q'): bool, "Show names only";
}

crate::flags! { struct CreateFlags;
    description: String, "Description of the context";
    docker: Settings = "[]", "Endpoint settings: host, ca, cert, key, skip-tls-verify, from";
    from: String, "Copy another context";
}

crate::flags! { struct UpdateFlags;
    description: Option<String>, "Description of the context";
    docker: Settings = "[]", "Endpoint settings: host, ca, cert, key, skip-tls-verify, from";
}

crate::flags! { struct RmFlags;
    force ('f'): bool, "Remove the context even if it is in use";
}

/// Returns the `docker context` group.
pub fn group() -> Command {
    let commands = vec![
        Command::new("create", "[OPTIONS] CONTEXT", "Create a context", Arity::Exactly(1), create),
        Command::new(
            "inspect",
            "[OPTIONS] [CONTEXT] [CONTEXT...]",
            "Show details of contexts",
            Arity::AtLeast(0),
            show,
        ),
        Command::new("ls", "[OPTIONS]", "List contexts", Arity::None, ls).aliases(&["list"]),
        Command::new("rm", "CONTEXT [CONTEXT...]", "Remove contexts", Arity::AtLeast(1), rm).aliases(&["remove"]),
        Command::new("show", "", "Print the current context's name", Arity::None, name),
        Command::new("update", "[OPTIONS] CONTEXT", "Update a context", Arity::Exactly(1), update),
        Command::new("use", "CONTEXT", "Choose the current context", Arity::Exactly(1), use_context),
    ];
    Command::group("context", "Manage contexts", commands)
}

fn fail<T>(reason: impl Into<String>) -> Result<T> {
    Err(CliError::new(reason.into()))
}

fn host_variable(context: &Context) -> Option<String> {
    context.host().env("DOCKER_HOST").filter(|host| !host.is_empty())
}

/// Returns the name of the current context, using Docker's precedence rules.
pub(crate) fn current(context: &Context) -> Result<String> {
    let (named, host) = context.host().named();
    if !named.is_empty() {
        return Ok(named.to_owned());
    }
    if !host.is_empty() || host_variable(context).is_some() {
        return Ok(DEFAULT.into());
    }
    if let Some(name) = context.host().env("DOCKER_CONTEXT").filter(|name| !name.is_empty()) {
        return Ok(name);
    }

    match text(&settings::read(context)?, "currentContext") {
        "" => Ok(DEFAULT.into()),
        name => Ok(name.to_owned()),
    }
}

/// The directories in which a context is stored.
struct Folders {
    metadata: String,
    tls_dir: String,
}

fn folders(context: &Context, name: &str) -> Folders {
    let folder = context.host().settings();
    let sum = hex::encode(Sha256::digest(name));
    Folders { metadata: format!("{folder}/contexts/meta/{sum}"), tls_dir: format!("{folder}/contexts/tls/{sum}") }
}

fn find(context: &Context, name: &str) -> Result<Value> {
    if name == DEFAULT {
        let (_, host) = context.host().named();
        let host = if host.is_empty() { host_variable(context) } else { Some(host.to_owned()) };
        let engine = json!({ "Host": host.unwrap_or_else(|| DEFAULT_HOST.into()), "SkipTLSVerify": false });
        return Ok(json!({ "Name": name, "Metadata": {}, "Endpoints": { "docker": engine } }));
    }

    let path = format!("{}/meta.json", folders(context, name).metadata);
    let read = context.read_file(&path, MAX_FILE_SIZE).map_err(|reason| {
        let what = if matches!(reason, FileError::NotFound) { "context not found: " } else { "" };
        CliError::new(format!("context {name:?}: {what}open {path}: {reason}"))
    })?;
    serde_json::from_slice(&read).map_err(|error| CliError::new(format!("context {name:?}: parsing {path}: {error}")))
}

/// Like [`find`], but adds the description that `docker context ls` shows for the default context.
fn find_described(context: &Context, name: &str) -> Result<Value> {
    let mut found = find(context, name)?;
    if name == DEFAULT {
        found["Metadata"]["Description"] = DEFAULT_DESCRIPTION.into();
    }
    Ok(found)
}

fn check_name(name: &str) -> Result {
    let is_known = |c: char| c.is_ascii_alphanumeric() || "_.+-".contains(c);
    match name {
        DEFAULT => fail(format!("{name:?} is a reserved context name")),
        _ if name.len() > 1 && name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(is_known) => {
            Ok(())
        }
        _ => fail(format!(
            "context name {name:?} is invalid, names are validated against regexp \"^[a-zA-Z0-9][a-zA-Z0-9_.+-]+$\""
        )),
    }
}

/// A Docker context's endpoint settings, and the contents of its TLS files, keyed by file name.
struct EndpointConfig {
    engine: Value,
    files: Vec<(&'static str, Vec<u8>)>,
}

fn copy_endpoint(context: &Context, from: &str) -> Result<EndpointConfig> {
    let engine = find(context, from)?["Endpoints"]["docker"].clone();

    let folder = folders(context, from).tls_dir;
    let mut files = Vec::new();
    for (_, file) in TLS_FILES {
        if let Ok(content) = context.read_file(&format!("{folder}/docker/{file}"), MAX_FILE_SIZE) {
            files.push((file, content));
        }
    }
    Ok(EndpointConfig { engine, files })
}

fn is_endpoint_key(key: &str) -> bool {
    ["from", "host", "skip-tls-verify"].contains(&key) || TLS_FILES.iter().any(|(name, _)| *name == key)
}

/// Builds an endpoint from the settings in `--docker`.
fn endpoint_config(context: &Context, wanted: &Pairs) -> Result<EndpointConfig> {
    if let Some(other) = wanted.keys().find(|key| !is_endpoint_key(key)) {
        return fail(format!("unrecognized config key: {other}"));
    }
    let value = |key: &str| wanted.get(key).and_then(Value::as_str).filter(|value| !value.is_empty());
    if let Some(from) = value("from") {
        return copy_endpoint(context, from);
    }

    let mut engine = json!({});
    if let Some(host) = value("host") {
        if host.split_once("://").is_none_or(|(_, address)| address.is_empty()) {
            return fail(format!("unable to apply docker endpoint options: unable to parse docker host `{host}`"));
        }
        engine["Host"] = host.into();
    }
    let skip = value("skip-tls-verify").unwrap_or("false");
    let Ok(skip_verification) = parse_bool(skip) else {
        return fail(format!("skip-tls-verify: parsing {skip:?}: invalid syntax"));
    };
    engine["SkipTLSVerify"] = skip_verification.into();

    let mut files = Vec::new();
    for (key, file) in TLS_FILES {
        let Some(path) = value(key) else { continue };
        let content =
            context.read_file(path, MAX_FILE_SIZE).map_err(|reason| CliError::new(format!("open {path}: {reason}")))?;
        files.push((file, content));
    }
    Ok(EndpointConfig { engine, files })
}

/// Saves a Docker context. Its TLS files are written before its metadata, so that other commands never see a context
/// whose TLS files are missing.
async fn store(context: &Context, metadata: &Value, files: Option<&[(&str, Vec<u8>)]>) -> Result {
    let Folders { metadata: folder, tls_dir } = folders(context, text(metadata, "Name"));
    if let Some(files) = files {
        context.host().remove_folder(&tls_dir)?;
        for (file, content) in files {
            context.host().make_folder(&format!("{tls_dir}/docker"))?;
            write_file(context, &format!("{tls_dir}/docker/{file}"), content.clone()).await?;
        }
    }

    context.host().make_folder(&folder)?;
    write_file(context, &format!("{folder}/meta.json"), metadata.to_string().into_bytes()).await
}

fn endpoint_error(reason: CliError) -> CliError {
    CliError::new(format!("unable to create docker endpoint config: {reason}"))
}

async fn create(context: &Context, flags: CreateFlags, args: Vec<String>) -> Result {
    let name = args.first().map_or("", String::as_str);
    check_name(name)?;
    if find(context, name).is_ok() {
        return fail(format!("context {name:?} already exists"));
    }

    if !flags.docker.is_empty() && !flags.from.is_empty() {
        return fail("cannot use --docker flag when --from is set");
    }

    // Without `--docker`, the new context is a copy of another one.
    let (mut metadata, endpoint) = if flags.docker.is_empty() {
        let from = if flags.from.is_empty() { DEFAULT } else { &flags.from };
        (find_described(context, from)?["Metadata"].clone(), copy_endpoint(context, from)?)
    } else {
        (json!({}), endpoint_config(context, &flags.docker).map_err(endpoint_error)?)
    };
    if !flags.description.is_empty() {
        metadata["Description"] = flags.description.into();
    }

    let definition = json!({ "Name": name, "Metadata": metadata, "Endpoints": { "docker": endpoint.engine } });
    store(context, &definition, Some(&endpoint.files)).await?;
    context.line(name);
    context.warn(format_args!("Successfully created context {name:?}"));
    Ok(())
}

async fn update(context: &Context, flags: UpdateFlags, args: Vec<String>) -> Result {
    let name = args.first().map_or("", String::as_str);
    check_name(name)?;

    let mut metadata = find(context, name)?;
    if let Some(description) = flags.description {
        metadata["Metadata"]["Description"] = description.into();
    }
    let mut files = None;
    if !flags.docker.is_empty() {
        let endpoint = endpoint_config(context, &flags.docker).map_err(endpoint_error)?;
        metadata["Endpoints"]["docker"] = endpoint.engine;
        files = Some(endpoint.files);
    }
    store(context, &metadata, files.as_deref()).await?;

    context.line(name);
    context.warn(format_args!("Successfully updated context {name:?}"));
    Ok(())
}

/// Returns the names of the stored contexts, skipping those that can't be read.
fn stored_names(context: &Context) -> Vec<String> {
    let folder = format!("{}/contexts/meta", context.host().settings());
    let mut names = Vec::new();
    for known in context.host().list_folder(&folder).unwrap_or_default() {
        let metadata =
            context.host().read_file(&format!("{folder}/{known}/meta.json"), MAX_FILE_SIZE).unwrap_or_default();
        let metadata: Value = serde_json::from_slice(&metadata).unwrap_or_default();
        let name = text(&metadata, "Name");
        if !name.is_empty() {
            names.push(name.to_owned());
        }
    }
    names
}

async fn ls(context: &Context, flags: LsFlags, _: Vec<String>) -> Result {
    let current = current(context)?;
    let mut names = vec![DEFAULT.to_owned(), current.clone()];
    names.extend(stored_names(context));
    names.sort_by(|a, b| natural_order(a, b));
    names.dedup();

    let mut rows = Vec::new();
    for name in &names {
        let found = find_described(context, name).map_err(|error| error.message);
        rows.push(formatter::list_row(name, *name == current, &found));
    }
    let format = match (flags.quiet, flags.format.as_str()) {
        (true, "" | "table") => "{{.Name}}",
        (_, format) => format,
    };
    context.print(&list::render(formatter::LIST, format, flags.quiet, &rows)?);

    if host_variable(context).is_some() {
        context.warn(
            "Warning: DOCKER_HOST environment variable overrides the active context. To use a context, either set the global --context flag, or unset DOCKER_HOST environment variable.",
        );
    }
    Ok(())
}

async fn name(context: &Context, _: (), _: Vec<String>) -> Result {
    context.line(current(context)?);
    Ok(())
}

async fn show(context: &Context, flags: InspectFlags, mut args: Vec<String>) -> Result {
    if args.is_empty() {
        args.push(current(context)?);
    }
    let full = async |name: &str| find_with_storage(context, name);
    inspect::each(context, &flags.format, &args, Some("context.contextWithTLSListing"), full).await
}

/// Like [`find`], but adds where the context is stored and which TLS files it has.
fn find_with_storage(context: &Context, name: &str) -> Result<Value> {
    let mut found = find(context, name)?;
    let Folders { metadata, tls_dir } = folders(context, name);
    let mut files = context.host().list_folder(&format!("{tls_dir}/docker")).unwrap_or_default();
    files.sort();
    found["TLSMaterial"] = if files.is_empty() { json!({}) } else { json!({ "docker": files }) };
    found["Storage"] = match name {
        DEFAULT => json!({ "MetadataPath": "<IN MEMORY>", "TLSPath": "<IN MEMORY>" }),
        _ => json!({ "MetadataPath": metadata, "TLSPath": tls_dir }),
    };
    Ok(found)
}

/// Saves `name` as the current context in `config.json`. Selecting the default context removes the setting instead.
async fn set_current(context: &Context, name: &str) -> Result {
    let before = settings::read(context)?;
    let mut after = before.clone();
    match name {
        DEFAULT => drop(object_mut(&mut after).shift_remove("currentContext")),
        name => after["currentContext"] = name.into(),
    }
    if after == before {
        return Ok(());
    }
    settings::write(context, &after).await
}

async fn use_context(context: &Context, _: (), args: Vec<String>) -> Result {
    let name = args.first().map_or("", String::as_str);
    if name != DEFAULT {
        check_name(name)?;
        find(context, name)?;
    }

    set_current(context, name).await?;
    context.line(name);
    context.warn(format_args!("Current context is now {name:?}"));
    if name != DEFAULT && host_variable(context).is_some() {
        context.warn(format_args!(
            "Warning: DOCKER_HOST environment variable overrides the active context. To use {name:?}, either set the global --context flag, or unset DOCKER_HOST environment variable."
        ));
    }
    Ok(())
}

async fn rm(context: &Context, flags: RmFlags, args: Vec<String>) -> Result {
    let current = current(context)?;
    context.each(&args, async |name: &str| remove(context, &flags, name, &current).await).await
}

async fn remove(context: &Context, flags: &RmFlags, name: &str, current: &str) -> Result<String> {
    if name == DEFAULT {
        return fail(format!("context {name:?} cannot be removed"));
    }
    let Folders { metadata, tls_dir } = folders(context, name);
    if !flags.force && context.host().look(&metadata, true).is_err() {
        return fail(format!("context {name:?} does not exist"));
    }
    if name == current {
        if !flags.force {
            return fail(format!("context {name:?} is in use, set -f flag to force remove"));
        }
        set_current(context, DEFAULT).await?;
    }

    context.host().remove_folder(&metadata)?;
    context.host().remove_folder(&tls_dir)?;
    Ok(name.to_owned())
}
