//! Black-box tests that feed inputs to the agent and check its outputs.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;
use swarm_agent::{Agent, Config, Input, MAX_ERR_BYTES, Output, RuntimeCommand, RuntimeEvent, StoredTask};
use swarm_types::*;

const SESSION: SessionId = SessionId::from_bits(5);

struct Node {
    agent: Agent,
    now: Timestamp,
}

fn manager(bits: u128) -> ManagerPeer {
    ManagerPeer { node_id: NodeId::from_bits(bits), addr: format!("10.77.0.{bits}:2377") }
}

fn task(bits: u128) -> Task {
    Task {
        id: TaskId::from_bits(bits),
        meta: Meta::default(),
        service_id: Some(ServiceId::from_bits(1)),
        slot: 1,
        node_id: Some(NodeId::from_bits(7)),
        spec: Arc::new(TaskSpec::default()),
        spec_version: Version(1),
        service_annotations: Arc::new(Annotations::named("web")),
        status: TaskStatus { state: TaskState::Assigned, ..TaskStatus::default() },
        desired_state: DesiredState::Running,
        networks: Vec::new(),
        endpoint: None,
        assigned_resources: Vec::new(),
        job_iteration: None,
    }
}

fn wanted(bits: u128, desired_state: DesiredState) -> Task {
    Task { desired_state, ..task(bits) }
}

impl Node {
    fn restored(stored: Vec<StoredTask>) -> (Self, Vec<String>) {
        let config =
            Config { description: NodeDescription::default(), managers: vec![manager(1), manager(2)], seed: 3 };
        let mut node = Self { agent: Agent::new(config), now: Timestamp::from_secs(1_000) };
        let outputs = node.feed(Input::Restored(stored));
        (node, outputs)
    }

    /// Creates a node with an open session.
    fn new() -> Self {
        let (mut node, _) = Self::restored(Vec::new());
        node.open();
        node
    }

    fn open(&mut self) -> Vec<String> {
        self.feed(Input::Connected);
        let node = swarm_types::Node::new(NodeId::from_bits(7), NodeRole::Worker);
        self.feed(Input::Message(DispatcherMessage::Session {
            session: SESSION,
            node: Box::new(node),
            managers: vec![manager(1), manager(2)],
            network_keys: Vec::new(),
            data_path_port: 4789,
            heartbeat_period: Duration::from_secs(5),
            trust_root: String::new(),
            issuer: None,
        }))
    }

    fn feed(&mut self, input: Input) -> Vec<String> {
        self.agent.handle(self.now, input);
        self.outputs()
    }

    fn after(&mut self, seconds: u64) -> Vec<String> {
        let end = self.now.plus(Duration::from_secs(seconds));
        let mut outputs = Vec::new();
        while let Some(at) = self.agent.poll_timeout().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            self.agent.tick(self.now);
            outputs.extend(self.outputs());
        }
        self.now = end;
        outputs
    }

    /// Drains and summarizes the outputs, omitting disk writes.
    fn outputs(&mut self) -> Vec<String> {
        let mut outputs = Vec::new();
        while let Some(output) = self.agent.poll_output() {
            outputs.extend(summarize(&output));
        }
        outputs
    }

    fn assign(&mut self, kind: AssignmentsKind, results_in: u64, tasks: Vec<Task>) -> Vec<String> {
        let changes = tasks.into_iter().map(|t| AssignmentChange::Update(Assignment::Task(Box::new(t)))).collect();
        self.feed(Input::Message(DispatcherMessage::Assignments(Assignments { kind, results_in, changes })))
    }

    fn complete(&mut self, tasks: Vec<Task>) -> Vec<String> {
        self.assign(AssignmentsKind::Complete, 1, tasks)
    }

    fn runtime(&mut self, bits: u128, event: RuntimeEvent) -> Vec<String> {
        self.feed(Input::Runtime { task: TaskId::from_bits(bits), event })
    }

    fn run(&mut self, bits: u128) {
        self.complete(vec![task(bits)]);
        self.runtime(bits, prepared());
        self.runtime(bits, started(false));
    }
}

fn summarize(output: &Output) -> Vec<String> {
    match output {
        Output::Connect(peer) => vec![format!("connect {}", peer.addr)],
        Output::Send(AgentMessage::Session { session, .. }) => vec![format!("send session {}", session.is_some())],
        Output::Send(AgentMessage::Heartbeat { .. }) => vec!["send heartbeat".to_owned()],
        Output::Send(AgentMessage::Leave { .. }) => vec!["send leave".to_owned()],
        Output::Send(AgentMessage::TaskStatuses { statuses, .. }) => statuses
            .iter()
            .map(|(task, s)| {
                format!("{} {} [{}] {}", task.bits(), s.state.as_str(), s.message, s.err).trim().to_owned()
            })
            .collect(),
        Output::Runtime(RuntimeCommand::Prepare { task, secrets, .. }) => {
            vec![format!("prepare {} with {} secrets", task.id.bits(), secrets.len())]
        }
        Output::Runtime(RuntimeCommand::Start { task }) => vec![format!("start {}", task.bits())],
        Output::Runtime(RuntimeCommand::Stop { task, grace }) => vec![format!("stop {} in {grace:?}", task.bits())],
        Output::Runtime(RuntimeCommand::Remove { task }) => vec![format!("remove {}", task.bits())],
        Output::Runtime(RuntimeCommand::Recover { task }) => vec![format!("recover {}", task.id.bits())],
        Output::Disconnect => vec!["disconnect".to_owned()],
        Output::Left => vec!["left".to_owned()],
        Output::Forget(task) => vec![format!("forget {}", task.bits())],
        Output::Networks(networks) if !networks.is_empty() => {
            let ids: Vec<String> = networks.iter().map(|network| network.id.bits().to_string()).collect();
            vec![format!("networks {}", ids.join(" "))]
        }
        Output::Persist(_) | Output::Session(_) | Output::Networks(_) => vec![],
    }
}

fn prepared() -> RuntimeEvent {
    RuntimeEvent::Prepared { container_id: "c".to_owned() }
}

fn started(health_check: bool) -> RuntimeEvent {
    RuntimeEvent::Started { container_id: "c".to_owned(), pid: 9, host_ports: Vec::new(), health_check }
}

fn exited(code: i32) -> RuntimeEvent {
    RuntimeEvent::Exited { code, oom: false, message: String::new() }
}

#[test]
fn a_task_goes_from_assigned_to_running_and_fails_by_its_exit_code() {
    let mut node = Node::new();
    assert_eq!(node.complete(vec![task(1)]), ["prepare 1 with 0 secrets", "1 preparing [preparing]"]);
    assert_eq!(node.runtime(1, prepared()), ["start 1", "1 starting [starting]"]);
    assert_eq!(node.runtime(1, started(false)), ["1 running [started]"]);
    assert_eq!(node.runtime(1, exited(3)), ["1 failed [started] task: non-zero exit (3)"]);
}

fn network(bits: u128) -> AssignmentChange {
    let id = NetworkId::from_bits(bits);
    let spec = NetworkSpec::default();
    let network = Network { id, meta: Meta::default(), spec, driver_state: None, ipam: None, pending_delete: false };
    AssignmentChange::Update(Assignment::Network(Box::new(network)))
}

#[test]
fn networks_are_emitted_before_their_tasks_and_only_on_change() {
    let mut node = Node::new();
    let mut attached = task(1);
    attached.networks = vec![NetworkAttachment {
        network_id: NetworkId::from_bits(9),
        addresses: vec!["10.0.1.3/24".parse().unwrap()],
        aliases: Vec::new(),
    }];
    let changes = vec![network(8), network(9), AssignmentChange::Update(Assignment::Task(Box::new(attached)))];
    let mut assign = |kind, results_in, changes| {
        node.feed(Input::Message(DispatcherMessage::Assignments(Assignments { kind, results_in, changes })))
    };

    let outputs = assign(AssignmentsKind::Complete, 1, changes);
    assert_eq!(outputs, ["networks 8 9", "prepare 1 with 0 secrets", "1 preparing [preparing]"]);

    let outputs = assign(AssignmentsKind::Incremental { applies_to: 1 }, 2, vec![network(9)]);
    assert!(outputs.is_empty(), "the networks didn't change: {outputs:?}");

    let gone = vec![AssignmentChange::Remove(ObjectId::Network(NetworkId::from_bits(8)))];
    assert_eq!(assign(AssignmentsKind::Incremental { applies_to: 2 }, 3, gone), ["networks 9"]);
}

#[test]
fn an_exit_code_of_zero_completes() {
    let mut node = Node::new();
    node.run(1);
    assert_eq!(node.runtime(1, exited(0)), ["1 complete [finished]"]);
}

#[test]
fn ready_waits_until_running_is_wanted() {
    let mut node = Node::new();
    node.complete(vec![wanted(1, DesiredState::Ready)]);
    assert_eq!(node.runtime(1, prepared()), ["1 ready [prepared]"]);
    let next = AssignmentsKind::Incremental { applies_to: 1 };
    assert_eq!(node.assign(next, 2, vec![task(1)]), ["start 1", "1 starting [starting]"]);
}

#[test]
fn a_prepare_failure_rejects_the_task_and_a_start_failure_fails_it() {
    let mut node = Node::new();
    node.complete(vec![task(1), task(2)]);
    let reason = "No such image: web:9".to_owned();
    let outputs = node.runtime(1, RuntimeEvent::PrepareFailed { reason });
    assert_eq!(outputs, ["1 rejected [preparing] No such image: web:9"]);
    node.runtime(2, prepared());
    let outputs =
        node.runtime(2, RuntimeEvent::StartFailed { reason: "exec: no such file".to_owned(), exit_code: 127 });
    assert_eq!(outputs, ["2 failed [starting] starting container failed: exec: no such file"]);
}

#[test]
fn a_health_check_delays_running_and_stops_unhealthy_containers() {
    let mut node = Node::new();
    node.complete(vec![task(1)]);
    node.runtime(1, prepared());
    assert_eq!(node.runtime(1, started(true)), ["1 starting [starting]"]);
    assert_eq!(node.runtime(1, RuntimeEvent::Healthy), ["1 running [started]"]);
    assert_eq!(node.runtime(1, RuntimeEvent::Unhealthy), ["stop 1 in 10s"]);
    let outputs = node.runtime(1, exited(137));
    assert_eq!(outputs, ["1 failed [started] task: non-zero exit (137): dockerexec: unhealthy container"]);
}

#[test]
fn a_shutdown_keeps_the_stopped_container_until_the_task_is_removed() {
    let mut node = Node::new();
    node.run(1);
    let next = AssignmentsKind::Incremental { applies_to: 1 };
    let outputs = node.assign(next, 2, vec![wanted(1, DesiredState::Shutdown)]);
    assert_eq!(outputs, ["stop 1 in 10s", "1 running [started]"], "a stale copy makes the agent resend its status");
    assert_eq!(node.runtime(1, exited(143)), ["1 shutdown [shutdown]"]);
    assert_eq!(node.complete(vec![]), ["remove 1"]);
    assert_eq!(node.runtime(1, RuntimeEvent::Removed), ["forget 1"]);
}

#[test]
fn a_shutdown_interrupts_a_preparation() {
    let mut node = Node::new();
    node.complete(vec![task(1)]);
    let next = AssignmentsKind::Incremental { applies_to: 1 };
    assert_eq!(node.assign(next, 2, vec![wanted(1, DesiredState::Shutdown)])[0], "stop 1 in 10s");
    assert_eq!(node.runtime(1, RuntimeEvent::Stopped), ["1 shutdown [shutdown]"]);
}

#[test]
fn a_missing_secret_rejects_its_task() {
    let mut node = Node::new();
    let mut spec = TaskSpec::default();
    let secret_id = SecretId::from_bits(4);
    let secret_name = "key".to_owned();
    spec.container.secrets.push(SecretReference { secret_id, secret_name, target: FileTarget::default() });
    let outputs = node.complete(vec![Task { spec: Arc::new(spec), ..task(1) }]);
    assert_eq!(outputs, ["1 rejected [preparing] secret key not found"]);
}

#[test]
fn statuses_are_repeated_until_they_are_stored() {
    let mut node = Node::new();
    node.run(1);
    let repeated = |outputs: Vec<String>| outputs.into_iter().filter(|line| line.starts_with('1')).collect::<Vec<_>>();
    let ack = |node: &mut Node| {
        node.feed(Input::Message(DispatcherMessage::HeartbeatAck { heartbeat_period: Duration::from_secs(5) }))
    };
    assert_eq!(repeated(node.after(11)), ["1 running [started]"]);
    ack(&mut node);
    let tasks = vec![(TaskId::from_bits(1), TaskState::Starting)];
    node.feed(Input::Message(DispatcherMessage::StatusesStored { tasks }));
    assert_eq!(repeated(node.after(11)), ["1 running [started]"], "acknowledging an older state has no effect");
    let tasks = vec![(TaskId::from_bits(1), TaskState::Running)];
    node.feed(Input::Message(DispatcherMessage::StatusesStored { tasks }));
    assert_eq!(repeated(node.after(11)), [""; 0]);
}

#[test]
fn tasks_outlive_their_session() {
    let mut node = Node::new();
    node.run(1);
    assert_eq!(node.feed(Input::Disconnected), [""; 0]);
    let outputs = node.after(1);
    assert!(outputs[0].starts_with("connect 10.77.0."), "{outputs:?}");
    assert_eq!(node.feed(Input::Connected), ["send session true"]);
    assert_eq!(node.open(), ["1 running [started]"], "a new session resends all statuses");
    assert_eq!(node.complete(vec![task(1)]), ["1 running [started]"], "a stale copy makes the agent resend its status");
}

#[test]
fn a_rejected_session_redirects_to_the_leader() {
    let (mut node, outputs) = Node::restored(Vec::new());
    assert_eq!(outputs.len(), 1);
    node.feed(Input::Connected);
    let leader = Some(manager(9));
    let refusal = DispatcherMessage::SessionInvalid { reason: "not the leader".to_owned(), leader };
    assert_eq!(node.feed(Input::Message(refusal)), ["disconnect"]);
    assert_eq!(node.after(1), ["connect 10.77.0.9:2377"]);
}

#[test]
fn every_manager_is_tried_in_every_round() {
    for seed in 0..50 {
        let managers = (1..=5).map(manager).collect();
        let mut node = Node {
            agent: Agent::new(Config { description: NodeDescription::default(), managers, seed }),
            now: Timestamp::from_secs(1_000),
        };
        let mut outputs = node.feed(Input::Restored(Vec::new()));
        // No manager accepts the session request, so the agent keeps trying each manager in turn.
        outputs.extend(node.after(600));
        let attempts: Vec<&String> = outputs.iter().filter(|line| line.starts_with("connect")).collect();
        assert!(attempts.len() > 50, "{attempts:?}");
        let longest_gap = attempts.split(|line| line.ends_with(".4:2377")).map(<[_]>::len).max().unwrap();
        assert!(longest_gap <= 8, "seed {seed}: {attempts:?}");
    }
}

#[test]
fn heartbeats_come_within_their_period_and_silence_ends_the_session() {
    let mut node = Node::new();
    let outputs = node.after(14);
    let beats = outputs.iter().filter(|line| *line == "send heartbeat").count();
    assert!((2..=5).contains(&beats), "{outputs:?}");
    assert!(node.after(2).contains(&"disconnect".to_owned()));
}

#[test]
fn a_shorter_period_applies_to_the_heartbeat_that_is_already_scheduled() {
    let mut node = Node::new();
    node.feed(Input::Message(DispatcherMessage::HeartbeatAck { heartbeat_period: Duration::from_secs(1) }));
    assert!(node.after(1).contains(&"send heartbeat".to_owned()));
}

#[test]
fn an_out_of_sequence_increment_opens_a_new_session() {
    let mut node = Node::new();
    node.run(1);
    let gap = AssignmentsKind::Incremental { applies_to: 7 };
    assert_eq!(node.assign(gap, 8, vec![wanted(1, DesiredState::Shutdown)]), ["disconnect"]);
    node.after(1);
    assert_eq!(node.feed(Input::Connected), ["send session false"]);
}

#[test]
fn a_restarted_daemon_finds_its_tasks_again() {
    let stored = |bits, state| {
        let status = TaskStatus { state, ..TaskStatus::default() };
        StoredTask { task: Task { status, ..task(bits) }, assigned: true }
    };
    let (mut node, outputs) = Node::restored(vec![
        stored(1, TaskState::Running),
        stored(2, TaskState::Running),
        stored(3, TaskState::Preparing),
    ]);
    assert_eq!(outputs[..3], ["recover 1", "recover 2", "recover 3"]);

    node.runtime(1, started(false));
    node.runtime(2, exited(1));
    assert_eq!(node.runtime(3, RuntimeEvent::Removed), ["prepare 3 with 0 secrets"]);
    let outputs = node.open();
    assert_eq!(outputs, ["1 running [started]", "2 failed [] task: non-zero exit (1)", "3 preparing [preparing]"]);
}

#[test]
fn a_node_that_leaves_stops_everything_first() {
    let mut node = Node::new();
    node.run(1);
    assert_eq!(node.feed(Input::Leave), ["send leave", "stop 1 in 10s"]);
    assert_eq!(node.runtime(1, exited(143)), ["remove 1"]);
    assert_eq!(node.runtime(1, RuntimeEvent::Removed), ["forget 1", "left"]);
    assert_eq!(node.agent.poll_timeout(), None);
}

#[test]
fn a_long_error_is_truncated() {
    let mut node = Node::new();
    node.complete(vec![task(1)]);
    let outputs = node.runtime(1, RuntimeEvent::PrepareFailed { reason: "é".repeat(1 << 20) });
    assert!(outputs[0].len() <= MAX_ERR_BYTES + 64);
}

fn any_event() -> impl Strategy<Value = RuntimeEvent> {
    prop_oneof![
        Just(prepared()),
        Just(RuntimeEvent::PrepareFailed { reason: "no".to_owned() }),
        any::<bool>().prop_map(started),
        Just(RuntimeEvent::Healthy),
        Just(RuntimeEvent::Unhealthy),
        Just(RuntimeEvent::StartFailed { reason: "no".to_owned(), exit_code: 127 }),
        (0..3).prop_map(exited),
        Just(RuntimeEvent::Stopped),
        Just(RuntimeEvent::Removed),
    ]
}

proptest! {
    /// A task's reported state never moves backward, no matter which events the runtime sends or in what order.
    #[test]
    fn reported_states_only_advance(
        steps in proptest::collection::vec((any_event(), 0u8..8), 1..40)
    ) {
        let mut node = Node::new();
        node.complete(vec![wanted(1, DesiredState::Ready)]);

        let mut last = TaskState::New;
        let mut sequence = 1;
        for (event, roll) in steps {
            // Half of the steps also assign a desired state.
            let desired = match roll {
                0 => Some(DesiredState::Ready),
                1 | 2 => Some(DesiredState::Running),
                3 => Some(DesiredState::Shutdown),
                _ => None,
            };
            if let Some(desired) = desired {
                let kind = AssignmentsKind::Incremental { applies_to: sequence };
                sequence += 1;
                node.assign(kind, sequence, vec![wanted(1, desired)]);
            }

            node.agent.handle(node.now, Input::Runtime { task: TaskId::from_bits(1), event });
            while let Some(output) = node.agent.poll_output() {
                if let Output::Send(AgentMessage::TaskStatuses { statuses, .. }) = output {
                    for (_, status) in statuses {
                        prop_assert!(status.state >= last, "{:?} after {last:?}", status.state);
                        last = status.state;
                    }
                }
            }
        }
    }
}
