//! The internal subcommand `swarmlab journal`, which runs inside a node.
//!
//! A file is recorded if an editor saved it, or if swarmlab copied it to the node. Files written by other
//! commands aren't recorded, because the grader recreates them by running those commands. A recorded copy could be
//! wrong on the grader's cluster, for example if it contains a join token.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, IsTerminal, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;

use classroom::shell;
use lab_runner::answer::classify;
use nix::fcntl::{Flock, FlockArg};
use nix::sys::signal::{SigHandler, Signal, signal};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::edits::{self, edited_files, editor_is_open};
use super::keyboard::Consumed;
use super::lookup::{self, AsOf};
use super::relay::{self, Request};
use super::snapshot::FileStamps;
use super::{DIR, Event, Header, MAX_FILE, MAX_READ, MODE, input, now, restore_script, variables};

/// The maximum number of bytes of a command's piped input that are recorded.
const MAX_INPUT: usize = 4 << 10;
/// What starts the name of a file with a [`Pending`] command.
const PENDING: &str = "pending-";
/// When this process first got SIGINT, or 0.
static INTERRUPTED: AtomicU64 = AtomicU64::new(0);

/// The entry point of `swarmlab journal`. The arguments are `run|terminal PROGRAM...`, `read OFFSET`, or
/// `begin|end PID STATUS HISTORY`. The shell's hooks use the last form before and after each command.
pub fn main(args: &[OsString]) -> ExitCode {
    let args: Vec<String> = args.iter().map(|arg| arg.to_string_lossy().into_owned()).collect();
    let result = match args.as_slice() {
        [verb, ..] if verb == "run" && io::stdin().is_terminal() && relay::socket().is_none() => {
            return run_in_relay("swarmlab", &[&[MODE.to_owned()], &args[..]].concat());
        }
        [verb, argv @ ..] if verb == "run" => return run(argv),
        [verb, program, args @ ..] if verb == "terminal" => return run_in_relay(program, args),
        [verb, offset] if verb == "read" => read(offset.parse().unwrap_or(0)),
        [verb, pid, status, history] => Journal::open().and_then(|journal| {
            // The `end` hook runs when Bash shows a prompt, and there is no prompt between pasted lines. `begin`
            // therefore also records the end of the previous command.
            journal.end(pid, status.parse().unwrap_or(0), None)?;
            if verb == "begin" {
                return journal.begin(pid, without_number(history));
            }
            relay::socket().and_then(|socket| relay::ask(&socket, &Request::HandTo(None)));
            Ok(())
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
    Journal::open()?.append_saved(&[path.canonicalize()?])
}

/// Like [`record_file`], for the files and directories that swarmlab has copied to this node. A failure is only a warning.
pub fn record_copies(paths: &[PathBuf]) {
    if !paths.is_empty() && Path::new(DIR).is_dir() {
        let files = Vec::from_iter(FileStamps::of(paths).paths());
        warn(Journal::open().and_then(|journal| journal.append_saved(&files)));
    }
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
            store("snapshot", &FileStamps::take([]))?;
            let id = now();
            store("id", &id)?;
            id
        }
    };

    // An editor may have saved files, although its command hasn't ended.
    if editor_is_open() {
        journal.scan(&[], true)?;
    }
    // A student may solve an exercise in a container's shell, and never leave it.
    for (name, mut pending) in all_pending() {
        if journal.append_input(&mut pending, None)? {
            store(&name, &pending)?;
        }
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

fn run_in_relay(program: &str, args: &[String]) -> ExitCode {
    let mut command = Command::new(program);
    command.args(args);
    ExitCode::from(u8::try_from(exit_code(program, relay::run(command))).unwrap_or(1))
}

fn exit_code(program: &str, result: io::Result<ExitStatus>) -> i32 {
    match result {
        Ok(status) => status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or(1),
        Err(error) => {
            eprintln!("swarmlab: run {program:?}: {error}");
            2
        }
    }
}

/// Runs a program with this process's standard streams, and records it.
fn run(argv: &[String]) -> ExitCode {
    extern "C" fn note_interrupt(_: i32) {
        let _ = INTERRUPTED.compare_exchange(0, now(), Ordering::Relaxed, Ordering::Relaxed);
    }

    let Some((program, args)) = argv.split_first() else { return ExitCode::from(2) };
    let line = super::command_line(argv);
    let pid = std::process::id().to_string();
    warn(Journal::open().and_then(|journal| journal.begin(&pid, &line)));

    // SAFETY: the handler only reads the clock and sets an atomic.
    let _ = unsafe { signal(Signal::SIGINT, SigHandler::Handler(note_interrupt)) };

    let records_input = !io::stdin().is_terminal() && classify::reads_input(&line);
    let (sender, copied) = mpsc::channel();
    let stdin = if records_input { Stdio::piped() } else { Stdio::inherit() };
    let code = exit_code(program, run_and_copy_input(Command::new(program).args(args).stdin(stdin), sender));

    let input = records_input.then(|| copied.try_iter().flatten().collect());
    warn(Journal::open().and_then(|journal| journal.end(&pid, code, input)));
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

/// Runs a command until it exits. If its standard input is a pipe, [forwards](forward) ours to it.
fn run_and_copy_input(command: &mut Command, copy: mpsc::Sender<Vec<u8>>) -> io::Result<ExitStatus> {
    let mut child = command.spawn()?;
    if let Some(input) = child.stdin.take() {
        std::thread::spawn(move || forward(input, &copy));
    }
    child.wait()
}

/// Forwards standard input to the writer `to`, and sends a copy of the first bytes to the channel `copy`.
fn forward(mut to: impl Write, copy: &mpsc::Sender<Vec<u8>>) {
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
    /// The socket of its terminal's relay.
    #[serde(default)]
    relay: Option<PathBuf>,
    /// For each line of input that has been recorded, whether it was shown. An echo can come late.
    #[serde(default)]
    recorded: Vec<bool>,
}

/// Returns the commands that haven't ended, each with the name of its file.
fn all_pending() -> impl Iterator<Item = (String, Pending)> {
    let names =
        fs::read_dir(DIR).into_iter().flatten().flatten().filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| name.starts_with(PENDING)).filter_map(|name| load(&name).map(|pending| (name, pending)))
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
        self.scan(&[], editor_is_open())?;
        Self::expect_writers(line, &cwd)?;

        let is_left_out = classify::only_displays(line) && !classify::reads_input(line);
        let mut found = if is_left_out { lookup::Found::default() } else { lookup::ask(&[line.to_owned()], AsOf::Now) };
        let mut meanings = found.meanings.pop().unwrap_or_default();
        let line = &variables::spell_out(line, &mut meanings);

        let at = now();
        let shell = session();
        let relay = relay::socket();
        relay.as_ref().and_then(|socket| relay::ask(socket, &Request::HandTo(Some(at))));
        store(
            &format!("{PENDING}{shell}-{pid}"),
            &Pending { at, line: line.to_owned(), cwd, relay, recorded: Vec::new() },
        )?;
        self.append(&Event::Begin { at, shell, line: line.to_owned(), meanings, converged: found.converged })
    }

    /// Records the end of this shell's pending command, if there is one.
    #[allow(clippy::disallowed_methods, reason = "writes only the node's journal")]
    fn end(&self, pid: &str, status: i32, input: Option<Vec<u8>>) -> io::Result<()> {
        let name = format!("{PENDING}{}-{pid}", session());
        let Some(mut pending) = load::<Pending>(&name) else { return Ok(()) };
        self.append_input(&mut pending, Some(status))?;

        // The command line may have run `cd` before the editor, so resolve file names against both the old and the new
        // working directory.
        let Pending { at: began, line, cwd, .. } = pending;
        let opened = [cwd, std::env::current_dir().unwrap_or_default()].map(|dir| edited_files(&line, &dir)).concat();
        self.scan(&opened, shell::calls(&line).iter().any(classify::edits) || editor_is_open())?;
        fs::remove_file(Path::new(DIR).join(name))?;

        let input = input.filter(|input| (1..=MAX_INPUT).contains(&input.len()));
        let with_input = input.map(|input| supply_input(&line, &input));
        let meanings = with_input.clone().and_then(|line| lookup::ask(&[line], AsOf::LastLookup).meanings.pop());
        self.append(&Event::End { began, at: now(), status, with_input, meanings: meanings.unwrap_or_default() })
    }

    /// Records a command's new input, and returns whether it had any. `status` is its exit code, once it has ended.
    fn append_input(&self, command: &mut Pending, status: Option<i32>) -> io::Result<bool> {
        let request = Request::Input { command: command.at, has_ended: status.is_some() };
        let consumed = command.relay.as_ref().and_then(|socket| relay::ask(socket, &request));
        let Some(Consumed { mut lines, interrupted }) = consumed.or(status.map(|_| Consumed::default())) else {
            return Ok(false);
        };

        // An editor's keys are replaced by the files that it saves.
        if shell::calls(&command.line).iter().any(classify::edits) {
            lines.clear();
        }
        let shown: Vec<bool> = lines.iter().map(|line| line.was_shown).collect();
        if status.is_none() && shown == command.recorded {
            return Ok(false);
        }

        let kept =
            shown.iter().zip(&command.recorded).take_while(|(now, before)| status.is_none() && now == before).count();
        let (input, meanings) = input::describe(&lines, command.at, status == Some(0));
        let interrupted = interrupted.or(Some(INTERRUPTED.load(Ordering::Relaxed)).filter(|at| *at > 0));
        command.recorded = shown;
        self.append(&Event::Input {
            began: command.at,
            kept,
            input: input.into_iter().skip(kept).collect(),
            meanings,
            interrupted,
        })?;
        Ok(true)
    }

    /// Notes which files a command is about to edit, and which its background jobs will write.
    fn expect_writers(line: &str, cwd: &Path) -> io::Result<()> {
        let edited = edited_files(line, cwd);
        let before: BTreeSet<PathBuf> = load("outputs").unwrap_or_default();
        let mut outputs = before.clone();
        if line.trim_end().ends_with('&') || line.contains(" & ") {
            outputs.extend(edits::redirected_files(line, cwd));
        }
        outputs.retain(|path| !edited.contains(path));
        if outputs != before {
            store("outputs", &outputs)?;
        }

        let Some(mut snapshot) = load::<FileStamps>("snapshot").filter(|_| !edited.is_empty()) else { return Ok(()) };
        edited.iter().for_each(|path| snapshot.watch(path));
        store("snapshot", &snapshot)
    }

    /// Takes note of the changed files. If an editor `may_have_saved` them, records those that aren't a program's output. The
    /// files that it has `opened` may be outside the usual directories.
    fn scan(&self, opened: &[PathBuf], may_have_saved: bool) -> io::Result<()> {
        let Some(before) = load::<FileStamps>("snapshot") else { return store("snapshot", &FileStamps::take([])) };
        let after = FileStamps::take(before.paths().chain(opened.iter().cloned()));

        let outputs = std::cell::LazyCell::new(outputs);
        let is_edited = |path: &Path| opened.iter().any(|own| own == path) || !outputs.contains(path);
        self.append_files(after.changed_since(&before).filter(|path| may_have_saved && is_edited(path.as_ref())))?;
        store("snapshot", &after)
    }

    /// Records files that are known to be the student's, so that no scan has to decide about them.
    fn append_saved(&self, files: &[PathBuf]) -> io::Result<()> {
        self.append_files(files.iter().filter_map(|path| path.to_str()))?;

        let Some(mut snapshot) = load::<FileStamps>("snapshot") else { return Ok(()) };
        for path in files {
            // A program may have deleted it since.
            let Ok(metadata) = fs::metadata(path) else { continue };
            snapshot.add(path, &metadata);
        }
        store("snapshot", &snapshot)
    }

    fn append_files<'p>(&self, paths: impl Iterator<Item = &'p str>) -> io::Result<()> {
        let at = now();
        for (index, path) in paths.enumerate() {
            self.append_file(at, path, if index == 0 { AsOf::Now } else { AsOf::LastLookup })?;
        }
        Ok(())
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

/// Returns the files that programs are writing: those that are open, and those of running commands and background jobs.
fn outputs() -> BTreeSet<PathBuf> {
    let mut outputs = edits::open_outputs();
    outputs.extend(all_pending().flat_map(|(_, pending)| edits::redirected_files(&pending.line, &pending.cwd)));
    outputs.extend(load::<Vec<PathBuf>>("outputs").unwrap_or_default());
    outputs
}

/// Returns a command line that does what `line` did when it read `input`.
fn supply_input(line: &str, input: &[u8]) -> String {
    match line {
        "bash" | "sh" => String::from_utf8_lossy(input).trim().to_owned(),
        _ if shell::calls(line).len() == 1 => format!("{} | {line}", restore_script::print(input)),
        _ => format!("{} | {{ {line}\n}}", restore_script::print(input)),
    }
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
