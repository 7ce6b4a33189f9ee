//! The data model of a parsed lab. [`crate::parse`] guarantees that a [`Lab`]'s step ids are unique, that the nodes it
//! refers to exist, and that its steps' prerequisites (`needs`) can be met.

use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeMap;

use crate::{api_path::Pointer, predicate::Predicate};

/// The engine names that a step or check can list in `skip`.
pub const ENGINES: &[&str] = &["embedded", "docker", "dockerd", "remote"];

/// Optional engine features. If a step or check `requires` a feature that the engine lacks, it's skipped, and the
/// engine supplies the reason.
pub const FEATURES: &[&str] = &["vip", "delay", "encryption", "user-ids", "small-disk"];

/// The name that stands for the learner's own machine, which is outside the cluster. It's used in prompts, as in `lab$
/// swarmlab fault ...`.
pub const LAB_NODE: &str = "lab";

/// The `node` of a check that runs on whichever manager can answer.
pub const ANY_MANAGER: &str = "manager";

/// A chapter's lab.
#[derive(Debug, Clone)]
pub struct Lab {
    /// The name of the directory that contains `lab.toml`, such as `chapter-3`.
    pub id: String,
    /// A short name such as `services`, which can be used in place of the id.
    pub slug: String,
    /// The chapter's title.
    pub title: String,
    /// The cluster that the lab needs.
    pub cluster: ClusterNeeds,
    /// The steps in the chapter's order; never empty.
    pub steps: Vec<Step>,
}

impl Lab {
    /// Returns the step with this id.
    pub fn step(&self, id: &str) -> Option<&Step> {
        self.steps.iter().find(|s| s.id == id)
    }

    /// Returns the steps that must run before `id`, in chapter order, excluding `id` itself.
    pub fn prerequisites(&self, id: &str) -> Vec<&Step> {
        let Some(step) = self.step(id) else { return Vec::new() };

        // The list grows while it's walked, until it has the indirect prerequisites too.
        let mut wanted: Vec<&str> = step.needs.iter().map(String::as_str).collect();
        let mut index = 0;
        while index < wanted.len() {
            for need in self.step(wanted[index]).into_iter().flat_map(|s| &s.needs) {
                if !wanted.contains(&need.as_str()) {
                    wanted.push(need);
                }
            }
            index += 1;
        }

        self.steps.iter().filter(|s| wanted.contains(&s.id.as_str())).collect()
    }

    /// Returns the total points of all steps.
    pub fn points(&self) -> u32 {
        self.steps.iter().map(|s| s.points).sum()
    }
}

/// The port on which engines serve metrics, as in Docker's documentation.
pub const METRICS_PORT: u16 = 9323;

/// The cluster that a lab starts from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterNeeds {
    /// The number of managers, named `manager1`, `manager2` and so on.
    pub managers: u8,
    /// The number of workers, named `worker1`, `worker2` and so on.
    pub workers: u8,
    /// Whether the nodes start out as a swarm rather than as standalone engines.
    pub swarm: bool,
    /// The minimum time that managers wait for a heartbeat from the leader before they start an election. `None` means
    /// Docker's default of ten seconds.
    pub election_timeout: Option<Duration>,
    /// The node heartbeat period, as set by `docker swarm init --dispatcher-heartbeat`. A node is down after three
    /// missed heartbeats. `None` means Docker's default of five seconds.
    pub heartbeat: Option<Duration>,
    /// Whether every engine serves Prometheus metrics on port [`METRICS_PORT`].
    pub metrics: bool,
    /// Per-node settings, by node name.
    pub node: BTreeMap<String, NodeNeeds>,
}

/// The engine settings of one node, which services can use for placement.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeNeeds {
    /// Labels such as `disk=ssd`, for constraints on `engine.labels.disk`.
    pub engine_labels: Vec<String>,
    /// Resources such as `GPU=2` or `GPU=UUID1`, for `--generic-resource`.
    pub generic_resources: Vec<String>,
}

impl ClusterNeeds {
    /// Returns the node names, managers first.
    pub fn nodes(&self) -> Vec<String> {
        let managers = (1..=self.managers).map(|n| format!("manager{n}"));
        managers.chain((1..=self.workers).map(|n| format!("worker{n}"))).collect()
    }
}

/// Whether the chapter shows a step's commands or the reader has to work them out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StepKind {
    /// The chapter shows the commands and their output.
    Demo,
    /// The chapter describes a goal for the reader, and `lab.toml` contains a solution.
    Exercise,
}

impl StepKind {
    /// Returns `demo` or `exercise`.
    pub fn name(self) -> &'static str {
        match self {
            StepKind::Demo => "demo",
            StepKind::Exercise => "exercise",
        }
    }
}

/// One step of a lab.
#[derive(Debug, Clone)]
pub struct Step {
    /// A stable id, used as the key for progress and links.
    pub id: String,
    /// The 1-based step number that the book shows.
    pub number: usize,
    /// The enclosing `##` heading. Empty for a step before the first heading.
    pub section: String,
    /// The heading used in reports. Defaults to the id, with spaces for hyphens.
    pub title: String,
    /// Demo or exercise.
    pub kind: StepKind,
    /// The 1-based line in the chapter on which the step's block starts.
    pub line: usize,
    /// The byte range of the block in the chapter, including the fences.
    pub block: Range<usize>,
    /// A demo's commands; empty for an exercise.
    pub commands: Vec<Command>,
    /// An exercise's instructions, in Markdown; empty for a demo.
    pub task: String,
    /// The timeout for each command.
    pub timeout: Duration,
    /// The points awarded for passing.
    pub points: u32,
    /// The ids of the steps that must run first.
    pub needs: Vec<String>,
    /// Checks that describe an exercise's starting state. Empty if the exercise can be solved from any state.
    pub given: Vec<Check>,
    /// The checks that must pass after the step.
    pub checks: Vec<Check>,
    /// Up to three increasingly specific hints.
    pub hints: Vec<String>,
    /// One way to solve an exercise.
    pub solution: Vec<Command>,
    /// The commands that undo the step.
    pub reset: Vec<Command>,
    /// Whether the step may continue, and pass, after a command fails.
    pub continue_on_error: bool,
    /// If set, the last command of a demo is repeated until its output matches the output recorded in the chapter.
    pub settle: Option<Eventually>,
    /// How observed and recorded output are compared.
    pub recording: RecordingMode,
    /// The optional engine features that the step needs, such as `vip`. The step is skipped if any of them is
    /// unavailable.
    pub requires: Vec<String>,
    /// Engines on which the step cannot run, each with the reason.
    pub skip: BTreeMap<String, String>,
}

impl Step {
    /// Returns whether the learner has to find out what is wrong with the cluster, so that nothing may show them. That is so
    /// if its starting state is [discreet](Check::is_discreet).
    pub fn has_secret_start(&self) -> bool {
        self.given.iter().any(Check::is_discreet)
    }

    /// Returns the commands that complete the step: a demo's commands or an exercise's solution.
    pub fn commands_to_run(&self) -> &[Command] {
        match self.kind {
            StepKind::Demo => &self.commands,
            StepKind::Exercise => &self.solution,
        }
    }
}

/// One command line on one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    /// The node, or [`LAB_NODE`].
    pub node: String,
    /// The shell command as the reader sees it. Continued lines keep their `\` and newline.
    pub line: String,
    /// The 1-based line in the file that contains the command.
    pub source_line: usize,
    /// The expected exit code.
    pub exit: i32,
    /// The name of an environment variable in which to save the command's trimmed output, for use by later commands.
    pub save: Option<String>,
    /// The output recorded in the chapter, or `None` for a command from `lab.toml`.
    pub recording: Option<Recording>,
}

impl Command {
    /// Creates a command that must succeed, and whose output is neither saved nor compared.
    pub(crate) fn new(node: String, line: String, source_line: usize) -> Self {
        Self { node, line, source_line, exit: 0, save: None, recording: None }
    }
}

/// A command's output as recorded in a chapter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recording {
    /// The recorded text. `[..]` matches any text within a line, and a `...` line matches any number of lines.
    pub text: String,
    /// The byte range in the chapter, from the end of the command to the next prompt or fence.
    pub range: Range<usize>,
}

/// How observed and recorded output are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum RecordingMode {
    /// Line by line.
    #[default]
    Ordered,
    /// The same lines in any order.
    Unordered,
    /// No comparison, because the recorded output is only an example.
    Ignored,
}

/// The retry policy of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Eventually {
    /// How long to wait for the check to pass.
    pub timeout: Duration,
    /// The pause between two observations.
    pub interval: Duration,
    /// How long the check must keep passing.
    pub stable_for: Duration,
}

/// A condition that must be true after a step.
#[derive(Debug, Clone)]
pub struct Check {
    /// An id such as `step-id/1`, which is stable as long as the step's checks aren't reordered.
    pub id: String,
    /// A description for the reader.
    pub words: String,
    /// How the value is observed. Read it with [`Check::probe`], which also recognises checks of swarm objects.
    pub kind: CheckKind,
    /// The node on which the check runs, [`LAB_NODE`] or [`ANY_MANAGER`].
    pub node: String,
    /// The predicate that the observed value must satisfy.
    pub expect: Option<Predicate>,
    /// The retry policy. If it's `None`, the first observation is final.
    pub eventually: Option<Eventually>,
    /// Set if the check is expected to pass even before the step. The text is the author's explanation.
    pub always: Option<String>,
    /// Whether the expected and observed values are hidden from the learner, because they would give away the answer.
    pub riddle: bool,
    /// A command with which the learner can inspect the state that this check tests.
    pub look: Option<String>,
    /// The optional engine features that the check needs, such as `vip`. The check is skipped if any of them is
    /// unavailable.
    pub requires: Vec<String>,
    /// Engines on which the check cannot run, each with the reason.
    pub skip: BTreeMap<String, String>,
    /// The 1-based line in `lab.toml`.
    pub line: usize,
}

impl Check {
    /// Returns whether the check tests something that the exercise forbids or says to keep (`prohibition` in `lab.toml`).
    /// An answer that fails such a check earns at most half of the exercise's points.
    pub fn is_prohibition(&self) -> bool {
        self.expect.as_ref().is_some_and(|predicate| predicate.is_prohibition)
    }

    /// Returns whether the check gives nothing away (`discreet` in `lab.toml`). It hides its values as a riddle does, and
    /// while it fails, the later checks of its step aren't tried.
    pub fn is_discreet(&self) -> bool {
        self.expect.as_ref().is_some_and(|predicate| predicate.is_discreet)
    }

    /// Returns the same check as a riddle, and without its author's advice, so that a failure says only what is wrong.
    #[must_use]
    pub fn without_help(mut self) -> Self {
        self.riddle = true;
        self.expect.iter_mut().for_each(|predicate| predicate.feedback.advice.clear());
        self
    }

    /// Returns whether the check asks for tasks that keep running, which a task doesn't until it has outlasted one that exited.
    pub fn reads_task_history(&self) -> bool {
        self.expects("keeps_running")
    }

    /// Returns what the author has written about the expected value.
    pub(crate) fn wanted(&self) -> Option<&str> {
        self.expect.as_ref()?.feedback.wanted.as_deref()
    }

    /// Returns whether the check has a condition on this property of a swarm object.
    pub(crate) fn expects(&self, key: &str) -> bool {
        self.expect.iter().flat_map(Predicate::properties).any(|(property, _)| property.key == key)
    }
}

/// How a check observes the lab. All kinds are read-only.
#[derive(Debug, Clone)]
pub enum CheckKind {
    /// `GET` a path of the Docker Engine API on the node's socket.
    Api {
        /// The path and percent-encoded query, without an API version.
        path: String,
        /// The expected HTTP status.
        status: u16,
        /// The part of the body to test.
        select: Pointer,
        /// Conditions that filter a list response before `select` is applied.
        filter: Vec<(Pointer, Predicate)>,
    },
    /// Run a read-only command on the node.
    Command {
        /// The shell command.
        run: String,
        /// The expected exit code. `None` accepts any.
        exit: Option<i32>,
        /// The output stream to test.
        stream: Stream,
        /// How to parse the output.
        parse: Parse,
        /// The part to test if the output is parsed as JSON.
        select: Pointer,
        /// The command's timeout.
        timeout: Duration,
        /// The number of runs. With more than one, the predicate tests a list of results.
        times: u32,
    },
    /// `GET` a URL from inside the node, or from the learner's machine if the check's node is [`LAB_NODE`].
    Http {
        /// Where the request is sent from.
        from: Location,
        /// The URL, `http://` only.
        url: String,
        /// The number of requests. With more than one, the predicate tests a list of results.
        requests: u32,
        /// The part of each response to test.
        part: HttpPart,
        /// The part to test if the body is parsed as JSON.
        select: Pointer,
    },
    /// Read a file on the node or in a container on it.
    File {
        /// Where the file is.
        source: Location,
        /// Its path.
        path: String,
    },
    /// Query a container's DNS server.
    Dns {
        /// The query is sent from the node's first running container whose name starts with this prefix.
        container: String,
        /// The name to resolve, or an address for [`RecordKind::Ptr`].
        name: String,
        /// The record type.
        record: RecordKind,
    },
}

/// A DNS record type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordKind {
    /// IPv4 addresses.
    A,
    /// IPv6 addresses.
    Aaaa,
    /// The host name for an IP address (a reverse lookup).
    Ptr,
}

impl RecordKind {
    /// Returns `A`, `AAAA` or `PTR`.
    pub fn name(self) -> &'static str {
        match self {
            Self::A => "A",
            Self::Aaaa => "AAAA",
            Self::Ptr => "PTR",
        }
    }
}

/// Where a check reads a file or sends a request from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    /// The node itself.
    Node,
    /// The node's first running container whose name starts with this prefix.
    Container(String),
}

/// The output stream that a command check tests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stream {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

/// How a command's output is parsed before it's tested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Parse {
    /// A trimmed string.
    Text,
    /// A list of non-empty lines.
    Lines,
    /// One number.
    Number,
    /// A JSON document.
    Json,
}

/// The part of an HTTP response that a check tests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HttpPart {
    /// The status code.
    Status,
    /// The body as trimmed text.
    Body,
    /// The body as JSON.
    Json,
}
