//! Formats containers for `GET /containers/json` and `GET /containers/{id}/json`.

use std::collections::BTreeMap;

use container_engine::{Attachment, Endpoint, MountPoint, PREDEFINED, Port, Record, dns_names, local_network_id};
use container_runtime::{HealthStatus, Inspect, Status};
use docker_api::time::{UnixTime, ZERO};
use serde_json::{Value, json};

use super::container::{config_with_defaults, host_config};
use super::list_or_null;

/// Everything needed to format one container.
pub struct Shown<'a> {
    /// The container's state, as reported by the container runtime.
    pub inspect: &'a Inspect,
    /// The metadata that the engine stores about the container.
    pub record: &'a Record,
    /// Whether the container has exited and is waiting to be restarted.
    pub restarting: bool,
    /// The sizes of the writable layer and of all layers, if requested.
    pub size: Option<(u64, u64)>,
    /// The image reference to show.
    pub image: &'a str,
}

/// Formats nanoseconds since the Unix epoch as Go formats a time.
pub fn stamp(nanos: Option<i64>) -> String {
    nanos.map_or_else(|| ZERO.into(), |nanos| UnixTime::from_nanos(i128::from(nanos)).to_string())
}

impl Shown<'_> {
    /// Returns `created`, `running`, `paused`, `restarting` or `exited`.
    pub fn state(&self) -> &'static str {
        match self.inspect.state.status {
            _ if self.restarting => "restarting",
            Status::Created | Status::SetUp => "created",
            Status::Running if self.inspect.state.paused => "paused",
            Status::Running => "running",
            Status::Exited => "exited",
        }
    }

    fn health(&self) -> Option<HealthStatus> {
        self.inspect.state.health.as_ref().map(|health| health.status)
    }

    /// Returns the status text, such as `Up 5 minutes (healthy)` or `Exited (0) 2 hours ago`.
    pub fn status(&self, now: i64) -> String {
        let state = &self.inspect.state;
        let since = |at: Option<i64>| ago(now.saturating_sub(at.unwrap_or(now)));
        match state.status {
            _ if self.restarting => format!("Restarting ({}) {} ago", state.exit_code, since(state.finished_at)),
            Status::Running if state.paused => format!("Up {} (Paused)", since(state.started_at)),
            Status::Running => {
                let health = match self.health() {
                    Some(HealthStatus::Starting) => " (health: starting)".to_owned(),
                    Some(other) => format!(" ({})", other.as_str()),
                    None => String::new(),
                };
                format!("Up {}{health}", since(state.started_at))
            }
            Status::Created | Status::SetUp => "Created".into(),
            Status::Exited => format!("Exited ({}) {} ago", state.exit_code, since(state.finished_at)),
        }
    }

    /// Returns the container's entry for `GET /containers/json`.
    pub fn summary(&self, now: i64) -> Value {
        let command = self.inspect.args.join(" ");
        let mut all = json!({
            "Id": self.inspect.id.as_str(),
            "Names": [format!("/{}", self.inspect.name)],
            "Image": self.image,
            "ImageID": self.inspect.image_id,
            "Command": command,
            "Created": self.inspect.created_at / 1_000_000_000,
            "Ports": self.ports_summary(),
            "Labels": self.inspect.labels,
            "State": self.state(),
            "Status": self.status(now),
            "HostConfig": {"NetworkMode": self.record.network},
            "Health": {
                "Status": self.health().map_or("none", HealthStatus::as_str),
                "FailingStreak": self.inspect.state.health.as_ref().map_or(0, |health| health.failing_streak),
            },
            "NetworkSettings": {"Networks": self.networks()},
            "Mounts": self.record.mounts.iter().map(mount_point).collect::<Vec<_>>(),
        });

        if let Some((writable_layer, all_layers)) = self.size {
            all["SizeRw"] = json!(writable_layer);
            all["SizeRootFs"] = json!(all_layers);
        }
        all
    }

    /// Returns the response for `GET /containers/{id}/json`.
    pub fn full(&self) -> Value {
        let path = self.inspect.args.first().map_or("", String::as_str);
        let args = self.inspect.args.get(1..).unwrap_or_default();

        let mut all = json!({
            "Id": self.inspect.id.as_str(),
            "Created": stamp(Some(self.inspect.created_at)),
            "Path": path,
            "Args": args,
            "State": self.full_state(),
            "Image": self.inspect.image_id,
            "ResolvConfPath": "", "HostnamePath": "", "HostsPath": "", "LogPath": "",
            "Name": format!("/{}", self.inspect.name),
            "RestartCount": self.record.restart_count,
            "Driver": "overlay2",
            "Platform": "linux",
            "MountLabel": "", "ProcessLabel": "", "AppArmorProfile": "",
            "ExecIDs": null,
            "HostConfig": host_config(&self.inspect.config, self.record),
            "GraphDriver": {"Name": "overlay2", "Data": null},
            "Mounts": self.record.mounts.iter().map(mount_point).collect::<Vec<_>>(),
            "Config": self.config(),
            "NetworkSettings": self.network_settings(),
        });

        if let Some((writable_layer, all_layers)) = self.size {
            all["SizeRw"] = json!(writable_layer);
            all["SizeRootFs"] = json!(all_layers);
        }
        all
    }

    fn full_state(&self) -> Value {
        let state = &self.inspect.state;
        let running = state.status == Status::Running || self.restarting;
        let mut shown = json!({
            "Status": self.state(),
            "Running": running,
            "Paused": state.paused,
            "Restarting": self.restarting,
            "OOMKilled": state.oom_killed,
            "Dead": false,
            "Pid": if state.status == Status::Running { state.known_as.unwrap_or(0) } else { 0 },
            "ExitCode": state.exit_code,
            "Error": state.error.as_deref().unwrap_or(""),
            "StartedAt": stamp(state.started_at),
            "FinishedAt": stamp(state.finished_at),
        });

        if let Some(health) = &state.health {
            let log = health.log.iter().map(|probe| {
                json!({
                    "Start": stamp(Some(probe.start)),
                    "End": stamp(Some(probe.end)),
                    "ExitCode": probe.exit_code,
                    "Output": probe.output,
                })
            });
            shown["Health"] = json!({
                "Status": health.status.as_str(),
                "FailingStreak": health.failing_streak,
                "Log": log.collect::<Vec<_>>(),
            });
        }
        shown
    }

    /// Returns the configuration that the container was created with, merged with the image's configuration.
    fn config(&self) -> Value {
        let mut config = config_with_defaults(&self.record.settings(self.inspect));
        if let Some(map) = config.as_object_mut() {
            for optional in ["StopSignal", "StopTimeout", "Healthcheck", "ExposedPorts"] {
                if map.get(optional).is_some_and(Value::is_null) {
                    map.shift_remove(optional);
                }
            }
        }
        config
    }

    fn is_running(&self) -> bool {
        self.inspect.state.status == Status::Running
    }

    /// Returns the container's networks sorted by name, which is the order in which Go serializes a map.
    fn networks(&self) -> Value {
        let mut attachments = self.record.attachments();
        attachments.sort_by(|a, b| a.network.cmp(&b.network));
        let shown = attachments.iter().map(|attachment| (attachment.network.clone(), self.network(attachment)));
        Value::Object(shown.collect())
    }

    fn network(&self, attachment: &Attachment) -> Value {
        // Only a running container has endpoints, and so addresses.
        let endpoints = if self.is_running() { self.record.endpoints.as_slice() } else { &[] };
        let endpoint = endpoints.iter().find(|endpoint| endpoint.network == attachment.network);
        let info = endpoint.and_then(|endpoint| endpoint.info.as_ref());
        let ipv4 = info.and_then(|info| info.ipv4());
        let ipv6 = info.and_then(|info| info.ipv6());

        let predefined = PREDEFINED.contains(&attachment.network.as_str());
        let network_id = match endpoint {
            Some(endpoint) => endpoint.network_id.clone(),
            None if predefined && attachment.network_id.is_empty() => local_network_id(&attachment.network),
            None => attachment.network_id.clone(),
        };
        let hostname = self.inspect.config.hostname.as_deref();
        let names = if predefined {
            Vec::new()
        } else {
            dns_names(&self.inspect.name, self.inspect.id.short(), hostname, Some(attachment))
        };

        json!({
            "IPAMConfig": requested_addresses(attachment),
            "Links": null,
            "Aliases": list_or_null(&attachment.aliases),
            "MacAddress": text_or_empty(info.map(|info| info.mac).or(attachment.wish.mac)),
            "DriverOpts": null,
            "GwPriority": attachment.gateway_priority,
            "NetworkID": network_id,
            "EndpointID": text_or_empty(endpoint.map(|endpoint| &endpoint.id)),
            "Gateway": text_or_empty(info.and_then(|info| info.gateway4())),
            "IPAddress": text_or_empty(ipv4.map(|(ip, _)| ip)),
            "IPPrefixLen": ipv4.map_or(0, |(_, prefix)| prefix),
            "IPv6Gateway": text_or_empty(info.and_then(|info| info.gateway6())),
            "GlobalIPv6Address": text_or_empty(ipv6.map(|(ip, _)| ip)),
            "GlobalIPv6PrefixLen": ipv6.map_or(0, |(_, prefix)| prefix),
            "DNSNames": list_or_null(&names),
        })
    }

    fn network_settings(&self) -> Value {
        let networks = self.networks();
        // Docker's legacy top-level network fields describe only the default `bridge` network, because they predate
        // support for multiple networks.
        let bridge_text = |key: &str| networks["bridge"].get(key).cloned().unwrap_or(json!(""));
        let bridge_number = |key: &str| networks["bridge"].get(key).cloned().unwrap_or(json!(0));

        let has_namespace = self.is_running() && self.record.network != "host";
        let pid = if has_namespace { self.inspect.state.known_as } else { None };
        let sandbox = if pid.is_some() { sandbox_id(self.inspect.id.as_str()) } else { String::new() };

        json!({
            "Bridge": "",
            "SandboxID": sandbox,
            "SandboxKey": pid.map(|pid| format!("/proc/{pid}/ns/net")).unwrap_or_default(),
            "Ports": self.ports(),
            "HairpinMode": false,
            "LinkLocalIPv6Address": "", "LinkLocalIPv6PrefixLen": 0,
            "SecondaryIPAddresses": null, "SecondaryIPv6Addresses": null,
            "EndpointID": bridge_text("EndpointID"),
            "Gateway": bridge_text("Gateway"),
            "GlobalIPv6Address": bridge_text("GlobalIPv6Address"),
            "GlobalIPv6PrefixLen": bridge_number("GlobalIPv6PrefixLen"),
            "IPAddress": bridge_text("IPAddress"),
            "IPPrefixLen": bridge_number("IPPrefixLen"),
            "IPv6Gateway": bridge_text("IPv6Gateway"),
            "MacAddress": bridge_text("MacAddress"),
            "Networks": networks,
        })
    }

    /// Maps each exposed port to its host bindings, or to `null` if the port isn't published. The map is empty unless
    /// the container is running with its own network interfaces.
    fn ports(&self) -> Value {
        let mut ports: BTreeMap<String, Value> = BTreeMap::new();
        if self.is_running() && self.record.endpoints.iter().any(|endpoint| endpoint.info.is_some()) {
            for port in &self.record.ports.exposed {
                ports.insert(port.to_string(), Value::Null);
            }
            for published in &self.record.published {
                let port = Port { number: published.port, protocol: published.protocol }.to_string();
                let binding = json!({"HostIp": published.host_ip, "HostPort": published.host_port.to_string()});
                match ports.entry(port).or_default() {
                    Value::Array(bindings) => bindings.push(binding),
                    none => *none = json!([binding]),
                }
            }
        }
        json!(ports)
    }

    /// Returns the ports as a flat list.
    fn ports_summary(&self) -> Vec<Value> {
        let ports = self.ports();
        let mut lines = Vec::new();
        for (port, bindings) in ports.as_object().into_iter().flatten() {
            let (number, protocol) = port.split_once('/').unwrap_or((port, "tcp"));
            let number: u16 = number.parse().unwrap_or(0);
            match bindings.as_array() {
                None => lines.push(json!({"PrivatePort": number, "Type": protocol})),
                Some(bindings) => lines.extend(bindings.iter().map(|binding| {
                    let public: u16 = binding["HostPort"].as_str().and_then(|port| port.parse().ok()).unwrap_or(0);
                    json!({"IP": binding["HostIp"], "PrivatePort": number, "PublicPort": public, "Type": protocol})
                })),
            }
        }
        lines
    }

    /// Returns whether the container is attached to the network with this name or ID.
    pub fn is_on(&self, network: &str) -> bool {
        let on = |endpoint: &Endpoint| endpoint.network_id == network;
        self.record.endpoints.iter().any(on)
            || self.record.attachments().iter().any(|attachment| {
                attachment.network == network
                    || attachment.network_id == network
                    || (PREDEFINED.contains(&attachment.network.as_str())
                        && local_network_id(&attachment.network) == network)
            })
    }

    /// If `published` is true, returns whether the container publishes one of the `wanted` ports on the node.
    /// Otherwise, returns whether the container is running and exposes one of those ports.
    pub fn has_port(&self, wanted: &[Port], published: bool) -> bool {
        if published {
            let mut mappings = self.record.published.iter();
            mappings.any(|mapping| wanted.contains(&Port { number: mapping.host_port, protocol: mapping.protocol }))
        } else {
            self.is_running() && self.record.ports.exposed.iter().any(|port| wanted.contains(port))
        }
    }
}

/// Returns the addresses that the user chose for an attachment, or `null` if there are none.
fn requested_addresses(attachment: &Attachment) -> Value {
    let mut addresses = Value::Null;
    if let Some(ip) = attachment.wish.ipv4 {
        addresses["IPv4Address"] = json!(ip);
    }
    if let Some(ip) = attachment.wish.ipv6 {
        addresses["IPv6Address"] = json!(ip);
    }
    addresses
}

fn text_or_empty(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Derives a 64-digit hex ID for a container's network namespace.
fn sandbox_id(container: &str) -> String {
    use sha2::{Digest, Sha256};
    hex::encode(Sha256::digest(format!("sandbox {container}")))
}

fn mount_point(from: &MountPoint) -> Value {
    let mut shown = json!({"Type": from.kind});
    if !from.name.is_empty() {
        shown["Name"] = json!(from.name);
    }
    shown["Source"] = json!(from.source);
    shown["Destination"] = json!(from.target);
    if from.kind == "volume" {
        shown["Driver"] = json!("local");
    }
    shown["Mode"] = json!(from.mode);
    shown["RW"] = json!(!from.read_only);
    shown["Propagation"] = json!(if from.kind == "bind" { "rprivate" } else { "" });
    shown
}

/// Formats a duration for humans, as Docker does.
pub fn ago(nanos: i64) -> String {
    docker_api::time::human_duration(nanos.into())
}

#[cfg(test)]
mod tests {
    use super::ago;

    #[test]
    fn durations_are_formatted_as_in_docker() {
        for (seconds, text) in [
            (0, "Less than a second"),
            (1, "1 second"),
            (59, "59 seconds"),
            (60, "About a minute"),
            (119, "About a minute"),
            (120, "2 minutes"),
            (3599, "59 minutes"),
            (3600, "About an hour"),
            (7200, "2 hours"),
            (172_800, "2 days"),
            (1_209_600, "2 weeks"),
        ] {
            assert_eq!(ago(seconds * 1_000_000_000), text);
        }
    }
}
