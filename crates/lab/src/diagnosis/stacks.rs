//! Explains why a stack lacks a service. Its name is `STACK_KEY`, of which the learner has typed only the parts.

use serde_json::Value;

use super::{Finding, Scene, listed, mismatches};
use crate::Check;
use crate::object::service::describe;
use crate::object::snapshot::{Responses, name, stack_of};

/// Looks at the stacks for the service `wanted`, which doesn't exist.
pub(super) fn missing_service(
    scene: &Scene<'_>,
    snapshot: &Responses<'_>,
    wanted: &str,
    check: &Check,
) -> Option<Finding> {
    let (stack, key) = wanted.split_once('_')?;
    let (own, others): (Vec<&Value>, Vec<&Value>) =
        snapshot.all("/services").partition(|service| stack_of(service) == Some(stack));

    if own.is_empty() {
        let is_new = |service: &&Value| !scene.known_names.contains(name(service));
        let found =
            others.into_iter().filter(is_new).find(|service| key_of(service) == Some(key)).and_then(stack_of)?;
        return Some(Finding::Cause(format!(
            "`{key}` is in the stack `{found}`, but the exercise asks for `{stack}`. The last argument of `docker stack deploy` \
             names the stack."
        )));
    }

    if let Some(holder) = others.into_iter().map(name).find(|other| has_wanted_ports(snapshot, other, check)) {
        return Some(Finding::Cause(format!(
            "`{wanted}` can't be created while `{holder}` publishes its port, because a port belongs to one service."
        )));
    }

    let keys = listed(own.into_iter().filter_map(key_of).map(str::to_owned));
    Some(Finding::Cause(format!(
        "The stack `{stack}` has no service `{key}`, only {keys}. Check which file you deployed, and what `docker stack deploy` printed."
    )))
}

/// Returns a service's name in its stack file.
fn key_of(service: &Value) -> Option<&str> {
    name(service).strip_prefix(stack_of(service)?)?.strip_prefix('_')
}

/// Returns whether `check` asks for published ports, and the service `other` has them.
fn has_wanted_ports(snapshot: &Responses<'_>, other: &str, check: &Check) -> bool {
    let lacks_ports = |properties: &Value| mismatches(check, properties).any(|(property, _)| property.key == "ports");
    let no_ports = serde_json::json!({ "ports": [] });
    lacks_ports(&no_ports) && describe(snapshot, other).is_some_and(|properties| !lacks_ports(&properties))
}
