//! The binary: see the library.

use std::process::ExitCode;

/// musl's own allocator took an eighth of all that the machine in the book's pages computed.
#[cfg(target_env = "musl")]
#[global_allocator]
static ALLOCATOR: dlmalloc::GlobalDlmalloc = dlmalloc::GlobalDlmalloc;

fn main() -> ExitCode {
    // SAFETY: no other thread runs yet, so none allocates or forks meanwhile.
    #[cfg(target_env = "musl")]
    unsafe {
        dlmalloc::enable_alloc_after_fork();
    }
    swarmlab::main()
}
