//! Container and image events. Docker's event JSON and event filters are implemented elsewhere.

use std::collections::BTreeMap;

use super::health::HealthStatus;
use crate::id::ContainerId;

/// A container or image event.
#[derive(Debug, Clone, PartialEq)]
pub struct Event {
    /// The time of the event, in nanoseconds since the Unix epoch.
    pub at: i64,
    /// The container's ID. Empty for image events.
    pub container: ContainerId,
    /// The container's name.
    pub name: String,
    /// For a container event, the image as named in the container's configuration. For an image event, the affected
    /// image.
    pub image: String,
    /// The container's labels.
    pub labels: BTreeMap<String, String>,
    /// The type of event.
    pub kind: EventKind,
}

/// The type of an [`Event`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EventKind {
    /// The container was created.
    Created,
    /// The container's process started.
    Started,
    /// A signal was sent to the container at a client's request.
    Killed {
        /// The signal number.
        signal: i32,
    },
    /// The container exited.
    Exited {
        /// The exit code, or 128 plus the signal number if the process was killed.
        code: i32,
        /// Whether the kernel's OOM killer killed the container.
        oom: bool,
    },
    /// The container was paused.
    Paused,
    /// The container was unpaused.
    Unpaused,
    /// The health status changed.
    Health(HealthStatus),
    /// An exec instance (a `docker exec` command) was created.
    ExecCreated {
        /// The exec ID.
        exec: String,
        /// Program and arguments.
        command: String,
    },
    /// An exec instance started.
    ExecStarted {
        /// The exec ID.
        exec: String,
        /// Program and arguments.
        command: String,
    },
    /// An exec instance exited.
    ExecDied {
        /// The exec ID.
        exec: String,
        /// The exit code.
        code: i32,
    },
    /// The container was removed.
    Removed,
    /// An image was loaded. The event carries the image ID.
    ImageLoaded,
    /// An image was saved to an archive. The event carries the image ID.
    ImageSaved,
    /// An image was pulled from a registry. The event carries the image name.
    ImagePulled,
    /// An image was pushed to a registry. The event carries the image name.
    ImagePushed,
    /// An image was tagged.
    ImageTagged,
    /// A tag was removed.
    ImageUntagged,
    /// An image was deleted.
    ImageDeleted,
}
