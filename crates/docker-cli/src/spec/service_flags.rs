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
    cap_add: List, "Give the processes a capability";
    cap_drop: List, "Take a capability from the processes";
    credential_spec: Option<CredentialSpec>, "Managed service account (Windows)";
    detach ('d'): bool, "Do not wait until the service is as it should be";
    entrypoint: Option<Words>, "Command instead of the image's";
    health_cmd: Option<String>, "Command that tells whether the task is healthy";
    health_interval: Option<PositiveDuration>, "Time between health checks";
    health_retries: Option<i64>, "Failures in a row that make the task unhealthy";
    health_start_interval: Option<PositiveDuration>, "Time between health checks while the task starts";
    health_start_period: Option<PositiveDuration>, "Time for the task to start, in which failures do not count";
    health_timeout: Option<PositiveDuration>, "Longest time of one health check";
    hostname: Option<String>, "Hostname inside the containers";
    init: Option<bool>, "Run a small init in each container";
    isolation: Option<String>, "Isolation of the containers (Windows)";
    limit_cpu: Option<Cpus>, "Most CPUs of a task";
    limit_memory: Option<Bytes>, "Most memory of a task";
    limit_pids: Option<i64>, "Most processes of a task, 0 is any number";
    log_driver: Option<String>, "Where logs go";
    log_opt: PairList, "Options for the log driver";
    max_concurrent: Option<u64>, "Most tasks of a job at one time (default as --replicas)";
    no_healthcheck: Option<bool>, "Switch the image's health check off";
    no_resolve_image: Option<bool>, "Do not ask the registry for the image's digest";
    oom_score_adj: Option<i64>, "Preference of the out-of-memory killer, -1000 to 1000";
    quiet ('q'): bool, "No progress";
    read_only: Option<bool>, "Make the containers' root file system read-only";
    replicas: Option<u64>, "Number of tasks";
    replicas_max_per_node: Option<u64>, "Most tasks on one node, 0 is any number";
    reserve_cpu: Option<Cpus>, "CPUs that a node must have free";
    reserve_memory: Option<Bytes>, "Memory that a node must have free";
    restart_condition: Option<String>, "\"none\", \"on-failure\" or \"any\" (default \"any\")";
    restart_delay: Option<Duration>, "Time before a restart (default 5s)";
    restart_max_attempts: Option<u64>, "Most restarts";
    restart_window: Option<Duration>, "Time in which restarts count together";
    rollback_delay: Option<Duration>, "Time between tasks that roll back (default 0s)";
    rollback_failure_action: Option<String>, "\"pause\" or \"continue\" (default \"pause\")";
    rollback_max_failure_ratio: Option<f64>, "Share of failures that a rollback bears";
    rollback_monitor: Option<Duration>, "Time after each task to watch for failure (default 5s)";
    rollback_order: Option<String>, "\"start-first\" or \"stop-first\" (default \"stop-first\")";
    rollback_parallelism: Option<u64>, "Tasks that roll back at one time, 0 is all";
    stop_grace_period: Option<Duration>, "Time to end before a container is killed (default 10s)";
    stop_signal: Option<String>, "Signal that asks a container to end";
    tty ('t'): Option<bool>, "Give the containers a terminal";
    update_delay: Option<Duration>, "Time between tasks that update (default 0s)";
    update_failure_action: Option<String>, "\"pause\", \"continue\" or \"rollback\" (default \"pause\")";
    update_max_failure_ratio: Option<f64>, "Share of failures that an update bears";
    update_monitor: Option<Duration>, "Time after each task to watch for failure (default 5s)";
    update_order: Option<String>, "\"start-first\" or \"stop-first\" (default \"stop-first\")";
    update_parallelism: Option<u64>, "Tasks that update at one time, 0 is all";
    user ('u'): Option<String>, "User of the processes, NAME|UID[:GROUP|GID]";
    with_registry_auth: Option<bool>, "Pass the registry's credentials on to the nodes";
    workdir ('w'): Option<String>, "Working directory inside the containers";
}

crate::flags! {
    /// Flags of `docker service create`.
    pub struct NewServiceFlags;
    ..shared: ServiceFlags;
    config: Config, "Config to give to the tasks";
    constraint: List, "Condition that nodes must meet";
    container_label: Label, "Label of the containers";
    dns: Ip, "DNS server";
    dns_option: List, "DNS option";
    dns_search: DnsSearch, "DNS search domain";
    endpoint_mode: String = "vip", "\"vip\" or \"dnsrr\"";
    env ('e'): Variable, "Variable of the environment";
    env_file: List, "File with variables of the environment";
    generic_resource: GenericResource, "Resource of your own that nodes must have";
    group: List, "Further group of the processes";
    host: ExtraHost, "Line for /etc/hosts, HOST:IP";
    label ('l'): Label, "Label of the service";
    mode: String = "replicated", "\"replicated\", \"global\", \"replicated-job\" or \"global-job\"";
    mount: Mount, "Volume, folder or memory to mount";
    name: String, "Name of the service";
    network: Network, "Network to attach to";
    placement_pref: Preference, "How to spread tasks, spread=LABEL";
    publish ('p'): Port, "Port to open on the nodes";
    secret: Secret, "Secret to give to the tasks";
    sysctl: PairList, "Kernel setting of the containers";
    ulimit: Ulimit, "Limit of the processes";
}

crate::flags! {
    /// Flags of `docker service update`.
    #[derive(PartialEq)]
    pub struct ServiceChanges;
    ..shared: ServiceFlags;
    args: Option<Words>, "Arguments of the command";
    config_add: Config, "Add a config";
    config_rm: List, "Take a config away";
    constraint_add: List, "Add a condition that nodes must meet";
    constraint_rm: List, "Take a condition away";
    container_label_add: Label, "Set a label of the containers";
    container_label_rm: List, "Take a label of the containers away";
    dns_add: Ip, "Add a DNS server";
    dns_option_add: List, "Add a DNS option";
    dns_option_rm: List, "Take a DNS option away";
    dns_rm: List, "Take a DNS server away";
    dns_search_add: DnsSearch, "Add a DNS search domain";
    dns_search_rm: List, "Take a DNS search domain away";
    endpoint_mode: Option<String>, "\"vip\" or \"dnsrr\"";
    env_add: Variable, "Set a variable of the environment";
    env_rm: List, "Take a variable of the environment away";
    force: Option<bool>, "Start all tasks anew although nothing changed";
    generic_resource_add: GenericResource, "Add a resource of your own";
    generic_resource_rm: List, "Take a resource of your own away";
    group_add: List, "Add a further group";
    group_rm: List, "Take a further group away";
    host_add: ExtraHost, "Add a line for /etc/hosts, HOST:IP";
    host_rm: List, "Take a line for /etc/hosts away, HOST:IP";
    image: Option<String>, "New image";
    label_add: Label, "Set a label of the service";
    label_rm: List, "Take a label of the service away";
    mount_add: Mount, "Add a mount";
    mount_rm: List, "Take a mount away, by its target";
    network_add: Network, "Attach to a network";
    network_rm: List, "Detach from a network";
    placement_pref_add: Preference, "Add a way to spread tasks";
    placement_pref_rm: Preference, "Take a way to spread tasks away";
    publish_add: Port, "Open a port on the nodes";
    publish_rm: Port, "Close a port, by the port of the containers";
    rollback: Option<bool>, "Go back to the specification before this one";
    secret_add: Secret, "Add a secret";
    secret_rm: List, "Take a secret away";
    sysctl_add: PairList, "Set a kernel setting";
    sysctl_rm: List, "Take a kernel setting away";
    ulimit_add: Ulimit, "Set a limit";
    ulimit_rm: List, "Take a limit away";
}
