//! The global allocator, which is a stack of wrappers around the system's allocator.
//!
//! From the outside in: `counting` attributes memory to subsystems for the metrics, `wiping` overwrites freed
//! blocks, and `reusing` caches freed buffers for musl. [`TRIM`] returns freed memory to the system where the
//! C library does not.

#[cfg(feature = "metrics")]
mod counting;
mod reusing;
mod wiping;

use std::alloc::System;

use self::{reusing::Reusing, wiping::Wiping};

/// Whether freed buffers are cached. glibc caches them by itself. The cache speeds up bulk traffic, such as
/// that of forwarded connections (tunnels). In a build without tunnels, a small binary matters more.
const REUSES: bool = cfg!(all(target_env = "musl", any(feature = "control", feature = "access")));

/// The allocator without the counting. With the feature `metrics`, `counting` wraps it.
#[cfg_attr(not(feature = "metrics"), global_allocator)]
static HEAP: Wiping<Reusing<System, REUSES>> = Wiping(Reusing::new(System));

/// Returns freed memory to the system. glibc keeps the pages of freed blocks, so without this a node would
/// stay as large as it was during its largest exchange of stored messages with a peer.
#[cfg(target_env = "gnu")]
pub(crate) const TRIM: Option<fn()> = Some(|| {
    HEAP.0.release();
    // SAFETY: `malloc_trim` has no precondition, and takes the allocator's locks.
    unsafe { libc::malloc_trim(0) };
});

/// Releases the cached buffers, if there are any. musl returns freed pages to the system by itself.
#[cfg(not(target_env = "gnu"))]
pub(crate) const TRIM: Option<fn()> = if REUSES { Some(|| HEAP.0.release()) } else { None };
