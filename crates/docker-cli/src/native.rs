//! The Linux implementation of [`Host`], and the CLI's entry point.

mod archive;
mod compose_plugin;
mod credential_helper;
mod keys;
mod stdio;
mod terminal;
mod transport;

use crate::client::{ByteStream, Client, ClientError, Request, Response};
use crate::command::{Action, Global, Job, read};
use crate::commands;
use crate::context::{Context, Conversation, FileKind, Host, Local, Packing, Renamed};
use crate::error::{CliError, Result};
use docker_api::ApiVersion;
use docker_api::time::UnixTime;
use docker_endpoint::{Address, ConnectOptions, Endpoint};
use std::cell::RefCell;
use std::ffi::OsString;
use std::io::{IsTerminal, Read};
use std::process::ExitCode;
use std::task::Poll;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};

pub use credential_helper::stored_login;

/// Runs the CLI and returns Docker's exit code. `args` must not include the program name.
pub fn main(args: impl Iterator<Item = OsString>) -> ExitCode {
    main_observed(args, |_, _| {})
}

/// Like [`main`], and calls `observe` with the arguments and the error message, which is empty if there is none.
pub fn main_observed(args: impl Iterator<Item = OsString>, observe: impl FnOnce(&[String], &str)) -> ExitCode {
    let args: Vec<String> = args.map(|arg| arg.to_string_lossy().into_owned()).collect();
    let result = run(&args);
    observe(&args, result.as_ref().err().map_or("", |error| &error.message));
    exit_code(result)
}

/// Prints the settings that deploying `file` as `stack` would change, one per line, and changes nothing. Docker has no such
/// command. Fails if the file couldn't be deployed.
pub fn print_stack_drift(file: &str, stack: &str) -> ExitCode {
    let file = file.to_owned();
    let stack = stack.to_owned();
    let job: Job =
        Box::new(move |context| Box::pin(async move { commands::stack::drift::print(context, &file, &stack).await }));

    let global = crate::flags::parse_flags::<Global>(&[], false).map_err(|error| CliError::new(error.to_string()));
    exit_code(global.and_then(|global| run_job(global.flags, job, "docker stack deploy".to_owned())))
}

fn exit_code(result: Result) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            if !error.message.is_empty() {
                stdio::err(format!("{}\n", error.message).as_bytes());
            }
            ExitCode::from(error.code)
        }
    }
}

fn run(args: &[String]) -> Result {
    if let Ok(parsed) = crate::flags::parse_flags::<Global>(args, false)
        && parsed.args.first().is_some_and(|word| word == "compose")
    {
        return Err(compose_plugin::exec(&parsed.flags, &parsed.args[1..]));
    }

    let (global, action) = read(&commands::root(), args)?;
    match action {
        Action::Print(page) => stdio::out(page.as_bytes()),
        Action::Remind(page) => stdio::err(page.as_bytes()),
        Action::Run { job, path } => run_job(global, job, path)?,
    }
    Ok(())
}

/// Runs the command named `path` against the engine that the global flags select.
fn run_job(global: Global, job: Job, path: String) -> Result {
    let endpoint = match engine(&global) {
        // Don't let a broken current context stop the `docker context` commands, because users need those commands to
        // repair the context.
        Err(_) if path.starts_with("docker context ") => Endpoint::open(Address::parse("").map_err(CliError::new)?),
        found => found?,
    };
    let version = match std::env::var("DOCKER_API_VERSION") {
        Ok(text) if !text.is_empty() => {
            let text = text.trim_start_matches('v');
            Some(text.parse::<ApiVersion>().map_err(|e| CliError::new(format!("DOCKER_API_VERSION: {e}")))?)
        }
        _ => None,
    };

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|e| CliError::new(format!("cannot start the async runtime: {e}")))?;

    let settings = Some(global.config).filter(|folder| !folder.is_empty());
    let host_flag = global.host.into_iter().next().unwrap_or_default();
    let host = Native { endpoint, settings, context_flag: global.context, host_flag, interrupts: RefCell::default() };
    let context = Context { client: Client::new(Box::new(host), version), path };

    let result = runtime.block_on(job(&context));
    // Shut down without waiting for other threads, because one of them may still be blocked reading standard input.
    runtime.shutdown_background();
    result
}

/// Resolves the engine endpoint from the global flags and the environment.
fn engine(global: &Global) -> Result<Endpoint> {
    if !global.host.is_empty() && !global.context.is_empty() {
        return Err(CliError::new("conflicting options: cannot specify both --host and --context"));
    }
    let options = ConnectOptions {
        hosts: &global.host,
        context: &global.context,
        settings: &global.config,
        tls: global.tls,
        verify: global.tlsverify,
        authority: &global.tlscacert,
        certificate: &global.tlscert,
        key: &global.tlskey,
    };
    docker_endpoint::find(&options, &|name| std::env::var(name).ok())
        .map_err(|reason| CliError::new(format!("Failed to initialize: {reason}")))
}

/// The Linux implementation of [`Host`].
struct Native {
    endpoint: Endpoint,
    /// The value of `--config`.
    settings: Option<String>,
    /// The value of `--context`.
    context_flag: String,
    /// The value of `--host`.
    host_flag: String,
    /// The SIGINT listener, which is created by the first call to `interrupted`. If an interrupt arrives while no call
    /// is waiting, the listener remembers it, and the next call completes immediately.
    interrupts: RefCell<Option<Signal>>,
}

impl Host for Native {
    fn send(&self, request: Request) -> Local<'_, std::result::Result<Response, ClientError>> {
        Box::pin(transport::send(&self.endpoint, request))
    }

    fn converse(&self, request: Request) -> Local<'_, std::result::Result<Box<dyn Conversation>, ClientError>> {
        Box::pin(transport::converse(&self.endpoint, request))
    }

    fn relay(&self) -> Local<'_, std::result::Result<(), ClientError>> {
        Box::pin(transport::relay(&self.endpoint))
    }

    fn run_credential_helper(&self, name: &str, action: &str, input: &str) -> std::result::Result<String, String> {
        credential_helper::run(name, action, input).map_err(|error| error.to_string())
    }

    fn now(&self) -> UnixTime {
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        UnixTime::new(now.as_secs() as i64, now.subsec_nanos())
    }

    fn sleep(&self, duration: Duration) -> Local<'_, ()> {
        Box::pin(tokio::time::sleep(duration))
    }

    fn interrupted(&self) -> Local<'_, ()> {
        Box::pin(std::future::poll_fn(|cx| {
            let mut interrupts = self.interrupts.borrow_mut();
            if interrupts.is_none() {
                *interrupts = signal(SignalKind::interrupt()).ok();
            }
            match interrupts.as_mut().map(|interrupts| interrupts.poll_recv(cx)) {
                Some(Poll::Ready(Some(()))) => Poll::Ready(()),
                _ => Poll::Pending,
            }
        }))
    }

    fn env(&self, name: &str) -> Option<String> {
        std::env::var(name).ok()
    }

    fn folder(&self) -> String {
        std::env::current_dir().map_or_else(|_| "/".into(), |folder| folder.to_string_lossy().into_owned())
    }

    fn read_file(&self, path: &str, limit: usize) -> std::result::Result<Vec<u8>, String> {
        let file = std::fs::File::open(path).map_err(|e| stdio::reason(&e))?;
        let mut out = Vec::new();
        file.take(limit as u64 + 1).read_to_end(&mut out).map_err(|e| stdio::reason(&e))?;
        if out.len() > limit {
            return Err(format!("file is larger than {limit} bytes"));
        }
        Ok(out)
    }

    fn open_input(&self, path: Option<&str>) -> std::result::Result<ByteStream, String> {
        stdio::open(path).map_err(|error| error.to_string())
    }

    fn create_file(&self, path: &str, content: &str) -> std::result::Result<(), String> {
        use std::io::Write;
        let mut file = std::fs::File::create_new(path).map_err(|e| format!("open {path}: {}", stdio::reason(&e)))?;
        file.write_all(content.as_bytes()).map_err(|e| stdio::reason(&e))
    }

    fn look(&self, path: &str, follow: bool) -> std::result::Result<FileKind, String> {
        archive::look(path, follow).map_err(|error| stdio::reason(&error))
    }

    fn pack(&self, packing: Packing) -> std::result::Result<ByteStream, String> {
        archive::pack(packing).map_err(|error| error.to_string())
    }

    fn unpack<'a>(
        &'a self,
        archive: ByteStream,
        folder: &'a str,
        renamed: Renamed,
    ) -> Local<'a, std::result::Result<(), String>> {
        Box::pin(
            async move { archive::unpack(archive, folder.into(), renamed).await.map_err(|error| error.to_string()) },
        )
    }

    fn settings(&self) -> String {
        if let Some(folder) = &self.settings {
            return folder.clone();
        }
        match (self.env("DOCKER_CONFIG"), self.env("HOME")) {
            (Some(folder), _) if !folder.is_empty() => folder,
            (_, Some(home)) => format!("{home}/.docker"),
            _ => ".docker".into(),
        }
    }

    fn named(&self) -> (&str, &str) {
        (&self.context_flag, &self.host_flag)
    }

    fn list_folder(&self, path: &str) -> std::result::Result<Vec<String>, String> {
        let found = std::fs::read_dir(path).map_err(|e| stdio::reason(&e))?;
        found
            .map(|entry| Ok(entry.map_err(|e| stdio::reason(&e))?.file_name().to_string_lossy().into_owned()))
            .collect()
    }

    fn remove_folder(&self, path: &str) -> std::result::Result<(), String> {
        match std::fs::remove_dir_all(path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(stdio::reason(&error)),
            _ => Ok(()),
        }
    }

    fn make_folder(&self, path: &str) -> std::result::Result<(), String> {
        use std::os::unix::fs::DirBuilderExt;
        let result = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
        result.map_err(|e| format!("mkdir {path}: {}", stdio::reason(&e)))
    }

    fn write_file<'a>(&'a self, path: &'a str, content: ByteStream) -> Local<'a, std::result::Result<(), String>> {
        Box::pin(async move { stdio::write(path, content).await.map_err(|error| error.to_string()) })
    }

    fn read_line(&self) -> std::result::Result<String, String> {
        let mut line = String::new();
        std::io::stdin().read_line(&mut line).map_err(|e| stdio::reason(&e))?;
        Ok(line)
    }

    fn read_secret(&self, prompt: &str) -> std::result::Result<String, String> {
        if !self.stdin_is_terminal() {
            return self.read_line();
        }
        stdio::out(prompt.as_bytes());
        let hidden = terminal::Mode::hidden().map_err(|error| format!("cannot disable terminal echo: {error}"))?;
        let line = self.read_line();
        drop(hidden);
        stdio::out(b"\n");
        line
    }

    fn out(&self, bytes: &[u8]) {
        stdio::out(bytes);
    }

    fn err(&self, bytes: &[u8]) {
        stdio::err(bytes);
    }

    fn stdin_is_terminal(&self) -> bool {
        std::io::stdin().is_terminal()
    }

    fn stdout_is_terminal(&self) -> bool {
        std::io::stdout().is_terminal()
    }

    fn terminal_size(&self) -> Option<(u16, u16)> {
        terminal::size()
    }
}
