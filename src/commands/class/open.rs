//! `swarmlab class open`: runs a live class, which shows the teacher each student's current step and who needs help.

use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use classroom::room::Room;
use classroom::room::code::{Invitation, PORT};
use classroom::room::plan::Plan;
use serde_json::json;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use lab_cluster::host_command::Format;
use lab_learner::session::student::now;
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::folder;
use lab_runner::listener::ShutdownSignal;
use lab_teach::live_class::addresses;
use lab_teach::live_class::server::{self, serve};
use lab_teach::live_class::store::{ClassStore, SavedClass};

/// How often the class is saved to disk if it has changed.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);

/// Arguments of `swarmlab class open`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Chapter ids, numbers or names (`chapter-3`, `3`), or an assignment folder [default: the enclosing assignment
    /// folder]
    #[arg(value_name = "CHAPTER|FOLDER")]
    what: Vec<String>,
    /// Local address, port, or both to listen on [default: port 7788 on all addresses]
    #[arg(long, value_name = "ADDR:PORT", value_parser = socket_address)]
    listen: Option<SocketAddr>,
    /// Start a new class with a new code instead of resuming a recent one
    #[arg(long)]
    fresh: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
}

#[derive(Debug, thiserror::Error)]
#[error("expected a local IP address, a port, or both, such as `192.168.1.5:7788`")]
struct InvalidAddress;

fn socket_address(text: &str) -> Result<SocketAddr, InvalidAddress> {
    let all = IpAddr::from(Ipv4Addr::UNSPECIFIED);
    let port = || text.parse().map(|port: u16| SocketAddr::new(all, port));
    let address = || text.parse().map(|address: IpAddr| SocketAddr::new(address, PORT));
    let whole = text.parse::<SocketAddr>().ok().or_else(|| port().ok()).or_else(|| address().ok());
    whole.ok_or(InvalidAddress)
}

fn plan(what: &[String], content: &Content) -> Result<Plan, CliError> {
    let named = match what {
        [one] if Path::new(one).is_dir() => Some(PathBuf::from(one)),
        _ => None,
    };
    if named.is_none() && !what.is_empty() {
        let labs = what.iter().map(|name| content.lab(name).map(|(_, lab)| lab)).collect::<Result<Vec<_>, _>>()?;
        return Ok(Plan::of_chapters(&labs));
    }
    let home = folder::assignment(named.as_deref(), &[Path::new(".")]).map_err(|error| match named {
        Some(_) => error,
        None => CliError::usage(
            "no chapter or assignment given; pass a chapter, as in `swarmlab class open 2`, or an assignment folder",
        ),
    })?;
    let class = Class::read(&home, content)?;
    Ok(Plan::of_assignment(&class.assignment.title, &class.any.exercises))
}

/// Serves the class until Ctrl-C.
pub fn run(args: &Args, content: &Content) -> Result<(), CliError> {
    let plan = plan(&args.what, content)?;
    let store = ClassStore::open()?;
    let last = store.last()?.filter(|last| !args.fresh && last.room.plan == plan);
    let resumed = last.is_some();
    let everywhere = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), PORT);
    let mut saved = match last {
        Some(last) => last,
        None => SavedClass::new(Room::new(plan), everywhere)?,
    };
    saved.listen = args.listen.unwrap_or(saved.listen);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(CliError::io("cannot start the server"))?.block_on(run_server(args, store, saved, resumed))
}

async fn run_server(args: &Args, mut store: ClassStore, mut saved: SavedClass, resumed: bool) -> Result<(), CliError> {
    let wanted = saved.listen;
    let refused = |error| {
        CliError::usage(format!(
            "cannot listen on {wanted}: {error}; choose another port or local address with `--listen`"
        ))
    };
    let listener = TcpListener::bind(wanted).await.map_err(refused)?;
    saved.listen = listener.local_addr().map_err(refused)?;
    let (at, port) = (saved.listen.ip(), saved.listen.port());
    // The teacher's page is served without TLS only on the loopback address, so listen there too.
    let own = match at.is_unspecified() || at.is_loopback() {
        true => None,
        false => Some(TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(refused)?),
    };
    let mut reached = if at.is_unspecified() { addresses::local_addresses() } else { vec![at] };
    if reached.is_empty() {
        eprintln!("This machine isn't connected to a network, so only labs on this machine can join.");
        reached.push(Ipv4Addr::LOCALHOST.into());
    }
    let code = saved.code()?;
    let reached: Vec<SocketAddr> = reached.into_iter().map(|address| SocketAddr::new(address, port)).collect();
    let first = reached.first().copied().unwrap_or(saved.listen);
    let class = Invitation { address: first.to_string(), code };
    let join = format!("swarmlab start --class {class}");
    let tls = TlsAcceptor::from(saved.identity.server().map_err(CliError::io("cannot load the class certificate"))?);
    let open = Arc::new(server::Class::new(saved.room.clone(), code, saved.page.clone(), join.clone()));
    for listener in [Some(listener), own].into_iter().flatten() {
        tokio::spawn(serve(listener, tls.clone(), open.clone()));
    }
    store.save(&saved)?;
    let page = format!("http://127.0.0.1:{port}/{}", saved.page);
    let remote_page = format!("https://{first}/{}", saved.page);
    match args.format {
        Format::Json => {
            say!("{}", json!({ "format_version": 1, "class": class, "page": page, "page_elsewhere": remote_page }))
        }
        Format::Table => {
            say!("{}: your class is open.\n", saved.room.plan.title);
            say!("  students run    {join}");
            say!("  your page       {page}");
            say!("  on a tablet     {remote_page}");
            say!("                  (the browser warns about the self-signed certificate; it's yours, so continue)\n");
            if resumed {
                say!(
                    "Resumed the previous class, so students don't need to join again. Use `--fresh` to start a new one."
                );
            }
            if let [_, others @ ..] = reached.as_slice()
                && !others.is_empty()
            {
                let others = others.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(", ");
                say!("If students can't reach {first}, try this machine's other addresses: {others}.");
            }
            say!(
                "Anyone who has the page's address can see every student, so keep it private. Press Ctrl-C to \
             close the class."
            );
        }
    }
    let _ = std::io::stdout().flush();
    let mut end = ShutdownSignal::new().map_err(CliError::io("cannot install signal handlers"))?;
    loop {
        let over = tokio::select! {
            () = end.recv() => true,
            () = tokio::time::sleep(SAVE_INTERVAL) => false,
        };
        let room = open.room().clone();
        if over || room.version() != saved.room.version() {
            (saved.room, saved.at) = (room, now());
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
        if over {
            eprintln!("\nThe class is closed. Run the same command within 12 hours to reopen it with the same code.");
            return Ok(());
        }
    }
}
