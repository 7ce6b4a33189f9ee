//! The released form of the advice for TAP devices, which takes an error's text.

use super::delay::{TAP_DENIED_REMEDY, TAP_MISSING_REMEDY};

/// Returns the advice to show when creating a TAP device fails with the message `why`. If you have the error itself,
/// use [`NetError::tap_remedy`](super::NetError::tap_remedy).
pub fn tap_remedy(why: &str) -> &'static str {
    if why.contains("Permission denied") { TAP_DENIED_REMEDY } else { TAP_MISSING_REMEDY }
}
