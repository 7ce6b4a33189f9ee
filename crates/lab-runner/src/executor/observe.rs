//! Collects the observations that checks need. This module neither evaluates the checks nor changes the cluster.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use lab::{Check, CheckKind, Location, Object, Observation, Ran, RecordKind};
use serde_json::Value;

use lab_cluster::engine::api::{self, ApiError};
use lab_cluster::engine::{Cluster, Command, EngineError, ExecOptions, ExecResult};
use lab_cluster::host_command::describe_down_node;
use lab_cluster::host_http;
use lab_cluster::probe::{Answer, ask};
use lab_cluster::speed;

/// The timeout for one Docker API request.
const API_TIMEOUT: Duration = Duration::from_secs(10);

/// The HTTP status with which a worker, or a node outside a swarm, refuses a request that needs a manager.
const NOT_A_MANAGER: u16 = 503;

/// The timeout for reading a file.
const FILE_TIMEOUT: Duration = Duration::from_secs(10);
/// The exit code of `docker exec` if the daemon refused the request and no program ran.
const DOCKER_FAILED: i32 = 125;

/// One round of observations. Each API path is fetched once, so all checks of a round see the same state.
pub struct Observer<'c> {
    cluster: &'c dyn Cluster,
    /// Cached response bodies or failures, by node and path.
    responses: RefCell<BTreeMap<(String, String), Result<Value, Observation>>>,
}

impl<'c> Observer<'c> {
    /// Creates an observer. Nothing is fetched until a check needs it.
    pub fn new(cluster: &'c dyn Cluster) -> Self {
        Self { cluster, responses: RefCell::default() }
    }

    /// Collects the data that `check` needs. If the infrastructure fails, the returned observation describes the error.
    pub fn observe(&self, check: &Check) -> Observation {
        let (cluster, node) = (self.cluster, &check.node);
        if let Some(object) = Object::of(check) {
            return self.object(node, object);
        }
        let observation = match &check.kind {
            CheckKind::Api { path, .. } => Ok(match self.get(node, path) {
                Ok(body) => Observation::Response { status: 200, body: body.to_string() },
                Err(other) => other,
            }),
            CheckKind::Command { run, timeout, times, exit, .. } => runs(cluster, node, run, *timeout, *times, *exit),
            CheckKind::Http { from, url, requests, .. } => replies(cluster, node, from, url, *requests),
            CheckKind::File { source, path } => file(cluster, node, source, path),
            CheckKind::Dns { container, name, record } => records(cluster, node, container, name, *record),
        };
        observation.unwrap_or_else(|error| Observation::Trouble(error.to_string()))
    }

    /// Observes a swarm object through `node`. If the learner has demoted that node so that it's no longer a manager,
    /// the other nodes are asked instead.
    fn object(&self, node: &str, object: Object<'_>) -> Observation {
        let ask = |node: &str| object.sources().iter().map(|path| self.get(node, path)).collect::<Result<Vec<_>, _>>();
        let mut others = self.cluster.nodes().iter().filter(|other| other.name != node);
        let responses = ask(node).or_else(|refusal| match refusal {
            Observation::Response { status: NOT_A_MANAGER, .. } => {
                others.find_map(|other| ask(&other.name).ok()).ok_or(refusal)
            }
            refusal => Err(refusal),
        });
        responses.map_or_else(|refusal| refusal, |responses| object.observe(&responses))
    }

    fn get(&self, node: &str, path: &str) -> Result<Value, Observation> {
        let key = (node.to_owned(), path.to_owned());
        self.responses.borrow_mut().entry(key).or_insert_with(|| fetch(self.cluster, node, path)).clone()
    }
}

fn fetch(cluster: &dyn Cluster, node: &str, path: &str) -> Result<Value, Observation> {
    let socket = cluster.socket(node).map_err(|error| Observation::Trouble(error.to_string()))?;
    api::call(&socket, "GET", path, None, API_TIMEOUT).map_err(|error| match error {
        ApiError::Refused { status, message } => {
            Observation::Response { status, body: serde_json::json!({ "message": message }).to_string() }
        }
        ApiError::Transport(why) => {
            let down = cluster.broken().unwrap_or_default().nodes.into_iter().find(|down| down.name == *node);
            Observation::Trouble(
                down.map_or_else(|| format!("{node}: GET {path}: {why}"), |down| describe_down_node(&down)),
            )
        }
    })
}

fn shell(cluster: &dyn Cluster, node: &str, line: &str, timeout: Duration) -> Result<ExecResult, EngineError> {
    let options =
        ExecOptions { timeout, judges: true, output_limit: lab::limits::OUTPUT_BYTES, ..ExecOptions::default() };
    let run = |options: &ExecOptions| cluster.exec(node, &Command::Shell(line.to_owned()), options);
    let result = run(&options)?;
    // Measuring the machine takes longer than most checks, so do it only after a timeout. Checks are safe to repeat.
    match result.timed_out.then(speed::stretch) {
        Some(stretch @ 2..) => run(&ExecOptions { timeout: timeout * stretch, ..options }),
        _ => Ok(result),
    }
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
        let ok = !result.timed_out && exit.is_none_or(|expected| expected == result.exit_code);
        all.push(Ran {
            exit: result.exit_code,
            stdout: String::from_utf8_lossy(&result.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&result.stderr).into_owned(),
            timed_out: result.timed_out,
        });
        if !ok {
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
    let count = requests.to_string();
    let mut args = vec!["http", url, &count];
    let id = match from {
        Location::Node => None,
        Location::Container(name) => match container_id(cluster, node, name)? {
            None => return Ok(missing(node, name)),
            id => id,
        },
    };
    args.extend(id.as_deref());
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
    let path = "/containers/json";
    let response = api::call(&cluster.socket(node)?, "GET", path, None, API_TIMEOUT);
    let all = response.map_err(|error| EngineError::Api {
        node: node.to_owned(),
        what: format!("GET {path}"),
        why: error.to_string(),
    })?;
    let has_name = |container: &&serde_json::Value| {
        let names = container["Names"].as_array().into_iter().flatten().filter_map(|n| n.as_str());
        names.map(|n| n.trim_start_matches('/')).any(|n| n.starts_with(name))
    };
    Ok(all.as_array().into_iter().flatten().find(has_name).and_then(|c| c["Id"].as_str()).map(str::to_owned))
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
    let line = format!("{exec_prefix}test -f '{path}' && {exec_prefix}head -c {} '{path}'", lab::limits::OUTPUT_BYTES);
    let result = shell(cluster, node, &line, FILE_TIMEOUT)?;
    let stderr_text = String::from_utf8_lossy(&result.stderr).to_lowercase();
    Ok(match result.exit_code {
        _ if result.timed_out => {
            Observation::Trouble(format!("{node}: timed out after {} s while reading {path}", FILE_TIMEOUT.as_secs()))
        }
        0 => Observation::File(Some(String::from_utf8_lossy(&result.stdout).into_owned())),
        // Treat the file as missing if the container exited after it was found but before the file was read.
        _ if stderr_text.is_empty()
            || ["not running", "no such container"].iter().any(|gone| stderr_text.contains(gone)) =>
        {
            Observation::File(None)
        }
        DOCKER_FAILED => Observation::Trouble(format!("{node}: {path}: {}", stderr_text.trim())),
        _ => Observation::Missing(format!("{path} on {node} cannot be read: {}", stderr_text.trim())),
    })
}
