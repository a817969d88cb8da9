//! File handling for transfers, which send files to a single peer. It packs folders into archives, and
//! chooses safe names for received files. Basic reads and writes are re-exported from `warren_base::files`.

pub(crate) mod archive;
pub(crate) mod backup_mark;
pub(crate) mod exceptions;
pub(crate) mod packer;
pub(crate) mod photo;
pub(crate) mod secrets;
pub(crate) mod traits;
pub(crate) mod walk;

pub(crate) use warren_base::files::*;
#[cfg(test)]
pub(crate) use warren_base::testing::TestDir;
