//! The hidden `swarmlab probe` command, which the runner executes in a node to send a check's HTTP or DNS requests.
//!
//! A check needs to see what a client in the container would see, but nodes and images may not include a client. So the
//! probe enters the container's network namespace and sends the requests itself.

mod ask;
mod container;
mod http;

use std::net::SocketAddr;
use std::process::ExitCode;

use lab::Reply;
use overlay_network::dns::{Wanted, lookup};

pub use ask::{Answer, ask};
pub use http::get;

use container::Container;

/// The exit code for a container that isn't running.
const NO_CONTAINER: u8 = 44;

const USAGE: &str = "swarmlab probe: expected `http URL COUNT [CONTAINER-ID]` or `dns CONTAINER-ID A|AAAA|PTR NAME`";

/// The entry point of `swarmlab probe`. `http URL COUNT [CONTAINER-ID]` prints one JSON line per response, and `dns
/// CONTAINER-ID RECORD NAME` prints the answer of the container's DNS server.
pub fn main(args: &[std::ffi::OsString]) -> ExitCode {
    let args: Vec<&str> = args.iter().filter_map(|a| a.to_str()).collect();
    match args.as_slice() {
        ["http", url, count, rest @ ..] if rest.len() < 2 => match count.parse() {
            Ok(count) => with_container(rest.first().copied(), async |inside| replies(url, count, inside).await),
            Err(_) => usage(),
        },
        ["dns", container, record, name] => {
            let wanted = match *record {
                "A" => Wanted::A,
                "AAAA" => Wanted::Aaaa,
                "PTR" => Wanted::Ptr,
                _ => return usage(),
            };
            with_container(Some(container), async |inside| records(name, wanted, inside).await)
        }
        _ => usage(),
    }
}

fn usage() -> ExitCode {
    eprintln!("{USAGE}");
    ExitCode::from(2)
}

/// Enters the container's network namespace, if a container is given, and only then starts the async runtime that sends
/// the requests.
fn with_container(id: Option<&str>, ask: impl AsyncFnOnce(Option<&Container>) -> Option<()>) -> ExitCode {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build();
    let found = id.map(|id| runtime().map(|runtime| runtime.block_on(Container::find(id))));
    let container = match found {
        None => None,
        Some(Ok(Ok(None))) => return ExitCode::from(NO_CONTAINER),
        Some(Ok(Ok(container))) => container,
        Some(Ok(Err(why))) => return fail(&why),
        Some(Err(why)) => return fail(&why),
    };
    let ended = |container: Option<&Container>| container.is_some_and(Container::ended);
    match container.as_ref().map(Container::enter_network) {
        Some(Err(_)) if ended(container.as_ref()) => return ExitCode::from(NO_CONTAINER),
        Some(Err(why)) => return fail(&why),
        Some(Ok(())) | None => {}
    }
    match runtime() {
        Ok(runtime) => match runtime.block_on(ask(container.as_ref())) {
            Some(()) => ExitCode::SUCCESS,
            None => fail("couldn't serialize the probe's result"),
        },
        Err(why) => fail(&why),
    }
}

fn fail(why: &(impl std::fmt::Display + ?Sized)) -> ExitCode {
    eprintln!("swarmlab probe: {why}");
    ExitCode::from(2)
}

fn print_json(answer: &impl serde::Serialize) -> Option<()> {
    println!("{}", serde_json::to_string(answer).ok()?);
    Some(())
}

async fn replies(url: &str, count: u32, inside: Option<&Container>) -> Option<()> {
    for _ in 0..count {
        let reply = match http::address(url, inside).await {
            Ok(addr) => get(url, addr).await,
            Err(why) => Reply::Err(why.to_string()),
        };
        print_json(&reply)?;
        if matches!(reply, Reply::Err(_)) {
            // Stop at the first failed request. It already decides the lab check's result, so further requests would
            // only waste time.
            break;
        }
    }
    Some(())
}

async fn records(name: &str, wanted: Wanted, inside: Option<&Container>) -> Option<()> {
    let answer = match inside.and_then(Container::name_server) {
        Some(server) => lookup(SocketAddr::new(server, 53), name, wanted).await,
        None => Err("the container has no DNS server in its /etc/resolv.conf".to_owned()),
    };
    print_json(&answer)
}
