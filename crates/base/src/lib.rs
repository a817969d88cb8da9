//! Code that `warren`, `warren-net` and `warren-gossip` share: timers, rate limits, small maps, state files
//! and logging.
//!
//! **This crate has no API.** Any release may change it, so its users depend on an exact version.
#![doc(hidden)]
#![forbid(unsafe_code)]

pub mod accounts;
pub mod backoff;
pub mod base64;
pub mod bell;
pub mod calendar;
pub mod delay;
pub mod descriptors;
pub mod errands;
pub mod faults;
pub mod files;
pub mod flat;
pub mod fuzzing;
pub mod hash;
pub mod keys;
pub mod limits;
pub mod logs;
pub mod memory;
pub mod mutex;
pub mod on_thread;
pub mod optional;
pub mod prefix;
pub mod protobuf;
pub mod random;
pub mod rate_limit;
pub mod reply;
pub mod spelling;
pub mod store;
pub mod task;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod text_input;
pub mod timeout;
