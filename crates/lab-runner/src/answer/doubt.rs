//! Decides whether a replay establishes a mark, or whether the teacher has to be asked.

use classroom::assignment::Exercise;
use classroom::grade::{End, Ran};
use classroom::sheet::annotation;
use classroom::sheet::facts::{Claim, Facts};
use classroom::sheet::input::Keys;
use lab::report::CheckReport;
use lab::{Command, Status};
use serde::{Deserialize, Serialize};

use super::binding::Unbound;
use super::classify;

/// The most characters of an error message that a question quotes.
const REASON_CHARS: usize = 200;
/// The most characters of a command that a question quotes.
const QUOTED_CHARS: usize = 100;

/// A way in which a command's replay differs, or may differ, from what the student did.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// The command's index in the answer.
    pub command: usize,
    /// The rest of a sentence whose subject is the command.
    pub what: String,
    /// Whether the replay did more than the lab, and so could give too many points instead of too few.
    pub did_more: bool,
}

impl Difference {
    /// Compares the replay of the command with this index to what the sheet says about it.
    pub(crate) fn of(command: usize, unbound: Option<&Unbound>, facts: &Facts, ran: &Ran) -> Option<Self> {
        let did_less = |what: String| Some(Self { command, what, did_more: false });
        match (unbound, facts.status, &ran.end) {
            _ if annotation::is_gap(&ran.command) => did_less("stands for work that can't be replayed".to_owned()),
            _ if !classify::may_change(&ran.command, &facts.input) => None,
            (Some(unbound), ..) => did_less(unbound.to_string()),
            _ if lacks_input(&ran.command, facts) => did_less("read input that the sheet doesn't have".to_owned()),
            (_, Some(1..), End::Exit(0)) => {
                Some(Self { command, what: "failed in the lab, but not in the replay".to_owned(), did_more: true })
            }
            (_, Some(0), end) if *end != End::Exit(0) => did_less(format!("failed in the replay: {}", failure(ran))),
            _ => None,
        }
    }

    /// Returns the first command whose effect depends on the order of Docker's output, or on chance.
    pub(crate) fn by_chance(commands: &[Command]) -> Option<Self> {
        let command = classify::first_by_chance(commands.iter().map(|command| command.line.as_str()))?;
        let what = "picks lines by their position, and their order can differ from cluster to cluster".to_owned();
        Some(Self { command, what, did_more: false })
    }
}

/// Returns whether a command read input that its facts don't have. That doesn't matter if it then failed, as after a wrong key.
pub fn lacks_input(command: &str, facts: &Facts) -> bool {
    match facts.input.as_slice() {
        [] => classify::needs_keyboard(command),
        [_] if matches!(facts.status, Some(1..)) => false,
        input => input.iter().any(|input| input.keys == Keys::Hidden),
    }
}

/// Says why a command failed.
pub fn failure(ran: &Ran) -> String {
    match &ran.end {
        End::Exit(code) => match lab::recording::steady(&ran.output).lines().last() {
            Some(line) => format!("{:.REASON_CHARS$}", line.trim_end_matches('.')),
            None => format!("exit code {code}"),
        },
        End::TimedOut(seconds) => format!("it didn't finish within {seconds} s"),
        End::Flooded(_) => "it printed too much output".to_owned(),
        End::Stopped(reason) => reason.clone(),
    }
}

/// Why a mark isn't certain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Doubt {
    /// The lab's verdict and the replay's, if the replay's is worse.
    shortfall: Option<(Claim, Claim)>,
    difference: Option<Difference>,
}

impl Doubt {
    /// Returns the doubt about an answer whose replay ended with `checks`. A difference that can't have changed the mark
    /// raises none.
    pub(crate) fn of(
        exercise: &Exercise,
        commands: &[Command],
        checks: &[CheckReport],
        differences: &[Difference],
    ) -> Option<Self> {
        let is_visible =
            |report: &&CheckReport| exercise.checks.iter().any(|one| one.check.id == report.id && !one.hidden);
        let claim = commands.iter().rev().find_map(|command| Facts::of(command).claim);
        Self::weigh(claim, verdict(checks.iter().filter(is_visible)), verdict(checks), differences)
    }

    pub(super) fn weigh(claim: Option<Claim>, visible: Claim, all: Claim, differences: &[Difference]) -> Option<Self> {
        if let Some(claim) = claim.filter(|claim| claim.failed < visible.failed) {
            return Some(Self { shortfall: Some((claim, visible)), difference: differences.first().cloned() });
        }

        // The lab confirms the checks that the student could see.
        let confirmed = claim.filter(|claim| *claim == visible).unwrap_or(Claim::new(0, 0));
        let matters = |difference: &&Difference| match difference.did_more {
            true => all.passed > confirmed.passed,
            false => all.failed > confirmed.failed,
        };
        differences.iter().find(matters).map(|first| Self { shortfall: None, difference: Some(first.clone()) })
    }

    /// Returns the first command that behaved differently, if one did.
    pub fn difference(&self) -> Option<&Difference> {
        self.difference.as_ref()
    }

    /// Explains the doubt to the teacher, with the line numbers of `commands`.
    pub fn describe(&self, commands: &[Command]) -> String {
        let difference = self.difference.as_ref().and_then(|difference| {
            let command = commands.get(difference.command)?;
            let first_line = command.line.lines().next().unwrap_or_default();
            Some(format!("line {}, `{first_line:.QUOTED_CHARS$}`, {}", command.source_line, difference.what))
        });
        let difference = difference.unwrap_or_else(|| "every command ended as the sheet says".to_owned());

        match self.shortfall {
            Some((lab, replay)) => format!(
                "the sheet claims that {} of {} checks passed in the lab, but the replay passed {}; {difference}",
                lab.passed,
                lab.total(),
                replay.passed
            ),
            None => difference,
        }
    }
}

/// Counts the checks that passed and failed.
pub fn verdict<'c>(checks: impl IntoIterator<Item = &'c CheckReport>) -> Claim {
    let mut claim = Claim::new(0, 0);
    for check in checks {
        claim.passed += u32::from(check.status == Status::Pass);
        claim.failed += u32::from(matches!(check.status, Status::Fail | Status::Error) || check.is_untried());
    }
    claim
}
