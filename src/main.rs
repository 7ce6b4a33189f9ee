//! The entry point of the `swarmlab` binary. All logic is in the library.

#[cfg(all(target_env = "musl", target_arch = "x86"))]
mod allocator;

use std::process::ExitCode;

/// Replaces musl's allocator, which accounted for an eighth of the CPU time in the online book's emulated machine.
#[cfg(all(target_env = "musl", not(target_arch = "x86")))]
#[global_allocator]
static ALLOCATOR: dlmalloc::GlobalDlmalloc = dlmalloc::GlobalDlmalloc;

#[cfg(all(target_env = "musl", target_arch = "x86"))]
#[global_allocator]
static ALLOCATOR: allocator::Cached<dlmalloc::GlobalDlmalloc> = allocator::Cached::new(dlmalloc::GlobalDlmalloc);

fn main() -> ExitCode {
    // SAFETY: no other thread is running yet, so nothing allocates or forks concurrently.
    #[cfg(target_env = "musl")]
    unsafe {
        dlmalloc::enable_alloc_after_fork();
    }
    swarmlab::main()
}
