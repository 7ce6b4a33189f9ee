//! Builds container and service health checks from `--health-*` and `--no-healthcheck`.

use super::json::set;
use serde_json::{Value, json};

/// Invalid health check flags.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HealthError {
    #[error("--no-healthcheck conflicts with --health-* options")]
    Conflict,
    #[error("--health-retries cannot be negative")]
    NegativeRetries,
}

/// The values of the health check flags.
pub(super) struct HealthFlags<'a> {
    pub command: Option<&'a str>,
    pub retries: Option<i64>,
    pub off: Option<bool>,
    /// The health check's durations, as pairs of API field name and value in nanoseconds.
    pub times: [(&'static str, Option<i64>); 4],
}

/// Extracts [`HealthFlags`] from the flags of a container or of a service. This is a macro so that it works on both
/// flag structs, which are separate types because their help texts differ.
macro_rules! health_flags {
    ($flags:expr) => {
        $crate::spec::health::HealthFlags {
            command: $flags.health_cmd.as_deref(),
            retries: $flags.health_retries,
            off: $flags.no_healthcheck,
            times: [
                ("Interval", $flags.health_interval),
                ("Timeout", $flags.health_timeout),
                ("StartPeriod", $flags.health_start_period),
                ("StartInterval", $flags.health_start_interval),
            ],
        }
    };
}
pub(super) use health_flags;

impl HealthFlags<'_> {
    /// Returns the health check in Engine API format, or `None` if no flag configures one.
    pub fn check(&self) -> Result<Option<Value>, HealthError> {
        let command = self.command.unwrap_or_default();
        let retries = self.retries.unwrap_or_default();
        let given = !command.is_empty() || retries != 0 || self.times.iter().any(|(_, time)| time.is_some());

        if self.off == Some(true) {
            if given {
                return Err(HealthError::Conflict);
            }
            return Ok(Some(json!({ "Test": ["NONE"] })));
        }
        if !given {
            return Ok(None);
        }
        if retries < 0 {
            return Err(HealthError::NegativeRetries);
        }

        let mut health = json!({});
        if !command.is_empty() {
            set(&mut health, "Test", json!(["CMD-SHELL", command]));
        }
        for (key, time) in self.times {
            set(&mut health, key, json!(time));
        }
        set(&mut health, "Retries", json!(retries));
        Ok(Some(health))
    }
}
