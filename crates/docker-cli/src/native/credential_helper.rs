//! Runs Docker's credential helpers, which keep registry passwords in a keychain.

use std::io::Write;
use std::process::{Command, Stdio};

use image_reference::ImageReference;

use crate::credentials;

/// A credential helper that couldn't be run, or that failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HelperError {
    #[error("a helper's name can't contain `/`")]
    InvalidName,
    #[error("{error}; install it, or remove `credsStore` and `credHelpers` from Docker's config.json")]
    Spawn {
        #[source]
        error: std::io::Error,
    },
    #[error("{text}")]
    Reported { text: String },
    #[error("{status}")]
    Exit { status: std::process::ExitStatus },
    #[error(transparent)]
    Wait(#[from] std::io::Error),
}

/// Runs `docker-credential-NAME ACTION`. A helper reports errors on standard output.
pub(super) fn run(name: &str, action: &str, input: &str) -> Result<String, HelperError> {
    if name.contains('/') {
        return Err(HelperError::InvalidName);
    }

    let mut command = Command::new(format!("docker-credential-{name}"));
    let mut child = command
        .arg(action)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| HelperError::Spawn { error })?;

    // A helper that exits without reading its input explains why in its output.
    if let Some(mut stdin) = child.stdin.take() {
        let _ = stdin.write_all(input.as_bytes());
    }
    let output = child.wait_with_output()?;
    match String::from_utf8_lossy(&output.stdout).trim() {
        text if output.status.success() => Ok(text.to_owned()),
        "" => Err(HelperError::Exit { status: output.status }),
        text => Err(HelperError::Reported { text: text.to_owned() }),
    }
}

/// Returns the `X-Registry-Auth` header that `docker pull` would send for an image.
///
/// # Errors
/// Fails if Docker's `config.json` is invalid or its credential helper fails.
pub fn stored_login(image: &ImageReference) -> Result<String, String> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let dir = variable("DOCKER_CONFIG").unwrap_or_else(|| format!("{}/.docker", variable("HOME").unwrap_or_default()));
    let path = format!("{dir}/config.json");
    let settings = match std::fs::read(&path).unwrap_or_default() {
        bytes if bytes.is_empty() => serde_json::Value::Null,
        bytes => serde_json::from_slice(&bytes).map_err(|error| format!("parsing config file ({path}): {error}"))?,
    };

    let registry = credentials::registry(image);
    let run = |name: &str, action: &str, input: &str| run(name, action, input).map_err(|error| error.to_string());
    Ok(credentials::header(&credentials::ask_helper(settings, registry, &run)?, registry))
}
