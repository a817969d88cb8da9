//! Keeps programs compiling that use the Rust interface of release 0.2, which 0.3 hid from the documentation.
//!
//! Every name and signature that is exported from here is frozen. This module may use every other folder, but only
//! `lib.rs` imports it, so the linker drops it from the binary.
//!
//! - `paths`: the released tree of modules, as re-exports. When an item moves, change its line there.
//! - `crate_limits`: the released constants that are defined in the other crates of the workspace.
//! - `v0_2`: released types and functions that the rest of the crate has replaced or no longer needs.

mod crate_limits;
pub(crate) mod paths;
// The unit tests are built without it, which proves that no other module depends on it.
#[cfg(not(test))]
mod v0_2;
