//! `nslookup [-type=a|aaaa|ptr] NAME [SERVER]`, with BusyBox's output format.
//!
//! Without a type, it queries A and AAAA records for a name, and the PTR record for an address. Unlike BusyBox, it
//! omits empty sections and prints each distinct failure only once. Interactive mode and other record types are not
//! supported.

use std::net::IpAddr;
use std::process::ExitCode;

use crate::installed::explain;
use crate::resolve::{Data, Kind, Reply, Resolver, arpa, is_name};

const USAGE: &str = "usage: nslookup [-type=a|aaaa|ptr] NAME [SERVER]";

/// An invalid or unsupported command line.
#[derive(Debug, thiserror::Error)]
enum UsageError {
    #[error("unsupported record type '{0}'")]
    UnsupportedType(String),
    #[error("unknown option {0}")]
    UnknownOption(String),
    #[error("missing name")]
    MissingName,
    #[error("too many arguments")]
    TooManyArguments,
    #[error("'{0}' is not a valid DNS name")]
    InvalidName(String),
}

struct Options<'a> {
    name: &'a str,
    server: Option<&'a str>,
    kinds: Option<Vec<Kind>>,
}

pub(super) fn supports(args: &[String]) -> bool {
    read(args).is_ok()
}

pub(super) fn main(args: Vec<String>) -> ExitCode {
    read(&args).and_then(run).unwrap_or_else(|error| {
        explain("nslookup", &format!("nslookup: {error}\n{USAGE}"));
        ExitCode::FAILURE
    })
}

fn read(args: &[String]) -> Result<Options<'_>, UsageError> {
    let mut kinds = None;
    let mut operands = Vec::new();
    for arg in args {
        let kind = ["-type=", "-q=", "-querytype="].iter().find_map(|prefix| arg.strip_prefix(prefix));
        match kind.map(str::to_ascii_lowercase).as_deref() {
            Some("a") => kinds = Some(vec![Kind::A]),
            Some("aaaa") => kinds = Some(vec![Kind::Aaaa]),
            Some("ptr") => kinds = Some(vec![Kind::Ptr]),
            Some(other) => return Err(UsageError::UnsupportedType(other.to_owned())),
            None if arg.starts_with('-') => return Err(UsageError::UnknownOption(arg.clone())),
            None => operands.push(arg),
        }
    }

    match operands[..] {
        [] => Err(UsageError::MissingName),
        [name] => Ok(Options { name, server: None, kinds }),
        [name, server] => Ok(Options { name, server: Some(server), kinds }),
        _ => Err(UsageError::TooManyArguments),
    }
}

fn run(options: Options<'_>) -> Result<ExitCode, UsageError> {
    let mut resolver = Resolver::new();
    if let Some(server) = options.server {
        let Some(address) = resolver.addresses(server, None).first().copied() else {
            eprintln!("nslookup: bad address '{server}'");
            return Ok(ExitCode::FAILURE);
        };
        resolver.servers = vec![address];
    }

    let (mut names, kinds) = wanted(&resolver, options.name, options.kinds);
    names.retain(|name| is_name(name));
    if names.is_empty() {
        return Err(UsageError::InvalidName(options.name.to_owned()));
    }

    let (text, found) = look_up(&resolver.servers, &names, &kinds, |name, kind| resolver.ask(name, kind));
    print!("{text}");
    Ok(if found { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns the names to try, in order, and the record types to query.
fn wanted(resolver: &Resolver, name: &str, kinds: Option<Vec<Kind>>) -> (Vec<String>, Vec<Kind>) {
    match name.parse::<IpAddr>() {
        Ok(address) => (vec![arpa(address)], kinds.unwrap_or_else(|| vec![Kind::Ptr])),
        Err(_) => (resolver.candidates(name), kinds.unwrap_or_else(|| vec![Kind::A, Kind::Aaaa])),
    }
}

/// Runs the queries. Returns the output and whether any record was found.
fn look_up(
    servers: &[IpAddr],
    names: &[String],
    kinds: &[Kind],
    ask: impl Fn(&str, Kind) -> Option<(IpAddr, Reply)>,
) -> (String, bool) {
    let mut failures: Vec<String> = Vec::new();
    let mut first_responder = None;

    for name in names {
        let mut records_text = String::new();
        for kind in kinds {
            // If no server responds, querying the other record type is pointless.
            let Some((server, reply)) = ask(name, *kind) else { break };
            first_responder.get_or_insert(server);

            records_text.push_str(&section(&reply));
            if let Some(failure) = failure(name, &reply)
                && !failures.contains(&failure)
            {
                failures.push(failure);
            }
        }

        // The first name with records ends the search, and hides the earlier failures.
        if !records_text.is_empty()
            && let Some(server) = first_responder
        {
            return (head(server) + &records_text, true);
        }
    }

    let text = if let Some(server) = first_responder {
        head(server) + &failures.concat() + "\n"
    } else if let Some(server) = servers.first() {
        head(*server) + ";; connection timed out; no servers could be reached\n\n"
    } else {
        ";; no servers are configured\n\n".to_owned()
    };
    (text, false)
}

/// Returns the line to print for a reply without records.
fn failure(name: &str, reply: &Reply) -> Option<String> {
    if !reply.records.is_empty() {
        return None;
    }
    Some(match reply.code {
        0 => format!("*** Can't find {name}: No answer\n"),
        code => format!("** server can't find {name}: {}\n", code_name(code)),
    })
}

fn head(server: IpAddr) -> String {
    let address = std::net::SocketAddr::new(server, 53);
    format!("Server:\t\t{server}\nAddress:\t{address}\n\n")
}

fn section(reply: &Reply) -> String {
    if reply.records.is_empty() {
        return String::new();
    }
    let mut text = String::from(if reply.authoritative { "" } else { "Non-authoritative answer:\n" });
    for (name, data) in &reply.records {
        text.push_str(&match data {
            Data::Address(address) => format!("Name:\t{name}\nAddress: {address}\n"),
            Data::Alias(target) => format!("{name}\tcanonical name = {target}\n"),
            Data::Name(target) => format!("{name}\tname = {target}\n"),
        });
    }
    text + "\n"
}

fn code_name(code: u8) -> String {
    match code {
        1 => "FORMERR".into(),
        2 => "SERVFAIL".into(),
        3 => "NXDOMAIN".into(),
        4 => "NOTIMP".into(),
        5 => "REFUSED".into(),
        other => format!("error {other}"),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn reply(code: u8, records: &[(&str, Data)]) -> Reply {
        let records = records.iter().map(|(name, data)| ((*name).to_owned(), data.clone())).collect();
        Reply::of(code, records)
    }

    fn address(text: &str) -> Data {
        Data::Address(text.parse().unwrap())
    }

    const SERVER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(127, 0, 0, 11));

    fn run(names: &[&str], kinds: &[Kind], ask: impl Fn(&str, Kind) -> Option<Reply>) -> (String, bool) {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        look_up(&[SERVER], &names, kinds, |name, kind| ask(name, kind).map(|reply| (SERVER, reply)))
    }

    const HEAD: &str = "Server:\t\t127.0.0.11\nAddress:\t127.0.0.11:53\n\n";

    #[test]
    fn all_addresses_are_printed_in_order() {
        let ask = |_: &str, kind| match kind {
            Kind::A => Some(reply(0, &[("web", address("10.0.1.3")), ("web", address("10.0.1.2"))])),
            _ => Some(reply(0, &[])),
        };
        let expected = "Non-authoritative answer:\nName:\tweb\nAddress: 10.0.1.3\nName:\tweb\nAddress: 10.0.1.2\n\n";
        assert_eq!(run(&["web"], &[Kind::A, Kind::Aaaa], ask), (format!("{HEAD}{expected}"), true));
    }

    #[test]
    fn an_unknown_name_is_reported_once() {
        let (text, found) = run(&["web"], &[Kind::A, Kind::Aaaa], |_, _| Some(reply(3, &[])));
        assert_eq!((text, found), (format!("{HEAD}** server can't find web: NXDOMAIN\n\n"), false));
        let (text, _) = run(&["web"], &[Kind::A], |_, _| Some(reply(0, &[])));
        assert_eq!(text, format!("{HEAD}*** Can't find web: No answer\n\n"));
    }

    #[test]
    fn the_search_list_is_tried_until_something_answers() {
        let ask = |name: &str, _| match name {
            "web.lab" => Some(reply(0, &[("web.lab", Data::Alias("x".into())), ("x", address("10.0.0.1"))])),
            _ => Some(reply(3, &[])),
        };
        let (text, found) = run(&["web.a", "web.lab"], &[Kind::A], ask);
        assert!(found && text.contains("web.lab\tcanonical name = x\nName:\tx\nAddress: 10.0.0.1\n\n"), "{text}");
        assert!(!text.contains("find"), "{text}");
    }

    #[test]
    fn a_server_timeout_is_reported() {
        let (text, found) = run(&["web"], &[Kind::A], |_, _| None);
        assert_eq!((text, found), (format!("{HEAD};; connection timed out; no servers could be reached\n\n"), false));
    }

    #[test]
    fn an_address_triggers_a_reverse_lookup() {
        let resolver = Resolver::default();
        let (names, kinds) = wanted(&resolver, "10.0.1.3", None);
        assert_eq!((names, kinds), (vec!["3.1.0.10.in-addr.arpa".to_owned()], vec![Kind::Ptr]));
        let ask = |name: &str, _| Some(reply(0, &[(name, Data::Name("web.1.x.net".into()))]));
        let (text, _) = run(&["3.1.0.10.in-addr.arpa"], &[Kind::Ptr], ask);
        assert!(text.ends_with("answer:\n3.1.0.10.in-addr.arpa\tname = web.1.x.net\n\n"), "{text}");
    }
}
