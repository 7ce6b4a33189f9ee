//! Classifies one line of a sheet: finds the prompt that it starts with or, if there is no prompt, decides whether it
//! looks like a command.

use lab::LAB_NODE;

use crate::shell::{self, Call};

/// The words that can follow `docker`.
const DOCKER_COMMANDS: &[&str] = &[
    "attach",
    "build",
    "commit",
    "compose",
    "config",
    "container",
    "context",
    "cp",
    "create",
    "events",
    "exec",
    "image",
    "images",
    "info",
    "inspect",
    "kill",
    "load",
    "login",
    "logout",
    "logs",
    "network",
    "node",
    "pause",
    "ps",
    "pull",
    "push",
    "rename",
    "restart",
    "rm",
    "rmi",
    "run",
    "save",
    "secret",
    "service",
    "stack",
    "start",
    "stop",
    "swarm",
    "system",
    "tag",
    "unpause",
    "update",
    "volume",
    "wait",
];
/// Words other than `docker` that often start a command but rarely start a line of output.
const PROGRAMS: &[&str] = &[
    "bash", "cat", "cd", "chmod", "cp", "curl", "echo", "export", "mkdir", "mv", "openssl", "printf", "rm", "sed",
    "sh", "sleep", "source", "sudo", "tar", "tee", "touch", "unset",
];
/// Programs that can print any text, including lines that look like commands. A script is also assumed to print any
/// text.
const PRINTERS: &[&str] = &[
    "awk", "base64", "bash", "cat", "curl", "cut", "diff", "echo", "env", "export", "grep", "head", "history", "jq",
    "less", "man", "more", "printenv", "printf", "sed", "set", "sh", "sort", "swarmlab", "tail", "tee", "tr", "wget",
];

/// A prompt, and the command after it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Prompt<'a> {
    /// The lowercased host name, or `None` for a bare `$`.
    pub(super) host: Option<String>,
    pub(super) command: &'a str,
}

/// Parses the prompts that the sheet format defines: `manager1$ ` and `$ `.
pub(super) fn standard(line: &str) -> Option<Prompt<'_>> {
    let (host, rest) = line.split_once('$')?;
    let named = host.starts_with(|c: char| c.is_ascii_lowercase())
        && host.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
    let prompt = rest.starts_with(' ') && (named || host.is_empty()) || rest.is_empty() && named;
    prompt.then(|| Prompt { host: named.then(|| host.to_owned()), command: rest.trim() })
}

/// Parses a standard prompt or a common variation, such as `root@manager1:~#`, `[root@manager1 ~]#` or `Manager1>`.
pub(super) fn any<'a>(line: &'a str, nodes: &[String]) -> Option<Prompt<'a>> {
    if let Some(prompt) = standard(line) {
        return Some(prompt);
    }

    let line = line.trim();
    let is_node = |name: &str| name == LAB_NODE || nodes.iter().any(|node| node == name);
    let Some((before, command)) = line.split_once(['$', '#', '%', '>', '❯']) else {
        // Without a prompt character, only `manager1: docker ps` is a prompt.
        let (host, command) = line.split_once(':')?;
        let host = host.to_lowercase();
        return (is_node(&host) && is_command(command)).then(|| Prompt { host: Some(host), command: command.trim() });
    };

    let before = before.trim_end();
    let command = command.trim();
    if before.is_empty() {
        // A leading `#` could be the root user's prompt, but a line such as `# docker ...` is more often a comment.
        let is_comment = line.starts_with('#');
        let is_prompt = (!is_comment && is_command(command)) || line == "$";
        return is_prompt.then_some(Prompt { host: None, command });
    }

    let host = host_in(before, is_node)?;
    Some(Prompt { host: Some(host), command })
}

/// Returns the lowercase host if `text` has the form `[user@host:directory]`. Everything but the host is optional.
fn host_in(text: &str, is_node: impl Fn(&str) -> bool) -> Option<String> {
    let is_name = |name: &str| !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || "-_.".contains(c));

    let inner = text.trim_start_matches(['[', '(']).trim_end_matches([']', ')']);
    let after_user = inner.split_once('@').filter(|(user, _)| is_name(user)).map(|(_, rest)| rest);
    let place = after_user.unwrap_or(inner);
    let (host, directory) = place.split_once([':', ' ']).unwrap_or((place, ""));
    let host = host.to_lowercase();
    let directory = directory.trim();

    // A host that isn't a node is only recognized after `user@`.
    let is_host = is_name(&host) && (is_node(&host) || after_user.is_some());
    let is_path = directory.is_empty() || directory.starts_with(['~', '/']) || text.starts_with('[');
    (is_host && is_path && !directory.contains(' ')).then_some(host)
}

/// Returns whether a line without a prompt looks like a command rather than output.
pub(super) fn is_command(line: &str) -> bool {
    let words: Vec<&str> = line.split_whitespace().collect();
    match words.as_slice() {
        // A wide gap after the first word means that the line is a row of a table or help page, not a command.
        [first, _, ..] if line.trim_start()[first.len()..].starts_with("   ") => runs_docker(line),
        ["swarmlab", "fault" | "backup" | "shell", ..] | ["for", _, "in", ..] => true,
        ["while" | "until" | "if", second, ..] => ["[", "[[", "!", "true", "docker", "test"].contains(second),
        [first, ..] if PROGRAMS.contains(first) || shell::is_assignment(first) => true,
        [first, ..] if first.starts_with("./") && first.ends_with(".sh") => true,
        _ => calls_docker(line),
    }
}

/// Returns whether any call of a line, such as the last one of a pipeline, is a `docker` command.
pub(super) fn calls_docker(line: &str) -> bool {
    let is_docker = |call: &Call| !call.nested && runs_docker(&call.argv().join(" "));
    runs_docker(line) || line.contains("docker") && shell::calls(line).iter().any(is_docker)
}

/// Returns whether a line starts with a `docker` command. A misspelled command also counts, so that it runs and the
/// student sees the shell's error.
pub(super) fn runs_docker(line: &str) -> bool {
    let mut words = line.split_whitespace().skip_while(|word| *word == "sudo");
    let (Some(first), Some(second)) = (words.next(), words.next()) else { return false };
    let near = |word: &str, known: &[&str]| !lab::nearest(word, known.iter().copied()).is_empty();
    match first {
        "docker" => second.starts_with('-') || near(second, DOCKER_COMMANDS),
        _ => {
            let letters = first.len() > 4 && first.bytes().all(|b| b.is_ascii_alphabetic());
            letters && DOCKER_COMMANDS.contains(&second) && near(&first.to_lowercase(), &["docker"])
        }
    }
}

/// Returns whether a `docker` command follows an unrecognised prompt, as in `PS C:\> docker ...` or `1. docker ...`.
pub(super) fn hides_command(line: &str) -> bool {
    line.find("docker ").and_then(|at| line.split_at_checked(at)).is_some_and(|(before, command)| {
        // Docker's own messages quote commands, as in `Run 'docker ...'` and `Usage: docker ...`. Don't take such a
        // line for a command.
        let message =
            before.trim_end().ends_with(':') || before.ends_with(['\'', '"', '`']) && before.trim().contains(' ');
        before.split_whitespace().count() <= 3 && !message && runs_docker(command)
    })
}

/// Returns whether the output of a command can contain lines that look like commands.
pub(super) fn may_print_commands(command: &str) -> bool {
    let to_lab = command.starts_with("swarmlab fault") || command.starts_with("swarmlab backup");
    !to_lab && shell::calls(command).iter().any(|call| !call.piped && call.outputs.is_empty() && prints_any_text(call))
}

fn prints_any_text(call: &Call) -> bool {
    let argv = call.argv();
    let has = |words: &[&str]| argv.iter().any(|word| words.contains(word));
    match call.program() {
        "docker" => {
            let attached = has(&["run", "exec"]) && !has(&["-d", "--detach"]);
            attached || has(&["logs", "--help", "help", "--format", "--pretty"])
        }
        "sed" => !argv.iter().any(|word| word.starts_with("-i")),
        "export" => argv.len() == 1,
        program => PRINTERS.contains(&program) || argv.first().is_some_and(|path| path.contains('/')),
    }
}
