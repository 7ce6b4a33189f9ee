//! Names the setting in which a service differs from the exercise.

use serde_json::Value;

use super::{Finding, mismatches};
use crate::Check;
use crate::object::snapshot::{name, text};
use crate::object_kind::Property;
use crate::predicate::feedback::Feedback;

/// The settings that updates and rollbacks both have: the field, the end of its option, and its default.
const TWINS: [(&str, &str, &str); 2] = [("Order", "order", "stop-first"), ("FailureAction", "failure-action", "pause")];

/// Names the first wrong setting, with its value and the one that the exercise asks for. The check's report has both already.
pub(super) fn wrong(service: &Value, name: &str, check: &Check) -> Option<String> {
    let (property, wanted) = mismatches(check, service).find(|(property, _)| is_own(property))?;
    let label = property.label;
    let value = Feedback::default().value(service.get(property.key));

    // Authors word a condition themselves if its generated form is unreadable, as a regular expression is.
    // Their words cover the whole check.
    let expect = check.expect.as_ref()?;
    let wanted = match &expect.feedback.wanted {
        Some(words) => format!("). The exercise asks for: {words}"),
        None => format!("; wanted {})", Feedback::default().expectation(wanted)),
    };
    Some(format!("A setting of `{name}` is wrong ({label}: now {value}{wanted}."))
}

/// Explains a wrong mode, which no update can correct.
pub(super) fn wrong_mode(service: &Value, name: &str, check: &Check) -> Option<Finding> {
    let needs_other_mode = |key: &str| key == "mode" || (key == "replicas" && service["replicas"].is_null());
    mismatches(check, service).find(|(property, _)| needs_other_mode(property.key))?;

    let mode = text(service, "/mode");
    Some(Finding::Cause(format!(
        "`{name}` has the mode `{mode}`, which isn't what the exercise needs. A service's mode can't be changed, so remove it and \
         create it again."
    )))
}

/// Finds an option that was set for rollbacks, while the same option for updates has its default.
pub(super) fn set_for_rollbacks(service: &Value) -> Option<Finding> {
    let (_, option, default) = TWINS.into_iter().find(|(field, _, default)| {
        let is_default = |config: &str| ["", default].contains(&text(service, &format!("/Spec/{config}/{field}")));
        is_default("UpdateConfig") && !is_default("RollbackConfig")
    })?;

    let name = name(service);
    Some(Finding::Fact(format!(
        "`--rollback-{option}` applies only while `{name}` is being rolled back. Its `--update-{option}` is still `{default}`."
    )))
}

/// Finds settings for updates that no update has used yet.
pub(super) fn set_after_release(service: &Value) -> Option<Finding> {
    let previous = service.get("PreviousSpec")?;
    let has_changed = |part: &str| previous[part] != service["Spec"][part];
    // Any change resumes an update that was paused.
    let has_replaced_tasks = has_changed("TaskTemplate") || service["UpdateStatus"].is_object();

    (has_changed("UpdateConfig") && !has_replaced_tasks).then(|| {
        Finding::Fact(format!(
            "Your last change to `{}` set how it's updated, but replaced no task. Those settings apply only to later releases.",
            name(service)
        ))
    })
}

/// Returns whether the service's own definition decides a property. Its peers depend on other services, and `updated` on its
/// history.
fn is_own(property: &Property) -> bool {
    property.is_declared && !["peers", "updated"].contains(&property.key)
}
