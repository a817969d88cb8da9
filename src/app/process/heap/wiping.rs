//! An allocator that overwrites blocks with zeros when they are freed.
//!
//! Types can wipe only the secrets that they own. The allocator also reaches the session keys inside ring and
//! snow, which wipe nothing, and the copies that an invitation or a password leaves in lines of text and in
//! vectors that have grown.

use std::{
    alloc::{GlobalAlloc, Layout},
    ptr,
};

/// Size in bytes of the largest block that is wiped. Larger blocks hold bulk data, and the C library usually
/// maps and unmaps them one by one: wiping would touch pages that were never used, and growing would need the
/// memory twice.
const WIPED_BYTES: usize = 128 * 1024;

/// An allocator that wipes blocks before it returns them to the allocator `A`.
pub(super) struct Wiping<A>(pub(super) A);

// SAFETY: each block comes from `A` with the same layout, and is written only within its size and before it
// is freed.
unsafe impl<A: GlobalAlloc> GlobalAlloc for Wiping<A> {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        unsafe { self.0.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { self.0.alloc_zeroed(layout) }
    }

    #[inline(never)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe {
            if layout.size() <= WIPED_BYTES {
                libc::explicit_bzero(block.cast(), layout.size());
            }
            self.0.dealloc(block, layout);
        }
    }

    /// Allocates, copies and frees explicitly, since `A::realloc` would leave an unwiped copy behind.
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        unsafe {
            if layout.size() > WIPED_BYTES {
                return self.0.realloc(block, layout, size);
            }
            let moved = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
            if !moved.is_null() {
                ptr::copy_nonoverlapping(block, moved, layout.size().min(size));
                self.dealloc(block, layout);
            }
            moved
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{alloc::System, cell::RefCell, slice};

    use super::*;

    /// Records the contents of the blocks that it gets back.
    #[derive(Default)]
    struct Recording(RefCell<Vec<Vec<u8>>>);

    // SAFETY: each block is one of `System`, and is initialised from the start.
    unsafe impl GlobalAlloc for Recording {
        unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
            unsafe { System.alloc_zeroed(layout) }
        }

        unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
            unsafe {
                self.0.borrow_mut().push(slice::from_raw_parts(block, layout.size()).to_vec());
                System.dealloc(block, layout);
            }
        }
    }

    #[test]
    fn a_block_that_grows_shrinks_and_is_freed_leaves_nothing_behind() {
        let heap = Wiping(Recording::default());
        // SAFETY: each call gets the latest block with its layout.
        unsafe {
            let block = heap.alloc(Layout::new::<[u8; 32]>());
            block.write_bytes(7, 32);
            let block = heap.realloc(block, Layout::new::<[u8; 32]>(), 64);
            let block = heap.realloc(block, Layout::new::<[u8; 64]>(), 16);
            assert_eq!(slice::from_raw_parts(block, 16), [7; 16]);
            heap.dealloc(block, Layout::new::<[u8; 16]>());
        }
        assert_eq!(heap.0.0.take(), [vec![0; 32], vec![0; 64], vec![0; 16]]);
    }
}
