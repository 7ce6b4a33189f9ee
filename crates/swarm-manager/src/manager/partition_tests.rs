//! Tests what a leader concludes about a silent node, with and without a quorum.
#![allow(clippy::unwrap_used)]

use super::*;

/// Two managers with instant disks, and a worker whose session has just opened.
struct Swarm {
    managers: Vec<Manager>,
    worker: NodeId,
    now: Timestamp,
    is_partitioned: bool,
}

impl Swarm {
    /// Starts two managers and a worker. The worker connects `age` seconds after the first election.
    fn new(age: u32) -> Self {
        let now = Timestamp::from_secs(1_000);
        let [first, second, worker] = [1, 2, 3].map(NodeId::from_bits);
        let config = |raft_id, node_id| ManagerConfig { raft_id, node_id, raft: RaftSpec::default(), seed: raft_id };
        let cluster = Cluster::new(Id::from_bits(9));
        let node = Node::new(first, NodeRole::Manager);
        let state = Manager::bootstrap_state(now, &config(1, first), "first".to_owned(), cluster, node).unwrap();
        let managers = vec![Manager::new(now, config(1, first), state).unwrap()];
        let mut swarm = Self { managers, worker, now, is_partitioned: false };
        swarm.deliver();

        // The leader registers the other two nodes, and assigns the Raft ID that the second manager starts with.
        let nodes = [Node::new(second, NodeRole::Manager), Node::new(worker, NodeRole::Worker)];
        let creations = nodes.map(|node| StoreAction::Create(Object::Node(node.into())));
        swarm.managers[0].write(now, creations.into()).unwrap();
        swarm.managers[0].add_member(now, second, "second".to_owned()).unwrap();
        swarm.deliver();
        let raft_id = swarm.managers[0].manager_statuses()[&second].raft_id;
        swarm.managers.push(Manager::new(now, config(raft_id, second), PersistedState::default()).unwrap());
        swarm.wait(age);

        let agent = AgentNode { node_id: worker, role: NodeRole::Worker, addr: String::new() };
        let open = AgentMessage::Session { session: None, description: Box::default() };
        swarm.managers[0].handle_agent(swarm.now, &agent, open).unwrap();
        swarm.deliver();
        assert_eq!(swarm.worker_state(), NodeState::Ready);
        swarm
    }

    fn deliver(&mut self) {
        while let Some((from, output)) =
            self.managers.iter_mut().enumerate().find_map(|(index, manager)| Some((index, manager.poll_output()?)))
        {
            match output {
                Output::Persist(persist) => self.managers[from].persisted(self.now, persist.number).unwrap(),
                Output::SendRaft { bytes, .. } if !self.is_partitioned && self.managers.len() == 2 => {
                    self.managers[1 - from].handle_raft(self.now, &bytes).unwrap();
                }
                _ => {}
            }
        }
    }

    fn wait(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.now = self.now.plus(TICK);
            self.managers.iter_mut().for_each(|manager| manager.tick(self.now).unwrap());
            self.deliver();
        }
    }

    fn follower_reachability(&self) -> Reachability {
        self.managers[0].manager_statuses()[&NodeId::from_bits(2)].reachability
    }

    fn worker_state(&self) -> NodeState {
        self.managers[0].store().nodes().get(self.worker).unwrap().status.state
    }
}

#[test]
fn a_follower_stays_reachable_while_its_response_is_on_the_way() {
    let mut swarm = Swarm::new(40);
    for second in 0..30 {
        swarm.now = swarm.now.plus(TICK);
        swarm.managers[0].tick(swarm.now).unwrap();

        assert_eq!(swarm.follower_reachability(), Reachability::Reachable, "after {second} s");
        swarm.deliver();
    }
}

#[test]
fn a_follower_is_unreachable_after_an_election_timeout_of_silence() {
    for age in 40..50 {
        let mut swarm = Swarm::new(age);
        swarm.is_partitioned = true;

        swarm.wait(9);
        assert_eq!(swarm.follower_reachability(), Reachability::Reachable, "cut off after {age} s");
        swarm.wait(1);
        assert_eq!(swarm.follower_reachability(), Reachability::Unreachable, "cut off after {age} s");
    }
}

#[test]
fn a_leader_with_a_quorum_marks_a_worker_down_after_three_heartbeat_periods() {
    let mut swarm = Swarm::new(40);
    swarm.wait(14);
    assert_eq!(swarm.worker_state(), NodeState::Ready);
    swarm.wait(1);
    assert_eq!(swarm.worker_state(), NodeState::Down);
}

#[test]
fn a_worker_has_time_to_reconnect_after_the_leader_was_cut_off() {
    // The leader checks its quorum every 10 s, so the age decides whether it steps down before the session expires.
    // Both partitions outlast the session, which expires after 15 s.
    for (age, partition_secs) in (40..50).flat_map(|age| [(age, 16), (age, 60)]) {
        let mut swarm = Swarm::new(age);

        swarm.is_partitioned = true;
        swarm.wait(partition_secs);
        swarm.is_partitioned = false;
        wait_for_leader(&mut swarm);

        swarm.wait(10);
        assert_ne!(swarm.worker_state(), NodeState::Down, "cut off after {age} s, for {partition_secs} s");
        swarm.wait(20);
        assert_eq!(swarm.worker_state(), NodeState::Down, "a worker that stays silent is down");
    }
}

fn wait_for_leader(swarm: &mut Swarm) {
    for _ in 0..120 {
        swarm.wait(1);
        if swarm.managers.iter().any(Manager::is_leader) {
            return;
        }
    }
    panic!("no leader was elected within 120 s");
}
