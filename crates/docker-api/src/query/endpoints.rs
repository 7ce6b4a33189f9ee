//! One struct per endpoint that takes query parameters.

use super::{Query, QueryError, QueryParams, QueryValue};
use crate::filters::Filters;

macro_rules! endpoint {
    ($(#[$doc:meta])* $name:ident { $($(#[$field_doc:meta])* $field:ident: $type:ty = $key:literal),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Default, PartialEq, Eq)]
        pub struct $name { $($(#[$field_doc])* pub $field: $type),* }

        impl QueryParams for $name {
            fn read(query: &Query) -> Result<Self, QueryError> {
                Ok(Self { $($field: QueryValue::read(query, $key)?),* })
            }

            fn write(&self, query: &mut Query) {
                $(self.$field.write($key, query);)*
            }
        }
    };
}

endpoint! {
    /// The parameters of the list endpoints that accept only filters: nodes, tasks, networks, volumes, secrets and
    /// configs.
    ListFiltered {
        /// The filters. The supported keys depend on the endpoint.
        filters: Filters = "filters",
    }
}
endpoint! {
    /// `GET /services`
    ListServices {
        /// Filters by `id`, `label`, `mode` or `name`.
        filters: Filters = "filters",
        /// Includes `ServiceStatus` with the running and desired task counts (API 1.41 and later).
        status: bool = "status",
    }
}
endpoint! {
    /// `GET /services/{id}`
    InspectService {
        /// Fills unset fields with the values that the engine would use.
        insert_defaults: bool = "insertDefaults",
    }
}
endpoint! {
    /// `POST /services/{id}/update`
    UpdateService {
        /// The object version that the client last read. Required.
        version: Option<u64> = "version",
        /// Where to find the registry credentials: `spec` or `previous-spec`.
        registry_auth_from: String = "registryAuthFrom",
        /// Set to `previous` to request a server-side rollback.
        rollback: String = "rollback",
    }
}
endpoint! {
    /// `POST /nodes/{id}/update`, `POST /secrets/{id}/update`, `POST /configs/{id}/update`
    UpdateVersioned {
        /// The object version that the client last read. Required.
        version: Option<u64> = "version",
    }
}
endpoint! {
    /// `DELETE /nodes/{id}`, `POST /swarm/leave`, `DELETE /volumes/{name}`
    Forced {
        /// Performs the operation even if it would normally be rejected.
        force: bool = "force",
    }
}
endpoint! {
    /// `POST /swarm/update`
    UpdateSwarm {
        /// The object version that the client last read. Required.
        version: Option<u64> = "version",
        /// Rotates the worker join token.
        rotate_worker_token: bool = "rotateWorkerToken",
        /// Rotates the manager join token.
        rotate_manager_token: bool = "rotateManagerToken",
        /// Rotates the unlock key.
        rotate_manager_unlock_key: bool = "rotateManagerUnlockKey",
    }
}
endpoint! {
    /// `GET /services/{id}/logs`, `GET /tasks/{id}/logs`, `GET /containers/{id}/logs`
    Logs {
        /// Prefixes each message with the task's `key=value` attributes.
        details: bool = "details",
        /// Keeps the stream open.
        follow: bool = "follow",
        /// Includes standard output.
        stdout: bool = "stdout",
        /// Includes standard error.
        stderr: bool = "stderr",
        /// Returns only messages after this time. See [`crate::time::parse_param`].
        since: String = "since",
        /// Returns only messages before this time.
        until: String = "until",
        /// Prefixes each message with a timestamp.
        timestamps: bool = "timestamps",
        /// The number of messages to return from the end of the log, or `all`.
        tail: String = "tail",
    }
}
endpoint! {
    /// `GET /containers/json`
    ListContainers {
        /// Includes stopped containers.
        all: bool = "all",
        /// Returns at most this many of the newest containers.
        limit: Option<i64> = "limit",
        /// Includes container sizes.
        size: bool = "size",
        /// Filters by `ancestor`, `id`, `label`, `name`, `status`, `health`, `is-task` and others.
        filters: Filters = "filters",
        /// Returns only containers created after the container with this name or ID. This is the legacy form of the
        /// `since` filter.
        since: String = "since",
        /// Returns only containers created before the container with this name or ID. This is the legacy form of the
        /// `before` filter.
        before: String = "before",
    }
}
endpoint! {
    /// `POST /containers/create`
    CreateContainer {
        /// The container name. The engine generates one if this is empty.
        name: String = "name",
        /// The platform as `os/arch`. If set, it is checked against the image.
        platform: String = "platform",
    }
}
endpoint! {
    /// `GET /containers/{id}/json`
    InspectContainer {
        /// Includes the container's size.
        size: bool = "size",
    }
}
endpoint! {
    /// `POST /containers/{id}/start`
    StartContainer {
        /// The key sequence for detaching from the container.
        detach_keys: String = "detachKeys",
    }
}
endpoint! {
    /// `POST /containers/{id}/stop`, `POST /containers/{id}/restart`
    StopContainer {
        /// Overrides the container's stop signal.
        signal: String = "signal",
        /// The grace period in seconds, or -1 to wait forever. Defaults to the container's stop timeout.
        timeout: Option<i64> = "t",
    }
}
endpoint! {
    /// `POST /containers/{id}/kill`
    KillContainer {
        /// The signal name or number. Defaults to `SIGKILL`.
        signal: String = "signal",
    }
}
endpoint! {
    /// `POST /containers/{id}/wait`
    WaitContainer {
        /// The state to wait for: `not-running` (the default), `next-exit` or `removed`.
        condition: String = "condition",
    }
}
endpoint! {
    /// `DELETE /containers/{id}`
    RemoveContainer {
        /// Also removes the container's anonymous volumes.
        volumes: bool = "v",
        /// Removes the container even if it is running.
        force: bool = "force",
        /// Removes a legacy container link (`--link`) instead of the container.
        link: bool = "link",
    }
}
endpoint! {
    /// `POST /containers/{id}/attach`
    AttachContainer {
        /// The key sequence for detaching from the container.
        detach_keys: String = "detachKeys",
        /// Sends the container's earlier output first.
        logs: bool = "logs",
        /// Streams new output as it is produced.
        stream: bool = "stream",
        /// Attaches to standard input.
        stdin: bool = "stdin",
        /// Attaches to standard output.
        stdout: bool = "stdout",
        /// Attaches to standard error.
        stderr: bool = "stderr",
    }
}
endpoint! {
    /// `POST /containers/{id}/resize`, `POST /exec/{id}/resize`
    Resize {
        /// The terminal height in rows.
        height: Option<u16> = "h",
        /// The terminal width in columns.
        width: Option<u16> = "w",
    }
}
endpoint! {
    /// `GET /containers/{id}/top`
    TopContainer {
        /// The arguments for `ps`. Defaults to `-ef`.
        ps_args: String = "ps_args",
    }
}
endpoint! {
    /// `GET /containers/{id}/stats`
    StatsContainer {
        /// Streams samples continuously. Defaults to true.
        stream: Option<bool> = "stream",
        /// Responds as soon as one sample of resource usage is available, instead of waiting for two samples. Applies
        /// only with `stream=false`.
        one_shot: bool = "one-shot",
    }
}
endpoint! {
    /// `POST /containers/{id}/rename`
    RenameContainer {
        /// The new name.
        name: String = "name",
    }
}
endpoint! {
    /// `GET /images/json`
    ListImages {
        /// Includes intermediate images.
        all: bool = "all",
        /// Filters by `dangling`, `label`, `reference`, `before`, `since` or `until`.
        filters: Filters = "filters",
        /// Includes digests.
        digests: bool = "digests",
        /// Includes `SharedSize`.
        shared_size: bool = "shared-size",
        /// Includes `Manifests`.
        manifests: bool = "manifests",
    }
}
endpoint! {
    /// `POST /images/load`
    LoadImages {
        /// Omits progress messages from the response.
        quiet: bool = "quiet",
        /// The platforms to load. Each value is a JSON object in the OCI platform format.
        platform: Vec<String> = "platform",
    }
}
endpoint! {
    /// `GET /images/get`
    SaveImages {
        /// The names or IDs of the images.
        names: Vec<String> = "names",
        /// The platforms to save. Each value is a JSON object in the OCI platform format.
        platform: Vec<String> = "platform",
    }
}
endpoint! {
    /// `POST /images/create` (pull)
    CreateImage {
        /// Image to pull.
        from_image: String = "fromImage",
        /// Archive to import.
        from_src: String = "fromSrc",
        /// Repository for the import.
        repo: String = "repo",
        /// Tag or digest.
        tag: String = "tag",
        /// The platform as `os/arch`.
        platform: String = "platform",
        /// The commit message for the imported image.
        message: String = "message",
        /// Dockerfile instructions to apply to the imported image's configuration.
        changes: Vec<String> = "changes",
    }
}
endpoint! {
    /// `POST /images/{name}/push`
    PushImage {
        /// The tag to push. If empty, all tags are pushed.
        tag: String = "tag",
        /// The platform to push, as an OCI platform in JSON.
        platform: String = "platform",
    }
}
endpoint! {
    /// `POST /images/{name}/tag`
    TagImage {
        /// The target repository.
        repo: String = "repo",
        /// The target tag. Defaults to `latest`.
        tag: String = "tag",
    }
}
endpoint! {
    /// `DELETE /images/{name}`
    RemoveImage {
        /// Removes the image even if other tags or stopped containers refer to it.
        force: bool = "force",
        /// Keeps untagged parent images.
        noprune: bool = "noprune",
    }
}
endpoint! {
    /// `GET /events`
    Events {
        /// Returns events from this time onward. See [`crate::time::parse_param`].
        since: String = "since",
        /// Ends the stream at this time.
        until: String = "until",
        /// Filters by `type`, `event`, `container`, `service`, `node`, `label`, `scope` and others.
        filters: Filters = "filters",
    }
}
endpoint! {
    /// `GET /networks/{id}`
    InspectNetwork {
        /// Includes the tasks and nodes of a swarm network.
        verbose: bool = "verbose",
        /// The network scope: `local`, `swarm` or `global`.
        scope: String = "scope",
    }
}
endpoint! {
    /// `GET /system/df`
    DiskUsage {
        /// The object types to report: `container`, `image`, `volume` or `build-cache`. Defaults to all.
        kinds: Vec<String> = "type",
    }
}
endpoint! {
    /// `GET`, `HEAD` and `PUT /containers/{id}/archive`
    ContainerPath {
        /// The path in the container. Required.
        path: String = "path",
        /// For `PUT`, fails instead of replacing a file with a directory or vice versa.
        same_kind: bool = "noOverwriteDirNonDir",
        /// For `PUT`, makes the container's user the owner of the copied files.
        users: bool = "copyUIDGID",
    }
}
endpoint! {
    /// `POST /commit`
    Commit {
        /// The name or ID of the container.
        container: String = "container",
        /// The repository of the new image.
        repo: String = "repo",
        /// The tag of the new image.
        tag: String = "tag",
        /// The commit message.
        comment: String = "comment",
        /// The author of the image.
        author: String = "author",
        /// Pauses the container during the commit. Defaults to true.
        pause: Option<bool> = "pause",
        /// Dockerfile instructions to apply to the image's configuration.
        changes: Vec<String> = "changes",
    }
}
endpoint! {
    /// `POST /build`
    BuildImage {
        /// The path of the Dockerfile within the build context. Defaults to `Dockerfile`.
        dockerfile: String = "dockerfile",
        /// The names to tag the image with.
        names: Vec<String> = "t",
        /// Returns only the image ID.
        quiet: bool = "q",
        /// Disables the build cache.
        no_cache: bool = "nocache",
        /// Checks the registries for newer base images.
        pull: bool = "pull",
        /// Build arguments as a JSON object.
        arguments: String = "buildargs",
        /// Labels as a JSON object.
        labels: String = "labels",
        /// The stage at which the build stops.
        target: String = "target",
        /// The location of a remote build context, used instead of the request body.
        remote: String = "remote",
        /// The builder version. `2` selects BuildKit.
        version: String = "version",
    }
}
endpoint! {
    /// `POST /build/prune`
    PruneBuilds {
        /// Also removes cache entries that are still usable.
        all: bool = "all",
        /// Filters by `label`, `until` and others.
        filters: Filters = "filters",
    }
}
