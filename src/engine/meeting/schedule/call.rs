//! The exchange through the DHT that leads to a hole punch with one peer, once this node has the peer's
//! address record. It does no I/O and takes the time as an argument.
//!
//! A node's *signalling slot* is an item of the DHT that the node polls. A *signal* is a record that one node
//! writes to the other's signalling slot: either a call or an answer. A *listing* is a record that is merely
//! published, and asks for nothing.
//!
//! ```text
//!   caller                                                  callee
//!   reads the record, and opens its NAT
//!           ── call, to the callee's signalling slot ──▶    opens its NAT, and dials
//!   dials   ◀── answer, to the caller's signalling slot ──
//! ```
//! No packet may reach the far NAT before that NAT is open. So a node dials only after a signal whose field
//! `opened` has the number of this node's present record. It replies to any other signal with a call of its
//! own. A node has a new signalling slot at each start, so a signal proves that its writer is online whatever
//! the clocks say. If a peer's record has expired, the peer is still called, but no packet is sent to its
//! address.

use std::time::{Duration, Instant};

use super::{MeetingTarget, Time, Want};
use crate::{
    base::backoff::Backoff,
    engine::meeting::{
        Obstacle, limits,
        peer_record::{AddressInfo, PeerRecord, Purpose},
    },
    net::nat::hole_punch::{Stage, udp::Nat},
};

/// Pause before a call is first repeated, since another caller may have overwritten it. The pause doubles.
const FIRST_CALL_PAUSE: Duration = Duration::from_secs(12);

/// Calls to a missing member that never signals stop when the pause reaches this length. They resume when the
/// member republishes its record.
const GIVE_UP_PAUSE: Duration = Duration::from_secs(96);

/// Maximum pause between calls.
const MAX_CALL_PAUSE: Duration = Duration::from_secs(20 * 60);

/// Minimum pause before the next call after a peer's signal. After a failed punch, a gateway forgets the port
/// that it has assigned only if no packet uses it, which takes 30 s from the last dial.
const PAUSE_AFTER_SIGNAL: Duration = Duration::from_secs(60);

/// Pauses between the calls to one peer.
const CALL_BACKOFF: Backoff = Backoff { first: FIRST_CALL_PAUSE, most: MAX_CALL_PAUSE };

/// The state of the exchange with one peer, which is the other end of a *relation*: a secret that both share.
pub(super) struct Remote {
    /// The peer's latest record.
    pub(super) record: PeerRecord,
    /// When the record was read, or found to be republished.
    read_at: Instant,
    /// Whether the record is a signal to which this node has not replied.
    has_unanswered_signal: bool,
    /// Whether the connections to the peer have been checked since that signal.
    is_checked: bool,
    /// When this node last opened its NAT towards the record's address.
    opened: Option<Instant>,
    /// When this node first tried to reach the peer at that address.
    first_tried_at: Option<Instant>,
    /// Whether the peer has sent a signal since then.
    has_signalled: bool,
    /// Whether the record came from a room's shared slot, into which all members write, and the peer has not
    /// been called yet.
    pub(super) is_from_shared_slot: bool,
    /// When to call again. `None` means at once.
    next_call: Option<Instant>,
    /// The pause between calls, which grows with each call.
    pause: Duration,
}

/// The next step of the exchange.
#[derive(Default)]
pub(super) struct Step {
    /// The stage of the hole punch to perform, if any.
    pub(super) stage: Option<Stage>,
    /// The signal to send, if any: its purpose, and its value for [`PeerRecord::opened`].
    pub(super) signal: Option<(Purpose, u32)>,
    /// Whether the peer is likely online.
    pub(super) is_likely_online: bool,
}

impl Remote {
    /// Returns the state after a record has been read. The `former` state is kept if the peer's addresses and
    /// its signalling slot are unchanged.
    pub(super) fn after(former: Option<Remote>, record: PeerRecord, now: Instant) -> Self {
        let has_unanswered_signal = record.purpose != Purpose::Listing;
        let is_same = |former: &Remote| {
            let PeerRecord { peer, number, signal_seed, address_info, .. } = &former.record;
            (peer, number, signal_seed, address_info)
                == (&record.peer, &record.number, &record.signal_seed, &record.address_info)
        };
        match former.filter(is_same) {
            Some(former) if has_unanswered_signal => {
                // The time before the peer's first signal says nothing about the NATs.
                let first_tried_at = if former.has_signalled { former.first_tried_at } else { None };
                Remote {
                    record,
                    read_at: now,
                    has_unanswered_signal,
                    is_checked: false,
                    has_signalled: true,
                    first_tried_at,
                    ..former
                }
            }
            Some(former) if former.has_unanswered_signal => former,
            // The peer has republished the record, so it is still online.
            Some(former) if !former.has_signalled && record.expires != former.record.expires => {
                Remote { record, read_at: now, next_call: None, pause: Duration::ZERO, ..former }
            }
            Some(former) => Remote { record, read_at: now, ..former },
            None => Remote {
                record,
                read_at: now,
                has_unanswered_signal,
                is_checked: false,
                opened: None,
                first_tried_at: None,
                has_signalled: has_unanswered_signal,
                is_from_shared_slot: false,
                next_call: None,
                pause: Duration::ZERO,
            },
        }
    }

    /// Forgets earlier attempts, because the peer is wanted anew or this node's address has changed.
    pub(super) fn restart(&mut self) {
        self.opened = None;
        self.first_tried_at = None;
        self.next_call = None;
        self.pause = Duration::ZERO;
        self.has_signalled = self.has_unanswered_signal;
    }

    /// Whether the stored record makes `record` obsolete, because `record` is a listing that expires earlier.
    /// This holds only briefly after the stored one was read, since the writer's clock may have been set
    /// back.
    pub(super) fn outdates(&self, record: &PeerRecord, now: Instant) -> bool {
        record.purpose == Purpose::Listing
            && record.expires < self.record.expires
            && now < self.read_at + limits::CALL_PATIENCE
    }

    /// Whether the record was read so long ago that it should be dropped.
    pub(super) fn should_be_dropped(&self, now: Instant) -> bool {
        now >= self.read_at + limits::RECORD_LIFETIME
    }

    /// Notes that the peer is connected. Returns `true` once if the peer has called nevertheless, so that the
    /// connection should be checked. The call stays pending in case the connection closes.
    pub(super) fn on_connected(&mut self) -> bool {
        if self.record.purpose != Purpose::Call {
            self.has_unanswered_signal = false;
        }
        self.restart();
        let needs_check = self.has_unanswered_signal && !self.is_checked;
        if needs_check {
            self.is_checked = true;
        }
        needs_check
    }

    /// Whether this node keeps calling the peer. An `Awaited` peer does not know that it is wanted, so it is
    /// always called. A `Missing` one is an absent member of a room, which calls by itself when it returns,
    /// so this node gives up unless that peer has signalled.
    fn should_call(&self, want: Want) -> bool {
        want == Want::Awaited || want == Want::Missing && (self.has_signalled || self.pause < GIVE_UP_PAUSE)
    }

    /// Returns when the next call is due.
    pub(super) fn due(&self, want: Want) -> Option<Instant> {
        if self.should_call(want) { self.next_call } else { None }
    }

    /// Advances the exchange, and returns what to send now. `number` is that of this node's record.
    pub(super) fn step(&mut self, target: &MeetingTarget, number: u32, Time { now, seconds }: Time) -> Step {
        let is_recent = |at: Instant| now < at + limits::CALL_PATIENCE;
        let has_fresh_signal = std::mem::take(&mut self.has_unanswered_signal) && is_recent(self.read_at);
        let stage = match self.next_call {
            // The signal names this node's present record, so the peer's NAT is open and this node may dial.
            _ if has_fresh_signal && self.record.opened == number => Some(Stage::Go),
            _ if has_fresh_signal => Some(Stage::Open),
            _ if !self.should_call(target.want) => return Step::default(),
            Some(next_call) if now < next_call => return Step::default(),
            // A repeated call only writes to the DHT, and sends no packet to the peer's address. So a record
            // whose node is gone causes only one dial to its network.
            Some(_) => None,
            None => self.record.is_fresh(seconds).then_some(Stage::Open),
        };
        let is_first = self.first_tried_at.is_none();
        self.first_tried_at.get_or_insert(now);
        if stage.is_some() {
            self.opened = Some(now);
        }
        if !has_fresh_signal || is_first {
            self.pause = CALL_BACKOFF.after(self.pause);
        }
        self.next_call =
            Some(now + self.pause.max(if has_fresh_signal { PAUSE_AFTER_SIGNAL } else { Duration::ZERO }));
        let purpose = match (stage, self.record.purpose) {
            (Some(Stage::Go), Purpose::Call) => Some(Purpose::Answer),
            (Some(Stage::Go), _) => None,
            // If the relation is open, anybody can know its secret and read a call. The peer is dialable, so
            // a dial is enough.
            (Some(_), _) if target.is_open && self.record.address_info.is_dialable && !has_fresh_signal => {
                None
            }
            _ => Some(Purpose::Call),
        };
        let opened = if self.opened.is_some_and(is_recent) { self.record.number } else { 0 };
        let is_likely_online = std::mem::take(&mut self.is_from_shared_slot) || self.has_signalled;
        Step { stage, signal: purpose.map(|purpose| (purpose, opened)), is_likely_online }
    }

    /// Returns why the peer is not connected. The mere lack of an answer is reported only if `is_awaited`.
    pub(super) fn obstacle(&self, own: &AddressInfo, is_awaited: bool, now: Instant) -> Option<Obstacle> {
        let waited = now.saturating_duration_since(self.first_tried_at?);
        let remote = &self.record.address_info;
        let has_possible_path = own.is_dialable
            || remote.is_dialable
            || (own.ipv6.is_some() && remote.ipv6.is_some())
            || Nat::can_punch(own.nat, remote.nat) != Some(false);
        if self.has_signalled && !has_possible_path && waited >= limits::QUICK_READ_MAX_PAUSE {
            Some(Obstacle::RandomPorts)
        } else if waited < limits::CALL_PATIENCE {
            None
        } else if self.has_signalled {
            Some(Obstacle::NoPath)
        } else {
            is_awaited.then_some(Obstacle::NoAnswer)
        }
    }
}
