//! Parses address flags: IP and MAC addresses, subnets, `/etc/hosts` entries and search domains.

use super::values::Parse;
use ipnet::IpNet;
use std::net::IpAddr;

/// Parses an IP address and returns it in Go's canonical form.
pub fn ip_address(text: &str) -> Parse<String> {
    match text.trim().parse::<IpAddr>() {
        Ok(ip) => Ok(ip.to_canonical().to_string()),
        Err(_) => Err(format!("IP address is not correctly formatted: {text}")),
    }
}

/// Parses an `--add-host` or `--host` value into a name and an address.
pub fn extra_host(text: &str) -> Parse<(String, String)> {
    let split = text.split_once('=').or_else(|| text.split_once(':'));
    let Some((name, address)) = split.filter(|(name, _)| !name.is_empty() && !name.contains(':')) else {
        return Err(format!("bad format for add-host: {text:?}"));
    };
    let bare = address.strip_prefix('[').and_then(|a| a.strip_suffix(']')).filter(|a| !a.is_empty());
    let bare = bare.unwrap_or(address);
    // The engine replaces the special value `host-gateway` with the address of the machine that runs the container.
    if bare != "host-gateway" && bare.trim().parse::<IpAddr>().is_err() {
        return Err(format!("invalid IP address in add-host: {bare:?}"));
    }
    Ok((name.to_owned(), bare.to_owned()))
}

/// Parses a `--dns-search` value: a domain, or `.` for none.
pub fn dns_search(text: &str) -> Parse<String> {
    let domain = text.trim_matches(' ');
    if domain == "." {
        return Ok(domain.to_owned());
    }
    let invalid = || format!("{domain} is not a valid domain");
    if !domain.contains(|c: char| c.is_ascii_alphabetic()) {
        return Err(invalid());
    }
    let bare = domain.trim_end();
    let bare = bare.strip_suffix('.').unwrap_or(bare);
    let is_label = |label: &str| {
        // Ignore colons at the start of each dot-separated part of the domain, because Docker's validation accepts
        // them.
        let label = label.trim_start_matches(':');
        let inner = |c: char| c.is_ascii_alphanumeric() || c == '-';
        !label.is_empty() && label.chars().all(inner) && !label.starts_with('-') && !label.ends_with('-')
    };
    match bare.len() < 255 && bare.split('.').all(is_label) {
        true => Ok(bare.to_owned()),
        false => Err(invalid()),
    }
}

/// Parses `--link CONTAINER[:ALIAS]` into the container name and the alias.
pub fn link(text: &str) -> Parse<(String, String)> {
    match text.split(':').collect::<Vec<_>>()[..] {
        [""] => Err("empty string specified for links".into()),
        [only] => Ok((only.into(), only.into())),
        [container, alias] => Ok((container.into(), alias.into())),
        _ => Err(format!("bad format for links: {text}")),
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
pub fn subnet(text: &str) -> Parse<IpNet> {
    let read = || {
        let (address, bits) = text.split_once('/')?;
        let address: IpAddr = address.parse().ok()?;
        let bits = bits.parse().ok().filter(|_| bits.len() < 5 && bits.bytes().all(|b| b.is_ascii_digit()))?;
        let subnet = IpNet::new(address, bits).ok()?;
        match address.to_canonical() {
            canonical if canonical == address => Some(subnet),
            ipv4 => IpNet::new(ipv4, bits.saturating_sub(96)).ok(),
        }
    };
    read().ok_or_else(|| format!("invalid CIDR address: {text}"))
}

/// Parses `--listen-addr HOST[:PORT]`. The host defaults to 0.0.0.0 and the port to 2377.
pub fn listen_address(text: &str) -> Parse<String> {
    const DEFAULT: &str = "0.0.0.0:2377";
    let address = text.strip_prefix("tcp://").unwrap_or(text);
    if address.is_empty() {
        return Ok(DEFAULT.into());
    }
    if address.contains("://") {
        return Err(format!("invalid proto, expected tcp: {text}"));
    }
    let end = address.find(['/', '?', '#']).unwrap_or(address.len());
    let (authority, tail) = address.split_at(end);
    let path = tail.split(['?', '#']).next().unwrap_or("");
    let failure = |what: String| Err(format!("parse {:?}: {what}", format!("tcp://{address}")));
    if let Some(bad) = authority.chars().find(|c| " \\^`{|}".contains(*c)) {
        return failure(format!("invalid character {:?} in host name", bad.to_string()));
    }
    let (host, port) = match authority.strip_prefix('[').map(|rest| rest.split_once(']')) {
        Some(None) => return failure("missing ']' in host".into()),
        // Like Docker, reject a bracketed IPv6 address that has no port. Docker adds a second pair of brackets to such
        // an address, which makes the address invalid.
        Some(Some((_, ""))) => return Err(format!("invalid bind address format: {text}")),
        Some(Some((host, port))) => (host, port),
        // More than one colon means an IPv6 address without a port.
        None => match authority.rfind(':') {
            Some(at) if !authority[..at].contains(':') => authority.split_at(at),
            Some(at) if authority[at + 1..].bytes().all(|b| b.is_ascii_digit()) => (authority, ""),
            Some(at) => ("", &authority[at..]),
            None => (authority, ""),
        },
    };
    let digits = match port.strip_prefix(':') {
        Some(digits) if digits.bytes().all(|b| b.is_ascii_digit()) => digits,
        None if port.is_empty() => "",
        _ => return failure(format!("invalid port {port:?} after host")),
    };
    let host = if host.is_empty() { "0.0.0.0" } else { host };
    let port = if digits.is_empty() { "2377" } else { digits };
    Ok(host_and_port(host, port) + path)
}

/// Joins a host and a port, putting an IPv6 address in brackets.
pub fn host_and_port(host: &str, port: &str) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Parses the comma-separated subnets of `--default-addr-pool`, and clears the address bits after each subnet's prefix.
pub fn pools(text: &str) -> Parse<Vec<String>> {
    let invalid = |cidr: &str| format!("invalid string being converted to CIDR: {cidr}");
    // Docker's flag parser, `pflag`, strips all quote characters from the value.
    let bare = text.replace(['"', '\'', '`'], "");
    crate::flags::csv(&bare)?
        .iter()
        .map(|cidr| subnet(cidr.trim()).map(|subnet| subnet.trunc().to_string()).map_err(|_| invalid(cidr)))
        .collect()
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
