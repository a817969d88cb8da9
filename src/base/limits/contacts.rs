//! Limits of contacts, and of the rights that the user grants to a running node.

use std::time::Duration;

use super::{ADDRESS_BYTES, GRANTS, SAVED_ADDRESSES};

/// Contacts of a node, and as many names that contacts once had. Unit: names.
pub(crate) const CONTACTS: usize = 64;

/// The last known addresses of one contact. Unit: addresses. The address book has to have room for new ones beside them.
pub(crate) const CONTACT_ADDRESSES: usize = SAVED_ADDRESSES;

/// Bytes of the file with contacts and rights that are read.
pub(crate) const CONTACTS_FILE_BYTES: u64 = 256 * 1024;

/// The least time between two writes of that file for new addresses alone. Unit: time. A contact must not wear out flash.
pub(crate) const CONTACT_ADDRESSES_SAVE: Duration = Duration::from_secs(10 * 60);

/// How long a removed contact stays connected, without its rights, so that it learns the end of its channels. Unit: time.
pub(crate) const CONTACT_GOODBYE: Duration = Duration::from_millis(300);

/// How long a channel may take to open while its peer is sought in the mainline DHT. Unit: time. A node that waits there
/// is found within a minute.
pub(crate) const TUNNEL_SEEK: Duration = Duration::from_secs(60);

/// How long a client waits for the node to open a channel, or to say why it cannot. Unit: time.
pub(crate) const TUNNEL_ANSWER: Duration = Duration::from_secs(TUNNEL_SEEK.as_secs() + 10);

// As text, an address has less than three times its bytes, and each other line less than 300.
const _: () = assert!(
    CONTACTS * CONTACT_ADDRESSES * 3 * ADDRESS_BYTES + (2 * CONTACTS + GRANTS) * 300
        < CONTACTS_FILE_BYTES as usize
);
