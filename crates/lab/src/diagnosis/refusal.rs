//! Reminds the learner of a command that Docker refused. It leaves no trace in the swarm, so no other finding can name it.

use super::advice::{advice_of, leading_failure, set_advice};
use crate::report::CheckReport;

/// What Docker puts in front of the reason, in this order.
const WRAPPERS: [&str; 3] = ["Error response from daemon: ", "Error: ", " desc = "];
/// Errors that don't say what to do: the start of a command, parts of its error with `...` between them, and the explanation.
const EXPLAINED: [(&str, &str, &str); 8] = [
    (
        "docker swarm join",
        "already part of a swarm",
        "Run it on the machine that isn't a member yet. To change a member's role, use `docker node promote` on a manager.",
    ),
    (
        "docker swarm join",
        "",
        "On a manager, `docker swarm join-token` prints this swarm's token and that manager's address.",
    ),
    ("docker service create", "name conflicts", "The service exists, so change it with `docker service update`."),
    (
        "docker service update",
        "duplicate published ports",
        "Remove the old mapping in the same command. `--publish-rm` takes the container's port.",
    ),
    (
        "docker service",
        "network ... not found",
        "A service's network must exist, and have been created with `--driver overlay`.",
    ),
    ("docker network connect", "No such container", "That is for containers. A service has `--network-add`."),
    ("docker stack", "must be a mapping", "That key needs settings below it, indented by more than the key."),
    ("docker stack", "Additional property", "That key is misspelt, or its indentation puts it under the wrong parent."),
];
/// How much of the reason is quoted, in characters.
const MAX_QUOTED: usize = 240;

/// A `docker` command that was meant to change something, and failed.
#[derive(Debug, Clone, Copy)]
pub struct Refusal<'a> {
    /// The node on which it ran.
    pub node: &'a str,
    /// Its arguments, without `docker`.
    pub args: &'a [String],
    /// What it printed as its error.
    pub error: &'a str,
}

impl Refusal<'_> {
    /// Makes the `reports` of a step's checks lead with the refusal, followed by its explanation or else by their own advice.
    pub fn lead(&self, reports: &mut [CheckReport]) {
        let Some(leading) = leading_failure(reports) else { return };
        let report = &mut reports[leading];

        let verbs = self.args.iter().take(2).map(String::as_str);
        let verbs: Vec<&str> = verbs.take_while(|word| word.starts_with(|c: char| c.is_ascii_lowercase())).collect();
        let command = ["docker"].into_iter().chain(verbs).collect::<Vec<_>>().join(" ").replace(char::is_control, " ");
        let reason = self.reason();
        let has_all = |parts: &str| parts.split("...").all(|part| reason.contains(part));
        let explained = EXPLAINED
            .iter()
            .find(|(start, parts, _)| format!("{command} ").starts_with(&format!("{start} ")) && has_all(parts));
        let rest = explained.map(|(_, _, explanation)| *explanation).or(advice_of(report)).unwrap_or_default();

        let advice = format!("Your last `{command}` failed on {}: \"{reason}\". {rest}", self.node);
        set_advice(report, Some(advice.trim_end()));
    }

    /// Returns the first line of the error, without the wrappers.
    fn reason(&self) -> String {
        let line = self.error.trim().lines().next().unwrap_or_default();
        let reason =
            WRAPPERS.iter().fold(line, |line, wrapper| line.split_once(wrapper).map_or(line, |(_, rest)| rest));
        reason.trim_end_matches('.').chars().filter(|c| !c.is_control()).take(MAX_QUOTED).collect()
    }
}
