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
use std::ops::ControlFlow::{self, Break, Continue};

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
    let mut waiter = Waiter {
        context,
        name,
        screen: Screen::new(context, quiet).await,
        monitor: monitor_override(context).unwrap_or(MONITOR),
        converged_since: None,
        is_rollback: false,
        final_message: None,
    };
    let mut service = get(context, name).await?;
    let mut watch = Watch::new(&service)?;

    while waiter.poll(&service, &mut watch).await?.is_continue() {
        if !waiter.screen.pause().await {
            waiter.report_interrupt();
            break;
        }
        service = get(context, name).await?;
    }
    Ok(())
}

/// What the wait for one service remembers between polls. Times are in nanoseconds.
struct Waiter<'a> {
    context: &'a Context,
    name: &'a str,
    screen: Screen<'a>,
    /// How long the tasks must keep running.
    monitor: i128,
    /// Since when all tasks have been running, if they are.
    converged_since: Option<i128>,
    is_rollback: bool,
    final_message: Option<Message>,
}

impl Waiter<'_> {
    /// Shows the current progress, and decides whether to keep waiting.
    async fn poll(&mut self, service: &Value, watch: &mut Watch) -> Result<ControlFlow<()>> {
        let monitor = int(service, "Spec.UpdateConfig.Monitor");
        if monitor != 0 {
            self.monitor = monitor.into();
        }
        if self.follow_update(service)?.is_break() {
            return Ok(Break(()));
        }

        // The wait is over once the tasks have run for long enough.
        let now = self.context.host().now().as_nanos();
        if self.converged_since.is_some_and(|since| now - since >= self.monitor) {
            self.screen.show(&Message::new("verify", format!("Service {} converged", self.name)));
            if let Some(message) = &self.final_message {
                self.screen.show(message);
            }
            return Ok(Break(()));
        }

        let tasks = tasks(self.context, text(service, "ID")).await?;
        let active = active_nodes(self.context).await?;
        let (messages, is_converged) = watch.update(service, &tasks, &active, self.is_rollback);
        for message in &messages {
            self.screen.show(message);
        }

        // A job is done as soon as it converges. A service has to stay converged.
        if is_converged && at(service, "JobStatus").is_some() {
            self.screen.plain("job complete");
            return Ok(Break(()));
        }
        if is_converged {
            self.count_down();
        } else if self.converged_since.take().is_some() {
            self.screen.show(&Message::new("verify", "Detected task failure"));
        }
        Ok(Continue(()))
    }

    /// Follows the state of an update or rollback. Fails if it is paused.
    fn follow_update(&mut self, service: &Value) -> Result<ControlFlow<()>> {
        let is_converged = self.converged_since.is_some();
        let message = text(service, "UpdateStatus.Message");

        match text(service, "UpdateStatus.State") {
            "updating" => self.is_rollback = false,
            // A completed update ends the wait, unless the countdown that verifies the tasks has already started.
            "completed" if !is_converged => return Ok(Break(())),
            "paused" => return Err(CliError::new(format!("service update paused: {message}"))),
            "rollback_started" => {
                // Announce the rollback only at the first poll that sees it.
                if !self.is_rollback && !message.is_empty() {
                    self.screen.show(&Message::new("rollback", message));
                }
                self.is_rollback = true;
            }
            "rollback_paused" => {
                return Err(CliError::new(format!("service rollback paused: {message}")));
            }
            "rollback_completed" => {
                if !is_converged {
                    self.final_message = Some(Message::new("rollback", message));
                }
                self.is_rollback = true;
            }
            _ => {}
        }
        Ok(Continue(()))
    }

    /// Starts or continues the period in which the tasks must keep running, and shows how much of it is left.
    fn count_down(&mut self) {
        let now = self.context.host().now().as_nanos();
        let since = *self.converged_since.get_or_insert(now);
        let wait = self.monitor - (now - since);
        if wait >= 0 {
            // Round the remaining time up to whole seconds. A time that is already a whole number of seconds stays
            // unchanged.
            let seconds = (wait - 1).max(0) / 1_000_000_000 + 1;
            self.screen
                .show(&Message::new("verify", format!("Waiting {seconds} seconds to verify that tasks are stable...")));
        }
    }

    fn report_interrupt(&mut self) {
        if self.converged_since.is_none() {
            self.screen.plain("Operation continuing in background.");
            self.screen.plain(&format!("Use `docker service ps {}` to check progress.", self.name));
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
