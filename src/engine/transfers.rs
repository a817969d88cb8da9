//! Files and folders from one peer to another: offered, accepted, verified piece by piece, and resumed.
//!
//! The sender drives a transfer. It opens a stream and offers the file, again after each cut or restart, until the receiver
//! gives a final verdict. The receiver replies with the offset up to which it has the file.
//!
//! `wire` has the protocol, `record` what outlasts a restart, and `listing` the entries of a folder to send. `part` is the
//! incomplete file or folder; `unpacker` fills the latter, under the names that `placer` finds. `worker` does all disk I/O and
//! hashing, on a thread that lasts for one job. `service` keeps the list, and decides which job is next.

#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod inboxes;
pub(crate) mod limits;
mod listing;
mod part;
mod placer;
mod record;
mod service;
mod unpacker;
mod wire;
mod worker;

pub(crate) use self::service::{Event, Transfers};
