//! The application state. It handles the pages' requests to open labs, run commands and open terminals, and publishes
//! the results on the [`Board`], which is the state that pages display.
//!
//! Request handling never blocks, because slow work runs on other threads. Labs are started, stopped, solved and reset
//! by running swarmlab's own subcommands, so a page behaves exactly like the command line.

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use lab::{LAB_NODE, Step};
use lab_programs::Board;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::message::{ClientMessage, Notice, Open};
use crate::run_command::{self, Output};
use crate::terminals::Terminals;
use lab_cluster::engine::{EngineError, Running};
use lab_learner::active_lab::ActiveLab;
use lab_learner::consent::AGREED;
use lab_learner::optional::Notices;
use lab_learner::progress_file::{self, ProgressFile, StepState};
use lab_learner::terminal::host_shell;
use lab_learner::terminal::tab::{PULL, Work};
use lab_learner::terminal::{OpenError, Opened};
use lab_learner::text_file::{self, Reply};
use lab_runner::content::Content;
use lab_runner::error::{CliError, NEEDS_CONSENT, PARENT_ASKS};
use lab_runner::executor::LEARNER_WAIT;
use lab_runner::steps::find_step;

/// Where the book is loaded from.
#[derive(Debug, Clone)]
pub struct Source {
    /// The chapters and labs.
    pub content: Content,
    /// The directory given with `--labs`. A book from that directory may contain untrusted scripts, so its pages can
    /// use the lab but can't open a shell on the learner's machine.
    pub named: Option<PathBuf>,
}

/// The chapter and step that the reader is viewing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Look {
    /// The chapter.
    pub chapter: Option<String>,
    /// The step in that chapter.
    pub step: Option<String>,
}

/// The state shared by all the pages that the learner has open in the browser.
pub struct AppState {
    /// The book.
    pub source: Source,
    /// The terminals that are shown in the browser.
    pub terminals: Arc<Terminals>,
    board: Mutex<Board>,
    changes: watch::Sender<()>,
    activity: Mutex<Activity>,
    /// A cached copy of the open lab, with the progress file entry that it was loaded for.
    active: Mutex<Option<(progress_file::Open, ActiveLab)>>,
    /// Wakes the poller.
    wake_poller: Sender<()>,
}

#[derive(Default)]
struct Activity {
    pages: usize,
    look: Look,
    /// Counts the actions that may have changed the lab.
    actions: usize,
    /// The running commands, indexed by the key under which each command's output is sent to the browser.
    running: BTreeMap<String, Arc<Running>>,
    /// For each demo, the indexes of the commands that exited as expected.
    ran: BTreeMap<String, Vec<usize>>,
    /// The number of pending `solve`, `reset` and `start` operations.
    pending_work: usize,
    /// The queue of steps to solve or reset. `solve` and `reset` each have one terminal, so requests of the same kind
    /// run one after another.
    work_queue: Vec<(Work, String)>,
}

/// An error from running a swarmlab subcommand.
#[derive(Debug, thiserror::Error)]
enum SubcommandError {
    /// The process can't be started.
    #[error("swarmlab {args}: {source}")]
    Spawn { args: String, source: std::io::Error },
    /// The subcommand changed nothing, because it needs confirmation to discard objects. The string lists those
    /// objects.
    #[error("{0}")]
    NeedsConsent(String),
    /// The subcommand failed with this message.
    #[error("{0}")]
    Failed(String),
}

/// The result of a command.
struct Ended {
    code: i32,
    /// Whether the learner stopped the command from the browser.
    stopped: bool,
    output: Output,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl AppState {
    /// Creates the state, with no pages connected. `wake_poller` wakes the poller.
    pub fn new(source: Source, wake_poller: Sender<()>) -> Arc<Self> {
        let changes = watch::Sender::new(());
        let printed = changes.clone();
        Arc::new(Self {
            source,
            terminals: Terminals::new(move || printed.send_replace(())),
            board: Mutex::default(),
            changes,
            activity: Mutex::default(),
            active: Mutex::default(),
            wake_poller,
        })
    }

    /// Subscribes to changes in the terminals and in the state that the browser displays.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Locks the state that the browser displays. Callers must not block while they hold the lock.
    pub fn board(&self) -> MutexGuard<'_, Board> {
        lock(&self.board)
    }

    /// Sets an entry in the state that the browser displays, and notifies the connected pages if the entry changed.
    pub fn show(&self, name: &str, value: Value) {
        if self.board().set(name, value) {
            self.changes.send_replace(());
        }
    }

    /// Records that a browser page has connected or disconnected.
    pub fn set_page_connected(&self, connected: bool) {
        let mut activity = lock(&self.activity);
        activity.pages = if connected { activity.pages + 1 } else { activity.pages.saturating_sub(1) };
        drop(activity);
        self.wake();
    }

    /// Returns whether any browser page is connected.
    pub fn has_pages(&self) -> bool {
        lock(&self.activity).pages > 0
    }

    /// Returns the chapter and step that the reader is viewing, the number of actions that may have changed the lab,
    /// and whether swarmlab itself is modifying the lab.
    pub fn position(&self) -> (Look, usize, bool) {
        let activity = lock(&self.activity);
        (activity.look.clone(), activity.actions, activity.pending_work > 0)
    }

    /// Like [`ActiveLab::open`], but caches the chapter, because parsing it on every click is too slow. Progress is always
    /// reloaded.
    pub fn active(&self) -> Result<ActiveLab, CliError> {
        self.active_lab_of(ProgressFile::load()?)
    }

    /// Like [`Self::active`], with progress that the caller has just loaded.
    pub fn active_lab_of(&self, progress_file: ProgressFile) -> Result<ActiveLab, CliError> {
        let open = progress_file.open()?.clone();
        let mut cache = lock(&self.active);
        if let Some((before, active)) = &mut *cache
            && *before == open
        {
            active.progress_file = progress_file;
            return Ok(active.clone());
        }
        let active = ActiveLab::open(None)?;
        *cache = Some((open, active.clone()));
        Ok(active)
    }

    /// Makes the poller poll immediately.
    pub fn wake(&self) {
        // Sending fails only while the process is exiting.
        let _ = self.wake_poller.send(());
    }

    /// Records an action that may have changed the lab.
    fn record_action(&self) {
        lock(&self.activity).actions += 1;
        self.wake();
    }

    /// Sends input to a terminal. Input that contains Enter triggers a poll, because the command may change the lab.
    pub fn send_input(&self, terminal: u32, keys: &[u8]) {
        self.terminals.send_input(terminal, keys);
        if keys.contains(&b'\r') {
            self.record_action();
        }
    }

    /// Handles a request from a browser page.
    pub fn handle(self: &Arc<Self>, message: ClientMessage) {
        match message {
            ClientMessage::Look { chapter, step } => {
                lock(&self.activity).look = Look { chapter, step };
                self.wake();
            }
            ClientMessage::Open(open) => self.in_background(move |app| {
                app.ensure_open(&open, &json!({ "do": "open" }));
            }),
            ClientMessage::Close => self.in_background(|app| {
                let result = app.swarmlab(&["stop"], false);
                app.show(Notice::Trouble.name(), result.err().map_or(Value::Null, |error| error.to_string().into()));
            }),
            ClientMessage::Run { open, step, command } => self.in_background(move |app| app.run(&open, &step, command)),
            ClientMessage::Halt { chapter, step, command } => {
                if let Some(running) = lock(&self.activity).running.remove(&name(&chapter, &step, command)) {
                    running.abandon();
                }
            }
            ClientMessage::Work { work, open: Some(open), step } if !self.is_open(&open.chapter) => {
                self.in_background(move |app| {
                    if app.ensure_open(&open, &json!({ "do": "work", "work": work.name(), "step": step })) {
                        app.work(work, step);
                    }
                });
            }
            ClientMessage::Work { work, step, .. } => self.work(work, step),
            ClientMessage::Pull { chapter, step } => self.pull(chapter, step),
            ClientMessage::Heard { name } => self.show(name.name(), Value::Null),
            ClientMessage::Terminal { name, rows, columns } => self.terminal(name, (rows, columns)),
            ClientMessage::Size { terminal, rows, columns } => self.terminals.resize(terminal, (rows, columns)),
            ClientMessage::File { id, node, request } => self.in_background(move |app| {
                let mut reply = json!(match app.active().and_then(|active| active.cluster()) {
                    Ok(cluster) => text_file::request(&*cluster, &node, &request),
                    Err(error) => Reply::Error { message: error.to_string() },
                });
                reply["id"] = id.into();
                app.show("file", reply);
            }),
            // Acknowledgements are handled per connection.
            ClientMessage::Seen { .. } => {}
        }
    }

    /// Returns whether this chapter's lab was running or being prepared at the last poll.
    fn is_open(&self, chapter: &str) -> bool {
        let board = self.board();
        let lab = board.get("lab");
        lab["chapter"] == chapter && lab["state"] != "off"
    }

    /// Returns whether pages may pull images. A pull uses the learner's credentials, so an untrusted book can't start one.
    pub fn can_pull(&self) -> bool {
        self.source.named.is_none()
    }

    /// Pulls the images that a step lacks. Their names come from the lab, never from the page.
    fn pull(self: &Arc<Self>, chapter: String, step: String) {
        let app = Arc::clone(self);
        let open = move |size| {
            if !app.can_pull() {
                return Err(OpenError::UntrustedBook);
            }

            let (_, lab) = app.source.content.lab(&chapter).map_err(CliError::from)?;
            let optional = Notices::of(&lab, &ProgressFile::load()?);
            let notice = optional.get(find_step(&lab, &step)?).filter(|notice| !notice.images.is_empty());
            let notice = notice.ok_or_else(|| CliError::usage("this step has no image to pull"))?;
            Opened::on_host(host_shell::pull(&notice.images), size).map_err(OpenError::Io)
        };

        let app = Arc::clone(self);
        self.terminals.open(PULL, (24, 100), "\r\n[done]", open, move || app.record_action());
        self.wake();
    }

    /// Forgets that a step's commands were run, and their output, because the learner is starting the step over.
    pub fn forget_runs(&self, chapter: &str, step: &Step) {
        lock(&self.activity).ran.remove(&format!("{chapter}/{}", step.id));
        for command in 0..step.commands.len() {
            self.show(&name(chapter, &step.id, command), Value::Null);
        }
    }

    /// Solves or resets a step in a separate terminal, where the command can also prompt for confirmation.
    fn work(self: &Arc<Self>, work: Work, step: String) {
        let mut activity = lock(&self.activity);
        let request = (work, step);
        // Ignore a repeated click.
        if activity.work_queue.contains(&request) {
            return;
        }
        let waits = activity.work_queue.iter().any(|(other, _)| *other == work);
        activity.work_queue.push(request.clone());
        activity.pending_work += 1;
        drop(activity);
        if !waits {
            self.begin(request);
        }
        self.wake();
    }

    fn begin(self: &Arc<Self>, (work, step): (Work, String)) {
        let (app, reader) = (Arc::clone(self), Arc::clone(self));
        let (done, retry) = ((work, step.clone()), step.clone());
        let ended = move || {
            let next = app.finish_work(&done);
            app.record_action();
            if let Some(next) = next {
                app.begin(next);
            }
        };
        let open = move |size| {
            let step = reader.active().and_then(|active| find_step(&active.lab, &step).map(|step| step.id.clone()));
            let mut command = host_shell::subcommand(work.name(), &step?);
            command.envs(host_shell::environment());
            Opened::on_host(command, size).map_err(OpenError::Io)
        };
        if !self.terminals.open(work.name(), (24, 100), "\r\n[done]", open, ended) {
            self.finish_work(&(work, retry));
        }
    }

    /// Marks an operation as finished, and returns the next one that is queued for the same terminal.
    fn finish_work(&self, done: &(Work, String)) -> Option<(Work, String)> {
        let mut activity = lock(&self.activity);
        activity.pending_work -= 1;
        activity.work_queue.retain(|queued| queued != done);
        activity.work_queue.iter().find(|(work, _)| *work == done.0).cloned()
    }

    fn in_background(self: &Arc<Self>, work: impl FnOnce(&Arc<Self>) + Send + 'static) {
        let app = Arc::clone(self);
        std::thread::spawn(move || {
            work(&app);
            app.record_action();
        });
    }

    fn terminal(self: &Arc<Self>, name: String, size: (u16, u16)) {
        let untrusted = self.source.named.is_some();
        let (app, reader) = (Arc::clone(self), Arc::clone(self));
        let node = name.clone();
        let open = move |size| match node.as_str() {
            LAB_NODE if untrusted => Err(OpenError::UntrustedBook),
            LAB_NODE => {
                let tools = ProgressFile::tools_dir()?;
                Opened::on_host(host_shell::shell(&tools), size).map_err(OpenError::Io)
            }
            node => {
                let cluster = reader.active()?.cluster()?;
                let shell = cluster.open_shell(node, size, &host_shell::environment());
                Opened::on_node(shell?).map_err(OpenError::Io)
            }
        };
        let exit_message = "\r\n[this shell has exited; press Enter to open a new one]";
        self.terminals.open(&name, size, exit_message, open, move || app.record_action());
    }

    /// Runs a swarmlab subcommand. If it fails, returns its error message.
    fn swarmlab(&self, args: &[&str], agreed: bool) -> Result<(), SubcommandError> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("swarmlab").args(args).stdin(Stdio::null()).env(PARENT_ASKS, "1");
        if agreed {
            command.env(AGREED, "1");
        }
        let output = command.output().map_err(|source| SubcommandError::Spawn { args: args.join(" "), source })?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        // Skip the progress messages that precede the error.
        let reason = stderr.rfind("swarmlab: ").map_or(&*stderr, |at| &stderr[at + "swarmlab: ".len()..]);
        match output.status.code() {
            Some(0) => Ok(()),
            Some(code) if code == i32::from(NEEDS_CONSENT) => {
                Err(SubcommandError::NeedsConsent(reason.trim().to_owned()))
            }
            _ => Err(SubcommandError::Failed(reason.trim().to_owned())),
        }
    }

    /// Starts a lab if necessary, and returns whether the lab is now running. If the learner has to confirm first,
    /// sends the browser a prompt that includes the `retry` request. The browser sends that request back once the
    /// learner confirms.
    fn ensure_open(self: &Arc<Self>, open: &Open, retry: &Value) -> bool {
        let running = self.active().ok().filter(|active| active.cluster().is_ok()).map(|active| active.lab.id.clone());
        if open.at.is_none() && running.as_ref() == Some(&open.chapter) {
            return true;
        }
        let ask = |text: &str, yes: &str, agreed: &str| {
            let mut request = retry.clone();
            request["chapter"] = open.chapter.clone().into();
            request["at"] = open.at.clone().into();
            (request["instead"], request["yes"]) = (open.instead.into(), open.yes.into());
            request[agreed] = true.into();
            self.show(Notice::Ask.name(), json!({ "text": text, "yes": yes, "word": request }));
        };
        if let Some(other) = running.filter(|other| *other != open.chapter) {
            if !open.instead {
                let text = format!(
                    "The lab for {other} is running. You can stop it now and resume it later where you left off."
                );
                ask(&text, &format!("Stop {other} and open {}", open.chapter), "instead");
                return false;
            }
            if let Err(why) = self.swarmlab(&["stop"], false) {
                self.show(Notice::Trouble.name(), why.to_string().into());
                return false;
            }
        }
        // Chapter and step names become command-line arguments, so accept only names that exist in the book.
        let known = self.source.content.lab(&open.chapter).map_err(CliError::from);
        let known =
            known.and_then(|(_, lab)| open.at.as_deref().map_or(Ok(()), |step| find_step(&lab, step).map(drop)));
        if let Err(error) = known {
            self.show(Notice::Trouble.name(), error.to_string().into());
            return false;
        }
        let mut args = vec!["start", &open.chapter];
        args.extend(open.at.iter().flat_map(|step| ["--at", step]));
        let labs = self.source.content.folder().map(|folder| folder.to_string_lossy().into_owned());
        args.extend(labs.iter().flat_map(|labs| ["--labs", labs]));
        lock(&self.activity).pending_work += 1;
        self.wake();
        let result = self.swarmlab(&args, open.yes);
        lock(&self.activity).pending_work -= 1;
        match result {
            Ok(()) => {
                self.show(Notice::Trouble.name(), Value::Null);
                true
            }
            Err(SubcommandError::NeedsConsent(what)) => {
                ask(&what, "Discard them", "yes");
                false
            }
            Err(why) => {
                self.show(Notice::Trouble.name(), why.to_string().into());
                false
            }
        }
    }

    /// Runs a command of a demo and publishes its output.
    fn run(self: &Arc<Self>, open: &Open, step: &str, command: usize) {
        let name = name(&open.chapter, step, command);
        if self.board().get(&name)["runs"] == true {
            return;
        }
        self.show(&name, json!({ "runs": true, "text": "" }));
        let retry = json!({ "do": "run", "step": step, "command": command });
        if !self.ensure_open(open, &retry) {
            self.show(&name, Value::Null);
            return;
        }
        let ran = self.active().and_then(|active| {
            let step = find_step(&active.lab, step)?.clone();
            let ended = self.command(&active, &step, command, &name)?;
            Ok((active, step, ended))
        });
        let (active, step, Ended { code, stopped, output }) = match ran {
            Ok(ran) => ran,
            Err(error) => {
                let text = error.to_string();
                return self.show(&name, json!({ "runs": false, "text": text, "code": 2, "expected": false }));
            }
        };
        // Stopping a command isn't a failure, just as with Ctrl-C.
        let expected = stopped || step.commands.get(command).is_some_and(|command| command.exit == code);
        let before = active.open_prerequisite(&step).filter(|_| !expected);
        let before = before.map(|step| json!({ "step": step.id, "title": step.title, "number": step.number }));
        let text = output.text();
        self.show(
            &name,
            json!({
                "runs": false, "text": text, "cut": output.cut, "code": code, "stopped": stopped, "expected": expected,
                "before": before,
            }),
        );
        if expected {
            self.record_success(active, &step, command);
        }
    }

    fn command(&self, active: &ActiveLab, step: &Step, at: usize, name: &str) -> Result<Ended, CliError> {
        let Some(command) = step.commands.get(at) else {
            return Err(CliError::usage(format!("step {} has no command number {}; reload the page", step.id, at + 1)));
        };
        let cluster = active.cluster()?;
        // Substitute this cluster's join tokens and ports.
        let line = active.with_tokens(&*cluster, step).into_iter().nth(at).unwrap_or_else(|| command.line.clone());
        if command.node == LAB_NODE {
            let done = lab_cluster::host_command::parse(&line).map_err(CliError::other)?.run(&*cluster)?;
            return Ok(Ended { code: done.exit_code, stopped: false, output: Output::of(&done.output) });
        }
        let (running, output) = run_command::begin(&*cluster, &command.node, &line)?;
        let running = Arc::new(running);
        lock(&self.activity).running.insert(name.to_owned(), Arc::clone(&running));
        let output = run_command::follow(&running, output, &mut |so_far| {
            self.show(name, json!({ "runs": true, "text": so_far.text(), "cut": so_far.cut }));
        });
        let ended = running.finish();
        let stopped = lock(&self.activity).running.remove(name).is_none();
        Ok(Ended { code: ended.map_err(EngineError::from)?, stopped, output })
    }

    /// Records that a demo's command exited as the book expects. After the demo's last outstanding command, evaluates
    /// the demo immediately. Waiting for the next poll could miss the demo: a fast reader may have moved on, and
    /// commands that run outside the nodes leave no shell history.
    fn record_success(&self, mut active: ActiveLab, step: &Step, command: usize) {
        let mut activity = lock(&self.activity);
        let ran = activity.ran.entry(format!("{}/{}", active.lab.id, step.id)).or_default();
        ran.push(command);
        let all = (0..step.commands.len()).all(|command| ran.contains(&command));
        drop(activity);
        let Some(cluster) = active.cluster().ok().filter(|_| all && active.state(&step.id) != StepState::Done) else {
            return;
        };
        if active.judge(&*cluster, step, LEARNER_WAIT, &mut |_| {}).failure().is_none() {
            let mut evidence = lab::Evidence::default();
            evidence.typed = lab::Typed::Exact;
            // The next poll reports any error in the progress file.
            let _ = active.credit(&*cluster, step, evidence);
        }
    }
}

/// Returns the key under which the output of a step's command is sent to the browser.
fn name(chapter: &str, step: &str, command: usize) -> String {
    format!("run:{chapter}/{step}/{command}")
}
