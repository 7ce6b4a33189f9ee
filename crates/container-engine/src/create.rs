//! Creates a container from a request.

use std::sync::Arc;
use std::time::Instant;

use container_runtime::config::{self, HostSettings, MountSource, Network};
use container_runtime::image::{Image, ImageConfig, SharedLayers};
use container_runtime::{ContainerConfig, ContainerId, Error, Host, Kind, Result, on_host, random_id};
use image_reference::familiar;
use serde_json::{Value, json};
use swarm_types::{Mount, MountKind, SwarmAttachment};

use super::record::{MountPoint, Record};
use super::request::CreateContainer;
use super::settings::HOST_GATEWAY;
use super::{Attachment, Engine, Entry, NetworkOptions, PREDEFINED};

/// Returns a note about the likely cause of failures if the image comes from elsewhere and the node has only one user ID.
/// The entry points of many images call `chown` or switch to another user.
pub fn single_user_note(image: &Image) -> Option<&'static str> {
    let note = "this lab has no user IDs but root's, so images that call chown or switch users (nginx, Redis, PostgreSQL) \
                fail. Install the package uidmap and restart the lab; `swarmlab doctor` shows how";
    (!image.machine_userland && !SharedLayers::keeps_owners()).then_some(note)
}

impl Engine {
    /// Creates a container and returns its ID and any warnings. On failure, nothing is left behind.
    pub async fn create(&self, request: CreateContainer, name: Option<String>) -> Result<(ContainerId, Vec<String>)> {
        self.create_on_host(request, HostSettings::default(), NetworkOptions::default(), name).await
    }

    /// Like [`create`](Self::create), but with settings for the container's relation to the node and its networks. Its
    /// slave mounts are taken from the request.
    pub async fn create_on_host(
        &self,
        mut request: CreateContainer,
        mut settings: HostSettings,
        options: NetworkOptions,
        name: Option<String>,
    ) -> Result<(ContainerId, Vec<String>)> {
        let image = self.usable_image(&request.config.image)?;
        self.check_mode(&mut request)?;
        self.check_options(&options)?;
        self.resolve_host_gateway(&mut request.config)?;
        request.swarm.iter().try_for_each(|overlay| self.check_overlay_subnets(overlay))?;
        request.config.name = name.filter(|name| !name.is_empty());

        let began = Instant::now();
        let mut warnings = self.limit_warnings(&request.config.resources);
        warnings.extend(single_user_note(&image).map(str::to_owned));
        let slaves = request.mounts.iter().filter(|mount| mount.bind_propagation.ends_with("slave"));
        settings.slave_mounts = slaves.map(|mount| mount.target.clone()).collect();

        let mut created_volumes = Vec::new();
        match self.create_with_volumes(request, settings, options, &image.config, &mut created_volumes).await {
            Ok(id) => {
                self.record_duration("create", began);
                Ok((id, warnings))
            }
            Err(error) => {
                for volume in created_volumes {
                    let _ = self.inner.volumes.remove(&volume);
                }
                Err(error)
            }
        }
    }

    fn resolve_host_gateway(&self, config: &mut ContainerConfig) -> Result<()> {
        for host in config.extra_hosts.iter_mut().filter(|host| host.address == HOST_GATEWAY) {
            let unknown = || Error::new(Kind::Internal, "unable to derive the IP value for host-gateway");
            host.address = self.host_gateway().ok_or_else(unknown)?.to_string();
        }
        Ok(())
    }

    /// Finds a local image. One whose layers were deleted from the image cache counts as missing.
    fn usable_image(&self, name: &str) -> Result<Arc<Image>> {
        if name.is_empty() {
            return Err(Error::new(Kind::InvalidArgument, "invalid reference format"));
        }
        let images = self.inner.runtime.images();
        match images.resolve(name) {
            Ok(image) if !images.has_lost_layers(&image) => Ok(image),
            Err(error) if error.kind != Kind::NotFound => Err(error),
            _ => Err(Error::new(Kind::NotFound, format!("No such image: {}", familiar(name)))),
        }
    }

    /// Creates the container's volumes and then the container. New volumes are added to `created_volumes`, so that the
    /// caller can roll back.
    async fn create_with_volumes(
        &self,
        mut request: CreateContainer,
        mut settings: HostSettings,
        options: NetworkOptions,
        image: &ImageConfig,
        created_volumes: &mut Vec<String>,
    ) -> Result<ContainerId> {
        // Each of the image's volumes gets an anonymous volume, unless something is already mounted there.
        let asked_mounts = request.mounts.clone();
        for volume in &image.volumes {
            let target = volume.trim_end_matches('/');
            if !request.mounts.iter().any(|mount| mount.target.trim_end_matches('/') == target) {
                request.mounts.push(Mount { kind: MountKind::Volume, target: target.into(), ..Mount::default() });
            }
        }

        let (mounts, anonymous) = self.resolve_mounts(&mut request, created_volumes)?;
        request.ports.expose(&image.exposed_ports);
        fill_config_json(&mut request.config_json, &request.config, image);
        request.config.network = match request.network.as_str() {
            "host" => Network::Host,
            other => other.strip_prefix("container:").map_or(Network::New, |id| Network::Container(id.to_owned())),
        };

        settings.log_storage = crate::logging::storage(&request.log.name);
        let record = Record {
            restart: request.restart,
            auto_remove: request.auto_remove,
            network: request.network,
            attachments: Some(all_attachments(&request.swarm, request.attachments)),
            swarm: request.swarm,
            ports: request.ports,
            config_json: request.config_json,
            host_json: request.host_json,
            log: request.log,
            asked_mounts,
            mounts,
            anonymous,
            task: request.task,
            ..Record::default()
        };
        let entry = Arc::new(Entry::new(record, options));
        Ok(self.inner.runtime.create_on_host(request.config, settings, entry).await?.id)
    }

    /// Validates the network mode and the requested network attachments. A missing network isn't an error until the
    /// container starts.
    fn check_mode(&self, request: &mut CreateContainer) -> Result<()> {
        if let Some(other) = request.network.strip_prefix("container:") {
            // Replace the other container's name with its ID now, because names can be reassigned. As in Docker, an
            // unknown name isn't an error until the new container is started.
            if let Ok(other) = self.resolve(other) {
                request.network = format!("container:{other}");
                if !request.host_json.is_null() {
                    request.host_json["NetworkMode"] = json!(request.network);
                }
            }
        }
        self.check_attachments(&request.attachments)
    }

    pub(super) fn limit_warnings(&self, resources: &config::Resources) -> Vec<String> {
        let mut warnings = self.discarded_limits(
            resources.memory.is_some() || resources.memory_reservation.is_some(),
            resources.nano_cpus.is_some() || resources.cpu_shares.is_some(),
            resources.pids.is_some(),
        );
        if resources.cpuset.is_some() && !self.inner.runtime.enforces_cpusets() {
            warnings.push("Your kernel does not support cpuset or the cgroup is not mounted. Cpuset discarded.".into());
        }
        warnings
    }

    /// Returns warnings for the limits that this node can't enforce.
    pub fn discarded_limits(&self, memory: bool, processors: bool, processes: bool) -> Vec<String> {
        let mut warnings = Vec::new();
        if memory && !self.inner.runtime.enforces_memory_limits() {
            warnings.push("Your kernel does not support memory limit capabilities or the cgroup is not mounted. Limitation discarded.".into());
        }
        if self.inner.runtime.enforces_limits() {
            return warnings;
        }
        if processors {
            warnings.push(
                "Your kernel does not support CPU limits or the cgroup is not mounted. Limitation discarded.".into(),
            );
        }
        if processes {
            warnings.push("Your kernel does not support PIDs limit capabilities or the cgroup is not mounted. PIDs limit discarded.".into());
        }
        warnings
    }

    /// Creates the volumes and bind mount directories that the request needs, and converts its mounts to the container
    /// runtime's mount type. Returns the mount points and the names of the anonymous volumes.
    fn resolve_mounts(
        &self,
        request: &mut CreateContainer,
        created_volumes: &mut Vec<String>,
    ) -> Result<(Vec<MountPoint>, Vec<String>)> {
        let mut points = Vec::new();
        let mut anonymous = Vec::new();
        for mount in &request.mounts {
            if points.iter().any(|point: &MountPoint| point.target == mount.target) {
                return Err(Error::new(Kind::InvalidArgument, format!("Duplicate mount point: {}", mount.target)));
            }

            let mut point = MountPoint {
                target: mount.target.clone(),
                read_only: mount.read_only,
                mode: if mount.read_only { "ro".into() } else { String::new() },
                ..MountPoint::default()
            };
            let source = match mount.kind {
                MountKind::Bind => bind(self.inner.runtime.host(), mount, &mut point)?,
                MountKind::Volume => {
                    let name = self.ensure_volume(mount, created_volumes)?;
                    if mount.source.is_empty() {
                        anonymous.push(name.clone());
                    }
                    let path = self.inner.volumes.data(&name);
                    point.kind = "volume".into();
                    point.source = path.display().to_string();
                    point.name = name;
                    MountSource::Volume { path, no_copy: mount.volume_no_copy }
                }
                MountKind::Tmpfs => {
                    point.kind = "tmpfs".into();
                    MountSource::Tmpfs {
                        size: u64::try_from(mount.tmpfs_size_bytes).ok().filter(|size| *size > 0),
                        mode: Some(mount.tmpfs_mode).filter(|mode| *mode > 0),
                    }
                }
                MountKind::NamedPipe | MountKind::Cluster | MountKind::Image => {
                    return Err(unsupported("mounts of type npipe, cluster or image"));
                }
            };

            request.config.mounts.push(config::Mount {
                target: mount.target.clone(),
                read_only: mount.read_only,
                source,
            });
            points.push(point);
        }
        Ok((points, anonymous))
    }

    /// Creates the volume of a mount unless it exists, and returns its name.
    fn ensure_volume(&self, mount: &Mount, created_volumes: &mut Vec<String>) -> Result<String> {
        let driver = mount.volume_driver.clone().unwrap_or_default();
        if !["", "local"].contains(&driver.name.as_str()) {
            let name = &driver.name;
            let why = format!("error looking up volume plugin {name}: plugin {name:?} not found");
            return Err(Error::new(Kind::NotFound, why));
        }
        if !mount.volume_subpath.is_empty() {
            return Err(unsupported("mounting a path inside a volume"));
        }

        let mut name = mount.source.clone();
        let mut labels = mount.volume_labels.clone();
        if name.is_empty() {
            name = random_id()?;
            labels.insert("com.docker.volume.anonymous".into(), String::new());
        }

        let (_, is_new) = self.inner.volumes.ensure(&name, labels, driver.options)?;
        if is_new {
            created_volumes.push(name.clone());
            self.emit_event("volume", "create", &name, &[("driver", "local")]);
        }
        Ok(name)
    }
}

/// Returns a container's networks in interface order. A task's swarm networks replace the predefined ones.
fn all_attachments(swarm: &[SwarmAttachment], requested: Vec<Attachment>) -> Vec<Attachment> {
    if swarm.is_empty() {
        return requested;
    }
    let bridges = requested.into_iter().filter(|attachment| !PREDEFINED.contains(&attachment.network.as_str()));
    swarm.iter().map(Attachment::to_swarm).chain(bridges).collect()
}

fn unsupported(what: &str) -> Error {
    Error::new(Kind::InvalidArgument, format!("{what}: not supported by this engine"))
}

/// Validates a bind mount, creates its source if requested, and describes it in `point`.
fn bind(host: Option<Host>, mount: &Mount, point: &mut MountPoint) -> Result<MountSource> {
    if !mount.source.starts_with('/') {
        return Err(Error::new(
            Kind::InvalidArgument,
            format!(
                "invalid mount config for type \"bind\": invalid mount path: '{}' mount path must be absolute",
                mount.source
            ),
        ));
    }
    if !["", "rprivate", "private", "rslave", "slave"].contains(&mount.bind_propagation.as_str()) {
        let what = format!("bind propagation {} (from a container to its node; rslave works)", mount.bind_propagation);
        return Err(unsupported(&what));
    }
    if mount.bind_non_recursive {
        return Err(unsupported("bind-recursive=disabled (BindOptions.NonRecursive)"));
    }

    let path = std::path::PathBuf::from(&mount.source);
    if mount.bind_create_mountpoint {
        let make = || if path.exists() { Ok(()) } else { std::fs::create_dir_all(&path) };
        on_host(host, make)?.map_err(|error| {
            Error::new(
                Kind::InvalidArgument,
                format!("error while creating mount source path '{}': {error}", path.display()),
            )
        })?;
    }

    point.kind = "bind".into();
    point.source = mount.source.clone();
    Ok(MountSource::Bind(path))
}

/// Adds the image's defaults to the configuration that `inspect` shows. The image's entrypoint and command are only
/// used if the request doesn't set its own.
fn fill_config_json(shown: &mut Value, config: &ContainerConfig, image: &ImageConfig) {
    if config.entrypoint.is_none() {
        if config.cmd.is_none() && !image.cmd.is_empty() {
            shown["Cmd"] = json!(image.cmd);
        }
        if !image.entrypoint.is_empty() {
            shown["Entrypoint"] = json!(image.entrypoint);
        }
    }

    for port in &image.exposed_ports {
        if !shown["ExposedPorts"].is_object() {
            shown["ExposedPorts"] = json!({});
        }
        shown["ExposedPorts"][port] = json!({});
    }
    if config.stop_signal.is_none() && !image.stop_signal.is_empty() {
        shown["StopSignal"] = json!(image.stop_signal);
    }
}
