//! Limits of contacts, and of the permissions that the user grants to a running node.

use std::time::Duration;

use crate::{
    engine::limits::{CONTACT_ADDRESSES, CONTACTS, GRANTS},
    net::limits::ADDRESS_BYTES,
};

/// Maximum size of the file of contacts and permissions.
pub(crate) const CONTACTS_FILE_BYTES: u64 = 256 * 1024;

/// Minimum interval between two writes of the file that only store new addresses. A contact must not be able to wear
/// out the flash.
pub(crate) const CONTACT_ADDRESSES_SAVE: Duration = Duration::from_secs(10 * 60);

/// How long a removed contact stays connected, without its permissions, so that it learns that its channels are
/// closed.
pub(crate) const CONTACT_GOODBYE: Duration = Duration::from_millis(300);

// As text, an address takes less than three times its binary size, and every other line less than 300 bytes.
const _: () = assert!(
    CONTACTS * CONTACT_ADDRESSES * 3 * ADDRESS_BYTES + (2 * CONTACTS + GRANTS) * 300
        < CONTACTS_FILE_BYTES as usize
);
