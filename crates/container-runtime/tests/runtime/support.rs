//! A small test harness that filters test cases by name and gives each case its own container runtime.

use std::future::Future;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use container_runtime::*;
use tokio::sync::broadcast;

/// The fixture that each test case receives.
pub struct Lab {
    pub runtime: Runtime,
    pub events: broadcast::Sender<Event>,
    pub dir: PathBuf,
    pub rootless: bool,
}

pub type Case = (&'static str, fn(Lab) -> Pin<Box<dyn Future<Output = Lab>>>);

pub async fn open(dir: &Path, rootless: bool) -> Lab {
    let cgroups = if rootless { CgroupMode::Ignore } else { CgroupMode::Enforce { parent: group_of(dir) } };
    // Set `RUNTIME_TEST_EXE` to use another binary as the shim, for example to benchmark it.
    let shim_exe = std::env::var_os("RUNTIME_TEST_EXE").unwrap_or("/proc/self/exe".into()).into();
    let events = broadcast::Sender::new(1024);
    let sender = events.clone();
    // Sending fails if there are no subscribers, which is fine.
    let listener = move |event| drop(sender.send(event));
    let runtime = Runtime::open(dir, Options { shim_exe, cgroups, host: None }, listener).await.unwrap();
    Lab { runtime, events, dir: dir.to_owned(), rootless }
}

/// Returns the parent cgroup for a test case. Each case has its own, so that cases can't affect each other.
pub fn group_of(dir: &Path) -> String {
    format!("swarmlab-test/{}/{}", std::process::id(), dir.file_name().unwrap().to_string_lossy())
}

impl Lab {
    /// Simulates a daemon restart.
    pub async fn restart(self) -> Lab {
        let Lab { runtime, dir, rootless, .. } = self;
        drop(runtime);
        open(&dir, rootless).await
    }

    pub async fn create(&self, config: ContainerConfig) -> ContainerId {
        self.runtime.create(config).await.unwrap().id
    }

    /// Runs a shell command to completion and returns its exit code and output.
    pub async fn sh(&self, line: &str) -> (i32, String) {
        self.run(sh(line)).await
    }

    pub async fn run(&self, config: ContainerConfig) -> (i32, String) {
        let id = self.create(config).await;
        self.runtime.start(&id).await.unwrap();
        let state = within(self.runtime.wait(&id, false)).await.unwrap();
        let out = self.log(&id).await;
        self.runtime.remove(&id, false).await.unwrap();
        (state.exit_code, out)
    }

    pub async fn log(&self, id: &ContainerId) -> String {
        collect(self.runtime.logs(id, LogOptions::default()).await.unwrap()).await
    }

    pub async fn exec(&self, id: &ContainerId, line: &str) -> (i32, String) {
        let args = ["/bin/sh", "-c", line].map(String::from).to_vec();
        let exec = self.runtime.exec_create(id, ExecConfig { args, ..Default::default() }).unwrap();
        output(self.runtime.exec_start(&exec).await.unwrap()).await
    }
}

pub fn sh(line: &str) -> ContainerConfig {
    ContainerConfig {
        image: "swarmlab/tools:1.0".into(),
        cmd: Some(["/bin/sh", "-c", line].map(String::from).to_vec()),
        ..Default::default()
    }
}

pub async fn collect(mut lines: tokio::sync::mpsc::Receiver<Result<LogLine>>) -> String {
    let mut out = Vec::new();
    while let Some(l) = within(lines.recv()).await {
        out.extend(l.unwrap().bytes);
    }
    String::from_utf8_lossy(&out).into_owned()
}

pub async fn output(mut a: Attached) -> (i32, String) {
    let mut out = Vec::new();
    while let Some(o) = within(a.output.recv()).await {
        match o {
            Output::Stdout(b) | Output::Stderr(b) => out.extend(b),
            Output::Exit(code) => return (code, String::from_utf8_lossy(&out).into_owned()),
        }
    }
    panic!("the stream ended without a status; output so far: {}", String::from_utf8_lossy(&out));
}

/// Applies a timeout, so that no test hangs forever.
pub async fn within<T>(f: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), f).await.expect("timed out after one minute")
}

/// Runs the selected cases as root, if possible, and again in a copy of this process inside a user namespace.
pub fn run(args: Vec<String>) -> ExitCode {
    let has = |flag: &str| args.iter().any(|arg| arg == flag);
    let is_rootless_copy = has("rootless-inside");
    if has("--list") {
        list_cases(has("--ignored"));
        return ExitCode::SUCCESS;
    }
    if !is_rootless_copy && !test_skip::require(test_skip::Capability::Namespaces) {
        return ExitCode::SUCCESS;
    }

    let base = if is_rootless_copy { Some(PathBuf::from("/state")) } else { test_skip::dir_for_layers() };
    let Some(base) = base else { return ExitCode::SUCCESS };
    let has_root = !is_rootless_copy
        && test_skip::Capability::Root.probe()
        && [test_skip::Capability::Cgroups, test_skip::Capability::Ptrace].into_iter().all(test_skip::require);

    // Run the root and rootless suites concurrently, because most cases wait on processes and use little CPU.
    let state = tempfile::tempdir_in(&base).unwrap();
    let rootless_child = if is_rootless_copy {
        None
    } else {
        let copy_args: Vec<String> = std::iter::once("rootless-inside".into()).chain(args.iter().cloned()).collect();
        Some(crate::sandbox::rootless(&copy_args, state.path()))
    };
    let results = if has_root || is_rootless_copy { run_cases(&args, &base, is_rootless_copy) } else { Vec::new() };
    let mut code = summarize(&results);
    if let Some(child) = rootless_child {
        let output = child.wait_with_output().unwrap();
        eprint!("{}", String::from_utf8_lossy(&output.stderr));
        print!("{}", String::from_utf8_lossy(&output.stdout));
        code |= output.status.code().unwrap_or(1);
    }
    ExitCode::from(code as u8)
}

/// Prints how many cases passed, and returns the exit code.
fn summarize(results: &[bool]) -> i32 {
    let failed = results.iter().filter(|passed| !**passed).count();
    let verdict = if failed == 0 { "ok" } else { "FAILED" };
    println!("\ntest result: {verdict}. {} passed; {failed} failed\n", results.len() - failed);

    i32::from(failed > 0)
}

/// Lists either the ignored cases or the others, for `cargo nextest`, which runs each case in its own process.
fn list_cases(ignored: bool) {
    for (name, _) in crate::cases::ALL.iter() {
        let is_ignored = *name == "measure";
        if is_ignored == ignored {
            println!("{name}: test");
        }
    }
}

fn is_selected(name: &str, args: &[String]) -> bool {
    let filters: Vec<&String> = args.iter().filter(|arg| !arg.starts_with('-') && *arg != "rootless-inside").collect();
    if filters.is_empty() {
        // The benchmark only runs when it is selected by name.
        return name != "measure";
    }
    let exact = args.iter().any(|arg| arg == "--exact");
    filters.into_iter().any(|filter| if exact { name == filter } else { name.contains(filter) })
}

/// Runs the selected cases, and returns for each whether it passed.
fn run_cases(args: &[String], base: &Path, rootless: bool) -> Vec<bool> {
    let mode = if rootless { "rootless" } else { "root" };

    let mut results = Vec::new();
    for (name, case) in crate::cases::ALL.iter().filter(|(name, _)| is_selected(name, args)) {
        let started = Instant::now();
        let dir = tempfile::tempdir_in(base).unwrap();
        let passed = std::panic::catch_unwind(|| run_case(dir.path(), rootless, *case)).is_ok();
        println!("test {mode}::{name} ... {} ({:?})", if passed { "ok" } else { "FAILED" }, started.elapsed());
        if !passed {
            // Keep the state directory for debugging.
            println!("state kept in {}", dir.keep().display());
        }
        results.push(passed);
    }

    if !rootless {
        remove_group(&format!("swarmlab-test/{}", std::process::id()));
    }
    results
}

fn run_case(dir: &Path, rootless: bool, case: fn(Lab) -> Pin<Box<dyn Future<Output = Lab>>>) {
    let rt = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    rt.block_on(async {
        let lab = open(dir, rootless).await;
        let lab = case(lab).await;
        for c in lab.runtime.list() {
            lab.runtime.remove(&c.id, true).await.unwrap();
        }
        // Check that no mounts, cgroups or container files were left behind.
        let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap();
        assert!(!mounts.contains(dir.to_str().unwrap()), "a mount was left behind:\n{mounts}");
        assert_eq!(std::fs::read_dir(dir.join("containers")).unwrap().count(), 0);
        remove_group(&group_of(dir));
    });
}

fn remove_group(own: &str) {
    for hierarchy in std::fs::read_dir("/sys/fs/cgroup").into_iter().flatten().flatten() {
        let dir = hierarchy.path().join(own);
        if dir.join("cgroup.procs").exists() {
            // This fails if a container's cgroup was left behind.
            std::fs::remove_dir(&dir).unwrap_or_else(|e| panic!("{}: {e}", dir.display()));
        }
    }
}

/// Lets a closure modify a value in the middle of a method chain.
pub trait Tap: Sized {
    fn tap(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }
}

impl Tap for ContainerConfig {}

impl Lab {
    /// Waits until the container's log contains `text`.
    pub async fn until_log(&self, id: &ContainerId, text: &str) {
        let mut lines = self.runtime.logs(id, LogOptions { follow: true, ..Default::default() }).await.unwrap();
        let mut all = String::new();
        while let Some(l) = within(lines.recv()).await {
            all.push_str(&String::from_utf8_lossy(&l.unwrap().bytes));
            if all.contains(text) {
                return;
            }
        }
        panic!("{text:?} never appeared in the log: {all:?}");
    }
}
