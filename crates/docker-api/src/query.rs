//! Query string parsing with Docker's rules for booleans and numbers, and one parameter struct per endpoint.
//!
//! A server calls `ListContainers::from_query(uri.query().unwrap_or(""))` and a client calls `params.to_query()`. Like
//! Docker Engine, the parser ignores unknown parameters.

mod endpoints;

pub use endpoints::*;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::filters::{FilterError, Filters};
use crate::limits::{MAX_QUERY, MAX_QUERY_PAIRS};

/// A decoded query string. Pairs keep the order they had in the request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Query(Vec<(String, String)>);

impl Query {
    /// Decodes a query such as `a=b&c=d%20e`. A query that exceeds the limits is rejected, not truncated.
    pub fn parse(text: &str) -> Result<Self, QueryError> {
        if text.len() > MAX_QUERY {
            return Err(QueryError::TooLarge);
        }
        let mut pairs = Vec::new();
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            if pairs.len() == MAX_QUERY_PAIRS {
                return Err(QueryError::TooLarge);
            }
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            pairs.push((decode(key)?, decode(value)?));
        }
        Ok(Self(pairs))
    }

    /// Returns the first value of `key`.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.iter().find(|(k, _)| k == key).map(|(_, v)| v.as_str())
    }

    /// Returns all values of `key`.
    pub fn get_all<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(k, _)| k == key).map(|(_, v)| v.as_str())
    }

    /// Appends a key-value pair.
    pub fn add(&mut self, key: impl Into<String>, value: impl Into<String>) {
        self.0.push((key.into(), value.into()));
    }

    /// Returns the encoded query without the leading `?`.
    pub fn encode(&self) -> String {
        let pairs: Vec<String> = self.0.iter().map(|(k, v)| format!("{}={}", encode(k), encode(v))).collect();
        pairs.join("&")
    }
}

/// Percent-encodes everything except unreserved characters. The result is safe in a query or as a path segment.
pub fn encode(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Decodes a percent-encoded path segment. This is the inverse of [`encode`].
///
/// Returns `None` if the result isn't UTF-8, or if a `%` isn't followed by two hexadecimal digits. Go also rejects such
/// a `%`, although browsers accept it.
pub fn decode_segment(text: &str) -> Option<String> {
    let is_escape =
        |rest: &str| rest.as_bytes().first_chunk::<2>().is_some_and(|two| two.iter().all(u8::is_ascii_hexdigit));
    let decoded = percent_decode_str(text).decode_utf8().ok()?;
    text.split('%').skip(1).all(is_escape).then(|| decoded.into_owned())
}

fn decode(text: &str) -> Result<String, QueryError> {
    decode_segment(&text.replace('+', " ")).ok_or_else(|| QueryError::Escape(text.chars().take(64).collect()))
}

/// The query parameters of one endpoint.
pub trait QueryParams: Sized {
    /// Reads the parameters from a parsed query.
    fn read(query: &Query) -> Result<Self, QueryError>;

    /// Writes the parameters that differ from their default.
    fn write(&self, query: &mut Query);

    /// Parses a raw query string.
    fn from_query(text: &str) -> Result<Self, QueryError> {
        Self::read(&Query::parse(text)?)
    }

    /// Returns the encoded query string, which is empty if every parameter has its default value.
    fn to_query(&self) -> String {
        let mut query = Query::default();
        self.write(&mut query);
        query.encode()
    }
}

/// A type that can be used as a query parameter.
pub trait QueryValue: Sized {
    /// Reads the value of `key` from the query.
    fn read(query: &Query, key: &str) -> Result<Self, QueryError>;
    /// Adds the value to the query unless it is the default.
    fn write(&self, key: &str, query: &mut Query);
}

/// As in Docker, the empty string, `0`, `no`, `false` and `none` are read as false. Any other value is read as true.
impl QueryValue for bool {
    fn read(query: &Query, key: &str) -> Result<Self, QueryError> {
        let value = query.get(key).unwrap_or("").trim().to_ascii_lowercase();
        Ok(!matches!(value.as_str(), "" | "0" | "no" | "false" | "none"))
    }

    fn write(&self, key: &str, query: &mut Query) {
        if *self {
            query.add(key, "1");
        }
    }
}

/// An absent parameter is read as `None`, and a parameter with an empty value as `Some(false)`.
impl QueryValue for Option<bool> {
    fn read(query: &Query, key: &str) -> Result<Self, QueryError> {
        query.get(key).map(|_| bool::read(query, key)).transpose()
    }

    fn write(&self, key: &str, query: &mut Query) {
        if let Some(value) = self {
            query.add(key, if *value { "1" } else { "0" });
        }
    }
}

impl QueryValue for String {
    fn read(query: &Query, key: &str) -> Result<Self, QueryError> {
        Ok(query.get(key).unwrap_or("").to_owned())
    }

    fn write(&self, key: &str, query: &mut Query) {
        if !self.is_empty() {
            query.add(key, self.as_str());
        }
    }
}

impl QueryValue for Vec<String> {
    fn read(query: &Query, key: &str) -> Result<Self, QueryError> {
        Ok(query.get_all(key).map(str::to_owned).collect())
    }

    fn write(&self, key: &str, query: &mut Query) {
        for value in self {
            query.add(key, value.as_str());
        }
    }
}

macro_rules! number {
    ($($type:ty),*) => {$(
        impl QueryValue for Option<$type> {
            fn read(query: &Query, key: &str) -> Result<Self, QueryError> {
                let Some(value) = query.get(key).filter(|value| !value.is_empty()) else { return Ok(None) };
                value.parse().map(Some).map_err(|_| QueryError::Number {
                    key: key.to_owned(),
                    value: value.chars().take(64).collect(),
                })
            }

            fn write(&self, key: &str, query: &mut Query) {
                if let Some(value) = self {
                    query.add(key, value.to_string());
                }
            }
        }
    )*};
}
number!(i64, u64, u16);

impl QueryValue for Filters {
    fn read(query: &Query, key: &str) -> Result<Self, QueryError> {
        Ok(Filters::from_json(query.get(key).unwrap_or(""))?)
    }

    fn write(&self, key: &str, query: &mut Query) {
        if !self.is_empty() {
            query.add(key, self.to_json());
        }
    }
}

/// An invalid query string (status 400).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    /// The query is too long or has too many parameters.
    #[error("query string is longer than {MAX_QUERY} bytes or has more than {MAX_QUERY_PAIRS} parameters")]
    TooLarge,
    /// A `%` is not followed by two hex digits, or the decoded bytes are not UTF-8.
    #[error("invalid URL escape in query parameter {0:?}")]
    Escape(String),
    /// The value is not an integer or is out of range.
    #[error("invalid value {value:?} for query parameter {key}: expected an integer")]
    Number {
        /// The parameter name.
        key: String,
        /// The rejected value.
        value: String,
    },
    /// The `filters` parameter is invalid.
    #[error(transparent)]
    Filters(#[from] FilterError),
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn booleans_follow_docker() {
        let read = |text: &str| bool::read(&Query::parse(text).unwrap(), "a").unwrap();
        assert!(read("a=1") && read("a=true") && read("a=anything"));
        assert!(!read("a=0") && !read("a=no") && !read("a=None") && !read("a=") && !read("a") && !read(""));
    }

    #[test]
    fn invalid_escapes_and_numbers_are_reported() {
        assert!(matches!(Query::parse("a=%zz"), Err(QueryError::Escape(_))));
        assert!(matches!(Query::parse("a=%ff"), Err(QueryError::Escape(_))));
        let error = ListContainers::from_query("limit=many").unwrap_err();
        assert_eq!(error.to_string(), "invalid value \"many\" for query parameter limit: expected an integer");
    }

    #[test]
    fn parameters_survive_the_round_trip() {
        let mut filters = Filters::default();
        filters.add("label", "a b=c&d");
        let params = ListContainers { all: true, limit: Some(3), filters, ..Default::default() };
        assert_eq!(ListContainers::from_query(&params.to_query()).unwrap(), params);
        assert_eq!(ListContainers::default().to_query(), "");
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in ".{0,200}") {
            let _ = Query::parse(&text);
        }

        #[test]
        fn any_pair_survives_the_round_trip(key in "[a-z]{1,5}", value in ".{0,30}") {
            let mut query = Query::default();
            query.add(key.as_str(), value.as_str());
            prop_assert_eq!(Query::parse(&query.encode()).unwrap(), query);
        }
    }
}
