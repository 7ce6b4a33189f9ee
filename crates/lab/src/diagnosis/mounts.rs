//! Explains a service's mounts in words, because `SOURCE:TARGET` hides a mix-up of the two.

use serde_json::Value;

use super::{Finding, mismatches};
use crate::Check;
use crate::object::snapshot::{list, name, text};

const MOUNTS: &str = "/TaskTemplate/ContainerSpec/Mounts";

/// Finds a volume whose source is a path, if `check` finds fault with the mounts.
pub(super) fn path_as_volume(service: &Value, properties: &Value, check: &Check) -> Option<Finding> {
    mismatches(check, properties).find(|(property, _)| property.key == "mounts")?;
    let is_path = |mount: &&Value| text(mount, "/Type") == "volume" && text(mount, "/Source").starts_with('/');
    let mount = list(&service["Spec"], MOUNTS).find(is_path)?;

    Some(Finding::Cause(format!(
        "`{}` has the path `{}` as the `source` of a volume. The source is the volume's name, and the `target` is the path in the \
         container.",
        name(service),
        text(mount, "/Source")
    )))
}

/// Finds an update that took away the service's last mount.
pub(super) fn all_removed(service: &Value) -> Option<Finding> {
    let earlier = list(&service["PreviousSpec"], MOUNTS).next()?;

    list(&service["Spec"], MOUNTS).next().is_none().then(|| {
        Finding::Fact(format!(
            "Your last change left `{}` with nothing mounted at `{}`.",
            name(service),
            text(earlier, "/Target")
        ))
    })
}
