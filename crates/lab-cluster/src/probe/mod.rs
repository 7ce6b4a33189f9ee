//! The hidden `swarmlab probe` command, which the runner executes in a node to send a check's HTTP or DNS requests.
//!
//! A check needs to see what a client in the container would see, but nodes and images may not include a client. So the
//! probe enters the container's network namespace and sends the requests itself. It also tries a learner's health
//! check, script, rules or query on inputs of the check's choosing.

mod ask;
mod container;
mod health;
mod http;
mod mock;

use std::net::SocketAddr;
use std::process::ExitCode;

use lab::Reply;
use overlay_network::dns::{Wanted, lookup};

pub use ask::{Answer, ask};
pub use http::get;

use container::Container;

/// The exit code for a container that isn't running.
const NO_CONTAINER: u8 = 44;

const USAGE: &str = "swarmlab probe: expected one of
  http URL COUNT [CONTAINER-ID]
  dns CONTAINER-ID A|AAAA|PTR NAME
  health CONTAINER-ID
  connect IP:PORT...
  mock PORT SCRIPT [PATH=BODY]...
  rules YAML SERIES...
  query PROMQL SERIES...
  stack FILE NAME";

/// How long `connect` waits for one address.
const CONNECT_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(900);

/// The timeout for the script of `mock`. The check's own timeout normally ends it first.
const SCRIPT_TIMEOUT: std::time::Duration = lab::limits::TIMEOUT;

/// The entry point of `swarmlab probe`. `http URL COUNT [CONTAINER-ID]` prints one JSON line per response, and `dns
/// CONTAINER-ID RECORD NAME` prints the answer of the container's DNS server. `health CONTAINER-ID` prints a
/// [`lab::HealthCheck`], and `connect` whether any of the addresses accepts a connection.
/// The book's page for authors describes `mock`, `rules` and `query`.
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
        ["health", container] => with_container(Some(container), async |inside| {
            print_json(&health::try_out(inside?).await.map_err(|error| error.to_string()))
        }),
        ["connect", addresses @ ..] => {
            println!("{}", addresses.iter().any(|address| accepts_connections(address)));
            ExitCode::SUCCESS
        }
        ["mock", port, script, routes @ ..] => with_mock(port, script, routes),
        ["rules", yaml, series @ ..] => print_lines(lab_programs::try_rules(yaml, series)),
        ["query", query, series @ ..] => print_lines(lab_programs::try_query(query, series)),
        _ => usage(),
    }
}

fn accepts_connections(address: &str) -> bool {
    address.parse().is_ok_and(|address| std::net::TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok())
}

/// Runs a shell script against a mock server. Succeeds if the script does.
fn with_mock(port: &str, script: &str, routes: &[&str]) -> ExitCode {
    let routes =
        routes.iter().map(|route| route.split_once('=').map(|(path, body)| mock::Route { path, status: 200, body }));
    let Some(routes) = routes.collect::<Option<Vec<_>>>() else { return usage() };
    let Ok(port) = port.parse() else { return usage() };

    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", script]);
    match mock::isolate().and_then(|()| mock::run(&mut shell, &[port], &routes, SCRIPT_TIMEOUT)) {
        Ok(trial) if trial.exit.is_some_and(|exit| exit.success()) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => fail(&format!("couldn't run the script against a mock server: {error}")),
    }
}

fn print_lines(lines: Result<Vec<String>, lab_programs::TrialError>) -> ExitCode {
    match lines {
        Ok(lines) => {
            println!("{}", lines.join("\n"));
            ExitCode::SUCCESS
        }
        Err(error) => fail(&error),
    }
}

fn usage() -> ExitCode {
    eprintln!("{USAGE}");
    ExitCode::from(2)
}

/// Why a probe has no result.
#[derive(Debug, thiserror::Error)]
enum ProbeError {
    #[error("the container isn't running")]
    NoContainer,
    #[error(transparent)]
    Runtime(#[from] std::io::Error),
    #[error(transparent)]
    Inspect(#[from] crate::engine::api::ApiError),
    #[error(transparent)]
    Enter(#[from] container::EnterNetworkError),
    #[error("couldn't serialize the probe's result")]
    Serialize,
}

/// Enters the container's network namespace, if a container is given, and only then starts the async runtime that sends
/// the requests.
fn with_container(id: Option<&str>, ask: impl AsyncFnOnce(Option<&Container>) -> Option<()>) -> ExitCode {
    let result = id
        .map(enter_container)
        .transpose()
        .and_then(|container| runtime()?.block_on(ask(container.as_ref())).ok_or(ProbeError::Serialize));
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(ProbeError::NoContainer) => ExitCode::from(NO_CONTAINER),
        Err(error) => fail(&error),
    }
}

fn enter_container(id: &str) -> Result<Container, ProbeError> {
    let container = runtime()?.block_on(Container::find(id))?.ok_or(ProbeError::NoContainer)?;
    match container.enter_network() {
        Ok(()) => Ok(container),
        Err(_) if container.ended() => Err(ProbeError::NoContainer),
        Err(error) => Err(error.into()),
    }
}

fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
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
