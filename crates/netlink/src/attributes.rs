//! Netlink attributes, which follow a message's fixed header. Each has a length, a type number and a value, and is
//! padded to a multiple of 4 bytes (`struct nlattr` in `linux/netlink.h`).

use std::net::IpAddr;

/// The size of an attribute's header (length and type), in bytes.
const HEADER_SIZE: usize = 4;
const ALIGNMENT: usize = 4;
/// The bytes reserved after a list's first attribute. A firewall table has hundreds of short lists, which then never grow.
const SPARE_CAPACITY: usize = 80;
/// The type flag that marks a nested attribute (`NLA_F_NESTED`).
const NESTED: u16 = 1 << 15;
/// The mask that strips the flags from an attribute's type (`NLA_TYPE_MASK`).
const TYPE_MASK: u16 = 0x3fff;

/// A builder for the attributes of a request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Attributes {
    bytes: Vec<u8>,
    too_long: bool,
}

impl Attributes {
    /// Creates an empty list.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds an attribute with a raw value. If the value exceeds 65,531 bytes, sending the request fails with
    /// `EMSGSIZE`.
    #[must_use]
    pub fn with(mut self, number: u16, value: &[u8]) -> Self {
        match u16::try_from(HEADER_SIZE + value.len()) {
            Ok(length) => {
                if self.bytes.is_empty() {
                    self.bytes = Vec::with_capacity(usize::from(length) + SPARE_CAPACITY);
                }

                self.bytes.extend_from_slice([length.to_ne_bytes(), number.to_ne_bytes()].as_flattened());
                self.bytes.extend_from_slice(value);
                self.bytes.resize(self.bytes.len().next_multiple_of(ALIGNMENT), 0);
            }
            Err(_) => self.too_long = true,
        }
        self
    }

    /// Adds a `u32` in native byte order, as rtnetlink expects.
    #[must_use]
    pub fn number(self, number: u16, value: u32) -> Self {
        self.with(number, &value.to_ne_bytes())
    }

    /// Adds a `u32` in network byte order, as netfilter expects.
    #[must_use]
    pub fn network_number(self, number: u16, value: u32) -> Self {
        self.with(number, &value.to_be_bytes())
    }

    /// Adds a NUL-terminated string.
    #[must_use]
    pub fn text(self, number: u16, value: &str) -> Self {
        self.with(number, &[value.as_bytes(), &[0]].concat())
    }

    /// Adds an IP address.
    #[must_use]
    pub fn ip(self, number: u16, value: IpAddr) -> Self {
        match value {
            IpAddr::V4(ip) => self.with(number, &ip.octets()),
            IpAddr::V6(ip) => self.with(number, &ip.octets()),
        }
    }

    /// Adds a nested attribute.
    #[must_use]
    pub fn list(mut self, number: u16, list: Self) -> Self {
        self.too_long |= list.too_long;
        self.with(number | NESTED, &list.bytes)
    }

    /// Adds an attribute whose value is a fixed header followed by a list of attributes.
    #[must_use]
    pub fn behind(mut self, number: u16, head: &[u8], list: Self) -> Self {
        self.too_long |= list.too_long;
        self.with(number, &[head, &list.bytes].concat())
    }

    /// Appends all attributes of another list.
    #[must_use]
    pub fn and(mut self, more: Self) -> Self {
        self.too_long |= more.too_long;
        self.bytes.extend(more.bytes);
        self
    }

    /// Returns the encoded attributes, or `None` if a value was too long.
    pub fn bytes(&self) -> Option<&[u8]> {
        (!self.too_long).then_some(&self.bytes)
    }
}

/// Iterates over encoded attributes as (type, value). Stops at the first truncated attribute.
pub fn read(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let &[l0, l1, n0, n1, ..] = bytes else { return None };
        let length = usize::from(u16::from_ne_bytes([l0, l1]));
        let value = bytes.get(HEADER_SIZE..length)?;
        bytes = bytes.get(length.next_multiple_of(ALIGNMENT)..).unwrap_or_default();
        Some((u16::from_ne_bytes([n0, n1]) & TYPE_MASK, value))
    })
}

/// Returns the value of the first attribute with the given type.
pub fn find(bytes: &[u8], number: u16) -> Option<&[u8]> {
    read(bytes).find_map(|(found, value)| (found == number).then_some(value))
}

/// Parses a `u32` in native byte order.
pub fn number(value: &[u8]) -> Option<u32> {
    value.try_into().ok().map(u32::from_ne_bytes)
}

/// Parses a `u32` in network byte order.
pub fn network_number(value: &[u8]) -> Option<u32> {
    value.try_into().ok().map(u32::from_be_bytes)
}

/// Parses a NUL-terminated string. Invalid UTF-8 is replaced with U+FFFD.
pub fn text(value: &[u8]) -> String {
    let end = value.iter().position(|byte| *byte == 0).unwrap_or(value.len());
    String::from_utf8_lossy(&value[..end]).into_owned()
}

/// Parses an IPv4 or IPv6 address, depending on the length.
pub fn ip(value: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(value).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(value).map(IpAddr::from)).ok()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn an_oversized_value_invalidates_enclosing_lists() {
        let long = Attributes::new().with(1, &vec![0; 65_532]);
        assert_eq!(long.bytes(), None);
        assert_eq!(Attributes::new().list(2, long).bytes(), None);
        assert!(Attributes::new().with(1, &vec![0; 65_531]).bytes().is_some());
    }

    proptest! {
        #[test]
        fn attributes_round_trip(
            values in proptest::collection::vec((0..TYPE_MASK, proptest::collection::vec(any::<u8>(), 0..9)), 0..9)
        ) {
            let list = values.iter().fold(Attributes::new(), |list, (number, value)| list.with(*number, value));
            let read: Vec<_> = read(list.bytes().unwrap()).map(|(number, value)| (number, value.to_vec())).collect();
            prop_assert_eq!(read, values);
        }

        #[test]
        fn reading_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            prop_assert!(read(&bytes).count() <= bytes.len() / 4);
            let _ = (number(&bytes), text(&bytes), ip(&bytes), find(&bytes, 1));
        }
    }
}
