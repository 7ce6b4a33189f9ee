//! Parses the command line of `ufw`.

use super::error::UfwError;
use super::firewall::{Edit, Traffic};
use super::rule::{self, Action, Family, Rule};
use super::status::View;

/// What the user asked for. `is_forced` skips the question that the command would ask.
#[derive(Debug, PartialEq, Eq)]
pub enum Command {
    Help,
    Version,
    Enable,
    Disable,
    Reload,
    Reset { is_forced: bool },
    Status(View),
    ShowAdded,
    Default(Traffic, Action),
    Edit(Edit, Box<Rule>, Vec<Family>),
    DeleteNumber { number: usize, is_forced: bool },
}

/// Parses the arguments.
pub fn parse(words: &[&str]) -> Result<Command, UfwError> {
    let (is_forced, words) = match words {
        ["--force" | "-f", rest @ ..] => (true, rest),
        _ => (false, words),
    };
    let words = words.trim_prefix(&["rule"]);
    let edit = |edit, words| rule::parse(words).map(|(rule, families)| Command::Edit(edit, Box::new(rule), families));

    Ok(match words {
        [] => return Err(UfwError::NoArguments),
        ["help" | "--help" | "-h", ..] => Command::Help,
        ["version" | "--version"] => Command::Version,
        ["enable"] => Command::Enable,
        ["disable"] => Command::Disable,
        ["reload"] => Command::Reload,
        ["reset"] => Command::Reset { is_forced },
        ["status"] => Command::Status(View::Plain),
        ["status", "verbose"] => Command::Status(View::Verbose),
        ["status", "numbered"] => Command::Status(View::Numbered),
        ["show", "added"] => Command::ShowAdded,
        ["default", action, traffic @ ..] => {
            Command::Default(parse_traffic(traffic)?, Action::named(action).ok_or(UfwError::Syntax)?)
        }

        ["delete", rest @ ..] => match rest.first().and_then(|word| word.parse().ok()) {
            Some(number) => Command::DeleteNumber { number, is_forced },
            None => edit(Edit::Delete, rest)?,
        },
        ["insert", position, rest @ ..] if rest.len() >= 2 => match position.parse() {
            Ok(position @ 1..) => edit(Edit::Insert(position), rest)?,
            _ => return Err(UfwError::PositionBelowOne((*position).to_owned())),
        },
        ["prepend", rest @ ..] => edit(Edit::Prepend, rest)?,

        ["route" | "logging" | "app" | "--dry-run", ..] => return Err(UfwError::Unsupported(words[0].to_owned())),
        ["show", _] => return Err(UfwError::Unsupported(words.join(" "))),
        _ => edit(Edit::Append, words)?,
    })
}

fn parse_traffic(words: &[&str]) -> Result<Traffic, UfwError> {
    match words {
        [] | ["incoming" | "input"] => Ok(Traffic::Incoming),
        ["outgoing" | "output"] => Ok(Traffic::Outgoing),
        ["routed" | "forward"] => Ok(Traffic::Routed),
        _ => Err(UfwError::Syntax),
    }
}
