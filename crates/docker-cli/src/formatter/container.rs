//! Formats containers for `docker ps`.

use super::list::Kind;
use super::units::{human_duration, human_size};
use super::{LABEL_METHOD, display_image, ellipsis, go_time, labels, row, short_id};
use crate::spec::addresses::host_and_port;
use crate::spec::json::{array, at, int, strings, text};
use docker_api::time::UnixTime;
use image_reference::ImageReference;
use serde_json::{Value, json};

/// The layout of `docker ps`.
pub const LIST: Kind = Kind {
    headers: &[
        ("ID", "CONTAINER ID"),
        ("Names", "NAMES"),
        ("Image", "IMAGE"),
        ("Command", "COMMAND"),
        ("CreatedAt", "CREATED AT"),
        ("RunningFor", "CREATED"),
        ("Ports", "PORTS"),
        ("State", "STATE"),
        ("Status", "STATUS"),
        ("Size", "SIZE"),
        ("Labels", "LABELS"),
        ("Mounts", "MOUNTS"),
        ("LocalVolumes", "LOCAL VOLUMES"),
        ("Networks", "NETWORKS"),
        ("Platform", "PLATFORM"),
    ],
    table: "{{.ID}}\t{{.Image}}\t{{.Command}}\t{{.RunningFor}}\t{{.Status}}\t{{.Ports}}\t{{.Names}}",
    type_name: "*formatter.ContainerContext",
    raw: Some((
        "container_id: {{.ID}}",
        "container_id: {{.ID}}\nimage: {{.Image}}\ncommand: {{.Command}}\ncreated_at: {{.CreatedAt}}\nstate: {{- pad .State 1 0}}\nstatus: {{- pad .Status 1 0}}\nnames: {{.Names}}\nlabels: {{- pad .Labels 1 0}}\nports: {{- pad .Ports 1 0}}\n",
    )),
};

/// The layout of `docker ps --size`.
pub const LIST_WITH_SIZE: Kind = Kind {
    table: "{{.ID}}\t{{.Image}}\t{{.Command}}\t{{.RunningFor}}\t{{.Status}}\t{{.Ports}}\t{{.Names}}\t{{.Size}}",
    raw: Some((
        "container_id: {{.ID}}",
        "container_id: {{.ID}}\nimage: {{.Image}}\ncommand: {{.Command}}\ncreated_at: {{.CreatedAt}}\nstate: {{- pad .State 1 0}}\nstatus: {{- pad .Status 1 0}}\nnames: {{.Names}}\nlabels: {{- pad .Labels 1 0}}\nports: {{- pad .Ports 1 0}}\nsize: {{.Size}}\n",
    )),
    ..LIST
};

/// Converts a container to a list row.
pub fn list_row(container: &Value, now: UnixTime, trunc: bool) -> Value {
    let id = text(container, "Id");
    let created = UnixTime::new(int(container, "Created"), 0);

    let mut command = text(container, "Command").to_owned();
    if trunc {
        command = ellipsis(&command, 20);
    }

    let local_volumes = array(container, "Mounts").iter().filter(|mount| text(mount, "Driver") == "local").count();

    let networks: Vec<&str> = at(container, "NetworkSettings.Networks")
        .and_then(Value::as_object)
        .map_or(Vec::new(), |map| map.keys().map(String::as_str).collect());

    row([
        ("ID", json!(if trunc { short_id(id) } else { id.to_owned() })),
        ("Names", json!(names_column(container, trunc))),
        ("Image", json!(image(container, trunc))),
        ("Command", json!(format!("{command:?}"))),
        ("CreatedAt", json!(go_time(created))),
        ("RunningFor", json!(format!("{} ago", human_duration(now.as_nanos() - created.as_nanos())))),
        ("Ports", json!(ports(array(container, "Ports")))),
        ("State", json!(text(container, "State"))),
        ("Status", json!(text(container, "Status"))),
        ("Size", json!(size_column(container))),
        ("Labels", json!(labels(at(container, "Labels"), true))),
        (LABEL_METHOD, at(container, "Labels").cloned().unwrap_or_default()),
        ("Mounts", json!(mounts_column(container, trunc))),
        ("LocalVolumes", json!(local_volumes.to_string())),
        ("Networks", json!(networks.join(","))),
        ("Platform", Value::Null),
    ])
}

fn names_column(container: &Value, trunc: bool) -> String {
    let names: Vec<String> = strings(container, "Names").iter().map(|name| name.trim_prefix('/').to_owned()).collect();
    // A name that contains a slash is an alias created by another container's `--link`, not the container's own name.
    if trunc && let Some(primary) = names.iter().find(|name| !name.contains('/')).cloned() {
        return primary;
    }
    names.join(",")
}

fn mounts_column(container: &Value, trunc: bool) -> String {
    let mounts: Vec<String> = array(container, "Mounts")
        .iter()
        .map(|mount| match text(mount, "Name") {
            "" => text(mount, "Source"),
            name => name,
        })
        .map(|name| if trunc { ellipsis(name, 15) } else { name.to_owned() })
        .collect();
    mounts.join(",")
}

fn size_column(container: &Value) -> String {
    let shown_size = |key: &str| human_size(int(container, key) as f64, 3);
    if int(container, "SizeRootFs") > 0 {
        format!("{} (virtual {})", shown_size("SizeRw"), shown_size("SizeRootFs"))
    } else {
        shown_size("SizeRw")
    }
}

fn image(container: &Value, trunc: bool) -> String {
    let image = text(container, "Image");
    if image.is_empty() {
        return "<no image>".into();
    }
    if !trunc {
        return image.to_owned();
    }

    let short = short_id(text(container, "ImageID"));
    if !short.is_empty() && short == short_id(image) {
        return short;
    }
    match image.parse::<ImageReference>() {
        Ok(reference) if reference.tag.is_none() => reference.familiar_name(),
        _ => display_image(image),
    }
}

/// Formats ports as in `0.0.0.0:8080->80/tcp, 443/tcp`. Consecutive ports are merged into a range. A port that is
/// published under a different number on the host is always listed separately.
pub fn ports(ports: &[Value]) -> String {
    let mut sorted: Vec<&Value> = ports.iter().collect();
    sorted.sort_by_key(|p| (int(p, "PrivatePort"), text(p, "IP"), int(p, "PublicPort"), text(p, "Type")));

    // There is one open range for each address and protocol. A gap in the ports closes it.
    let mut open: Vec<PortRange> = Vec::new();
    let mut done = Vec::new();
    let mut renumbered = Vec::new();
    for port in sorted {
        let ip = text(port, "IP");
        let private = int(port, "PrivatePort");
        let public = int(port, "PublicPort");
        let protocol = text(port, "Type");
        if !ip.is_empty() && public != private {
            renumbered.push(format!("{}->{private}/{protocol}", host_and_port(ip, &public.to_string())));
            continue;
        }

        let single = PortRange { ip, protocol, first: private, last: private };
        match open.iter_mut().find(|range| range.ip == ip && range.protocol == protocol) {
            Some(range) if private == range.last + 1 => range.last = private,
            Some(range) => {
                done.push(range.show());
                *range = single;
            }
            None => open.push(single),
        }
    }

    done.extend(open.iter().map(PortRange::show));
    done.extend(renumbered);
    done.join(", ")
}

/// Consecutive ports that are unpublished, or published under the same numbers.
struct PortRange<'a> {
    ip: &'a str,
    protocol: &'a str,
    first: i64,
    last: i64,
}

impl PortRange<'_> {
    fn show(&self) -> String {
        let Self { ip, protocol, first, last } = self;
        let span = if first == last { first.to_string() } else { format!("{first}-{last}") };
        if ip.is_empty() {
            format!("{span}/{protocol}")
        } else {
            format!("{}->{span}/{protocol}", host_and_port(ip, &span))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_ports_merge_unless_remapped() {
        let ports = [
            json!({"PrivatePort": 80, "PublicPort": 8080, "IP": "0.0.0.0", "Type": "tcp"}),
            json!({"PrivatePort": 443, "Type": "tcp"}),
            json!({"PrivatePort": 444, "Type": "tcp"}),
            json!({"PrivatePort": 53, "PublicPort": 53, "IP": "::", "Type": "udp"}),
        ];
        assert_eq!(super::ports(&ports), "[::]:53->53/udp, 443-444/tcp, 0.0.0.0:8080->80/tcp");
    }

    #[test]
    fn a_row_truncates_long_values() {
        let container = json!({
            "Id": "0123456789abcdef", "Names": ["/other/link", "/web"], "Image": "docker.io/library/nginx:1",
            "Command": "sleep 1000000000000000000", "Created": 0, "State": "running", "Status": "Up 3 seconds",
        });
        let row = list_row(&container, UnixTime::new(120, 0), true);
        assert_eq!(row["ID"], "0123456789ab");
        assert_eq!(row["Names"], "web");
        assert_eq!(row["Image"], "nginx:1");
        assert_eq!(row["Command"], "\"sleep 1000000000000…\"");
        assert_eq!(row["RunningFor"], "2 minutes ago");
    }
}
