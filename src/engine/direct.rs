//! Direct messages, which go to one peer. The code calls them letters, to tell them from the messages of rooms.
//!
//! A letter is a signed envelope that names its recipient ([`wire`]). The sender keeps it and offers it until the recipient
//! acknowledges it. The recipient acknowledges what it has stored, and remembers the ID: so a letter is shown once, however
//! often and by whichever way it arrives. While the recipient is away, the sender also deposits a sealed copy in the recipient's
//! mailbox, which offers it in the same way.
//!
//! `store` has the letters within their bounds, and `route` decides when to try again; both are pure. `journal` is the file,
//! which also keeps the peers that the directory has seen, and `Mail` acts for a node.

#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod journal;
pub(crate) mod limits;
mod route;
mod service;
mod store;
pub(crate) mod wire;

pub(crate) use self::{
    journal::is_damaged,
    service::{Input, Mail, MailSettings},
};
