//! Decodes the file, and describes a syntax error in the words of Go's `encoding/json`, which people search for.

use std::iter::Peekable;
use std::str::Chars;

use serde_json::{Map, Value};

use super::Mistake;
use super::keys::kind_of;

/// How deeply values may be nested. `serde_json` has the same limit.
const MAX_DEPTH: usize = 128;

type Checked<T = ()> = Result<T, Mistake>;

/// Returns the file's top-level object.
pub(super) fn object(bytes: &[u8]) -> Checked<Map<String, Value>> {
    let text = decode(bytes)?;
    let text = text.trim();
    if text.is_empty() {
        return Ok(Map::new());
    }

    match serde_json::from_str(text) {
        Ok(Value::Object(object)) => Ok(object),
        Ok(Value::Null) => Ok(Map::new()),
        Ok(other) => Err(Mistake::Json(format!(
            "json: cannot unmarshal {} into Go value of type map[string]interface {{}}",
            kind_of(&other)
        ))),
        // The grammar allows a few things that `serde_json` refuses, such as a number that is out of range.
        Err(error) => Err(check(text).err().unwrap_or_else(|| Mistake::Json(error.to_string()))),
    }
}

/// Decodes UTF-8, or whichever encoding a byte order mark names.
fn decode(bytes: &[u8]) -> Checked<String> {
    let invalid = |error: std::str::Utf8Error| {
        let offset = error.valid_up_to();
        Mistake::Form(format!("failed to decode configuration JSON at offset {offset}: encoding: invalid UTF-8"))
    };

    match bytes {
        [0xff, 0xfe, rest @ ..] => Ok(String::from_utf16le_lossy(rest)),
        [0xfe, 0xff, rest @ ..] => Ok(String::from_utf16be_lossy(rest)),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => std::str::from_utf8(rest).map(str::to_owned).map_err(invalid),
    }
}

/// Finds the first violation of JSON's grammar.
pub(super) fn check(text: &str) -> Checked {
    let mut scanner = Scanner(text.chars().peekable());
    scanner.value(0)?;
    scanner.skip_space();
    scanner.0.next().map_or(Ok(()), |extra| Err(unexpected(extra, "after top-level value")))
}

fn unexpected(found: char, context: &str) -> Mistake {
    // Go reports only the first byte of a character, so a typographic quote appears as `â`.
    let first_byte = found.encode_utf8(&mut [0; 4]).as_bytes()[0];
    let shown = match char::from(first_byte) {
        '"' => "\"".to_owned(),
        plain @ ('\'' | '\\' | '\n' | '\r' | '\t') => plain.escape_default().to_string(),
        control if control.is_control() => format!("\\x{first_byte:02x}"),
        other => other.to_string(),
    };
    Mistake::Json(format!("invalid character '{shown}' {context}"))
}

struct Scanner<'a>(Peekable<Chars<'a>>);

impl Scanner<'_> {
    fn value(&mut self, depth: usize) -> Checked {
        self.skip_space();
        match self.take()? {
            open @ ('{' | '[') if depth == MAX_DEPTH => Err(unexpected(open, "exceeded max depth")),
            '{' => self.members(depth + 1),
            '[' => self.elements(depth + 1),
            '"' => self.string(),
            't' => self.literal("true"),
            'f' => self.literal("false"),
            'n' => self.literal("null"),
            '-' => {
                let first = self.expect(|c| c.is_ascii_digit(), "in numeric literal")?;
                self.number(first)
            }
            first @ '0'..='9' => self.number(first),
            other => Err(unexpected(other, "looking for beginning of value")),
        }
    }

    fn members(&mut self, depth: usize) -> Checked {
        self.skip_space();
        let mut is_closed = self.skip("}");
        while !is_closed {
            self.token("\"", "looking for beginning of object key string")?;
            self.string()?;
            self.token(":", "after object key")?;
            self.value(depth)?;
            is_closed = self.token(",}", "after object key:value pair")? == '}';
        }
        Ok(())
    }

    fn elements(&mut self, depth: usize) -> Checked {
        self.skip_space();
        let mut is_closed = self.skip("]");
        while !is_closed {
            self.value(depth)?;
            is_closed = self.token(",]", "after array element")? == ']';
        }
        Ok(())
    }

    fn string(&mut self) -> Checked {
        loop {
            match self.expect(|c| c >= ' ', "in string literal")? {
                '"' => return Ok(()),
                '\\' => self.escape()?,
                _ => {}
            }
        }
    }

    fn escape(&mut self) -> Checked {
        if self.expect(|c| "\"\\/bfnrtu".contains(c), "in string escape code")? == 'u' {
            for _ in 0..4 {
                self.expect(|c| c.is_ascii_hexdigit(), "in \\u hexadecimal character escape")?;
            }
        }
        Ok(())
    }

    fn literal(&mut self, word: &str) -> Checked {
        for letter in word.chars().skip(1) {
            self.expect(|c| c == letter, &format!("in literal {word} (expecting '{letter}')"))?;
        }
        Ok(())
    }

    fn number(&mut self, first: char) -> Checked {
        if first != '0' {
            self.skip_digits();
        }
        if self.skip(".") {
            self.expect(|c| c.is_ascii_digit(), "after decimal point in numeric literal")?;
            self.skip_digits();
        }
        if self.skip("eE") {
            self.skip("+-");
            self.expect(|c| c.is_ascii_digit(), "in exponent of numeric literal")?;
            self.skip_digits();
        }
        Ok(())
    }

    /// Reads one of the `allowed` characters, after optional white space.
    fn token(&mut self, allowed: &str, context: &str) -> Checked<char> {
        self.skip_space();
        self.expect(|c| allowed.contains(c), context)
    }

    fn expect(&mut self, is_allowed: impl Fn(char) -> bool, context: &str) -> Checked<char> {
        let found = self.take()?;
        if is_allowed(found) { Ok(found) } else { Err(unexpected(found, context)) }
    }

    fn take(&mut self) -> Checked<char> {
        self.0.next().ok_or_else(|| Mistake::Json("unexpected end of JSON input".into()))
    }

    /// Skips the next character if it's one of these, and returns whether it was.
    fn skip(&mut self, any_of: &str) -> bool {
        self.0.next_if(|c| any_of.contains(*c)).is_some()
    }

    fn skip_space(&mut self) {
        while self.skip(" \t\r\n") {}
    }

    fn skip_digits(&mut self) {
        while self.skip("0123456789") {}
    }
}
