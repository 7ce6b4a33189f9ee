//! Regression scenarios. When `cargo sim -- --hours N` finds a failure, it prints a test. Paste it here and name it
//! after the expected behaviour.

use swarm_sim::{Act, Story, run};

fn holds(story: Story) {
    let mut lines = Vec::new();
    if let Err(violation) = run(&story, &mut |line| lines.push(line.to_owned())) {
        panic!("{}\n{violation}", lines.join("\n"));
    }
}

#[test]
fn a_manager_that_turns_up_after_the_others_were_given_up_gets_a_new_place() {
    holds(Story {
        seed: 1035,
        managers: 3,
        workers: 0,
        acts: vec![
            // host 2 is killed for 12.324s
            (32978, Act::Kill { host: 2, back_after: 12324 }),
            // request to host 0: create s1 steady Replicated { replicas: 3 }
            (33397, Act::Request(792785)),
            // managers [0, 1] are lost, only host 2 survives
            (42348, Act::LoseMajority { survivor: 2, patience: 18370 }),
            // request to host 2: create network n2 ipv6=false
            (69573, Act::Request(607764)),
        ],
        pace: 1,
    });
}

#[test]
fn who_was_away_when_one_rotation_ended_is_let_in_during_the_next() {
    holds(Story {
        seed: 2052,
        managers: 1,
        workers: 3,
        acts: vec![
            // hosts [0, 3] are partitioned for 20.393s
            (5000, Act::CutOff { hosts: vec![0, 3], time: 20393 }),
            // the operator rotates the root CA
            (8677, Act::NewRoot),
            // host 3 loses power for 29.070s
            (25078, Act::PowerFailure { host: 3, back_after: 29070 }),
            (51157, Act::NewRoot),
            (55744, Act::Write { user: 0 }),
        ],
        pace: 1,
    });
}

#[test]
fn a_container_that_got_only_some_of_its_networks_leaves_these() {
    holds(Story {
        seed: 1000281,
        managers: 3,
        workers: 1,
        acts: vec![
            // request to host 0: set node 000006738stplwwrdmpztzi82 to Drain
            (2029244, Act::Request(543940)),
            // host 0's disk is backed up
            (7063035, Act::BackUp { host: 0 }),
            (7478282, Act::Read { user: 0, choice: 861 }),
            (7506093, Act::Write { user: 2 }),
            // request to host 0: create s1 steady Global
            (7738171, Act::Request(371366)),
            (8525510, Act::Request(158070)),
            // all managers are lost, and host 0 restores the backup
            (8550444, Act::Restore),
            (9011723, Act::Write { user: 1 }),
        ],
        pace: 959,
    });
}

#[test]
fn an_address_that_a_restored_manager_gives_out_again_ends_with_one_holder() {
    holds(Story {
        seed: 1000623,
        managers: 3,
        workers: 5,
        acts: vec![
            (5000, Act::PowerFailure { host: 0, back_after: 4181 }),
            (12231, Act::Kill { host: 7, back_after: 28672 }),
            (24025, Act::Request(540148)),
            (27750, Act::Kill { host: 0, back_after: 31110 }),
            (39604, Act::BackUp { host: 2 }),
            (39660, Act::PowerFailure { host: 6, back_after: 10342 }),
            (62802, Act::Kill { host: 0, back_after: 29209 }),
            (72134, Act::Restore),
        ],
        pace: 1,
    });
}

#[test]
fn a_node_that_joins_at_the_very_end_comes_to_know_the_others() {
    holds(Story {
        seed: 1003430,
        managers: 3,
        workers: 1,
        acts: vec![
            // request to host 0: create s1 steady Global
            (81879, Act::Request(114936)),
            (83648, Act::Leave { host: 3 }),
            (84582, Act::PowerFailure { host: 3, back_after: 3438 }),
        ],
        pace: 1,
    });
}

#[test]
fn a_task_that_was_pending_in_the_backup_and_is_placed_again_ends_on_one_node() {
    holds(Story {
        seed: 1004851,
        managers: 1,
        workers: 2,
        acts: vec![
            (5707, Act::CutOff { hosts: vec![0, 3], time: 38787 }),
            // request to host 0: create s1 steady Replicated { replicas: 3 }
            (15865, Act::Request(653734)),
            // host 0's disk is backed up
            (34086, Act::BackUp { host: 0 }),
            (61869, Act::Write { user: 0 }),
            // host 2 is killed for 19.918s
            (62227, Act::Kill { host: 2, back_after: 19918 }),
            // all managers are lost, and host 0 restores the backup
            (62851, Act::Restore),
            (65457, Act::Kill { host: 3, back_after: 17923 }),
        ],
        pace: 1,
    });
}
