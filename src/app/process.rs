//! Process-wide setup, and the operations that only the binary may perform: calls to libc, and starting other
//! programs. The library forbids `unsafe`, so `main.rs` declares this module.

pub(crate) mod children;
pub(crate) mod crash;
pub(crate) mod heap;
pub(crate) mod hidden_arguments;
// The library has the same file as a module, but does not export it.
#[allow(dead_code)]
#[path = "../base/files/os_text.rs"]
pub(crate) mod os_text;
pub(crate) mod paging;
pub(crate) mod sockets;
pub(crate) mod time_zone;
