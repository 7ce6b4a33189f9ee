//! Renders help pages in Docker's layout.

use textwrap::WordSplitter::NoHyphenation;

use super::Command;
use crate::flags::Flag;

/// The column at which help pages wrap.
const WIDTH: usize = 80;

/// Returns a usage line such as `docker service create [OPTIONS] IMAGE [COMMAND] [ARG...]`.
pub fn usage_line(command: &Command, path: &str) -> String {
    format!("{path} {}", command.usage).trim_end().to_owned()
}

/// Renders the help page of a command.
pub fn command(command: &Command, path: &str) -> String {
    let mut out = format!("Usage:  {}\n\n{}\n", usage_line(command, path), command.about);

    let mut also: Vec<String> = command.also.iter().map(|line| (*line).to_owned()).collect();
    if also.is_empty() && !command.aliases.is_empty() {
        let parent = path.rsplit_once(' ').map_or("", |(parent, _)| parent);
        also.push(path.to_owned());
        also.extend(command.aliases.iter().map(|alias| format!("{parent} {alias}")));
    }
    if !also.is_empty() {
        out.push_str(&format!("\nAliases:\n  {}\n", also.join(", ")));
    }

    let flags = (command.flags)();
    if !flags.is_empty() {
        out.push_str(&format!("\nOptions:\n{}", options(&flags)));
    }
    out
}

/// Renders the help page of a group or of `docker` itself.
pub fn group(command: &Command, path: &str) -> String {
    let is_root = !path.contains(' ');
    if is_root {
        return root(command);
    }

    let mut out = format!("Usage:  {path} COMMAND\n\n{}\n", command.about);
    let mut listed: Vec<&Command> = command.commands.iter().collect();
    listed.sort_by_key(|c| c.name);
    out.push_str(&command_list(command, "Commands", &listed));
    out.push_str(&format!("\nRun '{path} COMMAND --help' for more information on a command.\n"));
    out
}

/// Renders the help page of `docker` itself, which is divided into sections.
fn root(command: &Command) -> String {
    let mut out = format!("Usage:  docker [OPTIONS] COMMAND\n\n{}\n", command.about);
    for section in ["Common Commands", "Management Commands", "Swarm Commands", "Commands"] {
        let mut listed: Vec<&Command> = command.commands.iter().filter(|c| c.section == section).collect();
        // The common commands stay in the order in which they are declared.
        if section != "Common Commands" {
            listed.sort_by_key(|c| c.name);
        }
        out.push_str(&command_list(command, section, &listed));
    }

    out.push_str(&format!("\nGlobal Options:\n{}", options(&(command.flags)())));
    out.push_str("\nRun 'docker COMMAND --help' for more information on a command.\n");
    out
}

/// Lists some of the commands of `parent` under a heading. The name column is wide enough for all of its commands.
fn command_list(parent: &Command, heading: &str, listed: &[&Command]) -> String {
    const MIN_NAME_WIDTH: usize = 11;
    if listed.is_empty() {
        return String::new();
    }
    let longest_name = parent.commands.iter().map(|c| c.name.len()).max().unwrap_or(0);
    let width = longest_name.max(MIN_NAME_WIDTH);

    let mut out = format!("\n{heading}:\n");
    for command in listed {
        out.push_str(&format!("  {:width$} {}\n", command.name, command.about));
    }
    out
}

fn options(flags: &[Flag]) -> String {
    let mut flags: Vec<&Flag> = flags.iter().filter(|flag| !flag.help.is_empty()).collect();
    flags.sort_by_key(|flag| &flag.name);
    let heads: Vec<String> = flags.iter().map(|flag| option_head(flag)).collect();
    let width = heads.iter().map(String::len).max().unwrap_or(0) + 3;

    let mut out = String::new();
    for (flag, head) in flags.iter().zip(&heads) {
        let text = option_text(flag);
        let layout = textwrap::Options::new(WIDTH.saturating_sub(width).max(24));
        let mut lines = textwrap::wrap(&text, layout.break_words(false).word_splitter(NoHyphenation)).into_iter();
        out.push_str(&format!("{head:width$}{}\n", lines.next().unwrap_or_default()));
        for line in lines {
            out.push_str(&format!("{:width$}{line}\n", ""));
        }
    }
    out
}

/// Returns the left column for a flag, such as `  -p, --publish list`.
fn option_head(flag: &Flag) -> String {
    let short = flag.short.map_or("      ".to_owned(), |c| format!("  -{c}, "));
    format!("{short}--{} {}", flag.name, flag.word).trim_end().to_owned()
}

/// Returns a flag's help text, followed by its default.
fn option_text(flag: &Flag) -> String {
    let mut text = flag.help.to_owned();
    match flag.default {
        "" => {}
        default if flag.word == "string" => text.push_str(&format!(" (default {default:?})")),
        default => text.push_str(&format!(" (default {default})")),
    }
    text
}
