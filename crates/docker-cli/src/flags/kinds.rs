//! Flag value types. Each kind defines the Rust type, the placeholder on help pages, and a parser with Docker's error
//! messages. Kinds specific to containers or the swarm are in [`crate::spec::kinds`].

use super::{CsvError, parse_csv};
use docker_api::Filters;
use docker_api::time::parse_duration;
use serde_json::{Map as JsonMap, Value as Json};
use std::num::{IntErrorKind, ParseIntError};

/// The type of a flag's value.
pub trait Kind {
    /// The parsed value.
    type Value: Default;

    /// The placeholder for the value on help pages. Empty for boolean flags.
    const WORD: &'static str;

    /// Parses one occurrence of the flag into `value`.
    fn take(value: &mut Self::Value, text: &str) -> Result<(), String>;

    /// Returns the value of a flag that wasn't given. `default` is the default shown on the help page.
    fn unset(default: &str) -> Self::Value {
        let mut value = Self::Value::default();
        if !default.is_empty() && Self::take(&mut value, default).is_err() {
            debug_assert!(false, "{default} is not a valid {}", Self::WORD);
        }
        value
    }
}

/// An optional flag, which is `None` if it wasn't given.
impl<K: Kind> Kind for Option<K> {
    type Value = Option<K::Value>;
    const WORD: &'static str = K::WORD;

    fn take(value: &mut Self::Value, text: &str) -> Result<(), String> {
        K::take(value.get_or_insert_default(), text)
    }

    fn unset(_: &str) -> Self::Value {
        None
    }
}

/// Implements [`Kind`]. With `one`, the last occurrence of the flag wins. With `many`, all occurrences are collected.
#[doc(hidden)]
#[macro_export]
macro_rules! kind {
    (one $kind:ty, $value:ty, $word:literal, $read:expr) => {
        impl $crate::flags::Kind for $kind {
            type Value = $value;
            const WORD: &'static str = $word;

            fn take(value: &mut $value, text: &str) -> Result<(), String> {
                let read: fn(&str) -> Result<$value, String> = $read;
                *value = read(text)?;
                Ok(())
            }
        }
    };
    (many $kind:ty, $value:ty, $word:literal, $read:expr) => {
        impl $crate::flags::Kind for $kind {
            type Value = $value;
            const WORD: &'static str = $word;

            fn take(value: &mut $value, text: &str) -> Result<(), String> {
                let read: fn(&str) -> Result<_, String> = $read;
                value.extend(read(text)?);
                Ok(())
            }

            fn unset(_: &str) -> $value {
                Default::default()
            }
        }
    };
}

/// Declares flag value types ([`Kind`]s). Each entry has the keyword `one` or `many`, a name, the Rust type of the
/// value, the placeholder for help pages and a parser.
#[doc(hidden)]
#[macro_export]
macro_rules! kinds {
    ($($(#[$about:meta])* $how:ident $kind:ident: $value:ty, $word:literal, $read:expr;)*) => {$(
        $(#[$about])*
        #[derive(Debug)]
        pub struct $kind;
        $crate::kind!($how $kind, $value, $word, $read);
    )*};
}

kind!(one bool, bool, "", |text| Ok(parse_bool(text)?));
kind!(one String, String, "string", |text| Ok(text.to_owned()));
kind!(one i64, i64, "int", |text| Ok(parse_int(text)?));
kind!(one u64, u64, "uint", |text| Ok(parse_uint(text, 64)?));
kind!(one u32, u32, "uint32", |text| Ok(parse_uint(text, 32)? as u32));
kind!(one u16, u16, "uint16", |text| Ok(parse_uint(text, 16)? as u16));
kind!(one f64, f64, "float", |text| {
    text.parse().map_err(|_| format!("strconv.ParseFloat: parsing {text:?}: invalid syntax"))
});

/// Key-value pairs in insertion order. An entry without `=` has an empty value.
pub type Pairs = JsonMap<String, Json>;

kinds! {
    /// A duration in nanoseconds.
    one Duration: i64, "duration", |text| parse_duration(text).map_err(|error| error.to_string());
    /// A non-negative duration in nanoseconds.
    one PositiveDuration: i64, "duration", |text| match parse_duration(text).map_err(|error| error.to_string())? {
        ns if ns < 0 => Err("duration cannot be negative".into()),
        ns => Ok(ns),
    };
    /// A number of CPUs, in billionths of a CPU.
    one Cpus: i64, "decimal", |text| Ok(parse_cpus(text)?);
    /// A size such as `64m`, in bytes.
    one Bytes: i64, "bytes", |text| Ok(parse_bytes(text)?);
    /// A size in bytes, or -1 for unlimited.
    one SwapBytes: i64, "bytes", |text| if text == "-1" { Ok(-1) } else { Ok(parse_bytes(text)?) };
    /// A list of strings.
    many List: Vec<String>, "list", |text| Ok([text.to_owned()]);
    /// A list of strings. Each occurrence of the flag may hold several strings separated by commas.
    many Commas: Vec<String>, "strings", |text| Ok(parse_commas(text)?);
    /// `KEY=VALUE` pairs, shown as `list` on help pages.
    many PairList: Pairs, "list", |text| Ok([pair(text)]);
    /// `KEY=VALUE` pairs, shown as `map` on help pages.
    many Map: Pairs, "map", |text| Ok([pair(text)]);
    /// Comma-separated `KEY=VALUE` pairs.
    many Settings: Pairs, "stringToString", |text| Ok(parse_settings(text)?);
    /// `KEY=VALUE` labels. A key must be non-empty and contain no whitespace.
    many Label: Pairs, "list", |text| {
        match text.split('=').next().unwrap_or("").trim_start_matches([' ', '\t']) {
            "" => Err(format!("invalid label '{text}': empty name")),
            key if key.contains([' ', '\t']) => Err(format!("label '{key}' contains whitespaces")),
            _ => Ok([pair(text)]),
        }
    };
    /// Environment variables: `NAME=VALUE`, or just `NAME` to take the value from the CLI's own environment.
    many Variable: Vec<String>, "list", |text| match text.split('=').next() {
        None | Some("") => Err(format!("invalid environment variable: {text}")),
        _ => Ok([text.to_owned()]),
    };
}

/// `KEY=VALUE` filters. As in Docker, keys are case-insensitive.
#[derive(Debug)]
pub struct Filter;

impl Kind for Filter {
    type Value = Filters;
    const WORD: &'static str = "filter";

    fn take(filters: &mut Filters, text: &str) -> Result<(), String> {
        match text.split_once('=') {
            Some((key, value)) => filters.add(key.trim().to_lowercase(), value.trim()),
            None if text.is_empty() => {}
            None => return Err("bad format of filter (expected name=value)".into()),
        }
        Ok(())
    }
}

/// A flag value that isn't of the expected type. The messages are Go's.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ValueError {
    #[error("{text} must be formatted as key=value")]
    NotAPair { text: String },
    #[error("strconv.ParseBool: parsing {text:?}: invalid syntax")]
    Bool { text: String },
    #[error("strconv.ParseUint: parsing {value:?}: {reason}")]
    Unsigned {
        value: String,
        #[source]
        reason: NumberError,
    },
    #[error("strconv.ParseInt: parsing {value:?}: {reason}")]
    Signed {
        value: String,
        #[source]
        reason: NumberError,
    },
    #[error("failed to parse {value} as a rational number")]
    Rational { value: String },
    #[error("value is too precise")]
    TooPrecise,
    #[error("invalid size: '{value}'")]
    Size { value: String },
    #[error("invalid suffix: '{suffix}'")]
    SizeSuffix { suffix: String },
    #[error(transparent)]
    Csv(#[from] CsvError),
}

/// [`Kind::take`] reports errors as text.
impl From<ValueError> for String {
    fn from(error: ValueError) -> Self {
        error.to_string()
    }
}

/// The reason why text isn't an integer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NumberError {
    #[error("invalid syntax")]
    Syntax,
    #[error("value out of range")]
    Range,
}

impl From<ParseIntError> for NumberError {
    fn from(error: ParseIntError) -> Self {
        match error.kind() {
            IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => Self::Range,
            _ => Self::Syntax,
        }
    }
}

fn parse_commas(text: &str) -> Result<Vec<String>, ValueError> {
    if text.is_empty() {
        return Ok(Vec::new());
    }
    Ok(parse_csv(text)?)
}

fn parse_settings(list: &str) -> Result<Vec<(String, Json)>, ValueError> {
    let mut pairs = Vec::new();
    for text in parse_csv(list)? {
        if !text.contains('=') {
            return Err(ValueError::NotAPair { text });
        }
        pairs.push(pair(&text));
    }
    Ok(pairs)
}

/// Splits `KEY=VALUE` into key and value.
pub(crate) fn pair(text: &str) -> (String, Json) {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    (key.to_owned(), value.into())
}

/// Parses a boolean like Go's `strconv.ParseBool`.
pub(crate) fn parse_bool(text: &str) -> Result<bool, ValueError> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err(ValueError::Bool { text: text.to_owned() }),
    }
}

/// Parses an unsigned integer that fits in `bits` bits.
pub(crate) fn parse_uint(value: &str, bits: u32) -> Result<u64, ValueError> {
    if value.is_empty() || !value.bytes().all(|b| b.is_ascii_digit()) {
        return Err(ValueError::Unsigned { value: value.to_owned(), reason: NumberError::Syntax });
    }
    match value.parse::<u64>() {
        Ok(number) if bits == 64 || number < 1 << bits => Ok(number),
        _ => Err(ValueError::Unsigned { value: value.to_owned(), reason: NumberError::Range }),
    }
}

/// Parses a signed integer.
pub(crate) fn parse_int(value: &str) -> Result<i64, ValueError> {
    value.parse::<i64>().map_err(|error| ValueError::Signed { value: value.to_owned(), reason: error.into() })
}

/// Parses a decimal or fractional number of CPUs into billionths of a CPU.
pub(crate) fn parse_cpus(value: &str) -> Result<i64, ValueError> {
    let invalid = || ValueError::Rational { value: value.to_owned() };
    let number = parse_rational(value).ok_or_else(invalid)?;

    let nano = number * 1e9;
    if !nano.is_finite() || nano.abs() > 9e18 {
        return Err(invalid());
    }
    if (nano - nano.round()).abs() > 1e-4 {
        return Err(ValueError::TooPrecise);
    }
    Ok(nano.round() as i64)
}

/// Parses a fraction such as `1/4` or a decimal number.
fn parse_rational(value: &str) -> Option<f64> {
    if let Some((numerator, denominator)) = value.split_once('/') {
        let numerator: i64 = numerator.parse().ok()?;
        let denominator: i64 = denominator.parse().ok()?;
        return Some(numerator as f64 / denominator as f64);
    }

    let is_decimal = value.bytes().all(|b| b.is_ascii_digit() || matches!(b, b'.' | b'-' | b'+' | b'e' | b'E'));
    if is_decimal { value.parse().ok() } else { None }
}

/// Parses a size such as `64m` or `1.5GiB` into bytes. Units are powers of 1024.
pub(crate) fn parse_bytes(value: &str) -> Result<i64, ValueError> {
    let invalid = || ValueError::Size { value: value.to_owned() };
    let number_end = value.rfind(|c: char| c.is_ascii_digit() || c == '.' || c == ' ').ok_or_else(invalid)?;
    let (number, suffix) = value.split_at(number_end + 1);
    let number: f64 = number.trim_end().parse().map_err(|_| invalid())?;
    if number < 0.0 {
        return Err(invalid());
    }

    let lower = suffix.to_ascii_lowercase();
    let scale: f64 = match lower.as_str() {
        "" | "b" => 1.0,
        "k" | "kb" | "kib" => 1024f64,
        "m" | "mb" | "mib" => 1024f64.powi(2),
        "g" | "gb" | "gib" => 1024f64.powi(3),
        "t" | "tb" | "tib" => 1024f64.powi(4),
        "p" | "pb" | "pib" => 1024f64.powi(5),
        _ => return Err(ValueError::SizeSuffix { suffix: lower }),
    };
    Ok((number * scale) as i64)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_powers_of_1024() {
        assert_eq!(parse_bytes("64m").unwrap(), 64 << 20);
        assert_eq!(parse_bytes("1.5GiB").unwrap(), 3 << 29);
        assert_eq!(parse_bytes("1x").unwrap_err().to_string(), "invalid suffix: 'x'");
        assert_eq!(parse_bytes("x").unwrap_err().to_string(), "invalid size: 'x'");
    }

    #[test]
    fn cpus_are_billionths() {
        assert_eq!(parse_cpus("0.5").unwrap(), 500_000_000);
        assert_eq!(parse_cpus("1/4").unwrap(), 250_000_000);
        assert_eq!(parse_cpus("x").unwrap_err().to_string(), "failed to parse x as a rational number");
        assert!(parse_cpus("1/0").is_err() && parse_cpus("0.00000000001").is_err());
    }
}
