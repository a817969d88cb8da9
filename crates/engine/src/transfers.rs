//! Transfers files and folders from one peer to another. A transfer is offered, accepted, verified piece by
//! piece, and resumed after an interruption.
//!
//! The sender drives a transfer. It opens a stream and offers the file. It repeats the offer after each
//! interruption or restart, until the receiver gives a final verdict. The receiver replies to an offer with
//! the offset up to which it already has the file.
//!
//! - `wire`: the protocol.
//! - `service`: the list of transfers, and which job runs next.
//! - `worker`: the jobs, which do all disk I/O and hashing, each on a thread of its own.
//! - `record`: the state of a transfer that survives a restart.
//! - `rate`: how fast a transfer runs.
//! - `listing`: the entries of a folder to send.
//! - `part`: an incompletely received file or folder.
//! - `unpacker`: fills an incomplete folder, under the names that `placer` chooses.
//! - `inboxes`: checks the directories for received files.

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod inboxes;
pub mod limits;
mod listing;
mod part;
mod placer;
mod rate;
mod record;
mod service;
mod unpacker;
mod wire;
mod worker;

pub(crate) use self::service::{Event, Transfers};
