//! The flags for creating a container and for updating its resource limits.

use super::kinds::{DnsSearch, ExtraHost, Ip, Link, Mount, Network, Streams, Sysctl, Ulimit};
use crate::flags::{Bytes, Cpus, Label, List, Map, PairList, PositiveDuration, SwapBytes, Variable};

crate::flags! {
    /// Flags that `docker run` and `docker create` share.
    pub struct ContainerFlags;
    add_host: ExtraHost, "Line for /etc/hosts, HOST:IP";
    annotation: Map, "Annotation for the runtime";
    attach ('a'): Streams, "Stream to attach to: stdin, stdout or stderr";
    blkio_weight: u16, "Share of disk traffic, 10 to 1000, 0 is off";
    cap_add: List, "Give the process a capability";
    cap_drop: List, "Take a capability from the process";
    cgroup_parent: String, "Cgroup above the container's";
    cgroupns: String, "\"host\" or \"private\"";
    cidfile: Option<String>, "Write the container's id to a file";
    cpu_period: i64, "Period of the CPU limit, in microseconds";
    cpu_quota: i64, "CPU time in each period, in microseconds";
    cpu_shares ('c'): i64, "Share of CPU time";
    cpus: Cpus, "Most CPUs";
    cpuset_cpus: String, "CPUs to run on";
    cpuset_mems: String, "Memory nodes to use";
    device: List, "Device of the host to add";
    dns: Ip, "DNS server";
    dns_option | dns_opt: List, "DNS option";
    dns_search: DnsSearch, "DNS search domain";
    domainname: String, "Domain name of the container";
    entrypoint: Option<String>, "Command instead of the image's";
    env ('e'): Variable, "Variable of the environment";
    env_file: List, "File with variables of the environment";
    expose: List, "Port that the container listens on";
    group_add: List, "Further group of the process";
    health_cmd: Option<String>, "Command that tells whether the container is healthy";
    health_interval: Option<PositiveDuration>, "Time between health checks";
    health_retries: Option<i64>, "Failures in a row that make the container unhealthy";
    health_start_interval: Option<PositiveDuration>, "Time between health checks while the container starts";
    health_start_period: Option<PositiveDuration>, "Time to start, in which failures do not count";
    health_timeout: Option<PositiveDuration>, "Longest time of one health check";
    hostname ('h'): String, "Hostname of the container";
    init: Option<bool>, "Run a small init in the container";
    interactive ('i'): bool, "Keep standard input open";
    ip: String, "IPv4 address";
    ip6: String, "IPv6 address";
    ipc: String, "Whose shared memory to use";
    isolation: String, "Isolation (Windows)";
    label ('l'): Label, "Label of the container";
    label_file: List, "File with labels";
    link: Link, "Link to another container";
    link_local_ip: List, "Link-local address";
    log_driver: String, "Where logs go";
    log_opt: PairList, "Options for the log driver";
    mac_address: String, "Hardware address";
    memory ('m'): Bytes, "Most memory";
    memory_reservation: Bytes, "Memory to shrink to under pressure";
    memory_swap: SwapBytes, "Most memory and swap together, -1 is any";
    mount: Mount, "Volume, folder or memory to mount";
    name: String, "Name of the container";
    network | net: Network, "Network to connect to";
    network_alias | net_alias: List, "Further name in the network";
    no_healthcheck: Option<bool>, "Switch the image's health check off";
    oom_kill_disable: bool, "Do not kill when memory runs out";
    oom_score_adj: i64, "Preference of the out-of-memory killer, -1000 to 1000";
    pid: String, "Whose processes to see";
    pids_limit: i64, "Most processes, -1 is any number";
    platform: String, "Platform of the image";
    privileged: bool, "Give the container nearly all rights";
    publish ('p'): List, "Port to open on the host";
    publish_all ('P'): bool, "Open all exposed ports, on free ports of the host";
    pull: String = "missing", "\"always\", \"missing\" or \"never\"";
    quiet ('q'): bool, "No progress of a pull";
    read_only: bool, "Make the root file system read-only";
    restart: String = "no", "\"no\", \"on-failure[:N]\", \"always\" or \"unless-stopped\"";
    rm: bool, "Remove the container when it ends";
    runtime: String, "Runtime to use";
    security_opt: List, "Security option";
    shm_size: Bytes, "Size of /dev/shm";
    stop_signal: String, "Signal that asks the container to end";
    stop_timeout: Option<i64>, "Seconds to end before it is killed";
    sysctl: Sysctl, "Kernel setting";
    tmpfs: List, "Folder in memory, PATH[:OPTIONS]";
    tty ('t'): bool, "Give the container a terminal";
    ulimit: Ulimit, "Limit of the process";
    user ('u'): String, "User of the process, NAME|UID[:GROUP|GID]";
    userns: String, "User namespace to use";
    uts: String, "Whose hostname to use";
    volume ('v'): List, "Folder or volume to mount, [SOURCE:]TARGET[:OPTIONS]";
    volume_driver: String, "Driver of named volumes";
    volumes_from: List, "Mount what another container has mounted";
    workdir ('w'): String, "Working directory";
}

crate::flags! {
    /// Flags of `docker update`.
    #[derive(PartialEq)]
    pub struct LimitFlags;
    blkio_weight: Option<u16>, "Share of disk access, 10 to 1000";
    cpu_period: Option<i64>, "Period of the processor limit in microseconds";
    cpu_quota: Option<i64>, "Processor time in each period";
    cpu_rt_period: Option<i64>, "The same period for real-time";
    cpu_rt_runtime: Option<i64>, "The same time for real-time";
    cpu_shares ('c'): Option<i64>, "Share of processor time, 1024 is usual";
    cpus: Option<Cpus>, "Number of processors";
    cpuset_cpus: Option<String>, "Processors to use, 0-3 or 0,1";
    cpuset_mems: Option<String>, "Memory nodes to use";
    memory ('m'): Option<Bytes>, "Most memory";
    memory_reservation: Option<Bytes>, "Memory to shrink to under pressure";
    memory_swap: Option<SwapBytes>, "Most memory and swap together, -1 is any";
    pids_limit: Option<i64>, "Most processes, -1 is any number";
    restart: Option<String>, "\"no\", \"on-failure[:N]\", \"always\" or \"unless-stopped\"";
}
