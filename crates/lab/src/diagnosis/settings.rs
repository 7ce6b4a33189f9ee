//! Names the setting in which a service differs from the exercise.

use serde_json::Value;

use super::{Finding, mismatches};
use crate::Check;
use crate::object_kind::Property;
use crate::predicate::feedback::Feedback;

/// Names the first wrong setting, with its value and the one that the exercise asks for.
pub(super) fn wrong(service: &Value, name: &str, check: &Check) -> Option<Finding> {
    let (property, wanted) = mismatches(check, service).find(|(property, _)| is_own(property))?;
    let label = property.label;
    let value = Feedback::default().value(service.get(property.key));

    // Authors word a condition themselves if its generated form is unreadable, as a regular expression is.
    let is_worded = check.expect.iter().any(|expect| expect.feedback.wanted.is_some());
    let wanted =
        if is_worded { String::new() } else { format!("; wanted {}", Feedback::default().expectation(wanted)) };
    Some(Finding::Fact(format!("A setting of `{name}` is wrong ({label}: now {value}{wanted}).")))
}

/// For a service whose fault is the learner's to find, says only that it's still there. They may have recreated the service.
pub(super) fn still_wrong(service: &Value, name: &str, check: &Check) -> Option<Finding> {
    mismatches(check, service).find(|(property, _)| is_own(property))?;
    Some(Finding::Clue(format!("A setting of the service `{name}` itself is still wrong.")))
}

/// Returns whether the service's own definition decides a property. Other services can join or leave its networks.
fn is_own(property: &Property) -> bool {
    property.is_declared && property.key != "peers"
}
