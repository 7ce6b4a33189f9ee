//! Asks the learner before a command discards their work.

use std::io::IsTerminal;

use lab_runner::error::Failure;

/// So many things are named of those that would be lost.
const SHOWN: usize = 8;

/// `--yes`
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub struct Consent {
    /// Do not ask before your points, or what you made besides the steps, are lost
    #[arg(long)]
    yes: bool,
}

/// A variable that says that the learner was asked before, by the program that runs this one.
pub const AGREED: &str = "SWARMLAB_AGREED";

/// How the refusal ends that asks for that.
pub const MAY_GO: &str = "With `--yes` they may go.";

impl Consent {
    /// Asks before these things are lost; without a terminal only `--yes` agrees.
    pub fn to_lose(self, own: &[String]) -> Result<(), Failure> {
        if self.yes || own.is_empty() || std::env::var_os(AGREED).is_some() {
            return Ok(());
        }
        let shown = own.iter().take(SHOWN).map(|one| format!("\n  {one}")).collect::<String>();
        let more = own.len().saturating_sub(SHOWN);
        let more = if more > 0 { format!("\n  and {more} more") } else { String::new() };
        let what = format!("This needs fresh machines. What you made besides the steps would be lost:{shown}{more}");
        if !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal() {
            return Err(Failure::usage(format!("{what}\nThe lab stays as it is. {MAY_GO}")));
        }
        Self::ask(&what)
    }

    /// Asks before something is discarded that the command line asked to discard. Without a terminal nobody is asked.
    pub fn confirm(self, what: &str) -> Result<(), Failure> {
        let can_ask = std::io::stdin().is_terminal() && std::io::stderr().is_terminal();
        if self.yes || !can_ask || std::env::var_os(AGREED).is_some() { Ok(()) } else { Self::ask(what) }
    }

    fn ask(what: &str) -> Result<(), Failure> {
        eprint!("{what}\nGo on? [y/N] ");
        let mut answer = String::new();
        let read = std::io::stdin().read_line(&mut answer).is_ok_and(|bytes| bytes > 0);
        let agrees = read && answer.trim().to_lowercase().starts_with('y');
        if agrees { Ok(()) } else { Err(Failure::usage("the lab stays as it is")) }
    }
}
