//! Process-wide setup, and the operations that only the binary may perform: calls to libc, and starting other
//! programs. The library forbids `unsafe`, so `main.rs` declares this module.

pub(crate) mod children;
pub(crate) mod crash;
pub(crate) mod guard;
pub(crate) mod heap;
pub(crate) mod hidden_arguments;
pub(crate) mod paging;
pub(crate) mod sockets;
pub(crate) mod time_zone;

pub(crate) use warren_base::files::os_text;
