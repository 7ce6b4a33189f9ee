//! Typed identifiers: 128 random bits that print as 25 base-36 digits, like SwarmKit's.
//!
//! The caller supplies the randomness through [`IdSource`], so that simulations are reproducible.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::marker::PhantomData;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The number of digits in a printed ID (`36^25 > 2^128`).
pub const ID_DIGITS: usize = 25;

/// The number of base-36 digits that are converted at a time. They fit in 32 bits.
const GROUP: usize = 6;
const GROUP_VALUES: u64 = 36u64.pow(GROUP as u32);

/// The ID of an object of kind `K`. An ID takes 16 bytes, and IDs sort in the same order as numbers and as text.
pub struct Id<K> {
    bits: u128,
    kind: PhantomData<fn() -> K>,
}

/// A kind of object that an [`Id`] can identify.
pub trait IdKind {
    /// The name of the kind in messages, such as `node`, `service` or `task`.
    const NAME: &'static str;
}

macro_rules! ids {
    ($($(#[$doc:meta])* $alias:ident, $kind:ident, $name:literal;)*) => {$(
        #[doc = concat!("The [`Id`] marker type for a ", $name, ".")]
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum $kind {}
        impl IdKind for $kind { const NAME: &'static str = $name; }
        $(#[$doc])*
        pub type $alias = Id<$kind>;
    )*};
}

ids! {
    /// A node ID, which is also the common name of the node's certificate.
    NodeId, NodeKind, "node";
    /// A service ID.
    ServiceId, ServiceKind, "service";
    /// A task ID.
    TaskId, TaskKind, "task";
    /// The ID of a swarm-scoped network.
    NetworkId, NetworkKind, "network";
    /// A secret ID.
    SecretId, SecretKind, "secret";
    /// A config ID.
    ConfigId, ConfigKind, "config";
    /// The cluster ID, which also appears in the organization (`O`) field of the swarm's certificates.
    ClusterId, ClusterKind, "cluster";
    /// The ID of an agent's dispatcher session.
    SessionId, SessionKind, "session";
}

impl<K> Id<K> {
    /// Creates an ID from its 128 bits.
    #[inline]
    pub const fn from_bits(bits: u128) -> Self {
        Self { bits, kind: PhantomData }
    }

    /// Returns the ID's 128 bits.
    #[inline]
    pub const fn bits(self) -> u128 {
        self.bits
    }
}

// Every store lookup compares IDs, so the trait methods below are `#[inline]` to avoid cross-crate calls.
impl<K> Clone for Id<K> {
    #[inline]
    fn clone(&self) -> Self {
        *self
    }
}
impl<K> Copy for Id<K> {}
impl<K> PartialEq for Id<K> {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.bits == other.bits
    }
}
impl<K> Eq for Id<K> {}
impl<K> PartialOrd for Id<K> {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl<K> Ord for Id<K> {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.bits.cmp(&other.bits)
    }
}
impl<K> Hash for Id<K> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.bits.hash(state);
    }
}

impl<K> fmt::Display for Id<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut digits = [b'0'; ID_DIGITS];
        let mut words = [96, 64, 32, 0].map(|shift| (self.bits >> shift) as u32);
        for group in digits.rchunks_mut(GROUP) {
            let mut rest = take_last_group(&mut words) as usize;
            for digit in group.iter_mut().rev() {
                *digit = b"0123456789abcdefghijklmnopqrstuvwxyz"[rest % 36];
                rest /= 36;
            }
        }
        f.pad(std::str::from_utf8(&digits).map_err(|_| fmt::Error)?)
    }
}

/// Divides a number, most significant word first, by [`GROUP_VALUES`], and returns the remainder. Dividing a `u128` is
/// very slow on a 32-bit CPU, such as the online book's.
fn take_last_group(words: &mut [u32; 4]) -> u32 {
    let mut remainder = 0;
    for word in words {
        let dividend = remainder << 32 | u64::from(*word);
        *word = (dividend / GROUP_VALUES) as u32;
        remainder = dividend % GROUP_VALUES;
    }
    remainder as u32
}

impl<K> fmt::Debug for Id<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The error returned when a string is not a valid ID.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{text}' is not a valid {kind} ID: expected 25 characters from 0-9 and a-z")]
pub struct InvalidId {
    /// The input, truncated to 64 characters.
    pub text: String,
    /// The kind of ID that was expected.
    pub kind: &'static str,
}

impl<K: IdKind> FromStr for Id<K> {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Self, InvalidId> {
        let invalid = || InvalidId { text: text.chars().take(64).collect(), kind: K::NAME };
        if text.len() != ID_DIGITS {
            return Err(invalid());
        }

        // Parse the base-36 digits in groups that fit in 64 bits, which is faster than one 128-bit multiplication per
        // digit. The short group comes first, so each later group shifts `bits` by exactly `GROUP` digits.
        let mut bits = 0u128;
        let (short_group, full_groups) = text.as_bytes().split_at(ID_DIGITS % GROUP);
        for group in std::iter::once(short_group).chain(full_groups.chunks(GROUP)) {
            let mut value = 0u64;
            for byte in group {
                let digit = match byte {
                    b'0'..=b'9' => byte - b'0',
                    b'a'..=b'z' => byte - b'a' + 10,
                    _ => return Err(invalid()),
                };
                value = value * 36 + u64::from(digit);
            }
            let shifted = bits.checked_mul(GROUP_VALUES.into()).ok_or_else(invalid)?;
            bits = shifted.checked_add(value.into()).ok_or_else(invalid)?;
        }
        Ok(Self::from_bits(bits))
    }
}

impl<K> Serialize for Id<K> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de, K: IdKind> Deserialize<'de> for Id<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = std::borrow::Cow::<'de, str>::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

/// A deterministic source of IDs and other random choices for the crates that do no I/O.
///
/// The generator is splitmix64. A real node seeds it from system entropy, and a simulation seeds it from the run's
/// seed. Don't use it for secrets: tokens and keys come from a cryptographic source in the I/O layer.
#[derive(Debug, Clone)]
pub struct IdSource {
    state: u64,
}

impl IdSource {
    /// Creates a generator whose output depends only on `seed`.
    pub const fn from_seed(seed: u64) -> Self {
        Self { state: seed }
    }

    /// Returns the next 64 random bits.
    pub fn next_u64(&mut self) -> u64 {
        // This is splitmix64 (Steele, Lea, Flood 2014): one addition followed by a bit-mixing step. Its period is 2^64.
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.state;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a number in `0..bound`, or 0 if `bound` is 0. The modulo bias is below 2^-32 for small bounds.
    pub fn below(&mut self, bound: u64) -> u64 {
        if bound == 0 { 0 } else { self.next_u64() % bound }
    }

    /// Generates a new ID of any kind.
    pub fn id<K>(&mut self) -> Id<K> {
        Id::from_bits((u128::from(self.next_u64()) << 64) | u128::from(self.next_u64()))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn an_id_round_trips_through_its_string(bits: u128) {
            let id = TaskId::from_bits(bits);
            prop_assert_eq!(id.to_string().len(), ID_DIGITS);
            prop_assert_eq!(id.to_string().parse::<TaskId>().unwrap(), id);
        }

        #[test]
        fn parsing_never_panics(text: String) {
            let _ = text.parse::<NodeId>();
        }
    }

    #[test]
    fn a_value_above_128_bits_is_refused() {
        assert!("zzzzzzzzzzzzzzzzzzzzzzzzz".parse::<NodeId>().is_err());
    }
}
