//! The template lexer. Everything outside `{{ }}` is plain text. Text inside the braces is split into words, operators
//! and literals.

use super::error::{Error, SyntaxError};

const WHITESPACE: [char; 4] = [' ', '\t', '\r', '\n'];

/// A token and its byte offset.
#[derive(Debug, Clone, PartialEq)]
pub struct Token {
    pub kind: Kind,
    pub pos: usize,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Kind {
    Text(String),
    Open,
    Close,
    Space,
    /// `.`
    Dot,
    /// `.Name`, without the dot.
    Field(String),
    /// `$` or `$name`, including the `$`.
    Variable(String),
    /// A function or a keyword.
    Word(String),
    Int(i64),
    Float(f64),
    Str(String),
    Char(char),
    Pipe,
    Declare,
    Assign,
    Comma,
    LeftParen,
    RightParen,
}

/// Returns the 1-based line number of a byte offset.
pub fn line_of(text: &str, pos: usize) -> usize {
    text.as_bytes()[..pos.min(text.len())].iter().filter(|b| **b == b'\n').count() + 1
}

/// The closing delimiter of an action or comment.
struct Closing {
    /// The offset just after the delimiter.
    end: usize,
    /// Whether it is `-}}`, which trims whitespace from the text that follows.
    trims: bool,
}

/// Splits a template into plain text and the tokens of its `{{ }}` actions. Comments produce no tokens.
pub fn lex(text: &str) -> Result<Vec<Token>, Error> {
    let mut tokens = Vec::new();
    let mut at = 0;
    let mut previous_action_trims = false;
    while at < text.len() {
        // Plain text reaches up to the next action. After ` -}}`, it loses its leading whitespace.
        let open = text[at..].find("{{").map(|offset| at + offset);
        let mut chunk = &text[at..open.unwrap_or(text.len())];
        if previous_action_trims {
            chunk = chunk.trim_start_matches(WHITESPACE);
        }
        let Some(open) = open else {
            push_text(&mut tokens, chunk, at);
            break;
        };

        // `{{- ` trims whitespace from the text before it.
        let mut inside = open + "{{".len();
        let rest = &text[inside..];
        if rest.starts_with('-') && rest[1..].starts_with(WHITESPACE) {
            chunk = chunk.trim_end_matches(WHITESPACE);
            inside += "- ".len();
        }
        push_text(&mut tokens, chunk, at);

        let closing = comment_or_action(text, open, inside, &mut tokens)?;
        at = closing.end;
        previous_action_trims = closing.trims;
    }
    Ok(tokens)
}

/// Lexes from the `{{` at `open` to its `}}`. The content starts at `inside`, after any trim marker.
fn comment_or_action(text: &str, open: usize, inside: usize, tokens: &mut Vec<Token>) -> Result<Closing, Error> {
    if text[inside..].trim_start_matches(' ').starts_with("/*") {
        return comment(text, inside);
    }

    tokens.push(Token { kind: Kind::Open, pos: open });
    let closing = action(text, inside, tokens)?;
    let delimiter = if closing.trims { "-}}" } else { "}}" };
    tokens.push(Token { kind: Kind::Close, pos: closing.end - delimiter.len() });
    Ok(closing)
}

fn push_text(tokens: &mut Vec<Token>, text: &str, pos: usize) {
    if !text.is_empty() {
        tokens.push(Token { kind: Kind::Text(text.to_owned()), pos });
    }
}

fn fail<T>(text: &str, pos: usize, reason: SyntaxError) -> Result<T, Error> {
    Err(Error::Syntax { line: line_of(text, pos), reason })
}

fn comment(text: &str, at: usize) -> Result<Closing, Error> {
    let Some(end) = text[at..].find("*/").map(|i| at + i + 2) else {
        return fail(text, at, SyntaxError::UnclosedComment);
    };
    let rest = &text[end..];
    if rest.starts_with("}}") {
        return Ok(Closing { end: end + 2, trims: false });
    }
    match rest.trim_start_matches(WHITESPACE).strip_prefix("-}}") {
        Some(tail) if rest.starts_with(WHITESPACE) => Ok(Closing { end: text.len() - tail.len(), trims: true }),
        _ => fail(text, at, SyntaxError::TextAfterComment),
    }
}

/// Lexes the inside of `{{ }}`, up to the closing delimiter.
fn action(text: &str, mut at: usize, tokens: &mut Vec<Token>) -> Result<Closing, Error> {
    let mut depth = 0usize;
    loop {
        let rest = &text[at..];
        if depth == 0 && rest.starts_with("}}") {
            return Ok(Closing { end: at + "}}".len(), trims: false });
        }

        let (kind, len) = token(rest).or_else(|reason| fail(text, at, reason))?;
        match kind {
            Kind::Space if depth == 0 && rest[len..].starts_with("-}}") => {
                return Ok(Closing { end: at + len + "-}}".len(), trims: true });
            }
            Kind::LeftParen => depth += 1,
            Kind::RightParen if depth == 0 => return fail(text, at, SyntaxError::UnmatchedParen),
            Kind::RightParen => depth -= 1,
            _ => {}
        }

        tokens.push(Token { kind, pos: at });
        at += len;
    }
}

/// Returns the token at the start of `rest`, and its length in bytes.
fn token(rest: &str) -> Result<(Kind, usize), SyntaxError> {
    match rest.chars().next().ok_or(SyntaxError::UnclosedAction)? {
        // Punctuation.
        c if WHITESPACE.contains(&c) => Ok((Kind::Space, rest.len() - rest.trim_start_matches(WHITESPACE).len())),
        '|' => Ok((Kind::Pipe, 1)),
        ',' => Ok((Kind::Comma, 1)),
        '(' => Ok((Kind::LeftParen, 1)),
        ')' => Ok((Kind::RightParen, 1)),
        '=' => Ok((Kind::Assign, 1)),
        ':' if rest.starts_with(":=") => Ok((Kind::Declare, 2)),
        ':' => Err(SyntaxError::LoneColon),

        // Names.
        '.' if !rest[1..].starts_with(|c: char| c.is_ascii_digit()) => match word(&rest[1..]) {
            "" => Ok((Kind::Dot, 1)),
            name => Ok((Kind::Field(name.to_owned()), 1 + name.len())),
        },
        '$' => {
            let name = word(&rest[1..]);
            Ok((Kind::Variable(format!("${name}")), 1 + name.len()))
        }
        c if c == '_' || c.is_alphabetic() => {
            let name = word(rest);
            Ok((Kind::Word(name.to_owned()), name.len()))
        }

        // Literals.
        '"' => quoted(rest),
        '`' => raw_quoted(rest),
        '\'' => character(rest),
        '0'..='9' | '+' | '-' | '.' => number(rest),

        c @ ('{' | '}') => Err(SyntaxError::UnexpectedBrace { c }),
        other => Err(SyntaxError::UnexpectedCharacter { other }),
    }
}

fn raw_quoted(rest: &str) -> Result<(Kind, usize), SyntaxError> {
    let (value, _) = rest[1..].split_once('`').ok_or(SyntaxError::UnclosedRawString)?;
    Ok((Kind::Str(value.to_owned()), value.len() + 2))
}

fn character(rest: &str) -> Result<(Kind, usize), SyntaxError> {
    let (element, tail) = next_element(&rest[1..]).ok_or(SyntaxError::UnclosedCharacter)?;
    let (extra, after) = tail.split_once('\'').ok_or(SyntaxError::UnclosedCharacter)?;
    let len = rest.len() - after.len();
    if !extra.is_empty() {
        return Err(SyntaxError::MalformedCharacter { text: rest[..len].to_owned() });
    }

    let value = match element {
        Element::Byte(byte) => char::from(byte),
        Element::Char(c) => c,
    };
    Ok((Kind::Char(value), len))
}

fn word(text: &str) -> &str {
    &text[..text.find(|c: char| c != '_' && !c.is_alphanumeric()).unwrap_or(text.len())]
}

/// Returns the number at the start of `rest`, and its length in bytes.
fn number(rest: &str) -> Result<(Kind, usize), SyntaxError> {
    let len = number_len(rest);
    let literal = rest[..len].replace('_', "");
    let digits = literal.trim_start_matches(['+', '-']);

    if let Some(magnitude) = parse_integer(digits) {
        let value = if literal.starts_with('-') { -magnitude } else { magnitude };
        return Ok((Kind::Int(value), len));
    }

    // Rust also parses words such as `inf`, which aren't numbers in a template.
    let is_numeric = digits.starts_with(|c: char| c.is_ascii_digit() || c == '.');
    match literal.parse::<f64>() {
        Ok(float) if is_numeric && float.is_finite() => Ok((Kind::Float(float), len)),
        _ => Err(SyntaxError::MalformedNumber { text: rest[..len].to_owned() }),
    }
}

/// Returns the length of the number at the start of `rest`, including its sign and a signed exponent.
fn number_len(rest: &str) -> usize {
    let unsigned = rest.trim_prefix(['+', '-']);
    let mut after = unsigned.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '.' || c == '_');
    let scanned = &rest[..rest.len() - after.len()];
    if scanned.ends_with(['e', 'E'])
        && let Some(exponent) = after.strip_prefix(['+', '-'])
    {
        after = exponent.trim_start_matches(|c: char| c.is_ascii_digit());
    }
    rest.len() - after.len()
}

/// Parses an integer without a sign, in the base that its prefix selects.
fn parse_integer(digits: &str) -> Option<i64> {
    match digits.get(..2) {
        Some("0x" | "0X") => i64::from_str_radix(&digits[2..], 16).ok(),
        Some("0b" | "0B") => i64::from_str_radix(&digits[2..], 2).ok(),
        Some("0o" | "0O") => i64::from_str_radix(&digits[2..], 8).ok(),
        _ if digits.starts_with('0') && !digits.contains(['8', '9']) => i64::from_str_radix(digits, 8).ok(),
        _ => digits.parse().ok(),
    }
}

fn quoted(rest: &str) -> Result<(Kind, usize), SyntaxError> {
    let mut value = Vec::new();
    let mut tail = &rest[1..];
    while !tail.starts_with(['"', '\n']) {
        let (element, after) = next_element(tail).ok_or(SyntaxError::UnclosedString)?;
        match element {
            Element::Byte(byte) => value.push(byte),
            Element::Char(c) => value.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
        }
        tail = after;
    }

    let after = tail.strip_prefix('"').ok_or(SyntaxError::UnclosedString)?;
    Ok((Kind::Str(String::from_utf8_lossy(&value).into_owned()), rest.len() - after.len()))
}

/// The value of one character or escape sequence between quotes.
enum Element {
    /// `\303` or `\xc3`, which may be part of a UTF-8 sequence.
    Byte(u8),
    Char(char),
}

/// Returns the element at the start of `text`, and the text after it.
fn next_element(text: &str) -> Option<(Element, &str)> {
    let mut chars = text.chars();
    let first = chars.next()?;
    if first != '\\' {
        return Some((Element::Char(first), chars.as_str()));
    }
    if let Some(found) = numeric_escape(chars.as_str()) {
        return Some(found);
    }

    let escaped = escape(chars.next()?);
    Some((Element::Char(escaped), chars.as_str()))
}

/// Decodes an octal, `\x`, `\u` or `\U` escape. `text` starts after the backslash.
fn numeric_escape(text: &str) -> Option<(Element, &str)> {
    let (start, end, radix): (usize, usize, u32) = match text.chars().next()? {
        '0'..='7' => (0, 3, 8),
        'x' => (1, 3, 16),
        'u' => (1, 5, 16),
        'U' => (1, 9, 16),
        _ => return None,
    };
    let code = u32::from_str_radix(text.get(start..end)?, radix).ok()?;

    let element = if text.starts_with(['u', 'U']) {
        Element::Char(char::from_u32(code)?)
    } else {
        Element::Byte(u8::try_from(code).ok()?)
    };
    Some((element, &text[end..]))
}

fn escape(c: char) -> char {
    match c {
        'n' => '\n',
        't' => '\t',
        'r' => '\r',
        'a' => '\u{7}',
        'b' => '\u{8}',
        'f' => '\u{c}',
        'v' => '\u{b}',
        '0' => '\0',
        other => other,
    }
}
