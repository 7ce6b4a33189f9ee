//! Converts the `ContainerSpec` of a service to and from JSON.

use serde_json::{Value, json};
use swarm_types::{ConfigReference, ContainerSpec, DnsConfig, FileTarget, HealthConfig, SecretReference, Ulimit};

use super::mount::{mount, read_mount};
use super::{Fields, InvalidField, Result, Writer};

/// Formats a `ContainerSpec`.
pub fn container_spec(from: &ContainerSpec) -> Value {
    let strings = |values: &[String]| values.to_vec();
    Writer::default()
        .text("Image", &from.image)
        .map("Labels", &from.labels)
        .list("Command", strings(&from.command))
        .list("Args", strings(&from.args))
        .text("Hostname", &from.hostname)
        .list("Env", strings(&from.env))
        .text("Dir", &from.dir)
        .text("User", &from.user)
        .list("Groups", strings(&from.groups))
        .some("Privileges", from.privileges_json.as_deref().and_then(|text| serde_json::from_str::<Value>(text).ok()))
        .some("Init", from.init)
        .text("StopSignal", &from.stop_signal)
        .flag("TTY", from.tty)
        .flag("OpenStdin", from.open_stdin)
        .flag("ReadOnly", from.read_only)
        .list("Mounts", from.mounts.iter().map(mount))
        .some("StopGracePeriod", from.stop_grace_period.map(super::json::nanos))
        .some("Healthcheck", from.healthcheck.as_ref().map(health))
        .list("Hosts", strings(&from.hosts))
        .some("DNSConfig", from.dns.as_ref().map(dns))
        .list("Secrets", from.secrets.iter().map(secret_reference))
        .list("Configs", from.configs.iter().map(config_reference))
        .put("Isolation", if from.isolation.is_empty() { "default" } else { &from.isolation })
        .map("Sysctls", &from.sysctls)
        .list("CapabilityAdd", strings(&from.capability_add))
        .list("CapabilityDrop", strings(&from.capability_drop))
        .list("Ulimits", from.ulimits.iter().map(|u| json!({"Name": u.name, "Hard": u.hard, "Soft": u.soft})))
        .number("OomScoreAdj", from.oom_score_adj)
        .build()
}

/// Parses a `ContainerSpec`.
pub fn read_container_spec(fields: &Fields<'_>) -> Result<ContainerSpec> {
    let isolation = match fields.string("Isolation")?.as_str() {
        "" | "default" => String::new(),
        other => {
            return Err(InvalidField::Value(format!(
                "invalid isolation {other:?}: only default is supported on Linux"
            )));
        }
    };

    Ok(ContainerSpec {
        image: fields.string("Image")?,
        // Registry credentials arrive in a request header, not in the spec.
        registry_login: None,
        labels: fields.map("Labels")?,
        command: fields.strings("Command")?,
        args: fields.strings("Args")?,
        hostname: fields.string("Hostname")?,
        env: fields.strings("Env")?,
        dir: fields.string("Dir")?,
        user: fields.string("User")?,
        groups: fields.strings("Groups")?,
        tty: fields.boolean("TTY")?,
        open_stdin: fields.boolean("OpenStdin")?,
        read_only: fields.boolean("ReadOnly")?,
        mounts: fields.list("Mounts", read_mount)?,
        stop_signal: fields.string("StopSignal")?,
        stop_grace_period: fields.opt_duration("StopGracePeriod")?,
        healthcheck: fields.nested("Healthcheck", read_health)?,
        hosts: fields.strings("Hosts")?,
        dns: fields.nested("DNSConfig", read_dns)?,
        secrets: fields.list("Secrets", read_secret_reference)?,
        configs: fields.list("Configs", read_config_reference)?,
        isolation,
        init: fields.opt_bool("Init")?,
        sysctls: fields.map("Sysctls")?,
        capability_add: fields.strings("CapabilityAdd")?,
        capability_drop: fields.strings("CapabilityDrop")?,
        ulimits: fields.list("Ulimits", read_ulimit)?,
        oom_score_adj: fields.int("OomScoreAdj")?,
        privileges_json: fields.nested("Privileges", read_privileges)?,
    })
}

/// Parses `Privileges`. The runtime only supports `NoNewPrivileges`.
fn read_privileges(fields: &Fields<'_>) -> Result<String> {
    fields.refuse("CredentialSpec", ": it only applies to Windows")?;
    fields.refuse_all(&["SELinuxContext", "Seccomp", "AppArmor"])?;
    let privileges = Writer::default()
        .put("CredentialSpec", Value::Null)
        .put("SELinuxContext", Value::Null)
        .flag("NoNewPrivileges", fields.boolean("NoNewPrivileges")?);
    Ok(privileges.build().to_string())
}

/// Parses a ulimit of a service or of `docker run --ulimit`.
pub fn read_ulimit(fields: &Fields<'_>) -> Result<Ulimit> {
    Ok(Ulimit { name: fields.string("Name")?, soft: fields.int("Soft")?, hard: fields.int("Hard")? })
}

/// Formats a health check.
pub fn health(from: &HealthConfig) -> Value {
    Writer::default()
        .list("Test", from.test.iter().cloned())
        .duration("Interval", from.interval)
        .duration("Timeout", from.timeout)
        .duration("StartPeriod", from.start_period)
        .duration("StartInterval", from.start_interval)
        .number("Retries", from.retries)
        .build()
}

/// Parses a health check of a service or of `docker run --health-cmd`.
pub fn read_health(fields: &Fields<'_>) -> Result<HealthConfig> {
    Ok(HealthConfig {
        test: fields.strings("Test")?,
        interval: fields.duration("Interval")?,
        timeout: fields.duration("Timeout")?,
        retries: fields.int("Retries")?,
        start_period: fields.duration("StartPeriod")?,
        start_interval: fields.duration("StartInterval")?,
    })
}

fn dns(from: &DnsConfig) -> Value {
    Writer::default()
        .list("Nameservers", from.nameservers.iter().cloned())
        .list("Search", from.search.iter().cloned())
        .list("Options", from.options.iter().cloned())
        .build()
}

fn read_dns(fields: &Fields<'_>) -> Result<DnsConfig> {
    Ok(DnsConfig {
        nameservers: fields.strings("Nameservers")?,
        search: fields.strings("Search")?,
        options: fields.strings("Options")?,
    })
}

fn file_target(from: &FileTarget) -> Value {
    json!({"Name": from.name, "UID": from.uid, "GID": from.gid, "Mode": from.mode})
}

fn read_file_target(fields: &Fields<'_>) -> Result<FileTarget> {
    Ok(FileTarget {
        name: fields.string("Name")?,
        uid: fields.string("UID")?,
        gid: fields.string("GID")?,
        mode: fields.int("Mode")?,
    })
}

fn secret_reference(from: &SecretReference) -> Value {
    json!({"File": file_target(&from.target), "SecretID": from.secret_id.to_string(), "SecretName": from.secret_name})
}

fn read_secret_reference(fields: &Fields<'_>) -> Result<SecretReference> {
    let Some(file) = fields.object("File")? else {
        return Err(InvalidField::Value("invalid secret reference: no file target".into()));
    };
    let name = fields.string("SecretName")?;
    let id = fields.string("SecretID")?;
    Ok(SecretReference {
        secret_id: id
            .parse()
            .map_err(|_| InvalidField::Value(format!("secret not found: {}", id_or_name(&id, &name))))?,
        secret_name: name,
        target: read_file_target(&file)?,
    })
}

fn config_reference(from: &ConfigReference) -> Value {
    let target = match &from.target {
        Some(target) => Writer::default().put("File", file_target(target)),
        None => Writer::default().put("Runtime", json!({})),
    };
    target.put("ConfigID", from.config_id.to_string()).put("ConfigName", from.config_name.clone()).build()
}

fn read_config_reference(fields: &Fields<'_>) -> Result<ConfigReference> {
    let name = fields.string("ConfigName")?;
    let id = fields.string("ConfigID")?;
    Ok(ConfigReference {
        config_id: id
            .parse()
            .map_err(|_| InvalidField::Value(format!("config not found: {}", id_or_name(&id, &name))))?,
        config_name: name,
        target: fields.nested("File", read_file_target)?,
    })
}

fn id_or_name<'a>(id: &'a str, name: &'a str) -> &'a str {
    if name.is_empty() { id } else { name }
}
