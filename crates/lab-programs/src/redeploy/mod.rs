//! Updates services when their image tag points to a new image in the registry. Docker then rolls out the update. A
//! service opts in by setting the autoredeploy label that is defined by Swarmpit, a third-party Swarm UI.
//!
//! Registries are queried through the Docker engine, using the engine's certificates, insecure registries and network
//! access. Any image that is found can therefore also be pulled by the nodes. The images that a service ran before are
//! read from its tasks, so this program only has to remember each tag's digest at the last poll.

mod credentials;
mod follow;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use credentials::Credentials;
use follow::{Followed, Step, Tasks};

use crate::docker::{ApiError, Docker, InvalidHost, printable, query};
use crate::{server, variable};

/// An API filter that selects the services with automatic updates enabled. The label is the one that Swarmpit, a
/// third-party Swarm UI, uses for this purpose.
const LABEL: &str = "swarmpit.service.deployment.autoredeploy=true";
/// The timeout for requests to the engine, which may itself be waiting for a registry.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The polling interval while waiting for an update to finish.
const UPDATE_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The length of a shortened digest: `sha256:` and twelve digits.
const SHORT_DIGEST_LENGTH: usize = 19;
const USAGE: &str = "usage: redeploy [OPTIONS] [SERVICE...]

Updates services when their image tag points to a new image. Follows the named services, or else all services with
the label swarmpit.service.deployment.autoredeploy=true. Requires a manager's /var/run/docker.sock to be mounted.
For private registries, mount the file written by `docker login` at /root/.docker/config.json.

  --interval SECONDS  time between polls (default: 60, or REDEPLOY_INTERVAL); Docker Hub counts each poll
  --once              poll once and wait for the updates; exit with 0 if all services are up to date, or else 1
  --timeout SECONDS   with --once, how long to wait for the updates (default: 600)
  --back              allow returning to an image that the service ran before";

#[derive(Debug, thiserror::Error)]
enum UsageError {
    #[error("{0} must be a positive number of seconds")]
    InvalidSeconds(String),
    #[error("unknown option {0}")]
    UnknownOption(String),
    #[error(transparent)]
    Host(#[from] InvalidHost),
}

/// The reason services couldn't be checked.
#[derive(Debug, thiserror::Error)]
enum PollError {
    #[error(transparent)]
    ListServices(ApiError),
    #[error("service {0:?} does not exist, or its image has no tag")]
    NoSuchService(String),
    #[error("registry {0} is unavailable")]
    RegistryUnavailable(String),
    #[error("failed to resolve {image}: {source}")]
    Resolve { image: String, source: ApiError },
}

struct Options {
    interval: Duration,
    once: bool,
    timeout: Duration,
    back: bool,
    services: Vec<String>,
}

impl Options {
    fn read(args: Vec<String>) -> Result<Self, UsageError> {
        let interval = match variable("REDEPLOY_INTERVAL") {
            Some(text) => seconds("REDEPLOY_INTERVAL", Some(text))?,
            None => Duration::from_secs(60),
        };
        let mut options =
            Self { interval, once: false, timeout: Duration::from_secs(600), back: false, services: Vec::new() };

        let mut args = args.into_iter();
        while let Some(arg) = args.next() {
            let (name, value) = match arg.split_once('=') {
                Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
                None => (arg, None),
            };
            match name.as_str() {
                "--interval" => options.interval = seconds(&name, value.or_else(|| args.next()))?,
                "--timeout" => options.timeout = seconds(&name, value.or_else(|| args.next()))?,
                "--once" if value.is_none() => options.once = true,
                "--back" if value.is_none() => options.back = true,
                service if !service.starts_with('-') => options.services.push(name),
                _ => return Err(UsageError::UnknownOption(name)),
            }
        }
        Ok(options)
    }
}

/// Parses the value of the option or variable `name`.
fn seconds(name: &str, text: Option<String>) -> Result<Duration, UsageError> {
    match text.unwrap_or_default().parse() {
        Ok(seconds) if seconds > 0 => Ok(Duration::from_secs(seconds)),
        _ => Err(UsageError::InvalidSeconds(name.to_owned())),
    }
}

fn configure(args: Vec<String>) -> Result<(Options, Docker), UsageError> {
    Ok((Options::read(args)?, Docker::from_env()?))
}

pub(crate) fn main(args: Vec<String>) -> ExitCode {
    if args.iter().any(|arg| arg == "--help" || arg == "-h") {
        println!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    let (options, docker) = match configure(args) {
        Ok(configured) => configured,
        Err(why) => {
            eprintln!("redeploy: {why}\n\n{USAGE}");
            return ExitCode::from(2);
        }
    };

    let code_when_stopped = if options.once { 1 } else { 0 };
    // It is safe to exit at any time, because the managers finish any update in progress.
    if let Err(error) = server::exit_on_stop_signal(move |_| code_when_stopped) {
        eprintln!("redeploy: {error}");
    }

    let mut redeploy = Redeploy {
        docker,
        back: options.back,
        is_watching: !options.once,
        services: options.services,
        last_logged: BTreeMap::new(),
        last_digests: BTreeMap::new(),
    };
    if options.once {
        return if redeploy.once(options.timeout) { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }

    println!("redeploy polls every {} s", options.interval.as_secs());
    loop {
        redeploy.poll(&mut BTreeMap::new());
        std::thread::sleep(options.interval);
    }
}

/// The digest of each tag, or the error from resolving it.
type ResolvedTags = BTreeMap<String, Result<String, PollError>>;

/// What a service's image tag pointed to at the last poll.
struct LastDigest {
    digest: String,
    /// Whether the digest has changed since the service was last updated.
    moved: bool,
}

struct Redeploy {
    docker: Docker,
    back: bool,
    /// Whether it polls for ever, and so answers for every move of a tag, also one during its own restart.
    is_watching: bool,
    /// The services to keep up to date. If empty, all services with the autoredeploy label are kept up to date.
    services: Vec<String>,
    /// The last message logged for each service, used to suppress repeats.
    last_logged: BTreeMap<String, String>,
    /// The state of each service's tag, by service name.
    last_digests: BTreeMap<String, LastDigest>,
}

impl Redeploy {
    fn log(&mut self, subject: &str, message: String) {
        if self.last_logged.get(subject) != Some(&message) {
            println!("{}: {message}", printable(subject));
            self.last_logged.insert(subject.to_owned(), message);
        }
    }

    /// Polls until no update is in progress. Returns whether all services are up to date.
    fn once(&mut self, timeout: Duration) -> bool {
        let end = Instant::now() + timeout;
        let mut tags = BTreeMap::new();
        loop {
            match self.poll(&mut tags) {
                Some(Outcome::Done) => {
                    if self.last_logged.is_empty() {
                        println!("no service has the label {LABEL}");
                    }
                    return true;
                }
                Some(Outcome::InProgress) if Instant::now() < end => std::thread::sleep(UPDATE_POLL_INTERVAL),
                Some(Outcome::InProgress) => {
                    println!("updates are still in progress after {} seconds", timeout.as_secs());
                    return false;
                }
                Some(Outcome::Failed) | None => return false,
            }
        }
    }

    /// Checks every service once and updates those that are out of date. `tags` caches resolved digests. Returns `None`
    /// if the services could not be listed.
    fn poll(&mut self, tags: &mut ResolvedTags) -> Option<Outcome> {
        let services = match self.followed() {
            Ok(services) => services,
            Err(why) => {
                self.log("swarm", why.to_string());
                return None;
            }
        };
        self.last_logged.remove("swarm");

        let credentials = Credentials::read(&credentials_file()).unwrap_or_else(|why| {
            self.log("credentials", why.to_string());
            Credentials::default()
        });

        // Remember unreachable registries, so that each causes only one timeout per poll.
        let mut unavailable = BTreeSet::new();
        let mut overall = Outcome::Done;
        for service in &services {
            let digest = tags
                .entry(service.image.clone())
                .or_insert_with(|| self.resolve_if_available(&service.image, &credentials, &mut unavailable));
            let outcome = match digest {
                Ok(digest) => self.follow(service, digest, &credentials),
                Err(why) => {
                    self.log(&service.name, why.to_string());
                    Outcome::Failed
                }
            };
            overall = overall.max(outcome);
        }
        Some(overall)
    }

    /// Lists the services to keep up to date: the named ones, or else those with the label.
    fn followed(&mut self) -> Result<Vec<Followed>, PollError> {
        let filters = match self.services.is_empty() {
            true => json!({ "label": [LABEL] }),
            false => json!({ "name": self.services }),
        };
        let found = self.docker.get(&format!("/services{}", query(&[("filters", &filters.to_string())])), TIMEOUT);
        let found = found.map_err(PollError::ListServices)?;

        let mut all = Vec::new();
        for service in found.as_array().into_iter().flatten() {
            let name = service["Spec"]["Name"].as_str().unwrap_or_default();
            // Compare the names exactly, because the engine's name filter also matches prefixes.
            let is_wanted = self.services.is_empty() || self.services.iter().any(|wanted| wanted == name);
            if !is_wanted {
                continue;
            }
            match follow::read(service) {
                Some(service) => all.push(service),
                None => self.log(name, "cannot check for updates: the service's image has no tag".to_owned()),
            }
        }

        for name in &self.services {
            if !all.iter().any(|service| service.name == *name) {
                return Err(PollError::NoSuchService(name.clone()));
            }
        }
        Ok(all)
    }

    /// Resolves a tag, unless its registry is in `unavailable`. Adds the registry to that set if it is down.
    fn resolve_if_available(
        &self,
        image: &str,
        credentials: &Credentials,
        unavailable: &mut BTreeSet<String>,
    ) -> Result<String, PollError> {
        let registry = credentials::registry(image).to_owned();
        if unavailable.contains(&registry) {
            return Err(PollError::RegistryUnavailable(registry));
        }

        let resolved = self.resolve(image, credentials);
        if resolved.as_ref().is_err_and(ApiError::is_outage) {
            unavailable.insert(registry);
        }
        resolved.map_err(|source| PollError::Resolve { image: image.to_owned(), source })
    }

    /// Resolves a tag to its digest.
    fn resolve(&self, image: &str, credentials: &Credentials) -> Result<String, ApiError> {
        let headers: Vec<String> = credentials.header(image).into_iter().collect();
        let target = format!("/distribution/{image}/json");
        let client_request =
            crate::fetch::ClientRequest { method: "GET", target: &target, headers: &headers, body: b"" };
        let answer = self.docker.send(client_request, TIMEOUT)?;
        let digest = answer.pointer("/Descriptor/digest").and_then(Value::as_str);
        let digest = digest.filter(|digest| digest.len() < 256 && !digest.chars().any(char::is_control));
        digest.map(str::to_owned).ok_or(ApiError::InvalidDigest)
    }

    fn tasks(&self, service: &Followed) -> Result<Tasks, ApiError> {
        let filters = json!({ "service": [service.id] }).to_string();
        self.docker.get(&format!("/tasks{}", query(&[("filters", &filters)])), TIMEOUT).map(|tasks| Tasks::read(&tasks))
    }

    /// Updates a service if its tag, which points to `tag_digest`, calls for it. Logs the service's state.
    fn follow(&mut self, service: &Followed, tag_digest: &str, credentials: &Credentials) -> Outcome {
        let tasks = match self.tasks(service) {
            Ok(tasks) => tasks,
            Err(api_error) => {
                self.log(&service.name, format!("failed to list tasks: {api_error}"));
                return Outcome::Failed;
            }
        };

        // Once the tag has moved, that is remembered across polls until an update succeeds.
        let moved = match self.last_digests.get(&service.name) {
            Some(last) => last.moved || last.digest != tag_digest,
            None => self.is_watching && service.has_missed_move(tag_digest, &tasks),
        };
        let step = service.step(tag_digest, &tasks, self.back, moved);

        let result = if step == Step::Update { self.update(service, tag_digest, credentials) } else { Ok(()) };
        let updated = step == Step::Update && result.is_ok();
        let (outcome, message) = match result {
            Ok(()) => (Outcome::of(step), describe(step, service, tag_digest)),
            // Another client updated the service first. The next poll will see that change.
            Err(api_error) if api_error.is_version_conflict() => return Outcome::InProgress,
            Err(api_error) => (Outcome::Failed, format!("failed to update to {}: {api_error}", shorten(tag_digest))),
        };

        let remembered = LastDigest { digest: tag_digest.to_owned(), moved: moved && !updated };
        self.last_digests.insert(service.name.clone(), remembered);
        self.log(&service.name, message);
        outcome
    }

    fn update(&self, service: &Followed, digest: &str, credentials: &Credentials) -> Result<(), ApiError> {
        // Send the whole spec back. The engine rejects it if the service's version has changed.
        let mut spec = service.spec.clone();
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = format!("{}@{digest}", service.image).into();
        let version = service.version.to_string();
        let target =
            format!("/services/{}/update{}", service.id, query(&[("version", &version), ("registryAuthFrom", "spec")]));
        let headers: Vec<String> = credentials.header(&service.image).into_iter().collect();
        self.docker.change("POST", &target, &headers, &spec, TIMEOUT).map(drop)
    }
}

/// The result of checking one service. The variants are in increasing order of priority, and the overall result for all
/// services is the one with the highest priority. `InProgress` outranks `Failed`, so that the program waits for a
/// running update even if another service's update has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Done,
    Failed,
    InProgress,
}

impl Outcome {
    fn of(step: Step) -> Self {
        match step {
            Step::Nothing => Self::Done,
            Step::Wait | Step::Update => Self::InProgress,
            Step::Stuck | Step::RolledBack | Step::Older => Self::Failed,
        }
    }
}

/// Returns the log message for a service whose tag points to `digest`.
fn describe(step: Step, service: &Followed, digest: &str) -> String {
    let Followed { image, name, .. } = service;
    let short = shorten(digest);
    match step {
        Step::Nothing => format!("runs {image} and is up to date ({short})"),
        Step::Wait => "an update is in progress".to_owned(),
        Step::Stuck => format!("the update to {short} is paused; run `docker service ps {name}` for details"),
        Step::RolledBack => {
            format!("was rolled back from {short}, which {image} still points to; waiting for a new image")
        }
        Step::Older => {
            format!("{image} points to {short}, which the service ran before; not updating (pass --back to allow this)")
        }
        Step::Update => format!("{image} has moved: updating to {short}"),
    }
}

/// Shortens a digest to the length of Docker's short IDs.
fn shorten(digest: &str) -> &str {
    digest.get(..SHORT_DIGEST_LENGTH).unwrap_or(digest)
}

fn credentials_file() -> PathBuf {
    let folder = std::env::var_os("DOCKER_CONFIG").filter(|folder| !folder.is_empty());
    folder.map_or_else(|| PathBuf::from("/root/.docker"), PathBuf::from).join("config.json")
}
