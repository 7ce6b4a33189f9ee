//! Released names that have since been replaced. Each one forwards to its successor.

use container_runtime::ContainerId;

use crate::{DesiredPort, DesiredPorts, Engine, MAX_PORTS, Offer};

/// Deprecated alias for [`MAX_PORTS`].
#[deprecated(since = "0.2.0", note = "renamed to `MAX_PORTS`")]
pub const MOST_PORTS: usize = MAX_PORTS;

/// Deprecated alias for [`DesiredPort`].
#[deprecated(since = "0.2.0", note = "renamed to `DesiredPort`")]
pub type PortWish = DesiredPort;

/// Deprecated alias for [`DesiredPorts`].
#[deprecated(since = "0.2.0", note = "renamed to `DesiredPorts`")]
pub type PortWishes = DesiredPorts;

impl Engine {
    /// Deprecated alias for [`is_used_by_build`](Self::is_used_by_build).
    #[deprecated(since = "0.2.0", note = "renamed to `is_used_by_build`")]
    pub fn is_underway(&self, image: &str) -> bool {
        self.is_used_by_build(image)
    }

    /// Deprecated alias for [`emit_container_event`](Self::emit_container_event).
    #[deprecated(since = "0.2.0", note = "renamed to `emit_container_event`")]
    pub fn tell(&self, id: &ContainerId, action: &str, extra: &[(&str, &str)]) {
        self.emit_container_event(id, action, extra)
    }

    /// Deprecated alias for [`emit_event`](Self::emit_event).
    #[deprecated(since = "0.2.0", note = "renamed to `emit_event`")]
    pub fn tell_of(&self, kind: &'static str, action: &str, id: &str, attributes: &[(&str, &str)]) {
        self.emit_event(kind, action, id, attributes)
    }
}

impl Offer {
    /// Like [`parse`](Self::parse), but returns only the error's message.
    pub fn read(labels: &[String], resources: &[String]) -> Result<Self, String> {
        Self::parse(labels, resources).map_err(|error| error.to_string())
    }
}
