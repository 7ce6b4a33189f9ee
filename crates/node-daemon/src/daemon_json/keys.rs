//! The keys that Docker 29 accepts on Linux, and the types of their values.

use serde_json::{Map, Value};

use super::Mistake;

/// The type of a value in Docker's Go code.
#[derive(Clone, Copy)]
enum Type {
    Bool,
    Int,
    Text,
    List(&'static Type),
    Map(&'static Type),
    /// An entry of `default-address-pools`.
    Pool,
    /// A type that isn't checked, because the value is never used.
    Any,
}

const TEXTS: Type = Type::List(&Type::Text);

/// The keys, by type.
const KEYS: [(Type, &str); 10] = [
    (
        Type::Bool,
        "allow-direct-routing cri-containerd debug experimental icc init ip-forward ip-forward-no-drop ip-masq ip6tables \
         iptables ipv6 live-restore no-new-privileges raw-logs rootless selinux-enabled tls tlsverify userland-proxy",
    ),
    (
        Type::Int,
        "cpu-rt-period cpu-rt-runtime default-stop-timeout max-concurrent-downloads max-concurrent-uploads \
         max-download-attempts mtu network-control-plane-mtu network-diagnostic-port shutdown-timeout",
    ),
    (
        Type::Text,
        "bip bip6 bridge bridge-accept-fwmark cgroup-parent containerd containerd-namespace data-root \
         default-cgroupns-mode default-gateway default-gateway-v6 default-ipc-mode default-runtime exec-root \
         firewall-backend fixed-cidr fixed-cidr-v6 group host-gateway-ip init-path ip log-driver log-format log-level \
         metrics-addr min-api-version pidfile seccomp-profile storage-driver swarm-default-advertise-addr tlscacert \
         tlscert tlskey userland-proxy-path userns-remap",
    ),
    (
        TEXTS,
        "authorization-plugins cdi-spec-dirs dns dns-opts dns-search exec-opts host-gateway-ips hosts \
         insecure-registries labels node-generic-resources registry-mirrors storage-opts",
    ),
    (Type::List(&Type::Pool), "default-address-pools"),
    (Type::Map(&Type::Text), "log-opts"),
    (Type::Map(&Type::Bool), "features"),
    (Type::Map(&Type::Map(&Type::Text)), "default-network-opts"),
    (
        Type::Any,
        "allow-nondistributable-artifacts builder containerd-plugins-namespace default-shm-size default-ulimits \
         deprecated-key-path http-proxy https-proxy no-proxy nri-opts runtimes",
    ),
    // Docker accepts the names of its flags too, and ignores them.
    (
        Type::Any,
        "add-runtime authorization-plugin cdi-spec-dir config-file default-address-pool default-network-opt \
         default-ulimit dns-opt exec-opt feature host insecure-registry label log-opt node-generic-resource \
         registry-mirror restart storage-opt validate",
    ),
];

/// The keys whose objects have names of the user's choice. Docker treats the names in any other object, such as
/// `proxies`, as keys.
const FREE_FORM: [&str; 7] =
    ["builder", "default-network-opts", "default-ulimits", "features", "log-opts", "nri-opts", "runtimes"];

fn type_of(key: &str) -> Option<Type> {
    KEYS.iter().find(|(_, names)| names.split_whitespace().any(|name| name == key)).map(|(wanted, _)| *wanted)
}

fn unknown_names<'a>(key: &'a str, value: &'a Value) -> Vec<&'a str> {
    let mut names = match value {
        Value::Object(inner) if !FREE_FORM.contains(&key) => inner.keys().map(String::as_str).collect(),
        _ => vec![key],
    };
    names.retain(|name| type_of(name).is_none());
    names
}

/// Returns whether Docker accepts the name of this setting.
pub(super) fn is_known(key: &str, value: &Value) -> bool {
    unknown_names(key, value).is_empty()
}

/// Reports all keys that Docker doesn't know.
pub(super) fn unknown(object: &Map<String, Value>) -> Option<Mistake> {
    let names = object.iter().flat_map(|(key, value)| unknown_names(key, value));
    let names: Vec<String> = names.map(|name| name.escape_debug().to_string()).collect();
    let message = format!("the following directives don't match any configuration option: {}", names.join(", "));
    (!names.is_empty()).then_some(Mistake::Form(message))
}

/// Checks that a value has its key's type. As in Go, `null` fits every type.
pub(super) fn check_type(key: &str, value: &Value) -> Result<(), Mistake> {
    type_of(key).unwrap_or(Type::Any).check(&format!("Config.{key}"), value)
}

/// Returns Go's name for the kind of a JSON value.
pub(super) fn kind_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

/// Returns a field of an object. Go ignores the case of its name.
pub(super) fn field<'a>(object: &'a Value, name: &str) -> &'a Value {
    let mut fields = object.as_object().into_iter().flatten();
    fields.find(|(key, _)| key.eq_ignore_ascii_case(name)).map_or(&Value::Null, |(_, value)| value)
}

impl Type {
    fn check(self, path: &str, value: &Value) -> Result<(), Mistake> {
        let found = match (self, value) {
            (Self::Any, _) | (_, Value::Null) | (Self::Bool, Value::Bool(_)) | (Self::Text, Value::String(_)) => {
                return Ok(());
            }
            (Self::Int, Value::Number(number)) if number.is_i64() => return Ok(()),
            (Self::List(inner), Value::Array(all)) => return all.iter().try_for_each(|one| inner.check(path, one)),
            (Self::Map(inner), Value::Object(all)) => return all.values().try_for_each(|one| inner.check(path, one)),
            (Self::Pool, Value::Object(_)) => {
                Self::Text.check(&format!("{path}.base"), field(value, "base"))?;
                return Self::Int.check(&format!("{path}.size"), field(value, "size"));
            }
            (Self::Int, Value::Number(number)) => format!("number {number}"),
            _ => kind_of(value).to_owned(),
        };
        Err(Mistake::Json(format!(
            "json: cannot unmarshal {found} into Go struct field {path} of type {}",
            self.name()
        )))
    }

    fn name(self) -> String {
        match self {
            Self::Bool => "bool".into(),
            Self::Int => "int".into(),
            Self::Text => "string".into(),
            Self::List(inner) => format!("[]{}", inner.name()),
            Self::Map(inner) => format!("map[string]{}", inner.name()),
            Self::Pool => "ipamutils.NetworkToSplit".into(),
            Self::Any => "interface {}".into(),
        }
    }
}
