//! What `tests/fuzz` puts into the file `private-rooms`, and sends as a frame or a notice without a valid signature.

use warren_net::internal::fuzzing::parsed;

use super::{TIME, first_state, identity, lineage, notice};
use crate::{
    Access,
    frame::Frame,
    known::{KnownRoom, RoomStatus},
    known_rooms::KnownRooms,
    notice::Notice,
    stored,
};

/// Each room that is read keeps its name and its key when the file is written again.
pub fn read(input: &[u8]) -> bool {
    let Some(own) = identity(3) else { return false };
    let stored::DecodedFile { rooms, is_intact: is_whole, .. } = stored::decode(input, &own);
    let stored::DecodedFile { rooms: again, is_intact: is_whole_again, .. } =
        stored::decode(&stored::encode(&rooms), &own);
    assert!(is_whole_again && again.len() == rooms.len());
    for (name, known) in rooms.iter() {
        assert!(again.get(name).is_some_and(|same| same.notice() == known.notice()), "{name}");
    }
    assert!(Frame::read(input).and_then(|frame| frame.verify(&parsed("den"))).is_err());
    Notice::read(input).is_some() || is_whole && rooms.iter().any(|(_, known)| known.access().is_some())
}

pub fn samples() -> Vec<Vec<u8>> {
    let make = || {
        let (own, notice, mut rooms) =
            (identity(3)?, notice(first_state()?, 1, TIME)?, KnownRooms::default());
        let mut access = Access::open(&notice, &own, None).ok()?;
        access.restore(lineage()?, &[], &own);
        rooms.insert(parsed("family"), KnownRoom::new(RoomStatus::Open(Box::new(access))));
        Some(vec![stored::encode(&rooms), notice])
    };
    make().unwrap_or_else(|| unreachable!("the keys are valid"))
}
