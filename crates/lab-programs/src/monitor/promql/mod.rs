//! A subset of PromQL: selectors with matchers, `rate` and related functions, aggregations, arithmetic, comparisons,
//! `and`, `or` and `unless`. Subqueries, `offset`, `@` and `group_left` are rejected with an error that names them.

mod eval;
mod parse;
#[cfg(test)]
mod tests;

use std::time::Duration;

use super::config::AnchoredRegex;
use super::labels::{Grouping, Labels};
use super::samples::Store;

pub use eval::{EvalError, Value};
pub use parse::ParseError;

/// A parsed query, which can be evaluated repeatedly.
#[derive(Debug, Clone)]
pub struct Query(Expr);

/// A node of a query's syntax tree.
#[derive(Debug, Clone)]
enum Expr {
    Number(f64),
    Selector(Selector),
    /// A function call, with the function's name and arguments.
    Call(&'static str, Vec<Expr>),
    Aggregate {
        operator: &'static str,
        /// The scalar parameter of `topk`, `bottomk` or `quantile`.
        parameter: Option<Box<Expr>>,
        operand: Box<Expr>,
        grouping: Grouping,
    },
    Binary(Box<Binary>),
}

#[derive(Debug, Clone)]
struct Selector {
    matchers: Vec<Matcher>,
    /// The range of a range selector, such as `[5m]`.
    range: Option<Duration>,
}

#[derive(Debug, Clone)]
struct Matcher {
    label: String,
    want: Want,
    /// Whether the matcher is negated (`!=` or `!~`).
    not: bool,
}

#[derive(Debug, Clone)]
enum Want {
    Text(String),
    Pattern(AnchoredRegex),
}

impl Matcher {
    fn matches(&self, labels: &Labels) -> bool {
        let value = labels.get(&self.label);
        let same = match &self.want {
            Want::Text(text) => value == text,
            Want::Pattern(pattern) => pattern.0.is_match(value),
        };
        same != self.not
    }
}

#[derive(Debug, Clone)]
struct Binary {
    operator: &'static str,
    left: Expr,
    right: Expr,
    /// The `bool` modifier, which makes comparisons return 0 or 1 instead of filtering.
    as_number: bool,
    /// The labels by which the series of the two sides are paired.
    matching: Grouping,
}

impl Query {
    /// Parses a query.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        parse::query(text).map(Self)
    }

    /// Evaluates the query at time `at`, in milliseconds since the Unix epoch.
    pub fn at(&self, store: &Store, at: i64) -> Result<Value, EvalError> {
        eval::value(&self.0, store, at)
    }
}
