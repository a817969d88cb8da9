//! Limits of meeting by the mainline DHT. A poll of a slot costs about 1.5 kB, and a put with its lookup about 25 kB.

use std::time::Duration;

/// The size to which a card is padded. Unit: bytes.
pub(crate) const CARD_BYTES: usize = 480;

/// How long a card counts: the DHT may forget an item after that (BEP 44). Unit: time.
pub(crate) const CARD_AGE: Duration = Duration::from_secs(2 * 60 * 60);

/// A card is put again after this. Unit: time.
pub(crate) const CARD_REFRESH: Duration = Duration::from_secs(55 * 60);

/// A card that did not reach its slot is put again after this. The pause doubles up to [`CARD_REFRESH`]. Unit: time.
pub(crate) const CARD_RETRY: Duration = Duration::from_secs(4);

/// With so few relations, all their lookups fit into the NAT at once. Unit: relations.
pub(crate) const FEW_RELATIONS: usize = 3;

/// How often in a row all cards are put again because the addresses of this node have changed. Unit: times.
pub(crate) const CARD_BURST: u32 = 8;

/// ... and once more after this. Unit: time.
pub(crate) const CARD_PACE: Duration = Duration::from_secs(5 * 60);

/// How long a node polls quickly after its start, an invitation, or the beginning of a wait. Unit: time.
pub(crate) const MEETING_QUICK: Duration = Duration::from_secs(10 * 60);

/// Between the polls of a bell while an answer is expected, for [`CALL_PATIENCE`]. Unit: time.
pub(crate) const BELL_CALLING: Duration = Duration::from_millis(700);

/// The same during [`MEETING_QUICK`]. Unit: time.
pub(crate) const BELL_QUICK: Duration = Duration::from_millis(1500);

/// The same afterwards, when a poll asks one node: 6 MB a day. The polls also keep the NAT's mapping, which may last only
/// 30 s. Unit: time.
pub(crate) const BELL_SLOW: Duration = Duration::from_secs(10);

/// The same for a node with contacts, whose users wait at a prompt: without IPv6, and with it. Either costs about 11 MB a
/// day. Unit: time.
pub(crate) const BELL_CONTACTS: [Duration; 2] = [Duration::from_secs(6), Duration::from_secs(8)];

/// [`BELL_QUICK`] and [`BELL_SLOW`] on a metered line. Unit: time. The second still keeps the NAT's mapping.
pub(crate) const BELL_METERED: [Duration; 2] = [Duration::from_secs(6), Duration::from_secs(25)];

/// Between the first two reads of a peer's card. The pause doubles up to one of the next three. Unit: time.
pub(crate) const READ_FIRST: Duration = Duration::from_secs(1);

/// The longest pause while a user has waited for less than [`MEETING_QUICK`]. Unit: time.
pub(crate) const READ_QUICK: Duration = Duration::from_secs(4);

/// The same afterwards. Unit: time.
pub(crate) const READ_SLOW: Duration = Duration::from_secs(30);

/// The longest pause for a member that is missing, times their number. A member that returns calls by itself, so these
/// reads matter only if a bell is jammed. Unit: time.
pub(crate) const READ_MISSING: Duration = Duration::from_secs(20 * 60);

/// The slots of yesterday and tomorrow are read once in so many reads, for a peer with a wrong clock. Unit: reads.
pub(crate) const OTHER_DAYS: u32 = 8;

/// The same at the pace of [`READ_SLOW`], where each costs a lookup. Unit: reads.
pub(crate) const OTHER_DAYS_SLOW: u32 = 64;

/// Between the first two calls of a peer, which another caller may have overwritten. The pause doubles. Unit: time.
pub(crate) const CALL_FIRST: Duration = Duration::from_secs(12);

/// The calls of a missing member that never rings end at this pause, until its card is put again. Unit: time.
pub(crate) const CALL_LAST: Duration = Duration::from_secs(96);

/// The longest pause between calls. Unit: time.
pub(crate) const CALL_MOST: Duration = Duration::from_secs(20 * 60);

/// How long a call may take: the callee's poll, its answer and the punch. Unit: time.
pub(crate) const CALL_PATIENCE: Duration = Duration::from_secs(40);

/// The least pause after a ring. If the punch fails, only silence lets a gateway forget a port that it gave away, which
/// takes 30 s from the last dial. Unit: time.
pub(crate) const CALL_REST: Duration = Duration::from_secs(60);

/// After this, a user learns that the DHT has no card of the peer. Unit: time.
pub(crate) const CARD_PATIENCE: Duration = Duration::from_secs(20);

/// Hosts of a silent DHT that are tried by TCP. Unit: addresses.
pub(crate) const PROBED_HOSTS: usize = 6;

/// How long their answers may take. Unit: time.
pub(crate) const PROBE_PATIENCE: Duration = Duration::from_secs(2);

/// The relations are compared with rooms, contacts and connections at most this often. Unit: time.
pub(crate) const MEETING_REVIEW: Duration = Duration::from_millis(250);

const _: () = assert!(2 * CARD_REFRESH.as_secs() < CARD_AGE.as_secs());

const _: () = assert!(
    BELL_SLOW.as_secs() < BELL_METERED[1].as_secs() && BELL_METERED[1].as_secs() < CALL_PATIENCE.as_secs()
);
