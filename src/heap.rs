//! Gives freed memory back to the system, where the C library does not.

/// glibc keeps the pages of freed blocks, so a node would stay as large as it was during its largest exchange of history.
#[cfg(target_env = "gnu")]
pub(crate) const TRIM: Option<fn()> = Some(|| {
    // SAFETY: it has no precondition, and takes the locks of the allocator.
    unsafe { libc::malloc_trim(0) };
});

/// musl gives them back by itself.
#[cfg(not(target_env = "gnu"))]
pub(crate) const TRIM: Option<fn()> = None;
