//! Maps the join tokens shown in a chapter to the cluster's real tokens, when a step is run on its own.
//!
//! A step's commands contain the tokens of the cluster on which the chapter was recorded. The executor normally learns
//! the real tokens from the output of an earlier step, but here that step hasn't run.

use std::time::Duration;

use lab::{Lab, Step, recording};

use super::Executor;
use lab_cluster::inspect::objects::JoinTokens;
use lab_cluster::inspect::{Manager, query};

/// Returns the join tokens in the chapter's recorded output that are still valid when `step` starts. The `bool` is true
/// for a manager token.
pub fn tokens_at(lab: &Lab, step: &Step) -> Vec<(String, bool)> {
    let mut tokens: Vec<(String, bool)> = Vec::new();
    let before = lab.steps.iter().take_while(|earlier| earlier.id != step.id);
    for command in before.chain([step]).flat_map(|step| &step.commands) {
        let text = command.recording.as_ref().map(|r| r.text.as_str()).unwrap_or_default();
        let for_managers = command.line.contains("join-token") && command.line.contains("manager");
        let printed = recording::values(text).into_iter().map(|(_, value)| value);
        for token in printed.filter(|value| value.starts_with("SWMTKN-")) {
            tokens.retain(|(_, role)| *role != for_managers);
            tokens.push((token, for_managers));
        }
    }
    tokens
}

const TIMEOUT: Duration = Duration::from_secs(5);

impl Executor<'_> {
    /// Maps the join tokens shown in the chapter to the swarm's real tokens. A token that was rotated before `step`
    /// isn't mapped, because the step may be meant to show that the old token is rejected.
    pub fn bind_join_tokens(&mut self, lab: &Lab, step: &Step) {
        let swarm = Manager::of(self.cluster, TIMEOUT).and_then(|manager| manager.daemon.read(query::SWARM).ok());
        let Some(JoinTokens { worker, manager }) = swarm.map(|swarm| swarm.join_tokens) else { return };
        if worker.is_empty() {
            return;
        }

        for (recorded, for_managers) in tokens_at(lab, step) {
            self.bindings.insert(recorded, if for_managers { manager.clone() } else { worker.clone() });
        }
    }

    /// Returns `line` with recorded ids and tokens replaced by those of this run.
    pub fn substitute_bindings(&self, line: &str) -> String {
        let bindings: Vec<(String, String)> = self.bindings.iter().map(|(a, b)| (a.clone(), b.clone())).collect();
        recording::substitute(line, &bindings)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn rotated_tokens_are_not_mapped() {
        let token_of = |digit: &str| format!("SWMTKN-1-{}-{}", digit.repeat(50), digit.repeat(25));
        let [old, new, of_managers] = ["a", "b", "c"].map(token_of);
        let step =
            |id: &str, line: &str, output: &str| format!("```console {{step={id}}}\nmanager1$ {line}\n{output}\n```\n");
        let chapter = [
            "# T\n".to_owned(),
            step("first", "docker swarm join-token -q worker", &old),
            step("managers", "docker swarm join-token -q manager", &of_managers),
            step("rotate", "docker swarm join-token --rotate -q worker", &new),
            step("refused", &format!("docker swarm join --token {old} manager1:2377"), "refused"),
        ];
        let steps = ["first", "managers", "rotate", "refused"].map(|id| format!("[[step]]\nid = \"{id}\"\n")).concat();
        let text = format!("format_version = 1\ntitle = \"T\"\n[cluster]\nmanagers = 1\n{steps}");
        let lab = lab::parse("c.md", &chapter.concat(), "labs/t/lab.toml", &text).unwrap();

        // Each valid token is paired with whether it's the manager token.
        let valid = |id: &str| tokens_at(&lab, lab.step(id).unwrap());
        assert_eq!(valid("managers"), [(old, false), (of_managers.clone(), true)]);
        assert_eq!(valid("refused"), [(of_managers, true), (new, false)]);
    }
}
