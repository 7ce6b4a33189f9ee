//! Builds the body of `POST /containers/create` from the flags of `docker run` and `docker create`.

use super::container_flags::{ContainerFlags, LimitFlags};
use super::health::{HealthError, health_flags};
use super::json::{child, object_mut, set, set_given};
use super::networks::{EndpointError, build_endpoints, validate_mac};
use super::ports::{self, PortError};
use super::{mount, values};
use crate::flags::Pairs;
use serde_json::{Value, json};

pub use crate::compat::{container_request, limits};

/// A request to create a container.
#[derive(Debug, Clone)]
pub struct ContainerRequest {
    /// Body of the request.
    pub body: Value,
    /// Whether to attach standard input, standard output and standard error, in that order.
    pub attach: [bool; 3],
}

/// Flags that don't describe a valid container.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ContainerError {
    #[error("conflicting options: cannot specify both --restart and --rm")]
    RestartWithRm,
    #[error("invalid logging opts for driver none")]
    LogOptionsWithoutDriver,
    #[error("invalid restart policy format: no policy provided before colon")]
    MissingRestartPolicy,
    #[error("invalid restart policy format: maximum retry count must be an integer")]
    RetryCount,
    #[error("invalid empty volume spec")]
    EmptyVolume,
    #[error("invalid volume specification: '{text}'")]
    EmptyVolumeSource { text: String },
    #[error("invalid spec: {text}: too many colons")]
    VolumeColons { text: String },
    #[error(transparent)]
    Health(#[from] HealthError),
    #[error(transparent)]
    Endpoint(#[from] EndpointError),
    #[error(transparent)]
    Port(#[from] PortError),
}

/// Builds the request for an image and an optional command. `env` and `labels` must already include the values from
/// `--env-file` and `--label-file`.
pub(crate) fn build_container_request(
    flags: &ContainerFlags,
    image: &str,
    command: &[String],
    env: Vec<String>,
    labels: Pairs,
) -> Result<ContainerRequest, ContainerError> {
    if !flags.mac_address.is_empty() {
        validate_mac(&flags.mac_address)?;
    }

    // Without `--attach`, both output streams are attached.
    let interactive = flags.interactive;
    let [wants_stdin, wants_stdout, wants_stderr] = flags.attach;
    let uses_default = !flags.attach.contains(&true);
    let stdin = wants_stdin || interactive;
    let stdout = wants_stdout || uses_default;
    let stderr = wants_stderr || uses_default;
    let attach = [stdin, stdout, stderr];

    let mut body = json!({
        "Hostname": flags.hostname,
        "Domainname": flags.domainname,
        "User": flags.user,
        "AttachStdin": stdin,
        "AttachStdout": stdout,
        "AttachStderr": stderr,
        "Tty": flags.tty,
        "OpenStdin": interactive,
        // For a detached container, `docker run` later resets `StdinOnce` to false.
        "StdinOnce": interactive,
        "Env": env,
        "Cmd": if command.is_empty() { Value::Null } else { json!(command) },
        "Image": image,
        "Volumes": {},
        "WorkingDir": flags.workdir,
        // An empty entrypoint clears the image's entrypoint.
        "Entrypoint": flags.entrypoint.as_ref().map(|entrypoint| [entrypoint]),
        "Labels": labels,
    });
    set(&mut body, "StopSignal", json!(flags.stop_signal));
    set_given(&mut body, [("StopTimeout", json!(flags.stop_timeout))]);
    set(&mut body, "Healthcheck", json!(health_flags!(flags).check()?));

    let mut host = host_config(flags)?;
    set_volumes(flags, &mut body, &mut host)?;
    set_ports(flags, &mut body, &mut host)?;
    let (mode, endpoints) = build_endpoints(flags)?;
    set(&mut host, "NetworkMode", json!(mode));
    let restarts = !matches!(super::json::text(&host, "RestartPolicy.Name"), "" | "no");
    if flags.rm && restarts {
        return Err(ContainerError::RestartWithRm);
    }

    set_given(&mut body, [("NetworkingConfig", json!({ "EndpointsConfig": endpoints })), ("HostConfig", host)]);
    Ok(ContainerRequest { body, attach })
}

/// Sets the resource limits that `docker create` and `docker update` have in common. This is a macro because the two
/// commands store their flags in different struct types.
macro_rules! set_limits {
    ($limits:expr, $flags:expr) => {
        for (key, value) in [
            ("CpuShares", json!($flags.cpu_shares)),
            ("CpuPeriod", json!($flags.cpu_period)),
            ("CpuQuota", json!($flags.cpu_quota)),
            ("PidsLimit", json!($flags.pids_limit)),
            ("BlkioWeight", json!($flags.blkio_weight)),
            ("Memory", json!($flags.memory)),
            ("MemoryReservation", json!($flags.memory_reservation)),
            ("MemorySwap", json!($flags.memory_swap)),
            ("NanoCpus", json!($flags.cpus)),
            ("CpusetCpus", json!($flags.cpuset_cpus)),
            ("CpusetMems", json!($flags.cpuset_mems)),
        ] {
            set($limits, key, value);
        }
    };
}

/// Builds the body for `docker update`: the limits that were given and the restart policy.
pub(crate) fn build_limits(flags: &LimitFlags) -> Result<Value, ContainerError> {
    let mut limits = json!({});
    set_limits!(&mut limits, flags);
    set(&mut limits, "CpuRealtimePeriod", json!(flags.cpu_rt_period));
    set(&mut limits, "CpuRealtimeRuntime", json!(flags.cpu_rt_runtime));
    let restart = flags.restart.as_deref().map(restart_policy).transpose()?;
    set_given(&mut limits, [("RestartPolicy", json!(restart))]);
    Ok(limits)
}

fn host_config(flags: &ContainerFlags) -> Result<Value, ContainerError> {
    let mut host = json!({});
    set_limits!(&mut host, flags);

    let hosts: Vec<String> = flags.add_host.iter().map(|(name, ip)| format!("{name}:{ip}")).collect();
    let mut tmpfs = Pairs::new();
    for text in &flags.tmpfs {
        let (path, options) = text.split_once(':').unwrap_or((text, ""));
        tmpfs.insert(path.to_owned(), json!(options));
    }

    for (key, value) in [
        ("OomScoreAdj", json!(flags.oom_score_adj)),
        ("ShmSize", json!(flags.shm_size)),
        ("CgroupParent", json!(flags.cgroup_parent)),
        ("CgroupnsMode", json!(flags.cgroupns)),
        ("IpcMode", json!(flags.ipc)),
        ("Isolation", json!(flags.isolation)),
        ("PidMode", json!(flags.pid)),
        ("Runtime", json!(flags.runtime)),
        ("UsernsMode", json!(flags.userns)),
        ("UTSMode", json!(flags.uts)),
        ("VolumeDriver", json!(flags.volume_driver)),
        ("Privileged", json!(flags.privileged)),
        ("ReadonlyRootfs", json!(flags.read_only)),
        ("AutoRemove", json!(flags.rm)),
        ("PublishAllPorts", json!(flags.publish_all)),
        ("OomKillDisable", json!(flags.oom_kill_disable)),
        ("Dns", json!(flags.dns)),
        ("DnsOptions", json!(flags.dns_option)),
        ("DnsSearch", json!(flags.dns_search)),
        ("GroupAdd", json!(flags.group_add)),
        ("SecurityOpt", json!(flags.security_opt)),
        ("VolumesFrom", json!(flags.volumes_from)),
        ("Links", json!(flags.link)),
        ("CapAdd", json!(values::capabilities(&flags.cap_add))),
        ("CapDrop", json!(values::capabilities(&flags.cap_drop))),
        ("Sysctls", json!(flags.sysctl)),
        ("Annotations", json!(flags.annotation)),
        ("Ulimits", json!(flags.ulimit)),
        ("Mounts", json!(flags.mount)),
        ("ExtraHosts", json!(hosts)),
        ("Tmpfs", Value::Object(tmpfs)),
        ("Devices", flags.device.iter().map(|text| device(text)).collect()),
    ] {
        set(&mut host, key, value);
    }

    let restart = restart_policy(&flags.restart)?;
    if flags.log_driver == "none" && !flags.log_opt.is_empty() {
        return Err(ContainerError::LogOptionsWithoutDriver);
    }
    let log = json!({ "Type": flags.log_driver, "Config": flags.log_opt });
    set_given(&mut host, [("Init", json!(flags.init)), ("RestartPolicy", restart), ("LogConfig", log)]);
    Ok(host)
}

fn device(text: &str) -> Value {
    let mut parts = text.split(':');
    let source = parts.next().unwrap_or("");
    let (target, mode) = match (parts.next(), parts.next()) {
        (Some(second), None) if !second.is_empty() && second.chars().all(|c| "rwm".contains(c)) => (source, second),
        (second, third) => (second.unwrap_or(source), third.unwrap_or("rwm")),
    };
    json!({ "PathOnHost": source, "PathInContainer": target, "CgroupPermissions": mode })
}

fn restart_policy(text: &str) -> Result<Value, ContainerError> {
    let (name, count) = match text.split_once(':') {
        Some(("", _)) => {
            return Err(ContainerError::MissingRestartPolicy);
        }
        Some((name, count)) => {
            let count = count.parse::<u32>().map_err(|_| ContainerError::RetryCount)?;
            (name, count)
        }
        None => (text, 0),
    };
    Ok(json!({ "Name": name, "MaximumRetryCount": count }))
}

/// Applies the `-v` flags. `SOURCE:TARGET` is a bind mount or a named volume, and `TARGET` alone is an anonymous
/// volume.
fn set_volumes(flags: &ContainerFlags, body: &mut Value, host: &mut Value) -> Result<(), ContainerError> {
    let mut binds = Vec::new();
    for text in &flags.volume {
        let parts: Vec<&str> = text.split(':').collect();
        match parts.as_slice() {
            [""] => return Err(ContainerError::EmptyVolume),
            ["", ..] => return Err(ContainerError::EmptyVolumeSource { text: text.to_owned() }),
            [target] => {
                object_mut(child(body, "Volumes")).insert((*target).to_owned(), json!({}));
            }
            [_, _] | [_, _, _] => {
                let (source, rest) = text.split_once(':').unwrap_or((text, ""));
                binds.push(format!("{}:{rest}", mount::absolute(source)));
            }
            _ => return Err(ContainerError::VolumeColons { text: text.to_owned() }),
        }
    }

    set(host, "Binds", json!(binds));
    Ok(())
}

/// Applies `-p` and `--expose`. A published port is exposed too.
fn set_ports(flags: &ContainerFlags, body: &mut Value, host: &mut Value) -> Result<(), ContainerError> {
    let short_forms: Vec<String> =
        flags.publish.iter().map(|text| ports::to_short_form(text)).collect::<Result<_, _>>()?;
    let published: Vec<_> = short_forms.iter().map(|text| ports::parse_bindings(text)).collect::<Result<_, _>>()?;

    let mut exposed = json!({});
    let mut bindings = json!({});
    for port in published.concat() {
        object_mut(&mut exposed).insert(port.key(), json!({}));
        let list = object_mut(&mut bindings).entry(port.key()).or_insert_with(|| json!([]));
        if let Value::Array(list) = list {
            list.push(json!({ "HostIp": port.host_ip, "HostPort": port.host_port() }));
        }
    }
    for text in &flags.expose {
        object_mut(&mut exposed).extend(ports::parse_exposed(text)?.into_iter().map(|port| (port, json!({}))));
    }

    set(body, "ExposedPorts", exposed);
    object_mut(host).insert("PortBindings".into(), bindings);
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::flags::{Parsed, parse};

    fn request(line: &[&str]) -> Result<Value, String> {
        let args: Vec<String> = line.iter().map(|s| (*s).to_owned()).collect();
        let Parsed { flags, args, .. } = parse::<ContainerFlags>(&args, false).unwrap();
        container_request(&flags, &args[0], &args[1..], flags.env.clone(), flags.label.clone()).map(|r| r.body)
    }

    #[test]
    fn the_usual_flags_become_fields_of_the_request() {
        let line = "-it -e A=1 -p 8080:80 -v /a:/b:ro -v /anon -m 64m --cpus=.5 img sh -c x";
        let body = request(&line.split(' ').collect::<Vec<_>>()).unwrap();

        assert_eq!(body["Cmd"], json!(["sh", "-c", "x"]));
        assert_eq!((&body["Tty"], &body["OpenStdin"], &body["StdinOnce"]), (&json!(true), &json!(true), &json!(true)));
        assert_eq!(body["HostConfig"]["PortBindings"], json!({"80/tcp": [{"HostIp": "", "HostPort": "8080"}]}));
        assert_eq!(body["HostConfig"]["Binds"], json!(["/a:/b:ro"]));
        assert_eq!(body["Volumes"], json!({"/anon": {}}));
        assert_eq!(body["HostConfig"]["Memory"], 64 << 20);
        assert_eq!(body["HostConfig"]["NanoCpus"], 500_000_000);
    }

    #[test]
    fn invalid_and_conflicting_flags_are_rejected() {
        assert_eq!(
            request(&["--rm", "--restart", "always", "a"]).unwrap_err(),
            "conflicting options: cannot specify both --restart and --rm"
        );
        assert_eq!(request(&["-v", "/a:/b:/c:/d", "a"]).unwrap_err(), "invalid spec: /a:/b:/c:/d: too many colons");
        assert_eq!(
            request(&["--health-cmd", "x", "--no-healthcheck", "a"]).unwrap_err(),
            "--no-healthcheck conflicts with --health-* options"
        );
        assert_eq!(request(&["-p", "1:2:3:4", "a"]).unwrap_err(), "invalid IP address: 1:2");
    }
}
