//! One firewall rule, and its syntax. A rule displays as the command that adds it, which is also how it's stored.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;

use overlay_network::Cidr;
pub use overlay_network::rules::table::Family;

use super::error::UfwError;

/// The most numbers in a list of ports, as in iptables' `multiport`. A range counts as two.
const MAX_PORTS: usize = 15;
const MAX_COMMENT_BYTES: usize = 256;
/// The length of the longest interface name, in bytes.
const MAX_INTERFACE_BYTES: usize = 15;
/// The names that can stand for a port. The machine's `/etc/services` would differ from one lab to the next.
const SERVICES: [(&str, u16, Option<Protocol>); 9] = [
    ("ftp", 21, Some(Protocol::TCP)),
    ("ssh", 22, Some(Protocol::TCP)),
    ("telnet", 23, Some(Protocol::TCP)),
    ("smtp", 25, Some(Protocol::TCP)),
    ("domain", 53, None),
    ("http", 80, Some(Protocol::TCP)),
    ("www", 80, Some(Protocol::TCP)),
    ("ntp", 123, Some(Protocol::UDP)),
    ("https", 443, None),
];

/// What happens to a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Allow,
    /// Drops it silently.
    Deny,
    /// Drops it and tells the sender.
    Reject,
}

impl Action {
    pub fn named(name: &str) -> Option<Self> {
        [Self::Allow, Self::Deny, Self::Reject].into_iter().find(|action| action.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Deny => "deny",
            Self::Reject => "reject",
        }
    }
}

/// An IP protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Protocol {
    pub name: &'static str,
    pub number: u8,
}

impl Protocol {
    pub const TCP: Self = Self { name: "tcp", number: 6 };
    pub const UDP: Self = Self { name: "udp", number: 17 };
    const WITHOUT_PORTS: [Self; 4] = [
        Self { name: "gre", number: 47 },
        Self { name: "esp", number: 50 },
        Self { name: "ah", number: 51 },
        Self { name: "vrrp", number: 112 },
    ];

    /// Returns `None` for `any`.
    fn parse(name: &str) -> Result<Option<Self>, UfwError> {
        let known = [Self::TCP, Self::UDP].into_iter().chain(Self::WITHOUT_PORTS).find(|known| known.name == name);
        if known.is_none() && name != "any" {
            return Err(UfwError::Protocol(name.to_owned()));
        }
        Ok(known)
    }
}

/// The source or the destination of the packets that a rule matches.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct End {
    /// `None` matches any address.
    pub network: Option<Cidr>,
    /// In ascending order. An empty list matches any port.
    pub ports: Vec<RangeInclusive<u16>>,
}

impl End {
    /// Formats the address, without the prefix length if it's a single host.
    pub fn address_text(&self) -> Option<String> {
        self.network.map(|network| match network == Cidr::host(network.address) {
            true => network.address.to_string(),
            false => format!("{}/{}", network.address, network.prefix),
        })
    }

    /// Formats the ports, as in `80,8000:8100`.
    pub fn ports_text(&self) -> Option<String> {
        let text = |range: &RangeInclusive<u16>| match range.start() == range.end() {
            true => range.start().to_string(),
            false => format!("{}:{}", range.start(), range.end()),
        };
        (!self.ports.is_empty()).then(|| self.ports.iter().map(text).collect::<Vec<_>>().join(","))
    }

    fn has_several_ports(&self) -> bool {
        self.ports.iter().map(ExactSizeIterator::len).sum::<usize>() > 1
    }
}

/// The packets that a rule matches.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selector {
    pub is_outgoing: bool,
    pub interface: Option<String>,
    /// `None` matches TCP and UDP if there are ports, and otherwise every protocol.
    pub protocol: Option<Protocol>,
    pub from: End,
    pub to: End,
}

/// A rule of one IP version, or the same rule for both.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    pub action: Action,
    pub selector: Selector,
    /// Empty if there is none.
    pub comment: String,
}

/// Parses a rule that begins with its action. Also returns the IP versions that it's for.
pub fn parse(words: &[&str]) -> Result<(Rule, Vec<Family>), UfwError> {
    let (words, comment) = take_comment(words)?;
    if let Some(word) = words.iter().find(|word| ["limit", "log", "log-all", "app"].contains(word)) {
        return Err(UfwError::Unsupported((*word).to_owned()));
    }
    let [action, rest @ ..] = words.as_slice() else { return Err(UfwError::Syntax) };
    let action = Action::named(action).filter(|_| !rest.is_empty()).ok_or(UfwError::Syntax)?;

    let mut parser = Parser::default();
    parser.selector.is_outgoing = rest.first() == Some(&"out");
    match rest {
        ["in" | "out", "on", name, clauses @ ..] => {
            parser.selector.interface = Some(parse_interface(name)?);
            parser.clauses(clauses)?;
        }
        ["in" | "out"] => return Err(UfwError::InterfaceClause),
        ["in" | "out", ports] | [ports] => parser.short_form(ports)?,
        ["in" | "out", clauses @ ..] | clauses => parser.clauses(clauses)?,
    }

    let families = parser.family.map_or(Family::ALL.to_vec(), |family| vec![family]);
    Ok((Rule { action, selector: parser.finish()?, comment }, families))
}

/// Separates the comment from the other words.
fn take_comment<'a>(words: &[&'a str]) -> Result<(Vec<&'a str>, String), UfwError> {
    let Some(at) = words.iter().position(|word| *word == "comment") else { return Ok((words.to_vec(), String::new())) };
    let comment = *words.get(at + 1).ok_or(UfwError::NoComment)?;
    if comment.contains('\'') {
        return Err(UfwError::Syntax);
    }
    if comment.len() > MAX_COMMENT_BYTES || comment.contains(char::is_control) {
        return Err(UfwError::Comment(MAX_COMMENT_BYTES));
    }
    Ok(([&words[..at], &words[at + 2..]].concat(), comment.to_owned()))
}

fn parse_interface(name: &str) -> Result<String, UfwError> {
    let is_valid = (1..=MAX_INTERFACE_BYTES).contains(&name.len())
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.+,=%@".contains(c));
    if is_valid { Ok(name.to_owned()) } else { Err(UfwError::Interface) }
}

#[derive(Default)]
struct Parser {
    selector: Selector,
    /// The IP version of the addresses so far.
    family: Option<Family>,
    /// The protocols of the services that were named in place of ports.
    implied: Vec<Protocol>,
}

impl Parser {
    /// Parses `PORTS[/PROTOCOL]`.
    fn short_form(&mut self, text: &str) -> Result<(), UfwError> {
        let is_name = text.contains(char::is_alphabetic) && !text.contains(['/', ',', ':']);
        if is_name && !SERVICES.iter().any(|(name, ..)| *name == text) {
            return Err(UfwError::Profile(text.to_owned()));
        }

        let (ports, protocol) = text.split_once('/').unwrap_or((text, "any"));
        self.selector.protocol = Protocol::parse(protocol).map_err(|_| UfwError::ShortPort)?;
        self.selector.to.ports = self.ports(ports).map_err(|error| match error {
            UfwError::Port(_) => UfwError::ShortPort,
            other => other,
        })?;
        Ok(())
    }

    /// Parses pairs such as `from any` and `port 80`.
    fn clauses(&mut self, words: &[&str]) -> Result<(), UfwError> {
        let count = |key: &str| words.iter().filter(|word| **word == key).count();
        if count("in") + count("out") > 0 {
            return Err(UfwError::InterfaceClause);
        }
        if words.len() % 2 == 1 {
            return Err(UfwError::ArgumentCount);
        }
        if count("from") + count("to") == 0 && self.selector.interface.is_none() {
            return Err(UfwError::NoAddress);
        }
        if ["from", "to", "proto"].into_iter().any(|key| count(key) > 1) || count("port") > 2 {
            return Err(UfwError::RepeatedClause);
        }

        // A port belongs to the address before it.
        let mut last_address = None;
        for pair in words.chunks(2) {
            match (pair[0], last_address) {
                ("proto", _) => self.selector.protocol = Protocol::parse(pair[1])?,
                ("from", _) => self.selector.from.network = self.network(pair[1], "source")?,
                ("to", _) => self.selector.to.network = self.network(pair[1], "destination")?,
                ("port", Some("from")) => self.selector.from.ports = self.ports(pair[1])?,
                ("port", Some(_)) => self.selector.to.ports = self.ports(pair[1])?,
                ("port", None) => return Err(UfwError::PortWithoutAddress),
                (other, _) => return Err(UfwError::Token(other.to_owned())),
            }
            if ["from", "to"].contains(&pair[0]) {
                last_address = Some(pair[0]);
            }
        }
        Ok(())
    }

    fn network(&mut self, text: &str, role: &'static str) -> Result<Option<Cidr>, UfwError> {
        if text == "any" {
            return Ok(None);
        }

        let network = parse_network(text).ok_or(UfwError::Address(role))?;
        let family = Family::of(network.address);
        if self.family.replace(family).is_some_and(|other| other != family) {
            return Err(UfwError::MixedFamilies);
        }
        Ok((network.prefix > 0).then(|| network.network()))
    }

    fn ports(&mut self, text: &str) -> Result<Vec<RangeInclusive<u16>>, UfwError> {
        if let Some((_, port, protocol)) = SERVICES.iter().find(|(name, ..)| *name == text) {
            self.implied.extend(*protocol);
            return Ok(vec![RangeInclusive::new(*port, *port)]);
        }
        let is_numeric = text.starts_with(|c: char| c.is_ascii_digit())
            && text.ends_with(|c: char| c.is_ascii_digit())
            && text.chars().all(|c| c.is_ascii_digit() || ",:".contains(c));
        if !is_numeric && text.contains([',', ':']) {
            return Err(UfwError::NamedRange);
        }

        let ranges: Option<Vec<_>> = text.split(',').map(parse_range).collect();
        let fits = is_numeric && text.split([',', ':']).count() <= MAX_PORTS;
        let mut ranges = ranges.filter(|_| fits).ok_or_else(|| UfwError::Port(text.to_owned()))?;
        ranges.sort_by_key(|range| (*range.start(), *range.end()));
        Ok(ranges)
    }

    /// Checks that the protocol and the ports fit together.
    fn finish(self) -> Result<Selector, UfwError> {
        let mut selector = self.selector;
        for implied in self.implied {
            let protocol = *selector.protocol.get_or_insert(implied);
            if protocol != implied {
                return Err(UfwError::ProtocolMismatch(protocol.name));
            }
        }

        let ends = [&selector.from, &selector.to];
        let has_ports = ends.iter().any(|end| !end.ports.is_empty());
        match selector.protocol {
            Some(protocol) if has_ports && Protocol::WITHOUT_PORTS.contains(&protocol) => {
                Err(UfwError::PortlessProtocol(protocol.name))
            }
            None if ends.iter().any(|end| end.has_several_ports()) => Err(UfwError::PortsWithoutProtocol),
            _ => Ok(selector),
        }
    }
}

/// Parses an address, with an optional prefix length or IPv4 netmask.
fn parse_network(text: &str) -> Option<Cidr> {
    let Some((address, mask)) = text.split_once('/') else { return text.parse::<IpAddr>().ok().map(Cidr::host) };
    let address: IpAddr = address.parse().ok()?;

    let prefix = match mask.parse::<Ipv4Addr>().map(u32::from) {
        Ok(bits) if address.is_ipv4() && bits.leading_ones() == bits.count_ones() => bits.count_ones() as u8,
        _ => mask.parse().ok()?,
    };
    Cidr::new(address, prefix)
}

fn parse_range(text: &str) -> Option<RangeInclusive<u16>> {
    let port = |text: &str| text.parse::<u16>().ok().filter(|port| *port > 0);
    match text.split_once(':') {
        Some((first, last)) => Some(port(first)?..=port(last)?).filter(|range| range.start() < range.end()),
        None => port(text).map(|port| port..=port),
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.action.name(), self.selector)?;
        if self.comment.is_empty() { Ok(()) } else { write!(f, " comment '{}'", self.comment) }
    }
}

/// Formats the words after the action, each with a space before it.
impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.interface, self.is_outgoing) {
            (Some(name), true) => write!(f, " out on {name}")?,
            (Some(name), false) => write!(f, " in on {name}")?,
            (None, true) => write!(f, " out")?,
            (None, false) => {}
        }

        let anywhere = End::default();
        let has_only_destination_ports = self.interface.is_none() && self.from == anywhere && self.to.network.is_none();
        if has_only_destination_ports {
            match (self.to.ports_text(), self.protocol) {
                (Some(ports), Some(protocol)) => return write!(f, " {ports}/{}", protocol.name),
                (Some(ports), None) => return write!(f, " {ports}"),
                (None, _) => write!(f, " to any")?,
            }
        }

        for (key, end) in [("from", &self.from), ("to", &self.to)].into_iter().filter(|(_, end)| **end != anywhere) {
            write!(f, " {key} {}", end.address_text().as_deref().unwrap_or("any"))?;
            end.ports_text().map_or(Ok(()), |ports| write!(f, " port {ports}"))?;
        }
        self.protocol.map_or(Ok(()), |protocol| write!(f, " proto {}", protocol.name))
    }
}
