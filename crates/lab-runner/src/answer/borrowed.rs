//! Finds the programs that a command line takes from the machine, although not every machine has them.
//!
//! A node has swarmlab's own programs and the machine's. Of the latter, only the shell and the base utilities are the same
//! everywhere. The book may use no others, and a student whose answer does is warned. Only the line's text is read, so
//! programs that a script file or a variable names aren't found.

use std::collections::BTreeSet;
use std::path::Path;

use classroom::shell;
use lab_cluster::built_in::{applet_supports, is_tool};

use super::classify::is_editor;

/// The shell's keywords and built-in commands.
const SHELL: &str = ": . [ [[ ]] { } ! alias bg break case cd command continue declare do done echo elif else esac eval exec exit \
    export false fg fi for function getopts hash history if jobs kill let local mapfile popd printf pushd pwd read readonly \
    return set shift source test then time trap true type ulimit umask unalias unset until wait while";
/// The programs that every Linux machine has: the shells, coreutils, and the classic tools for text and archives.
const BASE: &str = "awk base64 basename bash cat chgrp chmod chown cksum cmp comm cp cut date dd df diff dirname du egrep env \
    expand expr fgrep find fold grep gunzip gzip head hostname id install join ln ls md5sum mkdir mkfifo mktemp mv nice nl nohup \
    nproc od paste printenv readlink realpath rm rmdir sed seq sh sha1sum sha256sum sha512sum shuf sleep sort split stat stty \
    sync tac tail tar tee timeout touch tr truncate tty uname uniq wc whoami xargs yes zcat";
/// The programs that run the command in their arguments.
const WRAPPERS: [&str; 8] = ["env", "exec", "nice", "nohup", "sudo", "time", "timeout", "xargs"];
/// The directories in which a node finds the machine's programs.
const DIRECTORIES: [&str; 6] = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];
const COMPOSE: &str = "docker compose";
/// How deeply commands within commands are followed.
const MAX_DEPTH: usize = 4;

/// Returns the names of the programs in `line` that aren't the same on every machine. They include an applet such as `curl`
/// if it lacks one of the options, and names that are no program at all, such as typos.
pub fn programs(line: &str) -> BTreeSet<String> {
    let mut finder = Finder::default();
    finder.line(line, Place::Node, 0);
    finder.found
}

/// Returns whether this machine has one of the names that [`programs`] returns.
pub fn is_installed(program: &str) -> bool {
    program == COMPOSE || DIRECTORIES.iter().any(|directory| Path::new(directory).join(program).is_file())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Node,
    /// An image may bring any program, so only applets count there.
    Container,
}

#[derive(Default)]
struct Finder {
    found: BTreeSet<String>,
}

impl Finder {
    fn line(&mut self, line: &str, place: Place, depth: usize) {
        if depth > MAX_DEPTH {
            return;
        }

        for call in shell::calls(line) {
            let words: Vec<&str> = call.words.iter().map(String::as_str).collect();
            self.command(&words, place, depth);

            // A container's script has its own substitutions, which the node doesn't run.
            let before_script = words.iter().take_while(|word| **word != "-c");
            for inner in before_script.flat_map(|word| substitutions(word)) {
                self.line(inner, place, depth + 1);
            }
        }
    }

    fn command(&mut self, words: &[&str], place: Place, depth: usize) {
        let is_prelude = |word: &&str| {
            WRAPPERS.contains(word)
                || shell::is_assignment(word)
                || word.starts_with(|c: char| c == '-' || c.is_ascii_digit())
        };
        let start = words.iter().take_while(|word| is_prelude(word)).count();

        match &words[start..] {
            [] => {}
            ["sh" | "bash", "-c", script, ..] => self.line(script, place, depth + 1),
            ["docker", "compose", ..] | ["docker-compose", ..] => _ = self.found.insert(COMPOSE.to_owned()),
            ["docker", "exec" | "run", rest @ ..] if place == Place::Node => {
                let is_known = |word: &&str| ["sh", "bash"].contains(word) || applet_supports(word, &[]).is_some();
                // The first word is a container, an image or an option, even if it's called `ping`.
                if let Some(at) = rest.iter().rposition(is_known).filter(|at| *at > 0 && rest[at - 1] != "--name") {
                    self.command(&rest[at..], Place::Container, depth);
                }
            }
            [program, args @ ..] => {
                if is_borrowed(program, args, place) {
                    self.found.insert(program.rsplit('/').next().unwrap_or(program).to_owned());
                }
            }
        }
    }
}

fn is_borrowed(program: &str, args: &[&str], place: Place) -> bool {
    // A number is valid wherever a variable usually stands: as a host, a port, a count or a file.
    let args: Vec<String> = args.iter().map(|arg| if arg.contains('$') { "1" } else { arg }.to_owned()).collect();
    if let Some(is_supported) = applet_supports(program, &args) {
        return !is_supported;
    }

    let path = Path::new(program);
    let is_machines = !program.contains('/') || DIRECTORIES.iter().any(|directory| path.starts_with(directory));
    let name = program.rsplit('/').next().unwrap_or(program);
    let is_name = name.starts_with(char::is_alphabetic) && !name.contains(['$', '(', ')', '*']);
    let is_everywhere = SHELL.split(' ').chain(BASE.split(' ')).any(|known| known == name) || is_tool(program);

    // The grader restores an editor's files without running it.
    place == Place::Node && is_machines && is_name && !is_everywhere && !is_editor(name)
}

/// Returns the commands of the outermost `$(...)` substitutions in a word.
fn substitutions(word: &str) -> Vec<&str> {
    let mut commands = Vec::new();
    let mut rest = word;
    while let Some((_, inside)) = rest.split_once("$(") {
        let mut open = 1;
        let end = inside.find(|c| {
            open += i32::from(c == '(') - i32::from(c == ')');
            open == 0
        });

        let (command, after) = inside.split_at(end.unwrap_or(inside.len()));
        let is_arithmetic = command.starts_with('(');
        commands.extend((!is_arithmetic).then_some(command));
        rest = after;
    }
    commands
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_programs_that_a_machine_may_lack_are_found() {
        for (line, expected) in [
            ("sudo docker ps | awk '{print $1}' | xargs -n 1 docker rm; ./deploy.sh; /lab/a; vim a; $X", ""),
            ("for i in $(seq $((n + 1))); do curl -sm $T http://$ip/ >out; done", ""),
            ("docker run --rm nginx sh -c 'nginx -v $(jq .)'", ""),
            ("docker run --name ping -d swarmlab/tools:1.0 sleep 9", ""),
            ("docker rm $(docker inspect a | jq -r '.[0].Id')", "jq"),
            ("A=$(echo $(openssl rand -hex 9)) && timeout 5 /usr/bin/python3 a.py", "openssl,python3"),
            ("if true; then sh -c 'git init'; fi", "git"),
            ("curl -L localhost", "curl"),
            ("/usr/bin/curl localhost", "curl"),
            ("docker exec web sh -c 'nslookup -type=mx a'", "nslookup"),
            ("docker compose up -d", "docker compose"),
        ] {
            assert_eq!(Vec::from_iter(programs(line)).join(","), expected, "{line}");
        }
    }

    #[test]
    fn unfinished_and_deeply_nested_lines_are_accepted() {
        assert_eq!(Vec::from_iter(programs("echo $(jq é")), ["jq"]);
        assert!(programs(&"echo $(".repeat(2000)).is_empty());
    }
}
