//! `docker update`: changes the resource limits and restart policy of an existing container.

use container_runtime::{ContainerId, Error, Kind, Result};

use super::Engine;
use super::request::{RestartPolicy, Update};

impl Engine {
    /// Updates a container, with immediate effect if it is running. Returns warnings for limits that can't be enforced.
    pub async fn update(&self, id: &ContainerId, change: Update) -> Result<Vec<String>> {
        let entry = self.entry(id)?;
        if entry.record().auto_remove && change.restart.is_some_and(|policy| policy != RestartPolicy::No) {
            let reason = "Restart policy cannot be updated because AutoRemove is enabled for the container";
            return Err(Error::new(Kind::Conflict, format!("Cannot update container {id}: {reason}")));
        }

        let warnings = self.limit_warnings(&change.resources);
        let total = change.host_json.get("MemorySwap").and_then(serde_json::Value::as_i64);
        self.inner.runtime.update_with_swap(id, change.resources, total).await?;

        {
            let mut record = entry.record();
            if let Some(policy) = change.restart {
                record.restart = policy;
            }
            for (key, value) in change.host_json {
                record.host_json[key] = value;
            }
        }

        self.save(id)?;
        self.emit_container_event(id, "update", &[]);
        Ok(warnings)
    }
}
