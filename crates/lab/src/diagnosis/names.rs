//! Finds what the learner created in place of an object that is missing.

use serde_json::Value;

use super::{Finding, Scene, tasks};
use crate::nearest;
use crate::object::Object;
use crate::object::snapshot::{Responses, name, stack_of, text};
use crate::object_kind::ObjectKind;

/// Explains why `object` is missing, if something else was evidently meant to be it. A missing service matters more than what
/// other checks fail to get from it, so it is always named.
pub(super) fn misnamed(scene: &Scene<'_>, snapshot: &Responses<'_>, object: Object<'_>) -> Option<Finding> {
    let wanted = object.name;
    let kind = object.kind.name();
    let mut existing = names_of(snapshot, object.kind)?;
    if existing.contains(&wanted) {
        return None;
    }

    existing.retain(|found| !scene.known_names.contains(found));
    let in_other_case = existing.iter().copied().find(|found| found.eq_ignore_ascii_case(wanted));
    if let Some(found) = in_other_case.or_else(|| nearest(wanted, existing.iter().copied()).first().copied()) {
        return Some(Finding::Cause(format!(
            "There is a {kind} called `{found}`, but the exercise asks for `{wanted}`."
        )));
    }

    let new_services = snapshot.all("/services").filter(|service| existing.contains(&name(service)));
    let absence = || Finding::Fact(format!("There is no service `{wanted}`."));
    (object.kind == ObjectKind::Service).then(|| unnamed_service(scene, new_services, wanted).unwrap_or_else(absence))
}

fn names_of<'r>(snapshot: &Responses<'r>, kind: ObjectKind) -> Option<Vec<&'r str>> {
    Some(match kind {
        ObjectKind::Service => snapshot.all("/services").map(name).collect(),
        ObjectKind::Stack => snapshot.all("/services").filter_map(stack_of).collect(),
        ObjectKind::Network => snapshot.all("/networks").map(|network| text(network, "/Name")).collect(),
        ObjectKind::Secret => snapshot.all("/secrets").map(name).collect(),
        ObjectKind::Config => snapshot.all("/configs").map(name).collect(),
        ObjectKind::Swarm | ObjectKind::Node => return None,
    })
}

fn unnamed_service<'r>(scene: &Scene<'_>, new: impl Iterator<Item = &'r Value>, wanted: &str) -> Option<Finding> {
    if let Some(node) = scene.machines.find_container(wanted) {
        return Some(Finding::Cause(format!(
            "`{wanted}` is a plain container on {node}. The swarm manages only services, which `docker service create` creates."
        )));
    }

    // Docker makes up names such as `quirky_hopper`.
    let mut unnamed = new.filter(|service| stack_of(service).is_none() && name(service).contains('_'));
    let service = unnamed.next()?;
    tasks::misplaced_option(service).or_else(|| {
        let found = name(service);
        Some(Finding::Cause(format!(
            "There is no `{wanted}`, but a new service called `{found}`. Without `--name`, Docker makes a name up."
        )))
    })
}
