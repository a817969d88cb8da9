//! Limits of private rooms.

use std::time::Duration;

use crate::{
    base::model::limits::ROOMS,
    engine::limits::{DHT_QUERY_BURST, PRIVATE_INVITATIONS},
    net::transport::limits::{STREAM_BURST, STREAM_INTERVAL},
};

/// Members of a private room. Each costs some 160 bytes of its notice, and an owner 2 ms of a slow router's time with each change.
pub const PRIVATE_MEMBERS: usize = 256;

/// Removed members that a notice lists beside those, at some 100 bytes each. 0.2 and 0.3 keep as many.
pub(crate) const PRIVATE_REMOVED: usize = PRIVATE_MEMBERS / 2;

/// Bytes of a notice, with as many as there can be of each.
pub const NOTICE_BYTES: usize = 96 * 1024;

/// Earlier epochs whose keys a notice has, so that a newcomer reads their messages.
pub const PRIVATE_EPOCHS: usize = 32;

/// Earlier epochs whose keys a member keeps, since its history stays encrypted: a new key each week for 39 years. Each takes
/// 32 bytes of the file, and some 500 of memory.
pub(crate) const KEPT_EPOCHS: usize = 2048;

/// How long after a pairing its invitation counts as new, whatever the clocks say. An owner lists the guest within seconds.
pub(crate) const PAIRED_WAIT: Duration = Duration::from_secs(2 * 60);

/// Private rooms that a node knows, also if it is not in them now.
pub const PRIVATE_ROOMS: usize = 2 * ROOMS;

/// How long an owner waits for more newcomers before it lists them.
pub const ADMISSION_DELAY: Duration = Duration::from_secs(2);

/// How long members still receive messages under the former key, from those that do not have the new one yet.
pub const EPOCH_OVERLAP: Duration = Duration::from_secs(30);

/// Exchanges of notices at once, and as many that peers begin.
pub const NOTICE_EXCHANGES: usize = 16;

/// How long one may take.
pub const NOTICE_TIMEOUT: Duration = Duration::from_secs(10);

/// When one peer has proven the key, another may know a later one. A node waits this long for members that it is dialling,
/// which may be offline, and for peers that it does not know. It waits [`NOTICE_TIMEOUT`] for connected members.
pub const NOTICE_SETTLE: Duration = Duration::from_secs(1);

/// Questions that one peer may have at once.
pub const NOTICE_BURST: u32 = 2 * PRIVATE_ROOMS as u32;

/// The time after which it has one more.
pub const NOTICE_PACE: Duration = Duration::from_secs(1);

/// Questions that this node puts to one peer in a row. Unit: streams. The peer ends the connection beyond [`STREAM_BURST`], of
/// which the DHT needs some, and each room one to compare histories.
pub(crate) const NOTICE_OWN_BURST: u32 = 32;

/// The time after which it puts one more. Half of the streams that a peer accepts are left for other protocols.
pub(crate) const NOTICE_OWN_PACE: Duration = STREAM_INTERVAL.saturating_mul(2);

/// How often peers are asked again for a room that this node cannot open yet.
pub const NOTICE_RETRY: Duration = Duration::from_secs(10);

/// The longest time between two such questions.
pub const NOTICE_RETRY_MOST: Duration = Duration::from_secs(5 * 60);

/// How long a room remembers a closed invitation. 0.2 and 0.3 forget a removed member after that time, too.
pub const REMOVED_AGE: Duration = Duration::from_secs(90 * 24 * 60 * 60);

/// Forks that a member keeps: one for each owner that has acted apart from the others.
pub(crate) const FORKS: usize = 8;

/// Keys of one fork that a merged notice takes over. Half of its earlier keys stay those of the winner.
pub(crate) const FORK_EPOCHS: usize = PRIVATE_EPOCHS / 2;

/// How long a message with an unknown key is asked for again, since owners may have been apart: a long holiday.
pub(crate) const FORK_AGE: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Successions in a lineage. A newcomer checks a signature for each.
pub(crate) const SUCCESSIONS: usize = 64;

/// Successions that owners leave free, so that they can still end a dispute.
pub(crate) const SPARE_SUCCESSIONS: usize = 4;

/// Recoveries in a lineage, and as many codes: one of each a year for a generation.
pub(crate) const RECOVERIES: usize = 32;

/// Links of all kinds in a lineage.
pub(crate) const LINKS: usize = SUCCESSIONS + 2 * RECOVERIES;

/// Bytes of a lineage. A link has at most 180.
pub(crate) const LINEAGE_BYTES: usize = (LINKS + 1) * 180;

/// Bytes of the digest by which two nodes notice that they have news for each other. It is in every question.
pub(crate) const DIGEST_BYTES: usize = 16;

/// Devices of a room of which a node notes when it saw them, at up to 100 bytes each: all that a roster can have.
pub(crate) const SIGHTINGS: usize = PRIVATE_MEMBERS + PRIVATE_REMOVED + PRIVATE_INVITATIONS;

/// How often those times alone are worth a write to flash. A clean stop writes them, too.
pub(crate) const SIGHTINGS_PACE: Duration = Duration::from_secs(24 * 60 * 60);

/// Bytes of a question for a notice.
pub const NOTICE_ASK_BYTES: usize = 512;

const _: () = assert!((NOTICE_OWN_BURST + 2 * DHT_QUERY_BURST) as usize + ROOMS < STREAM_BURST as usize);

const _: () = assert!(
    NOTICE_BYTES
        > PRIVATE_MEMBERS * 240 + PRIVATE_REMOVED * 100 + PRIVATE_INVITATIONS * 160 + PRIVATE_EPOCHS * 50
);

/// Newcomers up to which a member remembers further ephemeral ones, at some 300 bytes each. One that is forgotten shows its
/// invitation again with its next message.
pub(crate) const NEWCOMERS: usize = 2 * PRIVATE_MEMBERS;
