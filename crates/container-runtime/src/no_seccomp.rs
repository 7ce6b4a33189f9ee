//! A stub for the `seccomp` module on 32-bit x86, where seccomp filters can't be built. That target is only used by the
//! emulated machines that run in the browser in the online book.

use std::convert::Infallible;

use crate::caps::Caps;

/// Does nothing, so all system calls stay allowed.
pub(crate) fn confine(_: Caps) -> Result<(), Infallible> {
    Ok(())
}
