//! Detects check commands that modify state. Checks must be read-only, or watching a lab would change it.

/// The read-only `docker` subcommands.
const READ_ONLY_COMMANDS: &[&str] = &[
    "config inspect",
    "config ls",
    "container diff",
    "container inspect",
    "container logs",
    "container ls",
    "container port",
    "container ps",
    "container stats",
    "container top",
    "context inspect",
    "context ls",
    "diff",
    "events",
    "history",
    "image history",
    "image inspect",
    "image ls",
    "images",
    "info",
    "inspect",
    "logs",
    "network inspect",
    "network ls",
    "node inspect",
    "node ls",
    "node ps",
    "port",
    "ps",
    "secret inspect",
    "secret ls",
    "service inspect",
    "service logs",
    "service ls",
    "service ps",
    "stack config",
    "stack ls",
    "stack ps",
    "stack services",
    "stats",
    "swarm ca",
    "swarm join-token",
    "system df",
    "system events",
    "system info",
    "top",
    "version",
    "volume inspect",
    "volume ls",
];

/// Programs that modify state.
const WRITERS: &[&str] = &["rm", "mv", "kill", "pkill", "tee", "touch", "mkdir", "reboot", "swarmlab"];
/// Words that may come before a program's name.
const PREFIXES: &[&str] = &["sudo", "!", "if", "then", "while", "$"];

/// Returns the part of `command` that would modify state, or `None` if no such part is recognised.
pub(crate) fn find_write(command: &str) -> Option<String> {
    let mut calls = command.split(['|', ';', '&', '\n', '(', ')', '`']);
    if let Some(write) = calls.find_map(write_in_call) {
        return Some(write);
    }
    redirects_to_file(command).then(|| "`>`".to_owned())
}

fn write_in_call(call: &str) -> Option<String> {
    let words: Vec<&str> = call.split_whitespace().skip_while(|word| PREFIXES.contains(word)).collect();
    match words.as_slice() {
        [program, arguments @ ..] if program.trim_start_matches('$') == "docker" => write_in_docker_call(arguments),
        ["swarmlab", "probe", ..] => None,
        [program, ..] if WRITERS.contains(program) => Some(format!("`{program}`")),
        _ => None,
    }
}

fn write_in_docker_call(arguments: &[&str]) -> Option<String> {
    let verbs: Vec<&str> = arguments.iter().filter(|word| !word.starts_with('-')).copied().take(2).collect();
    let first = *verbs.first()?;
    let pair = verbs.join(" ");

    let is_exec = first == "exec" || pair == "container exec";
    let reads = is_exec || READ_ONLY_COMMANDS.contains(&pair.as_str()) || READ_ONLY_COMMANDS.contains(&first);
    let rotates = arguments.iter().any(|word| word.starts_with("--rotate"));
    (!reads || rotates).then(|| format!("`docker {pair}`"))
}

/// Returns whether `command` has an unquoted `>`, other than one that merges or discards output.
fn redirects_to_file(command: &str) -> bool {
    let redirects = command.replace("2>&1", "").replace(">/dev/null", "").replace("> /dev/null", "");
    let mut quote = None;
    for c in redirects.chars() {
        match (c, quote) {
            ('\'' | '"', None) => quote = Some(c),
            (c, Some(q)) if c == q => quote = None,
            ('>', None) => return true,
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reading_commands_pass_and_changing_ones_are_named() {
        for good in [
            "docker node ls -q | wc -l",
            "docker service ps web --filter 'desired-state=running' 2>/dev/null",
            "docker --version",
            "docker inspect -f '{{.State.Pid}}' $(docker ps -q)",
            "cat /etc/hosts",
            "docker swarm join-token -q worker",
            "docker exec $(docker ps -q) cat /etc/hostname",
            "docker node inspect self --format '{{ if gt 1 0 }}a{{ end }}'",
        ] {
            assert_eq!(find_write(good), None, "{good}");
        }

        for bad in [
            "docker service scale web=3",
            "docker node ls; docker service rm web",
            "echo $(docker swarm leave)",
            "echo a > /tmp/b",
            "rm -rf /tmp/x",
            "docker swarm join-token --rotate worker",
            "docker swarm ca --rotate",
        ] {
            assert!(find_write(bad).is_some(), "{bad}");
        }
    }
}
