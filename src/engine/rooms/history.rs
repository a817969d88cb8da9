//! What was said before: members remember the messages of their rooms, and those that were away get them.

pub(crate) mod archive;
#[cfg_attr(not(feature = "history"), path = "history/database/inert.rs")]
pub(crate) mod database;
pub(crate) mod disk;
mod entry;
pub(crate) mod exchange;
mod floors;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
pub(crate) mod inquiry;
pub(crate) mod ledger;
pub(crate) mod limits;
pub(crate) mod link;
pub(crate) mod log;
pub(crate) mod numbers;
mod pass;
pub(crate) mod query;
pub(crate) mod record;
mod rivals;
pub(crate) mod run_order;
pub(crate) mod runs;
pub(crate) mod schedule;
pub(crate) mod service;
pub(super) mod sweep;
pub(crate) mod sync;
pub(crate) mod version;
pub(crate) mod window;

pub use self::{
    entry::{Class, Entry, Key},
    log::History,
    pass::Pass,
    service::Exchanges,
};
