//! IP addresses in CIDR notation, such as `10.0.1.7/24`. Address allocation is out of scope.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// An IP address with a prefix length: either a subnet or an interface address.
///
/// Host bits are preserved, so `172.17.0.1/16` stays an interface address. Always serialized as text, including in the
/// Raft log. [`IpNet`] does the arithmetic; this type adds the stored format and Go's stricter parsing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Cidr {
    /// The address.
    pub address: IpAddr,
    /// The prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6.
    pub prefix: u8,
}

/// The error returned when a string is not valid CIDR notation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a valid subnet: expected CIDR notation such as 172.17.0.0/16 or fd00::/64")]
pub struct InvalidCidr(String);

impl Cidr {
    /// `0.0.0.0/0`, the destination of the IPv4 default route.
    pub const ALL_IPV4: Self = Self { address: IpAddr::V4(Ipv4Addr::UNSPECIFIED), prefix: 0 };
    /// `::/0`, the destination of the IPv6 default route.
    pub const ALL_IPV6: Self = Self { address: IpAddr::V6(Ipv6Addr::UNSPECIFIED), prefix: 0 };

    /// Creates a `Cidr`, or returns `None` if the prefix is longer than the address.
    pub fn new(address: impl Into<IpAddr>, prefix: u8) -> Option<Self> {
        IpNet::new(address.into(), prefix).ok().map(Self::from)
    }

    /// Creates a single-address network: `/32` or `/128`.
    pub fn host(address: impl Into<IpAddr>) -> Self {
        IpNet::from(address.into()).into()
    }

    /// Returns a copy with the host bits cleared.
    pub fn network(self) -> Self {
        IpNet::from(self).trunc().into()
    }

    /// Returns the first and last addresses of the network.
    pub fn range(self) -> (IpAddr, IpAddr) {
        let network = IpNet::from(self);
        (network.network(), network.broadcast())
    }

    /// Returns whether the network contains `ip`. Always `false` if the address families differ.
    pub fn contains(self, ip: impl Into<IpAddr>) -> bool {
        IpNet::from(self).contains(&ip.into())
    }

    /// Returns whether the two networks overlap.
    pub fn overlaps(self, other: Self) -> bool {
        self.contains(other.range().0) || other.contains(self.range().0)
    }

    /// Returns whether this is an IPv6 network.
    pub fn is_ipv6(self) -> bool {
        self.address.is_ipv6()
    }

    /// Converts an address to an integer.
    pub fn number(address: IpAddr) -> u128 {
        match address {
            IpAddr::V4(address) => address.to_bits().into(),
            IpAddr::V6(address) => address.to_bits(),
        }
    }

    /// Converts an integer to an address of this network's family.
    pub fn numbered(self, number: u128) -> IpAddr {
        match self.address {
            #[allow(clippy::cast_possible_truncation)]
            IpAddr::V4(_) => Ipv4Addr::from_bits(number as u32).into(),
            IpAddr::V6(_) => Ipv6Addr::from_bits(number).into(),
        }
    }
}

impl From<IpNet> for Cidr {
    fn from(network: IpNet) -> Self {
        Self { address: network.addr(), prefix: network.prefix_len() }
    }
}

/// If the prefix length exceeds the number of bits in the address, the result is a single-address network.
impl From<Cidr> for IpNet {
    fn from(cidr: Cidr) -> Self {
        Self::new(cidr.address, cidr.prefix).unwrap_or_else(|_| cidr.address.into())
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix)
    }
}

impl FromStr for Cidr {
    type Err = InvalidCidr;

    fn from_str(text: &str) -> Result<Self, InvalidCidr> {
        parse_cidr(text).ok_or_else(|| InvalidCidr(text.chars().take(64).collect()))
    }
}

fn parse_cidr(text: &str) -> Option<Cidr> {
    let (address, prefix) = text.split_once('/')?;
    // Match Go's parser, which requires the prefix length to be plain digits without leading zeros.
    let has_leading_zero = prefix != "0" && prefix.starts_with('0');
    if has_leading_zero || !prefix.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    Cidr::new(address.parse::<IpAddr>().ok()?, prefix.parse().ok()?)
}

impl TryFrom<String> for Cidr {
    type Error = InvalidCidr;

    fn try_from(text: String) -> Result<Self, InvalidCidr> {
        text.parse()
    }
}

impl From<Cidr> for String {
    fn from(cidr: Cidr) -> Self {
        cidr.to_string()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn parses_cidrs_and_computes_their_range() {
        let cidr: Cidr = "172.17.3.4/16".parse().unwrap();
        assert_eq!(cidr.network().to_string(), "172.17.0.0/16");
        assert_eq!(cidr.range().1.to_string(), "172.17.255.255");
        assert!(cidr.contains(Ipv4Addr::new(172, 17, 200, 1)));
        assert!(!cidr.contains(Ipv4Addr::new(172, 18, 0, 1)));

        let cidr: Cidr = "fd00:1::7/64".parse().unwrap();
        assert_eq!(cidr.network().to_string(), "fd00:1::/64");
        assert_eq!(cidr.range().1.to_string(), "fd00:1::ffff:ffff:ffff:ffff");
        assert!(cidr.contains("fd00:1::ffff".parse::<IpAddr>().unwrap()));
        assert!(!cidr.contains("fd00:2::1".parse::<IpAddr>().unwrap()));

        for bad in [
            "172.17.0.0/33",
            "172.17.0.0",
            "fd00::/129",
            "fd00::",
            "/16",
            "x/8",
            "10.0.0.0/-1",
            "10.0.0.0/+8",
            "1.2.3.4/08",
            "",
        ] {
            assert!(bad.parse::<Cidr>().is_err(), "{bad}");
        }
    }

    #[test]
    fn a_default_route_contains_only_its_own_family() {
        assert!(Cidr::ALL_IPV4.contains(Ipv4Addr::BROADCAST) && !Cidr::ALL_IPV4.contains(Ipv6Addr::LOCALHOST));
        assert!(Cidr::ALL_IPV6.contains(Ipv6Addr::LOCALHOST) && !Cidr::ALL_IPV6.contains(Ipv4Addr::LOCALHOST));
        assert_eq!(Cidr::host(Ipv6Addr::LOCALHOST).to_string(), "::1/128");
    }

    fn addresses() -> impl Strategy<Value = IpAddr> {
        prop_oneof![
            any::<u32>().prop_map(|n| Ipv4Addr::from(n).into()),
            any::<u128>().prop_map(|n| Ipv6Addr::from(n).into())
        ]
    }

    proptest! {
        #[test]
        fn a_network_contains_its_bounds_but_not_the_next_address(address in addresses(), prefix in 0u8..=128) {
            let Some(cidr) = Cidr::new(address, prefix) else {
                prop_assert!(address.is_ipv4() && prefix > 32);
                return Ok(());
            };
            let (first, last) = cidr.range();
            prop_assert!(cidr.contains(first) && cidr.contains(last) && cidr.contains(address));
            prop_assert_eq!(cidr.to_string().parse::<Cidr>().unwrap(), cidr);
            let after = match last {
                IpAddr::V4(ip) => u32::from(ip).checked_add(1).map(|n| IpAddr::from(Ipv4Addr::from(n))),
                IpAddr::V6(ip) => u128::from(ip).checked_add(1).map(|n| IpAddr::from(Ipv6Addr::from(n))),
            };
            prop_assert!(!after.is_some_and(|ip| cidr.contains(ip)));
        }

        #[test]
        fn reading_an_address_never_panics(text in "[0-9a-f.:/]{0,50}") {
            let _ = text.parse::<Cidr>();
        }

        #[test]
        fn networks_overlap_exactly_when_they_share_an_address(a: u32, b: u32, p in 0u8..=32, q in 0u8..=32) {
            let one = Cidr::new(Ipv4Addr::from_bits(a), p).unwrap();
            let other = Cidr::new(Ipv4Addr::from_bits(b), q).unwrap();
            let (first, last) = one.range();
            let (begin, end) = other.range();
            prop_assert_eq!(one.overlaps(other), first <= end && begin <= last);
            prop_assert_eq!(other.overlaps(one), one.overlaps(other));
        }
    }
}
