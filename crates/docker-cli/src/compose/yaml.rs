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

/// Decodes a file as UTF-8, or as UTF-16 if it starts with that encoding's byte order mark.
///
/// # Errors
/// Fails if the file is in another encoding.
pub fn decode(bytes: Vec<u8>) -> Result<String, String> {
    let utf16 = |units: &[u8], read: fn([u8; 2]) -> u16| {
        let (pairs, rest) = units.as_chunks();
        String::from_utf16(&pairs.iter().copied().map(read).collect::<Vec<_>>()).ok().filter(|_| rest.is_empty())
    };
    let text = match &bytes[..] {
        [0xff, 0xfe, units @ ..] => utf16(units, u16::from_le_bytes),
        [0xfe, 0xff, units @ ..] => utf16(units, u16::from_be_bytes),
        _ => String::from_utf8(bytes).ok(),
    };
    text.ok_or_else(|| "yaml: invalid UTF-8; save the file with that encoding".into())
}

/// Parses the first document, which must be a mapping.
pub fn parse(text: &str) -> Result<Value, String> {
    let is_control = |c: char| c.is_control() && !matches!(c, '\t' | '\n' | '\r' | '\u{85}');
    if let Some(line) = text.lines().position(|line| line.contains(is_control)) {
        return Err(format!("yaml: line {}: control characters are not allowed", line + 1));
    }
    let mut options = Options::default();
    (options.emit_anchor_events, options.emit_unresolved_aliases) = (true, true);
    let parser = Parser::new_from_str_with_options(text.trim_start_matches('\u{feff}'), options);
    let mut document = Document { parser, names: BTreeMap::new(), anchors: BTreeMap::new(), size: 0, line: 1 };
    let value = document.node(0)?.map(|node| node.value);
    // A syntax error may show only after the last value.
    document.next()?;
    value.filter(Value::is_object).ok_or_else(|| "top-level object must be a mapping".into())
}

#[derive(Clone)]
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
    fn next(&mut self) -> Result<Option<Event<'a>>, String> {
        let syntax = |error: ScanError| format!("yaml: line {}: {}", error.marker().line(), error.info());
        while let Some((event, span)) = self.parser.next().transpose().map_err(syntax)? {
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
    fn node(&mut self, depth: usize) -> Result<Option<Node>, String> {
        let (before, mut height, mut is_merge) = (self.size, 0, false);
        self.grow(1, depth)?;
        let (value, anchor) = match self.next()? {
            Some(Event::Scalar { value, style, anchor_id, tag, .. }) => {
                self.grow(value.len() / 64, depth)?;
                is_merge = value == "<<" && matches!(style, ScalarStyle::Plain { .. });
                let scalar = scalar(&value, style, tag.as_deref());
                (scalar.map_err(|why| format!("yaml: line {}: {why}", self.line))?, anchor_id)
            }
            Some(Event::SequenceStart { anchor_id, .. }) => {
                let mut items = Vec::new();
                while let Some(item) = self.node(depth + 1)? {
                    height = height.max(item.height + 1);
                    items.push(item.value);
                }
                (items.into(), anchor_id)
            }
            Some(Event::MappingStart { anchor_id, .. }) => (self.mapping(depth + 1, &mut height)?.into(), anchor_id),
            Some(Event::Alias { anchor_id, .. }) => {
                let name = self.names.get(&anchor_id).map_or("", String::as_str);
                let node = self
                    .anchors
                    .get(&anchor_id)
                    .ok_or_else(|| format!("yaml: anchor '{name}' value contains itself"))?;
                self.grow(node.size, depth + node.height)?;
                return Ok(self.anchors.get(&anchor_id).cloned());
            }
            Some(Event::UnresolvedAlias { name, .. }) => {
                return Err(format!("yaml: unknown anchor '{name}' referenced"));
            }
            _ => return Ok(None),
        };
        let node = Node { value, size: self.size - before, height, is_merge };
        if anchor != 0 {
            self.grow(node.size, depth)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(Some(node))
    }

    fn grow(&mut self, size: usize, depth: usize) -> Result<(), String> {
        self.size += size;
        match (self.size > MAX_SIZE, depth > MAX_DEPTH) {
            (true, _) => Err("yaml: document contains excessive aliasing".into()),
            (_, true) => Err(format!("yaml: line {}: exceeded max depth of {MAX_DEPTH}", self.line)),
            _ => Ok(()),
        }
    }

    fn mapping(&mut self, depth: usize, height: &mut usize) -> Result<Map<String, Value>, String> {
        let (mut map, mut lines, mut merged) = (Map::new(), BTreeMap::new(), Vec::new());
        while let Some(key) = self.node(depth)? {
            let line = self.line;
            let name = match key.value {
                Value::String(name) if !name.starts_with(TIMESTAMP) => name,
                _ => return Err(format!("yaml: line {line}: a mapping key must be a string; put it in quotes")),
            };
            if let Some(first) = lines.insert(name.clone(), line) {
                return Err(format!(
                    "yaml: unmarshal errors:\n  line {line}: mapping key {name:?} already defined at line {first}"
                ));
            }
            let Some(node) = self.node(depth)? else { break };
            *height = (*height).max(node.height + 1);
            match (key.is_merge, node.value) {
                (false, value) => drop(map.insert(name, value)),
                (true, Value::Array(sources)) => merged = sources,
                (true, source) => merged = vec![source],
            }
        }
        // The mapping's own keys win, and then those of the earliest source.
        for source in merged {
            let Value::Object(source) = source else {
                return Err("yaml: map merge requires map or sequence of maps as the value".into());
            };
            source.into_iter().for_each(|(name, value)| _ = map.entry(name).or_insert(value));
        }
        Ok(map)
    }
}

fn scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Result<Value, String> {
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
    value.ok_or_else(|| format!("cannot decode `{text}` as a !!{name}"))
}

/// Resolves an unquoted scalar.
fn plain(text: &str) -> Result<Value, String> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    Ok(match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" => true.into(),
        "false" | "False" | "FALSE" => false.into(),
        _ if matches!(unsigned, ".inf" | ".Inf" | ".INF") || matches!(text, ".nan" | ".NaN" | ".NAN") => {
            return Err(format!("unsupported value {text}; put it in quotes"));
        }
        _ if text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) => {
            timestamp(text).map(Value::from).or_else(|| number(&text.replace('_', ""))).unwrap_or_else(|| text.into())
        }
        _ => text.into(),
    })
}

fn number(text: &str) -> Option<Value> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (radix, digits) = match unsigned.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &unsigned[2..]),
        [b'0', b'o' | b'O', ..] => (8, &unsigned[2..]),
        [b'0', b'b' | b'B', ..] => (2, &unsigned[2..]),
        [b'0', _, ..] => (8, &unsigned[1..]),
        _ => (10, unsigned),
    };
    let integer = u64::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with('+'));
    let integer = integer.and_then(|size| match text.starts_with('-') {
        true => 0i64.checked_sub_unsigned(size).map(Value::from),
        false => Some(size.into()),
    });
    // Rust also parses words such as `inf`.
    let is_decimal = text.bytes().all(|byte| byte.is_ascii_digit() || b"+-.eE".contains(&byte));
    integer.or_else(|| text.parse::<f64>().ok().filter(|float| is_decimal && float.is_finite()).map(Value::from))
}

/// Recognizes a date or a date and time, and returns it as Go prints it, after [`TIMESTAMP`].
fn timestamp(text: &str) -> Option<String> {
    let (date, time) = text.split_once(['T', 't', ' ']).unwrap_or((text, "0:0:0"));
    let (time, zone) = time.split_at(time.find(['Z', '+', '-']).unwrap_or(time.len()));
    let (time, fraction) = time.split_once('.').unwrap_or((time, "0"));
    let is_number =
        |text: &str, most: usize| (1..=most).contains(&text.len()) && text.bytes().all(|c| c.is_ascii_digit());
    let fields = |text: &str, separator: char, first: usize| -> Option<[u32; 3]> {
        let [a, b, c] = text.split(separator).collect::<Vec<_>>()[..] else { return None };
        let [a, b, c] =
            [(a, first), (b, 2), (c, 2)].map(|(text, most)| text.parse().ok().filter(|_| is_number(text, most)));
        Some([a?, b?, c?])
    };
    let ([year, month, day], [hour, minute, second]) = (fields(date, '-', 4)?, fields(time, ':', 2)?);
    let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let days = [31, 28 + u32::from(is_leap), 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let is_valid = date.find('-') == Some(4) && (1..=*days.get((month as usize).checked_sub(1)?)?).contains(&day);
    // A time after `T` needs a zone, and one after a space can't have one.
    let zone = match (text.contains(['T', 't']), zone) {
        (false, "") | (true, "Z") => "+0000 UTC".to_owned(),
        (true, zone) if zone.len() == 6 && zone.find(':') == Some(3) => format!("{0} {0}", zone.replace(':', "")),
        _ => return None,
    };
    let fraction = format!(".{fraction}");
    let shown = fraction.trim_end_matches('0').trim_end_matches('.');
    (is_valid && hour < 24 && minute < 60 && second < 60 && is_number(&fraction[1..], 9))
        .then(|| format!("{TIMESTAMP}{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}{shown} {zone}"))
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
