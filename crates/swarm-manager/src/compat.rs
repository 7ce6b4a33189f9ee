//! Released names that only forward to their replacements.
//!
//! `consensus::Remains` stays beside its target, because re-exporting it from here would form an import cycle.

use swarm_types::Annotations;

use crate::init_options;
use crate::task_template::TaskContext;

/// Validates the `--default-addr-pool` and `--default-addr-pool-mask-length` options of `docker swarm init`, using
/// Docker's error messages. A `size` of 0 selects the default.
pub fn check(pools: &[String], size: u32) -> Result<(), String> {
    init_options::check_pools(pools, size).map_err(|error| error.to_string())
}

/// Validates the `--data-path-port` option of `docker swarm init`, using Docker's error message. Port 0 selects the
/// default.
pub fn check_data_path_port(port: u32) -> Result<(), String> {
    init_options::check_data_path_port(port).map_err(|error| error.to_string())
}

impl TaskContext {
    /// The former name of [`sample`](Self::sample).
    #[deprecated(since = "0.2.0", note = "renamed to `sample`")]
    pub fn imagined(service: &Annotations) -> Self {
        Self::sample(service)
    }
}
