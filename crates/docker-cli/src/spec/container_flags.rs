//! The flags for creating a container and for updating its resource limits.

use super::kinds::{DnsSearch, ExtraHost, Ip, Link, Mount, Network, Streams, Sysctl, Ulimit};
use crate::flags::{Bytes, Cpus, Label, List, Map, PairList, PositiveDuration, SwapBytes, Variable};

crate::flags! {
    /// Flags that `docker run` and `docker create` share.
    pub struct ContainerFlags;
    add_host: ExtraHost, "Add an /etc/hosts entry, HOST:IP";
    annotation: Map, "Annotation for the runtime";
    attach ('a'): Streams, "Stream to attach to: stdin, stdout or stderr";
    blkio_weight: u16, "Relative block I/O weight, 10 to 1000 (0 disables it)";
    cap_add: List, "Add a Linux capability";
    cap_drop: List, "Drop a Linux capability";
    cgroup_parent: String, "Parent cgroup of the container";
    cgroupns: String, "\"host\" or \"private\"";
    cidfile: Option<String>, "Write the container ID to a file";
    cpu_period: i64, "Period of the CPU limit, in microseconds";
    cpu_quota: i64, "CPU time in each period, in microseconds";
    cpu_shares ('c'): i64, "Share of CPU time";
    cpus: Cpus, "Maximum number of CPUs";
    cpuset_cpus: String, "CPUs to run on";
    cpuset_mems: String, "Memory nodes to use";
    device: List, "Device of the host to add";
    dns: Ip, "DNS server";
    dns_option | dns_opt: List, "DNS option";
    dns_search: DnsSearch, "DNS search domain";
    domainname: String, "Domain name of the container";
    entrypoint: Option<String>, "Override the image's entrypoint";
    env ('e'): Variable, "Set an environment variable";
    env_file: List, "Read environment variables from a file";
    expose: List, "Port that the container listens on";
    group_add: List, "Supplementary group of the process";
    health_cmd: Option<String>, "Health check command";
    health_interval: Option<PositiveDuration>, "Time between health checks";
    health_retries: Option<i64>, "Failures in a row that make the container unhealthy";
    health_start_interval: Option<PositiveDuration>, "Time between health checks while the container starts";
    health_start_period: Option<PositiveDuration>, "Startup period during which failed checks do not count";
    health_timeout: Option<PositiveDuration>, "Timeout of each health check";
    hostname ('h'): String, "Hostname of the container";
    init: Option<bool>, "Run a small init in the container";
    interactive ('i'): bool, "Keep standard input open";
    ip: String, "IPv4 address";
    ip6: String, "IPv6 address";
    ipc: String, "IPC namespace to use";
    isolation: String, "Isolation (Windows)";
    label ('l'): Label, "Label of the container";
    label_file: List, "File with labels";
    link: Link, "Link to another container";
    link_local_ip: List, "Link-local address";
    log_driver: String, "Logging driver";
    log_opt: PairList, "Options for the log driver";
    mac_address: String, "MAC address";
    memory ('m'): Bytes, "Memory limit";
    memory_reservation: Bytes, "Soft memory limit";
    memory_swap: SwapBytes, "Limit for memory plus swap (-1 for unlimited)";
    mount: Mount, "Add a volume, bind or tmpfs mount";
    name: String, "Name of the container";
    network | net: Network, "Network to connect to";
    network_alias | net_alias: List, "Additional DNS name on the network";
    no_healthcheck: Option<bool>, "Disable the image's health check";
    oom_kill_disable: bool, "Disable the OOM killer";
    oom_score_adj: i64, "OOM score adjustment, -1000 to 1000";
    pid: String, "PID namespace to use";
    pids_limit: i64, "Maximum number of processes (-1 for unlimited)";
    platform: String, "Platform of the image";
    privileged: bool, "Run the container with extended privileges";
    publish ('p'): List, "Publish a port on the host";
    publish_all ('P'): bool, "Publish all exposed ports on free host ports";
    pull: String = "missing", "\"always\", \"missing\" or \"never\"";
    quiet ('q'): bool, "Do not show pull progress";
    read_only: bool, "Make the root file system read-only";
    restart: String = "no", "\"no\", \"on-failure[:N]\", \"always\" or \"unless-stopped\"";
    rm: bool, "Remove the container when it exits";
    runtime: String, "Runtime to use";
    security_opt: List, "Security option";
    shm_size: Bytes, "Size of /dev/shm";
    stop_signal: String, "Signal that stops the container";
    stop_timeout: Option<i64>, "Seconds to wait before killing the container";
    sysctl: Sysctl, "Kernel parameter";
    tmpfs: List, "Mount a tmpfs, PATH[:OPTIONS]";
    tty ('t'): bool, "Give the container a terminal";
    ulimit: Ulimit, "Resource limit of the process";
    user ('u'): String, "User of the process, NAME|UID[:GROUP|GID]";
    userns: String, "User namespace to use";
    uts: String, "UTS namespace to use";
    volume ('v'): List, "Directory or volume to mount, [SOURCE:]TARGET[:OPTIONS]";
    volume_driver: String, "Driver of named volumes";
    volumes_from: List, "Mount the volumes of another container";
    workdir ('w'): String, "Working directory";
}

crate::flags! {
    /// Flags of `docker update`.
    #[derive(PartialEq)]
    pub struct LimitFlags;
    blkio_weight: Option<u16>, "Relative block I/O weight, 10 to 1000";
    cpu_period: Option<i64>, "Period of the CPU limit, in microseconds";
    cpu_quota: Option<i64>, "CPU time in each period, in microseconds";
    cpu_rt_period: Option<i64>, "Real-time CPU period, in microseconds";
    cpu_rt_runtime: Option<i64>, "Real-time CPU time in each period, in microseconds";
    cpu_shares ('c'): Option<i64>, "Relative CPU weight (normally 1024)";
    cpus: Option<Cpus>, "Maximum number of CPUs";
    cpuset_cpus: Option<String>, "CPUs to run on, such as 0-3 or 0,1";
    cpuset_mems: Option<String>, "Memory nodes to use";
    memory ('m'): Option<Bytes>, "Memory limit";
    memory_reservation: Option<Bytes>, "Soft memory limit";
    memory_swap: Option<SwapBytes>, "Limit for memory plus swap (-1 for unlimited)";
    pids_limit: Option<i64>, "Maximum number of processes (-1 for unlimited)";
    restart: Option<String>, "\"no\", \"on-failure[:N]\", \"always\" or \"unless-stopped\"";
}
