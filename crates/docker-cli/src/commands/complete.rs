//! `docker __complete WORDS...`: shell completion for the last word.
//!
//! The output format is Docker's, so Docker's completion scripts work unchanged: one candidate per line, optionally
//! followed by a tab and a description, then a final line that starts with a colon. Commands and flags come from the
//! command tree. Object names come from the engine and are omitted if it is unreachable.

use serde_json::Value;

use crate::command::Command;
use crate::context::Context;
use crate::error::Result;

/// The directive that tells the shell not to complete file names.
const NO_FILE_COMPLETION: &str = ":4";

/// The completion candidates for a word.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// A fixed list of words, each with a description.
    Words(Vec<(String, String)>),
    /// The names of the engine's objects of this kind, such as services.
    Object(&'static str),
}

/// Returns the candidates for the last of `words`.
pub fn next(root: &Command, words: &[String]) -> Next {
    let (partial, before) = match words.split_last() {
        Some((last, before)) => (last.as_str(), before),
        None => ("", words),
    };

    // Follow the finished words down the command tree. `group` is the top-level command.
    let mut command = root;
    let mut group = "";
    for word in before {
        let Some(found) = command.find(word) else { continue };
        if command.name == root.name {
            group = found.name;
        }
        command = found;
    }

    if partial.starts_with('-') {
        let flags = (command.flags)().into_iter().filter(|flag| !flag.help.is_empty());
        return Next::Words(flags.map(|flag| (format!("--{}", flag.name), flag.help.to_owned())).collect());
    }
    if command.is_group() {
        let commands = command.commands.iter().filter(|command| !command.section.is_empty());
        return Next::Words(commands.map(|c| (c.name.to_owned(), c.about.to_owned())).collect());
    }
    argument_candidates(group, command.name)
}

/// Returns the candidates for a positional argument of `docker GROUP COMMAND`.
fn argument_candidates(group: &str, command: &str) -> Next {
    match (group, command) {
        ("service", "create") => Next::Object("image"),
        // These commands don't refer to an existing object, so there are no names to suggest.
        (_, "create" | "init" | "join") if group != "container" => Next::Words(Vec::new()),
        ("service" | "node" | "network" | "volume" | "secret" | "config", "ls" | "prune") => Next::Words(Vec::new()),

        ("service", _) => Next::Object("service"),
        ("node", _) => Next::Object("node"),
        ("network", _) => Next::Object("network"),
        ("volume", _) => Next::Object("volume"),
        ("secret", _) => Next::Object("secret"),
        ("config", _) => Next::Object("config"),
        ("swarm", "join-token") => {
            Next::Words(["worker", "manager"].map(|role| (role.to_owned(), String::new())).into())
        }

        ("image", _) | (_, "run" | "create" | "rmi" | "tag" | "history") => Next::Object("image"),
        (
            _,
            "attach" | "cp" | "exec" | "inspect" | "kill" | "logs" | "pause" | "port" | "rename" | "restart" | "rm"
            | "start" | "stats" | "stop" | "top" | "unpause" | "update" | "wait",
        ) => Next::Object("container"),
        _ => Next::Words(Vec::new()),
    }
}

/// Returns the hidden `__complete` command.
pub(super) fn command() -> Command {
    Command::hidden("__complete", run)
}

/// Prints the candidates.
async fn run(context: &Context, typed: Vec<String>) -> Result {
    let words = match next(&crate::commands::root(), &typed) {
        Next::Words(words) => words,
        Next::Object(kind) => names(context, kind).await.into_iter().map(|name| (name, String::new())).collect(),
    };

    let partial = typed.last().map_or("", String::as_str);
    for (word, about) in words.iter().filter(|(word, _)| word.starts_with(partial)) {
        context.print(&if about.is_empty() { format!("{word}\n") } else { format!("{word}\t{about}\n") });
    }
    context.print(&format!("{NO_FILE_COMPLETION}\n"));
    Ok(())
}

async fn names(context: &Context, kind: &str) -> Vec<String> {
    let (path, at) = match kind {
        "service" => ("/services", "/Spec/Name"),
        "node" => ("/nodes", "/Description/Hostname"),
        "network" => ("/networks", "/Name"),
        "volume" => ("/volumes", "/Name"),
        "secret" => ("/secrets", "/Spec/Name"),
        "config" => ("/configs", "/Spec/Name"),
        "image" => ("/images/json", "/RepoTags/0"),
        _ => ("/containers/json?all=1", "/Names/0"),
    };

    let answer = context.client.get(path).await.unwrap_or_default();
    let list = answer.get("Volumes").unwrap_or(&answer);
    let name = |object: &Value| Some(object.pointer(at)?.as_str()?.trim_start_matches('/').to_owned());
    let mut names: Vec<String> = list.as_array().into_iter().flatten().filter_map(name).collect();
    names.sort();
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        match next(&crate::commands::root(), &line.split(' ').map(str::to_owned).collect::<Vec<_>>()) {
            Next::Words(words) => words.into_iter().map(|(word, _)| word).collect(),
            Next::Object(kind) => vec![format!("<{kind}>")],
        }
    }

    #[test]
    fn completions_follow_the_command_tree() {
        assert!(words("ser").contains(&"service".to_owned()));
        assert!(words("service ").contains(&"rollback".to_owned()));
        assert!(words("service update --repl").contains(&"--replicas".to_owned()));
        assert_eq!(words("service ps w"), ["<service>"]);
        assert_eq!(words("node update --availability drain w"), ["<node>"]);
        assert_eq!(words("exec "), ["<container>"]);
        assert_eq!(words("swarm join-token "), ["worker", "manager"]);
        assert_eq!(words("service create "), ["<image>"]);
        assert_eq!(words("network create "), [] as [&str; 0]);
    }
}
