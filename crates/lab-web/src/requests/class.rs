//! Joins and leaves a live class, and raises the student's hand.

use std::sync::Arc;
use std::time::Duration;

use classroom::room::code::Invitation;
use classroom::room::message::notice;
use serde_json::{Value, json};

use super::error::{RequestError, Result};
use super::labs;
use crate::message::Target;
use crate::state::{AppState, lock};
use lab_learner::class::client::Client;
use lab_learner::progress_file::ProgressFile;
use lab_learner::{class, hand};
use lab_runner::error::CliError;

/// How long to wait for the teacher's server.
const TIMEOUT: Duration = Duration::from_secs(8);

/// Returns what a class works on, and the notice that a student reads before joining it.
pub fn find(address: &str) -> Result<Value> {
    let invitation: Invitation = address.parse().map_err(CliError::Usage)?;
    let welcome = Client::new(&invitation)?.welcome(TIMEOUT)?;

    let notice = notice(&welcome.title, &invitation.address);
    Ok(json!({ "title": welcome.title, "chapter": welcome.chapter, "notice": notice }))
}

/// Joins a class and starts its lab, whose daemon reports to the teacher.
pub fn join(app: &Arc<AppState>, target: &Target, address: &str, name: &str) -> Result {
    let _lifecycle = lock(&app.lifecycle);
    labs::start(app, target, &[format!("--class={address}"), format!("--name={name}")])
}

/// Leaves the class, and has its server delete the student's data.
pub fn leave(app: &AppState) -> Result {
    let student = ProgressFile::edit(ProgressFile::leave_class)?;
    app.wake();
    student.map_or(Ok(()), |student| class::forget(&student, TIMEOUT).map_err(RequestError::NotDeleted))
}

/// Raises or lowers the student's hand.
pub fn set_hand(app: &AppState, up: bool) -> Result {
    labs::running(app).ok_or(RequestError::NotRunning)?;
    let reported = hand::set(up)?;
    app.wake();
    reported.map_err(RequestError::NotReported)
}
