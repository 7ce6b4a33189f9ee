//! The container lifecycle: create, start, stop and remove. Exits are detected in `monitor`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::net::IpAddr;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use nix::libc::SIGKILL;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{Child, Command};

use super::events::EventKind;
use super::record::{Inspect, Record, State, Status};
use super::{ContainerMetadata, Entry, Runtime, client, names};
use crate::config::{ContainerConfig, Dns, HostEntry, HostSettings, MountSource, Network};
use crate::durable;
use crate::error::{Context, Error, Kind, Result};
use crate::host::on_host;
use crate::id::{ContainerId, random_id};
use crate::plan::{Paths, Plan};
use crate::resolution::{NameService, Resolution, own_hosts, resolution};
use crate::rootfs;
use crate::shim::wire::Request;

impl<K: ContainerMetadata> Runtime<K> {
    /// Creates a container without starting it. Everything that can be validated before the start is validated here.
    pub async fn create(&self, config: ContainerConfig) -> Result<Inspect> {
        self.record_container(config, HostSettings::default(), None).await
    }

    /// Like [`create`](Self::create), but also stores the caller's metadata with the container.
    pub async fn create_with(&self, config: ContainerConfig, metadata: K) -> Result<Inspect> {
        self.create_on_host(config, HostSettings::default(), metadata).await
    }

    /// Like [`create_with`](Self::create_with), but with settings for the container's relation to the node.
    pub async fn create_on_host(
        &self,
        config: ContainerConfig,
        settings: HostSettings,
        metadata: K,
    ) -> Result<Inspect> {
        self.record_container(config, settings, Some(metadata)).await
    }

    async fn record_container(
        &self,
        config: ContainerConfig,
        host_settings: HostSettings,
        metadata: Option<K>,
    ) -> Result<Inspect> {
        config.validate()?;
        self.check_bind_sources(&config)?;
        let image = self.inner.images.resolve(&config.image)?;
        let id = match &config.id {
            Some(id) => id.clone(),
            None => random_id()?,
        };

        // The table stays locked until the container is in it, so that no other container can take its name.
        let entry = {
            let mut entries = self.entries();
            let name = available_name(&entries, config.name.as_deref(), &id)?;
            let record = Record { host_settings, ..Record::new(config, name, id.clone(), &image)? };
            let dir = self.inner.setup.containers_dir.join(&id);
            std::fs::create_dir(&dir).context(|| format!("failed to create {}", dir.display()))?;

            let entry = Entry::new(dir, record, metadata);
            if let Err(e) = entry.save() {
                let _ = std::fs::remove_dir_all(&entry.dir);
                return Err(e);
            }
            entries.insert(ContainerId::new(id), entry.clone());
            entry
        };

        let created = entry.record().created_at;
        self.emit(&entry, created, EventKind::Created);
        Ok(super::inspect(&entry))
    }

    /// Checks that the source of every bind mount exists on the node.
    fn check_bind_sources(&self, config: &ContainerConfig) -> Result<()> {
        let mut sources = Vec::new();
        for mount in &config.mounts {
            if let MountSource::Bind(path) = &mount.source {
                sources.push(path);
            }
        }
        if sources.is_empty() {
            return Ok(());
        }

        match on_host(self.host(), || sources.iter().find(|path| !path.exists()))? {
            Some(missing) => Err(rootfs::no_such_source(missing)),
            None => Ok(()),
        }
    }

    /// Creates the container's namespaces and returns the PID of its init process, which waits for `start`.
    ///
    /// This call is idempotent. The new network namespace is `/proc/PID/ns/net`. It contains only `lo`, which is up.
    pub async fn set_up(&self, id: &ContainerId) -> Result<i32> {
        let entry = self.entry(id)?;
        let _busy = entry.busy.lock().await;
        self.set_up_locked(&entry).await
    }

    async fn set_up_locked(&self, entry: &Arc<Entry<K>>) -> Result<i32> {
        match (entry.status(), entry.state.borrow().pid) {
            (Status::SetUp, Some(pid)) => return Ok(pid),
            (Status::Running, _) => {
                return Err(Error::conflict("the container is already running"));
            }
            _ => {}
        }

        // The shim from the container's previous run may still be flushing its output.
        let _ = entry.shim_gone.subscribe().wait_for(|gone| *gone).await;
        self.write_shim_files(entry)?;
        self.launch_shim(entry).await.inspect_err(|error| self.record_failure(entry, error))
    }

    /// Writes the plan and the `/etc` files for the container's next run, and deletes the state of its previous run.
    fn write_shim_files(&self, entry: &Arc<Entry<K>>) -> Result<()> {
        let mut plan = entry.record().plan(&self.inner.setup)?;

        // A container that joins the network namespace of another (the donor) also takes its hostname.
        let mut donor = None;
        if let Network::Container(name) = &plan.network {
            let (other, pid) = self.donor(entry, name)?;
            // The container opens this path in the host's `/proc`, or in the daemon's if there is no separate host.
            let pid = self.host().map_or(pid, |host| host.number_of(pid));
            plan.network_path = Some(format!("/proc/{pid}/ns/net").into());
            let hostname = other.record().hostname();
            replace_hostname(&mut plan, hostname);
            donor = Some(other);
        }

        for old in [Paths::EXIT, Paths::RUN, Paths::SOCKET] {
            let _ = std::fs::remove_file(entry.dir.join(old));
        }
        let dns = self.effective_dns(&entry.record().config.dns);
        write_etc(entry, donor.as_deref(), &dns)?;
        let text = serde_json::to_vec(&plan)
            .map_err(|e| Error::internal(format!("failed to encode the container's plan.json: {e}")))?;
        std::fs::write(entry.dir.join(Paths::PLAN), text).context(|| "failed to write the container's plan.json".into())
    }

    /// Spawns the container's shim and starts monitoring it. Returns the PID of the container's init process.
    async fn launch_shim(&self, entry: &Arc<Entry<K>>) -> Result<i32> {
        let (mut shim, pid) = spawn_shim(&self.inner.setup.exe, &entry.dir).await?;
        let notices = match client::stream(&entry.dir, &Request::Watch).await {
            Ok((stream, _)) => stream,
            Err(error) => {
                let _ = shim.kill().await;
                return Err(error);
            }
        };

        entry.shim_gone.send_replace(false);
        let pid_on_node = self.known_as(pid);
        entry.state.send_modify(|state| {
            state.status = Status::SetUp;
            state.pid = Some(pid);
            state.known_as = Some(pid_on_node);
            state.error = None;
            state.health = None;
        });
        self.monitor(entry.clone(), notices, Some(shim), /* started */ false);
        Ok(pid)
    }

    /// Finds the container `name`, whose network namespace `entry` will join. Returns the container that was found and
    /// the PID of its init process. The errors match Docker's.
    fn donor(&self, entry: &Arc<Entry<K>>, name: &str) -> Result<(Arc<Entry<K>>, i32)> {
        let donor = self
            .resolve(name)
            .and_then(|id| self.entry(&id))
            .map_err(|error| Error::internal(format!("joining network namespace of container: {}", error.message)))?;
        if Arc::ptr_eq(&donor, entry) {
            return Err(Error::invalid("cannot join own network namespace"));
        }
        match (donor.status(), donor.state.borrow().pid) {
            (Status::Running, Some(pid)) => Ok((donor.clone(), pid)),
            (status, _) => Err(Error::conflict(format!(
                "cannot join network namespace of a non running container: container {} is {}",
                donor.record().name,
                if status == Status::Exited { "exited" } else { "created" }
            ))),
        }
    }

    pub(super) fn record_failure(&self, entry: &Entry<K>, e: &Error) {
        entry.record().start_error = Some((e.message.clone(), e.exit_code()));
        let _ = entry.save();
        entry.state.send_modify(|s| {
            s.status = Status::Created;
            s.pid = None;
            s.known_as = None;
            s.error = Some(e.message.clone());
            s.exit_code = e.exit_code();
        });
    }

    /// Starts the container, setting it up first if necessary. As in Docker, starting a running container does nothing.
    pub async fn start(&self, id: &ContainerId) -> Result<()> {
        let entry = self.entry(id)?;
        let _busy = entry.busy.lock().await;
        if entry.status() == Status::Running {
            return Ok(());
        }

        self.set_up_locked(&entry).await?;
        if entry.record().start_error.take().is_some() {
            entry.save()?;
        }

        let mut state = entry.state.subscribe();
        match client::call(&entry.dir, &Request::Start).await {
            Ok(_) => {
                // The `monitor` Tokio task learns of the start separately, over its own connection to the shim. Wait
                // until that task has updated the container's state, so that callers see changes in a consistent order.
                let _ = state.wait_for(|s| s.status != Status::SetUp).await;
                Ok(())
            }
            Err(e) => {
                let _ = client::call(&entry.dir, &Request::Signal { signal: SIGKILL }).await;
                let _ = entry.shim_gone.subscribe().wait_for(|gone| *gone).await;
                let e = with_docker_context(e);
                self.record_failure(&entry, &e);
                Err(e)
            }
        }
    }

    /// Sends a signal to the container's init process.
    pub async fn kill(&self, id: &ContainerId, signal: i32) -> Result<()> {
        let entry = self.entry(id)?;
        if entry.status() != Status::Running {
            return Err(Error::conflict(format!("Container {id} is not running")));
        }
        match client::call(&entry.dir, &Request::Signal { signal }).await {
            Ok(_) => {
                self.emit(&entry, durable::now_nanos(), EventKind::Killed { signal });
                // A paused container must be resumed to handle the signal.
                self.resume_if_paused(&entry);
                Ok(())
            }
            // The container has just exited. Docker reports the same error in this case.
            Err(_) if entry.state.borrow().status != Status::Running => {
                Err(Error::conflict(format!("Container {id} is not running")))
            }
            Err(e) => Err(e),
        }
    }

    /// Sends the stop signal, waits for the grace period, then sends SIGKILL. Returns once the container has exited.
    ///
    /// `None` selects the configured signal or grace period. Stopping a container that isn't running is not an error. A
    /// container that is set up but not started returns to the created state.
    pub async fn stop(&self, id: &ContainerId, signal: Option<i32>, grace: Option<Duration>) -> Result<()> {
        let entry = self.entry(id)?;
        let signal = signal.unwrap_or(entry.record().stop_signal);
        let grace = grace.unwrap_or(entry.record().stop_grace);

        let mut state = entry.state.subscribe();
        match entry.status() {
            Status::Running => {}
            Status::SetUp => {
                let _ = client::call(&entry.dir, &Request::Signal { signal: SIGKILL }).await;
                let _ = state.wait_for(|s| s.status != Status::SetUp).await;
                return Ok(());
            }
            _ => return Ok(()),
        }

        let ended = |s: &State| s.status != Status::Running;
        if self.kill(id, signal).await.is_ok() {
            if tokio::time::timeout(grace, state.wait_for(ended)).await.is_ok() {
                return Ok(());
            }
            let _ = self.kill(id, SIGKILL).await;
        }
        let _ = state.wait_for(ended).await;
        Ok(())
    }

    /// Waits for the container to exit and returns its final state. If the container hasn't started yet, this waits for
    /// it to start and then exit.
    ///
    /// If the container has already exited, this returns immediately. With `next` set, it waits for the next exit
    /// instead.
    pub async fn wait(&self, id: &ContainerId, next: bool) -> Result<State> {
        let entry = self.entry(id)?;
        let mut state = entry.state.subscribe();
        let seen = state.borrow().finished_at;
        let not_found = || Error::not_found(format!("No such container: {id}"));
        let ended = |s: &State| s.status == Status::Exited && (!next || s.finished_at != seen);
        drop(entry);
        state.wait_for(ended).await.map(|s| s.clone()).map_err(|_| not_found())
    }

    /// Removes a container and its writable layer. If the container is running, this fails, unless `force` is set. In
    /// that case, the container is killed first.
    #[allow(clippy::disallowed_methods, reason = "moves whole directories")]
    pub async fn remove(&self, id: &ContainerId, force: bool) -> Result<()> {
        let entry = self.entry(id)?;
        if entry.status() == Status::Running && !force {
            return Err(Error::conflict(format!(
                "cannot remove container \"{}\": container is running: stop the container before removing or force remove",
                entry.record().name
            )));
        }

        let _busy = entry.busy.lock().await;
        if matches!(entry.status(), Status::Running | Status::SetUp) {
            let _ = client::call(&entry.dir, &Request::Signal { signal: SIGKILL }).await;
        }
        let _ = entry.shim_gone.subscribe().wait_for(|gone| *gone).await;

        // Rename the directory before deleting it. If the daemon crashes during the deletion, the new name tells the
        // restarted daemon that the directory is garbage and not a container.
        let trash = self.inner.setup.containers_dir.join(format!(".removed-{id}"));
        std::fs::rename(&entry.dir, &trash).context(|| format!("failed to remove container {id}"))?;
        if self.entries().remove(id).is_none() {
            return Err(Error::not_found(format!("No such container: {id}")));
        }
        crate::lock(&self.inner.execs).retain(|_, e| e.container != *id);

        let logs = entry.record().log_files(&self.inner.setup).dir;
        let delete = move || {
            crate::log::files::remove_dir(&logs);
            std::fs::remove_dir_all(&trash)
        };
        let deleted = tokio::task::spawn_blocking(delete).await;
        self.emit(&entry, durable::now_nanos(), EventKind::Removed);
        match deleted {
            Ok(r) => r.context(|| format!("failed to delete the files of container {id}")),
            Err(e) => Err(Error::internal(format!("failed to delete the files of container {id}: {e}"))),
        }
    }

    /// Renames a container.
    pub fn rename(&self, id: &ContainerId, name: &str) -> Result<()> {
        let name = name.trim_prefix('/');
        ContainerConfig { name: Some(name.to_owned()), ..Default::default() }.validate()?;
        let entry = self.entry(id)?;

        {
            let entries = self.entries();
            if entries.values().any(|e| e.record().name == name) {
                return Err(Error::conflict(format!("Conflict. The container name \"/{name}\" is already in use.")));
            }
            entry.record().name = name.to_owned();
        }
        entry.save()
    }

    /// Adds the container's own addresses to its `/etc/hosts`, replacing the entries from any earlier call.
    ///
    /// The change is immediately visible in the container.
    pub fn set_hosts(&self, id: &ContainerId, entries: &[HostEntry]) -> Result<()> {
        let entry = self.entry(id)?;
        let text = hosts(&entry.record(), entries);
        overwrite(&entry.dir.join("etc/hosts"), &text)
    }

    /// Maps the container's hostname to `addresses` in its `/etc/hosts`.
    ///
    /// To match Docker, pass all of the container's addresses, except those on the ingress network and
    /// `docker_gwbridge`.
    pub fn set_own_addresses(&self, id: &ContainerId, addresses: &[IpAddr]) -> Result<()> {
        self.set_own_addresses_with(id, addresses, Vec::new())
    }

    /// Like [`set_own_addresses`](Self::set_own_addresses), but also adds entries for other hosts.
    pub fn set_own_addresses_with(
        &self,
        id: &ContainerId,
        addresses: &[IpAddr],
        mut others: Vec<HostEntry>,
    ) -> Result<()> {
        let entry = self.entry(id)?;
        let hostname = entry.record().hostname();
        let domain = entry.record().config.domainname.clone().unwrap_or_default();
        others.extend(own_hosts(&hostname, &domain, addresses));
        self.set_hosts(id, &others)
    }

    /// Computes the container's DNS configuration for the given kind of name service, without applying it.
    ///
    /// A restarted daemon uses this to restart the embedded DNS server of a running container.
    pub fn resolution(&self, id: &ContainerId, service: NameService) -> Result<Resolution> {
        let entry = self.entry(id)?;
        let record = entry.record();
        Ok(resolution(&host_resolv_conf(service), &self.effective_dns(&record.config.dns), service))
    }

    /// Selects the container's DNS service by rewriting its `/etc/resolv.conf`. The change is visible immediately.
    ///
    /// Each time the container starts, the file is reset to the default for its network mode: the node's own
    /// configuration, or [`NameService::Direct`] without IPv6.
    pub fn set_name_service(&self, id: &ContainerId, service: NameService) -> Result<Resolution> {
        let resolved = self.resolution(id, service)?;
        overwrite(&self.entry(id)?.dir.join("etc/resolv.conf"), &resolved.resolv_conf)?;
        Ok(resolved)
    }

    /// Sets the size of a container's terminal.
    pub async fn resize(&self, id: &ContainerId, height: u16, width: u16) -> Result<()> {
        let entry = self.entry(id)?;
        client::call(&entry.dir, &Request::Resize { height, width }).await.map(|_| ())
    }

    /// Attaches to a container's streams. Earlier output is not replayed.
    ///
    /// To capture all output, call `set_up`, then `attach`, then `start`.
    pub async fn attach(
        &self,
        id: &ContainerId,
        stdin: bool,
        stdout: bool,
        stderr: bool,
    ) -> Result<super::stream::Attached> {
        let entry = self.entry(id)?;
        if !matches!(entry.status(), Status::Running | Status::SetUp) {
            return Err(Error::conflict("You cannot attach to a stopped container, start it first"));
        }
        let (stream, _) = client::stream(&entry.dir, &Request::Attach { stdin, stdout, stderr }).await?;
        Ok(super::stream::attach(stream))
    }
}

/// Changes a plan's hostname, and its `HOSTNAME` variable unless that was set to something else.
fn replace_hostname(plan: &mut Plan, hostname: String) {
    let old_variable = format!("HOSTNAME={}", plan.hostname);
    if let Some(variable) = plan.env.iter_mut().find(|variable| **variable == old_variable) {
        *variable = format!("HOSTNAME={hostname}");
    }
    plan.hostname = hostname;
}

/// Returns the requested name for a new container, or a random one. Fails if the name or the ID is already in use.
fn available_name<K: ContainerMetadata>(
    entries: &BTreeMap<ContainerId, Arc<Entry<K>>>,
    requested: Option<&str>,
    id: &str,
) -> Result<String> {
    let name = match requested {
        Some(name) => name.trim_prefix('/').to_owned(),
        None => {
            let taken: BTreeSet<String> = entries.values().map(|entry| entry.record().name.clone()).collect();
            names::choose_name(&taken)?
        }
    };

    for (other, entry) in entries {
        if other.as_str() == id || entry.record().name == name {
            return Err(Error::conflict(format!(
                "Conflict. The container name \"/{name}\" is already in use by container \"{other}\". You have to \
                remove (or rename) that container to be able to reuse that name."
            )));
        }
    }
    Ok(name)
}

/// Adds Docker 28's message prefixes to a "command not found" or "not executable" error. Other errors are returned
/// unchanged.
fn with_docker_context(error: Error) -> Error {
    match error.kind {
        Kind::CommandNotFound | Kind::CommandNotExecutable => Error::new(
            error.kind,
            format!(
                "failed to create task for container: failed to create shim task: OCI runtime create failed: \
                 runc create failed: unable to start container process: error during container init: {error}: unknown"
            ),
        ),
        _ => error,
    }
}

/// Writes a file in place, because its inode is bind-mounted into the container. The file is truncated last, so that the container
/// never finds it empty and ext4 doesn't flush it on close.
fn overwrite(path: &Path, text: &str) -> Result<()> {
    let what = || format!("failed to write {}", path.display());
    let file = std::fs::File::options().write(true).create(true).truncate(false).open(path).context(what)?;
    file.write_all_at(text.as_bytes(), 0).context(what)?;
    file.set_len(text.len() as u64).context(what)
}

/// Writes the container's `hostname`, `hosts` and `resolv.conf`. If the container joins the network namespace of
/// another container (`donor`), it shares that container's `hosts` and `resolv.conf`.
fn write_etc<K: ContainerMetadata>(entry: &Entry<K>, donor: Option<&Entry<K>>, dns: &Dns) -> Result<()> {
    let etc = entry.dir.join("etc");
    std::fs::create_dir_all(&etc).context(|| format!("failed to create {}", etc.display()))?;

    if let Some(donor) = donor {
        for name in ["hosts", "resolv.conf"] {
            let donor_file = donor.dir.join("etc").join(name);
            let link = etc.join(name);
            let _ = std::fs::remove_file(&link);
            std::fs::hard_link(&donor_file, &link).context(|| format!("failed to share {}", donor_file.display()))?;
        }
        return overwrite(&etc.join("hostname"), &format!("{}\n", donor.record().hostname()));
    }

    let record = entry.record();
    overwrite(&etc.join("hostname"), &format!("{}\n", record.hostname()))?;
    overwrite(&etc.join("hosts"), &hosts(&record, &[]))?;

    let service = match record.config.network {
        Network::Host => NameService::Machine,
        Network::New | Network::Container(_) => NameService::Direct { ipv6: false },
    };
    let resolved = resolution(&host_resolv_conf(service), dns, service);
    overwrite(&etc.join("resolv.conf"), &resolved.resolv_conf)
}

/// Builds the contents of `/etc/hosts`. As in Docker, a container with host networking gets the node's own `/etc/hosts`
/// as the base.
fn hosts(record: &Record, entries: &[HostEntry]) -> String {
    const MAX_BYTES: u64 = 256 * 1024;
    const DEFAULT: &str = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\nfe00::\tip6-localnet\n\
    ff00::\tip6-mcastprefix\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n";

    let from_node = match record.config.network {
        Network::Host => read_at_most("/etc/hosts", MAX_BYTES).and_then(|bytes| String::from_utf8(bytes).ok()),
        Network::New | Network::Container(_) => None,
    };
    let mut text = from_node.unwrap_or_else(|| DEFAULT.to_owned());
    for host in record.config.extra_hosts.iter().chain(entries) {
        text.push_str(&format!("{}\t{}\n", host.address, host.names.join(" ")));
    }
    text
}

/// Returns the contents of the node's `resolv.conf`, or an empty string if there is no such file.
///
/// The file may list only systemd-resolved's local stub server, which a container can't reach. In that case, this
/// function does what Docker does: it reads the file in which systemd-resolved lists its upstream servers.
fn host_resolv_conf(service: NameService) -> String {
    const MAX_BYTES: u64 = 64 * 1024;
    let read = |path| read_at_most(path, MAX_BYTES).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());

    let text = read("/etc/resolv.conf").unwrap_or_default();
    let mut servers = text.lines().filter_map(|line| line.strip_prefix("nameserver"));
    let only_local = servers.next().is_some_and(|first| first.trim() == "127.0.0.53") && servers.next().is_none();
    match only_local && service != NameService::Machine {
        true => read("/run/systemd/resolve/resolv.conf").unwrap_or(text),
        false => text,
    }
}

fn read_at_most(path: &str, max_bytes: u64) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path).ok()?.take(max_bytes).read_to_end(&mut bytes).ok()?;
    Some(bytes)
}

/// Spawns a shim for the container in `dir`. Returns the shim and the PID of the container's init process.
async fn spawn_shim(exe: &Path, dir: &Path) -> Result<(Child, i32)> {
    let log = std::fs::File::options()
        .create(true)
        .append(true)
        .open(dir.join("shim.log"))
        .context(|| "failed to open shim.log".into())?;
    let mut child = Command::new(exe)
        .arg("shim")
        .arg(dir)
        .env_clear()
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(log)
        .spawn()
        .context(|| format!("failed to start the shim {}", exe.display()))?;

    // The shim prints one line of JSON: the PID, or the reason why it couldn't set up the container.
    let mut line = Vec::new();
    if let Some(out) = child.stdout.take() {
        let _ = BufReader::new(out.take(1 << 20)).read_until(b'\n', &mut line).await;
    }
    match serde_json::from_slice::<Result<i32>>(&line) {
        Ok(Ok(pid)) => Ok((child, pid)),
        Ok(Err(e)) => {
            let _ = child.wait().await;
            Err(e)
        }
        Err(_) => {
            let _ = child.kill().await;
            Err(Error::internal(format!(
                "the container's shim did not start; see {} for details",
                dir.join("shim.log").display()
            )))
        }
    }
}
