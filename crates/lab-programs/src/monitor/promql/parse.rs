//! Parses PromQL with the `promql-parser` crate, which also checks types, and converts its tree to the part of the language
//! that we evaluate. A rule that needs more is therefore rejected when it's loaded, and not at every evaluation.

use std::time::Duration;

use lrpar::{Lexeme, Lexer, NonStreamingLexer};
use promql_parser::label::{MatchOp, Matcher};
use promql_parser::parser::token::{T_ADD, T_COLON, T_LEFT_BRACKET, T_NUMBER, T_OFFSET, T_SUB};
use promql_parser::parser::{self as ast, LabelModifier, Offset, VectorMatchCardinality};
use promql_parser::util::parse_str_radix;

use super::{Binary, Cardinality, Expr, Selector, Subquery, eval, range};
use crate::monitor::labels::{Grouping, NAME};

/// The maximum length of a query in bytes, and its maximum nesting depth. They protect the stack.
const MAX_QUERY_LENGTH: usize = 4096;
const MAX_DEPTH: usize = 128;
/// The resolution of a subquery that doesn't give one, in milliseconds. Prometheus uses its evaluation interval.
const DEFAULT_STEP: i64 = 1000;

const AGGREGATIONS: &[&str] =
    &["sum", "avg", "min", "max", "count", "group", "stddev", "stdvar", "topk", "bottomk", "quantile"];
const OPERATORS: &[&str] = &["or", "and", "unless", "==", "!=", "<=", ">=", "<", ">", "+", "-", "*", "/", "%", "^"];

/// The reason a query can't be parsed.
#[derive(Debug, thiserror::Error)]
pub enum ParseError {
    #[error("parse error: the query is longer than {MAX_QUERY_LENGTH} bytes")]
    TooLong,
    #[error("parse error: the query is nested too deeply")]
    TooDeep,
    /// The parser reports its errors only as text.
    #[error("parse error: {0}")]
    Invalid(String),
    #[error("parse error: a duration or a timestamp is out of range")]
    OutOfRange,
    #[error("parse error: unexpected \"or\" in label matching, expected \",\" or \"}}\"")]
    OrInSelector,
    #[error("{0} is valid PromQL, but is not supported by the lab's monitor")]
    Unsupported(String),
}

pub fn query(text: &str) -> Result<Expr, ParseError> {
    if text.len() > MAX_QUERY_LENGTH {
        return Err(ParseError::TooLong);
    }

    check_durations(text)?;
    convert(&ast::parse(text).map_err(ParseError::Invalid)?, 0)
}

/// Rejects a number of seconds that doesn't fit in a `Duration`, as in `up offset 1e30`. The parser would panic, and the
/// online book's build can't catch a panic.
fn check_durations(text: &str) -> Result<(), ParseError> {
    // The parser reports the same error.
    let Ok(lexer) = ast::lexer(text) else { return Ok(()) };
    let tokens = Vec::from_iter(lexer.iter().flatten().filter(|token| ![T_ADD, T_SUB].contains(&token.tok_id())));

    for (before, token) in tokens.iter().zip(tokens.iter().skip(1)) {
        let is_duration = [T_OFFSET, T_LEFT_BRACKET, T_COLON].contains(&before.tok_id());
        if is_duration
            && token.tok_id() == T_NUMBER
            && let Ok(seconds) = parse_str_radix(lexer.span_str(token.span()))
        {
            Duration::try_from_secs_f64(seconds).map_err(|_| ParseError::OutOfRange)?;
        }
    }
    Ok(())
}

fn convert(expr: &ast::Expr, depth: usize) -> Result<Expr, ParseError> {
    if depth > MAX_DEPTH {
        return Err(ParseError::TooDeep);
    }

    let child = |expr: &ast::Expr| convert(expr, depth + 1);
    Ok(match expr {
        ast::Expr::NumberLiteral(number) => Expr::Number(number.val),
        ast::Expr::StringLiteral(text) => Expr::Text(text.val.clone()),
        ast::Expr::Paren(inner) => child(&inner.expr)?,
        ast::Expr::Unary(negated) => binary("*", Expr::Number(-1.0), child(&negated.expr)?, None)?,
        ast::Expr::Binary(operation) => {
            let operator = supported("operator", &operation.op.to_string(), OPERATORS)?;
            binary(operator, child(&operation.lhs)?, child(&operation.rhs)?, operation.modifier.as_ref())?
        }

        ast::Expr::VectorSelector(vector) => selector(vector, None)?,
        ast::Expr::MatrixSelector(matrix) => selector(&matrix.vs, Some(millis(matrix.range)?))?,
        ast::Expr::Subquery(subquery) => Expr::Subquery(Box::new(Subquery {
            query: child(&subquery.expr)?,
            range: millis(subquery.range)?,
            step: subquery.step.map_or(Ok(DEFAULT_STEP), millis)?.max(1),
            offset: offset(subquery.offset.as_ref(), subquery.at.as_ref())?,
        })),

        ast::Expr::Call(call) => {
            let function = supported("function", call.func.name, &[eval::FUNCTIONS, range::FUNCTIONS].concat())?;
            let arguments = call.args.args.iter().map(|argument| child(argument));
            Expr::Call(function, arguments.collect::<Result<_, _>>()?)
        }
        ast::Expr::Aggregate(aggregate) => Expr::Aggregate {
            operator: supported("aggregation", &aggregate.op.to_string(), AGGREGATIONS)?,
            parameter: aggregate.param.as_deref().map(child).transpose()?.map(Box::new),
            operand: Box::new(child(&aggregate.expr)?),
            grouping: aggregate.modifier.as_ref().map_or(Grouping::By(Vec::new()), grouping),
        },
        ast::Expr::Extension(_) => return Err(ParseError::Unsupported(expr.to_string())),
    })
}

/// Finds the name of a function or an operator among those that we evaluate.
fn supported(kind: &str, name: &str, known: &[&'static str]) -> Result<&'static str, ParseError> {
    let found = known.iter().copied().find(|known| *known == name);
    found.ok_or_else(|| ParseError::Unsupported(format!("the {kind} {name:?}")))
}

fn binary(
    operator: &'static str,
    left: Expr,
    right: Expr,
    modifier: Option<&ast::BinModifier>,
) -> Result<Expr, ParseError> {
    let modifier = modifier.cloned().unwrap_or_default();
    if modifier.fill_values.lhs.is_some() || modifier.fill_values.rhs.is_some() {
        return Err(ParseError::Unsupported("the fill modifier".to_owned()));
    }

    let matching = modifier.matching.as_ref().map_or(Grouping::Without(Vec::new()), grouping);
    let cardinality = match modifier.card {
        VectorMatchCardinality::ManyToOne(copied) => Cardinality::ManyToOne(copied.labels),
        VectorMatchCardinality::OneToMany(copied) => Cardinality::OneToMany(copied.labels),
        // Only the set operators match many to many, and they don't pair series.
        VectorMatchCardinality::OneToOne | VectorMatchCardinality::ManyToMany => Cardinality::OneToOne,
    };
    Ok(Expr::Binary(Box::new(Binary { operator, left, right, as_number: modifier.return_bool, matching, cardinality })))
}

fn grouping(modifier: &LabelModifier) -> Grouping {
    match modifier {
        LabelModifier::Include(names) => Grouping::By(names.labels.clone()),
        LabelModifier::Exclude(names) => Grouping::Without(names.labels.clone()),
    }
}

fn selector(vector: &ast::VectorSelector, range: Option<i64>) -> Result<Expr, ParseError> {
    // The parser accepts `{a="b" or c="d"}`, but Prometheus doesn't.
    if !vector.matchers.or_matchers.is_empty() {
        return Err(ParseError::OrInSelector);
    }

    let name = vector.name.iter().map(|name| Matcher::new(MatchOp::Equal, NAME, name));
    let matchers = name.chain(vector.matchers.matchers.iter().cloned()).collect();
    let offset = offset(vector.offset.as_ref(), vector.at.as_ref())?;
    Ok(Expr::Selector(Selector { matchers, range, offset }))
}

/// Returns how many milliseconds the modifiers move the evaluation time back.
fn offset(offset: Option<&Offset>, at: Option<&ast::AtModifier>) -> Result<i64, ParseError> {
    match (offset, at) {
        (_, Some(_)) => Err(ParseError::Unsupported("the @ modifier".to_owned())),
        (Some(Offset::Pos(back)), None) => millis(*back),
        (Some(Offset::Neg(forward)), None) => Ok(-millis(*forward)?),
        (None, None) => Ok(0),
    }
}

/// Accepts up to 292 years, as Prometheus does. Sums of such times can't overflow.
fn millis(duration: Duration) -> Result<i64, ParseError> {
    let nanos = i64::try_from(duration.as_nanos()).map_err(|_| ParseError::OutOfRange)?;
    Ok(nanos / 1_000_000)
}
