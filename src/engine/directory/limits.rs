//! Limits of contacts, and of the permissions that the user grants to a running node.

use crate::{
    engine::limits::{CONTACT_ADDRESSES, CONTACTS, GRANTS},
    net::limits::ADDRESS_BYTES,
};

/// Maximum size of the file of contacts and permissions.
pub(crate) const CONTACTS_FILE_BYTES: u64 = 256 * 1024;

// The largest possible file must fit. As text, an address takes less than three times its binary size. Each
// contact, former name of a contact, and permission takes a line of less than 300 bytes.
const _: () = assert!(
    CONTACTS * CONTACT_ADDRESSES * 3 * ADDRESS_BYTES + (2 * CONTACTS + GRANTS) * 300
        < CONTACTS_FILE_BYTES as usize
);
