//! `swarmlab class open`: shows a teacher who is at which step and who needs help, while a class works.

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
use lab_runner::error::Failure;
use lab_runner::folder;
use lab_runner::listener::End;
use lab_teach::live_class::addresses;
use lab_teach::live_class::server::{self, serve};
use lab_teach::live_class::store::{Keeper, Kept};

/// How often a class that has changed is kept.
const KEEP: Duration = Duration::from_secs(5);

/// Arguments of `swarmlab class open`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Chapters (`chapter-3`, `3` or its word), or an assignment's folder [default: the one around here]
    #[arg(value_name = "CHAPTER|FOLDER")]
    what: Vec<String>,
    /// Where to listen: an address of this machine, a port, or both [default: port 7788 of all addresses]
    #[arg(long, value_name = "ADDR:PORT", value_parser = socket_address)]
    listen: Option<SocketAddr>,
    /// Begin a new class with a new code, even where one of the last hours could go on
    #[arg(long)]
    fresh: bool,
    /// How to tell the addresses
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
}

fn socket_address(text: &str) -> Result<SocketAddr, String> {
    let all = IpAddr::from(Ipv4Addr::UNSPECIFIED);
    let port = || text.parse().map(|port: u16| SocketAddr::new(all, port));
    let address = || text.parse().map(|address: IpAddr| SocketAddr::new(address, PORT));
    let whole = text.parse::<SocketAddr>().ok().or_else(|| port().ok()).or_else(|| address().ok());
    whole.ok_or_else(|| "an address of this machine, a port, or both, such as `192.168.1.5:7788`".to_owned())
}

fn plan(what: &[String], content: &Content) -> Result<Plan, Failure> {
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
        None => Failure::usage(
            "what does your class work on? Say a chapter, as in `swarmlab class open 2`, or an assignment's folder",
        ),
    })?;
    let class = Class::read(&home, content)?;
    Ok(Plan::of_assignment(&class.assignment.title, &class.any.exercises))
}

/// Holds the class until Ctrl-C.
pub fn run(args: &Args, content: &Content) -> Result<(), Failure> {
    let plan = plan(&args.what, content)?;
    let keeper = Keeper::open()?;
    let last = keeper.last()?.filter(|last| !args.fresh && last.room.plan == plan);
    let goes_on = last.is_some();
    let everywhere = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), PORT);
    let mut kept = match last {
        Some(last) => last,
        None => Kept::new(Room::new(plan), everywhere)?,
    };
    kept.listen = args.listen.unwrap_or(kept.listen);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(Failure::io("begin to listen"))?.block_on(hold(args, keeper, kept, goes_on))
}

async fn hold(args: &Args, mut keeper: Keeper, mut kept: Kept, goes_on: bool) -> Result<(), Failure> {
    let wanted = kept.listen;
    let refused = |error| {
        Failure::usage(format!(
            "cannot listen at {wanted}: {error}; `--listen` takes another port or address of this machine"
        ))
    };
    let listener = TcpListener::bind(wanted).await.map_err(refused)?;
    kept.listen = listener.local_addr().map_err(refused)?;
    let (at, port) = (kept.listen.ip(), kept.listen.port());
    // the page on this machine needs no TLS, but the loopback address
    let own = match at.is_unspecified() || at.is_loopback() {
        true => None,
        false => Some(TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(refused)?),
    };
    let mut reached = if at.is_unspecified() { addresses::own() } else { vec![at] };
    if reached.is_empty() {
        eprintln!("This machine is in no network: only its own labs can join.");
        reached.push(Ipv4Addr::LOCALHOST.into());
    }
    let code = kept.code()?;
    let reached: Vec<SocketAddr> = reached.into_iter().map(|address| SocketAddr::new(address, port)).collect();
    let first = reached.first().copied().unwrap_or(kept.listen);
    let class = Invitation { address: first.to_string(), code };
    let join = format!("swarmlab start --class {class}");
    let tls = TlsAcceptor::from(kept.identity.server().map_err(Failure::io("use the class's certificate"))?);
    let open = Arc::new(server::Class::new(kept.room.clone(), code, kept.page.clone(), join.clone()));
    for listener in [Some(listener), own].into_iter().flatten() {
        tokio::spawn(serve(listener, tls.clone(), open.clone()));
    }
    keeper.keep(&kept)?;
    let page = format!("http://127.0.0.1:{port}/{}", kept.page);
    let elsewhere = format!("https://{first}/{}", kept.page);
    match args.format {
        Format::Json => {
            say!("{}", json!({ "format_version": 1, "class": class, "page": page, "page_elsewhere": elsewhere }))
        }
        Format::Table => {
            say!("{}: your class is open.\n", kept.room.plan.title);
            say!("  students type   {join}");
            say!("  you look at     {page}");
            say!("  on a tablet     {elsewhere}");
            say!("                  (its browser warns that nobody vouches for this machine; you do: go on)\n");
            if goes_on {
                say!("It goes on with the class of before, so nobody has to join again; `--fresh` begins a new one.");
            }
            if let [_, others @ ..] = reached.as_slice()
                && !others.is_empty()
            {
                let others = others.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(", ");
                say!("Should {first} not be reached: this machine is also {others}.");
            }
            say!("Whoever has the page's address sees everybody: keep it to yourself. Ctrl-C closes the class.");
        }
    }
    let _ = std::io::stdout().flush();
    let mut end = End::new().map_err(Failure::io("wait for the end"))?;
    loop {
        let over = tokio::select! {
            () = end.comes() => true,
            () = tokio::time::sleep(KEEP) => false,
        };
        let room = open.room().clone();
        if over || room.version() != kept.room.version() {
            (kept.room, kept.at) = (room, now());
            // students are answered while a slow disk writes
            let keeping = tokio::task::spawn_blocking(move || {
                // a full disk is no reason to send the class home
                if let Err(failure) = keeper.keep(&kept) {
                    eprintln!("swarmlab: {failure}");
                }
                (keeper, kept)
            });
            (keeper, kept) = keeping.await.map_err(Failure::io("keep the class"))?;
        }
        if over {
            eprintln!("\nThe class is closed. The same command opens it again, with the same code, within 12 hours.");
            return Ok(());
        }
    }
}
