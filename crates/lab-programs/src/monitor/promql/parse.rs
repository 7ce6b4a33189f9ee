//! Parses PromQL into an [`Expr`].

use super::{Binary, Expr, Matcher, Selector, Want};
use crate::monitor::config::{AnchoredRegex, span};
use crate::monitor::labels::NAME;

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

pub fn query(text: &str) -> Result<Expr, String> {
    if text.len() > MAX_QUERY_LENGTH {
        return Err(format!("parse error: the query is longer than {MAX_QUERY_LENGTH} bytes"));
    }
    let mut parser = Parser { text, at: 0, depth: 0 };
    parser.space();
    if parser.rest().is_empty() {
        return Err("parse error: no expression found in input".to_owned());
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

    fn expect(&mut self, token: &str) -> Result<(), String> {
        if self.take(token) { Ok(()) } else { Err(self.unexpected(&format!("{token:?}"))) }
    }

    fn unexpected(&self, expected: &str) -> String {
        let found: String = self.rest().chars().take(12).collect();
        let found = if found.is_empty() { "the end".to_owned() } else { format!("{found:?}") };
        format!("{}: parse error: expected {expected}, found {found}", self.position())
    }

    /// Returns the current position as `line:column`, as in Prometheus's errors.
    fn position(&self) -> String {
        let before = &self.text[..self.at];
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        format!("{}:{column}", before.matches('\n').count() + 1)
    }

    fn unknown(&self, what: &str) -> String {
        format!("{}: parse error: {what} is not supported by the lab's monitor", self.position())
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

    fn binary(&mut self, level: usize) -> Result<Expr, String> {
        let Some(operators) = OPERATORS.get(level) else { return self.unary() };
        let mut left = self.binary(level + 1)?;
        while let Some(operator) = operators.iter().find(|operator| self.take(operator)) {
            let as_number = self.take("bool");
            let on = self.take("on");
            let matched = on || self.take("ignoring");
            let labels = if matched { self.names()? } else { Vec::new() };
            for word in ["group_left", "group_right"] {
                if self.take(word) {
                    return Err(self.unknown(word));
                }
            }
            // `^` is right-associative: `2 ^ 3 ^ 2` is `2 ^ 9`.
            let right = self.binary(if *operator == "^" { level } else { level + 1 })?;
            left = Expr::Binary(Box::new(Binary { operator, left, right, as_number, on, labels }));
        }
        Ok(left)
    }

    fn unary(&mut self) -> Result<Expr, String> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err("parse error: the query is nested too deeply".to_owned());
        }
        let expr = if self.take("-") {
            // Unary minus has lower precedence than `^`.
            let right = self.binary(OPERATORS.len() - 1)?;
            let (left, labels) = (Expr::Number(-1.0), Vec::new());
            Expr::Binary(Box::new(Binary { operator: "*", left, right, as_number: false, on: false, labels }))
        } else if self.take("+") {
            self.binary(OPERATORS.len() - 1)?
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

    fn operand(&mut self) -> Result<Expr, String> {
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
            let known = FUNCTIONS.iter().find(|(function, _)| *function == name);
            let Some((function, count)) = known else { return Err(self.unknown(&format!("the function {name:?}"))) };
            let arguments = self.arguments()?;
            if arguments.len() != *count {
                return Err(format!(
                    "parse error: expected {count} argument(s) in call to {name:?}, got {}",
                    arguments.len()
                ));
            }
            return Ok(Expr::Call(function, arguments));
        }
        match name.to_ascii_lowercase().as_str() {
            "inf" => Ok(Expr::Number(f64::INFINITY)),
            "nan" => Ok(Expr::Number(f64::NAN)),
            _ => self.selector(Some(name)),
        }
    }

    fn number(&mut self) -> Result<Expr, String> {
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
    fn list<T>(&mut self, one: impl Fn(&mut Self) -> Result<T, String>) -> Result<Vec<T>, String> {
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

    fn arguments(&mut self) -> Result<Vec<Expr>, String> {
        self.list(|parser| parser.binary(0))
    }

    fn names(&mut self) -> Result<Vec<String>, String> {
        self.list(|parser| parser.name().map(str::to_owned).ok_or_else(|| parser.unexpected("a label")))
    }

    /// Parses `sum by (a) (b)` or `sum (b) by (a)`.
    fn aggregate(&mut self, operator: &'static str) -> Result<Expr, String> {
        let mut grouping = self.grouping()?;
        let mut arguments = self.arguments()?;
        if grouping.is_none() {
            grouping = self.grouping()?;
        }
        let (by, labels) = grouping.unwrap_or((true, Vec::new()));
        let with_number = matches!(operator, "topk" | "bottomk" | "quantile");
        let operand = arguments.pop().filter(|_| arguments.len() == usize::from(with_number));
        let Some(operand) = operand else {
            return Err(format!("parse error: wrong number of arguments for {operator}"));
        };
        Ok(Expr::Aggregate {
            operator,
            parameter: arguments.pop().map(Box::new),
            operand: Box::new(operand),
            by,
            labels,
        })
    }

    fn grouping(&mut self) -> Result<Option<(bool, Vec<String>)>, String> {
        let by = self.take("by");
        if by || self.take("without") { Ok(Some((by, self.names()?))) } else { Ok(None) }
    }

    fn selector(&mut self, name: Option<&str>) -> Result<Expr, String> {
        let named = |name: &str| Matcher { label: NAME.to_owned(), want: Want::Text(name.to_owned()), not: false };
        let mut matchers: Vec<Matcher> = name.map(named).into_iter().collect();
        if self.take("{") {
            while !self.take("}") {
                matchers.push(self.matcher()?);
                if !self.take(",") && !self.rest().starts_with('}') {
                    return Err(self.unexpected("\",\" or \"}\""));
                }
            }
        }
        if matchers.is_empty() {
            return Err("parse error: vector selector must contain at least one non-empty matcher".to_owned());
        }
        let mut range = None;
        if self.take("[") {
            let end = self.rest().find(']').ok_or_else(|| self.unexpected("\"]\""))?;
            let text = self.rest()[..end].trim();
            if text.contains(':') {
                return Err(self.unknown("a subquery"));
            }
            let read = span(text).filter(|range| !range.is_zero());
            range = Some(read.ok_or_else(|| self.unexpected("a duration such as 30s or 5m"))?);
            self.at += end;
            self.expect("]")?;
        }
        for word in ["offset", "@"] {
            if self.take(word) {
                return Err(self.unknown(word));
            }
        }
        Ok(Expr::Selector(Selector { matchers, range }))
    }

    fn matcher(&mut self) -> Result<Matcher, String> {
        let label = self.name().ok_or_else(|| self.unexpected("a label"))?.to_owned();
        let operators = [("=~", true, false), ("!~", true, true), ("!=", false, true), ("=", false, false)];
        let found = operators.into_iter().find(|(operator, ..)| self.take(operator));
        let (_, pattern, not) = found.ok_or_else(|| self.unexpected("one of = != =~ !~"))?;
        let text = self.text()?;
        let want = match pattern {
            true => Want::Pattern(AnchoredRegex::try_from(text).map_err(|error| format!("parse error: {error}"))?),
            false => Want::Text(text),
        };
        Ok(Matcher { label, want, not })
    }

    /// Parses a string in double or single quotes, which supports escapes, or a raw string in backticks.
    fn text(&mut self) -> Result<String, String> {
        let mut chars = self.rest().char_indices();
        let quote = chars.next().map(|(_, c)| c).filter(|c| matches!(c, '"' | '\'' | '`'));
        let quote = quote.ok_or_else(|| self.unexpected("a quoted string"))?;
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
        Err(format!("{}: parse error: unterminated quoted string", self.position()))
    }
}

fn is_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || c == ':'
}
