//! Counts what each subsystem holds of the heap.

use std::{
    alloc::{GlobalAlloc, Layout},
    ptr,
};

use warren::entry::charge;

use super::HEAP;

/// The heap, with the number of an account in one more byte behind each block. A header would cost as much
/// as the block's alignment; this byte mostly lies in its padding.
struct Counting;

#[global_allocator]
static COUNTING: Counting = Counting;

/// `None` for a size that no block can have.
fn with_number(size: usize, layout: Layout) -> Option<Layout> {
    Layout::from_size_align(size + 1, layout.align()).ok()
}

/// Charges `bytes` for a block, unless it is null, and notes to whom.
///
/// # Safety
/// The block has `size + 1` bytes.
unsafe fn noted(block: *mut u8, size: usize, account: Option<u8>, bytes: usize) -> *mut u8 {
    if !block.is_null() {
        // SAFETY: that is its last byte.
        unsafe { block.add(size).write(charge(account, bytes)) };
    }
    block
}

// SAFETY: each block is one of `HEAP` with the layout of `with_number`, whose last byte no caller knows of.
unsafe impl GlobalAlloc for Counting {
    #[inline(never)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let Some(whole) = with_number(layout.size(), layout) else { return ptr::null_mut() };
        unsafe { noted(HEAP.alloc(whole), layout.size(), None, layout.size()) }
    }

    /// Fresh pages are zero already, and take no memory until they are written.
    #[inline(never)]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let Some(whole) = with_number(layout.size(), layout) else { return ptr::null_mut() };
        unsafe { noted(HEAP.alloc_zeroed(whole), layout.size(), None, layout.size()) }
    }

    #[inline(never)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe {
            charge(Some(block.add(layout.size()).read()), layout.size().wrapping_neg());
            HEAP.dealloc(block, Layout::from_size_align_unchecked(layout.size() + 1, layout.align()));
        }
    }

    #[inline(never)]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let Some(whole) = with_number(size, layout) else { return ptr::null_mut() };
        unsafe {
            let account = block.add(layout.size()).read();
            let before = Layout::from_size_align_unchecked(layout.size() + 1, layout.align());
            let block = HEAP.realloc(block, before, whole.size());
            noted(block, size, Some(account), size.wrapping_sub(layout.size()))
        }
    }
}
