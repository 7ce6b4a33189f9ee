//! Evaluates queries. As in Prometheus, rates are extrapolated to the ends of their range and corrected for counter
//! resets, so the same samples give the same results.

use std::collections::{BTreeMap, VecDeque};

use super::{Binary, Expr, Selector};
use crate::monitor::labels::Labels;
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

pub fn value(expr: &Expr, store: &Store, at: i64) -> Result<Value, String> {
    let vector = match expr {
        Expr::Number(number) => return Ok(Value::Number(*number)),
        Expr::Selector(Selector { range: Some(_), .. }) => {
            return Err("a range such as [5m] can only be used in a function such as rate()".to_owned());
        }
        Expr::Selector(selector) => select(selector, store, at),
        Expr::Call("time", _) => return Ok(Value::Number(at as f64 / 1000.0)),
        Expr::Call(function, arguments) => call(function, arguments, store, at)?,
        Expr::Aggregate { operator, parameter, operand, by, labels } => {
            let parameter = parameter.as_ref().map(|parameter| number(parameter, store, at)).transpose()?;
            aggregate(operator, parameter.unwrap_or_default(), self::vector(operand, store, at)?, |one| {
                one.grouped(*by, labels)
            })
        }
        Expr::Binary(binary) => return operate(binary, store, at),
    };
    if vector.len() > MAX_RESULT_SERIES {
        return Err(format!("the result has more than {MAX_RESULT_SERIES} series"));
    }
    Ok(Value::Vector(vector))
}

fn vector(expr: &Expr, store: &Store, at: i64) -> Result<Vector, String> {
    match value(expr, store, at)? {
        Value::Vector(vector) => Ok(vector),
        Value::Number(_) => Err("parse error: expected type instant vector, got scalar".to_owned()),
    }
}

fn number(expr: &Expr, store: &Store, at: i64) -> Result<f64, String> {
    match value(expr, store, at)? {
        Value::Number(number) => Ok(number),
        Value::Vector(_) => Err("parse error: expected type scalar, got instant vector".to_owned()),
    }
}

fn matching<'s>(selector: &Selector, store: &'s Store) -> impl Iterator<Item = (&'s Labels, &'s VecDeque<Sample>)> {
    store.iter().filter(|(labels, _)| selector.matchers.iter().all(|matcher| matcher.matches(labels)))
}

fn select(selector: &Selector, store: &Store, at: i64) -> Vector {
    let last = |samples: &VecDeque<Sample>| {
        let newest = samples.iter().rev().find(|sample| sample.at <= at)?;
        newest.value.filter(|_| newest.at > at - LOOK_BACK)
    };
    matching(selector, store).filter_map(|(labels, samples)| Some((labels.clone(), last(samples)?))).collect()
}

fn call(function: &str, arguments: &[Expr], store: &Store, at: i64) -> Result<Vector, String> {
    let [.., of] = arguments else { return Err(format!("{function} needs an argument")) };
    let each = |change: fn(f64) -> f64| {
        let all = vector(of, store, at)?;
        Ok(all.into_iter().map(|(labels, value)| (labels.unnamed(), change(value))).collect())
    };
    match function {
        "abs" => return each(f64::abs),
        "ceil" => return each(f64::ceil),
        "floor" => return each(f64::floor),
        "round" => return each(|value| (value + 0.5).floor()),
        "vector" => return Ok(vec![(Labels::default(), number(of, store, at)?)]),
        "absent" => return Ok(if vector(of, store, at)?.is_empty() { vec![(Labels::default(), 1.0)] } else { vec![] }),
        "histogram_quantile" => {
            return Ok(quantiles(number(&arguments[0], store, at)?, vector(of, store, at)?));
        }
        _ => {}
    }
    let Expr::Selector(selector @ Selector { range: Some(range), .. }) = of else {
        return Err(format!(
            "parse error: expected type range vector in call to function {function:?}, got instant vector"
        ));
    };
    let length = i64::try_from(range.as_millis()).unwrap_or(i64::MAX);
    let mut all = Vec::new();
    for (labels, samples) in matching(selector, store) {
        let within = samples.iter().filter(|sample| sample.at > at.saturating_sub(length) && sample.at <= at);
        let within: Vec<(i64, f64)> = within.filter_map(|sample| Some((sample.at, sample.value?))).collect();
        let values = || within.iter().map(|(_, value)| *value);
        let count = within.len() as f64;
        let result = match function {
            _ if within.is_empty() => None,
            "rate" => extrapolated(&within, at, length, true).map(|rise| rise / (length as f64 / 1000.0)),
            "increase" => extrapolated(&within, at, length, true),
            "delta" => extrapolated(&within, at, length, false),
            "avg_over_time" => Some(values().sum::<f64>() / count),
            "max_over_time" => values().reduce(f64::max),
            "min_over_time" => values().reduce(f64::min),
            "sum_over_time" => Some(values().sum()),
            _ => Some(count),
        };
        all.extend(result.map(|value| (labels.clone().unnamed(), value)));
    }
    Ok(all)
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
    let mut histograms: BTreeMap<Labels, Vec<(f64, f64)>> = BTreeMap::new();
    for (labels, count) in vector {
        let Ok(end) = labels.get("le").parse::<f64>() else { continue };
        histograms.entry(labels.grouped(false, &["le".to_owned()])).or_default().push((end, count));
    }
    let of = |mut buckets: Vec<(f64, f64)>| {
        buckets.sort_by(|a, b| a.0.total_cmp(&b.0));
        let (end, all) = *buckets.last()?;
        if end != f64::INFINITY || buckets.len() < 2 || all == 0.0 || quantile.is_nan() {
            return Some(f64::NAN);
        }
        if !(0.0..=1.0).contains(&quantile) {
            return Some(if quantile < 0.0 { f64::NEG_INFINITY } else { f64::INFINITY });
        }
        let rank = quantile * all;
        let at = buckets.iter().position(|(_, count)| *count >= rank)?;
        if at == buckets.len() - 1 {
            // The quantile is in the `+Inf` bucket, so return the highest finite bound.
            return Some(buckets[at - 1].0);
        }
        let (end, count) = buckets[at];
        let (begin, before) = if at == 0 { (0.0, 0.0) } else { buckets[at - 1] };
        if at == 0 && end <= 0.0 {
            return Some(end);
        }
        Some(begin + (end - begin) * ((rank - before) / (count - before)))
    };
    histograms.into_iter().filter_map(|(labels, buckets)| Some((labels, of(buckets)?))).collect()
}

fn aggregate(operator: &str, parameter: f64, vector: Vector, group: impl Fn(&Labels) -> Labels) -> Vector {
    let mut groups: BTreeMap<Labels, Vector> = BTreeMap::new();
    for (labels, value) in vector {
        groups.entry(group(&labels)).or_default().push((labels, value));
    }
    if matches!(operator, "topk" | "bottomk") {
        let limit = if parameter >= 1.0 { parameter as usize } else { 0 };
        let sorted = groups.into_values().flat_map(|mut all| {
            all.sort_by(|a, b| if operator == "topk" { b.1.total_cmp(&a.1) } else { a.1.total_cmp(&b.1) });
            all.truncate(limit);
            all
        });
        return sorted.collect();
    }
    let reduce = |all: Vector| {
        let count = all.len() as f64;
        let mut values: Vec<f64> = all.into_iter().map(|(_, value)| value).collect();
        match operator {
            "sum" => values.iter().sum(),
            "avg" => values.iter().sum::<f64>() / count,
            "min" => values.into_iter().reduce(f64::min).unwrap_or(f64::NAN),
            "max" => values.into_iter().reduce(f64::max).unwrap_or(f64::NAN),
            "count" => count,
            _ => {
                values.sort_by(f64::total_cmp);
                let rank = parameter.clamp(0.0, 1.0) * (count - 1.0);
                let (low, high) = (values[rank.floor() as usize], values[rank.ceil() as usize]);
                low + (high - low) * rank.fract()
            }
        }
    };
    groups.into_iter().map(|(labels, all)| (labels, reduce(all))).collect()
}

fn operate(binary: &Binary, store: &Store, at: i64) -> Result<Value, String> {
    let Binary { operator, as_number, on, labels, .. } = binary;
    let (left, right) = (value(&binary.left, store, at)?, value(&binary.right, store, at)?);
    let compares = matches!(*operator, "==" | "!=" | "<" | ">" | "<=" | ">=");
    let group = |one: &Labels| one.grouped(*on, labels);
    // Computes the result for one sample. An arithmetic operator gives the computed value, and a comparison with the
    // `bool` modifier gives 0 or 1. A comparison without `bool` acts as a filter: the sample is kept only if the
    // comparison is true.
    let result = |a: f64, b: f64, sample_value: f64| match (compares, compute(operator, a, b)) {
        (false, value) => Some(value),
        (true, holds) if *as_number => Some(holds),
        (true, holds) => (holds == 1.0).then_some(sample_value),
    };
    let keeps_name = compares && !as_number;
    let named = |labels: Labels| if keeps_name { labels } else { labels.unnamed() };
    let vector = match (left, right) {
        (Value::Vector(left), Value::Vector(right)) if matches!(*operator, "and" | "or" | "unless") => {
            let has = |side: &Vector, one: &Labels| side.iter().any(|(other, _)| group(other) == group(one));
            match *operator {
                "and" => left.into_iter().filter(|(one, _)| has(&right, one)).collect(),
                "unless" => left.into_iter().filter(|(one, _)| !has(&right, one)).collect(),
                _ => {
                    let more: Vector = right.into_iter().filter(|(one, _)| !has(&left, one)).collect();
                    left.into_iter().chain(more).collect()
                }
            }
        }
        (Value::Vector(left), Value::Vector(right)) => {
            let mut others: BTreeMap<Labels, f64> = BTreeMap::new();
            for (one, value) in &right {
                if others.insert(group(one), *value).is_some() {
                    return Err(format!("found duplicate series for the match group {} on the right side", group(one)));
                }
            }
            let mut all: BTreeMap<Labels, (Labels, f64)> = BTreeMap::new();
            for (one, value) in left {
                let key = group(&one);
                let Some(value) = others.get(&key).and_then(|other| result(value, *other, value)) else { continue };
                let mut shown = if *on { key.clone() } else { named(one) };
                labels.iter().filter(|_| !on).for_each(|label| shown.set(label, ""));
                if all.insert(key.clone(), (shown, value)).is_some() {
                    return Err(format!("found duplicate series for the match group {key} on the left side"));
                }
            }
            all.into_values().collect()
        }
        (Value::Number(a), Value::Number(b)) => {
            return match (compares, as_number) {
                (true, false) => Err("parse error: comparisons between scalars must use BOOL modifier".to_owned()),
                _ => Ok(Value::Number(compute(operator, a, b))),
            };
        }
        (Value::Vector(left), Value::Number(b)) => {
            left.into_iter().filter_map(|(one, a)| Some((named(one), result(a, b, a)?))).collect()
        }
        (Value::Number(a), Value::Vector(right)) => {
            right.into_iter().filter_map(|(one, b)| Some((named(one), result(a, b, b)?))).collect()
        }
    };
    Ok(Value::Vector(vector))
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
