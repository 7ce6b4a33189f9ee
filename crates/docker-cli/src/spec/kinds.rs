//! Flag value types specific to containers and the swarm. The parsed values go into requests unchanged. See
//! [`crate::flags`].

use super::authority::{self, Authority};
use super::network_request::{NetworkRequest, parse_network};
use super::{addresses, ports, values};
use crate::flags::{Pairs, pair};
use image_reference::ImageReference;
use serde_json::Value;

crate::kinds! {
    /// A command line, split into words.
    one Words: Vec<String>, "command", values::split_words;
    /// A `--credential-spec` value, which names a Windows managed service account.
    one CredentialSpec: Value, "credential-spec", values::credential_spec;
    /// A manager's listen address, as `HOST:PORT`.
    one ListenAddress: String, "node-addr", addresses::listen_address;
    /// The path of a PEM file, which the command reads later.
    one PemFile: String, "pem-file", |text| Ok(text.to_owned());
    /// External certificate authorities. The command reads their certificates later.
    many ExternalCa: Vec<Authority>, "external-ca", |text| Ok([authority::external_ca(text)?]);
    /// Names and addresses for `/etc/hosts`.
    many ExtraHost: Vec<(String, String)>, "list", |text| Ok([addresses::extra_host(text)?]);
    /// IP addresses in canonical form.
    many Ip: Vec<String>, "list", |text| Ok([addresses::ip_address(text)?]);
    /// Search domains.
    many DnsSearch: Vec<String>, "list", |text| Ok([addresses::dns_search(text)?]);
    /// Container links, as `CONTAINER[:ALIAS]`.
    many Link: Vec<String>, "list", |text| addresses::link(text).map(|_| [text.to_owned()]);
    /// Subnets for new networks.
    many Pools: Vec<String>, "ipNetSlice", |text| if text.is_empty() { Ok(Vec::new()) } else { addresses::pools(text) };
    /// Kernel parameters (sysctls). Only parameters that can be set per namespace are allowed.
    many Sysctl: Pairs, "map", |text| values::sysctl(text).map(|()| [pair(text)]);
    /// Mounts in Engine API format.
    many Mount: Vec<Value>, "mount", |text| Ok([values::mount(text)?]);
    /// Service ports in Engine API format.
    many Port: Vec<Value>, "port", ports::service_ports;
    /// Networks to join.
    many Network: Vec<NetworkRequest>, "network", |text| {
        Ok([parse_network(text).map_err(|error| error.to_string())?])
    };
    /// Ulimits in Engine API format.
    many Ulimit: Vec<Value>, "ulimit", |text| Ok([values::ulimit(text)?]);
    /// Secrets, as pairs of name and Engine API reference. The secret's ID is added to the reference later.
    many Secret: Vec<(String, Value)>, "secret", |text| Ok([values::file_reference(text, "secret")?]);
    /// Configs, as pairs of name and Engine API reference. The config's ID is added to the reference later.
    many Config: Vec<(String, Value)>, "config", |text| Ok([values::file_reference(text, "config")?]);
    /// Placement preferences in Engine API format.
    many Preference: Vec<Value>, "pref", |text| Ok([values::preference(text)?]);
    /// Generic resource reservations in Engine API format.
    many GenericResource: Vec<Value>, "list", |text| Ok([values::generic_resource(text)?]);
    /// Image references.
    many ImageName: Vec<ImageReference>, "list", |text| Ok([text.parse().map_err(|error| format!("{error}"))?]);
}

/// A selection of standard input, standard output and standard error.
#[derive(Debug)]
pub struct Streams;

impl crate::flags::Kind for Streams {
    type Value = [bool; 3];
    const WORD: &'static str = "list";

    fn take(streams: &mut [bool; 3], text: &str) -> Result<(), String> {
        let names = ["stdin", "stdout", "stderr"];
        let named = names.iter().position(|name| text.eq_ignore_ascii_case(name));
        streams[named.ok_or("valid streams are STDIN, STDOUT and STDERR")?] = true;
        Ok(())
    }
}
