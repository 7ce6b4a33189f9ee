//! Evaluates queries. As in Prometheus, rates are extrapolated to the ends of their range and corrected for counter
//! resets, so the same samples give the same results.

use std::collections::{BTreeMap, VecDeque};

use super::{Binary, Expr, Selector};
use crate::monitor::labels::{Grouping, Labels};
use crate::monitor::samples::{Sample, Store};

/// How long a series' last sample stays valid, in milliseconds. This is Prometheus's default lookback delta.
const LOOK_BACK: i64 = 5 * 60 * 1000;
/// The maximum number of series in a result. A larger result would be too long for anyone to read.
const MAX_RESULT_SERIES: usize = 10_000;

/// The result of a query.
#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    Number(f64),
    /// A value for each series.
    Vector(Vec<(Labels, f64)>),
}

type Vector = Vec<(Labels, f64)>;

impl Value {
    /// Returns the value of each series. A number counts as a series without labels.
    pub fn into_vector(self) -> Vector {
        match self {
            Self::Number(number) => vec![(Labels::default(), number)],
            Self::Vector(vector) => vector,
        }
    }
}

/// The reason a query has no result. Prometheus checks types while parsing, so it calls those errors parse errors.
#[derive(Debug, thiserror::Error)]
pub enum EvalError {
    #[error("a range such as [5m] can only be used in a function such as rate()")]
    UnexpectedRange,
    #[error("parse error: expected type instant vector, got scalar")]
    ExpectedVector,
    #[error("parse error: expected type scalar, got instant vector")]
    ExpectedScalar,
    #[error("parse error: expected type range vector in call to function {0:?}, got instant vector")]
    ExpectedRange(&'static str),
    #[error("parse error: comparisons between scalars must use BOOL modifier")]
    ScalarComparison,
    #[error("{0} needs an argument")]
    MissingArgument(&'static str),
    #[error("found duplicate series for the match group {0} on the left side")]
    DuplicateOnLeft(Labels),
    #[error("found duplicate series for the match group {0} on the right side")]
    DuplicateOnRight(Labels),
    #[error("the result has more than {MAX_RESULT_SERIES} series")]
    TooManySeries,
}

/// Evaluates an expression at time `at`.
pub fn value(expr: &Expr, store: &Store, at: i64) -> Result<Value, EvalError> {
    let series = match expr {
        Expr::Number(number) => return Ok(Value::Number(*number)),
        Expr::Selector(Selector { range: Some(_), .. }) => return Err(EvalError::UnexpectedRange),
        Expr::Selector(selector) => select(selector, store, at),
        Expr::Call("time", _) => return Ok(Value::Number(at as f64 / 1000.0)),
        Expr::Call(function, arguments) => call(function, arguments, store, at)?,
        Expr::Aggregate { operator, parameter, operand, grouping } => {
            let parameter = match parameter {
                Some(parameter) => number(parameter, store, at)?,
                None => 0.0,
            };
            aggregate(operator, parameter, vector(operand, store, at)?, grouping)
        }
        Expr::Binary(binary) => return operate(binary, store, at),
    };

    if series.len() > MAX_RESULT_SERIES {
        return Err(EvalError::TooManySeries);
    }
    Ok(Value::Vector(series))
}

fn vector(expr: &Expr, store: &Store, at: i64) -> Result<Vector, EvalError> {
    match value(expr, store, at)? {
        Value::Vector(vector) => Ok(vector),
        Value::Number(_) => Err(EvalError::ExpectedVector),
    }
}

fn number(expr: &Expr, store: &Store, at: i64) -> Result<f64, EvalError> {
    match value(expr, store, at)? {
        Value::Number(number) => Ok(number),
        Value::Vector(_) => Err(EvalError::ExpectedScalar),
    }
}

fn matching<'s>(selector: &Selector, store: &'s Store) -> impl Iterator<Item = (&'s Labels, &'s VecDeque<Sample>)> {
    store.iter().filter(|(labels, _)| selector.matchers.iter().all(|matcher| matcher.matches(labels)))
}

fn select(selector: &Selector, store: &Store, at: i64) -> Vector {
    matching(selector, store).filter_map(|(labels, samples)| Some((labels.clone(), value_at(samples, at)?))).collect()
}

/// Returns a series' value at time `at`, unless the series is stale by then.
fn value_at(samples: &VecDeque<Sample>, at: i64) -> Option<f64> {
    let newest = samples.iter().rev().find(|sample| sample.at <= at)?;
    if newest.at > at - LOOK_BACK { newest.value } else { None }
}

fn call(function: &'static str, arguments: &[Expr], store: &Store, at: i64) -> Result<Vector, EvalError> {
    let operand = arguments.last().ok_or(EvalError::MissingArgument(function))?;
    Ok(match function {
        "abs" => map_values(vector(operand, store, at)?, f64::abs),
        "ceil" => map_values(vector(operand, store, at)?, f64::ceil),
        "floor" => map_values(vector(operand, store, at)?, f64::floor),
        "round" => map_values(vector(operand, store, at)?, |value| (value + 0.5).floor()),
        "vector" => vec![(Labels::default(), number(operand, store, at)?)],
        "absent" if vector(operand, store, at)?.is_empty() => vec![(Labels::default(), 1.0)],
        "absent" => Vec::new(),
        "histogram_quantile" => quantiles(number(&arguments[0], store, at)?, vector(operand, store, at)?),
        _ => call_over_range(function, operand, store, at)?,
    })
}

fn map_values(vector: Vector, change: fn(f64) -> f64) -> Vector {
    vector.into_iter().map(|(labels, value)| (labels.unnamed(), change(value))).collect()
}

/// Evaluates a function of a range, such as `rate(requests[5m])`.
fn call_over_range(function: &'static str, operand: &Expr, store: &Store, at: i64) -> Result<Vector, EvalError> {
    let Expr::Selector(selector @ Selector { range: Some(range), .. }) = operand else {
        return Err(EvalError::ExpectedRange(function));
    };
    let length = i64::try_from(range.as_millis()).unwrap_or(i64::MAX);

    let mut all = Vec::new();
    for (labels, samples) in matching(selector, store) {
        let within = samples.iter().filter(|sample| sample.at > at.saturating_sub(length) && sample.at <= at);
        let within: Vec<(i64, f64)> = within.filter_map(|sample| Some((sample.at, sample.value?))).collect();
        if let Some(value) = reduce_range(function, &within, at, length) {
            all.push((labels.clone().unnamed(), value));
        }
    }
    Ok(all)
}

/// Applies a range function to one series' samples from the `length` milliseconds before `at`.
fn reduce_range(function: &str, samples: &[(i64, f64)], at: i64, length: i64) -> Option<f64> {
    if samples.is_empty() {
        return None;
    }

    let values = samples.iter().map(|(_, value)| *value);
    let count = samples.len() as f64;
    match function {
        "rate" => extrapolated(samples, at, length, true).map(|rise| rise / (length as f64 / 1000.0)),
        "increase" => extrapolated(samples, at, length, true),
        "delta" => extrapolated(samples, at, length, false),
        "avg_over_time" => Some(values.sum::<f64>() / count),
        "max_over_time" => values.reduce(f64::max),
        "min_over_time" => values.reduce(f64::min),
        "sum_over_time" => Some(values.sum()),
        _count_over_time => Some(count),
    }
}

/// Returns the increase of a series over the `length` milliseconds before `at`.
///
/// The first and last samples rarely fall on the ends of the range, so the result is extrapolated linearly.
/// Extrapolation is limited to half a sample interval if the series appears to start or end within the range, and never
/// takes a counter below zero.
fn extrapolated(samples: &[(i64, f64)], at: i64, length: i64, counter: bool) -> Option<f64> {
    let [(first_at, first), .., (last_at, last)] = samples else { return None };
    let mut rise = last - first;
    if counter {
        let resets = samples.windows(2).filter(|pair| pair[1].1 < pair[0].1);
        rise += resets.map(|pair| pair[0].1).sum::<f64>();
    }

    let sampled = (last_at - first_at) as f64;
    let step = sampled / (samples.len() - 1) as f64;
    let extrapolate = |gap: f64| if gap >= step * 1.1 { step / 2.0 } else { gap };
    let mut before = extrapolate((first_at - (at - length)) as f64);
    if counter && rise > 0.0 && *first >= 0.0 {
        before = before.min(sampled * (first / rise));
    }
    let after = extrapolate((at - last_at) as f64);
    Some(rise * (sampled + before + after) / sampled)
}

/// Returns the quantile of each histogram in `vector`. The `le` label holds a bucket's upper bound, and values are
/// interpolated linearly within a bucket.
fn quantiles(quantile: f64, vector: Vector) -> Vector {
    let without_bound = Grouping::Without(vec!["le".to_owned()]);
    let mut histograms: BTreeMap<Labels, Vec<Bucket>> = BTreeMap::new();
    for (labels, count) in vector {
        let Ok(bound) = labels.get("le").parse::<f64>() else { continue };
        histograms.entry(labels.grouped(&without_bound)).or_default().push(Bucket { bound, count });
    }
    histograms.into_iter().filter_map(|(labels, buckets)| Some((labels, bucket_quantile(quantile, buckets)?))).collect()
}

/// A histogram bucket: `count` observations were at most `bound`.
#[derive(Clone, Copy)]
struct Bucket {
    bound: f64,
    count: f64,
}

/// Estimates a quantile from the cumulative buckets of one histogram.
fn bucket_quantile(quantile: f64, mut buckets: Vec<Bucket>) -> Option<f64> {
    buckets.sort_by(|a, b| a.bound.total_cmp(&b.bound));
    let total = buckets.last()?;
    // The last bucket must be `+Inf`, which counts all observations, and must not be the only one.
    let is_histogram = total.bound == f64::INFINITY && buckets.len() >= 2;
    if !is_histogram || total.count == 0.0 || quantile.is_nan() {
        return Some(f64::NAN);
    }
    if !(0.0..=1.0).contains(&quantile) {
        return Some(if quantile < 0.0 { f64::NEG_INFINITY } else { f64::INFINITY });
    }

    // Find the bucket that holds the quantile. The first bucket is taken to start at zero.
    let rank = quantile * total.count;
    let index = buckets.iter().position(|bucket| bucket.count >= rank)?;
    let bucket = buckets[index];
    let previous = if index == 0 { Bucket { bound: 0.0, count: 0.0 } } else { buckets[index - 1] };

    // An open-ended bucket allows no interpolation, so return its finite end.
    if index == buckets.len() - 1 {
        return Some(previous.bound);
    }
    if index == 0 && bucket.bound <= 0.0 {
        return Some(bucket.bound);
    }

    let fraction = (rank - previous.count) / (bucket.count - previous.count);
    Some(previous.bound + (bucket.bound - previous.bound) * fraction)
}

fn aggregate(operator: &str, parameter: f64, vector: Vector, grouping: &Grouping) -> Vector {
    let mut groups: BTreeMap<Labels, Vector> = BTreeMap::new();
    for (labels, value) in vector {
        groups.entry(labels.grouped(grouping)).or_default().push((labels, value));
    }

    let mut result = Vec::new();
    for (labels, mut members) in groups {
        if matches!(operator, "topk" | "bottomk") {
            members.sort_by(|(_, a), (_, b)| if operator == "topk" { b.total_cmp(a) } else { a.total_cmp(b) });
            result.extend(members.into_iter().take(parameter as usize));
        } else {
            result.push((labels, reduce_group(operator, parameter, members)));
        }
    }
    result
}

/// Aggregates a group, which must not be empty, into one value.
fn reduce_group(operator: &str, parameter: f64, members: Vector) -> f64 {
    let count = members.len() as f64;
    let values = members.into_iter().map(|(_, value)| value);
    match operator {
        "sum" => values.sum(),
        "avg" => values.sum::<f64>() / count,
        "min" => values.reduce(f64::min).unwrap_or(f64::NAN),
        "max" => values.reduce(f64::max).unwrap_or(f64::NAN),
        "count" => count,
        _quantile => {
            let mut values: Vec<f64> = values.collect();
            values.sort_by(f64::total_cmp);

            // `parameter` is the quantile. Interpolate between the two values on either side of its rank.
            let rank = parameter.clamp(0.0, 1.0) * (count - 1.0);
            let low = values[rank.floor() as usize];
            let high = values[rank.ceil() as usize];
            low + (high - low) * rank.fract()
        }
    }
}

/// Evaluates a binary operation on any combination of numbers and vectors.
fn operate(binary: &Binary, store: &Store, at: i64) -> Result<Value, EvalError> {
    let left = value(&binary.left, store, at)?;
    let right = value(&binary.right, store, at)?;

    let vector = match (left, right) {
        (Value::Number(_), Value::Number(_)) if binary.is_filter() => return Err(EvalError::ScalarComparison),
        (Value::Number(a), Value::Number(b)) => return Ok(Value::Number(compute(binary.operator, a, b))),

        (Value::Vector(left), Value::Number(b)) => binary.map_series(left, |a| compute(binary.operator, a, b)),
        (Value::Number(a), Value::Vector(right)) => binary.map_series(right, |b| compute(binary.operator, a, b)),

        (Value::Vector(left), Value::Vector(right)) => match binary.operator {
            "and" | "or" | "unless" => binary.combine_sets(left, right),
            _ => binary.match_one_to_one(left, right)?,
        },
    };
    Ok(Value::Vector(vector))
}

impl Binary {
    /// Returns whether this is a comparison without the `bool` modifier, which selects series instead of changing them.
    fn is_filter(&self) -> bool {
        matches!(self.operator, "==" | "!=" | "<" | ">" | "<=" | ">=") && !self.as_number
    }

    /// Returns what becomes of a series for which the operator gave `computed`, or `None` if it is filtered out.
    fn output(&self, labels: Labels, value: f64, computed: f64) -> Option<(Labels, f64)> {
        if self.is_filter() { (computed == 1.0).then_some((labels, value)) } else { Some((labels.unnamed(), computed)) }
    }

    fn map_series(&self, vector: Vector, compute: impl Fn(f64) -> f64) -> Vector {
        vector.into_iter().filter_map(|(labels, value)| self.output(labels, value, compute(value))).collect()
    }

    /// Evaluates `and`, `unless` or `or`.
    fn combine_sets(&self, mut left: Vector, mut right: Vector) -> Vector {
        match self.operator {
            "and" => left.retain(|(labels, _)| self.has_match(labels, &right)),
            "unless" => left.retain(|(labels, _)| !self.has_match(labels, &right)),
            _or => {
                right.retain(|(labels, _)| !self.has_match(labels, &left));
                left.extend(right);
            }
        }
        left
    }

    fn has_match(&self, labels: &Labels, others: &Vector) -> bool {
        let group = labels.grouped(&self.matching);
        others.iter().any(|(other, _)| other.grouped(&self.matching) == group)
    }

    /// Applies the operator to each pair of series that are in the same match group.
    fn match_one_to_one(&self, left: Vector, right: Vector) -> Result<Vector, EvalError> {
        let mut right_values = BTreeMap::new();
        for (labels, value) in right {
            if right_values.insert(labels.grouped(&self.matching), value).is_some() {
                return Err(EvalError::DuplicateOnRight(labels.grouped(&self.matching)));
            }
        }

        let mut results = BTreeMap::new();
        for (left_labels, left_value) in left {
            let group = left_labels.grouped(&self.matching);
            let Some(right_value) = right_values.get(&group) else { continue };
            let computed = compute(self.operator, left_value, *right_value);
            // A comparison may filter the pair out.
            let Some((mut labels, value)) = self.output(left_labels, left_value, computed) else { continue };

            // `on` (`By`) and `ignoring` (`Without`) also limit the result's labels.
            match &self.matching {
                Grouping::By(_) => labels = group.clone(),
                Grouping::Without(ignored) => labels.0.retain(|name, _| !ignored.contains(name)),
            }
            if results.insert(group.clone(), (labels, value)).is_some() {
                return Err(EvalError::DuplicateOnLeft(group));
            }
        }
        Ok(results.into_values().collect())
    }
}

/// Applies a binary operator. Comparisons return 1 if true and 0 if false.
fn compute(operator: &str, a: f64, b: f64) -> f64 {
    let as_number = |holds: bool| if holds { 1.0 } else { 0.0 };
    match operator {
        "+" => a + b,
        "-" => a - b,
        "*" => a * b,
        "/" => a / b,
        "%" => a % b,
        "^" => a.powf(b),
        "==" => as_number(a == b),
        "!=" => as_number(a != b),
        "<" => as_number(a < b),
        ">" => as_number(a > b),
        "<=" => as_number(a <= b),
        ">=" => as_number(a >= b),
        // `and`, `or` and `unless` are undefined for scalars.
        _ => f64::NAN,
    }
}
