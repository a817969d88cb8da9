//! What was said before: members remember the messages of their rooms, and those that were away get them.

pub mod disk;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
pub mod log;
mod pass;
pub mod service;
pub mod sync;

pub use self::{
    disk::Disk,
    log::{Class, Entry, History, Keep, Key},
    pass::Pass,
    service::Exchanges,
};
