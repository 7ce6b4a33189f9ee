//! Points every path argument of every command at files that it must not destroy.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use clap::ValueHint;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::{User, users};

/// For each command that has a path argument besides `--labs`, or a required one, arguments with which it succeeds. The
/// positional ones come first.
const WORKING: [(&str, &str); 32] = [
    ("book build", "--labs course --dest out"),
    ("book check", "--labs course"),
    ("class add", "extra hw --labs course"),
    ("class ci", "hw --for gitlab --out out --labs course"),
    ("class fetch", "repo-{} hw --out out --labs course"),
    ("class handout", "hw --out out --labs course"),
    ("class new", "out --chapters note --labs course"),
    ("class open", "hw --listen 127.0.0.1:0 --labs course"),
    ("class students", "hw --labs course"),
    ("class table", "hw"),
    ("class update", "hw --labs course"),
    ("class verify", "hw --labs course"),
    ("cluster up", "shared --managers 1 --workers 0"),
    ("cp", "manager1:tree/. out --cluster c"),
    ("export kubernetes", "stack.yml"),
    ("grade", "in --assignment hw --roster grades.csv --merge hw/grades --out out --labs course"),
    ("image load", "image.tar.gz"),
    ("image save", "tea:1 --output out"),
    ("man-pages", "out"),
    ("mark give", "1 ada --assignment hw --labs course"),
    ("new", "out"),
    ("node", "--name pine --state-dir out --socket node.sock"),
    ("practice", "--record --labs course"),
    ("record", "note --labs course"),
    ("run", "note --labs course"),
    ("serve", "--port 0 --labs course"),
    ("start", "note --labs course"),
    ("stop", "--discard"),
    ("submit", "handout --student ada --yes --no-replay"),
    ("verify", "note --labs course"),
    ("work export", "out"),
    ("work import", "work.json --yes"),
];

/// The path arguments that are accepted only with other ones than those.
const SPECIAL: [(&str, &str); 3] = [
    ("class open roster", "note --host --listen 127.0.0.1:0 --labs course"),
    ("class open certificate", "hw --host --url https://labs.test --key decoys/notes --labs course"),
    ("class open key", "hw --host --url https://labs.test --certificate decoys/notes --labs course"),
];

/// The arguments that name the one file to write.
const OUTPUT_FILES: [&str; 2] = ["image save output", "submit report"];

/// Decoys with names that some command uses. `lookalike` also gets every name that the command under test writes.
const DECOYS: [&str; 9] = [
    ".gitignore",
    "canvas.csv",
    "containers/shop/Dockerfile",
    "daemon.log",
    "grades.csv",
    "hw.zip",
    "index.html",
    "notes",
    "swarmlab",
];

const CHAPTER: &str = "# Note\n\n```exercise {step=note}\nCreate `/root/note`.\n```\n";
const LAB: &str = r#"title = "Note"
cluster = { managers = 1, workers = 0 }
[[step]]
id = "note"
kind = "exercise"
title = "Note"
solution = ["manager1$ touch /root/note"]
reset = ["manager1$ rm /root/note"]
hints = ["An empty file is enough."]
check = [{ kind = "command", run = "ls /root", expect = "note", eventually = { timeout = "1s" }, words = "The note is there." }]
"#;

/// Files by their paths. A symbolic link's content is its target.
type Tree = BTreeMap<PathBuf, Vec<u8>>;

fn tree(dir: &Path) -> Tree {
    let mut files = Tree::new();
    for entry in walkdir::WalkDir::new(dir).min_depth(1).into_iter().flatten() {
        let content = match fs::read_link(entry.path()) {
            Ok(target) => target.into_os_string().into_encoded_bytes(),
            Err(_) if entry.file_type().is_file() => fs::read(entry.path()).unwrap(),
            Err(_) => continue,
        };
        files.insert(entry.path().strip_prefix(dir).unwrap().to_owned(), content);
    }
    files
}

/// A teacher's directory, which can be put back as it was.
struct Desk {
    user: User,
    dir: PathBuf,
    files: Tree,
}

impl Desk {
    fn new() -> Self {
        let mut user = users().remove(0);
        user.env.push(("XDG_STATE_HOME", user.folder("state").into()));
        user.env.push(("XDG_CACHE_HOME", user.folder("cache").into()));
        let mut desk = Self { dir: user.folder("desk"), user, files: Tree::new() };

        desk.write("course/src/SUMMARY.md", "- [Note](note.md)\n");
        desk.write("course/book.toml", "output.html.hash-files = false\n");
        desk.write("course/src/note.md", CHAPTER);
        desk.write("course/labs/note/lab.toml", format!("format_version = 1\n{LAB}"));
        desk.must("class new hw --chapters note --labs course");
        desk.write("hw/roster.csv", "id,name,email\nada,Ada Quill,ada@example.org\n");
        desk.write("hw/exercises/notes.txt", "ideas");
        desk.write("grades.csv", "id,name,email,Midterm\nada,Ada Quill,ada@example.org,87.25\n");
        desk.must("class handout hw --labs course");
        fs::rename(desk.dir.join("hw/handout/hw"), desk.dir.join("handout")).unwrap();
        desk.write("in/ada.md", fs::read(desk.dir.join("handout/sheet.md")).unwrap());
        desk.must("grade in --assignment hw --trusted --labs course");

        desk.write("stack.yml", "services:\n  web:\n    image: swarmlab/web:1.0\n");
        desk.must("work export work.json");
        desk.write_image();
        DECOYS.iter().for_each(|name| desk.write(format!("decoys/{name}"), format!("my {name}")));
        desk.files = tree(&desk.dir);
        desk
    }

    fn write_image(&self) {
        self.write("image/c.json", r#"{"os":"linux","config":{},"rootfs":{"type":"layers","diff_ids":[]}}"#);
        self.write("image/manifest.json", r#"[{"Config":"c.json","RepoTags":["tea:1"],"Layers":[]}]"#);
        self.sh("tar -czf image.tar.gz -C image c.json manifest.json");
        self.must("image load image.tar.gz");
    }

    fn write(&self, name: impl AsRef<Path>, content: impl AsRef<[u8]>) {
        let path = self.dir.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    fn sh(&self, line: &str) {
        assert!(Command::new("sh").args(["-ec", line]).current_dir(&self.dir).status().unwrap().success(), "{line}");
    }

    /// Puts the files back. `lookalike` gets decoys with the names in `written`, and `links` gets links to them.
    fn reset(&self, written: &[PathBuf]) {
        fs::remove_dir_all(&self.dir).unwrap();
        self.files.iter().for_each(|(name, content)| self.write(name, content));
        symlink("decoys", self.dir.join("link")).unwrap();
        symlink("decoys/notes", self.dir.join("file-link")).unwrap();

        fs::create_dir(self.dir.join("links")).unwrap();
        for name in written {
            self.write(Path::new("lookalike").join(name), format!("my own {}", name.display()));
            let top = name.iter().next().unwrap();
            let _ = symlink(Path::new("../lookalike").join(top), self.dir.join("links").join(top));
        }
    }

    /// Runs a command, and returns its error if it fails. A server is stopped once it has said how to do that.
    fn run(&self, line: &str) -> Option<String> {
        let errors = tempfile::NamedTempFile::new().unwrap();
        let mut command = self.user.command(&Vec::from_iter(line.split_whitespace()));
        let mut child =
            command.current_dir(&self.dir).stdout(Stdio::piped()).stderr(errors.reopen().unwrap()).spawn().unwrap();

        let mut was_serving = false;
        for line in BufReader::new(child.stdout.take().unwrap()).split(b'\n') {
            if String::from_utf8_lossy(&line.unwrap()).contains("Ctrl-C") {
                kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGTERM).unwrap();
                was_serving = true;
            }
        }

        let status = child.wait().unwrap();
        let errors = fs::read_to_string(errors).unwrap();
        assert!(
            !errors.contains("panicked") && !errors.contains("try '--help'") || errors.contains("invalid value"),
            "{line}: {errors}"
        );
        if line.starts_with("cluster up") {
            self.user.run(&["cluster", "down", "shared"]);
        }
        (!status.success() && !was_serving).then_some(errors)
    }

    fn must(&self, line: &str) {
        assert_eq!(self.run(line), None, "{line}");
    }

    /// Tries the path arguments of the commands whose names pass `filter`.
    fn try_commands(&self, filter: impl Fn(&str) -> bool) {
        let mut parser = swarmlab::parser();
        parser.build();

        let mut tried = 0;
        for (name, command) in leaves(&parser).into_iter().filter(|(name, _)| filter(name)) {
            let hints = [ValueHint::AnyPath, ValueHint::DirPath, ValueHint::FilePath];
            let paths = Vec::from_iter(command.get_arguments().filter(|arg| hints.contains(&arg.get_value_hint())));
            if !paths.is_empty() {
                self.try_command(&name, command, &paths);
                tried += 1;
            }
        }
        assert!(tried > 0);
    }

    fn try_command(&self, name: &str, command: &clap::Command, paths: &[&clap::Arg]) {
        self.reset(&[]);
        let working = match WORKING.iter().find(|(known, _)| *known == name) {
            Some((_, working)) => {
                self.must(&format!("{name} {working}"));
                (*working).to_owned()
            }
            None => {
                assert!(paths.iter().all(|arg| arg.get_id() == "labs"), "add `{name}` to WORKING");
                let required = command.get_arguments().filter(|arg| arg.is_required_set());
                let values = required.map(|arg| arg.get_long().map_or("1 ".into(), |long| format!("--{long} 1 ")));
                values.collect::<String>() + "--labs course"
            }
        };
        let written = Vec::from_iter(
            tree(&self.dir.join("out")).into_keys().filter(|name| !name.to_str().unwrap().starts_with(".swarmlab")),
        );

        let mut targets = vec!["decoys", "decoys/notes", "link", "file-link", "."];
        targets.extend(working.split(' ').filter(|word| self.files.keys().any(|name| name.starts_with(word))));
        if !written.is_empty() {
            targets.extend(["lookalike", "links", "hw/exercises", "course/src"]);
        }

        self.reset(&written);
        let before = tree(&self.dir);
        for (arg, target) in paths.iter().flat_map(|arg| targets.iter().map(move |target| (arg, *target))) {
            let special = SPECIAL.iter().find(|(known, _)| *known == format!("{name} {}", arg.get_id()));
            let line =
                format!("{name} {}", with_value(special.map_or(&working, |(_, others)| others), command, arg, target));
            self.run(&line);

            let after = tree(&self.dir);
            if after != before {
                let is_output = OUTPUT_FILES.contains(&format!("{name} {}", arg.get_id()).as_str());
                let mut lost = before
                    .iter()
                    .filter(|(path, content)| !survives(path, content, &before, &after))
                    .map(|(path, _)| path);
                assert_eq!(lost.find(|path| !(is_output && *path == Path::new(target))), None, "{line}");
                self.reset(&written);
            }
        }
    }
}

impl Drop for Desk {
    fn drop(&mut self) {
        self.user.run(&["stop", "--discard"]);
        self.user.run(&["cluster", "down", "c"]);
    }
}

/// Returns whether a file is still there, was moved aside, or only gained lines. The grader may update its own reports.
fn survives(path: &Path, content: &[u8], before: &Tree, after: &Tree) -> bool {
    let has_all_lines = |new: &Vec<u8>| {
        let mut lines = new.split(|byte| *byte == b'\n');
        new == content || content.split(|byte| *byte == b'\n').all(|old| lines.any(|line| line == old))
    };
    path.starts_with("hw/grades")
        || after.get(path).is_some_and(has_all_lines)
        || after.iter().any(|(other, new)| !before.contains_key(other) && new == content)
}

/// Returns the commands without subcommands, with their full names.
fn leaves(command: &clap::Command) -> Vec<(String, &clap::Command)> {
    let mut all = Vec::new();
    for child in command.get_subcommands() {
        all.extend(leaves(child).into_iter().map(|(name, leaf)| (format!("{} {name}", child.get_name()), leaf)));
        if !child.has_subcommands() {
            all.push((child.get_name().to_owned(), child));
        }
    }
    all
}

/// Sets `arg` in a line of arguments, and drops the options that conflict with it.
fn with_value(line: &str, command: &clap::Command, arg: &clap::Arg, value: &str) -> String {
    let mut words = Vec::from_iter(line.split(' '));
    let Some(long) = arg.get_long() else {
        words[arg.get_index().unwrap() - 1] = value;
        return words.join(" ");
    };

    for option in command.get_arg_conflicts_with(arg).into_iter().filter_map(clap::Arg::get_long).chain([long]) {
        if let Some(at) = words.iter().position(|word| word.strip_prefix("--") == Some(option)) {
            words.drain(at..at + 2);
        }
    }
    format!("{} --{long} {value}", words.join(" "))
}

/// The commands that have a test of their own, because they need more from the machine.
const DEMANDING: [&str; 3] = ["class fetch", "node", "serve"];

#[test]
fn no_path_argument_destroys_a_file() {
    needs!(Namespaces);
    let desk = Desk::new();
    desk.must("cluster up c --managers 1 --workers 0");
    desk.user.sh("manager1", "mkdir -p /root/tree/app && cd /root/tree && touch notes grades.csv app/stack.yml");

    // The commands of `mark` share their path arguments, and those that write share the code that does.
    desk.try_commands(|name| !DEMANDING.contains(&name) && (!name.starts_with("mark ") || name == "mark give"));
    if crate::support::has_web_libraries() {
        desk.try_commands(|name| name == "serve");
    }
}

#[test]
fn new_follows_an_existing_books_source_directory() {
    needs!(Namespaces);
    let desk = Desk::new();
    desk.write("course/src/SUMMARY.md", "- [Note](note.md)\n\n[Appendix](end.md)\n");

    desk.must("new course");
    assert!(desk.dir.join("course/src/first-lab.md").exists() && !desk.dir.join("course/book").exists());
    desk.must("run first-lab --step nodes --labs course");
    desk.must("book check --labs course");

    desk.write("course/src/end.md", "{{#include absent.yml}}");
    assert!(desk.run("book check --labs course").is_some());
}

#[test]
fn no_path_argument_of_fetch_destroys_a_file() {
    needs!(Namespaces, Program("git"));
    let mut desk = Desk::new();
    desk.sh("export GIT_CONFIG_GLOBAL=/dev/null; cp -r in repo-ada; cd repo-ada; git init -q; git add .; git -c user.name=Ada -c user.email=ada@example.org commit -qm work");
    // This will be the default of Git 3.
    desk.write("gitconfig", "[safe]\nbareRepository = explicit\n");
    desk.user.env.push(("GIT_CONFIG_GLOBAL", desk.dir.join("gitconfig").into()));
    desk.files = tree(&desk.dir);

    desk.try_commands(|name| name == "class fetch");
}

#[test]
fn no_path_argument_of_node_destroys_a_file() {
    crate::private_machine::run(|| Desk::new().try_commands(|name| name == "node"));
}
