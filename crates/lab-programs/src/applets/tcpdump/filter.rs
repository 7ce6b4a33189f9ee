//! Packet filter expressions, such as `port 4789`, `esp`, `proto 50`, `udp and host 10.77.0.12` and `not port 7946`.
//!
//! As in pcap, `and` and `or` have equal precedence and are left-associative. This module does no I/O.

use std::net::IpAddr;

use super::packet::{ESP, ICMP, Packet, TCP, UDP};

/// The maximum nesting depth.
const MAX_DEPTH: usize = 16;
/// The maximum number of tokens.
const MAX_TOKENS: usize = 100;

#[derive(Debug, thiserror::Error)]
pub enum FilterError {
    #[error("syntax error in filter at {0:?}")]
    Syntax(String),
    #[error("unexpected end of filter")]
    UnexpectedEnd,
    #[error("the filter is too long")]
    TooLong,
    #[error("the filter is nested too deeply")]
    TooDeep,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Filter {
    All,
    Ip(u8),
    Arp,
    Protocol(u8),
    Host(Side, IpAddr),
    Port(Side, u16),
    Not(Box<Filter>),
    And(Box<Filter>, Box<Filter>),
    Or(Box<Filter>, Box<Filter>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Source,
    Destination,
    Either,
}

impl Side {
    fn fits<T: PartialEq>(self, (from, to): (T, T), wanted: &T) -> bool {
        (self != Self::Destination && from == *wanted) || (self != Self::Source && to == *wanted)
    }
}

impl Filter {
    /// Parses a filter. The error names the offending token.
    pub fn read(text: &str) -> Result<Self, FilterError> {
        let spaced = text.replace('(', " ( ").replace(')', " ) ");
        let mut words = Tokens { rest: spaced.split_whitespace().collect(), depth: 0 };
        words.rest.reverse();
        if words.rest.is_empty() {
            return Ok(Self::All);
        }
        if words.rest.len() > MAX_TOKENS {
            return Err(FilterError::TooLong);
        }

        let filter = words.filter()?;
        match words.rest.last() {
            None => Ok(filter),
            Some(word) => Err(syntax_error(word)),
        }
    }

    pub fn matches(&self, packet: &Packet<'_>) -> bool {
        let ip = match packet {
            Packet::Ip(ip) => Some(ip),
            _ => None,
        };
        match self {
            Self::All => true,
            Self::Ip(version) => ip.is_some_and(|ip| ip.from.is_ipv4() == (*version == 4)),
            Self::Arp => matches!(packet, Packet::Arp(_)),
            Self::Protocol(number) => ip.is_some_and(|ip| ip.protocol == *number),
            Self::Host(side, host) => ip.is_some_and(|ip| side.fits((ip.from, ip.to), host)),
            Self::Port(side, port) => ip.and_then(|ip| ip.ports()).is_some_and(|ports| side.fits(ports, port)),
            Self::Not(other) => !other.matches(packet),
            Self::And(one, other) => one.matches(packet) && other.matches(packet),
            Self::Or(one, other) => one.matches(packet) || other.matches(packet),
        }
    }
}

fn syntax_error(word: &str) -> FilterError {
    FilterError::Syntax(word.to_owned())
}

struct Tokens<'a> {
    /// The remaining tokens, in reverse order.
    rest: Vec<&'a str>,
    depth: usize,
}

impl<'a> Tokens<'a> {
    fn next(&mut self) -> Result<&'a str, FilterError> {
        self.rest.pop().ok_or(FilterError::UnexpectedEnd)
    }

    fn peek(&self) -> Option<&'a str> {
        self.rest.last().copied()
    }

    fn value<T: std::str::FromStr>(&mut self) -> Result<T, FilterError> {
        let word = self.next()?;
        word.parse().map_err(|_| syntax_error(word))
    }

    fn filter(&mut self) -> Result<Filter, FilterError> {
        let mut filter = self.part()?;
        while let Some(joined) = self.peek() {
            let join = match joined {
                "and" | "&&" => Filter::And,
                "or" | "||" => Filter::Or,
                _ => break,
            };
            self.rest.pop();
            filter = join(Box::new(filter), Box::new(self.part()?));
        }
        Ok(filter)
    }

    /// Parses one operand of `and` or `or`.
    fn part(&mut self) -> Result<Filter, FilterError> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(FilterError::TooDeep);
        }

        let word = self.next()?;
        let filter = match word {
            "not" | "!" => Filter::Not(Box::new(self.part()?)),
            "(" => {
                let inner = self.filter()?;
                match self.next()? {
                    ")" => inner,
                    other => return Err(syntax_error(other)),
                }
            }

            "src" => self.host_or_port(Side::Source)?,
            "dst" => self.host_or_port(Side::Destination)?,
            "host" => Filter::Host(Side::Either, self.value()?),
            "port" => Filter::Port(Side::Either, self.value()?),

            "proto" => self.protocol()?,
            "ip" | "ip6" if self.peek() == Some("proto") => {
                self.rest.pop();
                self.protocol()?
            }
            "ip" => Filter::Ip(4),
            "ip6" => Filter::Ip(6),
            "arp" => Filter::Arp,
            _ => {
                let protocol = Filter::Protocol(by_name(word).ok_or_else(|| syntax_error(word))?);
                // A protocol may be followed by a qualifier, as in `udp port 4789`.
                match self.peek() {
                    Some("port" | "src" | "dst") => Filter::And(Box::new(protocol), Box::new(self.part()?)),
                    _ => protocol,
                }
            }
        };

        self.depth -= 1;
        Ok(filter)
    }

    /// Parses what follows `src` or `dst`: `port 80`, `host 10.0.0.1`, or a bare address.
    fn host_or_port(&mut self, side: Side) -> Result<Filter, FilterError> {
        match self.peek() {
            Some("port") => {
                self.rest.pop();
                Ok(Filter::Port(side, self.value()?))
            }
            Some("host") => {
                self.rest.pop();
                Ok(Filter::Host(side, self.value()?))
            }
            _ => Ok(Filter::Host(side, self.value()?)),
        }
    }

    fn protocol(&mut self) -> Result<Filter, FilterError> {
        let word = self.next()?;
        word.parse().ok().or_else(|| by_name(word)).map(Filter::Protocol).ok_or_else(|| syntax_error(word))
    }
}

fn by_name(word: &str) -> Option<u8> {
    // In pcap syntax, protocol names that are also keywords are escaped with a backslash.
    match word.trim_start_matches('\\') {
        "udp" => Some(UDP),
        "tcp" => Some(TCP),
        "icmp" => Some(ICMP),
        "esp" => Some(ESP),
        _ => None,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::super::packet::Ip;
    use super::*;

    fn matches(filter: &str, protocol: u8, ports: [u8; 4]) -> bool {
        let from = [10, 77, 0, 12].into();
        let to = [10, 77, 0, 13].into();
        Filter::read(filter).unwrap().matches(&Packet::Ip(Ip { from, to, protocol, payload: &ports }))
    }

    #[test]
    fn filters_match_like_tcpdump() {
        // Port 4789 is 0x12b5.
        let vxlan = |filter| matches(filter, UDP, [200, 0, 0x12, 0xb5]);
        let esp = |filter| matches(filter, ESP, [0x12, 0xb5, 0, 0]);
        for filter in ["", "port 4789", "udp port 4789", "dst port 4789", "udp", "host 10.77.0.13", "src 10.77.0.12"] {
            assert!(vxlan(filter), "{filter}");
        }
        for filter in ["esp", "proto 50", "ip proto 50", "proto esp", "not port 4789", "tcp port 4789", "src port 4789"]
        {
            assert!(!vxlan(filter), "{filter}");
        }

        for filter in ["esp", "ip proto \\esp", "not port 4789", "port 4789 or esp", "ip and (udp or proto 50)"] {
            assert!(esp(filter), "{filter}");
        }
        assert!(!esp("esp and dst host 10.77.0.12") && !esp("arp") && !esp("ip6"));
        // Evaluated from left to right: `and` doesn't bind tighter than `or`.
        assert!(!esp("esp or udp and tcp"));
    }

    #[test]
    fn invalid_filters_are_rejected_with_a_reason() {
        let refused = |text: &str| Filter::read(text).unwrap_err().to_string();
        assert_eq!(refused("port http"), "syntax error in filter at \"http\"");
        assert_eq!(refused("udp 4789"), "syntax error in filter at \"4789\"");
        assert_eq!(refused("(udp"), "unexpected end of filter");
        assert_eq!(refused("port"), "unexpected end of filter");
        assert_eq!(refused(&"(".repeat(50)), "the filter is nested too deeply");
        assert_eq!(refused(&"not ".repeat(50)), "the filter is nested too deeply");
        assert_eq!(refused(&"udp and ".repeat(10_000)), "the filter is too long");
    }
}
