//! The Rust paths that 0.2 published and 0.3 hid. Programs that use them keep compiling.
//!
//! It may use every other folder. Only `lib.rs` imports it, so the linker drops it from the binary.
//!
//! - `paths`: the released tree of modules, as re-exports. When an item moves, change its line there.
//! - `v0_2`: the types and functions that the program has outgrown or no longer needs.

mod crate_limits;
pub(crate) mod paths;
// The unit tests are built without it, which proves that no other module depends on it.
#[cfg(not(test))]
mod v0_2;
