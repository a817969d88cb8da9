//! Limits of typing marks, and of the search for members that are gone without a goodbye.

use std::time::Duration;

/// Members up to which a lost one is asked for. In a larger room members come and go all the time, and each would cost all
/// others several messages.
pub(crate) const WATCHED_MEMBERS: usize = 128;

/// Members up to which a room counts as small: its members stay connected, and all may be asked at once.
pub(crate) const FEW_MEMBERS: usize = 16;

/// The least delay before a lost member is asked for, and half of the random one that is added. Meanwhile it may be back, or
/// another member may have asked.
pub(crate) const MISSING_DELAY: Duration = Duration::from_secs(1);

/// The least time between an announcement and the next one of a member that is asked for.
pub(crate) const MISSING_ANSWER: Duration = Duration::from_secs(5);

/// How long it has to answer. With the delay and [`DEAD_LINK`](super::DEAD_LINK), a dead member is gone after 45 s.
pub(crate) const MISSING_WAIT: Duration = Duration::from_secs(12);

/// How far the time of a question may be from this node's clock. An older one might not reach the member, as it is stale.
pub(crate) const MISSING_AGE: Duration = Duration::from_secs(60);

/// The least time between two typing marks that this node sends in a room.
pub(crate) const ROOM_TYPING_SENT: Duration = Duration::from_secs(3);

/// The same for those of a member that it shows and forwards. The path may move two closer together.
pub(crate) const ROOM_TYPING_SHOWN: Duration = Duration::from_secs(2);

const _: () = assert!(2 * MISSING_ANSWER.as_secs() < MISSING_WAIT.as_secs());
