//! Limits of private rooms. [The parent module](super) explains how they work.

use std::time::Duration;

use warren_model::limits::ROOMS;

/// Maximum number of members of a private room. Each costs about 160 bytes of the notice, and with each
/// change 2 ms of an owner's time on a slow router.
pub const PRIVATE_MEMBERS: usize = 256;

/// Maximum number of removed members that a notice also lists, at about 100 bytes each.
pub(crate) const PRIVATE_REMOVED: usize = PRIVATE_MEMBERS / 2;

/// Maximum bytes of a notice: enough for the maximum numbers of members, invitations and epochs.
pub(crate) const NOTICE_BYTES: usize = 96 * 1024;

/// Maximum number of the latest epochs whose keys even the fullest notice has. Forks are merged by these.
pub(crate) const PRIVATE_EPOCHS: usize = 32;

/// Maximum number of earlier epochs whose keys a member keeps, since its history stays encrypted. It allows a
/// new key each week for 39 years. Each takes 32 bytes of the file, and about 500 of memory.
pub(crate) const KEPT_EPOCHS: usize = 2048;

/// Maximum bytes of the further keys in a notice. They are half of those that a member keeps, so that a
/// notice cannot displace the keys that only this member needs.
pub(crate) const OLDER_SECRET_BYTES: usize = 32 * KEPT_EPOCHS / 2;

/// Maximum number of private rooms that a node knows, including those that it is not in now.
pub(crate) const PRIVATE_ROOMS: usize = 2 * ROOMS;

/// Timeout of one exchange of notices.
pub(crate) const NOTICE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a node waits for further answers after one peer has proved that it has the same room key, since
/// another may know a later key. It applies to members that are being dialled, which may be offline, and to
/// unknown peers. For connected members, the node waits [`NOTICE_TIMEOUT`].
pub(crate) const NOTICE_SETTLE: Duration = Duration::from_secs(1);

/// Initial interval at which peers are asked again for a room that this node cannot open yet.
pub(crate) const NOTICE_RETRY: Duration = Duration::from_secs(10);

/// Maximum number of forks that a member keeps: one for each owner that has acted without contact to the
/// others.
pub(crate) const FORKS: usize = 8;

/// Maximum number of successions in a lineage. A newcomer checks a signature for each.
pub(crate) const SUCCESSIONS: usize = 64;

/// Maximum number of recoveries in a lineage, and likewise of recovery codes: one of each per year for 32
/// years.
pub(crate) const RECOVERIES: usize = 32;

/// Maximum number of links of all kinds in a lineage.
pub(crate) const LINKS: usize = SUCCESSIONS + 2 * RECOVERIES;

/// Maximum number of past endorsements in a lineage, at 110 bytes each. A newcomer can check a recovery if
/// the key in its invitation is among that many of the latest.
pub(crate) const PAST_ENDORSEMENTS: usize = 16;

/// Maximum bytes of a lineage. A link has at most 180. A succession has only 140, which leaves room for the
/// past endorsements.
pub(crate) const LINEAGE_BYTES: usize = (LINKS + 1) * 180;

/// Maximum number of devices per room whose last-seen time a node records, at up to 100 bytes each. It is as
/// many as a notice can list: members, removed members and invitations.
pub(crate) const SIGHTINGS: usize = PRIVATE_MEMBERS + PRIVATE_REMOVED + PRIVATE_INVITATIONS;

/// Maximum number of connected peers per room whose wish to be admitted a member passes on to the owners. An
/// owner checks a signature for each. Further ones get their turn when they ask again.
pub(crate) const APPLICANTS: usize = 16;

const _: () = assert!(PAST_ENDORSEMENTS * 110 < SUCCESSIONS * (180 - 140));

const _: () = assert!(
    NOTICE_BYTES
        > PRIVATE_MEMBERS * 240 + PRIVATE_REMOVED * 100 + PRIVATE_INVITATIONS * 160 + PRIVATE_EPOCHS * 50
);

/// Maximum number of open invitations and keepers of a private room. A keeper stores the room's history but
/// cannot read it.
pub const PRIVATE_INVITATIONS: usize = 64;
