//! Files and folders from one peer to another: offered, accepted, verified piece by piece, and resumed.
//!
//! The sender drives a transfer. It opens a stream and offers the file, again after each cut or restart, until the receiver
//! gives a final verdict. The receiver replies with the offset up to which it has the file.
//!
//! `wire` has the protocol, `record` what outlasts a restart, and `listing` the entries of a folder to send. `part` is the
//! incomplete file or folder; `unpacker` fills the latter, under the names that `placer` finds. `worker` does all disk I/O and
//! hashing, on a thread that lasts for one job. `service` keeps the list, and decides which job is next.

#[cfg(all(feature = "transfers", any(test, feature = "fuzzing")))]
pub(crate) mod fuzzing;
#[cfg(feature = "transfers")]
mod listing;
#[cfg(feature = "transfers")]
mod part;
#[cfg(feature = "transfers")]
mod placer;
#[cfg(feature = "transfers")]
mod record;
#[cfg_attr(not(feature = "transfers"), path = "transfers/inert.rs")]
mod service;
#[cfg(feature = "transfers")]
mod unpacker;
#[cfg(feature = "transfers")]
mod wire;
#[cfg(feature = "transfers")]
mod worker;

pub(crate) use self::service::{Event, Transfers};
