//! Evaluates queries over a few series. The expected values are those of `promtool test rules` 2.42 for the same samples,
//! where that version has the feature.
#![allow(clippy::unwrap_used)]

use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::monitor::labels::{Labels, NAME};

/// Returns a store with one sample every 10 s for 60 s. The `requests` counter rises by 10 per sample on node `a`. On
/// node `b` it rises by 20 per sample and is reset once.
fn store() -> Store {
    let mut store = Store::new(Duration::from_secs(3600));
    let mut add = |labels: &[(&str, &str)], at: i64, value: f64| store.add(&Labels::of(labels), at * 1000, value);

    for step in 0..=6 {
        let time = step * 10;
        add(&[(NAME, "requests"), ("node", "a"), ("code", "200")], time, step as f64 * 10.0 + 100.0);
        let since_reset = if step < 3 { step } else { step - 3 };
        add(&[(NAME, "requests"), ("node", "b"), ("code", "200")], time, since_reset as f64 * 20.0);
        add(&[(NAME, "up"), ("node", "a")], time, 1.0);
        add(&[(NAME, "up"), ("node", "b")], time, 0.0);
        for (end, count) in [("0.1", 5), ("0.5", 9), ("+Inf", 10)] {
            add(&[(NAME, "took_bucket"), ("le", end)], time, (count * step) as f64);
        }
    }
    store
}

fn ask(query: &str) -> String {
    let answer = match Query::parse(query) {
        Ok(query) => query.at(&store(), 60_000),
        Err(why) => return format!("error: {why}"),
    };

    let round = |value: f64| (value * 1000.0).round() / 1000.0;
    match answer {
        Ok(Value::Number(number)) => round(number).to_string(),
        Ok(Value::Vector(all)) => {
            all.iter().map(|(labels, value)| format!("{labels} {}", round(*value))).collect::<Vec<_>>().join("; ")
        }
        Err(why) => format!("error: {why}"),
    }
}

#[test]
fn selectors_match_whole_label_values() {
    assert_eq!(ask("up"), r#"up{node="a"} 1; up{node="b"} 0"#);
    assert_eq!(ask(r#"up{node!="a"}"#), r#"up{node="b"} 0"#);
    assert_eq!(ask(r#"{__name__=~"u.", node=~"a|c"}"#), r#"up{node="a"} 1"#);
    assert_eq!(ask(r#"up{node=~"x"}"#), "");
    assert_eq!(ask("absent(down)"), "{} 1");
}

#[test]
fn rates_are_extrapolated_and_handle_counter_resets() {
    assert_eq!(ask("rate(requests[45s])"), r#"{code="200", node="a"} 1; {code="200", node="b"} 1.5"#);
    assert_eq!(ask(r#"increase(requests{node="a"}[55s])"#), r#"{code="200", node="a"} 55"#);
    assert_eq!(ask("rate(requests[5s])"), "");
}

#[test]
fn aggregations_group_by_labels() {
    assert_eq!(ask("sum(requests)"), "{} 220");
    assert_eq!(ask("sum by (code) (requests)"), r#"{code="200"} 220"#);
    assert_eq!(ask("max without (code) (requests)"), r#"{node="a"} 160; {node="b"} 60"#);
    assert_eq!(ask("count(up) by (node)"), r#"{node="a"} 1; {node="b"} 1"#);
    assert_eq!(ask("topk(1, requests)"), r#"requests{code="200", node="a"} 160"#);
}

#[test]
fn comparisons_filter_series() {
    assert_eq!(ask("up == 0"), r#"up{node="b"} 0"#);
    assert_eq!(ask("up == bool 0"), r#"{node="a"} 0; {node="b"} 1"#);
    assert_eq!(ask("requests > 100 and on (node) up == 1"), r#"requests{code="200", node="a"} 160"#);
    assert_eq!(ask("up unless up == 0"), r#"up{node="a"} 1"#);
    assert_eq!(ask("requests > on (node) up"), r#"{node="a"} 160; {node="b"} 60"#);
    assert!(ask("1 < 2").contains("BOOL"));
}

#[test]
fn arithmetic_has_the_usual_precedence() {
    assert_eq!(ask("1 + 2 * 3 ^ 2 ^ 0 - -2"), "9");
    assert_eq!(ask("-2 ^ 2"), "-4");
    assert_eq!(ask("requests / ignoring (code) up"), r#"{node="a"} 160; {node="b"} inf"#);
    assert_eq!(ask("10 / sum(up)"), "{} 10");
}

#[test]
fn a_quantile_lies_within_its_bucket() {
    assert_eq!(ask("histogram_quantile(0.5, took_bucket)"), "{} 0.1");
    assert_eq!(ask("histogram_quantile(0.7, rate(took_bucket[55s]))"), "{} 0.3");
    assert_eq!(ask("histogram_quantile(0.99, took_bucket)"), "{} 0.5");
    assert_eq!(ask("quantile(0.25, requests)"), "{} 85");
}

#[test]
fn comments_case_quotes_and_spacing_do_not_change_a_query() {
    for query in [
        "# the total\r\nsum by (code) ( # of all nodes\r\n\trequests\r\n) # done",
        "SUM(requests) BY (code,)",
        "sum by (code) (requests{code='200', # a comment\n node!=`#`,})",
        r#"sum by (code) ({"requests", code="\x3200", code=~"\\d+"})"#,
        "sum by (code) (last_over_time(requests[1w])) * 0x1",
        "sum by (code) (last_over_time(requests[ 30s ]))",
        "sum by (code) (last_over_time(requests[30]))",
        "# höchstens ≤ 0,1 s, that's \"fast\nsum by (code) (requests)",
    ] {
        assert_eq!(ask(query), r#"{code="200"} 220"#, "{query}");
    }
}

#[test]
fn offsets_and_subqueries_look_into_the_past() {
    assert_eq!(ask("sum(requests - requests offset 20s)"), "{} 60");
    assert_eq!(ask("max(max_over_time(requests[15s] offset 30s))"), "{} 130");
    assert_eq!(ask("min_over_time(sum(requests)[45s:10s])"), "{} 130");
    assert!(ask("sum_over_time(sum_over_time(vector(1)[1y:1d])[1y:1ms])").contains("a shorter range"));
}

#[test]
fn many_series_can_match_one() {
    assert_eq!(ask("up / on () group_left count(up)"), r#"{node="a"} 0.5; {node="b"} 0"#);
    assert_eq!(
        ask("sum by (code) (requests) - on () group_right (code) up"),
        r#"{code="200", node="a"} 219; {code="200", node="b"} 220"#
    );
    assert!(ask("up / on () count(up)").contains("duplicate series"));
}

#[test]
fn the_common_functions_are_evaluated() {
    for (query, result) in [
        ("sum(irate(requests[25s]))", "{} 3"),
        ("sum(idelta(requests[25s]))", "{} 30"),
        ("sum(changes(requests[55s])) + sum(resets(requests[55s]))", "{} 11"),
        ("max(quantile_over_time(0.5, requests[25s]))", "{} 150"),
        ("stddev(requests) + group(up)", "{} 51"),
        ("scalar(sum(up))", "1"),
        ("scalar(up)", "NaN"),
        ("round(vector(0.26), 0.1)", "{} 0.3"),
        ("clamp_min(up, 0.5)", r#"{node="a"} 1; {node="b"} 0.5"#),
        ("sort(up)", r#"up{node="b"} 0; up{node="a"} 1"#),
        ("bottomk(1, up / up)", r#"{node="a"} 1"#),
        (r#"absent_over_time(up{node="c"}[1m])"#, r#"{node="c"} 1"#),
        (r#"label_replace(up == 1, "node", "x$1", "node", "(.*)")"#, r#"up{node="xa"} 1"#),
        ("histogram_fraction(0, 0.1, took_bucket)", "{} 0.5"),
        ("histogram_fraction(-Inf, 0.3, took_bucket)", "{} 0.7"),
    ] {
        assert_eq!(ask(query), result, "{query}");
    }
}

#[test]
fn valid_queries_that_we_cannot_evaluate_are_told_apart_from_mistakes() {
    for (query, feature) in [("up @ 10", "the @ modifier"), ("deriv(up[1m])", "the function \"deriv\"")] {
        assert_eq!(ask(query), format!("error: {feature} is valid PromQL, but is not supported by the lab's monitor"));
    }

    assert!(ask("rate(up)").contains("expected type"));
    for invalid in [
        "",
        "# up",
        "sum(",
        "up{",
        "up{a}",
        "up{a=\"b}",
        "up up",
        "{}",
        "1 +",
        "rat(up)",
        "up{a='b' or a='c'}",
        "up{a=“b”}",
    ] {
        assert!(ask(invalid).starts_with("error: parse error: "), "{invalid}");
    }
}

#[test]
fn extreme_queries_are_rejected() {
    for deep in [format!("{}1{}", "(".repeat(2000), ")".repeat(2000)), ["2"; 2000].join("^"), "-".repeat(4000) + "a"] {
        assert!(ask(&deep).contains("nested too deeply"));
    }
    assert_eq!(ask(&format!("{}sum(up){}", "abs(".repeat(127), ")".repeat(127))), "{} 1");
    assert!(ask("up @ 1e30").contains("not supported"));
    for query in ["up offset 1e30", "up OFFSET -inf", "up offset NaN", "up[1e30]", "up[1m:1e30]", "rate(up[999y])"] {
        assert!(ask(query).starts_with("error: parse error: "), "{query}");
    }
    assert_eq!(ask("sum(up offset 0.001) < 1e30"), "{} 1");
}

proptest! {
    #[test]
    fn arbitrary_queries_do_not_panic(text in "(sum|rate|up|by|on|[a-z(){}\\[\\]=~!\"'`<>+*/^%,.0-9 \\\\-]){0,24}") {
        if let Ok(query) = Query::parse(&text) {
            let _ = query.at(&store(), 60_000);
        }
    }

    #[test]
    fn extreme_times_do_not_panic(
        text in "up(( offset | @ |\\[|:|\\]|\\[1m:)[+ -]?(1e30|1e19|1e15|inf|nan|0x7fffffffffffffff|9{10,20}[ys]?|0|5m)?\\]?){1,3}"
    ) {
        if let Ok(query) = Query::parse(&text) {
            let _ = query.at(&store(), 60_000);
        }
    }
}
