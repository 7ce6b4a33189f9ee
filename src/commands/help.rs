//! The two help pages: a short one for `--help`, and all commands for `swarmlab help`. Both group the commands by who uses
//! them, whereas clap itself has only one heading for subcommands.

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::Command;

/// The one way in that every list of commands or chapters recommends.
pub(super) const ENTRANCE: &str = "New here? Run `swarmlab serve`, and open the address that it prints.";

/// A heading and its commands.
type Group = (&'static str, &'static [&'static str]);

const SHORT_GROUPS: [Group; 2] = [
    ("To learn", &["serve", "learn", "practice", "list", "doctor"]),
    ("In an open lab", &["shell", "check", "hint", "status", "stop"]),
];
const SHORT_ENDING: &str = "\n`swarmlab help` lists all commands, including those for teachers and authors.\n\
                            `swarmlab help COMMAND` explains one.";

const GROUPS: [Group; 6] = [
    ("For learners", &["serve", "learn", "practice", "list", "run", "start", "status", "stop", "submit", "work"]),
    (
        "In an open lab",
        &["shell", "check", "hint", "solve", "reset", "goto", "hand", "cp", "fault", "backup", "net", "logs"],
    ),
    ("For your own experiments", &["cluster", "console", "image", "node", "export"]),
    ("For teachers", &["class", "grade", "mark"]),
    ("For authors", &["new", "record", "verify", "book"]),
    ("Setting up", &["doctor", "disk", "completion"]),
];

/// Returns `command` with the help page that lists all of its subcommands.
pub(super) fn full(command: Command) -> Command {
    let header = *command.get_styles().get_header();
    grouped(command, &GROUPS, &format!("\n{header}Options:{header:#}\n{{options}}"))
}

/// Returns the parser for a command line. `help [COMMAND]...` is rewritten to `[COMMAND]... --help`, with the full page.
pub(super) fn for_arguments(command: Command, args: &mut Vec<OsString>) -> Command {
    if args.get(1).is_none_or(|first| first != "help") {
        return grouped(command, &SHORT_GROUPS, SHORT_ENDING);
    }

    args.remove(1);
    args.push("--help".into());
    full(command)
}

fn grouped(command: Command, groups: &[Group], ending: &str) -> Command {
    let header = command.get_styles().get_header();
    let literal = command.get_styles().get_literal();
    let width = groups.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max().unwrap_or(0);

    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (title, names) in groups {
        let _ = writeln!(template, "\n{header}{title}:{header:#}");
        for name in *names {
            let about = command.find_subcommand(name).and_then(Command::get_about).cloned().unwrap_or_default();
            let _ = writeln!(template, "  {literal}{name:width$}{literal:#}  {about}");
        }
    }
    let _ = write!(template, "{ending}\n\n{ENTRANCE}");

    command.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::parser;

    fn printed(line: &str) -> String {
        let mut args = line.split(' ').map(OsString::from).collect();
        for_arguments(parser(), &mut args)
            .try_get_matches_from(args)
            .err()
            .map(|help| help.to_string())
            .unwrap_or_default()
    }

    #[test]
    fn the_short_help_fits_a_small_terminal_and_leads_to_the_rest() {
        for line in ["swarmlab", "swarmlab -h", "swarmlab --help"] {
            let help = printed(line);
            assert!(help.lines().count() < 24 && help.lines().all(|line| line.len() <= 80), "{help}");
            assert!(help.contains("`swarmlab help`") && help.trim_end().ends_with(ENTRANCE), "{help}");
        }

        assert!(printed("swarmlab help").contains("\n  grade "));
        assert!(printed("swarmlab help class new").contains("Usage: swarmlab class new"));
    }

    #[test]
    fn every_command_is_in_one_group_and_fits_in_80_columns() {
        let mut parser = parser();
        let help = parser.render_help().to_string();
        assert!(help.lines().all(|line| line.len() <= 80), "{help}");

        let visible = parser.get_subcommands().filter(|command| !command.is_hide_set());
        let mut commands: Vec<&str> = visible.map(Command::get_name).collect();
        let mut grouped = GROUPS.map(|(_, names)| names).concat();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }
}
