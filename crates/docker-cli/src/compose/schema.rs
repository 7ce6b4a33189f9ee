//! The Compose file schema: the fields in Docker's output order, their types, and the format versions that have them.

/// The fields of a YAML mapping, each with its name and its expected type ([`Shape`]).
pub type Fields = &'static [(&'static str, Shape)];

/// The expected type of a value.
#[derive(Debug, Clone, Copy)]
pub enum Shape {
    /// A string.
    Text,
    /// One of these strings.
    Choice(&'static [&'static str]),
    /// An integer.
    Integer,
    /// A number whose fraction is dropped.
    Truncated,
    /// A number of this shape that isn't negative.
    Unsigned(&'static Shape),
    /// Any number.
    Number,
    /// A boolean.
    Boolean,
    /// A duration such as `1m30s`.
    Duration,
    /// A size such as `64M`, normalized to bytes.
    Bytes,
    /// A list of strings.
    Texts,
    /// A string or a number, which becomes a string.
    Scalar,
    /// A string or a list of distinct strings.
    OneOrMore,
    /// A command line or a list of arguments.
    Words,
    /// A health check test: a shell command or a list of arguments.
    Test,
    /// A mapping or a list of `NAME=VALUE` strings. The `bool` decides what a name without a value gets: null if
    /// `true`, or an empty string if `false`.
    Pairs(bool),
    /// A mapping to strings or numbers. The `bool` decides whether a value may be missing.
    Options(bool),
    /// Host entries in the form `NAME:ADDRESS`. If they are written as a YAML list, their order is preserved.
    Hosts,
    /// Published ports.
    Ports,
    /// A service's mounts.
    Volumes,
    /// A service's secret or config references.
    References,
    /// A service's networks, as a list of names or a mapping.
    Networks,
    /// The ulimits by name, each a single value, or soft and hard values.
    Limits,
    /// The `external` option: either a boolean or, in the legacy form, a mapping that holds the external object's
    /// `name`.
    External,
    /// A mapping with these fields and no others.
    Fields(Fields),
    /// A mapping with these fields. From format 3.7 on, it may also have extension fields (`x-*`).
    Extensible(Fields),
    /// A mapping with these fields. Any others are ignored.
    Open(Fields),
    /// A list whose items have this shape.
    Each(&'static Shape),
    /// A list of this shape, without duplicates.
    Distinct(&'static Shape),
    /// A mapping from names to values of this shape.
    Named(&'static Shape),
    /// This shape or null.
    Optional(&'static Shape),
    /// A field that exists from format 3.N on.
    Since(u8, &'static Shape),
    /// A number or boolean that may be written as a string, so that it can come from a variable.
    Cast(&'static Shape),
    /// The `build` option: a context directory or a mapping. It is parsed, but nothing is built.
    Build,
}

use Shape::*;

/// A list of distinct strings.
pub const SET: Shape = Distinct(&Texts);

const COUNT: Shape = Unsigned(&Integer);

const UPDATE: Fields = &[
    ("parallelism", Cast(&COUNT)),
    ("delay", Duration),
    ("failure_action", Text),
    ("monitor", Duration),
    ("max_failure_ratio", Cast(&Number)),
    ("order", Since(4, &Choice(&["start-first", "stop-first"]))),
];

const DISCRETE: Fields = &[("discrete_resource_spec", Fields(&[("kind", Text), ("value", Truncated)]))];

const RESOURCES: Fields = &[
    ("limits", Fields(&[("cpus", Text), ("memory", Bytes), ("pids", Since(9, &Integer))])),
    (
        "reservations",
        Fields(&[("cpus", Text), ("memory", Bytes), ("generic_resources", Since(5, &Each(&Fields(DISCRETE))))]),
    ),
];

const PLACEMENT: Fields = &[
    ("constraints", Texts),
    ("preferences", Since(3, &Each(&Fields(&[("spread", Text)])))),
    ("max_replicas_per_node", Since(8, &Cast(&COUNT))),
];

const DEPLOY: Fields = &[
    ("mode", Text),
    ("replicas", Cast(&COUNT)),
    ("labels", Pairs(false)),
    ("update_config", Fields(UPDATE)),
    ("rollback_config", Since(7, &Fields(UPDATE))),
    ("resources", Fields(RESOURCES)),
    (
        "restart_policy",
        Fields(&[("condition", Text), ("delay", Duration), ("max_attempts", Cast(&COUNT)), ("window", Duration)]),
    ),
    ("placement", Fields(PLACEMENT)),
    ("endpoint_mode", Since(2, &Text)),
];

const HEALTH: Fields = &[
    ("test", Test),
    ("timeout", Duration),
    ("interval", Duration),
    ("retries", Cast(&Unsigned(&Truncated))),
    ("start_period", Since(4, &Duration)),
    ("start_interval", Since(12, &Duration)),
    ("disable", Cast(&Boolean)),
];

/// The long syntax of a port.
pub const PORT: Fields = &[("mode", Text), ("target", Cast(&COUNT)), ("published", Cast(&COUNT)), ("protocol", Text)];

/// The long syntax of a mount.
pub const VOLUME: Fields = &[
    ("type", Text),
    ("source", Text),
    ("target", Text),
    ("read_only", Cast(&Boolean)),
    ("consistency", Text),
    ("bind", Open(&[("propagation", Text)])),
    ("volume", Open(&[("nocopy", Cast(&Boolean)), ("subpath", Optional(&Text))])),
    ("tmpfs", Since(6, &Open(&[("size", COUNT)]))),
];

/// The long syntax of a reference to a secret or config.
pub const REFERENCE: Fields =
    &[("source", Text), ("target", Text), ("uid", Text), ("gid", Text), ("mode", Cast(&Unsigned(&Truncated)))];

/// The fields of `build`. From format 3.11 on, others are allowed too.
pub const BUILD: Fields = &[
    ("context", Text),
    ("dockerfile", Text),
    ("args", Pairs(true)),
    ("labels", Since(3, &Pairs(false))),
    ("cache_from", Since(2, &SET)),
    ("extra_hosts", Since(9, &Hosts)),
    ("network", Since(4, &Text)),
    ("target", Since(4, &Text)),
    ("shm_size", Since(5, &Scalar)),
];

/// The settings of a service on one network.
pub const ATTACHMENT: Fields =
    &[("aliases", SET), ("driver_opts", Since(13, &Options(false))), ("ipv4_address", Text), ("ipv6_address", Text)];

/// The fields of a service.
pub const SERVICE: Fields = &[
    ("build", Build),
    ("cap_add", SET),
    ("cap_drop", SET),
    ("cgroupns_mode", Since(9, &Text)),
    ("cgroup_parent", Text),
    ("command", Words),
    ("configs", Since(3, &References)),
    ("container_name", Text),
    ("credential_spec", Since(3, &Fields(&[("config", Since(8, &Text)), ("file", Text), ("registry", Text)]))),
    ("depends_on", SET),
    ("deploy", Optional(&Fields(DEPLOY))),
    ("devices", SET),
    ("dns", OneOrMore),
    ("dns_search", OneOrMore),
    ("domainname", Text),
    ("entrypoint", Words),
    ("environment", Pairs(true)),
    ("env_file", OneOrMore),
    ("expose", Distinct(&Each(&Scalar))),
    ("external_links", SET),
    ("extra_hosts", Hosts),
    ("hostname", Text),
    ("healthcheck", Fields(HEALTH)),
    ("image", Text),
    ("init", Since(7, &Boolean)),
    ("ipc", Text),
    ("isolation", Since(5, &Text)),
    ("labels", Pairs(false)),
    ("links", SET),
    ("logging", Fields(&[("driver", Text), ("options", Options(true))])),
    ("mac_address", Text),
    ("network_mode", Text),
    ("networks", Networks),
    ("pid", Optional(&Text)),
    ("ports", Distinct(&Ports)),
    ("privileged", Cast(&Boolean)),
    ("read_only", Cast(&Boolean)),
    ("restart", Text),
    ("secrets", Since(1, &References)),
    ("security_opt", SET),
    // Docker's schema allows a number here, but its decoder doesn't.
    ("shm_size", Text),
    ("stdin_open", Cast(&Boolean)),
    ("stop_grace_period", Duration),
    ("stop_signal", Text),
    ("sysctls", Pairs(false)),
    ("tmpfs", OneOrMore),
    ("tty", Cast(&Boolean)),
    ("ulimits", Limits),
    ("user", Text),
    ("oom_score_adj", Since(13, &Cast(&Integer))),
    ("userns_mode", Text),
    ("volumes", Volumes),
    ("working_dir", Text),
];

const NETWORK: Fields = &[
    ("name", Since(5, &Text)),
    ("driver", Text),
    ("driver_opts", Options(false)),
    ("ipam", Fields(&[("driver", Text), ("config", Each(&Fields(&[("subnet", Text)])))])),
    ("external", External),
    ("internal", Cast(&Boolean)),
    ("attachable", Since(2, &Cast(&Boolean))),
    ("labels", Pairs(false)),
];

const NAMED_VOLUME: Fields = &[
    ("name", Since(4, &Text)),
    ("driver", Text),
    ("driver_opts", Options(false)),
    ("external", External),
    ("labels", Pairs(false)),
];

const SECRET: Fields = &[
    ("name", Since(5, &Text)),
    ("file", Text),
    ("external", External),
    ("labels", Pairs(false)),
    ("driver", Since(8, &Text)),
    ("driver_opts", Since(8, &Options(false))),
    ("template_driver", Since(8, &Text)),
];

const CONFIG: Fields = &[
    ("name", Since(5, &Text)),
    ("file", Text),
    ("external", External),
    ("labels", Pairs(false)),
    ("template_driver", Since(8, &Text)),
];

/// The top-level fields. From format 3.4 on, there may also be extension fields.
pub const FILE: Fields = &[
    ("version", Text),
    ("services", Named(&Extensible(SERVICE))),
    ("networks", Named(&Optional(&Extensible(NETWORK)))),
    ("volumes", Named(&Optional(&Extensible(NAMED_VOLUME)))),
    ("secrets", Since(1, &Named(&Extensible(SECRET)))),
    ("configs", Since(3, &Named(&Extensible(CONFIG)))),
];
