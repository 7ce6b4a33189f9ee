//! The entry point of the `swarmlab` binary. All logic is in the library.

use std::process::ExitCode;

/// Replaces musl's allocator, which used an eighth of the CPU time of the emulated machine in the online book.
#[cfg(target_env = "musl")]
#[global_allocator]
static ALLOCATOR: dlmalloc::GlobalDlmalloc = dlmalloc::GlobalDlmalloc;

fn main() -> ExitCode {
    // SAFETY: no other thread is running yet, so nothing allocates or forks concurrently.
    #[cfg(target_env = "musl")]
    unsafe {
        dlmalloc::enable_alloc_after_fork();
    }
    swarmlab::main()
}
