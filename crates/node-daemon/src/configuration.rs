//! Loads `/etc/docker/daemon.json`, and combines it with the settings of the program that started the daemon.
//!
//! In a lab, the file belongs to the node: it overrides the lab's settings, and a mistake in it stops the daemon. On the
//! user's own machine, it may belong to Docker Engine, so flags override it and a mistake is only a warning.

use std::fs::File;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use container_engine::{Engine, EngineConfig, Offer, RegistryConfig};
use container_runtime::{Host, on_host};
use nix::fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, openat2};
use tracing::level_filters::LevelFilter;
use tracing::{error, info, warn};

use crate::DaemonConfig;
use crate::daemon_json::{self, DAEMON_JSON, Ignored, MAX_BYTES, Mistake, Parsed, Settings, merge_pairs};
use crate::error::DaemonError;
use crate::log_level::LogLevel;

/// Docker's default for `shutdown-timeout`.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(15);

/// How long to wait for the address of a registry mirror, which only decides about a warning.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(200);

/// The settings that are in force.
pub(crate) struct Configuration {
    base: DaemonConfig,
    /// Whether the daemon is a lab's stand-in for `docker.service`.
    is_service: bool,
    file: Settings,
    warnings: Vec<String>,
    log_level: LogLevel,
}

impl Configuration {
    /// Reads the file, and sets the log level.
    pub fn load(base: DaemonConfig, is_service: bool, log_level: LogLevel) -> Result<Self, DaemonError> {
        let mut configuration = Self { base, is_service, file: Settings::default(), warnings: Vec::new(), log_level };
        configuration.file = configuration.read().map_err(DaemonError::DaemonJson)?;
        configuration.set_log_level();
        Ok(configuration)
    }

    /// Reads the file again, and applies the settings that Docker can change while it runs. Returns whether it did.
    pub async fn reload(&mut self, engine: &Engine) -> bool {
        info!("Got signal to reload configuration from {DAEMON_JSON}");
        let new = match self.read() {
            Ok(new) => new,
            Err(mistake) => {
                error!("Error reloading configuration: {}", mistake.line(DAEMON_JSON));
                return false;
            }
        };

        let file = &mut self.file;
        file.labels = new.labels.or(file.labels.take());
        file.insecure_registries = new.insecure_registries.or(file.insecure_registries.take());
        file.registry_mirrors = new.registry_mirrors.or(file.registry_mirrors.take());
        file.debug = new.debug.or(file.debug);
        file.live_restore = new.live_restore.or(file.live_restore);
        file.shutdown_timeout = new.shutdown_timeout.or(file.shutdown_timeout);

        self.set_log_level();
        let applied = self.apply(engine).await;
        match &applied {
            Ok(()) => info!("Reloaded configuration"),
            Err(error) => error!("Error reconfiguring the daemon: {error}"),
        }
        applied.is_ok()
    }

    /// Returns the file's settings, and replaces the warnings about it.
    fn read(&mut self) -> Result<Settings, Mistake> {
        let Parsed { mut settings, mut ignored, mistakes } = match read_daemon_json() {
            Ok(bytes) => daemon_json::parse(&bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Parsed::default(),
            Err(error) => unreadable(DAEMON_JSON, &error).into(),
        };
        if let Some(first) = mistakes.first().filter(|_| self.is_service) {
            return Err(first.clone());
        }
        if !self.is_service && settings.live_restore.take() == Some(true) {
            let reason = "containers don't outlive `swarmlab node`".to_owned();
            ignored.push(Ignored { key: "live-restore".into(), reason });
        }

        self.warnings = ignored.iter().map(warning).collect();
        self.warnings.extend(mistakes.iter().map(tolerated));
        Ok(settings)
    }

    /// Handles a setting of the file that turned out not to work.
    pub fn on_failure(&mut self, mistake: Mistake) -> Result<(), DaemonError> {
        if self.is_service {
            return Err(DaemonError::DaemonJson(mistake));
        }
        self.warnings.push(tolerated(&mistake));
        Ok(())
    }

    /// Gives the engine its settings, and logs the warnings about them.
    pub async fn apply(&self, engine: &Engine) -> Result<(), DaemonError> {
        let mut config = self.engine_config()?;
        let mirrors = &mut config.registries.get_or_insert_default().mirrors;
        for url in std::mem::take(mirrors) {
            // The engine checks again before each pull.
            if tokio::time::timeout(LOOKUP_TIMEOUT, engine.may_use_mirror(&url)).await.unwrap_or(true) {
                mirrors.push(url);
                continue;
            }
            let reason =
                format!("this node can't use {url}, because it has a path, is outside the lab, or the node is offline");
            config.warnings.push(warning(&Ignored { key: "registry-mirrors".into(), reason }));
        }

        for warning in &config.warnings {
            warn!("{warning}");
        }
        engine.reconfigure(|current| *current = config);
        Ok(())
    }

    pub fn engine_config(&self) -> Result<EngineConfig, DaemonError> {
        let Self { base, file, .. } = self;
        let labels = self.merge(&base.labels, file.labels.as_deref().unwrap_or_default());
        let resources = self.merge(&base.node_generic_resources, &file.generic_resources);

        let mut registries = RegistryConfig::default();
        registries.insecure =
            [&base.insecure_registries, file.insecure_registries.as_deref().unwrap_or_default()].concat();
        registries.mirrors = file.registry_mirrors.clone().unwrap_or_default();

        let mut config = EngineConfig::default();
        config.offer = Offer::parse(&labels, &resources).map_err(DaemonError::InvalidOffer)?;
        config.log = file.log.clone();
        config.dns = file.dns.clone();
        config.networks = file.networks.clone();
        config.registries = Some(registries);
        config.debug = file.debug.unwrap_or(false);
        config.live_restore = file.live_restore.unwrap_or(false);
        config.warnings.clone_from(&self.warnings);
        Ok(config)
    }

    fn merge(&self, base: &[String], file: &[String]) -> Vec<String> {
        if self.is_service { merge_pairs(base, file) } else { merge_pairs(file, base) }
    }

    /// Returns the address for metrics that the file sets.
    pub fn metrics_addr(&self) -> Option<SocketAddr> {
        self.file.metrics_addr
    }

    /// Returns how long to wait for the containers to stop, or `None` if they should keep running.
    pub fn shutdown_timeout(&self) -> Option<Duration> {
        let stops_containers = self.is_service && self.file.live_restore != Some(true);
        stops_containers.then(|| self.file.shutdown_timeout.unwrap_or(SHUTDOWN_TIMEOUT))
    }

    fn set_log_level(&self) {
        let debug = self.file.debug.filter(|debug| *debug).map(|_| LevelFilter::DEBUG);
        self.log_level.set(debug.or(self.file.log_level).unwrap_or(LevelFilter::INFO));
    }
}

/// Words the warning about a setting that has no effect.
fn warning(Ignored { key, reason }: &Ignored) -> String {
    format!("{DAEMON_JSON}: {key:?} is ignored: {reason}")
}

fn tolerated(mistake: &Mistake) -> String {
    format!("{DAEMON_JSON}: this would stop Docker, but swarmlab only ignores what is wrong: {mistake}")
}

pub(crate) fn unreadable(path: &str, error: &io::Error) -> Mistake {
    Mistake::Form(format!("open {path}: {}", reason(error)))
}

/// Words an error as Go does.
pub(crate) fn reason(error: &io::Error) -> String {
    match error.raw_os_error() {
        Some(code) => nix::errno::Errno::from_raw(code).desc().to_lowercase(),
        None => error.to_string(),
    }
}

/// Reads `/etc/docker/daemon.json` as the node's users see it.
///
/// # Errors
/// Fails if it's missing, isn't a regular file, or has more than 64 KiB.
pub fn read_daemon_json() -> io::Result<Vec<u8>> {
    on_host(Host::from_environment(), || read_file(Path::new(DAEMON_JSON))).map_err(io::Error::other)?
}

/// Reads a file that a node's root user controls, with the daemon's privileges.
pub(crate) fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    // A FIFO must not block the daemon, and a link through `/proc` must not lead to another process's files.
    let how = OpenHow::new()
        .flags(OFlag::O_RDONLY | OFlag::O_NONBLOCK | OFlag::O_NOCTTY | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_NO_MAGICLINKS);
    let file = File::from(openat2(AT_FDCWD, path, how)?);
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }

    let mut bytes = Vec::new();
    if file.take(MAX_BYTES + 1).read_to_end(&mut bytes)? as u64 > MAX_BYTES {
        return Err(io::Error::other(format!("the file is larger than swarmlab's limit of {} KiB", MAX_BYTES / 1024)));
    }
    Ok(bytes)
}
