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

/// Returns the part of `command` that would modify state, or `None` if no such part is recognised.
pub(crate) fn find_write(command: &str) -> Option<String> {
    for part in command.split(['|', ';', '&', '\n', '(', ')', '`']) {
        let words: Vec<&str> = part.split_whitespace().collect();
        let words: Vec<&str> =
            words.into_iter().skip_while(|w| ["sudo", "!", "if", "then", "while", "$"].contains(w)).collect();
        if words.first().is_some_and(|w| w.trim_start_matches('$') == "docker") {
            let verbs: Vec<&str> = words.iter().skip(1).filter(|w| !w.starts_with('-')).copied().take(2).collect();
            let pair = verbs.join(" ");
            let first = verbs.first().copied().unwrap_or_default();
            let execs_reading = first == "exec" || pair == "container exec";
            let reads =
                execs_reading || READ_ONLY_COMMANDS.contains(&pair.as_str()) || READ_ONLY_COMMANDS.contains(&first);
            let rotates = words.iter().any(|word| word.starts_with("--rotate"));
            if !verbs.is_empty() && (!reads || rotates) {
                return Some(format!("`docker {pair}`"));
            }
        }
        if words.starts_with(&["swarmlab", "probe"]) {
            continue;
        }
        let writes = ["rm", "mv", "kill", "pkill", "tee", "touch", "mkdir", "reboot", "swarmlab"];
        if let Some(word) = words.first().filter(|w| writes.contains(w)) {
            return Some(format!("`{word}`"));
        }
    }
    let redirects = command.replace("2>&1", "").replace(">/dev/null", "").replace("> /dev/null", "");
    let mut quote = None;
    for c in redirects.chars() {
        match (c, quote) {
            ('\'' | '"', None) => quote = Some(c),
            (c, Some(q)) if c == q => quote = None,
            ('>', None) => return Some("`>`".to_owned()),
            _ => {}
        }
    }
    None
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
