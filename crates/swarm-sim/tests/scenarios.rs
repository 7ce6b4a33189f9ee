//! Regression scenarios. When `cargo sim -- --hours N` finds a failure, it prints a test. Paste it here and name it
//! after the expected behaviour.

use swarm_sim::{Op, Scenario, run};

fn assert_passes(scenario: Scenario) {
    let mut lines = Vec::new();
    if let Err(violation) = run(&scenario, &mut |line| lines.push(line.to_owned())) {
        panic!("{}\n{violation}", lines.join("\n"));
    }
}

#[test]
fn a_manager_that_returns_after_a_forced_new_cluster_gets_a_new_raft_id() {
    assert_passes(Scenario {
        seed: 1035,
        managers: 3,
        workers: 0,
        acts: vec![
            // host 2 is killed for 12.324s
            (32978, Op::Kill { host: 2, back_after: 12324 }),
            // request to host 0: create s1 steady Replicated { replicas: 3 }
            (33397, Op::Request(792785)),
            // managers [0, 1] are lost, only host 2 survives
            (42348, Op::LoseMajority { survivor: 2, patience: 18370 }),
            // request to host 2: create network n2 ipv6=false
            (69573, Op::Request(607764)),
        ],
        pace: 1,
    });
}

#[test]
fn a_node_that_missed_the_end_of_one_ca_rotation_reconnects_during_the_next() {
    assert_passes(Scenario {
        seed: 2052,
        managers: 1,
        workers: 3,
        acts: vec![
            // hosts [0, 3] are partitioned for 20.393s
            (5000, Op::CutOff { hosts: vec![0, 3], time: 20393 }),
            // the operator rotates the root CA
            (8677, Op::NewRoot),
            // host 3 loses power for 29.070s
            (25078, Op::PowerFailure { host: 3, back_after: 29070 }),
            (51157, Op::NewRoot),
            (55744, Op::Write { user: 0 }),
        ],
        pace: 1,
    });
}

#[test]
fn a_partly_attached_container_is_detached_from_its_networks() {
    assert_passes(Scenario {
        seed: 1000281,
        managers: 3,
        workers: 1,
        acts: vec![
            // request to host 0: set node 000006738stplwwrdmpztzi82 to Drain
            (2029244, Op::Request(543940)),
            // host 0's disk is backed up
            (7063035, Op::BackUp { host: 0 }),
            (7478282, Op::Read { user: 0, choice: 861 }),
            (7506093, Op::Write { user: 2 }),
            // request to host 0: create s1 steady Global
            (7738171, Op::Request(371366)),
            (8525510, Op::Request(158070)),
            // all managers are lost, and host 0 restores the backup
            (8550444, Op::Restore),
            (9011723, Op::Write { user: 1 }),
        ],
        pace: 959,
    });
}

#[test]
fn an_address_reallocated_after_a_restore_ends_up_with_one_owner() {
    assert_passes(Scenario {
        seed: 1000623,
        managers: 3,
        workers: 5,
        acts: vec![
            (5000, Op::PowerFailure { host: 0, back_after: 4181 }),
            (12231, Op::Kill { host: 7, back_after: 28672 }),
            (24025, Op::Request(540148)),
            (27750, Op::Kill { host: 0, back_after: 31110 }),
            (39604, Op::BackUp { host: 2 }),
            (39660, Op::PowerFailure { host: 6, back_after: 10342 }),
            (62802, Op::Kill { host: 0, back_after: 29209 }),
            (72134, Op::Restore),
        ],
        pace: 1,
    });
}

#[test]
fn a_node_that_joins_at_the_very_end_discovers_its_peers() {
    assert_passes(Scenario {
        seed: 1003430,
        managers: 3,
        workers: 1,
        acts: vec![
            // request to host 0: create s1 steady Global
            (81879, Op::Request(114936)),
            (83648, Op::Leave { host: 3 }),
            (84582, Op::PowerFailure { host: 3, back_after: 3438 }),
        ],
        pace: 1,
    });
}

#[test]
fn a_task_that_was_pending_in_the_backup_and_is_placed_again_ends_on_one_node() {
    assert_passes(Scenario {
        seed: 1004851,
        managers: 1,
        workers: 2,
        acts: vec![
            (5707, Op::CutOff { hosts: vec![0, 3], time: 38787 }),
            // request to host 0: create s1 steady Replicated { replicas: 3 }
            (15865, Op::Request(653734)),
            // host 0's disk is backed up
            (34086, Op::BackUp { host: 0 }),
            (61869, Op::Write { user: 0 }),
            // host 2 is killed for 19.918s
            (62227, Op::Kill { host: 2, back_after: 19918 }),
            // all managers are lost, and host 0 restores the backup
            (62851, Op::Restore),
            (65457, Op::Kill { host: 3, back_after: 17923 }),
        ],
        pace: 1,
    });
}
