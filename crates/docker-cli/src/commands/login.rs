//! `docker login` and `docker logout`.

use crate::command::{Arity, Command};
use crate::commands::settings;
use crate::context::Context;
use crate::credentials::{self, DOCKER_HUB};
use crate::error::{CliError, Result};
use crate::spec::json::text;
use image_reference::ImageReference;
use serde_json::{Value, json};

crate::flags! { struct Flags;
    password ('p'): Option<String>, "Password";
    password_stdin: bool, "Read the password from standard input";
    username ('u'): String, "Name";
}

/// Returns the `docker login` command.
pub fn login() -> Command {
    Command::new("login", "[OPTIONS] [SERVER]", "Log in to a registry", Arity::AtMost(1), log_in)
}

/// Returns the `docker logout` command.
pub fn logout() -> Command {
    Command::new("logout", "[SERVER]", "Log out from a registry", Arity::AtMost(1), log_out)
}

/// Returns the `X-Registry-Auth` header value for the image's registry.
pub fn login_for(context: &Context, image: &ImageReference) -> String {
    let registry = credentials::registry(image);
    credentials::header(&ask_helper(context, settings_or_empty(context), registry), registry)
}

/// Returns the value of the `X-Registry-Config` header. The header holds the credentials for all registries, because a
/// build may pull images from several registries.
pub fn all_logins(context: &Context) -> String {
    let mut settings = settings_or_empty(context);
    for registry in credentials::registries(&settings) {
        settings = ask_helper(context, settings, &registry);
    }
    credentials::headers(&settings)
}

/// Fills in a registry's credentials from its helper. A failure is only a warning, because most images are public.
fn ask_helper(context: &Context, settings: Value, registry: &str) -> Value {
    let run = |name: &str, action: &str, input: &str| context.host().run_credential_helper(name, action, input);
    credentials::fill_from_helper(settings.clone(), registry, &run).unwrap_or_else(|error| {
        context.warn(format_args!("WARNING: {error}"));
        settings
    })
}

async fn store(context: &Context, settings: &Value) -> Result {
    let written = settings::write(context, settings).await;
    written.map_err(|error| CliError::new(format!("Error saving credentials: {error}")))
}

fn settings_or_empty(context: &Context) -> Value {
    settings::read(context).unwrap_or_else(|error| {
        context.warn(format_args!("WARNING: {error}"));
        Value::Null
    })
}

/// Returns the key under which `config.json` stores a registry's credentials. `args` identifies the registry by name or
/// URL.
fn server(args: &[String]) -> String {
    match args.first().map_or("", String::as_str) {
        "" | "docker.io" | "index.docker.io" | "registry-1.docker.io" => DOCKER_HUB.to_owned(),
        server => {
            let server = server.split_once("://").map_or(server, |(_, rest)| rest);
            server.split('/').next().unwrap_or(server).to_owned()
        }
    }
}

struct Login {
    user: String,
    password: String,
}

async fn log_in(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let mut login = login_from_flags(context, &flags)?;
    if login.user.is_empty() || login.password.is_empty() {
        login = prompt_for_missing(context, login)?;
    }

    let server = server(&args);
    let request = json!({ "username": login.user, "password": login.password, "serveraddress": server });
    let answer = context.client.post("/auth", "", Some(request)).await?;
    save_login(context, &server, &login, text(&answer, "IdentityToken")).await?;
    context.line(text(&answer, "Status"));
    Ok(())
}

/// Returns the credentials that the flags provide. Either part may be empty.
fn login_from_flags(context: &Context, flags: &Flags) -> Result<Login> {
    if flags.password.is_some() {
        if flags.password_stdin {
            return Err(CliError::new("conflicting options: cannot specify both --password and --password-stdin"));
        }
        context.warn("WARNING! Using --password via the CLI is insecure. Use --password-stdin.");
    }

    let user = flags.username.trim().to_owned();
    let mut password = flags.password.clone().unwrap_or_default();
    if flags.password_stdin {
        if user.is_empty() {
            return Err(CliError::new("the --password-stdin option requires --username to be set"));
        }
        password = context.host().read_line().map_err(CliError::new)?.trim_end_matches(['\r', '\n']).to_owned();
    }
    Ok(Login { user, password })
}

fn prompt_for_missing(context: &Context, given: Login) -> Result<Login> {
    if !context.host().stdin_is_terminal() {
        return Err(CliError::new("Error: Cannot perform an interactive login from a non TTY device"));
    }

    let Login { mut user, mut password } = given;
    if user.is_empty() {
        context.print("Username: ");
        user = context.host().read_line().map_err(CliError::new)?.trim().to_owned();
    }
    if password.is_empty() {
        password = context.host().read_secret("Password: ").map_err(CliError::new)?;
        password.truncate(password.trim_end_matches(['\r', '\n']).len());
    }

    if user.is_empty() || password.is_empty() {
        return Err(CliError::new("Error: username and password are required"));
    }
    Ok(Login { user, password })
}

/// Saves credentials with the registry's helper, or else in `config.json`. Some registries exchange the password for a
/// `token`, which is then saved instead.
async fn save_login(context: &Context, server: &str, login: &Login, token: &str) -> Result {
    let before = settings::read(context)?;
    if let Some(helper) = credentials::helper(&before, server) {
        save_with_helper(context, helper, server, login, token)?;
        return store(context, &credentials::with_entry(before, server, json!({}))).await;
    }

    let after = match token {
        "" => credentials::with(before.clone(), server, &login.user, &login.password),
        token => credentials::with_entry(before.clone(), server, json!({ "identitytoken": token })),
    };
    if after != before {
        store(context, &after).await?;
        context.warn(format_args!(
            "\nWARNING! Your credentials are stored unencrypted in '{}'.\nConfigure a credential helper to remove this warning. See\nhttps://docs.docker.com/go/credential-store/\n",
            settings::file(context)
        ));
    }
    Ok(())
}

fn save_with_helper(context: &Context, helper: &str, server: &str, login: &Login, token: &str) -> Result {
    let user = if token.is_empty() { &login.user } else { "<token>" };
    let secret = if token.is_empty() { &login.password } else { token };
    let input = json!({ "ServerURL": server, "Username": user, "Secret": secret }).to_string();
    let stored = context.host().run_credential_helper(helper, "store", &input);
    stored.map_err(|why| CliError::new(format!("Error saving credentials: docker-credential-{helper}: {why}")))?;
    Ok(())
}

async fn log_out(context: &Context, _: (), args: Vec<String>) -> Result {
    let server = server(&args);
    context.line(format_args!("Removing login credentials for {server}"));

    let settings = settings::read(context)?;
    if let Some(helper) = credentials::helper(&settings, &server)
        && let Err(response) = context.host().run_credential_helper(helper, "erase", &server)
        && let credentials::HelperFailure::Other(why) = response.into()
    {
        context.warn(format_args!("WARNING: could not erase credentials: docker-credential-{helper}: {why}"));
    }
    match credentials::without(settings, &server) {
        Some(settings) => store(context, &settings).await,
        None => Ok(()),
    }
}
