//! The heap of the process: wipes what is freed, counts what each subsystem holds, and gives freed memory back to the system
//! where the C library does not.

#[cfg(feature = "metrics")]
mod counting;
mod reusing;
mod wiping;

use std::alloc::System;

use self::{reusing::Reusing, wiping::Wiping};

/// glibc keeps freed blocks by itself, and a build without tunnels has more need of a small binary.
const REUSES: bool = cfg!(all(target_env = "musl", feature = "control"));

#[cfg_attr(not(feature = "metrics"), global_allocator)]
static HEAP: Wiping<Reusing<System, REUSES>> = Wiping(Reusing::new(System));

/// glibc keeps the pages of freed blocks, so a node would stay as large as it was during its largest exchange of history.
#[cfg(target_env = "gnu")]
pub(crate) const TRIM: Option<fn()> = Some(|| {
    HEAP.0.release();
    // SAFETY: it has no precondition, and takes the locks of the allocator.
    unsafe { libc::malloc_trim(0) };
});

/// musl gives them back by itself, once it has the blocks.
#[cfg(not(target_env = "gnu"))]
pub(crate) const TRIM: Option<fn()> = if REUSES { Some(|| HEAP.0.release()) } else { None };
