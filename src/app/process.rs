//! What belongs to the process and needs calls to libc. The library forbids `unsafe`, so `main.rs` declares this module.

pub(crate) mod children;
pub(crate) mod crash;
pub(crate) mod heap;
pub(crate) mod hidden_arguments;
// The library has the same file, and does not export it.
#[allow(dead_code)]
#[path = "../base/files/os_text.rs"]
pub(crate) mod os_text;
pub(crate) mod paging;
pub(crate) mod sockets;
pub(crate) mod time_zone;
