//! The properties of a service that depend on what its health check does when the server breaks.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The result of running a task's health check against a broken server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum HealthCheck {
    /// It fails both when `/health` returns an error and when the server is down.
    Effective,
    /// There is none, or it's disabled.
    Missing,
    /// It passes although `/health` returns an error.
    PassesOnError,
    /// It passes although nothing listens.
    PassesWithoutServer,
    /// It doesn't request `/health` from the task's own server.
    AsksElsewhere,
    /// It fails, but the task would be given more than 15 minutes.
    TooSlow,
    /// No task runs with the service's current settings, so it couldn't be tried.
    Untried,
}

impl HealthCheck {
    /// Returns the value of the `health_check` property.
    pub(super) fn words(self) -> &'static str {
        match self {
            Self::Effective => "detects failures",
            Self::Missing => "is missing or disabled",
            Self::PassesOnError => "passes even when `/health` returns an error",
            Self::PassesWithoutServer => "passes even when the server is down",
            Self::AsksElsewhere => "doesn't request `/health` from its own task",
            Self::TooSlow => "takes more than 15 minutes to fail",
            Self::Untried => "can't be tried until a task runs with the current settings",
        }
    }
}

/// Returns the value of the `bad_release` property: what would happen to an update whose tasks are all unhealthy.
pub(super) fn bad_release(properties: &Value, health: HealthCheck) -> String {
    if properties["update_failure_action"] != "rollback" {
        let action = properties["update_failure_action"].as_str().unwrap_or_default();
        return format!("not rolled back, because the failure action is {action}");
    }
    if properties["update_max_failure_ratio"].as_f64().is_some_and(|ratio| ratio >= 1.0) {
        return "not rolled back, because the maximum failure ratio allows every task to fail".to_owned();
    }
    if properties["update_order"] == "start-first" && is_full(properties) == Some(true) {
        return "stuck, because no node has room for the first new task".to_owned();
    }

    match health {
        HealthCheck::Effective => "rolled back".to_owned(),
        HealthCheck::Untried => format!("unknown, because the health check {}", health.words()),
        _ => format!("not noticed, because the health check {}", health.words()),
    }
}

/// Returns whether every allowed node is at its limit of replicas, or `None` if there is no limit.
fn is_full(properties: &Value) -> Option<bool> {
    let nodes = properties["allowed_nodes"].as_array()?.len() as u64;
    Some(properties["max_per_node"].as_u64()?.saturating_mul(nodes) <= properties["replicas"].as_u64()?)
}
