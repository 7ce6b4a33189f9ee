//! Reminds the learner of a command that Docker refused. It leaves no trace in the swarm, so no other finding can name it.

use super::advice::{advice_of, leading_failure, set_advice};
use crate::report::CheckReport;

/// What Docker puts in front of the reason, in this order.
const WRAPPERS: [&str; 3] = ["Error response from daemon: ", "Error: ", " desc = "];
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
    /// Puts the refusal in front of the advice that the `reports` of a step's checks lead with.
    pub fn lead(&self, reports: &mut [CheckReport]) {
        let Some(leading) = leading_failure(reports) else { return };
        let report = &mut reports[leading];

        let verbs = self.args.iter().take(2).map(String::as_str);
        let verbs: Vec<&str> = verbs.take_while(|word| word.bytes().all(|byte| byte.is_ascii_lowercase())).collect();
        let command = ["docker"].into_iter().chain(verbs).collect::<Vec<_>>().join(" ");
        let refusal = format!("Your last `{command}` failed on {}: \"{}\".", self.node, self.reason());

        let advice = advice_of(report).map_or_else(|| refusal.clone(), |advice| format!("{refusal} {advice}"));
        set_advice(report, Some(&advice));
    }

    /// Returns the first line of the error, without the wrappers.
    fn reason(&self) -> String {
        let line = self.error.trim().lines().next().unwrap_or_default();
        let reason =
            WRAPPERS.iter().fold(line, |line, wrapper| line.split_once(wrapper).map_or(line, |(_, rest)| rest));
        reason.trim_end_matches('.').chars().filter(|c| !c.is_control()).take(MAX_QUOTED).collect()
    }
}
