//! The level of the daemon's log, which `daemon.json` can change while the daemon runs.

use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::reload::Handle;

/// The environment variable that holds a log filter, such as `swarm_node=debug`. It overrides `daemon.json`.
const LOG_FILTER: &str = "SWARMLAB_LOG";

/// Replaces the filter of the global subscriber.
pub(crate) struct LogLevel(Box<dyn Fn(EnvFilter)>);

impl LogLevel {
    pub fn of<S: 'static>(handle: Handle<EnvFilter, S>) -> Self {
        Self(Box::new(move |filter| drop(handle.reload(filter))))
    }

    pub fn set(&self, level: LevelFilter) {
        self.0(filter(level));
    }
}

/// Returns the filter for a level. The lines of `audit` always pass, because the lab runner reads them.
pub(crate) fn filter(level: LevelFilter) -> EnvFilter {
    EnvFilter::try_from_env(LOG_FILTER).unwrap_or_else(|_| EnvFilter::new(format!("{level},node_daemon::audit=info")))
}
