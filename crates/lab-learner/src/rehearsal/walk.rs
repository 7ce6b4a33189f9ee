//! A seeded walk through a chapter, with the detours that a curious learner takes.

use std::time::Duration;

use fastrand::Rng;
use lab::Step;

use super::attempt::Rehearsal;
use crate::own_files::is_up;
use crate::work::Work;
use lab_cluster::engine::{Cluster, Command, ExecOptions};
use lab_runner::error::CliError;

/// Longer than Docker's heartbeat and election timeouts.
const FREEZE: Duration = Duration::from_secs(25);
/// Each kind of detour is taken once per this many steps, rounded up.
const STEPS_PER_ROUND: usize = 20;
const MAX_SKIPPED: usize = 3;

/// Prints a command that removes each object that a node knows of.
const LIST_REMOVALS: &str =
    "for kind in service secret config volume; do docker $kind ls --format \"docker $kind rm {{.Name}}\"; done
    docker ps --format 'docker rm --force {{.Names}}'";
/// Prints the text files in which `#` starts a comment.
const LIST_FILES: &str = "ls -d *.yml *.yaml *.sh *.env */Dockerfile */*.yml";

#[derive(Clone, Copy)]
enum Detour {
    Repeat,
    Skip,
    GoBack,
    Remove,
    Edit,
    Freeze,
}

pub(super) fn walk(rehearsal: &mut Rehearsal, steps: &[&Step], seed: u64) -> Result<(), CliError> {
    let mut random = Rng::with_seed(seed);
    let mut detours = plan(&mut random, steps.len());
    let mut walk = Walk { rehearsal, random, marks: Vec::new(), situation: "in order".to_owned() };
    walk.edit()?;

    let mut next = 0;
    while next < steps.len() {
        walk.visit(steps[next])?;
        let done = next;
        next += 1;

        while let Some((_, detour)) = detours.pop_if(|(after, _)| *after <= done) {
            match detour {
                Detour::Repeat => walk.revisit(steps[done])?,
                Detour::GoBack => {
                    let earlier = walk.random.usize(..done.max(1));
                    walk.revisit(steps[earlier])?;
                }
                Detour::Skip => {
                    next = (next + walk.random.usize(1..=MAX_SKIPPED)).min(steps.len() - 1).max(next);
                    walk.situation = format!("after skipping from {}", steps[done].id);
                }
                Detour::Remove => walk.remove()?,
                Detour::Edit => walk.edit()?,
                Detour::Freeze => walk.freeze()?,
            }
        }
    }
    Ok(())
}

/// Returns the detours, each with the index of the step that it follows, the last first.
fn plan(random: &mut Rng, steps: usize) -> Vec<(usize, Detour)> {
    let kinds = [Detour::Repeat, Detour::Skip, Detour::GoBack, Detour::Remove, Detour::Edit, Detour::Freeze];
    let rounds = steps.div_ceil(STEPS_PER_ROUND);
    let mut detours =
        Vec::from_iter(kinds.repeat(rounds).into_iter().map(|kind| (random.usize(..steps.max(2) - 1), kind)));
    detours.sort_by_key(|(after, _)| std::cmp::Reverse(*after));
    detours
}

struct Walk<'r> {
    rehearsal: &'r mut Rehearsal,
    random: Rng,
    /// The lines that were added to files.
    marks: Vec<String>,
    /// The latest detour.
    situation: String,
}

impl Walk<'_> {
    fn visit(&mut self, step: &Step) -> Result<(), CliError> {
        self.rehearsal.do_or_repair(step, &self.situation)?;

        // This covers the nodes' disks, and the files that wait for a node that is off.
        let files = serde_json::to_string(&Work::collect()?.files).map_err(CliError::other)?;
        for lost in self.marks.extract_if(.., |mark| !files.contains(mark.as_str())) {
            self.rehearsal.tally.problems.push(format!("{}, {}: lost {lost}", step.id, self.situation));
        }
        Ok(())
    }

    fn revisit(&mut self, step: &Step) -> Result<(), CliError> {
        self.situation = format!("after going back to {}", step.id);
        self.visit(step)
    }

    fn remove(&mut self) -> Result<(), CliError> {
        let cluster = self.rehearsal.active.cluster()?;
        let mut removals = lines_on_all_nodes(&*cluster, LIST_REMOVALS);
        // A task's container has a random name, and just comes back.
        removals.retain(|(_, line)| !line.contains('.'));
        self.random.shuffle(&mut removals);

        // Docker refuses to remove what is in use.
        if let Some((_, line)) = removals.iter().find(|(node, line)| run(&*cluster, node, line).is_some()) {
            self.situation = format!("after `{line}`");
        }
        Ok(())
    }

    /// Adds a comment to one of the lab's files, and a line to the learner's notes.
    fn edit(&mut self) -> Result<(), CliError> {
        let cluster = self.rehearsal.active.cluster()?;
        let of_lab = self.random.choice(lines_on_all_nodes(&*cluster, LIST_FILES));
        let notes = self.random.choice(lines_on_all_nodes(&*cluster, "echo my-notes"));

        for (node, file) in of_lab.into_iter().chain(notes) {
            let mark = format!("edit {} of {file} on {node}", self.rehearsal.tally.edits + 1);
            if run(&*cluster, &node, &format!("echo '# {mark}' >>'{file}'")).is_some() {
                self.rehearsal.tally.edits += 1;
                self.marks.push(mark);
            }
        }
        Ok(())
    }

    fn freeze(&mut self) -> Result<(), CliError> {
        let cluster = self.rehearsal.active.cluster()?;
        let nodes = nodes_that_are_up(&*cluster);
        nodes.iter().try_for_each(|node| cluster.pause_node(node))?;
        std::thread::sleep(FREEZE);
        nodes.iter().rev().try_for_each(|node| cluster.start_node(node))?;

        self.situation = "after a freeze".to_owned();
        Ok(())
    }
}

fn nodes_that_are_up(cluster: &dyn Cluster) -> Vec<&str> {
    cluster.nodes().iter().map(|node| node.name.as_str()).filter(|node| is_up(cluster, node)).collect()
}

/// Returns each line that a script prints, with its node.
fn lines_on_all_nodes(cluster: &dyn Cluster, script: &str) -> Vec<(String, String)> {
    let mut lines = Vec::new();
    for node in nodes_that_are_up(cluster) {
        let printed = run(cluster, node, &format!("{script}; true")).unwrap_or_default();
        lines.extend(printed.lines().map(|line| (node.to_owned(), line.to_owned())));
    }
    lines
}

/// Returns a command's output if it succeeds.
fn run(cluster: &dyn Cluster, node: &str, line: &str) -> Option<String> {
    let done = cluster.exec(node, &Command::Shell(line.to_owned()), &ExecOptions::default()).ok()?;
    (done.exit_code == 0).then(|| String::from_utf8_lossy(&done.stdout).into_owned())
}
