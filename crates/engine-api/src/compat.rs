//! Former names that released code may still use.

use crate::swarm_side::SwarmReply;

/// The former name of `SwarmReply`.
#[deprecated(since = "0.2.0", note = "renamed to `SwarmReply`")]
pub type Asked<'a, T> = SwarmReply<'a, T>;
