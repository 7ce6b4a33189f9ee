//! Releases memory that a process only needed during startup. The savings add up, because a lab runs one shim process
//! per container and three more processes per node.

use nix::libc;

/// `STACK_RANGE` is the number of bytes of unused stack to release. `STACK_MARGIN` is the number of bytes to keep just
/// below the caller's stack frame.
const STACK_RANGE: usize = 512 << 10;
const STACK_MARGIN: usize = 16 << 10;

/// Gives free heap memory back to the kernel. On the main thread, this also releases unused stack memory. Takes about
/// 0.1 ms.
pub fn give_back() {
    #[cfg(target_env = "gnu")]
    // SAFETY: `malloc_trim` only releases unused memory and is thread-safe.
    unsafe {
        libc::malloc_trim(0);
    }
    if nix::unistd::gettid() == nix::unistd::getpid() {
        release_stack();
    }
}

/// Returns the size of a memory page in bytes. On arm64, it is 4, 16 or 64 KiB, depending on the kernel.
pub(crate) fn page_size() -> usize {
    let page = nix::unistd::sysconf(nix::unistd::SysconfVar::PAGE_SIZE).ok().flatten();
    page.and_then(|size| usize::try_from(size).ok()).unwrap_or(64 << 10)
}

fn release_stack() {
    let stack_marker = 0u8;
    let page = page_size();
    let end = ((&raw const stack_marker).addr() - STACK_MARGIN) & !(page - 1);
    // SAFETY: the main thread's stack grows down, so nothing below this frame is in use. If the range extends past the
    // stack, it only reaches the kernel's unmapped 1 MB guard gap, and the call returns `ENOMEM`.
    unsafe { libc::madvise((end - STACK_RANGE) as *mut libc::c_void, STACK_RANGE, libc::MADV_DONTNEED) };
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Returns the process's anonymous resident memory in KiB.
    fn resident() -> usize {
        let rollup = std::fs::read_to_string("/proc/self/smaps_rollup").unwrap();
        let line = rollup.lines().find(|line| line.starts_with("Anonymous:")).unwrap();
        line.split_whitespace().nth(1).unwrap().parse().unwrap()
    }

    /// Only the main thread's stack is released, but the test harness runs tests on other threads. This test therefore
    /// forks, which makes its thread the main thread of the child process.
    #[test]
    fn startup_memory_is_released() {
        #[inline(never)]
        fn use_400_kib_of_stack() -> u8 {
            let bytes = std::hint::black_box([1u8; 400 << 10]);
            bytes[std::hint::black_box(7)]
        }

        // SAFETY: the child only computes, reads a file and exits.
        match unsafe { nix::unistd::fork() }.unwrap() {
            nix::unistd::ForkResult::Child => {
                // Use some heap and stack, and then stop using them. `heap_top` keeps `free` from shrinking the heap.
                let small_blocks: Vec<Vec<u8>> = (0..1000).map(|_| vec![1; 1000]).collect();
                let heap_top = vec![1u8; 1000];
                drop(small_blocks);
                assert_eq!(use_400_kib_of_stack(), 1);

                let before = resident();
                give_back();
                let freed_kib = before.saturating_sub(resident());
                // Expect at least half of the roughly 1,400 KiB of heap and stack.
                let has_failed = freed_kib < 700;
                drop(heap_top);
                // SAFETY: `_exit` ends the child without running the test harness's exit handlers.
                unsafe { libc::_exit(i32::from(has_failed)) }
            }
            nix::unistd::ForkResult::Parent { child } => {
                let ended = nix::sys::wait::waitpid(child, None).unwrap();
                assert_eq!(ended, nix::sys::wait::WaitStatus::Exited(child, 0));
            }
        }
    }
}
