//! Ctrl-C and SIGTERM end a run cleanly: the cluster goes, then the process.

use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};

use crate::engine::Cluster;

/// What a shell reports for a command that Ctrl-C ended.
const EXIT_INTERRUPTED: i32 = 130;

static WATCHER: Once = Once::new();
static STOPPING: AtomicBool = AtomicBool::new(false);
/// What is said besides.
static FAREWELL: Mutex<&str> = Mutex::new("the cluster is being removed");
static CURRENT: Mutex<Option<Arc<dyn Cluster>>> = Mutex::new(None);

fn current() -> MutexGuard<'static, Option<Arc<dyn Cluster>>> {
    CURRENT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Forgets the cluster when dropped.
pub struct Guard(());

impl Drop for Guard {
    fn drop(&mut self) {
        *current() = None;
    }
}

/// Until the guard is dropped, a signal ends this cluster before the process; one that is to be kept is let alone.
pub fn end_on_signal(cluster: &Arc<dyn Cluster>, keep: bool) -> Guard {
    if !keep {
        *current() = Some(Arc::clone(cluster));
    }
    watch();
    Guard(())
}

/// What somebody who stops this process should know.
pub fn farewell(words: &'static str) {
    *FAREWELL.lock().unwrap_or_else(PoisonError::into_inner) = words;
}

/// Never returns once the process is being stopped: what then fails in a cluster that is being removed is no result.
pub fn hold_if_stopping() {
    while STOPPING.load(Ordering::SeqCst) {
        std::thread::park();
    }
}

/// Begins to watch for signals. While a cluster boots there is none to end yet: the sandbox sees that its runner went.
pub fn watch() {
    WATCHER.call_once(|| {
        let watcher = std::thread::Builder::new().name("signals".into()).spawn(|| {
            let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return };
            runtime.block_on(async {
                let Ok(mut term) = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate()) else {
                    return;
                };
                tokio::select! {
                    _ = tokio::signal::ctrl_c() => {}
                    _ = term.recv() => {}
                }
            });
            STOPPING.store(true, Ordering::SeqCst);
            // `eprintln!` panics if nobody reads any more, and the process would then never exit.
            let farewell = *FAREWELL.lock().unwrap_or_else(PoisonError::into_inner);
            let _ = writeln!(std::io::stderr(), "\nswarmlab: stopped; {farewell}");
            let cluster = current().take();
            if let Some(Err(error)) = cluster.map(|cluster| cluster.shutdown()) {
                let _ = writeln!(std::io::stderr(), "swarmlab: {error}");
            }
            std::process::exit(EXIT_INTERRUPTED);
        });
        if let Err(error) = watcher {
            eprintln!("swarmlab: Ctrl-C will not end the cluster cleanly: {error}");
        }
    });
}
