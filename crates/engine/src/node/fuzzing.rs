//! Fuzz targets and seed inputs, used by `tests/fuzz`, for the files that store the user's choices, and for the
//! lists of permissions that peers send.

use prost::Message;
use warren_model::{limits, removed::RemovedDevices};
use warren_net::internal::fuzzing::{round_trip, texts, with_file};

use super::{
    device_list::{PermissionList, read_list},
    paired_rooms::RoomList,
    remembered::Remembered,
};
use crate::{
    api::devices::Granted,
    settings::{Kept, contacts::ContactList},
};

/// Parses the input as the files `contacts` and `removed`, and checks the round trips. Returns whether either
/// accepted it.
pub fn contacts(input: &[u8]) -> bool {
    let has_removed = round_trip(input, &|bytes| Some(RemovedDevices::parse(bytes).0.text().into()))
        && !RemovedDevices::parse(input).1;
    let has_contacts = round_trip(input, &|bytes| Some(ContactList::parse(bytes).0.text().into()))
        && !ContactList::parse(input).1;
    has_removed || has_contacts
}

/// Returns the seed inputs for [`contacts`].
pub fn contact_files() -> Vec<Vec<u8>> {
    let contact = format!("contact pi PEER {} /ip4/192.0.2.1/tcp/1", "A".repeat(43));
    texts(&[
        &format!(
            "warren contacts 1\n{contact}\nformer nas PEER\nallow 53/udp PEER\nallow files room family\n\
         until 0 0 allow 22 PEER\n"
        ),
        "warren removed 1\ndevice PEER 1800000000000\ninvitation 7\n",
    ])
}

/// Parses the input as the files `remembered` and `paired-rooms`. Returns whether either accepted it.
pub fn rooms(input: &[u8]) -> bool {
    let paired = with_file("paired-rooms", input, |dir| {
        RoomList::paired(Some(&Kept::in_dir(dir)), &Default::default()).rooms().to_vec()
    });
    assert!(paired.len() <= limits::ROOMS);
    let is_remembered = round_trip(input, &|bytes| {
        let (mut remembered, is_whole) = Remembered::parse(Some(bytes));
        remembered.save();
        is_whole.then(|| remembered.text().into())
    });
    is_remembered || !paired.is_empty()
}

/// Returns the seed inputs for [`rooms`].
pub fn room_files() -> Vec<Vec<u8>> {
    texts(&[
        "warren remembered 1\nmainline on\nnick Ada L.\nroom den\ninviter den PEER\n",
        "warren paired rooms 1\nfamily\n",
    ])
}

/// Reads the input as a peer's list of permissions. Returns whether it has any.
pub fn permissions(mut input: &[u8]) -> bool {
    smol::block_on(read_list(&mut input)).is_some_and(|list| !list.is_empty())
}

/// Returns the seed inputs for [`permissions`].
pub fn permission_lists() -> Vec<Vec<u8>> {
    let granted = |word: &str| Granted { permission: word.into(), seconds_left: Some(60) };
    let permissions = ["22", "192.168.1.0/24", "files"].map(granted).into();
    vec![PermissionList { permissions }.encode_length_delimited_to_vec()]
}
