//! Waits for a service to converge and shows its progress.

use super::get;
use crate::commands::screen::Screen;
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::progress::{Message, Watch};
use crate::spec::json::{at, int, text};
use docker_api::query::ListFiltered;
use serde_json::Value;
use std::collections::BTreeSet;

/// How long all tasks must keep running before the service counts as converged, in nanoseconds. The service's
/// `UpdateConfig.Monitor` setting overrides this default.
const MONITOR: i128 = 5_000_000_000;

/// Reads the environment variable [`crate::MONITOR`], which overrides how long tasks must keep running to count as
/// stable. Returns that time in nanoseconds.
fn monitor_override(context: &Context) -> Option<i128> {
    let millis: u32 = context.host().env(crate::MONITOR)?.parse().ok()?;
    Some(i128::from(millis) * 1_000_000)
}

/// Waits for the service to converge. If `quiet` is set, no progress is printed.
pub async fn converged(context: &Context, name: &str, quiet: bool) -> Result {
    let mut screen = Screen::new(context, quiet).await;
    let mut watch: Option<Watch> = None;
    let (mut converged, mut since, mut rollback) = (false, None, false);
    let mut monitor = monitor_override(context).unwrap_or(MONITOR);
    let mut final_message: Option<Message> = None;
    loop {
        let service = get(context, name).await?;
        if int(&service, "Spec.UpdateConfig.Monitor") != 0 {
            monitor = int(&service, "Spec.UpdateConfig.Monitor").into();
        }
        let watch = match &mut watch {
            Some(watch) => watch,
            None => watch.insert(Watch::new(&service)?),
        };
        let message = text(&service, "UpdateStatus.Message");
        match text(&service, "UpdateStatus.State") {
            "updating" => rollback = false,
            "completed" if !converged => return Ok(()),
            "paused" => return Err(CliError::new(format!("service update paused: {message}"))),
            "rollback_started" => {
                if !rollback && !message.is_empty() {
                    screen.show(&Message::new("rollback", message));
                }
                rollback = true;
            }
            "rollback_paused" => {
                return Err(CliError::new(format!("service rollback paused: {message}")));
            }
            "rollback_completed" => {
                if !converged {
                    final_message = Some(Message::new("rollback", message));
                }
                rollback = true;
            }
            _ => {}
        }
        let now = context.host().now().as_nanos();
        if converged && since.is_some_and(|since| now - since >= monitor) {
            screen.show(&Message::new("verify", format!("Service {name} converged")));
            if let Some(message) = &final_message {
                screen.show(message);
            }
            return Ok(());
        }
        let tasks = tasks(context, text(&service, "ID")).await?;
        let active = active_nodes(context).await?;
        let (messages, done) = watch.update(&service, &tasks, &active, rollback);
        for message in &messages {
            screen.show(message);
        }
        converged = done;
        if converged {
            if at(&service, "JobStatus").is_some() {
                screen.plain("job complete");
                return Ok(());
            }
            let now = context.host().now().as_nanos();
            let wait = monitor - (now - *since.get_or_insert(now));
            if wait >= 0 {
                // Round the remaining time up to whole seconds. A time that is already a whole number of seconds stays
                // unchanged.
                let seconds = (wait - 1).max(0) / 1_000_000_000 + 1;
                screen.show(&Message::new(
                    "verify",
                    format!("Waiting {seconds} seconds to verify that tasks are stable..."),
                ));
            }
        } else if since.take().is_some() {
            screen.show(&Message::new("verify", "Detected task failure"));
        }
        if !screen.pause().await {
            if !converged {
                screen.plain("Operation continuing in background.");
                screen.plain(&format!("Use `docker service ps {name}` to check progress."));
            }
            return Ok(());
        }
    }
}

async fn tasks(context: &Context, service: &str) -> Result<Vec<Value>> {
    let mut query = ListFiltered::default();
    query.filters.add("service", service);
    // This undocumented filter selects only the tasks that match the current spec.
    query.filters.add("_up-to-date", "true");
    Ok(context.client.list("/tasks", &query).await?)
}

/// Returns the IDs of the nodes that are not down.
pub async fn active_nodes(context: &Context) -> Result<BTreeSet<String>> {
    let nodes = context.client.list("/nodes", &ListFiltered::default()).await?;
    let active = nodes.iter().filter(|node| text(node, "Status.State") != "down");
    Ok(active.map(|node| text(node, "ID").to_owned()).collect())
}
