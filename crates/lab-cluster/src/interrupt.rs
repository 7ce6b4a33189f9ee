//! Handles Ctrl-C and SIGTERM by shutting down the cluster before the process exits.

use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};

use crate::engine::Cluster;

/// The exit code that a shell reports after Ctrl-C.
const EXIT_INTERRUPTED: i32 = 130;

static WATCHER: Once = Once::new();
static STOPPING: AtomicBool = AtomicBool::new(false);
static HAS_STOOD_DOWN: AtomicBool = AtomicBool::new(false);
/// The explanation that is printed when the process is interrupted.
static EXIT_MESSAGE: Mutex<&str> = Mutex::new("the cluster is being removed");
static CURRENT: Mutex<Option<Arc<dyn Cluster>>> = Mutex::new(None);

fn current() -> MutexGuard<'static, Option<Arc<dyn Cluster>>> {
    CURRENT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// While this guard exists, Ctrl-C or SIGTERM shuts down the cluster that was registered with [`end_on_signal`].
pub struct Guard(());

impl Drop for Guard {
    fn drop(&mut self) {
        *current() = None;
    }
}

/// Arranges for Ctrl-C or SIGTERM to shut down `cluster`, unless `keep` is set. This lasts until the returned guard is
/// dropped.
pub fn end_on_signal(cluster: &Arc<dyn Cluster>, keep: bool) -> Guard {
    if !keep {
        *current() = Some(Arc::clone(cluster));
    }
    watch();
    Guard(())
}

/// Sets the explanation that is printed when the process is interrupted.
pub fn set_exit_message(message: &'static str) {
    *EXIT_MESSAGE.lock().unwrap_or_else(PoisonError::into_inner) = message;
}

/// Blocks forever if the process is being interrupted, so that failures caused by the shutdown aren't reported as
/// results.
pub fn hold_if_stopping() {
    while STOPPING.load(Ordering::SeqCst) {
        std::thread::park();
    }
}

/// Installs the signal handler. A cluster that is still booting needs no cleanup, because its sandbox exits with this
/// process.
pub fn watch() {
    WATCHER.call_once(|| {
        if let Err(error) = std::thread::Builder::new().name("signals".into()).spawn(exit_on_signal) {
            eprintln!(
                "swarmlab: couldn't set up Ctrl-C handling, so pressing Ctrl-C won't shut down the cluster cleanly: \
                 {error}"
            );
        }
    });
}

/// Leaves later signals to the caller, which has installed handlers of its own.
pub fn stand_down() {
    HAS_STOOD_DOWN.store(true, Ordering::SeqCst);
}

fn exit_on_signal() {
    let Ok(runtime) = crate::engine::runtime() else { return };
    runtime.block_on(await_signal());
    if HAS_STOOD_DOWN.load(Ordering::SeqCst) {
        return;
    }
    STOPPING.store(true, Ordering::SeqCst);

    // Print with `writeln!` and ignore errors. `eprintln!` would panic if stderr is closed, and this thread would never
    // reach the `exit` call below.
    let exit_message = *EXIT_MESSAGE.lock().unwrap_or_else(PoisonError::into_inner);
    let _ = writeln!(std::io::stderr(), "\nswarmlab: stopped; {exit_message}");

    let cluster = current().take();
    if let Some(Err(error)) = cluster.map(|cluster| cluster.shutdown()) {
        let _ = writeln!(std::io::stderr(), "swarmlab: {error}");
    }
    std::process::exit(EXIT_INTERRUPTED);
}

async fn await_signal() {
    let Ok(mut term) = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate()) else { return };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        _ = term.recv() => {}
    }
}
