//! Counts the heap memory that each subsystem holds, for the metric `warren_heap_bytes`.
//!
//! Each subsystem has an *account* in the library. A block is charged to the account for which the allocating
//! thread works, and is credited to the same account when it is freed.

use std::{
    alloc::{GlobalAlloc, Layout},
    ptr,
};

use warren::entry::charge;

use super::HEAP;

/// An allocator that stores the number of a block's account in an extra byte after the block. A header would
/// cost as much as the block's alignment, whereas this byte mostly lies in the block's padding.
struct Counting;

#[global_allocator]
static COUNTING: Counting = Counting;

/// Returns the layout for `size` bytes and the account's number, or `None` if no block can be that large.
fn with_account_byte(size: usize, layout: Layout) -> Option<Layout> {
    Layout::from_size_align(size + 1, layout.align()).ok()
}

/// Charges `bytes` to `account`, or to the thread's current account, and stores the account's number in the
/// block. Does nothing if the block is null. Returns the block.
///
/// # Safety
/// The block must be null, or have `size + 1` bytes.
unsafe fn charge_block(block: *mut u8, size: usize, account: Option<u8>, bytes: usize) -> *mut u8 {
    if !block.is_null() {
        // SAFETY: the offset `size` is the block's last byte.
        unsafe { block.add(size).write(charge(account, bytes)) };
    }
    block
}

// SAFETY: each block comes from `HEAP`, with the layout of `with_account_byte`. Callers do not know of its last
// byte.
unsafe impl GlobalAlloc for Counting {
    #[inline(never)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let Some(whole) = with_account_byte(layout.size(), layout) else { return ptr::null_mut() };
        unsafe { charge_block(HEAP.alloc(whole), layout.size(), None, layout.size()) }
    }

    /// Forwarded to `HEAP`, since the default method would write the zeros itself. Fresh pages are zero
    /// already, and take no memory until they are written.
    #[inline(never)]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let Some(whole) = with_account_byte(layout.size(), layout) else { return ptr::null_mut() };
        unsafe { charge_block(HEAP.alloc_zeroed(whole), layout.size(), None, layout.size()) }
    }

    #[inline(never)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe {
            // Charging the negated size credits the account.
            charge(Some(block.add(layout.size()).read()), layout.size().wrapping_neg());
            HEAP.dealloc(block, Layout::from_size_align_unchecked(layout.size() + 1, layout.align()));
        }
    }

    #[inline(never)]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let Some(whole) = with_account_byte(size, layout) else { return ptr::null_mut() };
        unsafe {
            let account = block.add(layout.size()).read();
            let before = Layout::from_size_align_unchecked(layout.size() + 1, layout.align());
            let block = HEAP.realloc(block, before, whole.size());
            charge_block(block, size, Some(account), size.wrapping_sub(layout.size()))
        }
    }
}
