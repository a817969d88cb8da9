//! Limits of contacts, and of the rights that the user grants to a running node.

use std::time::Duration;

use crate::{
    engine::limits::{CONTACT_ADDRESSES, CONTACTS, GRANTS},
    net::limits::ADDRESS_BYTES,
};

/// Bytes of the file with contacts and rights that are read.
pub(crate) const CONTACTS_FILE_BYTES: u64 = 256 * 1024;

/// The least time between two writes of that file for new addresses alone. Unit: time. A contact must not wear out flash.
pub(crate) const CONTACT_ADDRESSES_SAVE: Duration = Duration::from_secs(10 * 60);

/// How long a removed contact stays connected, without its rights, so that it learns the end of its channels. Unit: time.
pub(crate) const CONTACT_GOODBYE: Duration = Duration::from_millis(300);

// As text, an address has less than three times its bytes, and each other line less than 300.
const _: () = assert!(
    CONTACTS * CONTACT_ADDRESSES * 3 * ADDRESS_BYTES + (2 * CONTACTS + GRANTS) * 300
        < CONTACTS_FILE_BYTES as usize
);
