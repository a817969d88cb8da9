//! An allocator that caches recently freed buffers for the next allocations.
//!
//! musl unmaps a group of blocks as soon as all of them are free. Packets come and go in batches, so each
//! page of a transfer would be mapped, faulted in and unmapped again. On a router that takes longer than
//! encrypting the page.

use std::{
    alloc::{GlobalAlloc, Layout},
    ops::RangeInclusive,
    sync::{Mutex, MutexGuard},
};

/// The sizes in bytes of the blocks that are cached: from a packet up to 128 KiB, which a 64 KiB buffer of
/// the Noise encryption reaches when it doubles its capacity.
const SIZES: RangeInclusive<usize> = 1024..=128 * 1024;

/// Maximum number of cached blocks. Together with [`CACHED_BYTES`], it covers the packets that a socket
/// handles in two polls, and what a stream frees at once.
const CACHED_BLOCKS: usize = 96;
/// Maximum total size of the cached blocks. A 64-bit machine is no small router, and also caches the buffers
/// of the envelopes that a pipe has in flight.
const CACHED_BYTES: usize = if usize::BITS == 64 { 2048 * 1024 } else { 256 * 1024 };

/// An allocator that delays returning freed blocks to the allocator `A`. Unless `IS_ON`, it only forwards the
/// calls.
pub(super) struct Reusing<A, const IS_ON: bool> {
    heap: A,
    cache: Mutex<Cache>,
}

/// The cache of freed blocks.
struct Cache {
    /// The oldest first.
    blocks: heapless::Vec<(*mut u8, Layout), CACHED_BLOCKS>,
    bytes: usize,
}

// SAFETY: nothing else points to the blocks.
unsafe impl Send for Cache {}

impl<A: GlobalAlloc, const IS_ON: bool> Reusing<A, IS_ON> {
    pub(super) const fn new(heap: A) -> Self {
        Reusing { heap, cache: Mutex::new(Cache { blocks: heapless::Vec::new(), bytes: 0 }) }
    }

    /// Frees all cached blocks.
    pub(super) fn release(&self) {
        if IS_ON && let Ok(mut cache) = self.cache.try_lock() {
            self.shrink(&mut cache, 0);
        }
    }

    /// Locks the cache, if blocks of this layout are cached. It never waits, because after a fork the thread
    /// that holds the lock does not exist in the child.
    fn cache_for(&self, layout: Layout) -> Option<MutexGuard<'_, Cache>> {
        if IS_ON && SIZES.contains(&layout.size()) { self.cache.try_lock().ok() } else { None }
    }

    /// Frees the oldest blocks, until the cache has space for another block and holds at most `bytes`.
    fn shrink(&self, cache: &mut Cache, bytes: usize) {
        while cache.bytes > bytes || cache.blocks.is_full() {
            let (block, layout) = cache.remove(0);
            // SAFETY: the block comes from `heap`, with that layout.
            unsafe { self.heap.dealloc(block, layout) };
        }
    }

    /// Takes the newest cached block whose size is within an eighth of the wanted size, and resizes it. musl
    /// mostly does that in place.
    fn reuse(&self, wanted: Layout) -> Option<*mut u8> {
        let mut cache = self.cache_for(wanted)?;
        let size = wanted.size();
        let fits =
            |layout: &Layout| layout.size().abs_diff(size) <= size / 8 && layout.align() == wanted.align();
        let at = cache.blocks.iter().rposition(|(_, layout)| fits(layout))?;
        let (mut block, layout) = cache.blocks[at];
        if layout != wanted {
            // SAFETY: the block comes from `heap`, with that layout, and stays valid if this fails.
            block = unsafe { self.heap.realloc(block, layout, size) };
        }
        if block.is_null() {
            return None;
        }
        cache.remove(at);
        Some(block)
    }
}

impl Cache {
    fn remove(&mut self, at: usize) -> (*mut u8, Layout) {
        let (block, layout) = self.blocks.remove(at);
        self.bytes -= layout.size();
        (block, layout)
    }
}

// SAFETY: each block comes from `A` with the same layout, and belongs either to one caller or to `cache`.
unsafe impl<A: GlobalAlloc, const IS_ON: bool> GlobalAlloc for Reusing<A, IS_ON> {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        self.reuse(layout).unwrap_or_else(|| unsafe { self.heap.alloc(layout) })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let Some(block) = self.reuse(layout) else {
            return unsafe { self.heap.alloc_zeroed(layout) };
        };
        unsafe { block.write_bytes(0, layout.size()) };
        block
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let Some(mut cache) = self.cache_for(layout) else {
            return unsafe { self.heap.dealloc(block, layout) };
        };
        self.shrink(&mut cache, CACHED_BYTES - layout.size());
        cache.bytes += layout.size();
        // This cannot fail, since `shrink` has made space.
        let _ = cache.blocks.push((block, layout));
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        unsafe { self.heap.realloc(block, layout, size) }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        alloc::System,
        cell::{Cell, RefCell},
        collections::HashMap,
        slice,
    };

    use super::*;

    /// Knows its blocks, and counts its allocations.
    #[derive(Default)]
    struct Checking(RefCell<HashMap<*mut u8, Layout>>, Cell<usize>);

    // SAFETY: each block is one of `System`.
    unsafe impl GlobalAlloc for Checking {
        unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
            let block = unsafe { System.alloc(layout) };
            self.0.borrow_mut().insert(block, layout);
            self.1.set(self.1.get() + 1);
            block
        }

        unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
            assert_eq!(self.0.borrow_mut().remove(&block), Some(layout));
            unsafe { System.dealloc(block, layout) };
        }
    }

    #[test]
    fn only_the_first_batch_of_packets_is_allocated() {
        let (reusing, packet) = (Reusing::<_, true>::new(Checking::default()), Layout::new::<[u8; 1452]>());
        for _ in 0..10 {
            // SAFETY: each block is freed once, with its layout.
            for block in [packet; 64].map(|packet| unsafe { reusing.alloc(packet) }) {
                unsafe { reusing.dealloc(block, packet) };
            }
        }
        assert_eq!(reusing.heap.1.get(), 64);
    }

    #[test]
    fn blocks_are_as_asked_for_and_few_are_kept_until_the_release() {
        let (reusing, mut random) =
            (Reusing::<_, true>::new(Checking::default()), fastrand::Rng::with_seed(1));
        for largest in [2000, 2000, 20_000, 2 * SIZES.end(), 2000] {
            let mut held = Vec::new();
            for _ in 0..2 * CACHED_BLOCKS {
                let size = random.usize(900..largest);
                let layout = Layout::from_size_align(size, 1 << random.u8(..7)).expect("a layout");
                // SAFETY: the block is initialised, and has that size.
                let block = unsafe { slice::from_raw_parts_mut(reusing.alloc_zeroed(layout), size) };
                assert!(*block == vec![0; size]);
                block.fill(7);
                assert_eq!(reusing.heap.0.borrow()[&block.as_mut_ptr()], layout);
                held.push((block.as_mut_ptr(), layout));
            }
            for (block, layout) in held {
                // SAFETY: each block is freed once, with its layout.
                unsafe { reusing.dealloc(block, layout) };
            }
            assert!((1..=CACHED_BYTES).contains(&reusing.heap.0.borrow().values().map(Layout::size).sum()));
        }
        reusing.release();
        assert!(reusing.heap.0.borrow().is_empty());
    }
}
