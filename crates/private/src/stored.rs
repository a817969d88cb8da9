//! Encodes and decodes the file with the private rooms of a node: the line `warren private rooms 1`, followed
//! by a protobuf message. `service/key_file.rs` reads and writes it.
//!
//! Each room's record has its notice and its forks.

use prost::Message as _;
use warren_base::logs;
use warren_model::{
    Role, Room,
    invitation::secret::{Secret, Seed, Ticket},
    recovery_code::RecoveryCode,
};

use crate::{
    Access, Identity,
    expiries::Expiries,
    known::{ClosedRoom, KnownRoom, RoomStatus, StoredRoom},
    known_rooms::KnownRooms,
    limits,
    lineage::Lineage,
    notice::Revision,
    sightings::Sightings,
};

/// The first line of the file.
const MAGIC: &[u8] = b"warren private rooms 1\n";

/// Maximum size of the file, in bytes. A room's record has up to `2 + FORKS` notices: the current one, one
/// that has shut this node out, and the forks. It also has the lineage, the sightings, the secrets of earlier
/// epochs, and some small fields.
pub(crate) const FILE_BYTES: u64 = (limits::PRIVATE_ROOMS
    * ((2 + limits::FORKS) * (limits::NOTICE_BYTES + 64)
        + limits::LINEAGE_BYTES
        + 100 * limits::SIGHTINGS
        + 2 * 32 * limits::KEPT_EPOCHS
        + 512)) as u64;

#[derive(Clone, PartialEq, prost::Message)]
struct StoredRooms {
    #[prost(message, repeated, tag = "1")]
    rooms: Vec<StoredRoom>,
}

/// The content of the file.
pub(crate) struct DecodedFile {
    /// The rooms. Of a damaged file, these are the rooms before the damage.
    pub rooms: KnownRooms,
    pub is_intact: bool,
    /// The name of the room whose record is damaged, if that name is still readable.
    pub(crate) truncated_room: Option<Room>,
}

impl DecodedFile {
    /// Returns the content that stands for a file which is missing or cannot be read.
    pub(crate) fn empty() -> Self {
        DecodedFile { rooms: KnownRooms::default(), is_intact: true, truncated_room: None }
    }
}

/// Decodes the file, and opens its rooms with the identity `own`.
pub(crate) fn decode(bytes: &[u8], own: &Identity) -> DecodedFile {
    let mut stored = StoredRooms::default();
    let mut rooms = KnownRooms::default();
    let mut is_intact = bytes.strip_prefix(MAGIC).is_some_and(|mut bytes| stored.merge(&mut bytes).is_ok());
    // The damaged record follows the decoded ones, after one byte with its tag.
    let truncated_room = if is_intact {
        None
    } else {
        bytes.get(MAGIC.len() + stored.encoded_len() + 1..).and_then(truncated_record_name)
    };
    for room in stored.rooms {
        let Ok(name) = room.name.parse::<Room>() else {
            is_intact = false;
            continue;
        };
        let is_given_up = room.is_given_up;
        let sightings = Sightings::decode(&room.sightings);
        let is_left = room.is_left;
        let has_had_board = room.has_had_board;
        let code_seed = <[u8; 16]>::try_from(&room.waiting_code_seed[..]).ok();
        let status = restore_status(&room, own).unwrap_or_else(|| {
            logs::info!("the file of private rooms has no key of this node for the room '{name}'");
            RoomStatus::Closed(ClosedRoom::lost(room))
        });
        let mut known =
            KnownRoom { is_given_up, is_left, has_had_board, sightings, ..KnownRoom::new(status) };
        known.waiting_code = code_seed.map(|seed| RecoveryCode { room: *known.id(), seed: seed.into() });
        rooms.insert(name, known);
    }
    DecodedFile { rooms, is_intact, truncated_room }
}

/// Whether the structure of a file is broken. The check needs no key.
pub fn is_damaged(bytes: &[u8]) -> bool {
    bytes.strip_prefix(MAGIC).is_none_or(|mut bytes| StoredRooms::default().merge(&mut bytes).is_err())
}

/// Returns the rooms in a file that the user has left. That needs no key.
pub fn left_rooms(bytes: &[u8]) -> Vec<Room> {
    let mut stored = StoredRooms::default();
    // The rooms before any damage are still read.
    let _ = stored.merge(bytes.strip_prefix(MAGIC).unwrap_or_default());
    stored.rooms.iter().filter(|room| room.is_left).filter_map(|room| room.name.parse().ok()).collect()
}

/// Returns the room name in a truncated record. `bytes` begins with the record's length, which is a varint.
fn truncated_record_name(bytes: &[u8]) -> Option<Room> {
    // Skip the varint, whose last byte is the first one without the high bit.
    let mut bytes = &bytes[bytes.iter().position(|byte| *byte < 0x80)? + 1..];
    let mut room = StoredRoom::default();
    // The name is the first field, and stays when a later one fails.
    let _ = room.merge(&mut bytes);
    room.name.parse().ok()
}

/// Restores a room as open or closed. Returns `None` if this identity cannot use the record.
fn restore_status(room: &StoredRoom, own: &Identity) -> Option<RoomStatus> {
    // Only a closed room stores a secret: the one that may open it.
    if room.secret.is_empty() {
        return restore_access(room, own).map(RoomStatus::Open);
    }
    let revision = Revision { epoch: room.epoch, time: room.time, sender: room.sender.clone() };
    let mut secret: Secret = room.secret.parse().ok()?;
    secret.needs_owner = room.needs_owner;
    Some(RoomStatus::Closed(ClosedRoom {
        former: restore_access(room, own),
        notice: (!room.refusing_notice.is_empty()).then(|| room.refusing_notice[..].into()),
        ..ClosedRoom::new(secret, revision)
    }))
}

/// Opens the stored notice of a room, and restores its keys and forks.
fn restore_access(room: &StoredRoom, own: &Identity) -> Option<Box<Access>> {
    let mut access = Access::open(&room.notice, own, restore_ticket(room.role, &room.seed)).ok()?;
    access.spare_ticket = restore_ticket(room.pending_role, &room.pending_seed);
    access.expiries = Expiries::decode(&room.expired);
    access.restore_keeper_list(&room.keeper_list);
    access.restore_secrets(&room.old_secrets);
    access.restore_borrowed(&room.borrowed_secrets);
    access.restore(Lineage::read(&room.lineage), &room.forks, own);
    Some(Box::new(access))
}

fn restore_ticket(role: u32, seed: &[u8]) -> Option<Ticket> {
    let role = Role::ALL.into_iter().find(|known| *known as u32 == role)?;
    Some(Ticket { role, seed: Seed::try_from(seed).ok()? })
}

/// Encodes the file.
pub(crate) fn encode(rooms: &KnownRooms) -> Vec<u8> {
    let encode_room = |(name, known): (&Room, &KnownRoom)| {
        let name = name.as_str().to_owned();
        let sightings = known.sightings.encode();
        let mut room = StoredRoom { name, sightings, ..StoredRoom::default() };
        if let Some(access) = known.last_access() {
            room.notice = access.notice().to_vec();
            room.old_secrets = access.old_secrets();
            room.borrowed_secrets = access.borrowed_secrets();
            room.lineage = access.lineage.encode_under(access.owner());
            room.forks = access.encode_forks();
            room.keeper_list = access.encode_keeper_list();
            room.expired = access.expiries.encode();
            if let Some(ticket) = access.ticket() {
                room.role = ticket.role as u32;
                room.seed = ticket.seed.to_vec();
            }
            if let Some(ticket) = access.pending_ticket() {
                room.pending_role = ticket.role as u32;
                room.pending_seed = ticket.seed.to_vec();
            }
        }
        match &known.status {
            RoomStatus::Closed(ClosedRoom { unreadable_record: Some(unread), .. }) => {
                room = StoredRoom::clone(unread)
            }
            RoomStatus::Closed(closed) => {
                room.epoch = closed.refused_revision.epoch;
                room.time = closed.refused_revision.time;
                room.sender = closed.refused_revision.sender.clone();
                room.refusing_notice = closed.notice.as_deref().unwrap_or_default().into();
                room.secret = closed.secret.to_string();
                room.needs_owner = closed.secret.needs_owner;
            }
            RoomStatus::Open(_) => room.is_given_up = known.is_given_up,
        }
        room.is_left = known.is_left;
        room.has_had_board = known.has_had_board;
        room.waiting_code_seed =
            known.waiting_code.as_ref().map(|code| code.seed.to_vec()).unwrap_or_default();
        room
    };
    let mut bytes = MAGIC.to_vec();
    bytes.extend(StoredRooms { rooms: rooms.iter().map(encode_room).collect() }.encode_to_vec());
    bytes
}
