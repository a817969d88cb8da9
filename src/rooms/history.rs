//! What was said before: members remember the messages of their rooms, and those that were away get them.

pub mod disk;
pub(crate) mod exchange;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
pub mod log;
mod pass;
pub(crate) mod schedule;
pub mod service;
pub mod sync;
pub(crate) mod window;

pub use self::{
    disk::Disk,
    log::{Class, Entry, History, Key},
    pass::Pass,
    service::Exchanges,
};
#[doc(hidden)]
pub use crate::model::Keep;
