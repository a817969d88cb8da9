//! The heap of the process: wipes what is freed, counts what each subsystem holds, and gives freed memory back to the system
//! where the C library does not.

#[cfg(feature = "metrics")]
mod counting;
mod wiping;

use std::alloc::System;

use self::wiping::Wiping;

#[cfg_attr(not(feature = "metrics"), global_allocator)]
static HEAP: Wiping<System> = Wiping(System);

/// glibc keeps the pages of freed blocks, so a node would stay as large as it was during its largest exchange of history.
#[cfg(target_env = "gnu")]
pub(crate) const TRIM: Option<fn()> = Some(|| {
    // SAFETY: it has no precondition, and takes the locks of the allocator.
    unsafe { libc::malloc_trim(0) };
});

/// musl gives them back by itself.
#[cfg(not(target_env = "gnu"))]
pub(crate) const TRIM: Option<fn()> = None;
