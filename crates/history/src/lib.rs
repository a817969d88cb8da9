//! The history of rooms: members store the messages of their rooms, and fetch the ones that they have missed
//! from their neighbours.
//!
//! The history never claims a message that it does not hold: a loss shows in its records, so that it is fetched again or
//! reported. It knows no keys, readers or commands. To it, a message of a private room is only bytes.
//!
//! - In memory, `log` holds the messages, and `ledger` records which messages of each author have arrived.
//! - On disk, `database` is the SQLite file, and `archive` runs it on a thread of its own. `sieve` lets that
//!   thread leave out unwanted messages. `disk` reads the files that preceded the database.
//! - On the network, `service` and `schedule` start an exchange, in which two neighbours compare their
//!   histories. `exchange` runs the protocols of `numbers` and `sync` on its stream, and `receipt` says
//!   what the peer has afterwards.
//!
//! **This crate has no API of its own.** Any release may change it.
#![forbid(unsafe_code)]
// Only the full build checks for unused code, because a smaller build leaves some shared code unused.
#![cfg_attr(not(feature = "default"), allow(dead_code, unused_imports))]

mod archive;
#[cfg_attr(not(feature = "history"), path = "database/inert.rs")]
mod database;
pub mod disk;
mod entry;
mod exchange;
mod floors;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod inquiry;
mod ledger;
pub mod limits;
mod link;
pub mod locked;
mod log;
pub mod numbers;
mod query;
mod receipt;
mod record;
mod rivals;
mod run_order;
mod runs;
pub mod schedule;
mod service;
mod sieve;
mod sweep;
mod sync;
mod value_schedule;
mod walk;
mod window;

pub use self::{
    archive::{Archive, ArchiveEvent, opener::Opener, queue_space::QueueSpace},
    database::{Database, check_keep, is_sound},
    entry::{Early, Entry, RunId},
    exchange::{Ended, Offer},
    inquiry::{Inquiries, Question, Step},
    ledger::{
        Checkpoint, Counts, Ledger,
        link_progress::{LeafLinkStates, LinkProgress, Moment, scope_hash},
        prefixes::UsedPrefixes,
        readings::{Expiry, Readings},
        sources::Hour,
        undelivered::{StoredMessage, Undelivered},
        unreadable::{Summary, Unreadable, UnreadableMessage},
    },
    link::{DataRequest, DataResponse, Link, Need, News},
    log::{
        History,
        capacity::{NewValue, Storage, cost_of_private_value, cost_of_value},
        comparing::Remembered,
    },
    query::{AFTER_ALL, Found, Query, Want},
    receipt::Receipt,
    record::{ExpiryContext, Extent, Import, Opened, StoredRoom, Write},
    runs::{End, PartSinceJoin, Run},
    service::{ExchangeResult, Exchanges},
    sieve::{Codec, MessageInfo, Shortcuts, Sieve, Wanted},
    sweep::Sweep,
    sync::Hello,
    value_schedule::{Comparison, SWEEP_PATIENCE},
    walk::Walk,
    window::{Progress, Terms, Window},
};
