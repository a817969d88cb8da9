//! The history of rooms: members store the messages of their rooms, and fetch the ones that they have missed
//! from their neighbours. `RoomLog` and `Recovery` in `rooms/service` use this module.
//!
//! - In memory, `log` holds the messages, and `ledger` records which messages of each author have arrived.
//! - On disk, `database` is the SQLite file, and `archive` runs it on a thread of its own. `sieve` lets that
//!   thread leave out unwanted messages, and `mask` hides a private room's subjects from the file. `disk` reads
//!   the files that preceded the database.
//! - On the network, `service` and `schedule` start an exchange, in which two neighbours compare their
//!   histories. `exchange` runs the protocols of `numbers` and `sync` on its stream, and `receipt` says
//!   what the peer has afterwards.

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
pub(crate) mod query;
pub(crate) mod receipt;
pub(crate) mod record;
mod rivals;
pub(crate) mod run_order;
pub(crate) mod runs;
pub(crate) mod schedule;
pub(crate) mod service;
pub(crate) mod sieve;
pub(super) mod sweep;
pub(crate) mod sync;
pub(crate) mod value_schedule;
pub(crate) mod window;

pub(crate) use self::{
    entry::{Early, Entry},
    log::History,
    service::Exchanges,
};
