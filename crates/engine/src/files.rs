//! File handling for transfers, which send files to a single peer. It packs folders into archives, and
//! cleans pictures. Basic reads and writes are re-exported from `warren_base::files`.

pub mod archive;
pub mod backup_mark;
pub mod exceptions;
pub mod packer;
pub(crate) mod photo;
pub mod secrets;
pub mod traits;
pub(crate) mod walk;

pub use warren_base::files::*;
#[cfg(test)]
pub(crate) use warren_base::testing::TestDir;
