//! A stub for the `seccomp` module on 32-bit x86, where seccomp filters can't be built. Only the online book uses that
//! target, to run swarmlab on an emulated machine in the browser.

use std::convert::Infallible;

use crate::caps::Caps;

/// Does nothing, so all system calls stay allowed.
pub(crate) fn confine(_: Caps) -> Result<(), Infallible> {
    Ok(())
}
