//! The allocator of the online book's machine, where `dlmalloc` and its lock took a fifth of all instructions.
//!
//! Small blocks are reused from one list per size. A thread never waits for those lists: if they are in use, it goes to
//! the allocator behind them. That also keeps them safe after a `fork`.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::UnsafeCell;
use std::ptr;
use std::sync::atomic::{AtomicBool, Ordering};

/// The alignment of the blocks in the lists, and the step between their sizes, in bytes.
const GRAIN: usize = 8;
const LISTS: usize = 64;
/// The maximum size of the unused blocks in one list, in bytes.
const MAX_LIST_BYTES: usize = 32 << 10;

/// Unused blocks of one size. Each starts with a pointer to the next.
#[derive(Clone, Copy)]
struct List {
    first: *mut u8,
    bytes: usize,
}

/// Lists of unused blocks in front of the allocator `A`.
pub struct Cached<A> {
    backing: A,
    is_in_use: AtomicBool,
    lists: UnsafeCell<[List; LISTS]>,
}

// SAFETY: Only the thread that has set `is_in_use` touches the lists.
unsafe impl<A: Sync> Sync for Cached<A> {}

impl<A> Cached<A> {
    pub const fn new(backing: A) -> Self {
        let lists = UnsafeCell::new([List { first: ptr::null_mut(), bytes: 0 }; LISTS]);
        Self { backing, is_in_use: AtomicBool::new(false), lists }
    }

    // A call to another page of code is slow in the emulator.
    #[inline(always)]
    fn with_list<T>(&self, block: Layout, action: impl FnOnce(&mut List) -> Option<T>) -> Option<T> {
        if !is_small(block) || self.is_in_use.swap(true, Ordering::Acquire) {
            return None;
        }

        // SAFETY: This thread has set `is_in_use`.
        let lists = unsafe { &mut *self.lists.get() };
        let result = lists.get_mut(block.size() / GRAIN - 1).and_then(action);
        self.is_in_use.store(false, Ordering::Release);
        result
    }
}

#[inline(always)]
fn is_small(layout: Layout) -> bool {
    layout.size() <= GRAIN * LISTS && layout.align() <= GRAIN
}

/// Returns the layout of the block that holds `layout`.
#[inline(always)]
fn block_for(layout: Layout) -> Layout {
    if !is_small(layout) {
        return layout;
    }
    // SAFETY: `GRAIN` is a power of two, and the size is small.
    unsafe { Layout::from_size_align_unchecked(layout.size().next_multiple_of(GRAIN), GRAIN) }
}

// SAFETY: Every block comes from `backing`, and returns to it with the same layout. In between, it belongs either to one
// caller or to the list for that layout. Such a block has the size and the alignment for a pointer.
unsafe impl<A: GlobalAlloc> GlobalAlloc for Cached<A> {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let block = block_for(layout);
        let reused = self.with_list(block, |list| {
            let first = Some(list.first).filter(|first| !first.is_null())?;
            // SAFETY: `dealloc` wrote this pointer.
            *list = List { first: unsafe { first.cast::<*mut u8>().read() }, bytes: list.bytes - block.size() };
            Some(first)
        });

        // SAFETY: The caller's size isn't zero, so neither is the block's.
        reused.unwrap_or_else(|| unsafe { self.backing.alloc(block) })
    }

    unsafe fn dealloc(&self, address: *mut u8, layout: Layout) {
        let block = block_for(layout);
        let listed = self.with_list(block, |list| {
            let bytes = Some(list.bytes + block.size()).filter(|bytes| *bytes <= MAX_LIST_BYTES)?;
            // SAFETY: The caller has given up the block.
            unsafe { address.cast::<*mut u8>().write(list.first) };
            *list = List { first: address, bytes };
            Some(())
        });

        if listed.is_none() {
            // SAFETY: `alloc` or `realloc` requested this layout.
            unsafe { self.backing.dealloc(address, block) };
        }
    }

    unsafe fn realloc(&self, address: *mut u8, old: Layout, size: usize) -> *mut u8 {
        // SAFETY: The caller guarantees that the new layout is valid, and that `address` has the old one.
        unsafe {
            let new = Layout::from_size_align_unchecked(size, old.align());
            if !is_small(old) && !is_small(new) {
                return self.backing.realloc(address, old, size);
            }

            let moved = self.alloc(new);
            if !moved.is_null() {
                ptr::copy_nonoverlapping(address, moved, size.min(old.size()));
                self.dealloc(address, old);
            }
            moved
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[global_allocator]
    static ALLOCATOR: Cached<std::alloc::System> = Cached::new(std::alloc::System);

    fn churn(seed: u64) {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut vectors: Vec<(u8, Vec<u8>)> = (0..200).map(|_| (random.u8(..), Vec::new())).collect();
        for _ in 0..10_000 {
            let (mark, vector) = &mut vectors[random.usize(..200)];
            assert!(vector.iter().all(|byte| byte == mark));
            vector.resize(random.usize(..GRAIN * LISTS + 100), *mark);
            vector.shrink_to_fit();
        }
    }

    #[test]
    fn blocks_keep_their_content_while_threads_resize_them() {
        std::thread::scope(|scope| (0..4).for_each(|seed| drop(scope.spawn(move || churn(seed)))));
    }
}
