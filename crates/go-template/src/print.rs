//! Formats values as Go does: `%v`, JSON and the `printf` verbs.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use std::iter::Peekable;
use std::str::Chars;

/// A template value, or `None` for `<no value>`.
pub type Maybe = Option<Value>;

/// The maximum width and precision of a `printf` verb.
const MAX_WIDTH: usize = 10_000;

/// JSON has no byte string type, so bytes are stored as an object with this single key. The key's value is the bytes in
/// base64.
const BYTES: &str = "\0bytes";

/// Wraps bytes as a template value. They print as numbers by default, as text with `%s`, and as base64 with `json`.
pub fn bytes(content: &[u8]) -> Value {
    json!({ BYTES: STANDARD.encode(content) })
}

fn as_bytes(value: &Value) -> Option<Vec<u8>> {
    value.get(BYTES).and_then(Value::as_str).and_then(|text| STANDARD.decode(text).ok())
}

/// Converts a value created by [`bytes()`] to an array of numbers. Other values are returned unchanged.
pub fn listed(value: Value) -> Value {
    match as_bytes(&value) {
        Some(content) => content.into(),
        None => value,
    }
}

/// Formats a value like Go's `%v`.
pub fn print(value: &Value) -> String {
    if let Some(content) = as_bytes(value) {
        return print(&content.into());
    }

    match value {
        Value::Null => "<nil>".into(),
        Value::Bool(b) => b.to_string(),
        Value::Number(n) => match (n.as_i64(), n.as_u64(), n.as_f64()) {
            (Some(n), _, _) => n.to_string(),
            (_, Some(n), _) => n.to_string(),
            (_, _, Some(f)) => float(f),
            _ => n.to_string(),
        },
        Value::String(s) => s.clone(),
        Value::Array(items) => format!("[{}]", items.iter().map(print).collect::<Vec<_>>().join(" ")),
        Value::Object(map) => {
            let mut pairs: Vec<_> = map.iter().collect();
            pairs.sort_by(|a, b| a.0.cmp(b.0));
            let pairs: Vec<String> = pairs.iter().map(|(k, v)| format!("{k}:{}", print(v))).collect();
            format!("map[{}]", pairs.join(" "))
        }
    }
}

/// Formats a float in its shortest form, with an exponent where Go uses one.
fn float(f: f64) -> String {
    if f != 0.0 && (f.abs() < 1e-4 || f.abs() >= 1e21) {
        return go_exponent(&format!("{f:e}"));
    }
    format!("{f}")
}

/// Rounds to `count` significant digits, and prints no trailing zeros, as `%.3g` does.
fn significant_digits(number: f64, count: usize) -> String {
    let rounded: f64 = format!("{number:.*e}", count - 1).parse().unwrap_or(number);
    let plain_range = 1e-4..10f64.powf(count as f64);
    if rounded == 0.0 || plain_range.contains(&rounded.abs()) {
        format!("{rounded}")
    } else {
        go_exponent(&format!("{rounded:e}"))
    }
}

/// Gives an exponent a sign and at least two digits, so that `1.5e3` becomes `1.5e+03`.
fn go_exponent(text: &str) -> String {
    let (mantissa, exponent) = text.split_once('e').unwrap_or((text, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    format!("{mantissa}e{exponent:+03}")
}

/// Serializes a value like Docker's `json` function: on one line and without HTML escapes. Entries that represent
/// template methods, such as `.Label`, are omitted.
pub fn go_json(value: &Value) -> String {
    /// Unwraps byte strings and drops methods, at any depth.
    fn plain(value: &mut Value) {
        if let Some(text) = value.get_mut(BYTES) {
            *value = text.take();
            return;
        }
        match value {
            Value::Array(items) => items.iter_mut().for_each(plain),
            Value::Object(map) => {
                map.retain(|name, _| !name.starts_with(crate::METHOD));
                map.values_mut().for_each(plain);
            }
            _ => {}
        }
    }

    let mut value = value.clone();
    plain(&mut value);
    value.to_string()
}

/// Escapes `<`, `>` and `&` in JSON, as Go's encoder does by default.
pub fn go_json_escaped(json: &str) -> String {
    json.replace('<', "\\u003c").replace('>', "\\u003e").replace('&', "\\u0026")
}

/// Returns the name of the equivalent Go type.
pub fn go_type(value: &Value) -> &'static str {
    match value {
        Value::Null => "nil",
        Value::Bool(_) => "bool",
        Value::Number(n) if n.is_f64() => "float64",
        Value::Number(_) => "int",
        Value::String(_) => "string",
        Value::Array(_) => "[]interface {}",
        Value::Object(map) if map.contains_key(BYTES) => "[]uint8",
        Value::Object(_) => "map[string]interface {}",
    }
}

/// Go's `Sprintf` for `%v %s %d %q %t %x %X %o %b %c %f %e %E %g %%`, with flags, width and precision.
pub fn sprintf(format: &str, args: &[Maybe]) -> String {
    let mut out = String::new();
    let mut args = args.iter();
    let mut chars = format.chars().peekable();
    while let Some(c) = chars.next() {
        if c != '%' {
            out.push(c);
            continue;
        }

        let spec = Spec::parse(&mut chars);
        match chars.next() {
            Some('%') => out.push('%'),
            None => out.push_str("%!(NOVERB)"),
            Some(verb) => match args.next() {
                None => out.push_str(&format!("%!{verb}(MISSING)")),
                Some(value) => out.push_str(&spec.apply(verb, value.as_ref().unwrap_or(&Value::Null))),
            },
        }
    }

    // Go lists the arguments that no verb used.
    let unused = args.map(|value| value.as_ref().unwrap_or(&Value::Null));
    let extra: Vec<String> = unused.map(|value| format!("{}={}", go_type(value), print(value))).collect();
    if !extra.is_empty() {
        out.push_str(&format!("%!(EXTRA {})", extra.join(", ")));
    }
    out
}

/// Reads a width or precision, which is 0 if there are no digits.
fn read_width(chars: &mut Peekable<Chars<'_>>) -> usize {
    let mut width = 0;
    while let Some(digit) = chars.next_if(char::is_ascii_digit) {
        width = (width * 10 + digit.to_digit(10).unwrap_or(0) as usize).min(MAX_WIDTH);
    }
    width
}

/// The flags, width and precision between a `%` and its verb.
#[derive(Default)]
struct Spec {
    left: bool,
    plus: bool,
    zero: bool,
    alternate: bool,
    width: usize,
    precision: Option<usize>,
}

impl Spec {
    fn parse(chars: &mut Peekable<Chars<'_>>) -> Self {
        let mut spec = Spec::default();
        while let Some(flag) = chars.next_if(|c| "-+# 0".contains(*c)) {
            match flag {
                '-' => spec.left = true,
                '+' => spec.plus = true,
                '0' => spec.zero = true,
                '#' => spec.alternate = true,
                _ => {}
            }
        }

        spec.width = read_width(chars);
        if chars.next_if_eq(&'.').is_some() {
            spec.precision = Some(read_width(chars));
        }
        spec
    }

    /// Formats one value. A verb that doesn't fit its type prints as `%!d(string=a)`.
    fn apply(&self, verb: char, value: &Value) -> String {
        if let Some(content) = as_bytes(value) {
            return match verb {
                'x' => self.pad_with_spaces(self.hex(&content)),
                'X' => self.pad_with_spaces(self.hex(&content).to_uppercase()),
                's' | 'q' => self.apply(verb, &String::from_utf8_lossy(&content).into()),
                _ => print(value),
            };
        }

        let formatted =
            if value.is_number() { self.format_number(verb, value) } else { self.format_other(verb, value) };
        formatted.unwrap_or_else(|| Self::bad_verb(verb, value))
    }

    /// Formats a number. Returns `None` if the verb doesn't fit it.
    fn format_number(&self, verb: char, value: &Value) -> Option<String> {
        let text = match verb {
            'v' => self.sign(print(value)),
            'f' | 'F' | 'e' | 'E' | 'g' if value.is_f64() => self.sign(self.floating_point(verb, value.as_f64()?)),
            // `integer` adds the leading zeros itself.
            'd' | 'x' | 'X' | 'o' | 'b' => return Some(self.pad_with_spaces(self.integer(verb, value.as_i64()?))),
            'c' => match u32::try_from(value.as_i64()?).ok().and_then(char::from_u32) {
                Some(character) => String::from(character),
                None => Self::bad_verb(verb, value),
            },
            _ => return None,
        };

        let wants_zeros = self.zero && !self.left;
        Some(if wants_zeros { self.pad_with_zeros(&text) } else { self.pad_with_spaces(text) })
    }

    /// Formats a value that isn't a number. Returns `None` if the verb doesn't fit it.
    fn format_other(&self, verb: char, value: &Value) -> Option<String> {
        let text = match (verb, value) {
            ('v', Value::String(s)) if self.alternate => format!("{s:?}"),
            ('v', _) => print(value),
            ('s', Value::String(s)) => match self.precision {
                Some(p) => s.chars().take(p).collect(),
                None => s.clone(),
            },
            ('s', Value::Array(_) | Value::Object(_)) => print(value),
            ('q', Value::String(s)) => format!("{s:?}"),
            ('t', Value::Bool(b)) => b.to_string(),
            ('x', Value::String(s)) => self.hex(s.as_bytes()),
            ('X', Value::String(s)) => self.hex(s.as_bytes()).to_uppercase(),
            _ => return None,
        };
        Some(self.pad_with_spaces(text))
    }

    fn bad_verb(verb: char, value: &Value) -> String {
        format!("%!{verb}({}={})", go_type(value), print(value))
    }

    fn floating_point(&self, verb: char, number: f64) -> String {
        let precision = self.precision.unwrap_or(6);
        match verb {
            'g' if self.precision.is_none() => float(number),
            'g' => significant_digits(number, precision.max(1)),
            'e' => go_exponent(&format!("{number:.precision$e}")),
            'E' => go_exponent(&format!("{number:.precision$e}")).to_uppercase(),
            _ => format!("{number:.precision$}"),
        }
    }

    /// Formats bytes in hexadecimal. The precision limits the number of bytes.
    fn hex(&self, content: &[u8]) -> String {
        let shown = self.precision.and_then(|count| content.get(..count)).unwrap_or(content);
        let prefix = if self.alternate && !shown.is_empty() { "0x" } else { "" };
        format!("{prefix}{}", hex::encode(shown))
    }

    /// Formats an integer with its leading zeros. In every base, Go prints a sign instead of the two's complement.
    fn integer(&self, verb: char, number: i64) -> String {
        let sign = self.sign(String::from(if number < 0 { "-" } else { "" }));
        let zero_padded = if self.zero && !self.left { self.width.saturating_sub(sign.len()) } else { 0 };
        let width = self.precision.unwrap_or(zero_padded);

        let magnitude = number.unsigned_abs();
        let (prefix, digits) = match verb {
            'x' => ("0x", format!("{magnitude:0width$x}")),
            'X' => ("0X", format!("{magnitude:0width$X}")),
            'o' => ("0", format!("{magnitude:0width$o}")),
            'b' => ("0b", format!("{magnitude:0width$b}")),
            _ => ("", format!("{magnitude:0width$}")),
        };

        // An octal number needs only one leading zero.
        let has_prefix = verb == 'o' && digits.starts_with('0');
        let prefix = if self.alternate && !has_prefix { prefix } else { "" };
        format!("{sign}{prefix}{digits}")
    }

    fn sign(&self, text: String) -> String {
        if self.plus && !text.starts_with('-') { format!("+{text}") } else { text }
    }

    fn pad_with_spaces(&self, text: String) -> String {
        let spaces = " ".repeat(self.width.saturating_sub(text.chars().count()));
        if self.left { text + &spaces } else { spaces + &text }
    }

    /// Inserts zeros between a number's sign and its digits.
    fn pad_with_zeros(&self, number: &str) -> String {
        let zeros = "0".repeat(self.width.saturating_sub(number.chars().count()));
        match number.strip_prefix(['-', '+']) {
            Some(digits) => format!("{}{zeros}{digits}", &number[..1]),
            None => zeros + number,
        }
    }
}
