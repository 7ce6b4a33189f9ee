//! Asks the learner before a command discards their work.

use std::io::IsTerminal;

use lab_runner::error::CliError;

/// The maximum number of objects that the prompt lists.
const MAX_LISTED: usize = 8;

/// The `--yes` flag.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub struct Consent {
    /// Don't ask before discarding what you created outside the steps, or your points if you start over
    #[arg(long)]
    yes: bool,
}

/// The environment variable with which a parent process signals that the learner has already confirmed.
pub const AGREED: &str = "SWARMLAB_AGREED";

impl Consent {
    /// The learner has already agreed.
    pub const GIVEN: Self = Self { yes: true };

    /// Asks for confirmation before `objects` are lost. Without a terminal, fails unless `--yes` was passed.
    pub fn confirm_loss(self, objects: &[String]) -> Result<(), CliError> {
        let heading = "The cluster has to be rebuilt. You would lose these things that you added to the lab:";
        self.confirm_losses(heading, objects)
    }

    /// Like [`Consent::confirm_loss`], with another heading above the list.
    pub fn confirm_losses(self, heading: &str, objects: &[String]) -> Result<(), CliError> {
        if self.yes || objects.is_empty() || std::env::var_os(AGREED).is_some() {
            return Ok(());
        }

        let shown = objects.iter().take(MAX_LISTED).map(|object| format!("\n  {object}")).collect::<String>();
        let more = objects.len().saturating_sub(MAX_LISTED);
        let more = if more > 0 { format!("\n  and {more} more") } else { String::new() };
        let message = format!("{heading}{shown}{more}");

        if !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal() {
            return Err(CliError::NeedsConsent(message));
        }
        Self::ask(&message)
    }

    /// Asks for confirmation of a destructive action that the command line requested explicitly. Without a terminal,
    /// succeeds.
    pub fn confirm(self, message: &str) -> Result<(), CliError> {
        let can_ask = std::io::stdin().is_terminal() && std::io::stderr().is_terminal();
        if self.yes || !can_ask || std::env::var_os(AGREED).is_some() { Ok(()) } else { Self::ask(message) }
    }

    fn ask(message: &str) -> Result<(), CliError> {
        eprint!("{message}\nContinue? [y/N] ");
        let mut answer = String::new();
        let read = std::io::stdin().read_line(&mut answer).is_ok_and(|bytes| bytes > 0);
        let agrees = read && answer.trim().to_lowercase().starts_with('y');
        if agrees { Ok(()) } else { Err(CliError::usage("cancelled; the lab wasn't changed")) }
    }
}
