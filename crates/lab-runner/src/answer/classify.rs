//! Classifies a student's command lines, to decide how the grader should run them: whether a line edits files, is
//! read-only, never exits, or depends on its shell or on timing.

use classroom::sheet::input::Input;
use classroom::shell::{self, Call};

const EDITORS: &[&str] = &[
    "vi",
    "vim",
    "view",
    "vimdiff",
    "nvim",
    "ex",
    "nano",
    "pico",
    "emacs",
    "emacsclient",
    "ed",
    "joe",
    "jed",
    "mg",
    "ne",
    "mc",
    "mcedit",
    "micro",
    "hx",
    "kak",
    "edit",
    "editor",
    "sensible-editor",
    "sudoedit",
    "$EDITOR",
    "${EDITOR}",
    "$VISUAL",
];
/// Programs that change nothing and print nothing that a later command needs.
const VIEWERS: &[&str] = &[
    "swarmlab",
    "clear",
    "reset",
    "exit",
    "logout",
    "history",
    "watch",
    "top",
    "htop",
    "less",
    "more",
    "man",
    "ls",
    "pwd",
    "jobs",
    "bg",
    "journalctl",
    "df",
    "du",
];
const READERS: &[&str] = &[
    "cat", "cd", "cut", "echo", "grep", "head", "hostname", "jq", "less", "more", "netview", "ping", "sort", "tail",
    "wc",
];
const DOCKER_READS: &[&str] =
    &["ls", "list", "ps", "inspect", "logs", "info", "version", "images", "services", "events"];

/// Returns whether `program` is an editor, such as `vim` or Debian's `vim.basic`.
pub fn is_editor(program: &str) -> bool {
    EDITORS.contains(&program.split('.').next().unwrap_or_default())
}

/// Returns whether `call` runs a program that writes files from keyboard input, such as an editor. The grader restores
/// those files instead of running the program.
pub fn edits(call: &Call) -> bool {
    match call.program() {
        "cat" => !call.has_input && !call.outputs.is_empty() && call.argv().iter().skip(1).all(|word| *word == "-"),
        "tee" => !call.has_input,
        // `fg` usually resumes a suspended editor.
        "fg" => true,
        program => is_editor(program),
    }
}

/// Returns whether a command line only displays something. Such lines are left out of answers, because running them
/// during grading would waste time.
pub fn only_displays(line: &str) -> bool {
    !line.contains("$(") && shell::calls(line).iter().all(displays)
}

fn displays(call: &Call) -> bool {
    match call.argv().as_slice() {
        _ if !call.outputs.is_empty() => false,
        ["bash" | "sh"] => !call.has_input,
        ["docker", "service" | "container", "logs", ..]
        | ["docker", "logs" | "events" | "stats" | "top" | "info", ..] => true,
        ["systemctl", "status", ..] => true,
        argv => VIEWERS.contains(&call.program()) || argv.last() == Some(&"--help"),
    }
}

/// Returns whether a line is known not to modify the cluster or its files.
pub fn only_reads(line: &str) -> bool {
    (only_displays(line) && !line.starts_with("swarmlab")) || shell::calls(line).iter().all(reads)
}

/// Returns whether a line may have modified the cluster or its files, given what was typed into it.
pub fn may_change(line: &str, input: &[Input]) -> bool {
    let starts_shell = || shell::calls(line).iter().any(|call| ["bash", "sh"].contains(&call.program()));
    !only_reads(line) || (!input.is_empty() && starts_shell())
}

fn reads(call: &Call) -> bool {
    match call.argv().as_slice() {
        _ if !call.outputs.is_empty() => false,
        ["docker", "exec" | "run" | "rm" | "stop" | "kill" | "start" | "restart", ..] => false,
        ["journalctl" | "df" | "du", ..] | ["systemctl", "status" | "is-active" | "is-enabled", ..] => true,
        ["curl", args @ ..] => !args.iter().any(|arg| is_sending_option(arg)),
        ["docker", "swarm", "unlock-key" | "join-token", options @ ..] => {
            !options.iter().any(|one| one.starts_with("--rotate"))
        }
        ["docker", verbs @ ..] => verbs.iter().take(2).any(|verb| DOCKER_READS.contains(verb)),
        _ => READERS.contains(&call.program()),
    }
}

/// Returns whether an argument of `curl` sends data or chooses the method, as `-d` and `-sX` do.
fn is_sending_option(arg: &str) -> bool {
    match arg.strip_prefix("--") {
        Some(name) => ["data", "form", "json", "request", "upload-file"].iter().any(|start| name.starts_with(start)),
        None => arg.strip_prefix('-').is_some_and(|letters| {
            letters.trim_start_matches(['s', 'S', 'f', 'i', 'k', 'L', 'v']).starts_with(['d', 'F', 'T', 'X'])
        }),
    }
}

/// Returns the position of the first line that uses a part of Docker's output which it picks by position, or a random one. Docker
/// orders logs by arrival, and many lists by random IDs.
pub(crate) fn first_by_chance<'l>(mut lines: impl Iterator<Item = &'l str>) -> Option<usize> {
    // The files that hold such output count as sources too.
    let mut sources = Vec::from(["docker ", "shuf", "$RANDOM"].map(str::to_owned));
    lines.position(|line| {
        let has_source = |text: &str| sources.iter().any(|source| text.contains(source));
        let mut pipelines = line.split("$(").flat_map(|part| part.split("&&")).flat_map(|part| part.split([';', '`']));
        let picks = pipelines.any(|pipeline| has_source(pipeline) && picks_by_position(pipeline));

        let outputs =
            if has_source(line) { shell::calls(line) } else { Vec::new() }.into_iter().flat_map(|call| call.outputs);
        let names = outputs.filter_map(|path| Some(path.rsplit('/').next()?.to_owned()));
        sources.extend(names.filter(|name| !["", "null"].contains(&name.as_str())));
        picks && !only_reads(line)
    })
}

fn picks_by_position(line: &str) -> bool {
    let calls = shell::calls(line);
    let parts = calls
        .iter()
        .flat_map(|call| &call.words)
        .flat_map(|word| word.split(|c: char| c.is_whitespace() || "|;()`'\"".contains(c)));
    let words = Vec::from_iter(parts.filter(|word| !word.is_empty()));

    let is_line_number =
        |word: &&str| word.strip_suffix(['p', 'q']).is_some_and(|at| at == "$" || at.parse::<u32>().is_ok());
    let picks = |at: usize| {
        let mut options = words[at + 1..].iter().take(2);
        match words[at] {
            "head" | "tail" => {
                !options.any(|word| word.starts_with("-c") || word.starts_with("-f") || word.contains('+'))
            }
            "sed" => options.any(is_line_number),
            "grep" => options.any(|word| word.starts_with("-m") || word.starts_with("--max-count")),
            "shuf" | "--tail" | "--last" | "--latest" => true,
            word => {
                word.contains("$RANDOM") || word.starts_with("NR==") || (word == "NR" && options.next() == Some(&"=="))
            }
        }
    };
    (0..words.len()).any(picks)
}

/// Returns whether a line runs until it is interrupted. Such programs often exit with 0 on Ctrl-C.
pub fn never_ends(line: &str) -> bool {
    shell::calls(line).iter().any(is_endless)
}

fn is_endless(call: &Call) -> bool {
    let argv = call.argv();
    let has = |words: &[&str]| argv.iter().any(|word| words.contains(word));

    let watches = ["watch", "top"].contains(&call.program());
    let streams = matches!(argv.as_slice(), ["docker", "events" | "stats", ..]) && !has(&["--until", "--no-stream"]);
    let follows = has(&["logs", "tail", "journalctl"]) && has(&["-f", "--follow", "-fu"]);
    let pings = has(&["ping"]) && !argv.iter().any(|word| word.starts_with("-c") || word.starts_with("-w"));
    let detached = has(&["-d", "--detach", "create", "update"]);
    watches || streams || ((follows || pings) && !detached)
}

/// Returns whether a line is one pipeline that [never ends](never_ends), so that stopping it early cuts nothing else short.
pub(crate) fn only_follows(line: &str) -> bool {
    never_ends(line) && shell::calls(line).iter().rev().skip(1).all(|call| call.piped)
}

/// Returns whether a line may change its shell's directory, variables, functions or aliases.
pub fn changes_shell(line: &str) -> bool {
    const BUILTINS: &[&str] = &[
        "", "cd", "pushd", "popd", "export", "unset", "source", ".", "alias", "declare", "typeset", "read", "mapfile",
        "eval", "for", "function", "let",
    ];
    line.contains("()") || shell::calls(line).iter().any(|call| BUILTINS.contains(&call.program()))
}

/// Returns whether a line that failed can be run again without repeating what its first parts did.
pub(crate) fn can_be_repeated(line: &str) -> bool {
    let calls = shell::calls(line);
    let mut before_last = calls.iter().rev().skip(1);
    before_last
        .all(|call| call.piped || call.program().is_empty() || line.get(call.range.clone()).is_some_and(only_reads))
}

/// Returns whether a line is one request that Docker either carries out or refuses, so that its failure changed nothing.
pub(crate) fn is_all_or_nothing(line: &str) -> bool {
    let calls = shell::calls(line);
    let [call] = calls.as_slice() else { return false };
    let operands = call.argv().iter().filter(|word| !word.starts_with('-')).count();
    match call.argv().as_slice() {
        _ if line.contains(['$', '`']) || !call.outputs.is_empty() => false,
        ["docker", "swarm", "leave" | "update", ..] | ["docker", "node", "update", ..] => true,
        ["docker", "rm" | "rmi" | "stop" | "kill", ..] => operands == 3,
        ["docker", "stack", ..] => false,
        ["docker", _, "rm" | "remove" | "stop" | "kill" | "promote" | "demote", ..] => operands == 4,
        _ => false,
    }
}

/// Returns `true` if a line makes sense only for running containers, and `false` if only for stopped ones or nodes that are down.
pub(crate) fn needs_operands_up(line: &str) -> Option<bool> {
    let calls = shell::calls(line);
    let [call] = calls.as_slice() else { return None };
    let mut argv = call.argv();
    argv.retain(|word| *word != "container");
    match argv.as_slice() {
        ["docker", "stop" | "kill" | "exec" | "pause", ..] => Some(true),
        _ if argv.iter().any(|word| word.starts_with('-')) => None,
        ["docker", "rm" | "start", ..] | ["docker", "node", "rm" | "remove", ..] => Some(false),
        _ => None,
    }
}

/// Returns whether a line reads from standard input, such as `docker secret create NAME -`.
pub fn reads_input(line: &str) -> bool {
    shell::calls(line).iter().any(|call| match call.argv().as_slice() {
        _ if call.has_input => false,
        ["bash" | "sh"] | ["docker", "swarm", "unlock"] | ["docker", _, "prune", ..] => true,
        ["docker", rest @ ..] => {
            rest.iter().any(|word| ["-", "-i", "--interactive", "--password-stdin"].contains(word))
        }
        _ => false,
    })
}

/// Returns whether a line waits for someone to type, for a sheet that has no record of that.
pub fn needs_keyboard(line: &str) -> bool {
    shell::calls(line).iter().any(|call| match call.argv().as_slice() {
        _ if call.has_input => false,
        ["read", ..] | ["docker", "attach", ..] => true,
        ["docker", _, "prune", rest @ ..] => !rest.iter().any(|word| ["-f", "-af", "-fa", "--force"].contains(word)),
        ["docker", "login", rest @ ..] => {
            !rest.iter().any(|word| word.starts_with("-p") || word.starts_with("--password"))
        }
        ["docker", rest @ .., "sh" | "bash" | "/bin/sh" | "/bin/bash"] => {
            rest.iter().any(|word| ["-it", "-ti", "-i", "--interactive"].contains(word))
        }
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_classifies(class: fn(&str) -> bool, yes: &[&str], no: &[&str]) {
        assert_eq!(yes.iter().filter(|line| !class(line)).collect::<Vec<_>>(), Vec::<&&str>::new(), "missed");
        assert_eq!(no.iter().filter(|line| class(line)).collect::<Vec<_>>(), Vec::<&&str>::new(), "mistaken");
    }

    #[test]
    fn lines_are_classified_by_the_programs_that_they_run() {
        // Each call has a predicate, the lines that it must accept, and the lines that it must reject.
        assert_classifies(
            |line| shell::calls(line).iter().any(edits),
            &["vi a", "cd x && /usr/bin/vim.basic a", "cat > a", "cat >>a", "tee a", "$EDITOR a"],
            &["cat a > b", "cat > a <<E\nx\nE", "echo vi | tee a", "docker run vi"],
        );
        assert_classifies(
            only_displays,
            &["ls -l", "docker service logs -f a", "swarmlab check", "bash"],
            &["ls > a", "ls; cd x"],
        );
        assert_classifies(
            only_reads,
            &["docker node ls | grep a", "cat a", "curl -sf -o/dev/null shop", "docker swarm unlock-key -q"],
            &[
                "docker swarm join-token --rotate worker",
                "curl -sd tea=assam shop",
                "curl --json {} shop",
                "docker service rm a",
                "swarmlab fault heal",
                "echo > a",
            ],
        );
        assert_classifies(
            picks_by_position,
            &[
                "a | head -1 > b",
                "a | tail -n 1 >b",
                "docker rm $(docker ps -q | sed -n 2p)",
                "a | awk 'NR == 1'",
                "grep -m1 a b",
            ],
            &[
                "head -c 9 /dev/urandom > a",
                "a | tail -n +2",
                "sed -i s/a/p/ b",
                "cat > a <<E\nhead -1\nE",
                "docker run a tail -f b",
            ],
        );
        assert_classifies(
            never_ends,
            &["ping a", "docker exec c ping a", "docker logs -f a | grep b"],
            &["ping -c 1 a", "docker rm -f a", "docker service create a ping b"],
        );
        assert_classifies(
            only_follows,
            &["ping a", "docker events | grep b"],
            &["docker service scale a=9 && docker service logs -f a"],
        );
        assert_classifies(
            changes_shell,
            &["cd x", "A=1", "a; export A=1", "f() { a; }"],
            &["A=1 docker ps", "echo cd"],
        );
        assert_classifies(
            can_be_repeated,
            &["docker node rm a", "cd /tmp && echo a | docker secret create a -"],
            &["echo a >> b; docker node rm a"],
        );
        assert_classifies(
            is_all_or_nothing,
            &["docker node rm -f a", "docker stop a", "docker swarm leave"],
            &["docker rm a b", "docker rm $A", "docker service update a", "docker rm a; touch b"],
        );
        assert_classifies(
            reads_input,
            &["docker secret create a -", "bash"],
            &["echo a | docker secret create a -", "docker ps"],
        );
        assert_classifies(
            needs_keyboard,
            &["docker exec -it a sh", "docker login r"],
            &["docker exec -it a ls", "docker login -p x r"],
        );
    }

    #[test]
    fn only_a_pick_from_dockers_output_depends_on_chance() {
        let first = |answer: &str| first_by_chance(answer.lines());
        assert_eq!(first("docker ps | head -1\ndocker service logs a | tail -1 > b"), Some(1));
        assert_eq!(first("docker service logs a > /tmp/all\ncd /tmp\nhead -1 all > b"), Some(2));
        assert_eq!(first("docker ps > /dev/null\ndocker rm $(tail -n 1 own.log) > /dev/null"), None);
    }
}
