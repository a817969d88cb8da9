//! Decides when to publish and read address records in the mainline DHT, and when to poll signalling slots.
//!
//! Each node polls signalling slots of its own, and a peer calls the node by writing to one of them (see
//! [`call`]).
//!
//! The schedule has one [`Entry`] for each relation. An entry publishes this node's record, reads the other
//! end's record, and calls that end.
//!
//! A relation is open if its secret is derived from a peer ID, so that anybody can know it, and trusted
//! otherwise. The slot of a record is derived from the secret and the date, so it changes daily.
//!
//! The schedule does no I/O except for drawing random numbers. It takes the time as an argument, and returns
//! [`Action`]s.

mod call;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use libp2p::{PeerId, identity::Keypair};
use warren_base::{
    backoff::Backoff,
    random,
    rate_limit::{Bucket, Rate},
};
use warren_model::relation::{Relation, With};
use warren_net::internal::{discovery::mainline::Urgency, nat::hole_punch::Stage};

use self::call::{Remote, Signal, Step};
use super::{
    Obstacle, Trouble, limits,
    peer_record::{self, AddressInfo, PeerRecord, Purpose, SignalSeed, SlotKey},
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

/// The read of each such period that also tries yesterday's slot, counted from 1.
const YESTERDAY_READ: u32 = 3;

/// The read of each such period that also tries tomorrow's slot.
const TOMORROW_READ: u32 = 4;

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
const PUT_BACKOFF: Backoff = Backoff { first: RECORD_RETRY, most: RECORD_REFRESH };

/// Rate limit for republishing all records after a change. The same rate applies separately to rewriting the
/// shared slots after a member has left.
const REPUBLISH_RATE: Rate = Rate { burst: RECORD_BURST, interval: RECORD_PACE };

/// A relation, and whether this node looks for its other end.
#[derive(Clone, Copy)]
pub struct MeetingTarget {
    pub relation: Relation,
    /// Whether the secret is derived from a peer ID, so that anybody can know it. Only that peer publishes a
    /// record. A relation that is not open is called trusted.
    pub is_open: bool,
    /// Whether the other end is a member of a room that has a shared slot.
    pub has_shared_slot: bool,
    /// Whether the other end is a contact.
    pub is_contact: bool,
    pub want: Want,
}

/// How much this node wants to reach the other end of a relation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Want {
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
    pub(super) unix_seconds: u32,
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
pub struct PunchRequest {
    pub peer: PeerId,
    /// The peer's addresses and its NAT.
    pub address_info: AddressInfo,
    pub stage: Stage,
    /// Identifies the hole punch at both ends.
    pub token: [u8; 16],
    /// Whether the addresses come from a relation that is not open, such as that with a member or a contact.
    pub is_trusted: bool,
}

/// The state of all relations, and the times of the next DHT operations.
pub(super) struct Schedule {
    local: LocalNode,
    entries: Vec<Entry>,
    /// When all records are republished. `None` until the external address is known.
    next_refresh_at: Option<Instant>,
    /// The day for which the records were published, counted from 1970.
    published_day: u32,
    /// The token bucket for republishing after a change.
    republish_bucket: Option<Bucket>,
    /// Whether the published records are out of date.
    are_records_outdated: bool,
    /// The token bucket for rewriting the shared slots.
    shared_slot_bucket: Option<Bucket>,
    /// Whether a member has left. Its record may be the one in a shared slot.
    has_member_left: bool,
    /// Whether the signalling slots must be replaced, because a peer that knew one has lost its relation.
    needs_new_signal_slots: bool,
    /// Until when a call is likely, so that the signalling slots are polled quickly.
    poll_quickly_until: Instant,
    /// Whether the DHT does not answer.
    is_dht_silent: bool,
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
    /// from their two IDs. See [`PeerRecord::address_id`].
    address_id: u32,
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

/// Where a record of the other end of a relation was found.
#[derive(Clone, Copy, PartialEq)]
enum RecordSource {
    /// In the relation's own slot, or in a signalling slot.
    Relation,
    /// In the slot that all members of a room write.
    SharedSlot,
}

/// The state of one relation.
struct Entry {
    /// The relation, and whether this node looks for its other end.
    target: MeetingTarget,
    /// Since when this node has been looking for the other end.
    searching_since: Instant,
    /// Whether the relation is an invitation or a pairing code that was created a moment ago.
    is_new_invitation: bool,
    /// When this node's record is published next, apart from the refresh of all records.
    next_put_at: Option<Instant>,
    /// The pause after the latest failure to publish.
    retry_pause: Duration,
    /// The slot in which this node's record was last published.
    published_slot: [u8; 32],
    /// The slot of the other end's record for today.
    read_slot: TrackedSlot,
    /// The other end's signalling slot.
    called_slot: TrackedSlot,
    /// When the other end's record is read next.
    next_read_at: Instant,
    /// The pause before that read, which doubles with each read.
    read_pause: Duration,
    /// The number of reads since `searching_since`.
    read_count: u32,
    /// The other end, once its record is known.
    remote: Option<Remote>,
    /// Whether the writer of that record is connected.
    is_connected: bool,
}

impl Schedule {
    pub(super) fn new(key: Keypair, now: Instant) -> Self {
        let peer = key.public().to_peer_id();
        let signal_slots = Default::default();
        let mut local = LocalNode { key, peer, address_info: None, address_id: 0, signal_slots };
        local.renew_signal_slots();
        Schedule {
            local,
            entries: Vec::new(),
            next_refresh_at: None,
            published_day: 0,
            republish_bucket: None,
            are_records_outdated: false,
            shared_slot_bucket: None,
            has_member_left: false,
            needs_new_signal_slots: false,
            poll_quickly_until: now,
            is_dht_silent: false,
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
        // The first relations are those that the node has started with, so none of them is a new invitation.
        let are_first_relations = former.is_empty();
        for target in targets {
            let mut entry = match former.iter().position(|entry| entry.target.relation == target.relation) {
                Some(at) => former.swap_remove(at),
                None => {
                    self.poll_quickly_until = now + QUICK_PERIOD;
                    let is_new_invitation = !are_first_relations && target.relation.with == With::Guests;
                    Entry::new(*target, is_new_invitation, now)
                }
            };
            entry.is_connected =
                entry.remote.as_ref().is_some_and(|remote| is_connected(&remote.record.peer));
            let want = if entry.is_connected { Want::No } else { target.want };
            entry.target.has_shared_slot = target.has_shared_slot;
            let former_want = std::mem::replace(&mut entry.target.want, want);
            let has_gone_missing = former_want == Want::No && want == Want::Missing;
            if target.has_shared_slot && has_gone_missing {
                self.has_member_left = true;
            }
            if want != former_want && want != Want::No {
                entry.restart(now);
            }
            self.entries.push(entry);
        }
        // `former` now has the relations that have ended. Their other ends may know the trusted signalling
        // slot from this node's records.
        self.needs_new_signal_slots |=
            former.iter().any(|entry| entry.publishes_record() && !entry.target.is_open);
        self.are_records_outdated |= self.needs_new_signal_slots;
    }

    /// Returns the addresses that this node publishes.
    pub(super) fn address_info(&self) -> Option<&AddressInfo> {
        self.local.address_info.as_ref()
    }

    /// Sets the addresses that this node publishes. A new external address restarts all searches.
    pub(super) fn set_address_info(&mut self, address_info: AddressInfo, now: Instant) {
        let former = self.local.address_info.as_ref();
        self.are_records_outdated |= former != Some(&address_info);
        if former.is_none_or(|former| former.nat != address_info.nat || former.ipv6 != address_info.ipv6) {
            self.local.address_id = fastrand::u32(1..);
            self.restart_all(now);
        }
        self.local.address_info = Some(address_info);
    }

    /// Sets whether the DHT is silent. When it answers again, everything that was asked meanwhile is asked
    /// again.
    pub(super) fn set_silent(&mut self, is_dht_silent: bool, now: Instant) {
        let was_silent = std::mem::replace(&mut self.is_dht_silent, is_dht_silent);
        if was_silent && !is_dht_silent {
            self.are_records_outdated = true;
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
        // `None` if the value is from the slot of a record instead of a signalling slot.
        let signal_index =
            self.local.signal_slots.iter().position(|signal_slot| signal_slot.slot.key == *slot);
        let mut shared_record = None;
        // The value belongs to the relations whose secret decrypts it.
        for entry in &mut self.entries {
            let Relation { secret, with } = entry.target.relation;
            let Some(record) = PeerRecord::open(value, &secret, slot) else { continue };
            let is_in_right_slot = match record.purpose {
                Purpose::Listing => signal_index.is_none(),
                Purpose::Call | Purpose::Answer => signal_index == Some(entry.target.is_open.into()),
            };
            let has_wrong_writer = with.peer().is_some_and(|peer| peer != record.peer);
            let is_own_record = record.peer == self.local.peer;
            if !is_in_right_slot || has_wrong_writer || is_own_record {
                continue;
            }
            match with {
                With::Members => shared_record = signal_index.is_none().then_some(record),
                _ => entry.on_record(record, RecordSource::Relation, now),
            }
        }
        // A record in a room's shared slot is passed to the relation with its writer. The call uses the
        // secret of the two members, so a shared slot leads only to a member that this node would look for
        // anyway.
        if let Some(record) = shared_record {
            for entry in &mut self.entries {
                if entry.target.has_shared_slot && entry.target.relation.with == With::Peer(record.peer) {
                    entry.on_record(record.clone(), RecordSource::SharedSlot, now);
                }
            }
        }
    }

    /// Handles the end of an operation on a slot, and schedules a retry if a put has failed. `is_reached` is
    /// whether the operation has reached the DHT nodes that other peers find, too.
    pub(super) fn on_done(&mut self, slot: &[u8; 32], is_reached: bool, now: Instant) {
        let record_result = |tracked: &mut TrackedSlot| {
            if tracked.key == *slot {
                tracked.is_reached = is_reached;
            }
        };
        for signal_slot in &mut self.local.signal_slots {
            record_result(&mut signal_slot.slot);
        }
        for entry in &mut self.entries {
            record_result(&mut entry.read_slot);
            record_result(&mut entry.called_slot);
            if entry.published_slot != *slot || entry.next_put_at.is_some() {
                continue;
            }
            if is_reached {
                entry.retry_pause = Duration::ZERO;
            } else {
                entry.retry_pause = PUT_BACKOFF.after(entry.retry_pause);
                entry.next_put_at = Some(now + entry.retry_pause);
            }
        }
    }

    /// Appends the actions that are due, and returns when to poll again.
    pub(super) fn poll(&mut self, time: Time, actions: &mut Vec<Action>) -> Option<Instant> {
        let has_few_relations = self.entries.len() <= FEW_RELATIONS;
        let mut due = self.publish(has_few_relations, time, actions);
        let mut wake_by = |at: Option<Instant>| due = due.into_iter().chain(at).min();
        let missing_count =
            self.entries.iter().filter(|entry| entry.target.want == Want::Missing).count() as u32;
        let is_trusted_and_sought = |entry: &&Entry| !entry.target.is_open && entry.target.want != Want::No;
        let trusted_peers: Vec<_> =
            self.entries.iter().filter(is_trusted_and_sought).map(Entry::remote_peer).collect();
        let can_write = self.can_write();
        for entry in &mut self.entries {
            // Prefer a trusted relation with the same peer: its call achieves more, and shows strangers
            // nothing.
            let is_redundant = entry.target.is_open && trusted_peers.contains(&entry.remote_peer());
            if can_write && !is_redundant {
                wake_by(entry.call(&mut self.local, has_few_relations, time, actions));
            }
            wake_by(entry.read(missing_count, has_few_relations, time, actions));
        }
        for is_open in [false, true] {
            wake_by(self.poll_signal_slot(is_open, time.now, actions));
        }
        due
    }

    /// Whether this node can write its record: it knows its external address, and the DHT answers.
    fn can_write(&self) -> bool {
        self.local.address_info.is_some() && !self.is_dht_silent
    }

    /// Polls the signalling slot of the open or the trusted relations if that is due, and returns when its
    /// next poll is.
    fn poll_signal_slot(
        &mut self,
        is_open: bool,
        now: Instant,
        actions: &mut Vec<Action>,
    ) -> Option<Instant> {
        let interval = self.signal_poll_interval(is_open, now)?;
        let signal_slot = &mut self.local.signal_slots[usize::from(is_open)];
        if signal_slot.polled_at.is_none_or(|polled_at| polled_at + interval <= now) {
            signal_slot.polled_at = Some(now);
            let slot = signal_slot.slot.key;
            let is_slow = interval > POLL_QUICK;
            actions.push(if is_slow { Action::GetFromOne(slot) } else { Action::Get(slot, Urgency::Now) });
        }
        signal_slot.polled_at.map(|polled_at| polled_at + interval)
    }

    /// Returns the interval between the polls of a signalling slot, or `None` if no signal can be expected in
    /// that slot.
    fn signal_poll_interval(&self, is_open: bool, now: Instant) -> Option<Duration> {
        let called_at = self.local.signal_slots[usize::from(is_open)].called_at;
        if called_at.is_some_and(|called_at| now < called_at + limits::CALL_PATIENCE) {
            return Some(POLL_CALLING);
        }
        // Callers learn of the slot from a published record.
        let is_published =
            self.entries.iter().any(|entry| entry.target.is_open == is_open && entry.publishes_record());
        if !is_published {
            return None;
        }
        let is_call_likely = now < self.poll_quickly_until;
        if self.is_metered {
            return Some(if is_call_likely { POLL_METERED_QUICK } else { POLL_METERED_SLOW });
        }
        if is_call_likely {
            return Some(POLL_QUICK);
        }
        let may_contact_call = !is_open && self.entries.iter().any(|entry| entry.target.is_contact);
        if !may_contact_call {
            return Some(POLL_SLOW);
        }
        let has_ipv6 = self.address_info().is_some_and(|address_info| address_info.ipv6.is_some());
        Some(if has_ipv6 { POLL_CONTACTS_IPV6 } else { POLL_CONTACTS })
    }

    /// Publishes the records that are due, and returns when the next one is.
    fn publish(&mut self, has_few_relations: bool, time: Time, actions: &mut Vec<Action>) -> Option<Instant> {
        if !self.can_write() {
            return None;
        }
        let now = time.now;
        let is_publishing_change = self.refresh_all_if_due(time);
        let is_shared_slot_due =
            self.has_member_left && REPUBLISH_RATE.admit(&mut self.shared_slot_bucket, now);
        if is_shared_slot_due {
            self.has_member_left = false;
        }
        // Polling the signalling slots wakes the node often enough to notice a new day, or that the rate
        // limit allows rewriting a shared slot.
        let mut due = self.next_refresh_at?;
        for entry in self.entries.iter_mut().filter(|entry| entry.publishes_record()) {
            let Relation { secret, with } = entry.target.relation;
            let is_put_due = entry.next_put_at.take_if(|at| *at <= now).is_some();
            let is_rewrite_due = is_shared_slot_due && with == With::Members;
            // In a relation between two peers, each of them has a slot of its own.
            let writer = with.peer().map(|_| self.local.peer);
            if (is_put_due || is_rewrite_due)
                && let Some(slot) = SlotKey::of_record(&secret, writer, self.published_day)
            {
                let is_new_invitation = std::mem::take(&mut entry.is_new_invitation);
                let is_repetition = entry.published_slot == slot.public && !is_publishing_change;
                entry.published_slot = slot.public;
                let urgency = if is_repetition && !has_few_relations {
                    // `Urgency::Now` is the least value, so this put is no more urgent than `Soon`.
                    entry.urgency().max(Urgency::Soon)
                } else if has_few_relations || is_new_invitation {
                    Urgency::Now
                } else {
                    entry.urgency()
                };
                actions.extend(self.local.put_record(&entry.target, None, slot, urgency, time.unix_seconds));
            }
            if let Some(next_put_at) = entry.next_put_at {
                due = due.min(next_put_at);
            }
        }
        if self.are_records_outdated {
            due = due.min(REPUBLISH_RATE.next_token(self.republish_bucket, now));
        }
        Some(due)
    }

    /// Marks all records as due if they are outdated, if a new day has begun, or if [`RECORD_REFRESH`] has
    /// passed. Returns whether they were outdated and the rate limit has allowed republishing them.
    fn refresh_all_if_due(&mut self, Time { now, unix_seconds }: Time) -> bool {
        let is_publishing_change =
            self.are_records_outdated && REPUBLISH_RATE.admit(&mut self.republish_bucket, now);
        let today = unix_seconds / SECONDS_PER_DAY;
        let is_new_day = self.published_day != today;
        self.published_day = today;
        let is_refresh_due = self.next_refresh_at.is_none_or(|at| at <= now);
        if is_publishing_change || is_new_day || is_refresh_due {
            // Replace the signalling slots daily, or the DHT could track this node for as long as it runs.
            let has_published_before = self.next_refresh_at.is_some();
            if self.needs_new_signal_slots || (is_new_day && has_published_before) {
                self.needs_new_signal_slots = false;
                self.local.renew_signal_slots();
            }
            self.are_records_outdated = false;
            self.next_refresh_at = Some(now + RECORD_REFRESH);
            for entry in &mut self.entries {
                entry.next_put_at = Some(now);
            }
        }
        is_publishing_change
    }

    /// Returns the most certain obstacle between this node and a peer, and that peer if it is known.
    ///
    /// `is_alone` is whether no member is connected. Unless it is set, nothing is reported about a peer that
    /// is just offline, or that this node does not look for.
    pub(super) fn obstacle(&self, is_alone: bool, now: Instant) -> Option<Trouble> {
        let obstacles = self.entries.iter().filter_map(|entry| self.obstacle_of(entry, is_alone, now));
        obstacles.min_by_key(|(obstacle, _)| *obstacle)
    }

    /// Like [`Self::obstacle`], for the other end of one relation.
    fn obstacle_of(&self, entry: &Entry, is_alone: bool, now: Instant) -> Option<Trouble> {
        let MeetingTarget { relation, is_open, want, .. } = entry.target;
        // A peer that this node does not look for may have called. That matters only if the relation is
        // trusted, and this node is alone.
        let is_of_interest = want != Want::No || (!is_open && is_alone);
        if entry.is_connected || !is_of_interest {
            return None;
        }
        let is_awaited = is_alone && want == Want::Awaited;
        let (obstacle, peer) = match &entry.remote {
            Some(remote) => {
                let obstacle = remote.obstacle(self.local.address_info.as_ref()?, is_awaited, now)?;
                (obstacle, Some(remote.record.peer))
            }
            None if is_awaited && now >= entry.searching_since + RECORD_PATIENCE => {
                (Obstacle::NoRecord, relation.with.peer())
            }
            None => return None,
        };
        // A missing record or answer proves something only if this node has reached the slots involved.
        let answer_slot = &self.local.signal_slots[usize::from(is_open)].slot;
        let is_proven = match obstacle {
            Obstacle::NoRecord => entry.read_slot.is_reached,
            Obstacle::NoAnswer => entry.called_slot.is_reached && answer_slot.is_reached,
            _ => true,
        };
        Some((if is_proven { obstacle } else { Obstacle::OutOfReach }, peer))
    }
}

impl LocalNode {
    /// Replaces both signalling slots by new random ones.
    fn renew_signal_slots(&mut self) {
        for signal_slot in &mut self.signal_slots {
            // Without random numbers no record can be sealed, so nobody learns of this predictable slot.
            signal_slot.seed = random::bytes().unwrap_or_default();
            let key = SlotKey::of_signal_slot(&signal_slot.seed).map(|key| key.public);
            signal_slot.slot.track(key.unwrap_or_default());
            signal_slot.polled_at = None;
        }
    }

    /// Returns the action that writes this node's record to `slot`. With a `signal`, the record is a call or
    /// an answer. Otherwise it is merely published.
    fn put_record(
        &self,
        target: &MeetingTarget,
        signal: Option<Signal>,
        slot: SlotKey,
        urgency: Urgency,
        unix_seconds: u32,
    ) -> Option<Action> {
        let Signal { purpose, opened_towards } =
            signal.unwrap_or(Signal { purpose: Purpose::Listing, opened_towards: 0 });
        let address_info = self.address_info.clone()?;
        let signal_seed = self.signal_slots[usize::from(target.is_open)].seed;
        let expires_at = unix_seconds.saturating_add(limits::RECORD_LIFETIME.as_secs() as u32);
        let record = PeerRecord {
            purpose,
            peer: self.peer,
            expires_at,
            address_info,
            address_id: self.address_id,
            opened_towards,
            signal_seed,
        };
        let value = record.seal(&self.key, &target.relation.secret, &slot.public)?;
        Some(Action::Put(slot.signer, value, urgency))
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
    fn new(target: MeetingTarget, is_new_invitation: bool, now: Instant) -> Self {
        Entry {
            target,
            searching_since: now,
            is_new_invitation,
            next_put_at: Some(now),
            retry_pause: Duration::ZERO,
            published_slot: [0; 32],
            read_slot: TrackedSlot::default(),
            called_slot: TrackedSlot::default(),
            next_read_at: now,
            read_pause: Duration::ZERO,
            read_count: 0,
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

    /// Returns the peer whose record this node has, if any.
    fn remote_peer(&self) -> Option<PeerId> {
        self.remote.as_ref().map(|remote| remote.record.peer)
    }

    /// Returns the usual urgency of publishing and reading the relation's records.
    fn urgency(&self) -> Urgency {
        match (self.target.want, self.target.relation.with) {
            (Want::Awaited, _) | (Want::Missing, With::Members) => Urgency::Now,
            // Members can also find each other through the shared slot.
            _ if self.target.has_shared_slot => Urgency::Later,
            _ => Urgency::Soon,
        }
    }

    /// Handles a record of the other end. A member's records are in two slots, its own and the shared one,
    /// and one of them may date from before the member's restart.
    fn on_record(&mut self, record: PeerRecord, source: RecordSource, now: Instant) {
        if self.target.has_shared_slot
            && self.remote.as_ref().is_some_and(|remote| remote.outdates(&record, now))
        {
            return;
        }
        let mut remote = Remote::from_record(self.remote.take(), record, now);
        remote.is_from_shared_slot |= source == RecordSource::SharedSlot;
        self.remote = Some(remote);
    }

    /// Restarts the search for the other end, and forgets earlier failures.
    fn restart(&mut self, now: Instant) {
        self.searching_since = now;
        self.next_read_at = now;
        self.read_pause = Duration::ZERO;
        self.read_count = 0;
        if let Some(remote) = &mut self.remote {
            remote.restart();
        }
    }

    /// Reads the other end's record if that is due, and returns when the next read is. `missing_count` is the
    /// number of relations with [`Want::Missing`].
    fn read(
        &mut self,
        missing_count: u32,
        has_few_relations: bool,
        Time { now, unix_seconds }: Time,
        actions: &mut Vec<Action>,
    ) -> Option<Instant> {
        let max_pause = match self.target.want {
            Want::No => return None,
            Want::Missing => MISSING_READ_MAX_PAUSE * missing_count,
            Want::Awaited if now < self.searching_since + QUICK_PERIOD => limits::QUICK_READ_MAX_PAUSE,
            Want::Awaited => SLOW_READ_MAX_PAUSE,
        };
        if now < self.next_read_at {
            return Some(self.next_read_at);
        }
        self.read_pause = Backoff { first: FIRST_READ_PAUSE, most: max_pause }.after(self.read_pause);
        self.next_read_at = now + self.read_pause;
        self.read_count = self.read_count.wrapping_add(1);
        let Relation { secret, with } = self.target.relation;
        // An open relation has only one slot, since only one end publishes.
        let writer = if self.target.is_open { None } else { with.peer() };
        if let Some(slot) = SlotKey::of_record(&secret, writer, unix_seconds / SECONDS_PER_DAY) {
            self.read_slot.track(slot.public);
            let urgency = if has_few_relations { Urgency::Now } else { self.urgency() };
            actions.push(Action::Get(slot.public, urgency));
        }
        let period =
            if max_pause == SLOW_READ_MAX_PAUSE { OTHER_DAYS_PERIOD_SLOW } else { OTHER_DAYS_PERIOD };
        if let Some(day) = self.other_day_to_read(period, unix_seconds)
            && let Some(slot) = SlotKey::of_record(&secret, writer, day)
        {
            let urgency = if self.target.want == Want::Awaited { Urgency::Soon } else { Urgency::Last };
            actions.push(Action::Get(slot.public, urgency));
        }
        Some(self.next_read_at)
    }

    /// Returns yesterday or tomorrow if the current read should also try that day's slot, since the other
    /// end's clock may show another day. Each of the two days is tried once in `period` reads.
    fn other_day_to_read(&self, period: u32, unix_seconds: u32) -> Option<u32> {
        let has_fresh_record =
            self.remote.as_ref().is_some_and(|remote| remote.record.is_fresh(unix_seconds));
        let is_shared_slot = self.target.relation.with == With::Members;
        if has_fresh_record || is_shared_slot {
            return None;
        }
        let today = unix_seconds / SECONDS_PER_DAY;
        match self.read_count % period {
            YESTERDAY_READ => Some(today.wrapping_sub(1)),
            TOMORROW_READ => Some(today + 1),
            _ => None,
        }
    }

    /// Calls or answers the other end if that is due, and returns when the next call is.
    fn call(
        &mut self,
        local: &mut LocalNode,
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
        let Step { stage, signal, is_likely_online } = remote.step(target, local.address_id, time);
        let PeerRecord { peer, address_info, address_id, signal_seed, .. } = &remote.record;
        if let Some((stage, token)) = stage.zip(peer_record::punch_token([local.address_id, *address_id])) {
            let is_trusted = !target.is_open;
            actions.push(Action::PunchRequest(PunchRequest {
                peer: *peer,
                address_info: address_info.clone(),
                stage,
                token,
                is_trusted,
            }));
        }
        if let Some(signal) = signal
            && let Some(slot) = SlotKey::of_signal_slot(signal_seed)
        {
            let is_pressing = has_few_relations || is_likely_online || target.want == Want::Awaited;
            let urgency = if is_pressing { Urgency::Now } else { Urgency::Soon };
            self.called_slot.track(slot.public);
            let is_call = signal.purpose == Purpose::Call;
            actions.extend(local.put_record(target, Some(signal), slot, urgency, time.unix_seconds));
            // A stranger's calls must not keep this node polling quickly.
            let is_stranger = target.is_open && target.want == Want::No;
            if is_call && !is_stranger {
                local.signal_slots[usize::from(target.is_open)].called_at = Some(time.now);
            }
        }
        remote.next_call_due(target.want)
    }
}
