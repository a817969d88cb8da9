//! Limits of meeting in the mainline DHT that several files share.

use std::time::Duration;

/// The size to which the plaintext of an address record is padded.
pub(crate) const RECORD_BYTES: usize = 480;

/// How long an address record is valid. The DHT may forget an item after that (BEP 44).
pub(crate) const RECORD_AGE: Duration = Duration::from_secs(2 * 60 * 60);

/// Interval at which an address record is republished.
pub(crate) const RECORD_REFRESH: Duration = Duration::from_secs(55 * 60);

/// First pause before a record that did not reach its slot is published again. The pause doubles up to
/// [`RECORD_REFRESH`].
pub(crate) const RECORD_RETRY: Duration = Duration::from_secs(4);

/// Maximum number of relations whose lookups all fit into the NAT's table at once.
pub(crate) const FEW_RELATIONS: usize = 3;

/// How many times in a row all records may be republished because this node's addresses have changed.
pub(crate) const RECORD_BURST: u32 = 8;

/// Interval between such republications once the burst is spent.
pub(crate) const RECORD_PACE: Duration = Duration::from_secs(5 * 60);

/// How long a node polls quickly after its start, after an invitation, or after it begins to wait for a peer.
pub(crate) const QUICK_PERIOD: Duration = Duration::from_secs(10 * 60);

/// Interval between polls of a signalling slot while an answer is expected. A poll costs about 1.5 kB, and a put
/// with its lookup about 25 kB.
pub(crate) const POLL_CALLING: Duration = Duration::from_millis(700);

/// Interval between polls of a signalling slot during [`QUICK_PERIOD`].
pub(crate) const POLL_QUICK: Duration = Duration::from_millis(1500);

/// Interval between polls of a signalling slot after [`QUICK_PERIOD`]. Such a poll asks one node, which costs 6 MB
/// a day. The polls also keep the NAT's mapping alive, which may last only 30 s.
pub(crate) const POLL_SLOW: Duration = Duration::from_secs(10);

/// Replaces [`POLL_SLOW`] for a node with contacts, whose users wait at a prompt. It costs about 11 MB a day.
pub(crate) const POLL_CONTACTS: Duration = Duration::from_secs(6);

/// Replaces [`POLL_CONTACTS`] for a node with IPv6. It also costs about 11 MB a day.
pub(crate) const POLL_CONTACTS_IPV6: Duration = Duration::from_secs(8);

/// Replaces [`POLL_QUICK`] on a metered uplink.
pub(crate) const POLL_METERED_QUICK: Duration = Duration::from_secs(6);

/// Replaces [`POLL_SLOW`] on a metered uplink. It still keeps the NAT's mapping alive.
pub(crate) const POLL_METERED_SLOW: Duration = Duration::from_secs(25);

/// Pause between the first two reads of a peer's record. It doubles up to `READ_QUICK`, [`READ_SLOW`] or
/// [`READ_MISSING`].
pub(crate) const READ_FIRST: Duration = Duration::from_secs(1);

/// Maximum pause between reads of a peer's record during the first minutes in which a user waits for that peer.
pub(crate) const READ_QUICK: Duration = Duration::from_secs(4);

/// Maximum pause between reads of an awaited peer's record after [`QUICK_PERIOD`].
pub(crate) const READ_SLOW: Duration = Duration::from_secs(30);

/// Maximum pause between reads of a missing member's record, to be multiplied by the number of missing members. A
/// member that returns calls by itself, so these reads matter only if a signalling slot is jammed.
pub(crate) const READ_MISSING: Duration = Duration::from_secs(20 * 60);

/// The slots of yesterday and tomorrow are read once in this many reads, to find a peer with a wrong clock.
pub(crate) const OTHER_DAYS: u32 = 8;

/// Replaces [`OTHER_DAYS`] at the pace of [`READ_SLOW`], where each such read costs a lookup.
pub(crate) const OTHER_DAYS_SLOW: u32 = 64;

/// Pause before a call is first repeated, since another caller may have overwritten it. The pause doubles.
pub(crate) const CALL_FIRST: Duration = Duration::from_secs(12);

/// Calls to a missing member that never signals stop when the pause reaches this length. They resume when the
/// member republishes its record.
pub(crate) const CALL_LAST: Duration = Duration::from_secs(96);

/// Maximum pause between calls.
pub(crate) const CALL_MOST: Duration = Duration::from_secs(20 * 60);

/// How long a call may take, including the callee's poll, its answer and the hole punch.
pub(crate) const CALL_PATIENCE: Duration = Duration::from_secs(40);

/// Minimum pause before the next call after a peer's signal. If the punch fails, only silence lets a gateway forget
/// a port that it gave away, which takes 30 s from the last dial.
pub(crate) const CALL_REST: Duration = Duration::from_secs(60);

/// How long to look for a peer's record before reporting to the user that the DHT has none.
pub(crate) const RECORD_PATIENCE: Duration = Duration::from_secs(20);

/// Maximum number of hosts of a silent DHT that are tried by TCP.
pub(crate) const PROBED_HOSTS: usize = 6;

/// How long to wait for the answers of those hosts.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Minimum interval between two comparisons of the relations with the rooms, contacts and connections.
pub(crate) const REVIEW_INTERVAL: Duration = Duration::from_millis(250);

const _: () = assert!(2 * RECORD_REFRESH.as_secs() < RECORD_AGE.as_secs());

const _: () = assert!(
    POLL_SLOW.as_secs() < POLL_METERED_SLOW.as_secs()
        && POLL_METERED_SLOW.as_secs() < CALL_PATIENCE.as_secs()
);
