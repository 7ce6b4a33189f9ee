//! The invitation that a student types to join a class: the class server's address and a code for mutual
//! authentication.
//!
//! As in Docker's join tokens, one part of the code identifies the server's certificate and the other is a secret that
//! admits students. The code must be short enough to copy from a projector, so both parts are small.
//!
//! The first part is 60 bits of the certificate's digest. Forging a matching certificate is impractical, because the
//! caller uses a deliberately slow hash and the certificate is only created on the day of the class. The secret has 40
//! bits. Guessing it is slow, because each guess requires a request to the server.

use core::fmt;

use serde::{Deserialize, Serialize};

use super::limits;

/// Crockford's base 32 alphabet, which has no look-alike characters.
const DIGITS: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";
/// The number of digits in a code: twelve for the certificate and eight for the secret.
const LENGTH: usize = 20;
const SECRET_BITS: u32 = 40;
/// The default port of the class server.
pub const PORT: u16 = 7788;

/// A class code, such as `K7QX-4M2P-9TRA-X2ND-8KWE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Code {
    /// The first 60 bits of a deliberately slow digest of the class server's certificate.
    pub certificate: u64,
    /// The 40-bit secret that a student presents to join.
    pub secret: u64,
}

impl Code {
    /// Creates a code from the first 60 bits of `digest` and the first 40 bits of `random`.
    pub fn new(digest: [u8; 8], random: [u8; 8]) -> Self {
        Self { certificate: u64::from_be_bytes(digest) >> 4, secret: u64::from_be_bytes(random) >> (64 - SECRET_BITS) }
    }

    /// Returns whether `digest` belongs to the server certificate that this code identifies.
    pub fn vouches(&self, digest: [u8; 8]) -> bool {
        u64::from_be_bytes(digest) >> 4 == self.certificate
    }
}

/// Encodes the low bits of `number` as `count` base 32 digits.
pub fn digits(number: u128, count: usize) -> String {
    let digit = |at: usize| DIGITS.get(((number >> (5 * at)) & 31) as usize).map_or('0', |digit| char::from(*digit));
    (0..count).rev().map(digit).collect()
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = digits((u128::from(self.certificate) << SECRET_BITS) | u128::from(self.secret), LENGTH);
        for (at, digit) in all.chars().enumerate() {
            if at > 0 && at % 4 == 0 {
                f.write_str("-")?;
            }
            write!(f, "{digit}")?;
        }
        Ok(())
    }
}

/// Why a class code can't be parsed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CodeError {
    #[error("the character `{}` is not valid in a class code", .0.escape_default())]
    Character(char),
    #[error("a class code has {LENGTH} letters and digits, but this one has {0}")]
    TooShort(usize),
    #[error("a class code has {LENGTH} letters and digits, but this one has more")]
    TooLong,
}

impl Code {
    /// Parses a code leniently. It accepts lowercase, `O` for `0`, `I` or `L` for `1`, and missing dashes.
    pub(crate) fn parse(text: &str) -> Result<Self, CodeError> {
        let mut number = 0u128;
        let mut count = 0;
        for typed in text.chars().filter(|c| !matches!(c, '-' | ' ')) {
            let digit = match typed.to_ascii_uppercase() {
                'O' => '0',
                'I' | 'L' => '1',
                other => other,
            };
            let value = DIGITS.iter().position(|known| char::from(*known) == digit);
            let value = value.ok_or(CodeError::Character(typed))?;

            count += 1;
            if count > LENGTH {
                return Err(CodeError::TooLong);
            }
            number = (number << 5) | value as u128;
        }
        if count < LENGTH {
            return Err(CodeError::TooShort(count));
        }

        let secret = number & ((1 << SECRET_BITS) - 1);
        // The casts are lossless, because the parts are 60 and 40 bits wide.
        Ok(Self { certificate: (number >> SECRET_BITS) as u64, secret: secret as u64 })
    }
}

/// The address and code that a student types, such as `192.168.1.5:7788/K7QX-4M2P-9TRA-X2ND-8KWE`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Invitation {
    /// The class server's address, as `host:port`.
    pub address: String,
    /// The code.
    pub code: Code,
}

impl fmt::Display for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.code)
    }
}

const EXAMPLE: &str = "ask your teacher for the address, which looks like `192.168.1.5:7788/K7QX-4M2P-9TRA-X2ND-8KWE`";

/// Why an invitation can't be parsed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvitationError {
    #[error("the class address is incomplete: {EXAMPLE}")]
    Incomplete,
    #[error("the host name or IP address before the `/` is missing or invalid: {EXAMPLE}")]
    Host,
    #[error("{0}: {EXAMPLE}")]
    Code(#[from] CodeError),
}

impl Invitation {
    /// Parses an invitation. It may be written as a URL, and without the default port.
    pub(crate) fn parse(text: &str) -> Result<Self, InvitationError> {
        let bare = text.trim().trim_start_matches("https://").trim_start_matches("http://");
        let (address, code) = bare.split_once('/').ok_or(InvitationError::Incomplete)?;

        let known = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | ':' | '-' | '[' | ']' | '%');
        if address.is_empty() || address.len() > limits::ADDRESS || !address.chars().all(known) {
            return Err(InvitationError::Host);
        }
        let code = Code::parse(code.trim_end_matches('/'))?;

        // An IPv6 address contains colons even without a port.
        let has_port = address.rsplit_once(':').is_some_and(|(host, _)| !host.contains(':') || host.ends_with(']'));
        let address = if has_port { address.to_owned() } else { format!("{address}:{PORT}") };
        Ok(Self { address, code })
    }
}

impl From<Invitation> for String {
    fn from(invitation: Invitation) -> Self {
        invitation.to_string()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_code_is_read_as_people_type_it() {
        let code = Code::new([0xf0, 1, 2, 3, 4, 5, 6, 0x7f], [0xff, 0, 0x11, 8, 9, 7, 7, 7]);
        let text = code.to_string();
        assert_eq!(text, "Y00G-40R4-0M37-ZW01-2209");
        assert_eq!(text.parse(), Ok(code));
        assert_eq!(text.to_lowercase().replace('-', "").replace('0', "o").replace('1', "l").parse(), Ok(code));
        assert!(code.vouches([0xf0, 1, 2, 3, 4, 5, 6, 0x70]) && !code.vouches([0xf0, 1, 2, 3, 4, 5, 6, 0x80]));
    }

    #[test]
    fn an_address_may_be_a_url_or_omit_its_port() {
        let code = "Y00G-40R4-0M37-ZW01-2209";
        for (typed, address) in [
            ("192.168.1.5:9000", "192.168.1.5:9000"),
            ("https://192.168.1.5", "192.168.1.5:7788"),
            ("[fe80::1]:9", "[fe80::1]:9"),
            ("[fe80::1]", "[fe80::1]:7788"),
            ("laptop.school", "laptop.school:7788"),
        ] {
            let read: Invitation = format!("{typed}/{code}").parse().unwrap();
            assert_eq!(read.to_string(), format!("{address}/{code}"));
        }
    }

    #[test]
    fn an_invalid_address_is_rejected_with_an_example() {
        for (typed, why) in [
            ("192.168.1.5:7788", "is incomplete"),
            ("/Y00G-40R4-0M37-ZW01-2209", "before the `/`"),
            ("a b/Y00G-40R4-0M37-ZW01-2209", "before the `/`"),
            ("h/Y00G-40R4", "this one has 8"),
            ("h/Y00G-40R4-0M37-ZW01-2209-2209", "this one has more"),
            ("h/Y00G-40R4-0M37-ZW01-220!", "the character `!` is not valid in a class code"),
        ] {
            let message = typed.parse::<Invitation>().unwrap_err();
            assert!(message.contains(why) && message.contains("looks like `192.168.1.5:7788/"), "{typed}: {message}");
        }
    }
}
