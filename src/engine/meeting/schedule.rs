//! Decides when to publish and read address records in the mainline DHT, and when to poll signalling slots.
//!
//! The records live in *slots*, which are mutable items of BitTorrent's mainline DHT. Each node also polls
//! *signalling slots* of its own, and a peer *calls* the node by writing to one of them (see [`call`]).
//!
//! The schedule has one [`Entry`] for each *relation*, which is a secret shared with a peer or a group. An
//! entry publishes this node's record, reads the other end's record, and calls that end.
//!
//! The schedule does no I/O except for drawing random numbers. It takes the time as an argument, and returns
//! [`Action`]s.

mod call;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use libp2p::{PeerId, identity::Keypair};

use self::call::{Remote, Step};
use super::{
    Obstacle, Trouble, limits,
    peer_record::{self, AddressInfo, PeerRecord, Purpose, SignalSeed, SlotKey},
};
use crate::{
    base::{
        backoff::Backoff,
        model::relation::{Relation, With},
        random,
        rate_limit::{Bucket, Rate},
    },
    net::{discovery::mainline::Urgency, nat::hole_punch::Stage},
};

/// Interval at which an address record is republished.
const RECORD_REFRESH: Duration = Duration::from_secs(55 * 60);

/// First pause before a record that did not reach its slot is published again. The pause doubles up to
/// [`RECORD_REFRESH`].
const RECORD_RETRY: Duration = Duration::from_secs(4);

/// Maximum number of relations whose lookups all fit into the NAT's table at once. A node with no more
/// relations than this gives their lookups the highest urgency.
const FEW_RELATIONS: usize = 3;

/// How many times in a row all records may be republished because this node's addresses have changed.
const RECORD_BURST: u32 = 8;

/// Interval between such republications once the burst is spent.
const RECORD_PACE: Duration = Duration::from_secs(5 * 60);

/// How long a node polls quickly after its start, after an invitation, or after it begins to wait for a peer.
const QUICK_PERIOD: Duration = Duration::from_secs(10 * 60);

/// Interval between polls of a signalling slot while an answer is expected. A poll costs about 1.5 kB, and a
/// put with its lookup about 25 kB.
const POLL_CALLING: Duration = Duration::from_millis(700);

/// Interval between polls of a signalling slot during [`QUICK_PERIOD`].
const POLL_QUICK: Duration = Duration::from_millis(1500);

/// Interval between polls of a signalling slot after [`QUICK_PERIOD`]. Such a poll asks one node, which costs
/// 6 MB a day. The polls also keep the NAT's mapping alive, which may last only 30 s.
const POLL_SLOW: Duration = Duration::from_secs(10);

/// Replaces [`POLL_SLOW`] for a node with contacts, whose users wait at a prompt. It costs about 11 MB a day.
const POLL_CONTACTS: Duration = Duration::from_secs(6);

/// Replaces [`POLL_CONTACTS`] for a node with IPv6. It also costs about 11 MB a day.
const POLL_CONTACTS_IPV6: Duration = Duration::from_secs(8);

/// Replaces [`POLL_QUICK`] on a metered uplink.
const POLL_METERED_QUICK: Duration = Duration::from_secs(6);

/// Replaces [`POLL_SLOW`] on a metered uplink. It still keeps the NAT's mapping alive.
const POLL_METERED_SLOW: Duration = Duration::from_secs(25);

/// Pause between the first two reads of a peer's record. It doubles up to [`limits::QUICK_READ_MAX_PAUSE`],
/// [`SLOW_READ_MAX_PAUSE`] or [`MISSING_READ_MAX_PAUSE`].
const FIRST_READ_PAUSE: Duration = Duration::from_secs(1);

/// Maximum pause between reads of an awaited peer's record after [`QUICK_PERIOD`].
const SLOW_READ_MAX_PAUSE: Duration = Duration::from_secs(30);

/// Maximum pause between reads of a missing member's record. It is multiplied by the number of missing
/// members: with three, each is read hourly. A member that returns calls by itself, so these reads matter
/// only if a signalling slot is jammed.
const MISSING_READ_MAX_PAUSE: Duration = Duration::from_secs(20 * 60);

/// The slots of yesterday and tomorrow are read once in this many reads, to find a peer with a wrong clock.
const OTHER_DAYS_PERIOD: u32 = 8;

/// Replaces [`OTHER_DAYS_PERIOD`] at the pace of [`SLOW_READ_MAX_PAUSE`], where each such read costs a
/// lookup.
const OTHER_DAYS_PERIOD_SLOW: u32 = 64;

/// How long to look for a peer's record before reporting to the user that the DHT has none.
const RECORD_PATIENCE: Duration = Duration::from_secs(20);

const _: () = assert!(2 * RECORD_REFRESH.as_secs() < limits::RECORD_LIFETIME.as_secs());

const _: () = assert!(
    POLL_SLOW.as_secs() < POLL_METERED_SLOW.as_secs()
        && POLL_METERED_SLOW.as_secs() < limits::CALL_PATIENCE.as_secs()
);

/// Seconds in a day. The slots of records change daily.
const SECONDS_PER_DAY: u32 = 24 * 60 * 60;

/// Pauses between the puts of a record that do not reach its slot.
const RETRIES: Backoff = Backoff { first: RECORD_RETRY, most: RECORD_REFRESH };

/// Rate limit for republishing all records after a change. The same rate applies separately to rewriting the
/// shared slots after a member has left.
const REPUBLISH_RATE: Rate = Rate { burst: RECORD_BURST, interval: RECORD_PACE };

/// A relation, and whether this node looks for its other end.
#[derive(Clone, Copy)]
pub(crate) struct MeetingTarget {
    pub(crate) relation: Relation,
    /// Whether the secret is derived from a peer ID, so that anybody can know it. Only that peer publishes a
    /// record. A relation that is not *open* is called *trusted*.
    pub(crate) is_open: bool,
    /// Whether the other end is a member of a room that has a *shared slot*, into which all members write
    /// their records.
    pub(crate) has_shared_slot: bool,
    /// Whether the other end is a contact, a peer that the user has paired with.
    pub(crate) is_contact: bool,
    pub(crate) want: Want,
}

/// How much this node wants to reach the other end of a relation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Want {
    No,
    /// The other end is an absent member of a room. It calls by itself when it returns.
    Missing,
    /// The other end does not know that this node waits for it, so this node has to keep looking.
    Awaited,
}

/// The present time by the monotonic clock and by the wall clock.
#[derive(Clone, Copy)]
pub(super) struct Time {
    pub(super) now: Instant,
    /// Seconds since 1970.
    pub(super) seconds: u32,
}

/// An operation that the schedule asks its owner to perform.
pub(super) enum Action {
    /// Read a slot.
    Get([u8; 32], Urgency),
    /// Read a slot, but ask one DHT node instead of two.
    GetFromOne([u8; 32]),
    /// Write a value to the slot of a key pair.
    Put(Keypair, Vec<u8>, Urgency),
    /// Open this node's NAT towards a peer, or dial the peer.
    PunchRequest(PunchRequest),
    /// Check the connections to a peer. It seems to be connected, but has called, so it may have restarted.
    Check(PeerId),
}

/// A request to send packets towards a peer, either to open this node's NAT or to dial.
pub(crate) struct PunchRequest {
    pub(crate) peer: PeerId,
    /// The peer's addresses and its NAT.
    pub(crate) address_info: AddressInfo,
    pub(crate) stage: Stage,
    /// Identifies the hole punch at both ends.
    pub(crate) token: [u8; 16],
    /// Whether the addresses come from a relation that is not open, such as that with a member or a contact.
    pub(crate) is_trusted: bool,
}

pub(super) struct Schedule {
    own: LocalNode,
    entries: Vec<Entry>,
    /// When all records are republished. `None` until the external address is known.
    next_refresh: Option<Instant>,
    /// The day for which the records were published, counted from 1970.
    day: u32,
    /// The token bucket for republishing after a change.
    republish_bucket: Option<Bucket>,
    /// Whether the published records are out of date.
    is_outdated: bool,
    /// The token bucket for rewriting the shared slots.
    departure_bucket: Option<Bucket>,
    /// Whether a member has left. Its record may be the one in a shared slot.
    has_departure: bool,
    /// Whether the signalling slots must be replaced, because a peer that knew one has lost its relation.
    needs_new_signal_slots: bool,
    /// Until when a call is likely, so that the signalling slots are polled quickly.
    quick_until: Instant,
    /// Whether the DHT does not answer.
    is_silent: bool,
    /// Whether the uplink is metered, so that the signalling slots are polled less often.
    pub(super) is_metered: bool,
}

/// This node's identity, and the content of its records.
struct LocalNode {
    key: Keypair,
    peer: PeerId,
    /// This node's addresses and its NAT. `None` until the external address is known.
    address_info: Option<AddressInfo>,
    /// A random number that changes with the external address. Both ends derive the token of a hole punch
    /// from their two numbers. See [`PeerRecord::number`].
    number: u32,
    /// The signalling slots for trusted and for open relations, indexed by `is_open`. They are separate so
    /// that a stranger cannot jam the first.
    signal_slots: [SignalSlot; 2],
}

/// One of this node's signalling slots.
#[derive(Default)]
struct SignalSlot {
    /// The seed from which the slot's key is derived. This node's records pass it to peers.
    seed: SignalSeed,
    slot: TrackedSlot,
    /// When the slot was last polled.
    polled_at: Option<Instant>,
    /// When this node last called a peer that will answer in this slot.
    called_at: Option<Instant>,
}

/// A slot, and whether the latest operation on it has reached the DHT nodes that other peers find, too.
#[derive(Default)]
struct TrackedSlot {
    key: [u8; 32],
    is_reached: bool,
}

/// The state of one relation.
struct Entry {
    /// The relation, and whether this node looks for its other end.
    target: MeetingTarget,
    /// Since when this node has been looking for the other end.
    searching_since: Instant,
    /// Whether the relation is an invitation or a pairing code that was created a moment ago.
    is_new: bool,
    /// When this node's record is published next, apart from the refresh of all records.
    next_put: Option<Instant>,
    /// The pause after the latest failure to publish.
    retry_pause: Duration,
    /// The slot in which this node's record was last published.
    published_slot: [u8; 32],
    /// The slot of the other end's record for today.
    read_slot: TrackedSlot,
    /// The other end's signalling slot.
    called_slot: TrackedSlot,
    /// When the other end's record is read next.
    next_read: Instant,
    /// The pause before that read.
    pause: Duration,
    /// The number of reads since `searching_since`.
    reads: u32,
    /// The other end, once its record is known.
    remote: Option<Remote>,
    /// Whether the writer of that record is connected.
    is_connected: bool,
}

impl Schedule {
    pub(super) fn new(key: Keypair, now: Instant) -> Self {
        let peer = key.public().to_peer_id();
        let signal_slots = Default::default();
        let mut own = LocalNode { key, peer, address_info: None, number: 0, signal_slots };
        own.renew_signal_slots();
        Schedule {
            own,
            entries: Vec::new(),
            next_refresh: None,
            day: 0,
            republish_bucket: None,
            is_outdated: false,
            departure_bucket: None,
            has_departure: false,
            needs_new_signal_slots: false,
            quick_until: now,
            is_silent: false,
            is_metered: false,
        }
    }

    /// Replaces the set of relations, keeping the state of known ones, and notes which other ends are
    /// connected.
    pub(super) fn review(
        &mut self,
        targets: &[MeetingTarget],
        is_connected: &dyn Fn(&PeerId) -> bool,
        now: Instant,
    ) {
        let mut former = std::mem::take(&mut self.entries);
        let is_running = !former.is_empty();
        for target in targets {
            let mut entry = match former.iter().position(|entry| entry.target.relation == target.relation) {
                Some(at) => former.swap_remove(at),
                None => {
                    self.quick_until = now + QUICK_PERIOD;
                    Entry::new(*target, is_running && target.relation.with == With::Guests, now)
                }
            };
            entry.is_connected =
                entry.remote.as_ref().is_some_and(|remote| is_connected(&remote.record.peer));
            let want = if entry.is_connected { Want::No } else { target.want };
            entry.target.has_shared_slot = target.has_shared_slot;
            if target.has_shared_slot && entry.target.want == Want::No && want == Want::Missing {
                self.has_departure = true;
            }
            let former_want = std::mem::replace(&mut entry.target.want, want);
            if want != former_want && want != Want::No {
                entry.restart(now);
            }
            self.entries.push(entry);
        }
        // `former` now has the relations that have ended. Their other ends may know the trusted signalling
        // slot from this node's records.
        self.needs_new_signal_slots |=
            former.iter().any(|entry| entry.publishes_record() && !entry.target.is_open);
        self.is_outdated |= self.needs_new_signal_slots;
    }

    /// Returns the addresses that this node publishes.
    pub(super) fn address_info(&self) -> Option<&AddressInfo> {
        self.own.address_info.as_ref()
    }

    /// Sets the addresses that this node publishes. A new external address restarts all searches.
    pub(super) fn set_address_info(&mut self, address_info: AddressInfo, now: Instant) {
        let former = self.own.address_info.as_ref();
        self.is_outdated |= former != Some(&address_info);
        if former.is_none_or(|former| former.nat != address_info.nat || former.ipv6 != address_info.ipv6) {
            self.own.number = fastrand::u32(1..);
            self.restart_all(now);
        }
        self.own.address_info = Some(address_info);
    }

    /// Sets whether the DHT is silent. When it answers again, everything that was asked meanwhile is asked
    /// again.
    pub(super) fn set_silent(&mut self, is_silent: bool, now: Instant) {
        let was_silent = std::mem::replace(&mut self.is_silent, is_silent);
        if was_silent && !is_silent {
            self.is_outdated = true;
            self.restart_all(now);
        }
    }

    fn restart_all(&mut self, now: Instant) {
        for entry in &mut self.entries {
            entry.restart(now);
        }
    }

    /// Handles a new value of a slot. Call [`Self::review`] before the next poll.
    pub(super) fn on_value(&mut self, slot: &[u8; 32], value: &[u8], now: Instant) {
        let signal_index = self.own.signal_slots.iter().position(|signal_slot| signal_slot.slot.key == *slot);
        let mut shared_record = None;
        for entry in &mut self.entries {
            let Relation { secret, with } = entry.target.relation;
            let Some(record) = PeerRecord::open(value, &secret, slot) else { continue };
            let is_in_right_slot = match record.purpose {
                Purpose::Listing => signal_index.is_none(),
                Purpose::Call | Purpose::Answer => signal_index == Some(entry.target.is_open.into()),
            };
            let has_wrong_writer = with.peer().is_some_and(|peer| peer != record.peer);
            if is_in_right_slot && !has_wrong_writer && record.peer != self.own.peer {
                match with {
                    With::Members => shared_record = signal_index.is_none().then_some(record),
                    _ => entry.on_record(record, false, now),
                }
            }
        }
        // A record in a room's shared slot is passed to the relation with its writer. The call uses the
        // secret of the two members, so a shared slot leads only to a member that this node would look for
        // anyway.
        if let Some(record) = shared_record {
            for entry in &mut self.entries {
                if entry.target.has_shared_slot && entry.target.relation.with == With::Peer(record.peer) {
                    entry.on_record(record.clone(), true, now);
                }
            }
        }
    }

    /// Handles the end of an operation on a slot, and schedules a retry if a put has failed. `is_reached` is
    /// whether the operation has reached the DHT nodes that other peers find, too.
    pub(super) fn on_done(&mut self, slot: &[u8; 32], is_reached: bool, now: Instant) {
        let note = |tracked: &mut TrackedSlot| {
            if tracked.key == *slot {
                tracked.is_reached = is_reached;
            }
        };
        for signal_slot in &mut self.own.signal_slots {
            note(&mut signal_slot.slot);
        }
        for entry in &mut self.entries {
            note(&mut entry.read_slot);
            note(&mut entry.called_slot);
            if entry.published_slot == *slot && entry.next_put.is_none() {
                entry.retry_pause =
                    if is_reached { Duration::ZERO } else { RETRIES.after(entry.retry_pause) };
                entry.next_put = (!is_reached).then_some(now + entry.retry_pause);
            }
        }
    }

    /// Appends the actions that are due, and returns when to poll again.
    pub(super) fn poll(&mut self, time: Time, actions: &mut Vec<Action>) -> Option<Instant> {
        let has_few_relations = self.entries.len() <= FEW_RELATIONS;
        let mut due = self.publish(has_few_relations, time, actions);
        let mut wake = |at: Option<Instant>| due = due.into_iter().chain(at).min();
        let missing = self.entries.iter().filter(|entry| entry.target.want == Want::Missing).count() as u32;
        let writer = |entry: &Entry| entry.remote.as_ref().map(|remote| remote.record.peer);
        let is_sought = |entry: &&Entry| !entry.target.is_open && entry.target.want != Want::No;
        let trusted: Vec<_> = self.entries.iter().filter(is_sought).map(writer).collect();
        for entry in &mut self.entries {
            // Prefer a trusted relation with the same peer: its call achieves more, and shows strangers
            // nothing.
            let is_redundant = entry.target.is_open && trusted.contains(&writer(entry));
            if self.own.address_info.is_some() && !self.is_silent && !is_redundant {
                wake(entry.call(&mut self.own, has_few_relations, time, actions));
            }
            wake(entry.read(missing, has_few_relations, time, actions));
        }
        let has_contacts = self.entries.iter().any(|entry| entry.target.is_contact);
        let has_ipv6 = self.address_info().is_some_and(|address_info| address_info.ipv6.is_some());
        for (is_open, signal_slot) in [false, true].into_iter().zip(&mut self.own.signal_slots) {
            let is_published =
                self.entries.iter().any(|entry| entry.target.is_open == is_open && entry.publishes_record());
            let pause = match signal_slot.called_at {
                Some(called_at) if time.now < called_at + limits::CALL_PATIENCE => POLL_CALLING,
                _ if !is_published => continue,
                _ if self.is_metered && time.now < self.quick_until => POLL_METERED_QUICK,
                _ if self.is_metered => POLL_METERED_SLOW,
                _ if time.now < self.quick_until => POLL_QUICK,
                _ if has_contacts && !is_open && has_ipv6 => POLL_CONTACTS_IPV6,
                _ if has_contacts && !is_open => POLL_CONTACTS,
                _ => POLL_SLOW,
            };
            if signal_slot.polled_at.is_none_or(|polled_at| polled_at + pause <= time.now) {
                signal_slot.polled_at = Some(time.now);
                let slot = signal_slot.slot.key;
                actions.push(if pause > POLL_QUICK {
                    Action::GetFromOne(slot)
                } else {
                    Action::Get(slot, Urgency::Now)
                });
            }
            wake(signal_slot.polled_at.map(|polled_at| polled_at + pause));
        }
        due
    }

    /// Publishes the records that are due, and returns when the next one is.
    fn publish(
        &mut self,
        has_few_relations: bool,
        Time { now, seconds }: Time,
        actions: &mut Vec<Action>,
    ) -> Option<Instant> {
        if self.own.address_info.is_none() || self.is_silent {
            return None;
        }
        // The bucket after taking a token, if the records are outdated and the rate limit allows
        // republishing.
        let bucket_after_republish =
            if self.is_outdated { REPUBLISH_RATE.take(self.republish_bucket, now) } else { None };
        let today = seconds / SECONDS_PER_DAY;
        let is_new_day = self.day != today;
        self.day = today;
        if bucket_after_republish.is_some()
            || is_new_day
            || self.next_refresh.is_none_or(|next_refresh| next_refresh <= now)
        {
            // Replace the signalling slots daily, or the DHT could track this node for as long as it runs.
            if self.needs_new_signal_slots || (is_new_day && self.next_refresh.is_some()) {
                self.needs_new_signal_slots = false;
                self.own.renew_signal_slots();
            }
            self.republish_bucket = bucket_after_republish.or(self.republish_bucket);
            self.is_outdated = false;
            self.next_refresh = Some(now + RECORD_REFRESH);
            for entry in &mut self.entries {
                entry.next_put = Some(now);
            }
        }
        let is_shared_slot_due = self.has_departure && REPUBLISH_RATE.admit(&mut self.departure_bucket, now);
        if is_shared_slot_due {
            self.has_departure = false;
        }
        // Polling the signalling slots wakes the node often enough to notice a new day, or that the rate
        // limit allows rewriting a shared slot.
        let mut due = self.next_refresh?;
        for entry in self.entries.iter_mut().filter(|entry| entry.publishes_record()) {
            let Relation { secret, with } = entry.target.relation;
            let is_due = entry.next_put.take_if(|at| *at <= now).is_some();
            if (is_due || (is_shared_slot_due && with == With::Members))
                && let Some(slot) = SlotKey::of_record(&secret, with.peer().map(|_| self.own.peer), self.day)
            {
                let is_new = std::mem::take(&mut entry.is_new);
                // A record that is only repeated is not urgent. `Urgency::Now` is the least value, so the
                // `max` below makes such a put no more urgent than `Soon`.
                let is_first = std::mem::replace(&mut entry.published_slot, slot.public) != slot.public;
                let urgency = if has_few_relations || is_first || bucket_after_republish.is_some() {
                    entry.urgency(has_few_relations || is_new)
                } else {
                    entry.urgency(false).max(Urgency::Soon)
                };
                actions.extend(self.own.put(&entry.target, (Purpose::Listing, 0), slot, urgency, seconds));
            }
            due = entry.next_put.map_or(due, |at| at.min(due));
        }
        Some(if self.is_outdated {
            due.min(REPUBLISH_RATE.next_token(self.republish_bucket, now))
        } else {
            due
        })
    }

    /// Returns the most certain obstacle between this node and a peer, and that peer if it is known.
    ///
    /// `is_alone` is whether no member is connected. Unless it is set, nothing is reported about a peer that
    /// is just offline, or that this node does not look for.
    pub(super) fn obstacle(&self, is_alone: bool, now: Instant) -> Option<Trouble> {
        let obstacle_of = |entry: &Entry| {
            let MeetingTarget { relation, is_open, want, .. } = entry.target;
            let is_awaited = is_alone && want == Want::Awaited;
            let (obstacle, peer) = match &entry.remote {
                _ if entry.is_connected || want == Want::No && (is_open || !is_alone) => None,
                Some(remote) => Some((
                    remote.obstacle(self.own.address_info.as_ref()?, is_awaited, now)?,
                    Some(remote.record.peer),
                )),
                None => (is_awaited && now >= entry.searching_since + RECORD_PATIENCE)
                    .then_some((Obstacle::NoRecord, relation.with.peer())),
            }?;
            // A missing record or answer proves something only if this node has reached the slots involved.
            let is_proven = match obstacle {
                Obstacle::NoRecord => entry.read_slot.is_reached,
                Obstacle::NoAnswer => {
                    entry.called_slot.is_reached
                        && self.own.signal_slots[usize::from(is_open)].slot.is_reached
                }
                _ => true,
            };
            Some((if is_proven { obstacle } else { Obstacle::OutOfReach }, peer))
        };
        self.entries.iter().filter_map(obstacle_of).min_by_key(|(obstacle, _)| *obstacle)
    }
}

impl LocalNode {
    /// Replaces both signalling slots by new random ones.
    fn renew_signal_slots(&mut self) {
        for signal_slot in &mut self.signal_slots {
            // Without random numbers no record can be sealed, so nobody learns of this predictable slot.
            signal_slot.seed = random::bytes().unwrap_or_default();
            signal_slot
                .slot
                .track(SlotKey::of_signal_slot(&signal_slot.seed).map(|key| key.public).unwrap_or_default());
            signal_slot.polled_at = None;
        }
    }

    /// Returns the action that writes this node's record to `slot`. See [`PeerRecord`] for `purpose` and
    /// `opened`.
    fn put(
        &self,
        target: &MeetingTarget,
        (purpose, opened): (Purpose, u32),
        slot: SlotKey,
        urgency: Urgency,
        seconds: u32,
    ) -> Option<Action> {
        let address_info = self.address_info.clone()?;
        let signal_seed = self.signal_slots[usize::from(target.is_open)].seed;
        let expires = seconds.saturating_add(limits::RECORD_LIFETIME.as_secs() as u32);
        let record = PeerRecord {
            purpose,
            peer: self.peer,
            expires,
            address_info,
            number: self.number,
            opened,
            signal_seed,
        };
        Some(Action::Put(
            slot.signer,
            record.seal(&self.key, &target.relation.secret, &slot.public)?,
            urgency,
        ))
    }
}

impl TrackedSlot {
    /// Tracks the slot `key`, which counts as not reached if it is a different one.
    fn track(&mut self, key: [u8; 32]) {
        if self.key != key {
            self.key = key;
            self.is_reached = false;
        }
    }
}

impl Entry {
    fn new(target: MeetingTarget, is_new: bool, now: Instant) -> Self {
        Entry {
            target,
            searching_since: now,
            is_new,
            next_put: Some(now),
            retry_pause: Duration::ZERO,
            published_slot: [0; 32],
            read_slot: TrackedSlot::default(),
            called_slot: TrackedSlot::default(),
            next_read: now,
            pause: Duration::ZERO,
            reads: 0,
            remote: None,
            is_connected: false,
        }
    }

    /// Whether this node publishes a record for the relation. It does for the guests to whom it has given the
    /// secret, but not for the host that has given it the secret.
    fn publishes_record(&self) -> bool {
        match self.target.relation.with {
            With::Guests | With::Members => true,
            With::Host => false,
            With::Peer(_) => !self.target.is_open,
        }
    }

    /// Returns the urgency of publishing and reading the relation's records. `is_pressing` forces the
    /// highest.
    fn urgency(&self, is_pressing: bool) -> Urgency {
        match (self.target.want, self.target.relation.with) {
            _ if is_pressing => Urgency::Now,
            (Want::Awaited, _) | (Want::Missing, With::Members) => Urgency::Now,
            _ if self.target.has_shared_slot => Urgency::Later,
            _ => Urgency::Soon,
        }
    }

    /// Handles a record of the other end. A member's records are in two slots, its own and the shared one,
    /// and one of them may date from before the member's restart.
    fn on_record(&mut self, record: PeerRecord, is_from_shared_slot: bool, now: Instant) {
        if self.target.has_shared_slot
            && self.remote.as_ref().is_some_and(|remote| remote.outdates(&record, now))
        {
            return;
        }
        let mut remote = Remote::after(self.remote.take(), record, now);
        remote.is_from_shared_slot |= is_from_shared_slot;
        self.remote = Some(remote);
    }

    /// Restarts the search for the other end, and forgets earlier failures.
    fn restart(&mut self, now: Instant) {
        self.searching_since = now;
        self.next_read = now;
        self.pause = Duration::ZERO;
        self.reads = 0;
        if let Some(remote) = &mut self.remote {
            remote.restart();
        }
    }

    /// Reads the other end's record if that is due, and returns when the next read is. `missing` is the
    /// number of relations with [`Want::Missing`].
    fn read(
        &mut self,
        missing: u32,
        has_few_relations: bool,
        Time { now, seconds }: Time,
        actions: &mut Vec<Action>,
    ) -> Option<Instant> {
        let max_pause = match self.target.want {
            Want::No => return None,
            Want::Missing => MISSING_READ_MAX_PAUSE * missing,
            Want::Awaited if now < self.searching_since + QUICK_PERIOD => limits::QUICK_READ_MAX_PAUSE,
            Want::Awaited => SLOW_READ_MAX_PAUSE,
        };
        if self.next_read <= now {
            self.pause = Backoff { first: FIRST_READ_PAUSE, most: max_pause }.after(self.pause);
            self.next_read = now + self.pause;
            self.reads = self.reads.wrapping_add(1);
            let Relation { secret, with } = self.target.relation;
            let writer = if self.target.is_open { None } else { with.peer() };
            // The other end's clock may show another day. So the third read of each period also tries
            // yesterday's slot, and the fourth tomorrow's.
            let today = seconds / SECONDS_PER_DAY;
            let period =
                if max_pause == SLOW_READ_MAX_PAUSE { OTHER_DAYS_PERIOD_SLOW } else { OTHER_DAYS_PERIOD };
            let other_day = match self.reads % period {
                _ if self.remote.as_ref().is_some_and(|remote| remote.record.is_fresh(seconds)) => None,
                _ if with == With::Members => None,
                3 => Some(today.wrapping_sub(1)),
                4 => Some(today + 1),
                _ => None,
            };
            for day in [today].into_iter().chain(other_day) {
                let Some(slot) = SlotKey::of_record(&secret, writer, day) else { continue };
                let urgency = match self.target.want {
                    _ if day == today => {
                        self.read_slot.track(slot.public);
                        self.urgency(has_few_relations)
                    }
                    Want::Awaited => Urgency::Soon,
                    _ => Urgency::Last,
                };
                actions.push(Action::Get(slot.public, urgency));
            }
        }
        Some(self.next_read)
    }

    /// Calls or answers the other end if that is due, and returns when the next call is.
    fn call(
        &mut self,
        own: &mut LocalNode,
        has_few_relations: bool,
        time: Time,
        actions: &mut Vec<Action>,
    ) -> Option<Instant> {
        self.remote.take_if(|remote| remote.should_be_dropped(time.now));
        let remote = self.remote.as_mut()?;
        let target = &self.target;
        if self.is_connected {
            if remote.on_connected() {
                actions.push(Action::Check(remote.record.peer));
            }
            return None;
        }
        // `stage` is the step of a hole punch that is due, and `signal` the call or answer to write, if any.
        let Step { stage, signal, is_likely_online } = remote.step(target, own.number, time);
        let PeerRecord { peer, address_info, number, signal_seed, .. } = &remote.record;
        if let Some((stage, token)) = stage.zip(peer_record::token([own.number, *number])) {
            let is_trusted = !target.is_open;
            actions.push(Action::PunchRequest(PunchRequest {
                peer: *peer,
                address_info: address_info.clone(),
                stage,
                token,
                is_trusted,
            }));
        }
        if let Some((purpose, opened)) = signal
            && let Some(slot) = SlotKey::of_signal_slot(signal_seed)
        {
            let is_pressing = has_few_relations || is_likely_online || target.want == Want::Awaited;
            let urgency = if is_pressing { Urgency::Now } else { Urgency::Soon };
            self.called_slot.track(slot.public);
            actions.extend(own.put(target, (purpose, opened), slot, urgency, time.seconds));
            // A stranger's calls must not keep this node polling quickly.
            if purpose == Purpose::Call && (!target.is_open || target.want != Want::No) {
                own.signal_slots[usize::from(target.is_open)].called_at = Some(time.now);
            }
        }
        remote.due(target.want)
    }
}
