//! Direct messages, which go to one peer.
//!
//! A direct message is a signed envelope that names its recipient ([`wire`]). The sender keeps it and offers
//! it until the recipient acknowledges it. The recipient acknowledges a message once it is stored, and
//! remembers its ID, so that it is shown only once, however often and by whichever route it arrives. While
//! the recipient is offline, the sender also deposits an encrypted copy in the recipient's mailbox, which
//! offers the direct message in the same way.
//!
//! `store` holds the direct messages within their limits, and `route` decides when to retry; neither does
//! I/O. `journal` is the state file, which also stores the nicknames and mailboxes of seen peers. [`Mail`]
//! connects these to the node.

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod journal;
pub mod limits;
mod route;
mod service;
mod store;
pub mod wire;

pub(crate) use self::{
    journal::is_damaged,
    service::{Input, Mail, MailSettings},
};
