//! Parses PromQL into an [`Expr`].

use std::fmt;
use std::time::Duration;

use super::{Binary, Expr, Matcher, Selector, Want};
use crate::monitor::config::{AnchoredRegex, span};
use crate::monitor::labels::{Grouping, NAME};

/// The maximum length of a query in bytes, and its maximum nesting depth.
const MAX_QUERY_LENGTH: usize = 4096;
const MAX_DEPTH: usize = 40;

/// The supported functions and their numbers of arguments.
const FUNCTIONS: [(&str, usize); 16] = [
    ("rate", 1),
    ("increase", 1),
    ("delta", 1),
    ("avg_over_time", 1),
    ("max_over_time", 1),
    ("min_over_time", 1),
    ("sum_over_time", 1),
    ("count_over_time", 1),
    ("histogram_quantile", 2),
    ("absent", 1),
    ("abs", 1),
    ("ceil", 1),
    ("floor", 1),
    ("round", 1),
    ("vector", 1),
    ("time", 0),
];

const AGGREGATIONS: [&str; 8] = ["sum", "avg", "min", "max", "count", "topk", "bottomk", "quantile"];

/// The binary operators, from lowest to highest precedence.
const OPERATORS: [&[&str]; 6] =
    [&["or"], &["and", "unless"], &["==", "!=", "<=", ">=", "<", ">"], &["+", "-"], &["*", "/", "%"], &["^"]];

/// The reason a query can't be parsed.
#[derive(Debug, thiserror::Error)]
pub enum ParseError {
    #[error("parse error: no expression found in input")]
    Empty,
    #[error("parse error: the query is longer than {MAX_QUERY_LENGTH} bytes")]
    TooLong,
    #[error("parse error: the query is nested too deeply")]
    TooDeep,
    #[error("{at}: parse error: expected {expected}, found {found}")]
    Unexpected { at: Position, expected: String, found: String },
    #[error("{at}: parse error: {feature} is not supported by the lab's monitor")]
    Unsupported { at: Position, feature: String },
    #[error("{at}: parse error: unterminated quoted string")]
    UnterminatedString { at: Position },
    #[error("parse error: expected {expected} argument(s) in call to {function:?}, got {found}")]
    FunctionArguments { function: &'static str, expected: usize, found: usize },
    #[error("parse error: wrong number of arguments for {operator}")]
    AggregationArguments { operator: &'static str },
    #[error("parse error: vector selector must contain at least one non-empty matcher")]
    EmptySelector,
    #[error("parse error: {0}")]
    Regex(#[from] regex::Error),
}

/// A position in a query, shown as `line:column` as in Prometheus's errors.
#[derive(Debug)]
pub struct Position {
    line: usize,
    column: usize,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.line, self.column)
    }
}

pub fn query(text: &str) -> Result<Expr, ParseError> {
    if text.len() > MAX_QUERY_LENGTH {
        return Err(ParseError::TooLong);
    }

    let mut parser = Parser { text, at: 0, depth: 0 };
    parser.space();
    if parser.rest().is_empty() {
        return Err(ParseError::Empty);
    }

    let expr = parser.binary(0)?;
    match parser.rest() {
        "" => Ok(expr),
        _ => Err(parser.unexpected("the end of the query")),
    }
}

struct Parser<'t> {
    text: &'t str,
    at: usize,
    depth: usize,
}

impl<'t> Parser<'t> {
    fn rest(&self) -> &'t str {
        &self.text[self.at..]
    }

    fn space(&mut self) {
        self.at = self.text.len() - self.rest().trim_start().len();
    }

    /// Consumes `token` and any following whitespace if it comes next. A keyword doesn't match the start of a longer
    /// name.
    fn take(&mut self, token: &str) -> bool {
        let Some(after) = self.rest().strip_prefix(token) else { return false };
        if token.ends_with(|c: char| c.is_alphabetic()) && after.starts_with(is_name) {
            return false;
        }
        self.at += token.len();
        self.space();
        true
    }

    fn expect(&mut self, token: &str) -> Result<(), ParseError> {
        if self.take(token) { Ok(()) } else { Err(self.unexpected(&format!("{token:?}"))) }
    }

    fn unexpected(&self, expected: &str) -> ParseError {
        let found: String = self.rest().chars().take(12).collect();
        let found = if found.is_empty() { "the end".to_owned() } else { format!("{found:?}") };
        ParseError::Unexpected { at: self.position(), expected: expected.to_owned(), found }
    }

    fn position(&self) -> Position {
        let before = &self.text[..self.at];
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        Position { line: before.matches('\n').count() + 1, column }
    }

    fn unsupported(&self, feature: &str) -> ParseError {
        ParseError::Unsupported { at: self.position(), feature: feature.to_owned() }
    }

    /// Fails if one of these unsupported keywords comes next.
    fn reject(&mut self, keywords: &[&str]) -> Result<(), ParseError> {
        match keywords.iter().find(|keyword| self.take(keyword)) {
            Some(keyword) => Err(self.unsupported(keyword)),
            None => Ok(()),
        }
    }

    fn name(&mut self) -> Option<&'t str> {
        let rest = self.rest();
        let end = rest.find(|c| !is_name(c)).unwrap_or(rest.len());
        if end == 0 || rest.starts_with(|c: char| c.is_ascii_digit()) {
            return None;
        }
        self.at += end;
        self.space();
        Some(&rest[..end])
    }

    /// Parses an expression whose operators have at least the precedence `level`, an index into [`OPERATORS`].
    fn binary(&mut self, level: usize) -> Result<Expr, ParseError> {
        let Some(operators) = OPERATORS.get(level) else { return self.unary() };
        let mut left = self.binary(level + 1)?;
        while let Some(operator) = operators.iter().find(|operator| self.take(operator)) {
            let as_number = self.take("bool");
            let matching = self.grouping("on", "ignoring")?.unwrap_or(Grouping::Without(Vec::new()));
            self.reject(&["group_left", "group_right"])?;

            // `^` is right-associative: `2 ^ 3 ^ 2` is `2 ^ 9`.
            let nesting = usize::from(*operator == "^");
            self.depth += nesting;
            let right = self.binary(level + 1 - nesting)?;
            self.depth -= nesting;
            left = Expr::Binary(Box::new(Binary { operator, left, right, as_number, matching }));
        }
        Ok(left)
    }

    /// Parses a signed expression, an expression in parentheses, or a plain operand.
    fn unary(&mut self) -> Result<Expr, ParseError> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(ParseError::TooDeep);
        }

        // Only `^`, the last precedence level, binds tighter than a sign.
        let power_level = OPERATORS.len() - 1;
        let expr = if self.take("-") {
            // `-x` becomes `-1 * x`.
            let right = self.binary(power_level)?;
            let left = Expr::Number(-1.0);
            let matching = Grouping::Without(Vec::new());
            Expr::Binary(Box::new(Binary { operator: "*", left, right, as_number: false, matching }))
        } else if self.take("+") {
            self.binary(power_level)?
        } else if self.take("(") {
            let inner = self.binary(0)?;
            self.expect(")")?;
            inner
        } else {
            self.operand()?
        };

        self.depth -= 1;
        Ok(expr)
    }

    fn operand(&mut self) -> Result<Expr, ParseError> {
        if self.rest().starts_with(|c: char| c.is_ascii_digit() || c == '.') {
            return self.number();
        }
        if self.rest().starts_with('{') {
            return self.selector(None);
        }

        let Some(name) = self.name() else { return Err(self.unexpected("a metric, a number or a function")) };
        if let Some(operator) = AGGREGATIONS.iter().find(|operator| **operator == name)
            && (self.rest().starts_with('(') || self.rest().starts_with("by") || self.rest().starts_with("without"))
        {
            return self.aggregate(operator);
        }
        if self.rest().starts_with('(') {
            return self.call(name);
        }

        match name.to_ascii_lowercase().as_str() {
            "inf" => Ok(Expr::Number(f64::INFINITY)),
            "nan" => Ok(Expr::Number(f64::NAN)),
            _ => self.selector(Some(name)),
        }
    }

    /// Parses the arguments of the function `name`.
    fn call(&mut self, name: &str) -> Result<Expr, ParseError> {
        let Some((function, expected)) = FUNCTIONS.into_iter().find(|(function, _)| *function == name) else {
            return Err(self.unsupported(&format!("the function {name:?}")));
        };

        let arguments = self.arguments()?;
        if arguments.len() != expected {
            return Err(ParseError::FunctionArguments { function, expected, found: arguments.len() });
        }
        Ok(Expr::Call(function, arguments))
    }

    fn number(&mut self) -> Result<Expr, ParseError> {
        let rest = self.rest();
        let mut end = 0;
        for (at, c) in rest.char_indices() {
            let sign = matches!(c, '+' | '-') && rest[..at].ends_with(['e', 'E']);
            if !c.is_ascii_digit() && !matches!(c, '.' | 'e' | 'E') && !sign {
                break;
            }
            end = at + 1;
        }

        let number = rest[..end].parse().map_err(|_| self.unexpected("a number"))?;
        self.at += end;
        self.space();
        Ok(Expr::Number(number))
    }

    /// Parses a comma-separated list in parentheses.
    fn list<T>(&mut self, one: impl Fn(&mut Self) -> Result<T, ParseError>) -> Result<Vec<T>, ParseError> {
        self.expect("(")?;
        let mut all = Vec::new();
        while !self.take(")") {
            if !all.is_empty() {
                self.expect(",")?;
            }
            all.push(one(self)?);
        }
        Ok(all)
    }

    fn arguments(&mut self) -> Result<Vec<Expr>, ParseError> {
        self.list(|parser| parser.binary(0))
    }

    fn names(&mut self) -> Result<Vec<String>, ParseError> {
        self.list(|parser| parser.name().map(str::to_owned).ok_or_else(|| parser.unexpected("a label")))
    }

    /// Parses `sum by (a) (b)` or `sum (b) by (a)`.
    fn aggregate(&mut self, operator: &'static str) -> Result<Expr, ParseError> {
        let mut grouping = self.grouping("by", "without")?;
        let mut arguments = self.arguments()?;
        if grouping.is_none() {
            grouping = self.grouping("by", "without")?;
        }
        let grouping = grouping.unwrap_or(Grouping::By(Vec::new()));

        // The operand is the last argument. Some operators take a parameter before it.
        let operand = arguments.pop().map(Box::new).ok_or(ParseError::AggregationArguments { operator })?;
        let parameters = if matches!(operator, "topk" | "bottomk" | "quantile") { 1 } else { 0 };
        if arguments.len() != parameters {
            return Err(ParseError::AggregationArguments { operator });
        }
        Ok(Expr::Aggregate { operator, parameter: arguments.pop().map(Box::new), operand, grouping })
    }

    /// Parses a list of labels, if the keyword `by` or `without` comes next.
    fn grouping(&mut self, by: &str, without: &str) -> Result<Option<Grouping>, ParseError> {
        if self.take(by) {
            Ok(Some(Grouping::By(self.names()?)))
        } else if self.take(without) {
            Ok(Some(Grouping::Without(self.names()?)))
        } else {
            Ok(None)
        }
    }

    /// Parses the `{matchers}[range]` that may follow a metric's name.
    fn selector(&mut self, name: Option<&str>) -> Result<Expr, ParseError> {
        let mut matchers = Vec::new();
        if let Some(name) = name {
            matchers.push(Matcher { label: NAME.to_owned(), want: Want::Text(name.to_owned()), not: false });
        }

        if self.take("{") {
            while !self.take("}") {
                matchers.push(self.matcher()?);
                if !self.take(",") && !self.rest().starts_with('}') {
                    return Err(self.unexpected("\",\" or \"}\""));
                }
            }
        }
        if matchers.is_empty() {
            return Err(ParseError::EmptySelector);
        }

        let range = if self.take("[") { Some(self.range()?) } else { None };
        self.reject(&["offset", "@"])?;
        Ok(Expr::Selector(Selector { matchers, range }))
    }

    /// Parses the duration and the closing bracket of a range.
    fn range(&mut self) -> Result<Duration, ParseError> {
        let end = self.rest().find(']').ok_or_else(|| self.unexpected("\"]\""))?;
        let text = self.rest()[..end].trim();
        if text.contains(':') {
            return Err(self.unsupported("a subquery"));
        }
        let Some(range) = span(text).filter(|range| !range.is_zero()) else {
            return Err(self.unexpected("a duration such as 30s or 5m"));
        };

        self.at += end;
        self.expect("]")?;
        Ok(range)
    }

    fn matcher(&mut self) -> Result<Matcher, ParseError> {
        let label = self.name().ok_or_else(|| self.unexpected("a label"))?.to_owned();
        let Some(operator) = ["=~", "!~", "!=", "="].into_iter().find(|operator| self.take(operator)) else {
            return Err(self.unexpected("one of = != =~ !~"));
        };
        let text = self.text()?;

        let want =
            if operator.ends_with('~') { Want::Pattern(AnchoredRegex::try_from(text)?) } else { Want::Text(text) };
        Ok(Matcher { label, want, not: operator.starts_with('!') })
    }

    /// Parses a string in double or single quotes, which supports escapes, or a raw string in backticks.
    fn text(&mut self) -> Result<String, ParseError> {
        let mut chars = self.rest().char_indices();
        let Some((_, quote @ ('"' | '\'' | '`'))) = chars.next() else {
            return Err(self.unexpected("a quoted string"));
        };

        let mut text = String::new();
        while let Some((at, c)) = chars.next() {
            match c {
                c if c == quote => {
                    self.at += at + 1;
                    self.space();
                    return Ok(text);
                }
                '\\' if quote != '`' => match chars.next() {
                    Some((_, 'n')) => text.push('\n'),
                    Some((_, 't')) => text.push('\t'),
                    Some((_, other)) => text.push(other),
                    None => break,
                },
                other => text.push(other),
            }
        }
        Err(ParseError::UnterminatedString { at: self.position() })
    }
}

fn is_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || c == ':'
}
