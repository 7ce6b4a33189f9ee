//! Parses a learner's answers. They use the chapter format: one `console` block of commands per exercise.
//!
//! ````text
//! ```console {step=scale}
//! manager1$ docker service scale web=5     copied from the terminal, with or without its output
//! ```
//! ````
//!
//! Chapters are parsed strictly, because their authors see errors immediately. Answers may be typed by hand hours
//! before they are graded, so any unambiguous input is accepted: a block without prompts contains only commands, and a
//! here-document continues to its delimiter without `> `.

use crate::chapter::{self, Body, ConsoleCommand, continuation, prompt};
use crate::diagnostic::Diagnostic;
use crate::limits;
use crate::model::{Command, Recording};
use crate::table::Sink;

/// The answer to one exercise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The exercise's id.
    pub step: String,
    /// The 1-based line on which the block starts.
    pub line: usize,
    /// The commands in order. Empty if the block wasn't filled in.
    pub commands: Vec<Command>,
}

/// Returns the answers in `text`, in order, along with any diagnostics.
///
/// `node` maps an exercise id to the default node for commands without a prompt. The caller must check for unknown
/// exercises and duplicate answers.
pub fn answers(path: &str, text: &str, node: &dyn Fn(&str) -> String) -> (Vec<Answer>, Vec<Diagnostic>) {
    let mut found = Vec::new();
    let commands =
        |id: &str, line: usize, lines: &[(usize, &str)], sink: &mut Sink<'_>| console(&node(id), line, lines, sink);
    let blocks = chapter::read(path, text, Some(&commands), &mut found).unwrap_or_default();

    let mut answers = Vec::new();
    for block in blocks {
        let Body::Console(commands) = block.body else { continue };
        let commands =
            commands.into_iter().map(|command| Command::new(command.node, command.line, command.source_line));
        answers.push(Answer { step: block.id, line: block.line, commands: commands.collect() });
    }
    (answers, found)
}

/// Parses the commands of an answer block whose opening fence is on `fence_line`. Any command output in the block is
/// ignored.
fn console(default_node: &str, fence_line: usize, lines: &[(usize, &str)], sink: &mut Sink<'_>) -> Vec<ConsoleCommand> {
    let has_prompts = lines.iter().any(|(_, line)| lenient_prompt(line, default_node).is_some());

    let mut commands: Vec<ConsoleCommand> = Vec::new();
    let mut index = 0;
    while let Some((offset, line)) = lines.get(index) {
        let source_line = fence_line + 1 + index;
        index += 1;
        let (node, first) = match lenient_prompt(line, default_node) {
            Some(parts) => parts,
            // If the block uses prompts, a line without one is output.
            None if has_prompts => continue,
            None => (default_node, line.trim()),
        };

        let mut command = first.to_owned();
        while let Some((_, next)) = lines.get(index)
            && let Some(more) = continuation_of(&command, next)
        {
            command.push('\n');
            command.push_str(more);
            index += 1;
        }

        if command.trim().is_empty() {
            continue;
        }
        if command.len() > limits::ANSWER_COMMAND_BYTES || commands.len() == limits::ANSWER_COMMANDS {
            let found = format!(
                "the answer has more than {} commands, or a command longer than {} bytes",
                limits::ANSWER_COMMANDS,
                limits::ANSWER_COMMAND_BYTES
            );
            sink.report(
                source_line,
                found,
                "fewer or shorter commands (move any long text into a file next to the answer sheet)",
            );
            break;
        }

        let recording = Recording { text: String::new(), range: *offset..*offset };
        commands.push(ConsoleCommand { node: node.to_owned(), line: command, source_line, recording });
    }
    commands
}

/// Splits a line into its node and command. Also accepts a `$` without a node name, as in `$ docker ps`, because many web
/// pages write commands that way.
fn lenient_prompt<'a>(line: &'a str, default_node: &'a str) -> Option<(&'a str, &'a str)> {
    prompt(line).or_else(|| Some((default_node, line.strip_prefix("$ ")?.trim_end())))
}

/// Returns the text that `line` adds to `command`, or `None` if it doesn't continue the command.
fn continuation_of<'l>(command: &str, line: &'l str) -> Option<&'l str> {
    if let Some(marked) = continuation(line) {
        return Some(marked);
    }

    // A line with a prompt always starts a new command, even inside a here-document. Otherwise, one missing delimiter
    // would swallow all later commands.
    let has_prompt = lenient_prompt(line, "").is_some();
    let is_unfinished = command.ends_with('\\') || in_here_document(command);
    (is_unfinished && !has_prompt).then_some(line)
}

/// Returns whether `command` ends inside a here-document, such as `cat > stack.yml <<EOF` with no `EOF` line yet.
fn in_here_document(command: &str) -> bool {
    let mut lines = command.lines();
    let Some((_, after)) = lines.next().and_then(|first| first.split_once("<<")) else { return false };
    let delimiter: String = after
        .trim_start_matches(['-', ' ', '\'', '"', '\\'])
        .chars()
        .take_while(|c| c.is_ascii_alphanumeric() || *c == '_')
        .collect();
    !delimiter.is_empty() && !lines.any(|line| line.trim_start_matches('\t') == delimiter)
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
    fn commands_are_extracted_from_a_pasted_terminal() {
        let terminal = "Last login: today\nmanager1$ docker ps\nID  NAME\nmanager1$ \nmanager2$ docker service create \\\n> --name a b\nabc";
        let commands = [on("manager1", "docker ps"), on("manager2", "docker service create \\\n--name a b")];
        assert_eq!(read(terminal), commands);
    }

    #[test]
    fn lines_without_a_prompt_run_on_the_default_node() {
        assert_eq!(read("docker ps\n\n  docker info"), [on("worker1", "docker ps"), on("worker1", "docker info")]);
        assert_eq!(read("$ docker ps\nID  NAME"), [on("worker1", "docker ps")]);
        assert_eq!(read(""), []);
    }

    #[test]
    fn here_documents_and_backslashes_continue_without_a_marker() {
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
