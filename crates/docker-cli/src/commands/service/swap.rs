//! The flags that Docker 29 added to `service create` and `service update`. The released structs of the others can't grow.

use docker_api::ApiVersion;
use serde_json::Value;

use crate::context::Context;
use crate::error::{CliError, Result};
use crate::flags::SwapBytes;

crate::flags! {
    #[derive(PartialEq)]
    pub(super) struct SwapFlags;
    memory_swap: Option<SwapBytes>, "Swap that each task may use besides its memory (-1 for unlimited)";
    memory_swappiness: Option<i64>, "How readily memory is swapped, 0 to 100 (-1 for the default)";
}

impl SwapFlags {
    /// Sets the given ones in a service's spec. An older engine would ignore them, so it's an error there.
    pub(super) async fn apply(&self, context: &Context, spec: &mut Value) -> Result {
        for (flag, key, value) in [
            ("memory-swap", "SwapBytes", self.memory_swap),
            ("memory-swappiness", "MemorySwappiness", self.memory_swappiness),
        ] {
            let Some(value) = value else { continue };
            let version = context.client.version().await?;
            if version < ApiVersion::DOCKER_29 {
                return Err(CliError::new(format!(
                    "\"--{flag}\" requires API version 1.52, but the Docker daemon API version is {version}"
                )));
            }
            spec["TaskTemplate"]["Resources"][key] = value.into();
        }
        Ok(())
    }
}
