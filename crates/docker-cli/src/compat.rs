//! Released names that only adapt: former names, and functions that report their errors as text. Each is re-exported
//! at the path under which it was released.

use crate::compose::{self, File, LoadOptions};
use crate::context::AttachOptions;
use crate::credentials::{self, RunHelper};
use crate::flags::{self, Flags, Pairs, Parsed};
use crate::spec;
use crate::spec::authority::Authority;
use crate::spec::container_flags::{ContainerFlags, LimitFlags};
use crate::spec::create::Resolved;
use crate::spec::networks::NetworkRequest;
use crate::spec::new_network::{Connection, NewNetwork};
use crate::spec::ports::PortBinding;
use crate::spec::run::ContainerRequest;
use crate::spec::service_flags::{NewServiceFlags, ServiceChanges};
use ipnet::IpNet;
use serde_json::{Map, Value};

/// The former name of [`Action`](crate::command::Action).
pub use crate::command::Action as Asked;
/// The former name of [`ProgressOutput`](crate::commands::image::transfer::ProgressOutput).
pub use crate::commands::image::transfer::ProgressOutput as Told;
/// The former name of [`LoadError`](compose::LoadError).
pub use crate::compose::LoadError as Wrong;

/// Deprecated alias of [`AttachOptions`].
#[deprecated(since = "0.2.0", note = "renamed to `AttachOptions`")]
pub type Joined = AttachOptions;

/// The former name of `LoadOptions`.
#[deprecated(since = "0.2.0", note = "renamed to `LoadOptions`")]
pub type Surroundings<'a> = LoadOptions<'a>;

/// Parses a command's flags and arguments. If `interspersed` is false, flag parsing stops at the first positional
/// argument.
///
/// The error is the first line of Docker's message. The caller adds the usage text.
pub fn parse<F: Flags>(words: &[String], interspersed: bool) -> Result<Parsed<F>, String> {
    flags::parse_flags(words, interspersed).map_err(|error| error.to_string())
}

/// Parses the first CSV record. Quoted fields may contain commas and newlines. As in Go, error columns are 1-based byte
/// offsets.
pub fn csv(text: &str) -> Result<Vec<String>, String> {
    flags::parse_csv(text).map_err(|error| error.to_string())
}

/// Parses an IP address and returns it in Go's canonical form.
pub fn ip_address(text: &str) -> Result<String, String> {
    spec::addresses::parse_ip_address(text).map_err(|error| error.to_string())
}

/// Parses an `--add-host` or `--host` value into a name and an address.
pub fn extra_host(text: &str) -> Result<(String, String), String> {
    spec::addresses::parse_extra_host(text).map_err(|error| error.to_string())
}

/// Parses a `--dns-search` value: a domain, or `.` for none.
pub fn dns_search(text: &str) -> Result<String, String> {
    spec::addresses::parse_dns_search(text).map_err(|error| error.to_string())
}

/// Parses `--link CONTAINER[:ALIAS]` into the container name and the alias.
pub fn link(text: &str) -> Result<(String, String), String> {
    spec::addresses::parse_link(text).map_err(|error| error.to_string())
}

/// Parses a subnet in the form `ADDRESS/BITS`, as strictly as Go does. The host bits of the address are kept, so
/// `10.0.0.5/24` doesn't become `10.0.0.0/24`. An IPv4-mapped IPv6 address is converted to IPv4.
pub fn subnet(text: &str) -> Result<IpNet, String> {
    spec::addresses::parse_subnet(text).map_err(|error| error.to_string())
}

/// Parses `--listen-addr HOST[:PORT]`. The host defaults to 0.0.0.0 and the port to 2377.
pub fn listen_address(text: &str) -> Result<String, String> {
    spec::addresses::parse_listen_address(text).map_err(|error| error.to_string())
}

/// Parses the comma-separated subnets of `--default-addr-pool`, and clears the address bits after each subnet's prefix.
pub fn pools(text: &str) -> Result<Vec<String>, String> {
    spec::addresses::parse_pools(text).map_err(|error| error.to_string())
}

impl Authority {
    /// Returns the CA in Engine API format, using `read` to load its certificate.
    pub fn with_certificate(&self, read: &dyn Fn(&str) -> Result<String, String>) -> Result<Value, String> {
        self.load_certificate(read)
    }
}

/// Parses an `--external-ca` value.
pub fn external_ca(text: &str) -> Result<Authority, String> {
    spec::authority::parse_external_ca(text).map_err(|error| error.to_string())
}

/// Runs the checks that Docker performs before it contacts the engine.
pub fn check(flags: &NewServiceFlags) -> Result<(), String> {
    spec::create::check_flags(flags).map_err(|error| error.to_string())
}

/// Builds the service spec. `args` is the image followed by optional arguments.
pub fn service_spec(flags: &NewServiceFlags, args: &[String], resolved: Resolved) -> Result<Value, String> {
    spec::create::build_service_spec(flags, args, resolved).map_err(|error| error.to_string())
}

/// Parses `--network`: either a name or the long form `name=...,alias=...`. Like Docker, this converts the long form to
/// lowercase.
pub fn network(text: &str) -> Result<NetworkRequest, String> {
    spec::networks::parse_network(text).map_err(|error| error.to_string())
}

/// Returns a container's `NetworkMode` and `EndpointsConfig`.
pub fn endpoints(flags: &ContainerFlags) -> Result<(String, Value), String> {
    spec::networks::build_endpoints(flags).map_err(|error| error.to_string())
}

/// Rejects an invalid MAC address.
pub fn check_mac(text: &str) -> Result<(), String> {
    spec::networks::validate_mac(text).map_err(|error| error.to_string())
}

/// Builds the body of `POST /networks/create`.
pub fn network_spec(name: &str, flags: &NewNetwork) -> Result<Value, String> {
    spec::new_network::build_network_spec(name, flags).map_err(|error| error.to_string())
}

/// Builds the body of `POST /networks/NAME/connect`.
pub fn connect_request(container: &str, flags: &Connection) -> Result<Value, String> {
    spec::new_network::build_connect_request(container, flags).map_err(|error| error.to_string())
}

/// Parses `[[IP:]HOST:]CONTAINER[/PROTOCOL]`. Each port may be a range.
pub fn bindings(text: &str) -> Result<Vec<PortBinding>, String> {
    spec::ports::parse_bindings(text).map_err(|error| error.to_string())
}

/// Converts a container's `-p` value from the long form (`published=8080,target=80,protocol=udp`) to the short form
/// (`8080:80/udp`). A value in the short form is returned unchanged.
pub fn short_form(text: &str) -> Result<String, String> {
    spec::ports::to_short_form(text).map_err(|error| error.to_string())
}

/// Expands an `--expose` port or range to entries such as `80/tcp`. Like Docker, this doesn't validate the protocol.
pub fn exposed(text: &str) -> Result<Vec<String>, String> {
    spec::ports::parse_exposed(text).map_err(|error| error.to_string())
}

/// Parses a service's `--publish` value into one port configuration per published port.
pub fn service_ports(text: &str) -> Result<Vec<Value>, String> {
    spec::ports::parse_service_ports(text).map_err(|error| error.to_string())
}

/// Builds the request for an image and an optional command. `env` and `labels` must already include the values from
/// `--env-file` and `--label-file`.
pub fn container_request(
    flags: &ContainerFlags,
    image: &str,
    command: &[String],
    env: Vec<String>,
    labels: Pairs,
) -> Result<ContainerRequest, String> {
    spec::run::build_container_request(flags, image, command, env, labels).map_err(|error| error.to_string())
}

/// Builds the body for `docker update`: the limits that were given and the restart policy.
pub fn limits(flags: &LimitFlags) -> Result<Value, String> {
    spec::run::build_limits(flags).map_err(|error| error.to_string())
}

/// Applies the flags to `spec`. `resolved` holds the objects for `--network-add`, `--secret-add` and `--config-add`,
/// and `removed_networks` holds the IDs for `--network-rm`.
pub fn apply(
    flags: &ServiceChanges,
    spec: &mut Value,
    resolved: Resolved,
    removed_networks: &[String],
) -> Result<(), String> {
    spec::update::apply_changes(flags, spec, resolved, removed_networks).map_err(|error| error.to_string())
}

/// Splits a command line into words as a shell does, without expansions.
pub fn split_words(text: &str) -> Result<Vec<String>, String> {
    spec::values::parse_words(text).map_err(|error| error.to_string())
}

/// Parses a `--secret` or `--config` value. Returns the name of the secret or config, and its Engine API reference. The
/// caller adds the ID to the reference later.
pub fn file_reference(text: &str, what: &str) -> Result<(String, Value), String> {
    spec::values::parse_file_reference(text, what).map_err(|error| error.to_string())
}

/// Parses `--ulimit NAME=SOFT[:HARD]`.
pub fn ulimit(text: &str) -> Result<Value, String> {
    spec::values::parse_ulimit(text).map_err(|error| error.to_string())
}

/// Parses `--placement-pref spread=...`.
pub fn preference(text: &str) -> Result<Value, String> {
    spec::values::parse_preference(text).map_err(|error| error.to_string())
}

/// Parses a `--credential-spec` value.
pub fn credential_spec(text: &str) -> Result<Value, String> {
    spec::values::parse_credential_spec(text).map_err(|error| error.to_string())
}

/// Parses `--generic-resource KIND=COUNT`.
pub fn generic_resource(text: &str) -> Result<Value, String> {
    spec::values::parse_generic_resource(text).map_err(|error| error.to_string())
}

/// Checks a container's `--sysctl` value. Only kernel parameters that can be set per namespace are allowed.
pub fn sysctl(text: &str) -> Result<(), String> {
    spec::values::check_sysctl(text).map_err(|error| error.to_string())
}

/// Parses an `--env-file`. Comments and blank lines are skipped, and a name without `=VALUE` takes its value from
/// `lookup`.
pub fn env_file(text: &str, lookup: &dyn Fn(&str) -> Option<String>) -> Result<Vec<String>, String> {
    spec::values::parse_env_file(text, lookup).map_err(|error| error.to_string())
}

/// Parses a `--mount` value into an Engine API mount.
pub fn mount(text: &str) -> Result<Value, String> {
    spec::mount::parse_mount(text).map_err(|error| error.to_string())
}

/// Returns the names and specs of the secrets or configs to create. `open` reads their contents.
pub fn contents(
    stack: &str,
    definitions: &Map<String, Value>,
    open: &dyn Fn(&str) -> Result<Vec<u8>, String>,
) -> Result<Vec<(String, Value)>, String> {
    compose::objects::content_specs(stack, definitions, open)
}

/// Returns a service's secrets or configs. Each entry pairs the object's name in the swarm with its target file in the
/// container.
pub fn references(
    stack: &str,
    service: &Value,
    kind: &str,
    known: &Map<String, Value>,
) -> Result<Vec<(String, Value)>, String> {
    compose::service::file_references(stack, service, kind, known).map_err(|error| error.to_string())
}

/// Builds a service spec. `secrets` and `configs` list the secrets and configs that the service uses, with their IDs
/// already filled in.
pub fn spec(stack: &str, name: &str, file: &File, secrets: Vec<Value>, configs: Vec<Value>) -> Result<Value, String> {
    compose::service::build_spec(stack, name, file, secrets, configs).map_err(|error| error.to_string())
}

/// Decodes a file as UTF-8, or as UTF-16 if it starts with that encoding's byte order mark.
///
/// # Errors
/// Fails if the file is in another encoding.
pub fn decode(bytes: Vec<u8>) -> Result<String, String> {
    compose::decode_text(bytes).map_err(|error| error.to_string())
}

/// Returns the settings with a registry's credentials filled in by its helper, if it has one.
///
/// # Errors
/// Fails if the helper can't be run or its response is invalid.
pub fn ask_helper(settings: Value, registry: &str, run: RunHelper<'_>) -> Result<Value, String> {
    credentials::fill_from_helper(settings, registry, run).map_err(|error| error.to_string())
}
