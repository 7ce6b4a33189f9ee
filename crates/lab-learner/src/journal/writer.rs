//! The internal subcommand `swarmlab journal`, which runs inside a node.
//!
//! A file is recorded if it changed between two commands, or while an editor was running. Files written by other
//! commands aren't recorded, because the grader recreates them by running those commands. A recorded copy could be
//! wrong on the grader's cluster, for example if it contains a join token.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, IsTerminal, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, ExitStatus, Stdio};
use std::sync::mpsc;

use classroom::shell;
use lab_runner::answer::classify;
use nix::fcntl::{Flock, FlockArg};
use nix::sys::signal::{SigHandler, Signal, signal};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::lookup::{self, AsOf};
use super::snapshot::Snapshot;
use super::{DIR, Event, Header, MAX_FILE, MAX_READ, MODE, now, restore_script};

/// The maximum number of bytes of a command's input that are recorded.
const MAX_INPUT: usize = 4 << 10;

/// The entry point of `swarmlab journal`. The arguments are `run PROGRAM...`, `read OFFSET`, or `begin|end PID STATUS
/// HISTORY`. The shell's hooks use the last form before and after each command.
pub fn main(args: &[OsString]) -> ExitCode {
    let args: Vec<String> = args.iter().map(|arg| arg.to_string_lossy().into_owned()).collect();
    let result = match args.as_slice() {
        [verb, argv @ ..] if verb == "run" => return run(argv),
        [verb, offset] if verb == "read" => read(offset.parse().unwrap_or(0)),
        [verb, pid, status, history] => Journal::open().and_then(|journal| {
            // The `end` hook runs when Bash shows a prompt, and there is no prompt between pasted lines. `begin`
            // therefore also records the end of the previous command.
            journal.end(pid, status.parse().unwrap_or(0), None)?;
            if verb == "begin" { journal.begin(pid, without_number(history)) } else { Ok(()) }
        }),
        _ => Err(io::Error::other(format!("`swarmlab {MODE}` is internal and is started by swarmlab itself"))),
    };
    if warn(result) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Records a file that was saved outside any shell, if the node has a journal. A later scan could take the file for the
/// output of a command that is still running.
///
/// # Errors
/// Fails if the journal can't be written.
pub fn record_file(path: &Path) -> io::Result<()> {
    if !Path::new(DIR).is_dir() {
        return Ok(());
    }
    let journal = Journal::open()?;
    let path = path.canonicalize()?;
    journal.append_file(now(), &path.to_string_lossy(), AsOf::Now)?;

    let Some(mut snapshot) = load::<Snapshot>("snapshot") else { return Ok(()) };
    snapshot.add(&path, &fs::metadata(&path)?);
    store("snapshot", &snapshot)
}

/// Prints the error, if any. Returns `true` on success.
fn warn(result: io::Result<()>) -> bool {
    result.inspect_err(|error| eprintln!("swarmlab: can't record your work in {DIR}: {error}")).is_ok()
}

/// Extracts the command from the output of `history 1`.
fn without_number(history: &str) -> &str {
    history.trim_start().trim_start_matches(|c: char| c.is_ascii_digit()).trim_start_matches('*').trim()
}

/// Prints the header, followed by the events from byte `offset` onwards.
fn read(offset: u64) -> io::Result<()> {
    fs::create_dir_all(DIR)?;
    let journal = Journal::open()?;
    let id = match load::<u64>("id") {
        Some(id) => id,
        None => {
            // Files that already exist are part of the exercise, not the student's work.
            store("snapshot", &Snapshot::take([]))?;
            let id = now();
            store("id", &id)?;
            id
        }
    };

    // An editor may have saved files, although its command hasn't ended.
    if editor_is_open() {
        journal.scan(Vec::new(), Vec::new(), |_| true)?;
    }

    let mut file: &File = &journal.0;
    let header = Header { id, size: file.metadata()?.len() };
    let mut events = Vec::new();
    file.seek(SeekFrom::Start(offset))?;
    file.take(MAX_READ as u64).read_to_end(&mut events)?;
    drop(journal);

    let mut out = io::stdout().lock();
    writeln!(out, "{}", serde_json::to_string(&header)?)?;
    out.write_all(&events)?;
    out.flush()
}

/// Runs a program with this process's standard streams, and records it.
fn run(argv: &[String]) -> ExitCode {
    extern "C" fn ignore_signal(_: i32) {}
    let Some((program, args)) = argv.split_first() else { return ExitCode::from(2) };
    let line = super::command_line(argv);
    let pid = std::process::id().to_string();
    warn(Journal::open().and_then(|journal| journal.begin(&pid, &line)));

    // SAFETY: the handler does nothing. An empty handler is used instead of `SIG_IGN`, because the child process would
    // inherit `SIG_IGN`.
    let _ = unsafe { signal(Signal::SIGINT, SigHandler::Handler(ignore_signal)) };

    let records_input = !io::stdin().is_terminal() && classify::reads_input(&line);
    let (sender, copied) = mpsc::channel();
    let stdin = if records_input { Stdio::piped() } else { Stdio::inherit() };
    let code = match run_and_copy_input(Command::new(program).args(args).stdin(stdin), sender) {
        Ok(status) => status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or(1),
        Err(error) => {
            eprintln!("swarmlab: run {program:?}: {error}");
            2
        }
    };

    let input = records_input.then(|| copied.try_iter().flatten().collect());
    warn(Journal::open().and_then(|journal| journal.end(&pid, code, input)));
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

/// Runs a command until it exits. If its standard input is a pipe, [relays](relay) ours to it.
fn run_and_copy_input(command: &mut Command, copy: mpsc::Sender<Vec<u8>>) -> io::Result<ExitStatus> {
    let mut child = command.spawn()?;
    if let Some(input) = child.stdin.take() {
        std::thread::spawn(move || relay(input, &copy));
    }
    child.wait()
}

/// Forwards standard input to the writer `to`, and sends a copy of the first bytes to the channel `copy`.
fn relay(mut to: impl Write, copy: &mpsc::Sender<Vec<u8>>) {
    let mut bytes = [0; 4096];
    let mut total = 0;
    while let Ok(count @ 1..) = io::stdin().read(&mut bytes) {
        if total <= MAX_INPUT {
            total += count;
            let _ = copy.send(bytes[..count].to_vec());
        }
        if to.write_all(&bytes[..count]).is_err() {
            return;
        }
    }
}

/// A command that hasn't ended yet.
#[derive(Serialize, Deserialize)]
struct Pending {
    at: u64,
    line: String,
    cwd: PathBuf,
}

/// The journal's file, locked so that the node's other shells can't write to it at the same time.
struct Journal(Flock<File>);

impl Journal {
    #[allow(clippy::disallowed_methods, reason = "writes only the node's journal")]
    fn open() -> io::Result<Self> {
        let file = File::options().create(true).append(true).read(true).open(Path::new(DIR).join("journal"))?;
        Flock::lock(file, FlockArg::LockExclusive).map(Self).map_err(|(_, errno)| errno.into())
    }

    fn begin(&self, pid: &str, line: &str) -> io::Result<()> {
        let cwd = std::env::current_dir().unwrap_or_default();
        self.scan(edited_files(line, &cwd), Vec::new(), |_| true)?;

        let is_left_out = classify::only_displays(line) && !classify::reads_input(line);
        let mut found = if is_left_out { lookup::Found::default() } else { lookup::ask(&[line.to_owned()], AsOf::Now) };
        let meanings = found.meanings.pop().unwrap_or_default();

        let at = now();
        let shell = session();
        store(&format!("pending-{shell}-{pid}"), &Pending { at, line: line.to_owned(), cwd })?;
        self.append(&Event::Begin { at, shell, line: line.to_owned(), meanings, converged: found.converged })
    }

    /// Records the end of this shell's pending command, if there is one.
    #[allow(clippy::disallowed_methods, reason = "writes only the node's journal")]
    fn end(&self, pid: &str, status: i32, input: Option<Vec<u8>>) -> io::Result<()> {
        let name = format!("pending-{}-{pid}", session());
        let Some(Pending { at: began, line, cwd }) = load(&name) else { return Ok(()) };
        fs::remove_file(Path::new(DIR).join(name))?;
        self.scan_after(&line, &cwd, input.is_some())?;

        // Input that was typed on a terminal is in a file.
        let typed = Path::new(DIR).join(format!("input-{pid}"));
        let input = input.or_else(|| read_start(&typed, MAX_INPUT).ok());
        let _ = fs::remove_file(typed);

        let input = input.filter(|input| (1..=MAX_INPUT).contains(&input.len()));
        let with_input = input.map(|input| supply_input(&line, &input));
        let meanings = with_input.clone().and_then(|line| lookup::ask(&[line], AsOf::LastLookup).meanings.pop());
        self.append(&Event::End { began, at: now(), status, with_input, meanings: meanings.unwrap_or_default() })
    }

    /// Records the files that were edited by hand while `line` ran. The command began in `cwd`.
    fn scan_after(&self, line: &str, cwd: &Path, has_piped_input: bool) -> io::Result<()> {
        let calls = shell::calls(line);
        let is_interactive =
            calls.iter().any(classify::edits) || classify::only_displays(line) || classify::needs_keyboard(line);

        // The command line may have run `cd` before the editor, so resolve file names against both the old and the new
        // working directory.
        let mut opened = edited_files(line, cwd);
        opened.extend(edited_files(line, &std::env::current_dir().unwrap_or_default()));

        // After an interactive command, every changed file counts as edited by hand. The exception is a script that was
        // piped into a shell, because the grader recreates its files by running it again.
        if is_interactive && !has_piped_input {
            return self.scan(Vec::new(), opened, |_| true);
        }

        // An editor in another terminal may have saved any file except the command's own outputs.
        let has_open_editor = editor_is_open();
        let outputs: Vec<_> = calls.iter().flat_map(|call| &call.outputs).collect();
        let is_output = |path: &str| outputs.iter().any(|output| Path::new(path).ends_with(output));
        self.scan(Vec::new(), opened, |path| has_open_editor && !is_output(path))
    }

    /// Records the changed files that `filter` accepts. Only the usual directories are scanned, plus two lists of files
    /// that may be anywhere: those that an editor is `about_to_open`, and those that it has `opened`.
    fn scan(&self, about_to_open: Vec<PathBuf>, opened: Vec<PathBuf>, filter: impl Fn(&str) -> bool) -> io::Result<()> {
        let Some(mut before) = load::<Snapshot>("snapshot") else { return store("snapshot", &Snapshot::take([])) };
        about_to_open.iter().for_each(|path| before.watch(path));
        let after = Snapshot::take(before.paths().chain(opened));
        let at = now();
        for (index, path) in after.changed_since(&before).filter(|path| filter(path)).enumerate() {
            self.append_file(at, path, if index == 0 { AsOf::Now } else { AsOf::LastLookup })?;
        }
        store("snapshot", &after)
    }

    fn append_file(&self, at: u64, path: &str, moment: AsOf) -> io::Result<()> {
        // An editor's temporary file may already be gone.
        let (Ok(content), Ok(data)) = (read_start(Path::new(path), MAX_FILE), fs::metadata(path)) else {
            return Ok(());
        };

        let executable = data.permissions().mode() & 0o100 != 0;
        let commands =
            if content.len() <= MAX_FILE { restore_script::write_file(path, &content, executable) } else { Vec::new() };
        let meanings = lookup::ask(&commands, moment).meanings;
        self.append(&Event::File { at, path: path.to_owned(), commands, meanings })
    }

    fn append(&self, event: &Event) -> io::Result<()> {
        let mut file: &File = &self.0;
        file.write_all((serde_json::to_string(event)? + "\n").as_bytes())
    }
}

/// Returns a command line that does what `line` did when it read `input`.
fn supply_input(line: &str, input: &[u8]) -> String {
    match line {
        "bash" | "sh" => String::from_utf8_lossy(input).trim().to_owned(),
        _ if shell::calls(line).len() == 1 => format!("{} | {line}", restore_script::print(input)),
        _ => format!("{} | {{ {line}\n}}", restore_script::print(input)),
    }
}

/// Returns the files that a command line passes to editors.
fn edited_files(line: &str, cwd: &Path) -> Vec<PathBuf> {
    let editors = shell::calls(line).into_iter().filter(classify::edits);
    let words = editors.flat_map(|call| call.words.into_iter().skip(1).chain(call.outputs));
    words.filter_map(|word| cwd.join(word).canonicalize().ok()).collect()
}

/// Returns whether an editor is running in any terminal on this node.
fn editor_is_open() -> bool {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut names = processes.filter_map(|process| fs::read_to_string(process.path().join("comm")).ok());
    names.any(|name| classify::is_editor(name.trim_end()))
}

/// Returns an ID for the terminal: the session leader's PID plus its start time, because PIDs repeat after a reboot.
fn session() -> String {
    let leader = nix::unistd::getsid(None).map_or(0, nix::unistd::Pid::as_raw);
    let stat = fs::read_to_string(format!("/proc/{leader}/stat")).unwrap_or_default();
    // The start time is field 22 in proc_pid_stat(5). The process name before it may contain spaces.
    let started = stat.rsplit_once(')').and_then(|(_, fields)| fields.split_whitespace().nth(19));
    format!("{leader}.{}", started.unwrap_or_default())
}

/// Reads at most `limit + 1` bytes of a file.
fn read_start(path: &Path, limit: usize) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    File::open(path)?.take(limit as u64 + 1).read_to_end(&mut content)?;
    Ok(content)
}

fn load<T: DeserializeOwned>(name: &str) -> Option<T> {
    serde_json::from_slice(&fs::read(Path::new(DIR).join(name)).ok()?).ok()
}

/// Replaces a file atomically, because a node can lose power at any moment.
#[allow(clippy::disallowed_methods, reason = "writes only the node's journal")]
fn store(name: &str, value: &impl Serialize) -> io::Result<()> {
    atomic_file::write(&Path::new(DIR).join(name), &serde_json::to_vec(value)?)
}
