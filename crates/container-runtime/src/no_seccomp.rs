//! A stub for `seccomp` on 32-bit x86, where filters can't be built. That target is only used by the machines embedded
//! in the book's pages.

use std::convert::Infallible;

use crate::caps::Caps;

/// Does nothing, so all system calls stay allowed.
pub(crate) fn confine(_: Caps) -> Result<(), Infallible> {
    Ok(())
}
