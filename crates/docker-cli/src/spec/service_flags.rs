//! The flags for creating and updating a service.

use super::kinds::{
    Config, CredentialSpec, DnsSearch, ExtraHost, GenericResource, Ip, Mount, Network, Port, Preference, Secret,
    Ulimit, Words,
};
use crate::flags::{Bytes, Cpus, Duration, Label, List, PairList, PositiveDuration, Variable};

crate::flags! {
    /// Flags that `docker service create` and `docker service update` share.
    #[derive(PartialEq)]
    pub struct ServiceFlags;
    cap_add: List, "Add a Linux capability";
    cap_drop: List, "Drop a Linux capability";
    credential_spec: Option<CredentialSpec>, "Managed service account (Windows)";
    detach ('d'): bool, "Do not wait for the service to converge";
    entrypoint: Option<Words>, "Override the image's entrypoint";
    health_cmd: Option<String>, "Health check command";
    health_interval: Option<PositiveDuration>, "Time between health checks";
    health_retries: Option<i64>, "Failures in a row that make the task unhealthy";
    health_start_interval: Option<PositiveDuration>, "Time between health checks while the task starts";
    health_start_period: Option<PositiveDuration>, "Startup period during which failed checks do not count";
    health_timeout: Option<PositiveDuration>, "Timeout of each health check";
    hostname: Option<String>, "Hostname inside the containers";
    init: Option<bool>, "Run a small init in each container";
    isolation: Option<String>, "Isolation of the containers (Windows)";
    limit_cpu: Option<Cpus>, "CPU limit per task";
    limit_memory: Option<Bytes>, "Memory limit per task";
    limit_pids: Option<i64>, "Maximum number of processes per task (0 for unlimited)";
    log_driver: Option<String>, "Logging driver";
    log_opt: PairList, "Options for the log driver";
    max_concurrent: Option<u64>, "Maximum number of concurrent job tasks (defaults to --replicas)";
    no_healthcheck: Option<bool>, "Disable the image's health check";
    no_resolve_image: Option<bool>, "Do not ask the registry for the image's digest";
    oom_score_adj: Option<i64>, "OOM score adjustment, -1000 to 1000";
    quiet ('q'): bool, "Do not show progress";
    read_only: Option<bool>, "Make the containers' root file system read-only";
    replicas: Option<u64>, "Number of tasks";
    replicas_max_per_node: Option<u64>, "Maximum number of tasks per node (0 for unlimited)";
    reserve_cpu: Option<Cpus>, "CPUs to reserve for each task";
    reserve_memory: Option<Bytes>, "Memory to reserve for each task";
    restart_condition: Option<String>, "\"none\", \"on-failure\" or \"any\" (default \"any\")";
    restart_delay: Option<Duration>, "Time before a restart (default 5s)";
    restart_max_attempts: Option<u64>, "Maximum number of restarts";
    restart_window: Option<Duration>, "Time window in which restarts are counted";
    rollback_delay: Option<Duration>, "Delay between task rollbacks (default 0s)";
    rollback_failure_action: Option<String>, "\"pause\" or \"continue\" (default \"pause\")";
    rollback_max_failure_ratio: Option<f64>, "Fraction of tasks that may fail during a rollback";
    rollback_monitor: Option<Duration>, "How long to monitor each task for failure (default 5s)";
    rollback_order: Option<String>, "\"start-first\" or \"stop-first\" (default \"stop-first\")";
    rollback_parallelism: Option<u64>, "Number of tasks to roll back at a time (0 for all)";
    stop_grace_period: Option<Duration>, "Time to wait before killing a container (default 10s)";
    stop_signal: Option<String>, "Signal that stops a container";
    tty ('t'): Option<bool>, "Give the containers a terminal";
    update_delay: Option<Duration>, "Delay between task updates (default 0s)";
    update_failure_action: Option<String>, "\"pause\", \"continue\" or \"rollback\" (default \"pause\")";
    update_max_failure_ratio: Option<f64>, "Fraction of tasks that may fail during an update";
    update_monitor: Option<Duration>, "How long to monitor each task for failure (default 5s)";
    update_order: Option<String>, "\"start-first\" or \"stop-first\" (default \"stop-first\")";
    update_parallelism: Option<u64>, "Number of tasks to update at a time (0 for all)";
    user ('u'): Option<String>, "User of the processes, NAME|UID[:GROUP|GID]";
    with_registry_auth: Option<bool>, "Send the registry credentials to the nodes";
    workdir ('w'): Option<String>, "Working directory inside the containers";
}

crate::flags! {
    /// Flags of `docker service create`.
    pub struct NewServiceFlags;
    ..shared: ServiceFlags;
    config: Config, "Config to give to the tasks";
    constraint: List, "Placement constraint";
    container_label: Label, "Label of the containers";
    dns: Ip, "DNS server";
    dns_option: List, "DNS option";
    dns_search: DnsSearch, "DNS search domain";
    endpoint_mode: String = "vip", "\"vip\" or \"dnsrr\"";
    env ('e'): Variable, "Set an environment variable";
    env_file: List, "Read environment variables from a file";
    generic_resource: GenericResource, "User-defined resource to reserve";
    group: List, "Supplementary group of the processes";
    host: ExtraHost, "Add an /etc/hosts entry, HOST:IP";
    label ('l'): Label, "Label of the service";
    mode: String = "replicated", "\"replicated\", \"global\", \"replicated-job\" or \"global-job\"";
    mount: Mount, "Add a volume, bind or tmpfs mount";
    name: String, "Name of the service";
    network: Network, "Network to attach to";
    placement_pref: Preference, "How to spread tasks, spread=LABEL";
    publish ('p'): Port, "Publish a port";
    secret: Secret, "Secret to give to the tasks";
    sysctl: PairList, "Kernel parameter for the containers";
    ulimit: Ulimit, "Resource limit of the processes";
}

crate::flags! {
    /// Flags of `docker service update`.
    #[derive(PartialEq)]
    pub struct ServiceChanges;
    ..shared: ServiceFlags;
    args: Option<Words>, "Arguments of the command";
    config_add: Config, "Add a config";
    config_rm: List, "Remove a config";
    constraint_add: List, "Add a placement constraint";
    constraint_rm: List, "Remove a placement constraint";
    container_label_add: Label, "Set a label of the containers";
    container_label_rm: List, "Remove a container label";
    dns_add: Ip, "Add a DNS server";
    dns_option_add: List, "Add a DNS option";
    dns_option_rm: List, "Remove a DNS option";
    dns_rm: List, "Remove a DNS server";
    dns_search_add: DnsSearch, "Add a DNS search domain";
    dns_search_rm: List, "Remove a DNS search domain";
    endpoint_mode: Option<String>, "\"vip\" or \"dnsrr\"";
    env_add: Variable, "Set an environment variable";
    env_rm: List, "Remove an environment variable";
    force: Option<bool>, "Replace all tasks even if nothing changed";
    generic_resource_add: GenericResource, "Add a user-defined resource";
    generic_resource_rm: List, "Remove a user-defined resource";
    group_add: List, "Add a supplementary group";
    group_rm: List, "Remove a supplementary group";
    host_add: ExtraHost, "Add an /etc/hosts entry, HOST:IP";
    host_rm: List, "Remove an /etc/hosts entry, HOST:IP";
    image: Option<String>, "New image";
    label_add: Label, "Set a label of the service";
    label_rm: List, "Remove a service label";
    mount_add: Mount, "Add a mount";
    mount_rm: List, "Remove a mount by its target path";
    network_add: Network, "Attach to a network";
    network_rm: List, "Detach from a network";
    placement_pref_add: Preference, "Add a placement preference";
    placement_pref_rm: Preference, "Remove a placement preference";
    publish_add: Port, "Publish a port";
    publish_rm: Port, "Remove a published port by its target port";
    rollback: Option<bool>, "Roll back to the previous spec";
    secret_add: Secret, "Add a secret";
    secret_rm: List, "Remove a secret";
    sysctl_add: PairList, "Set a kernel parameter";
    sysctl_rm: List, "Remove a kernel parameter";
    ulimit_add: Ulimit, "Set a ulimit";
    ulimit_rm: List, "Remove a ulimit";
}
