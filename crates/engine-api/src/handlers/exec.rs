//! Handlers for `docker exec`.

use container_runtime::{Attached, Error, ExecConfig, Kind, Output};
use docker_api::query::Resize;
use http::StatusCode;
use serde_json::json;
use tokio::sync::mpsc;

use super::attach::{Source, hijack};
use crate::call::Call;
use crate::convert::Fields;
use crate::convert::container::console_size;
use crate::reply::{self, ApiError, Result};

/// `POST /containers/{id}/exec`
pub(crate) async fn create(mut call: Call, name: &str) -> Result {
    let body = call.json().await?;
    let fields = Fields::new(&body, "ExecCreateRequest")?;
    let engine = &call.api.engine;
    let id = engine.resolve(name)?;
    if engine.runtime().inspect(&id)?.state.paused {
        return Err(ApiError::conflict(format!("Container {name} is paused, unpause the container before exec")));
    }

    let config = ExecConfig {
        args: fields.command("Cmd")?.unwrap_or_default(),
        env: fields.strings("Env")?,
        working_dir: fields.non_empty("WorkingDir")?,
        user: fields.non_empty("User")?,
        tty: fields.boolean("Tty")?,
        stdin: fields.boolean("AttachStdin")?,
        privileged: fields.boolean("Privileged")?,
    };
    if config.args.iter().all(String::is_empty) {
        return Err(ApiError::bad_request("No exec command specified"));
    }

    let exec = engine.runtime().exec_create(&id, config)?;
    if let Some((height, width)) = console_size(&fields) {
        engine.runtime().exec_resize(&exec, height, width)?;
    }
    Ok(reply::json_with(StatusCode::CREATED, json!({"Id": exec})))
}

/// `POST /exec/{id}/start`
pub(crate) async fn start(mut call: Call, id: &str) -> Result {
    let body = call.opt_json().await?.unwrap_or_else(|| json!({}));
    let fields = Fields::new(&body, "ExecStartRequest")?;
    let detach = fields.boolean("Detach")?;
    let tty = fields.boolean("Tty")?;

    let runtime = call.api.engine.runtime().clone();
    let state = runtime.exec_inspect(id)?;
    if state.config.tty != tty && !detach {
        // `Tty` can be set both when an exec instance is created and when it is started. If the two values differ, the
        // value from creation determines the output format.
        tracing::debug!(exec = id, "exec was started with a different Tty setting than it was created with");
    }
    if let Some((height, width)) = console_size(&fields) {
        runtime.exec_resize(id, height, width)?;
    }

    let attached = match runtime.exec_start(id).await {
        Ok(attached) => attached,
        // If the command can't be started, clients expect the error message as output on the upgraded connection. They
        // then request `GET /exec/{id}/json` to get the exit code.
        Err(error) if !detach && matches!(error.kind, Kind::CommandNotFound | Kind::CommandNotExecutable) => {
            error_streams(&error)
        }
        Err(error) => return Err(error.into()),
    };
    if detach {
        return Ok(reply::empty(StatusCode::OK));
    }

    call.api.remember_exec(id, &attached.input);
    Ok(hijack(&mut call, Source::Open(attached), Vec::new(), state.config.tty, state.config.stdin))
}

/// Returns streams that print Docker's error for a command that couldn't be started.
fn error_streams(error: &Error) -> Attached {
    let (input, _) = mpsc::channel(1);
    let (sender, output) = mpsc::channel(1);
    let text = format!("OCI runtime exec failed: exec failed: unable to start container process: {error}: unknown\r\n");
    // This can't fail, because the channel is new and empty.
    let _ = sender.try_send(Output::Stdout(text.into()));
    Attached { input, output }
}

/// `POST /exec/{id}/resize`
pub(crate) async fn resize(call: &Call, id: &str) -> Result {
    let Resize { height, width } = call.query()?;
    let height = height.unwrap_or(0);
    let width = width.unwrap_or(0);
    call.api.engine.runtime().exec_resize(id, height, width)?;
    call.api.resize_exec(id, height, width).await;
    Ok(reply::empty(StatusCode::OK))
}

/// `GET /exec/{id}/json`
pub(crate) fn inspect(call: &Call, id: &str) -> Result {
    let state = call.api.engine.runtime().exec_inspect(id)?;
    let entrypoint = state.config.args.first().map_or("", String::as_str);
    let arguments = state.config.args.get(1..).unwrap_or_default();

    Ok(reply::json(json!({
        "ID": state.id,
        "Running": state.running,
        "ExitCode": state.exit_code,
        "ProcessConfig": {
            "tty": state.config.tty, "entrypoint": entrypoint, "arguments": arguments,
            "privileged": state.config.privileged, "user": state.config.user,
        },
        "OpenStdin": state.config.stdin,
        "OpenStderr": true,
        "OpenStdout": true,
        "CanRemove": false,
        "ContainerID": state.container.as_str(),
        "DetachKeys": "",
        "Pid": state.pid.unwrap_or(0),
    })))
}
