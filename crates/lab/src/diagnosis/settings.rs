//! Names the setting in which a service differs from the exercise.

use serde_json::Value;

use super::{Finding, listed, mismatches};
use crate::Check;
use crate::object::service::texts;
use crate::predicate::feedback::Feedback;

/// Names the first wrong setting, with its value and the one that the exercise asks for.
pub(super) fn wrong(service: &Value, name: &str, check: &Check) -> Option<Finding> {
    let (property, wanted) = mismatches(check, service).find(|(property, _)| property.is_declared)?;
    let label = property.label;
    let value = Feedback::default().value(service.get(property.key));

    // Authors word a condition themselves if its generated form is unreadable, as a regular expression is.
    let is_worded = check.expect.iter().any(|expect| expect.feedback.wanted.is_some());
    let wanted =
        if is_worded { String::new() } else { format!("; wanted {}", Feedback::default().expectation(wanted)) };
    Some(Finding::Fact(format!("A setting of `{name}` is wrong ({label}: now {value}{wanted}).")))
}

/// Explains a route to the outside, which is a setting of a network and not of the service.
pub(super) fn open_network(service: &Value, name: &str, check: &Check) -> Option<Finding> {
    mismatches(check, service).find(|(property, _)| property.key == "open_networks")?;
    let mut open = texts(service, "/open_networks").map(str::to_owned).peekable();
    open.peek()?;

    let networks = listed(open);
    Some(Finding::Cause(format!(
        "`{name}` has a route to the outside through {networks}. Only a network that was created with `--internal` (in a stack \
         file, `internal: true`) has none, and a network can't be changed afterwards."
    )))
}
