//! Parses address flags: IP and MAC addresses, subnets, `/etc/hosts` entries and search domains.

use crate::flags::{CsvError, parse_csv};
use ipnet::IpNet;
use std::net::IpAddr;

pub use crate::compat::{dns_search, extra_host, ip_address, link, listen_address, pools, subnet};

/// An invalid address, subnet or domain.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AddressError {
    #[error("IP address is not correctly formatted: {text}")]
    Ip { text: String },
    #[error("bad format for add-host: {text:?}")]
    HostFormat { text: String },
    #[error("invalid IP address in add-host: {address:?}")]
    HostIp { address: String },
    #[error("{domain} is not a valid domain")]
    Domain { domain: String },
    #[error("empty string specified for links")]
    EmptyLink,
    #[error("bad format for links: {text}")]
    LinkFormat { text: String },
    #[error("invalid CIDR address: {text}")]
    Cidr { text: String },
    #[error("invalid proto, expected tcp: {text}")]
    Protocol { text: String },
    #[error("parse {url:?}: invalid character {character:?} in host name")]
    HostCharacter { url: String, character: String },
    #[error("parse {url:?}: missing ']' in host")]
    UnclosedBracket { url: String },
    #[error("invalid bind address format: {text}")]
    BindFormat { text: String },
    #[error("parse {url:?}: invalid port {port:?} after host")]
    Port { url: String, port: String },
    #[error("invalid string being converted to CIDR: {cidr}")]
    Pool { cidr: String },
    #[error(transparent)]
    Csv(#[from] CsvError),
}

/// Parses an IP address and returns it in Go's canonical form.
pub(crate) fn parse_ip_address(text: &str) -> Result<String, AddressError> {
    match text.trim().parse::<IpAddr>() {
        Ok(ip) => Ok(ip.to_canonical().to_string()),
        Err(_) => Err(AddressError::Ip { text: text.to_owned() }),
    }
}

/// Parses an `--add-host` or `--host` value into a name and an address.
pub(crate) fn parse_extra_host(text: &str) -> Result<(String, String), AddressError> {
    let split = text.split_once('=').or_else(|| text.split_once(':'));
    let Some((name, address)) = split.filter(|(name, _)| !name.is_empty() && !name.contains(':')) else {
        return Err(AddressError::HostFormat { text: text.to_owned() });
    };

    let bare = address.strip_circumfix('[', ']').filter(|a| !a.is_empty());
    let bare = bare.unwrap_or(address);
    // The engine replaces the special value `host-gateway` with the address of the machine that runs the container.
    if bare != "host-gateway" && bare.trim().parse::<IpAddr>().is_err() {
        return Err(AddressError::HostIp { address: bare.to_owned() });
    }
    Ok((name.to_owned(), bare.to_owned()))
}

/// Parses a `--dns-search` value: a domain, or `.` for none.
pub(crate) fn parse_dns_search(text: &str) -> Result<String, AddressError> {
    let domain = text.trim_matches(' ');
    if domain == "." {
        return Ok(domain.to_owned());
    }

    let bare = domain.trim_end();
    let bare = bare.trim_suffix('.');
    let has_letter = domain.contains(|c: char| c.is_ascii_alphabetic());
    if !has_letter || bare.len() >= 255 || !bare.split('.').all(is_dns_label) {
        return Err(AddressError::Domain { domain: domain.to_owned() });
    }
    Ok(bare.to_owned())
}

fn is_dns_label(label: &str) -> bool {
    // Docker's validation accepts leading colons.
    let label = label.trim_start_matches(':');
    let inner = |c: char| c.is_ascii_alphanumeric() || c == '-';
    !label.is_empty() && label.chars().all(inner) && !label.starts_with('-') && !label.ends_with('-')
}

/// Parses `--link CONTAINER[:ALIAS]` into the container name and the alias.
pub(crate) fn parse_link(text: &str) -> Result<(String, String), AddressError> {
    match text.split(':').collect::<Vec<_>>()[..] {
        [""] => Err(AddressError::EmptyLink),
        [only] => Ok((only.into(), only.into())),
        [container, alias] => Ok((container.into(), alias.into())),
        _ => Err(AddressError::LinkFormat { text: text.to_owned() }),
    }
}

/// Returns `true` for a MAC address in one of Go's three notations: separated by `:`, by `-`, or by `.` in groups of
/// four.
pub fn is_mac(text: &str) -> bool {
    let text = text.trim();
    let is_hex = |part: &str, digits: usize| part.len() == digits && part.bytes().all(|b| b.is_ascii_hexdigit());
    let bytes = match text.chars().nth(2) {
        Some(separator @ (':' | '-')) => {
            let parts: Vec<&str> = text.split(separator).collect();
            parts.iter().all(|part| is_hex(part, 2)).then_some(parts.len())
        }
        _ => {
            let parts: Vec<&str> = text.split('.').collect();
            parts.iter().all(|part| is_hex(part, 4)).then_some(parts.len() * 2)
        }
    };
    bytes.is_some_and(|bytes| matches!(bytes, 6 | 8 | 20))
}

/// Parses a subnet in the form `ADDRESS/BITS`, as strictly as Go does. The host bits of the address are kept, so
/// `10.0.0.5/24` doesn't become `10.0.0.0/24`. An IPv4-mapped IPv6 address is converted to IPv4.
pub(crate) fn parse_subnet(text: &str) -> Result<IpNet, AddressError> {
    strict_subnet(text).ok_or_else(|| AddressError::Cidr { text: text.to_owned() })
}

fn strict_subnet(text: &str) -> Option<IpNet> {
    let (address, bits) = text.split_once('/')?;
    let address: IpAddr = address.parse().ok()?;
    if bits.len() >= 5 || !bits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let bits = bits.parse().ok()?;

    let subnet = IpNet::new(address, bits).ok()?;
    match address.to_canonical() {
        canonical if canonical == address => Some(subnet),
        ipv4 => IpNet::new(ipv4, bits.saturating_sub(96)).ok(),
    }
}

/// Parses `--listen-addr HOST[:PORT]`. The host defaults to 0.0.0.0 and the port to 2377.
pub(crate) fn parse_listen_address(text: &str) -> Result<String, AddressError> {
    const DEFAULT: &str = "0.0.0.0:2377";
    let address = text.trim_prefix("tcp://");
    if address.is_empty() {
        return Ok(DEFAULT.into());
    }
    if address.contains("://") {
        return Err(AddressError::Protocol { text: text.to_owned() });
    }

    // The address is read as a URL. Its path is kept, and its query and fragment are dropped.
    let authority_len = address.find(['/', '?', '#']).unwrap_or(address.len());
    let (authority, tail) = address.split_at(authority_len);
    let path = tail.split(['?', '#']).next().unwrap_or("");

    let (host, digits) = split_authority(authority, address, text)?;
    let host = if host.is_empty() { "0.0.0.0" } else { host };
    let port = if digits.is_empty() { "2377" } else { digits };
    Ok(host_and_port(host, port) + path)
}

/// Validates `HOST[:PORT]` and returns both parts, which may be empty. Errors quote the whole `address`, or the `text`
/// that the user wrote.
fn split_authority<'a>(authority: &'a str, address: &str, text: &str) -> Result<(&'a str, &'a str), AddressError> {
    let url = || format!("tcp://{address}");
    if let Some(bad) = authority.chars().find(|c| " \\^`{|}".contains(*c)) {
        return Err(AddressError::HostCharacter { url: url(), character: bad.to_string() });
    }

    let (host, colon_and_port) = match authority.strip_prefix('[') {
        Some(bracketed) => match bracketed.split_once(']') {
            None => return Err(AddressError::UnclosedBracket { url: url() }),
            // Docker adds a second pair of brackets to an IPv6 address without a port, which makes it invalid.
            Some((_, "")) => return Err(AddressError::BindFormat { text: text.to_owned() }),
            Some(parts) => parts,
        },
        None => split_before_port(authority),
    };

    if colon_and_port.is_empty() {
        return Ok((host, ""));
    }
    match colon_and_port.strip_prefix(':') {
        Some(digits) if digits.bytes().all(|b| b.is_ascii_digit()) => Ok((host, digits)),
        _ => Err(AddressError::Port { url: url(), port: colon_and_port.to_owned() }),
    }
}

/// Splits an address without brackets into `HOST` and `:PORT`. Either may be empty.
fn split_before_port(authority: &str) -> (&str, &str) {
    match authority.rfind(':') {
        Some(at) if !authority[..at].contains(':') => authority.split_at(at),
        // More than one colon means an IPv6 address without a port.
        Some(at) if authority[at + 1..].bytes().all(|b| b.is_ascii_digit()) => (authority, ""),
        Some(at) => ("", &authority[at..]),
        None => (authority, ""),
    }
}

/// Joins a host and a port, putting an IPv6 address in brackets.
pub fn host_and_port(host: &str, port: &str) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Parses the comma-separated subnets of `--default-addr-pool`, and clears the address bits after each subnet's prefix.
pub(crate) fn parse_pools(text: &str) -> Result<Vec<String>, AddressError> {
    // Docker's flag parser, `pflag`, strips all quote characters from the value.
    let bare = text.replace(['"', '\'', '`'], "");
    let mut pools = Vec::new();
    for cidr in parse_csv(&bare)? {
        let pool = strict_subnet(cidr.trim()).ok_or(AddressError::Pool { cidr })?;
        pools.push(pool.trunc().to_string());
    }
    Ok(pools)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn hosts_have_a_name_and_an_address() {
        assert_eq!(extra_host("a:::1").unwrap(), ("a".into(), "::1".into()));
        assert_eq!(extra_host("a=[::1]").unwrap(), ("a".into(), "::1".into()));
        assert_eq!(extra_host("a:host-gateway").unwrap().1, "host-gateway");
        assert_eq!(extra_host("a:b").unwrap_err(), "invalid IP address in add-host: \"b\"");
        assert_eq!(extra_host("a").unwrap_err(), "bad format for add-host: \"a\"");
    }

    #[test]
    fn ip_addresses_are_canonicalized() {
        assert_eq!(ip_address(" 0:0:0:0:0:0:0:1 ").unwrap(), "::1");
        assert_eq!(ip_address("::ffff:1.2.3.4").unwrap(), "1.2.3.4");
        assert!(ip_address("[::1]").is_err() && ip_address("1.2.3").is_err());
    }

    #[test]
    fn mac_addresses_have_three_notations() {
        assert!(is_mac("02:42:ac:11:00:02") && is_mac("02-42-AC-11-00-02") && is_mac("0242.ac11.0002"));
        assert!(!is_mac("02:42:ac:11:00") && !is_mac("02:42-ac:11:00:02") && !is_mac("") && !is_mac("0242ac110002"));
    }

    #[test]
    fn domains_are_checked() {
        assert_eq!(dns_search(" a-b.c. ").unwrap(), "a-b.c");
        assert_eq!(dns_search(".").unwrap(), ".");
        assert_eq!(dns_search("1.2").unwrap_err(), "1.2 is not a valid domain");
        assert_eq!(dns_search("-a").unwrap_err(), "-a is not a valid domain");
    }

    #[test]
    fn subnets_contain_their_addresses() {
        let contains = |text, ip: &str| subnet(text).unwrap().contains(&ip.parse::<IpAddr>().unwrap());
        assert!(contains("10.0.0.0/8", "10.255.1.1") && !contains("10.0.0.0/8", "11.0.0.0"));
        assert!(
            contains("0.0.0.0/0", "8.8.8.8") && contains("fd00::/8", "fd01::1") && !contains("fd00::/8", "10.0.0.1")
        );
        for invalid in ["10.0.0.0/33", "10.0.0.0/+8", "010.0.0.0/8", "10.0.0.0", "10.0.0.0/"] {
            assert_eq!(subnet(invalid).unwrap_err(), format!("invalid CIDR address: {invalid}"));
        }
        assert_eq!(subnet("::ffff:10.1.2.3/112").unwrap().to_string(), "10.1.2.3/16");
        assert_eq!(pools("10.1.2.3/16,fd00::1/64").unwrap(), ["10.1.0.0/16", "fd00::/64"]);
    }

    #[test]
    fn listen_addresses_get_a_default_host_and_port() {
        for (given, full) in [
            ("", "0.0.0.0:2377"),
            ("eth0", "eth0:2377"),
            (":2400", "0.0.0.0:2400"),
            ("10.0.0.1:", "10.0.0.1:2377"),
            ("[::1]:", "[::1]:2377"),
            ("[::1]:2400", "[::1]:2400"),
            ("::1", "[::1]:2377"),
            ("tcp://10.0.0.1:1", "10.0.0.1:1"),
        ] {
            assert_eq!(listen_address(given).unwrap(), full, "{given}");
        }
        assert_eq!(listen_address("a:x").unwrap_err(), "parse \"tcp://a:x\": invalid port \":x\" after host");
        assert_eq!(listen_address("udp://a").unwrap_err(), "invalid proto, expected tcp: udp://a");
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in "[0-9a-z:.\\[\\]/=, -]{0,30}") {
            let _ = (ip_address(&text), extra_host(&text), dns_search(&text), link(&text), is_mac(&text));
            let _ = (subnet(&text), pools(&text), listen_address(&text));
        }
    }
}
