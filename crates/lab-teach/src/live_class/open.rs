//! Opens a live class: binds its listeners, resumes or creates its state, and saves that state until the class closes.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use classroom::room::Room;
use classroom::room::code::{Invitation, PORT};
use classroom::room::plan::Plan;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::addresses;
use super::server::{self, serve};
use super::store::{ClassStore, SavedClass};
use lab_learner::progress_file::student::now;
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::folder;
use lab_runner::listener::ShutdownSignal;

/// How often the class is saved to disk if it has changed.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);

/// The addresses and URLs of a class server that has just started.
pub struct Opened {
    /// The title of the chapter or assignment that the class works on.
    pub title: String,
    /// The address and code that students pass to `--class`.
    pub class: Invitation,
    /// The command that students run to join.
    pub join: String,
    /// The URL of the teacher's page on this machine.
    pub page: String,
    /// The URL of the teacher's page from other devices.
    pub remote_page: String,
    /// Every address of this machine that students may be able to reach. The first is the address in the `class` field.
    pub reached: Vec<SocketAddr>,
    /// Whether an earlier class was resumed.
    pub resumed: bool,
}

/// Returns the steps that a class works on. `targets` names chapters, or one assignment's directory.
pub fn plan(targets: &[String], content: &Content) -> Result<Plan, CliError> {
    let named = match targets {
        [only] if Path::new(only).is_dir() => Some(PathBuf::from(only)),
        _ => None,
    };
    if named.is_none() && !targets.is_empty() {
        let labs = targets.iter().map(|name| content.lab(name).map(|(_, lab)| lab)).collect::<Result<Vec<_>, _>>()?;
        return Ok(Plan::of_chapters(&labs));
    }

    let assignment_dir = folder::assignment(named.as_deref(), &[Path::new(".")]).map_err(|error| match named {
        Some(_) => error,
        None => CliError::usage(
            "no chapter or assignment given; pass a chapter, as in `swarmlab class open 2`, or an assignment folder",
        ),
    })?;
    let class = Class::read(&assignment_dir, content)?;
    Ok(Plan::of_assignment(&class.assignment.title, &class.any.exercises))
}

/// Runs the class server until the teacher presses Ctrl-C. Unless `fresh` is set, a recent class with the same plan is
/// resumed. `announce` is called once students can join.
pub fn run(plan: Plan, listen: Option<SocketAddr>, fresh: bool, announce: &dyn Fn(&Opened)) -> Result<(), CliError> {
    let store = ClassStore::open()?;
    let last = store.last()?.filter(|last| !fresh && last.room.plan == plan);
    let resumed = last.is_some();
    let any_address = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), PORT);
    let mut saved = match last {
        Some(last) => last,
        None => SavedClass::new(Room::new(plan), any_address)?,
    };
    saved.listen = listen.unwrap_or(saved.listen);

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(CliError::io("cannot start the server"))?.block_on(run_server(store, saved, resumed, announce))
}

async fn run_server(
    store: ClassStore,
    mut saved: SavedClass,
    resumed: bool,
    announce: &dyn Fn(&Opened),
) -> Result<(), CliError> {
    let (listen, listeners) = bind(saved.listen).await?;
    saved.listen = listen;

    let reached = reachable_addresses(listen);
    let code = saved.code()?;
    let address = reached.first().copied().unwrap_or(saved.listen);
    let invitation = Invitation { address: address.to_string(), code };
    let join = format!("swarmlab start --class {invitation}");

    let tls = TlsAcceptor::from(saved.identity.server().map_err(CliError::io("cannot load the class certificate"))?);
    let live_class = Arc::new(server::Class::new(saved.room.clone(), code, saved.page.clone(), join.clone()));
    for listener in listeners {
        tokio::spawn(serve(listener, tls.clone(), live_class.clone()));
    }

    store.save(&saved)?;
    let page = format!("http://127.0.0.1:{}/{}", listen.port(), saved.page);
    let remote_page = format!("https://{address}/{}", saved.page);
    announce(&Opened {
        title: saved.room.plan.title.clone(),
        class: invitation,
        join,
        page,
        remote_page,
        reached,
        resumed,
    });

    save_until_closed(store, saved, &live_class).await
}

/// Listens on `requested`, and returns the address that was bound, with all listeners.
pub async fn bind(requested: SocketAddr) -> Result<(SocketAddr, Vec<TcpListener>), CliError> {
    let failed = |error| {
        CliError::usage(format!(
            "cannot listen on {requested}: {error}; choose another port or local address with `--listen`"
        ))
    };
    let listener = TcpListener::bind(requested).await.map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    let mut listeners = vec![listener];

    // Also listen on loopback, which is the only address at which the teacher's web page is served without TLS.
    if !bound.ip().is_unspecified() && !bound.ip().is_loopback() {
        listeners.push(TcpListener::bind((Ipv4Addr::LOCALHOST, bound.port())).await.map_err(failed)?);
    }
    Ok((bound, listeners))
}

/// Returns the addresses at which students may reach a server that listens on `listen`, best first.
pub fn reachable_addresses(listen: SocketAddr) -> Vec<SocketAddr> {
    let ip = listen.ip();
    let mut reached = if ip.is_unspecified() { addresses::local_addresses() } else { vec![ip] };
    if reached.is_empty() {
        eprintln!("This machine isn't connected to a network, so students on other machines can't join.");
        reached.push(Ipv4Addr::LOCALHOST.into());
    }
    reached.into_iter().map(|address| SocketAddr::new(address, listen.port())).collect()
}

/// Saves the class whenever it has changed, and once more when the teacher presses Ctrl-C.
async fn save_until_closed(mut store: ClassStore, mut saved: SavedClass, open: &server::Class) -> Result<(), CliError> {
    let mut shutdown = ShutdownSignal::new().map_err(CliError::io("cannot install signal handlers"))?;
    loop {
        let closing = tokio::select! {
            () = shutdown.recv() => true,
            () = tokio::time::sleep(SAVE_INTERVAL) => false,
        };

        let room = open.room().clone();
        if closing || room.version() != saved.room.version() {
            saved.room = room;
            saved.at = now();
            // Write on another thread, so that a slow disk doesn't delay responses to students.
            let saving = tokio::task::spawn_blocking(move || {
                // A full disk shouldn't end the class.
                if let Err(failure) = store.save(&saved) {
                    eprintln!("swarmlab: {failure}");
                }
                (store, saved)
            });
            (store, saved) = saving.await.map_err(CliError::io("cannot save the class"))?;
        }

        if closing {
            eprintln!("\nThe class is closed. Run the same command within 12 hours to reopen it with the same code.");
            return Ok(());
        }
    }
}
