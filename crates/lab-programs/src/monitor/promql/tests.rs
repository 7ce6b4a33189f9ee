//! Evaluates queries over a few series. The expected values are those of `promtool test rules` 2.42 for the same
//! samples.
#![allow(clippy::unwrap_used)]

use proptest::prelude::*;

use super::*;
use crate::monitor::labels::NAME;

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
fn parse_errors_report_their_position() {
    assert_eq!(ask("sum("), "error: 1:5: parse error: expected a metric, a number or a function, found the end");
    assert!(ask("up offset 5m").contains("offset is not supported by the lab's monitor"));
    assert!(ask("rate(up)").contains("expected type range vector"));
    assert!(ask("deriv(up[1m])").contains("the function \"deriv\" is not supported"));
    assert!(ask(&"(".repeat(100)).contains("nested too deeply"));
    assert!(ask(&["2"; 2000].join("^")).contains("nested too deeply"));
    for invalid in ["", "up{", "up{a}", "up{a=\"b}", "up[5]", "up up", "{}", "1 +"] {
        assert!(ask(invalid).starts_with("error: "), "{invalid}");
    }
}

proptest! {
    #[test]
    fn arbitrary_queries_do_not_panic(text in "(sum|rate|up|by|on|[a-z(){}\\[\\]=~!\"'`<>+*/^%,.0-9 \\\\-]){0,24}") {
        if let Ok(query) = Query::parse(&text) {
            let _ = query.at(&store(), 60_000);
        }
    }
}
