//! Parses YAML into the values that Docker's YAML library produces. Libraries agree on YAML's syntax, but not on what a
//! plain scalar such as `1_000`, `0o7` or `2024-01-01` means, or on which keys are allowed.

use std::collections::BTreeMap;

use serde_json::{Map, Value};
use serde_saphyr::granit_parser::{Event, Options, Parser, ScalarStyle, ScanError, StrInput, Tag};

use crate::spec::json::from_base64;

/// Marks a string that stands for a timestamp. Docker accepts one only where it turns any scalar into text.
pub const TIMESTAMP: &str = "\0timestamp:";
/// The maximum size of a document after its aliases are expanded, counting each value and each 64 bytes of text as one.
const MAX_SIZE: usize = 400_000;
const MAX_DEPTH: usize = 100;

/// A scalar that has no value of its type.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ScalarError {
    #[error("cannot decode `{text}` as a !!{name}")]
    WrongTag { text: String, name: String },
    #[error("unsupported value {text}; put it in quotes")]
    NotFinite { text: String },
}

/// A file that isn't YAML, or that Docker's YAML library rejects.
#[derive(Debug, thiserror::Error)]
pub(crate) enum YamlError {
    #[error("yaml: invalid UTF-8; save the file with that encoding")]
    Encoding,
    #[error("yaml: line {line}: control characters are not allowed")]
    ControlCharacter { line: usize },
    #[error("top-level object must be a mapping")]
    NotAMapping,
    #[error("yaml: line {line}: {why}")]
    Scalar {
        line: usize,
        #[source]
        why: ScalarError,
    },
    #[error("yaml: anchor '{name}' value contains itself")]
    RecursiveAnchor { name: String },
    #[error("yaml: unknown anchor '{name}' referenced")]
    UnknownAnchor { name: String },
    #[error("yaml: document contains excessive aliasing")]
    TooLarge,
    #[error("yaml: line {line}: exceeded max depth of {MAX_DEPTH}")]
    TooDeep { line: usize },
    #[error("yaml: line {line}: a mapping key must be a string; put it in quotes")]
    NonStringKey { line: usize },
    #[error("yaml: unmarshal errors:\n  line {line}: mapping key {name:?} already defined at line {first}")]
    DuplicateKey { line: usize, name: String, first: usize },
    #[error("yaml: map merge requires map or sequence of maps as the value")]
    MergeSource,
    #[error("yaml: line {}: {}", .0.marker().line(), .0.info())]
    Syntax(#[from] ScanError),
}

/// Decodes a file as UTF-8, or as UTF-16 if it starts with that encoding's byte order mark.
///
/// # Errors
/// Fails if the file is in another encoding.
pub(crate) fn decode_text(bytes: Vec<u8>) -> Result<String, YamlError> {
    let text = match &bytes[..] {
        [0xff, 0xfe, units @ ..] => String::from_utf16le(units).ok(),
        [0xfe, 0xff, units @ ..] => String::from_utf16be(units).ok(),
        _ => String::from_utf8(bytes).ok(),
    };
    text.ok_or(YamlError::Encoding)
}

/// Parses the first document, which must be a mapping.
pub fn parse(text: &str) -> Result<Value, YamlError> {
    let is_control = |c: char| c.is_control() && !matches!(c, '\t' | '\n' | '\r' | '\u{85}');
    if let Some(line) = text.lines().position(|line| line.contains(is_control)) {
        return Err(YamlError::ControlCharacter { line: line + 1 });
    }

    let mut options = Options::default();
    options.emit_anchor_events = true;
    options.emit_unresolved_aliases = true;
    let parser = Parser::new_from_str_with_options(text.trim_start_matches('\u{feff}'), options);

    let mut document = Document { parser, names: BTreeMap::new(), anchors: BTreeMap::new(), size: 0, line: 1 };
    let value = document.node(0)?.map(|node| node.value);
    // A syntax error may show only after the last value.
    document.next()?;
    value.filter(Value::is_object).ok_or(YamlError::NotAMapping)
}

#[derive(Clone, Default)]
struct Node {
    value: Value,
    size: usize,
    height: usize,
    /// Whether this is the merge key, an unquoted `<<`.
    is_merge: bool,
}

struct Document<'a> {
    parser: Parser<'a, StrInput<'a>>,
    /// The anchors' names, and the values of those that are complete, by ID.
    names: BTreeMap<usize, String>,
    anchors: BTreeMap<usize, Node>,
    size: usize,
    /// The line of the latest event.
    line: usize,
}

impl<'a> Document<'a> {
    /// Returns the next event that starts or ends a value.
    fn next(&mut self) -> Result<Option<Event<'a>>, YamlError> {
        while let Some((event, span)) = self.parser.next().transpose()? {
            self.line = span.start.line();
            match event {
                Event::StreamStart { .. } | Event::DocumentStart { .. } => {}
                Event::Anchor { anchor_id, name, .. } => drop(self.names.insert(anchor_id, name.into())),
                event => return Ok(Some(event)),
            }
        }
        Ok(None)
    }

    /// Reads one value. Returns `None` at the end of a collection.
    ///
    /// The node records its size and its height (the levels nested inside it), so that an alias of it can be checked
    /// against the document's limits before it is copied.
    fn node(&mut self, depth: usize) -> Result<Option<Node>, YamlError> {
        let size_before = self.size;
        self.grow(1, depth)?;

        let (mut node, anchor) = match self.next()? {
            Some(Event::Scalar { value, style, anchor_id, tag, .. }) => {
                // Every 64 bytes of text count as one more value towards `MAX_SIZE`.
                self.grow(value.len() / 64, depth)?;
                let is_merge = value == "<<" && matches!(style, ScalarStyle::Plain { .. });
                let parsed =
                    scalar(&value, style, tag.as_deref()).map_err(|why| YamlError::Scalar { line: self.line, why })?;
                (Node { value: parsed, is_merge, ..Node::default() }, anchor_id)
            }
            Some(Event::SequenceStart { anchor_id, .. }) => (self.sequence(depth + 1)?, anchor_id),
            Some(Event::MappingStart { anchor_id, .. }) => (self.mapping(depth + 1)?, anchor_id),
            Some(Event::Alias { anchor_id, .. }) => return self.alias(anchor_id, depth),
            Some(Event::UnresolvedAlias { name, .. }) => {
                return Err(YamlError::UnknownAnchor { name: name.to_string() });
            }
            _ => return Ok(None),
        };
        node.size = self.size - size_before;

        // The ID 0 means that the value has no anchor. An anchor stores a copy, which counts towards the size again.
        if anchor != 0 {
            self.grow(node.size, depth)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(Some(node))
    }

    /// Returns a copy of an anchor's value, if the document has room for it.
    fn alias(&mut self, anchor_id: usize, depth: usize) -> Result<Option<Node>, YamlError> {
        let name = self.names.get(&anchor_id).map_or("", String::as_str);
        let node = self.anchors.get(&anchor_id).ok_or_else(|| YamlError::RecursiveAnchor { name: name.to_owned() })?;
        self.grow(node.size, depth + node.height)?;
        Ok(self.anchors.get(&anchor_id).cloned())
    }

    /// Reads the items of a sequence. The caller fills in the node's size.
    fn sequence(&mut self, depth: usize) -> Result<Node, YamlError> {
        let mut items = Vec::new();
        let mut height = 0;
        while let Some(item) = self.node(depth)? {
            height = height.max(item.height + 1);
            items.push(item.value);
        }
        Ok(Node { value: items.into(), height, ..Node::default() })
    }

    /// Adds to the document's size, and enforces the limits on size and depth.
    fn grow(&mut self, size: usize, depth: usize) -> Result<(), YamlError> {
        self.size += size;
        if self.size > MAX_SIZE {
            return Err(YamlError::TooLarge);
        }
        if depth > MAX_DEPTH {
            return Err(YamlError::TooDeep { line: self.line });
        }
        Ok(())
    }

    /// Reads the entries of a mapping, including those merged in with `<<`. The caller fills in the node's size.
    fn mapping(&mut self, depth: usize) -> Result<Node, YamlError> {
        let mut map = Map::new();
        let mut line_of_key = BTreeMap::new();
        let mut merge_sources = Vec::new();
        let mut height = 0;
        while let Some(key) = self.node(depth)? {
            let line = self.line;
            let name = match key.value {
                // An unquoted date is stored as a string with this prefix, but it doesn't count as a string.
                Value::String(name) if !name.starts_with(TIMESTAMP) => name,
                _ => return Err(YamlError::NonStringKey { line }),
            };
            if let Some(first) = line_of_key.insert(name.clone(), line) {
                return Err(YamlError::DuplicateKey { line, name, first });
            }

            let Some(node) = self.node(depth)? else { break };
            height = height.max(node.height + 1);
            match node.value {
                Value::Array(sources) if key.is_merge => merge_sources = sources,
                source if key.is_merge => merge_sources = vec![source],
                value => {
                    map.insert(name, value);
                }
            }
        }

        Self::merge(&mut map, merge_sources)?;
        Ok(Node { value: map.into(), height, ..Node::default() })
    }

    /// Applies `<<`. The mapping's own keys win, and then those of the earliest source.
    fn merge(map: &mut Map<String, Value>, sources: Vec<Value>) -> Result<(), YamlError> {
        for source in sources {
            let Value::Object(source) = source else {
                return Err(YamlError::MergeSource);
            };
            for (name, value) in source {
                map.entry(name).or_insert(value);
            }
        }
        Ok(())
    }
}

fn scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Result<Value, ScalarError> {
    let Some(tag) = tag else {
        return if matches!(style, ScalarStyle::Plain { .. }) { plain(text) } else { Ok(text.into()) };
    };

    let name = tag.suffix_in_namespace("tag:yaml.org,2002:").unwrap_or_default();
    let value = match &*name {
        "binary" => {
            from_base64(&text.replace('\n', "")).and_then(|bytes| String::from_utf8(bytes).ok()).map(Value::from)
        }
        "null" => plain(text).ok().filter(Value::is_null),
        "bool" => plain(text).ok().filter(Value::is_boolean),
        "int" => plain(text).ok().filter(|value| value.is_number() && !value.is_f64()),
        "float" => plain(text).ok().and_then(|value| value.as_f64()).map(Value::from),
        "timestamp" => timestamp(text).map(Value::from),
        _ => Some(text.into()),
    };
    value.ok_or_else(|| ScalarError::WrongTag { text: text.to_owned(), name: name.to_string() })
}

/// Resolves an unquoted scalar.
fn plain(text: &str) -> Result<Value, ScalarError> {
    let unsigned = text.trim_prefix(['+', '-']);
    Ok(match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" => true.into(),
        "false" | "False" | "FALSE" => false.into(),
        _ if matches!(unsigned, ".inf" | ".Inf" | ".INF") || matches!(text, ".nan" | ".NaN" | ".NAN") => {
            return Err(ScalarError::NotFinite { text: text.to_owned() });
        }
        _ if text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) => {
            timestamp(text).map(Value::from).or_else(|| number(&text.replace('_', ""))).unwrap_or_else(|| text.into())
        }
        _ => text.into(),
    })
}

fn number(text: &str) -> Option<Value> {
    integer(text).or_else(|| float(text))
}

fn integer(text: &str) -> Option<Value> {
    let unsigned = text.trim_prefix(['+', '-']);
    let (radix, digits) = match unsigned.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &unsigned[2..]),
        [b'0', b'o' | b'O', ..] => (8, &unsigned[2..]),
        [b'0', b'b' | b'B', ..] => (2, &unsigned[2..]),
        [b'0', _, ..] => (8, &unsigned[1..]),
        _ => (10, unsigned),
    };
    if digits.starts_with('+') {
        return None;
    }

    let magnitude = u64::from_str_radix(digits, radix).ok()?;
    if text.starts_with('-') { 0i64.checked_sub_unsigned(magnitude).map(Value::from) } else { Some(magnitude.into()) }
}

fn float(text: &str) -> Option<Value> {
    // Rust also parses words such as `inf`.
    let is_decimal = text.bytes().all(|byte| byte.is_ascii_digit() || b"+-.eE".contains(&byte));
    let float: f64 = text.parse().ok()?;
    (is_decimal && float.is_finite()).then(|| float.into())
}

/// Recognizes a date or a date and time, and returns it as Go prints it, after [`TIMESTAMP`].
fn timestamp(text: &str) -> Option<String> {
    // The full form is `2001-12-14T21:59:43.10+02:00`.
    let (date, after_date) = text.split_once(['T', 't', ' ']).unwrap_or((text, "0:0:0"));
    let zone_start = after_date.find(['Z', '+', '-']).unwrap_or(after_date.len());
    let (precise_time, zone) = after_date.split_at(zone_start);
    let (time, fraction) = precise_time.split_once('.').unwrap_or((precise_time, "0"));

    let [year, month, day] = three_numbers(date, '-', 4)?;
    let [hour, minute, second] = three_numbers(time, ':', 2)?;
    let has_four_digit_year = date.find('-') == Some(4);
    let is_date = has_four_digit_year && (1..=days_in_month(year, month)?).contains(&day);
    let is_time = hour < 24 && minute < 60 && second < 60 && digits(fraction, 9).is_some();
    if !is_date || !is_time {
        return None;
    }

    let zone = go_zone(zone, text.contains(['T', 't']))?;
    // Go omits the fraction's trailing zeros, and the dot if no digit is left.
    let fraction = format!(".{fraction}");
    let shown = fraction.trim_end_matches('0').trim_end_matches('.');
    Some(format!("{TIMESTAMP}{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}{shown} {zone}"))
}

/// Formats a time zone as Go prints it. A time after `T` needs a zone, and one after a space can't have one.
fn go_zone(zone: &str, has_t_separator: bool) -> Option<String> {
    let is_utc = if has_t_separator { zone == "Z" } else { zone.is_empty() };
    if is_utc {
        return Some("+0000 UTC".to_owned());
    }

    // An offset such as `+02:00` has no zone name, so Go prints it twice: `+0200 +0200`.
    let is_offset = zone.len() == "+02:00".len() && zone.find(':') == Some("+02".len());
    (has_t_separator && is_offset).then(|| format!("{0} {0}", zone.replace(':', "")))
}

/// Parses the three fields of a date or a time. The last two have at most two digits.
fn three_numbers(text: &str, separator: char, first_width: usize) -> Option<[u32; 3]> {
    let [a, b, c] = text.split(separator).collect::<Vec<_>>()[..] else { return None };
    Some([digits(a, first_width)?, digits(b, 2)?, digits(c, 2)?])
}

fn digits(text: &str, max_width: usize) -> Option<u32> {
    let is_number = text.len() <= max_width && text.bytes().all(|byte| byte.is_ascii_digit());
    if is_number { text.parse().ok() } else { None }
}

fn days_in_month(year: u32, month: u32) -> Option<u32> {
    let is_leap = year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
    let days = [31, 28 + u32::from(is_leap), 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    days.get((month as usize).checked_sub(1)?).copied()
}

/// Formats a scalar as Go's `fmt.Sprint` does.
pub fn sprint(value: &Value) -> String {
    match value {
        Value::String(text) => text.trim_start_matches(TIMESTAMP).to_owned(),
        Value::Number(number) if number.is_f64() => {
            let float = number.as_f64().unwrap_or_default();
            let scientific = format!("{float:e}");
            let (digits, exponent) = scientific.split_once('e').unwrap_or_default();
            match exponent.parse::<i32>().unwrap_or_default() {
                -4..21 => float.to_string(),
                exponent => format!("{digits}e{exponent:+03}"),
            }
        }
        other => other.to_string(),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn plain_scalars_mean_what_they_mean_to_docker() {
        for (text, printed, is_text) in [
            ("1_000", "1000", false),
            ("0440", "288", false),
            ("089", "89", false),
            ("1.10", "1.1", false),
            ("1e21", "1e+21", false),
            ("22:22", "22:22", true),
            ("yes", "yes", true),
            ("-inf", "-inf", true),
            ("2024-2-29", "2024-02-29 00:00:00 +0000 UTC", true),
            ("2023-02-29", "2023-02-29", true),
        ] {
            let value = plain(text).unwrap();
            assert_eq!((&*sprint(&value), value.is_string()), (printed, is_text));
        }
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in "([-:&*!\\[\\]{},'\"<.+_eTZ0-9é \n]|2024-1-1|<<: |a: ){0,24}") {
            let _ = parse(&text);
        }
    }
}
