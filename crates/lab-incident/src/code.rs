//! The short code that names an incident, such as `7QK-2M9X`.
//!
//! It holds a seed and the numbers of the causes, so it keeps its causes when a library grows. The numbers are masked with a
//! hash of the seed: two codes of one cause have nothing in common that a reader could notice.

use core::fmt;
use core::str::FromStr;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// Crockford's Base32, which has no letters that look like digits.
const DIGITS: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";
const LENGTH: usize = 7;
const SEED_BITS: u32 = 14;
/// The number of seeds.
pub(crate) const SEEDS: u16 = 1 << SEED_BITS;
/// The value that replaces a hidden cause's number at level 2.
const WITH_ODDITIES: u8 = u8::MAX;
/// The numbers that a cause may have.
pub(crate) const NUMBERS: core::ops::Range<u8> = 1..WITH_ODDITIES;

/// How hard an incident is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "u8", into = "u8")]
pub enum Level {
    /// One cause.
    Plain = 1,
    /// One cause among harmless oddities.
    Noisy = 2,
    /// Two causes, of which one hides the other.
    Layered = 3,
}

impl From<Level> for u8 {
    fn from(level: Level) -> Self {
        level as u8
    }
}

impl TryFrom<u8> for Level {
    type Error = &'static str;

    fn try_from(number: u8) -> Result<Self, Self::Error> {
        [Self::Plain, Self::Noisy, Self::Layered]
            .into_iter()
            .find(|level| *level as u8 == number)
            .ok_or("a level is 1, 2 or 3")
    }
}

/// The name of one incident.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Code {
    pub(crate) seed: u16,
    /// The number of the cause that the ticket is about.
    pub(crate) cause: u8,
    /// The number of the cause behind it, or else what marks the level.
    second: u8,
}

/// A text that isn't a code.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodeError {
    /// It has the wrong length, or a character that no code has.
    #[error("an incident's code has seven letters and digits, such as 7QK-2M9X")]
    Shape,
    /// Its check digit is wrong.
    #[error("no incident has this code; look for a typing mistake")]
    Mistyped,
}

impl Code {
    /// Returns the code of an incident with one cause. Any number will do as the seed.
    pub(crate) fn single(seed: u64, cause: u8, has_oddities: bool) -> Self {
        Self::pair(seed, cause, if has_oddities { WITH_ODDITIES } else { 0 })
    }

    pub(crate) fn pair(seed: u64, cause: u8, hidden: u8) -> Self {
        Self { seed: (seed % u64::from(SEEDS)) as u16, cause, second: hidden }
    }

    /// Returns the incident's level.
    pub fn level(self) -> Level {
        match self.second {
            0 => Level::Plain,
            WITH_ODDITIES => Level::Noisy,
            _ => Level::Layered,
        }
    }

    /// Returns the numbers of the causes, in the order in which a learner meets them.
    pub(crate) fn numbers(self) -> impl Iterator<Item = u8> {
        [self.cause].into_iter().chain(Some(self.second).filter(|number| NUMBERS.contains(number)))
    }
}

/// Returns a number that depends on nothing but `text`.
pub(crate) fn hash(text: &str) -> u64 {
    Sha256::digest(text).iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

fn mask(seed: u16) -> u64 {
    hash(&format!("mask {seed}")) & 0xffff
}

/// Returns the last digit of a code. The weights are odd, so any one wrong digit changes it.
fn check_digit(payload: u64) -> u64 {
    (0..6).map(|place| (payload >> (5 * place) & 31) * (2 * place + 3)).sum::<u64>() % 32
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let causes = u64::from(u16::from_be_bytes([self.cause, self.second])) ^ mask(self.seed);
        let payload = causes << SEED_BITS | u64::from(self.seed);
        let number = payload << 5 | check_digit(payload);

        for place in (0..LENGTH).rev() {
            let separator = if place == 3 { "-" } else { "" };
            write!(f, "{separator}{}", char::from(DIGITS[(number >> (5 * place) & 31) as usize]))?;
        }
        Ok(())
    }
}

impl FromStr for Code {
    type Err = CodeError;

    fn from_str(text: &str) -> Result<Self, CodeError> {
        let typed = text.to_ascii_uppercase().replace('O', "0").replace(['I', 'L'], "1");
        let characters = typed.chars().filter(|c| !c.is_whitespace() && !"-\u{2010}\u{2011}\u{2013}".contains(*c));
        let digits: Option<Vec<usize>> =
            characters.map(|c| DIGITS.iter().position(|digit| char::from(*digit) == c)).collect();
        let digits = digits.filter(|digits| digits.len() == LENGTH).ok_or(CodeError::Shape)?;

        let number = digits.into_iter().fold(0, |number, digit| number << 5 | digit as u64);
        let payload = number >> 5;
        let seed = (payload % u64::from(SEEDS)) as u16;
        let [cause, second] = (((payload >> SEED_BITS) ^ mask(seed)) as u16).to_be_bytes();

        let is_valid = number & 31 == check_digit(payload) && NUMBERS.contains(&cause);
        is_valid.then_some(Self { seed, cause, second }).ok_or(CodeError::Mistyped)
    }
}

impl From<Code> for String {
    fn from(code: Code) -> Self {
        code.to_string()
    }
}

impl TryFrom<String> for Code {
    type Error = CodeError;

    fn try_from(text: String) -> Result<Self, CodeError> {
        text.parse()
    }
}
