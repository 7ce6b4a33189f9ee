//! Black-box tests of the Raft group, with a lossless network and in-memory disks.
#![allow(clippy::unwrap_used)]

use super::*;
use crate::store::ProposalId;
use swarm_types::{NodeId, Timestamp};

struct Cluster {
    members: BTreeMap<u64, Consensus>,
    disks: BTreeMap<u64, PersistedState>,
    applied: BTreeMap<u64, Vec<u64>>,
}

fn member(raft_id: u64) -> Member {
    Member { node_id: NodeId::from_bits(raft_id.into()), addr: format!("10.77.0.{raft_id}:2377") }
}

fn spec() -> RaftSpec {
    RaftSpec { snapshot_interval: 5, log_entries_for_slow_followers: 2, ..RaftSpec::default() }
}

fn proposal(serial: u64) -> Proposal {
    let id = ProposalId { proposer: 1, serial };
    Proposal { id, now: Timestamp::from_secs(1), atomic: true, actions: Vec::new() }
}

impl Cluster {
    fn single_member() -> Self {
        let data = SnapshotData { members: BTreeMap::from([(1, member(1))]), ..SnapshotData::default() };
        let state = Consensus::bootstrap_state(1, &data).unwrap();
        let mut cluster = Self { members: BTreeMap::new(), disks: BTreeMap::new(), applied: BTreeMap::new() };
        cluster.start(1, state);
        cluster
    }

    fn start(&mut self, id: u64, state: PersistedState) {
        self.disks.insert(id, state.clone());
        self.applied.insert(id, Vec::new());
        self.members.insert(id, Consensus::new(id, &spec(), id, state).unwrap());
        self.settle();
    }

    fn restart(&mut self, id: u64) {
        let state = self.disks[&id].clone();
        self.start(id, state);
    }

    fn write(disk: &mut PersistedState, persist: &Persist) {
        if let Some(snapshot) = &persist.snapshot {
            disk.entries.retain(|entry| !snapshot.reset && entry.index > snapshot.keep_after);
            disk.snapshot = Some(snapshot.clone());
        }
        if let Some(first) = persist.entries.first() {
            disk.entries.retain(|entry| entry.index < first.index);
            disk.entries.extend(persist.entries.iter().cloned());
        }
        if let Some(state) = persist.hard_state {
            disk.hard_state = state;
        }
    }

    fn settle(&mut self) {
        for _ in 0..1000 {
            let mut quiet = true;
            let mut messages = Vec::new();
            for (id, consensus) in &mut self.members {
                while let Some(persist) = consensus.poll_persist() {
                    quiet = false;
                    Self::write(self.disks.get_mut(id).unwrap(), &persist);
                    consensus.persisted(persist.number).unwrap();
                }
                while let Some(committed) = consensus.poll_committed() {
                    if let Committed::Proposal { proposal, .. } = committed {
                        self.applied.get_mut(id).unwrap().push(proposal.id.serial);
                    }
                }
                if consensus.wants_snapshot() {
                    consensus.snapshot(StoreSnapshot::default()).unwrap();
                    quiet = false;
                }
                while let Some(message) = consensus.poll_message() {
                    messages.push((*id, message));
                }
            }

            for (from, (to, bytes)) in messages {
                quiet = false;
                match self.members.get_mut(&to) {
                    Some(consensus) => consensus.step(&bytes).unwrap(),
                    None => self.members.get_mut(&from).unwrap().unreachable(to),
                }
            }
            if quiet {
                return;
            }
        }
        panic!("the group did not converge");
    }

    fn ticks(&mut self, count: usize) {
        for _ in 0..count {
            self.members.values_mut().for_each(|member| member.tick().unwrap());
            self.settle();
        }
    }

    fn leader(&mut self) -> &mut Consensus {
        self.members.values_mut().find(|member| member.is_leader()).unwrap()
    }

    fn propose(&mut self, serial: u64) {
        self.leader().propose(proposal(serial)).unwrap();
        self.settle();
    }

    fn add(&mut self, id: u64) {
        self.leader().propose_member(id, id, Some(&member(id))).unwrap();
        self.settle();
        self.start(id, PersistedState::default());
        self.ticks(3);
    }
}

#[test]
fn a_single_member_leads_immediately_and_commits() {
    let mut cluster = Cluster::single_member();
    assert!(cluster.members[&1].is_leader());
    cluster.propose(1);
    assert_eq!(cluster.applied[&1], [1]);
}

#[test]
fn a_restart_replays_the_entries_after_the_snapshot() {
    let mut cluster = Cluster::single_member();
    (1..=3).for_each(|serial| cluster.propose(serial));
    cluster.restart(1);
    assert_eq!(cluster.applied[&1], [1, 2, 3]);
    assert_eq!(cluster.members[&1].members(), &BTreeMap::from([(1, member(1))]));
}

#[test]
fn a_snapshot_takes_the_place_of_old_entries() {
    let mut cluster = Cluster::single_member();
    (1..=20).for_each(|serial| cluster.propose(serial));
    assert!(cluster.disks[&1].snapshot.as_ref().unwrap().index > 5);
    assert!(cluster.disks[&1].entries.len() < 10);
    cluster.restart(1);
    cluster.propose(21);
    assert_eq!(cluster.applied[&1].last(), Some(&21));
}

#[test]
fn members_that_join_receive_snapshot_and_log() {
    let mut cluster = Cluster::single_member();
    (1..=20).for_each(|serial| cluster.propose(serial));
    cluster.add(2);
    cluster.add(3);
    cluster.propose(21);
    cluster.ticks(2);
    for id in [2, 3] {
        assert_eq!(cluster.applied[&id].last(), Some(&21), "member {id}");
        assert_eq!(cluster.members[&id].members().len(), 3);
    }
}

#[test]
fn the_others_elect_a_new_leader_when_the_leader_dies() {
    let mut cluster = Cluster::single_member();
    cluster.add(2);
    cluster.add(3);
    cluster.propose(1);
    cluster.members.remove(&1);
    cluster.ticks(60);
    cluster.propose(2);
    assert_eq!(cluster.applied[&2].last(), Some(&2));
    assert_eq!(cluster.applied[&3].last(), Some(&2));
    cluster.restart(1);
    cluster.ticks(3);
    assert_eq!(cluster.applied[&1].last(), Some(&2));
}

#[test]
fn a_restarted_cluster_elects_a_leader_before_the_election_timeout() {
    for members in [2, 3, 5] {
        let mut cluster = Cluster::single_member();
        (2..=members).for_each(|id| cluster.add(id));
        cluster.members.clear();
        (1..=members).for_each(|id| cluster.restart(id));
        assert!(cluster.members.values().all(|member| member.leader().is_none()));
        cluster.ticks(6);
        assert_eq!(cluster.leader().raft_id(), 1, "the former leader leads again");
        cluster.propose(1);
    }
}

#[test]
fn members_that_come_back_without_their_leader_elect_another_early() {
    let mut cluster = Cluster::single_member();
    (2..=3).for_each(|id| cluster.add(id));
    cluster.members.clear();
    (2..=3).for_each(|id| cluster.restart(id));
    cluster.ticks(8);
    cluster.propose(1);
}

#[test]
fn members_wait_for_their_former_leader_only_during_its_head_start() {
    for (delay, keeps_leader) in [(35, true), (50, false)] {
        let mut cluster = Cluster::single_member();
        (2..=3).for_each(|id| cluster.add(id));
        cluster.members.clear();
        (2..=3).for_each(|id| cluster.restart(id));
        cluster.members.values_mut().for_each(|member| member.extend_head_start(40));
        cluster.ticks(delay);
        cluster.restart(1);
        cluster.ticks(2);
        assert_eq!(cluster.leader().raft_id() == 1, keeps_leader, "after {delay} ticks");
    }
}

#[test]
fn a_restarted_member_does_not_disrupt_the_leader() {
    let mut cluster = Cluster::single_member();
    (2..=3).for_each(|id| cluster.add(id));
    let leader = cluster.leader().raft_id();
    let term = cluster.leader().term();
    cluster.restart(3);
    // Member 3 can reach the others but doesn't receive the leader's heartbeats.
    for _ in 0..9 {
        cluster.members.get_mut(&3).unwrap().tick().unwrap();
        cluster.settle();
        cluster.members.get_mut(&leader).unwrap().tick().unwrap();
        cluster.settle();
    }
    assert_eq!((cluster.leader().raft_id(), cluster.leader().term()), (leader, term));
}

#[test]
fn a_leader_without_quorum_steps_down() {
    let mut cluster = Cluster::single_member();
    cluster.add(2);
    cluster.members.remove(&2);
    cluster.ticks(60);
    assert!(!cluster.members[&1].is_leader());
}

#[test]
fn a_removed_member_leaves_the_others_a_quorum() {
    let mut cluster = Cluster::single_member();
    cluster.add(2);
    cluster.leader().propose_member(9, 2, None).unwrap();
    cluster.settle();
    cluster.members.remove(&2);
    cluster.propose(1);
    assert_eq!(cluster.applied[&1], [1]);
}

#[test]
fn a_malformed_message_changes_nothing() {
    let mut cluster = Cluster::single_member();
    assert!(cluster.members.get_mut(&1).unwrap().step(b"\xff\xff\xff").is_err());
    cluster.propose(1);
    assert_eq!(cluster.applied[&1], [1]);
}

#[test]
fn leadership_is_confirmed_once_no_other_majority_is_possible() {
    const SERIAL: u64 = 77;
    const UNKNOWN_SERIAL: u64 = 76;

    // Each case gives the size of the Raft group and the number of responses needed to confirm leadership. A response
    // from the member that asked for the confirmation doesn't count.
    for (group_size, needed) in [(2, 0), (3, 1), (4, 1), (5, 2)] {
        let mut cluster = Cluster::single_member();
        (2..=group_size).for_each(|id| cluster.add(id));
        assert!(cluster.members[&1].is_leader());

        let offline: Vec<_> = (2..=group_size).map(|id| (id, cluster.members.remove(&id).unwrap())).collect();
        cluster.members.get_mut(&1).unwrap().ask_confirmation(SERIAL).unwrap();
        cluster.settle();

        // Bring the followers back one at a time. The last of them is the member that asked.
        let asking_member = group_size;
        for (answered, (id, follower)) in offline.into_iter().enumerate() {
            let leader = cluster.members.get_mut(&1).unwrap();
            assert!(!leader.take_confirmation(UNKNOWN_SERIAL, asking_member));
            // `take_confirmation` succeeds only once per leadership check.
            let confirmed = leader.take_confirmation(SERIAL, asking_member);
            assert_eq!(confirmed, answered == needed, "{answered} of {group_size} answered");

            cluster.members.insert(id, follower);
            // The leadership check is resent with each heartbeat.
            cluster.ticks(1);
        }
    }
}

#[test]
fn a_deposed_leader_in_a_partition_gets_no_confirmation() {
    let mut cluster = Cluster::single_member();
    cluster.add(2);
    cluster.add(3);
    let mut cut_off = cluster.members.remove(&1).unwrap();
    cluster.ticks(60);
    assert!(cluster.leader().raft_id() != 1 && cut_off.is_leader());
    cut_off.ask_confirmation(1).unwrap();
    assert!(!cut_off.take_confirmation(1, 3));
    cluster.members.insert(1, cut_off);
    cluster.ticks(3);
    assert!(!cluster.members.get_mut(&1).unwrap().take_confirmation(1, 3));
    assert!(!cluster.members[&1].is_leader());
}

#[test]
fn confirmation_is_retried_when_the_excluded_member_completes_the_majority() {
    let mut cluster = Cluster::single_member();
    cluster.add(2);
    cluster.add(3);
    let other = cluster.members.remove(&2).unwrap();
    cluster.members.get_mut(&1).unwrap().ask_confirmation(1).unwrap();
    cluster.ticks(3);
    assert!(!cluster.leader().take_confirmation(1, 3));
    cluster.members.insert(2, other);
    cluster.ticks(2);
    assert!(cluster.leader().take_confirmation(1, 3));
}

#[test]
fn forcing_a_new_cluster_keeps_every_entry_on_disk() {
    let mut cluster = Cluster::single_member();
    cluster.add(2);
    cluster.add(3);
    (1..=7).for_each(|serial| cluster.propose(serial));
    cluster.members.remove(&2);
    cluster.members.remove(&3);

    // This entry is written to member 1's disk but is never committed, because the other members are offline.
    cluster.propose(8);
    assert_eq!(cluster.applied[&1].last(), Some(&7));

    let disk = &cluster.disks[&1];
    let recovered = RecoveredState::read(disk).unwrap();
    let (_, last_proposal) = recovered.proposals.last().unwrap();
    assert_eq!(last_proposal.id.serial, 8);
    let index = recovered.next_index();
    assert_eq!(index, disk.entries.last().unwrap().index + 1);
    let state = recovered.state_of_one(1, member(1), StoreSnapshot::default()).unwrap();
    assert!(state.hard_state.term > disk.hard_state.term);

    // The new cluster starts from a snapshot, so a restart replays only the proposal made since.
    cluster.start(1, state);
    cluster.propose(9);
    cluster.restart(1);
    assert_eq!(cluster.applied[&1], [9]);
    let alone = &cluster.members[&1];
    assert_eq!(alone.members(), &BTreeMap::from([(1, member(1))]));
    let left_behind: Vec<u64> = (1..=4).filter(|id| alone.has_left_behind(*id)).collect();
    assert_eq!(left_behind, [2, 3]);

    // A member that joins later also learns which members `--force-new-cluster` dropped.
    cluster.add(4);
    assert!(cluster.members[&4].has_left_behind(2));
}

#[test]
fn a_member_without_a_snapshot_cannot_force_a_new_cluster() {
    assert!(RecoveredState::read(&PersistedState::default()).unwrap_err().to_string().contains("has not received"));
}

#[test]
fn an_entry_that_cannot_be_decoded_stops_the_member() {
    let mut cluster = Cluster::single_member();
    cluster.add(2);
    let follower = cluster.members.get_mut(&2).unwrap();
    let term = follower.term();

    let last = follower.applied.index;
    let valid = encode(&proposal(1)).unwrap();

    follower.step(&append(term, last, &[b"from a newer version", &valid])).unwrap();
    let write = follower.poll_persist().unwrap();
    let error = follower.persisted(write.number).unwrap_err();
    assert!(matches!(error, ConsensusError::Decode { index, .. } if index == last + 1), "{error}");

    assert_eq!(follower.step(&append(term, last + 2, &[&valid])), Err(error.clone()));
    assert_eq!(follower.tick(), Err(error.clone()));
    assert_eq!(follower.snapshot(StoreSnapshot::default()), Err(error));
    assert_eq!(follower.poll_committed(), None);
}

/// Encodes a message from member 1 to member 2 that appends and commits `payloads` after the index `after`.
fn append(term: u64, after: u64, payloads: &[&[u8]]) -> Vec<u8> {
    let mut message = Message { from: 1, to: 2, term, log_term: term, index: after, ..Message::default() };
    message.set_msg_type(MessageType::MsgAppend);
    for (index, data) in (after + 1..).zip(payloads) {
        message.entries.push(Entry { index, term, data: data.to_vec().into(), ..Entry::default() });
        message.commit = index;
    }
    message.write_to_bytes().unwrap()
}

#[test]
fn messages_that_peers_never_send_are_rejected() {
    use MessageType::{MsgHup, MsgPropose, MsgReadIndex, MsgReadIndexResp, MsgTransferLeader};

    let mut cluster = Cluster::single_member();
    cluster.add(2);
    for kind in [MsgHup, MsgPropose, MsgReadIndex, MsgReadIndexResp, MsgTransferLeader] {
        let mut message = Message { from: 2, to: 1, term: cluster.leader().term(), ..Message::default() };
        message.set_msg_type(kind);
        assert!(cluster.leader().step(&message.write_to_bytes().unwrap()).is_err(), "{kind:?}");
    }

    cluster.propose(1);
    assert_eq!(cluster.applied[&2], [1]);
}
