//! What a learner answers, in the chapters' own format: for each exercise a `console` block with its commands.
//!
//! ````text
//! ```console {step=scale}
//! manager1$ docker service scale web=5     as it stood in the terminal, with or without what it printed
//! ```
//! ````
//!
//! Chapters are read strictly, since their authors see every mistake at once. A learner may have written by hand, hours
//! before anybody reads it. So whatever can mean only one thing is taken for that: a block without prompts holds commands
//! alone, and a here-document goes on to its end without `> `.

use crate::chapter::{self, Body, ConsoleCommand, prompt};
use crate::diagnostic::Diagnostic;
use crate::limits;
use crate::model::{Command, Recording};
use crate::table::Sink;

/// One block of answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The exercise's id.
    pub step: String,
    /// Where the block begins, from 1.
    pub line: usize,
    /// The commands in order; none where nothing was filled in.
    pub commands: Vec<Command>,
}

/// Reads the answers of a text in order, and what is wrong with it. `node` says for an exercise where commands run that name
/// no node. Whether there is such an exercise, and whether it has two answers, is for the caller to judge.
pub fn answers(path: &str, text: &str, node: &dyn Fn(&str) -> String) -> (Vec<Answer>, Vec<Diagnostic>) {
    let mut found = Vec::new();
    let commands =
        |id: &str, line: usize, lines: &[(usize, &str)], sink: &mut Sink<'_>| console(&node(id), line, lines, sink);
    let blocks = chapter::read(path, text, Some(&commands), &mut found).unwrap_or_default();
    let answers = blocks.into_iter().filter_map(|block| {
        let Body::Console(commands) = block.body else { return None };
        let command = |c: ConsoleCommand| Command {
            node: c.node,
            line: c.line,
            source_line: c.source_line,
            exit: 0,
            save: None,
            recording: None,
        };
        Some(Answer { step: block.id, line: block.line, commands: commands.into_iter().map(command).collect() })
    });
    (answers.collect(), found)
}

/// The commands of a learner's block whose fence is on `fence_line`; what they printed is left out.
fn console(node: &str, fence_line: usize, lines: &[(usize, &str)], sink: &mut Sink<'_>) -> Vec<ConsoleCommand> {
    // `$ docker ps` is how many a text on the web writes a prompt
    let own = |line| prompt(line).or_else(|| Some((node, line.strip_prefix("$ ")?.trim_end())));
    let bare = !lines.iter().any(|(_, line)| own(line).is_some());
    let mut commands: Vec<ConsoleCommand> = Vec::new();
    let mut at = 0;
    while let Some((offset, line)) = lines.get(at) {
        let source_line = fence_line + 1 + at;
        at += 1;
        let Some((node, first)) = own(line).or_else(|| bare.then_some((node, line.trim()))) else { continue };
        let mut command = first.to_owned();
        while let Some((_, next)) = lines.get(at) {
            let quoted = next.strip_prefix("> ").or((*next == ">").then_some(""));
            let open = command.ends_with('\\') || in_here_document(&command);
            // a prompt ends what was left open: one forgotten word shall not swallow all commands after it
            let Some(more) = quoted.or((open && own(next).is_none()).then_some(*next)) else { break };
            command.push('\n');
            command.push_str(more);
            at += 1;
        }
        if command.trim().is_empty() {
            continue;
        }
        if command.len() > limits::ANSWER_COMMAND_BYTES || commands.len() == limits::ANSWER_COMMANDS {
            let found = format!(
                "more than {} commands, or one of more than {} bytes",
                limits::ANSWER_COMMANDS,
                limits::ANSWER_COMMAND_BYTES
            );
            sink.say(source_line, found, "fewer and shorter ones; long texts go into files beside the sheet");
            break;
        }
        let recording = Recording { text: String::new(), range: *offset..*offset };
        commands.push(ConsoleCommand { node: node.to_owned(), line: command, source_line, recording });
    }
    commands
}

/// Whether a command ends inside a here-document: `cat > stack.yml <<EOF` without a line `EOF` yet.
fn in_here_document(command: &str) -> bool {
    let mut lines = command.lines();
    let Some((_, after)) = lines.next().and_then(|first| first.split_once("<<")) else { return false };
    let word: String = after
        .trim_start_matches(['-', ' ', '\'', '"', '\\'])
        .chars()
        .take_while(|c| c.is_ascii_alphanumeric() || *c == '_')
        .collect();
    !word.is_empty() && !lines.any(|line| line.trim_start_matches('\t') == word)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(block: &str) -> Vec<(String, String)> {
        let text = format!("# Sheet\n\n```console {{step=a}}\n{block}\n```\n");
        let (answers, found) = answers("sheet.md", &text, &|_| "worker1".into());
        assert_eq!(found, []);
        answers.into_iter().flat_map(|a| a.commands).map(|c| (c.node, c.line)).collect()
    }

    fn on(node: &str, line: &str) -> (String, String) {
        (node.into(), line.into())
    }

    #[test]
    fn a_copied_terminal_is_its_commands() {
        let terminal = "Last login: today\nmanager1$ docker ps\nID  NAME\nmanager1$ \nmanager2$ docker service create \\\n> --name a b\nabc";
        let commands = [on("manager1", "docker ps"), on("manager2", "docker service create \\\n--name a b")];
        assert_eq!(read(terminal), commands);
    }

    #[test]
    fn lines_without_a_prompt_are_commands_of_the_exercise_s_node() {
        assert_eq!(read("docker ps\n\n  docker info"), [on("worker1", "docker ps"), on("worker1", "docker info")]);
        assert_eq!(read("$ docker ps\nID  NAME"), [on("worker1", "docker ps")]);
        assert_eq!(read(""), []);
    }

    #[test]
    fn a_here_document_and_a_backslash_go_on_by_themselves() {
        let text = "manager1$ cat > s.yml <<'EOF'\nservices:\n  a: b\nEOF\nmanager1$ docker ps \\\n  -a";
        let commands =
            [on("manager1", "cat > s.yml <<'EOF'\nservices:\n  a: b\nEOF"), on("manager1", "docker ps \\\n  -a")];
        assert_eq!(read(text), commands);
        assert_eq!(
            read("manager1$ docker ps \\\nmanager1$ docker info"),
            [on("manager1", "docker ps \\"), on("manager1", "docker info")]
        );
    }
}
