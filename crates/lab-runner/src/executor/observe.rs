//! Collects the observations that checks need. This module neither evaluates the checks nor changes the cluster.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use lab::{ANY_MANAGER, Check, HealthCheck, Location, Object, Observation, Probe, Ran, RecordKind};
use serde_json::Value;

use lab_cluster::engine::api::ApiError;
use lab_cluster::engine::{Cluster, Command, EngineError, ExecOptions, ExecResult};
use lab_cluster::host_command::describe_down_node;
use lab_cluster::host_http;
use lab_cluster::inspect::{Daemon, Manager, Swarm, query};
use lab_cluster::probe::{Answer, ask};
use lab_sandbox::HOST_FILES;

use super::{history, stretched};

/// The timeout for one Docker API request.
const API_TIMEOUT: Duration = Duration::from_secs(10);

/// The results of the latest health check trials, each with its task. A container's health check never changes,
/// and a trial starts several processes, so it isn't repeated in every round.
static TRIALS: Mutex<VecDeque<(Value, HealthCheck)>> = Mutex::new(VecDeque::new());
const MAX_TRIALS: usize = 64;

/// The timeout for reading a file.
const FILE_TIMEOUT: Duration = Duration::from_secs(10);
/// The exit code of `docker exec` if the daemon refused the request and no program ran.
const DOCKER_FAILED: i32 = 125;

/// The body of an API response, or what a check observes in its place.
type Response = Result<Arc<Value>, Observation>;

/// One round of observations. Each API path is fetched once, so all checks of a round see the same state.
pub struct Observer<'c> {
    cluster: &'c dyn Cluster,
    /// Cached response bodies or failures, by node and path.
    responses: RefCell<BTreeMap<(String, String), Response>>,
    /// The IDs of the tasks that must keep running, by check.
    followed: RefCell<BTreeMap<String, Vec<String>>>,
}

impl<'c> Observer<'c> {
    /// Creates an observer. Nothing is fetched until a check needs it.
    pub fn new(cluster: &'c dyn Cluster) -> Self {
        Self { cluster, responses: RefCell::default(), followed: RefCell::default() }
    }

    /// Takes over the responses behind `swarm`, so that the checks see the state whose convergence was judged.
    pub(super) fn adopt(&self, swarm: Swarm) {
        for (path, body) in swarm.responses {
            self.remember(&swarm.source, path, Ok(body));
        }
    }

    fn remember(&self, node: &str, path: &str, response: Response) {
        self.responses.borrow_mut().insert((node.to_owned(), path.to_owned()), response);
    }

    /// Collects the data that `check` needs. If the infrastructure fails, the returned observation describes the error.
    pub fn observe(&self, check: &Check) -> Observation {
        let node = match check.node.as_str() {
            ANY_MANAGER => self.manager(ANY_MANAGER),
            node => node,
        };

        // Users can stop a node's daemon, so a stopped daemon is a lab state, not an internal error.
        match self.observe_on(node, check) {
            Observation::Trouble(_) if self.cluster.broken().is_ok_and(|broken| broken.has_stopped_daemon(node)) => {
                Observation::Missing(format!("Docker isn't running on {node}; see `systemctl status docker` there"))
            }
            observation => observation,
        }
    }

    fn observe_on(&self, node: &str, check: &Check) -> Observation {
        let cluster = self.cluster;
        let observation = match check.probe() {
            Probe::Object(object) => return self.object(check, object).unwrap_or_else(|refusal| refusal),
            Probe::Api { path, .. } => Ok(match self.get(node, path) {
                Ok(body) => Observation::Response { status: 200, body: body.to_string() },
                Err(other) => other,
            }),
            Probe::Command { run, timeout, times, exit, .. } => runs(cluster, node, run, timeout, times, exit),
            Probe::Http { from, url, requests, .. } => replies(cluster, node, from, url, requests),
            Probe::File { source, path } => file(cluster, node, source, path),
            Probe::Dns { container, name, record } => records(cluster, node, container, name, record),
            probe => Ok(Observation::Trouble(format!("internal error: unsupported kind of check: {probe:?}"))),
        };
        observation.unwrap_or_else(|error| Observation::Trouble(error.to_string()))
    }

    /// Returns the IDs of the tasks that `check` has seen in this round, if it expects them to keep running.
    pub(super) fn followed_tasks(&self, check: &Check) -> Option<Vec<String>> {
        self.followed.borrow_mut().remove(&check.id)
    }

    /// Says why the tasks that `check` has seen in this round don't count yet as keeping running, if one of them doesn't.
    pub(super) fn doubt_about_tasks(&self, check: &Check) -> Option<String> {
        let followed = self.followed.borrow().get(&check.id)?.clone();
        let tasks = query::TASKS.parse(&*self.get(self.manager(&check.node), query::TASKS.path).ok()?).ok()?;

        let boot = self.cluster.boot_period();
        let now = jiff::Timestamp::now();
        let mut running = tasks.iter().filter(|task| followed.contains(&task.id));
        let life = running.find_map(|task| history::unproven(&tasks, task, boot.clone(), now))?;
        Some(format!(
            "tasks that keep running: an earlier one exited after {} s, and the current one hasn't outlasted it",
            life.as_secs()
        ))
    }

    fn object(&self, check: &Check, object: Object<'_>) -> Result<Observation, Observation> {
        let manager = self.manager(&check.node);
        let mut responses = Vec::new();
        for path in object.sources() {
            let body = if object.depends_on(check, path) { self.get(manager, path)? } else { Arc::default() };
            responses.push(body);
        }

        if let Some(tasks) = object.tasks_to_follow(check, &responses) {
            self.followed.borrow_mut().insert(check.id.clone(), tasks);
        }

        let health = match object.task_to_try(check, &responses) {
            Some((task, node)) => try_health_check(self.cluster, node, task)?,
            None => HealthCheck::Untried,
        };
        Ok(object.observe_for(check, &responses, health))
    }

    /// Returns a node that can answer for the swarm, because `preferred` may be demoted, switched off or cut off. If
    /// none can, returns the first choice, so that the check reports that node's error.
    fn manager<'n>(&'n self, preferred: &'n str) -> &'n str {
        let names = || self.cluster.nodes().iter().map(|node| node.name.as_str());
        let first = if preferred == ANY_MANAGER { names().next().unwrap_or(preferred) } else { preferred };
        let key = |node: &str| (node.to_owned(), query::NODES.path.to_owned());
        let has_answered = |node: &&str| self.responses.borrow().get(&key(node)).is_some_and(Result::is_ok);
        if self.get(first, query::NODES.path).is_ok() {
            return first;
        }

        if !names().any(|node| has_answered(&node)) {
            let mut unasked = Daemon::all(self.cluster, API_TIMEOUT);
            unasked.retain(|daemon| !self.responses.borrow().contains_key(&key(&daemon.name)));
            match Manager::find(&unasked, None) {
                Ok(manager) => self.remember(&manager.daemon.name, query::NODES.path, Ok(manager.nodes)),
                Err(errors) => errors.into_iter().for_each(|(node, error)| {
                    self.remember(
                        &node,
                        query::NODES.path,
                        Err(failure(self.cluster, &node, query::NODES.path, error)),
                    );
                }),
            }
        }
        names().find(has_answered).unwrap_or(first)
    }

    fn get(&self, node: &str, path: &str) -> Response {
        let key = (node.to_owned(), path.to_owned());
        self.responses.borrow_mut().entry(key).or_insert_with(|| fetch(self.cluster, node, path)).clone()
    }
}

/// Runs a task's health check against a broken server, without disturbing the task.
fn try_health_check(cluster: &dyn Cluster, node: &str, task: &Value) -> Result<HealthCheck, Observation> {
    // Compare whole tasks, including their timestamps, because two clusters may use the same IDs.
    let lock_trials = || TRIALS.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, result)) = lock_trials().iter().find(|(tried, _)| tried == task) {
        return Ok(*result);
    }

    let Some(container) = task["Status"]["ContainerStatus"]["ContainerID"].as_str() else {
        return Ok(HealthCheck::Untried);
    };
    let trouble = |why: String| Observation::Trouble(format!("{node}: couldn't try the health check: {why}"));
    let answer = ask(cluster, node, &["health", container]).map_err(|error| trouble(error.to_string()))?;
    let last_line: Option<Result<HealthCheck, String>> = match answer {
        Answer::Lines(mut lines) => lines.pop(),
        Answer::NoContainer => return Ok(HealthCheck::Untried),
        Answer::Failed(why) => return Err(trouble(why)),
    };
    let Some(probed) = last_line else { return Err(trouble("the probe printed nothing".to_owned())) };
    let result = probed.map_err(trouble)?;

    let mut trials = lock_trials();
    trials.push_front((task.clone(), result));
    trials.truncate(MAX_TRIALS);
    Ok(result)
}

fn fetch(cluster: &dyn Cluster, node: &str, path: &str) -> Response {
    let socket = cluster.socket(node).map_err(|error| Observation::Trouble(error.to_string()))?;
    Daemon::at(node, socket, API_TIMEOUT).response(path).map_err(|error| failure(cluster, node, path, error))
}

/// Returns what a check observes of a request that has failed.
fn failure(cluster: &dyn Cluster, node: &str, path: &str, error: ApiError) -> Observation {
    match error {
        ApiError::Refused { status, message } => {
            Observation::Response { status, body: serde_json::json!({ "message": message }).to_string() }
        }
        ApiError::Transport(why) => {
            let down = cluster.broken().unwrap_or_default().nodes.into_iter().find(|down| down.name == *node);
            Observation::Trouble(
                down.map_or_else(|| format!("{node}: GET {path}: {why}"), |down| describe_down_node(&down)),
            )
        }
    }
}

fn shell(cluster: &dyn Cluster, node: &str, line: &str, timeout: Duration) -> Result<ExecResult, EngineError> {
    let options =
        ExecOptions { timeout, judges: true, output_limit: lab::limits::OUTPUT_BYTES, ..ExecOptions::default() };
    let run = |options: &ExecOptions| cluster.exec(node, &Command::Shell(line.to_owned()), options);
    let result = run(&options)?;
    if !result.timed_out {
        return Ok(result);
    }

    // Measuring the machine takes longer than most checks, so do it only after a timeout. Checks are safe to repeat.
    let longer = stretched(timeout);
    if longer > timeout { run(&ExecOptions { timeout: longer, ..options }) } else { Ok(result) }
}

/// Runs a command `times` times, stopping at the first timeout or unexpected exit code.
fn runs(
    cluster: &dyn Cluster,
    node: &str,
    line: &str,
    timeout: Duration,
    times: u32,
    exit: Option<i32>,
) -> Result<Observation, EngineError> {
    let mut all = Vec::new();
    for _ in 0..times {
        let result = shell(cluster, node, line, timeout)?;
        let as_expected = !result.timed_out && exit.is_none_or(|expected| expected == result.exit_code);
        all.push(Ran {
            exit: result.exit_code,
            stdout: String::from_utf8_lossy(&result.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&result.stderr).into_owned(),
            timed_out: result.timed_out,
        });

        if !as_expected {
            break;
        }
    }
    Ok(Observation::Output(all))
}

fn replies(
    cluster: &dyn Cluster,
    node: &str,
    from: &Location,
    url: &str,
    requests: u32,
) -> Result<Observation, EngineError> {
    if node == lab::LAB_NODE {
        return host_http::get(cluster, url, requests).map(Observation::Replies);
    }

    let container = match from {
        Location::Node => None,
        Location::Container(name) => match container_id(cluster, node, name)? {
            None => return Ok(missing(node, name)),
            Some(id) => Some(id),
        },
    };

    let count = requests.to_string();
    let mut args = vec!["http", url, &count];
    args.extend(container.as_deref());

    Ok(match ask(cluster, node, &args)? {
        Answer::Lines(replies) => Observation::Replies(replies),
        Answer::NoContainer => container_exited(node),
        Answer::Failed(why) => Observation::Trouble(why),
    })
}

fn records(
    cluster: &dyn Cluster,
    node: &str,
    container: &str,
    name: &str,
    record: RecordKind,
) -> Result<Observation, EngineError> {
    let Some(id) = container_id(cluster, node, container)? else {
        return Ok(missing(node, container));
    };

    Ok(match ask(cluster, node, &["dns", &id, record.name(), name])? {
        Answer::Lines(mut answers) => match answers.pop() {
            Some(answer) => Observation::Records(answer),
            None => Observation::Trouble(format!("{node}: the DNS lookup of {name} returned no result")),
        },
        Answer::NoContainer => container_exited(node),
        Answer::Failed(why) => Observation::Trouble(why),
    })
}

fn container_exited(node: &str) -> Observation {
    Observation::Missing(format!("the container on {node} has just exited"))
}

/// Returns the id of the first container that is running on `node` and has a name that starts with `name`.
fn container_id(cluster: &dyn Cluster, node: &str, name: &str) -> Result<Option<String>, EngineError> {
    let response = Daemon::at(node, cluster.socket(node)?, API_TIMEOUT).read(query::RUNNING_CONTAINERS);
    let all = response.map_err(|error| EngineError::Api {
        node: node.to_owned(),
        what: format!("GET {}", query::RUNNING_CONTAINERS.path),
        why: error.to_string(),
    })?;

    Ok(all.into_iter().find(|container| container.name().starts_with(name)).map(|container| container.id))
}

fn missing(node: &str, container: &str) -> Observation {
    Observation::Missing(format!("no container whose name starts with `{container}` is running on {node}"))
}

fn file(cluster: &dyn Cluster, node: &str, source: &Location, path: &str) -> Result<Observation, EngineError> {
    let exec_prefix = match source {
        Location::Node => String::new(),
        Location::Container(name) => match container_id(cluster, node, name)? {
            Some(id) => format!("docker exec {id} "),
            None => return Ok(Observation::File(None)),
        },
    };

    // `path` is safe to put in quotes, because the lab's parser rejects quotes in it. `test -f` rules out pipes and
    // devices, which could block, and `head` limits the size.
    let read = |path: &str| {
        format!("{exec_prefix}test -f '{path}' && {exec_prefix}head -c {} '{path}'", lab::limits::OUTPUT_BYTES)
    };
    let line = match source {
        // A check has a root of its own, in which only the lab's files, `/root` and volumes are at their usual paths.
        Location::Node => format!("{} || {{ {}; }}", read(&format!("{HOST_FILES}/{path}")), read(path)),
        Location::Container(_) => read(path),
    };
    let result = shell(cluster, node, &line, FILE_TIMEOUT)?;

    let stderr_text = String::from_utf8_lossy(&result.stderr).to_lowercase();
    let container_is_gone = ["not running", "no such container"].iter().any(|gone| stderr_text.contains(gone));
    Ok(match result.exit_code {
        _ if result.timed_out => {
            Observation::Trouble(format!("{node}: timed out after {} s while reading {path}", FILE_TIMEOUT.as_secs()))
        }
        0 => Observation::File(Some(String::from_utf8_lossy(&result.stdout).into_owned())),
        // Treat the file as missing if the container exited after it was found but before the file was read.
        _ if stderr_text.is_empty() || container_is_gone => Observation::File(None),
        DOCKER_FAILED => Observation::Trouble(format!("{node}: {path}: {}", stderr_text.trim())),
        _ => Observation::Missing(format!("{path} on {node} cannot be read: {}", stderr_text.trim())),
    })
}
