//! The exchange through the DHT that leads to a hole punch with one peer, once this node has the peer's
//! address record. It does no I/O and takes the time as an argument.
//!
//! A *signal* is a record that one node writes to the other's signalling slot: either a call or an answer. A
//! *listing* is a record that is merely published, and asks for nothing.
//!
//! ```text
//!   caller                                                  callee
//!   reads the record, and opens its NAT
//!           ── call, to the callee's signalling slot ──▶    opens its NAT, and dials
//!   dials   ◀── answer, to the caller's signalling slot ──
//! ```
//! A node opens its NAT by sending packets that create a mapping, but expire before they reach the peer's
//! NAT. No packet may reach the peer's NAT before that NAT is open. So a node dials only after a signal whose
//! field `opened_towards` has the `address_id` of this node's present record. It replies to any other signal
//! with a call of its own.
//!
//! A node has a new signalling slot at each start, so a signal proves that its writer is online whatever the
//! clocks say. If a peer's record has expired, the peer is still called, but no packet is sent to its
//! address.

use std::time::{Duration, Instant};

use warren_base::backoff::Backoff;
use warren_net::internal::nat::hole_punch::{Stage, udp::Nat};

use super::{MeetingTarget, Time, Want};
use crate::meeting::{
    Obstacle, limits,
    peer_record::{AddressInfo, PeerRecord, Purpose},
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

/// The state of the exchange with one peer, which is the other end of a relation.
pub(super) struct Remote {
    /// The peer's latest record.
    pub(super) record: PeerRecord,
    /// When the record was read, or found to be republished.
    read_at: Instant,
    /// Whether the record is a signal to which this node has not replied.
    has_unanswered_signal: bool,
    /// Whether the connections to the peer have been checked since that signal.
    are_connections_checked: bool,
    /// When this node last opened its NAT towards the record's address.
    nat_opened_at: Option<Instant>,
    /// When this node first tried to reach the peer at that address.
    first_tried_at: Option<Instant>,
    /// Whether the peer has sent a signal since then.
    has_signalled: bool,
    /// Whether the record came from a room's shared slot, into which all members write, and the peer has not
    /// been called yet.
    pub(super) is_from_shared_slot: bool,
    /// When to call again. `None` means at once.
    next_call_at: Option<Instant>,
    /// The pause between calls, which grows with each call.
    call_pause: Duration,
}

/// The next step of the exchange.
#[derive(Default)]
pub(super) struct Step {
    /// The stage of the hole punch to perform, if any.
    pub(super) stage: Option<Stage>,
    /// The call or answer to write to the peer's signalling slot, if any.
    pub(super) signal: Option<Signal>,
    /// Whether the peer is likely online.
    pub(super) is_likely_online: bool,
}

/// The fields of this node's record that make it a call or an answer.
pub(super) struct Signal {
    pub(super) purpose: Purpose,
    /// The value for [`PeerRecord::opened_towards`].
    pub(super) opened_towards: u32,
}

impl Remote {
    /// Returns the state after a record has been read. The `former` state is kept if the peer's addresses and
    /// its signalling slot are unchanged.
    pub(super) fn from_record(former: Option<Remote>, record: PeerRecord, now: Instant) -> Self {
        let is_signal = record.purpose != Purpose::Listing;
        let Some(mut remote) = former.filter(|former| former.has_same_addresses_and_slot(&record)) else {
            return Remote {
                record,
                read_at: now,
                has_unanswered_signal: is_signal,
                are_connections_checked: false,
                nat_opened_at: None,
                first_tried_at: None,
                has_signalled: is_signal,
                is_from_shared_slot: false,
                next_call_at: None,
                call_pause: Duration::ZERO,
            };
        };
        if is_signal {
            // The time before the peer's first signal says nothing about the NATs.
            if !remote.has_signalled {
                remote.first_tried_at = None;
            }
            remote.has_signalled = true;
            remote.has_unanswered_signal = true;
            remote.are_connections_checked = false;
        } else if remote.has_unanswered_signal {
            // A listing must not replace a signal that still needs a reply.
            return remote;
        } else if !remote.has_signalled && record.expires_at != remote.record.expires_at {
            // The peer has republished the record, so it is still online, and is called again at once.
            remote.next_call_at = None;
            remote.call_pause = Duration::ZERO;
        }
        remote.record = record;
        remote.read_at = now;
        remote
    }

    /// Whether `record` has the same writer, addresses and signalling slot as the stored record.
    fn has_same_addresses_and_slot(&self, record: &PeerRecord) -> bool {
        self.record.peer == record.peer
            && self.record.address_id == record.address_id
            && self.record.signal_seed == record.signal_seed
            && self.record.address_info == record.address_info
    }

    /// Forgets earlier attempts, because the peer is wanted anew or this node's address has changed.
    pub(super) fn restart(&mut self) {
        self.nat_opened_at = None;
        self.first_tried_at = None;
        self.next_call_at = None;
        self.call_pause = Duration::ZERO;
        self.has_signalled = self.has_unanswered_signal;
    }

    /// Whether the stored record makes `record` obsolete, because `record` is a listing that expires earlier.
    /// This holds only briefly after the stored one was read, since the writer's clock may have been set
    /// back.
    pub(super) fn outdates(&self, record: &PeerRecord, now: Instant) -> bool {
        record.purpose == Purpose::Listing
            && record.expires_at < self.record.expires_at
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
        let needs_check = self.has_unanswered_signal && !self.are_connections_checked;
        if needs_check {
            self.are_connections_checked = true;
        }
        needs_check
    }

    /// Whether this node keeps calling the peer. An `Awaited` peer does not know that it is wanted, so it is
    /// always called. A `Missing` one is an absent member of a room, which calls by itself when it returns,
    /// so this node gives up unless that peer has signalled.
    fn should_call(&self, want: Want) -> bool {
        match want {
            Want::Awaited => true,
            Want::Missing => self.has_signalled || self.call_pause < GIVE_UP_PAUSE,
            Want::No => false,
        }
    }

    /// Returns when the next call is due.
    pub(super) fn next_call_due(&self, want: Want) -> Option<Instant> {
        if self.should_call(want) { self.next_call_at } else { None }
    }

    /// Advances the exchange, and returns what to send now. `own_address_id` is that of this node's record.
    pub(super) fn step(&mut self, target: &MeetingTarget, own_address_id: u32, time: Time) -> Step {
        let Time { now, unix_seconds } = time;
        let is_recent = |at: Instant| now < at + limits::CALL_PATIENCE;
        let is_replying = std::mem::take(&mut self.has_unanswered_signal) && is_recent(self.read_at);
        let is_call_due = self.should_call(target.want) && self.next_call_at.is_none_or(|at| at <= now);
        if !is_replying && !is_call_due {
            return Step::default();
        }
        let stage = if is_replying {
            // If the signal names this node's present record, the peer's NAT is open and this node may dial.
            let is_peer_nat_open = self.record.opened_towards == own_address_id;
            Some(if is_peer_nat_open { Stage::Go } else { Stage::Open })
        } else if self.next_call_at.is_none() && self.record.is_fresh(unix_seconds) {
            Some(Stage::Open)
        } else {
            // A repeated call, or a call to an expired record, only writes to the DHT and sends no packet to
            // the peer's address. So a record whose node is gone causes only one dial to its network.
            None
        };
        if stage.is_some() {
            self.nat_opened_at = Some(now);
        }
        self.schedule_next_call(is_replying, now);
        let purpose = match stage {
            // This node dials. The peer needs an answer only if it has called.
            Some(Stage::Go) if self.record.purpose == Purpose::Call => Some(Purpose::Answer),
            Some(Stage::Go) => None,
            // If the relation is open, anybody can know its secret and read a call. The peer is dialable, so
            // a dial is enough.
            Some(_) if target.is_open && self.record.address_info.is_dialable && !is_replying => None,
            _ => Some(Purpose::Call),
        };
        let is_own_nat_open = self.nat_opened_at.is_some_and(is_recent);
        let opened_towards = if is_own_nat_open { self.record.address_id } else { 0 };
        let is_likely_online = std::mem::take(&mut self.is_from_shared_slot) || self.has_signalled;
        Step { stage, signal: purpose.map(|purpose| Signal { purpose, opened_towards }), is_likely_online }
    }

    /// Records an attempt to reach the peer, and sets the time of the next call. `is_replying` is whether the
    /// attempt replies to a signal, which lengthens the back-off only if it is the first attempt.
    fn schedule_next_call(&mut self, is_replying: bool, now: Instant) {
        let is_first_attempt = self.first_tried_at.is_none();
        self.first_tried_at.get_or_insert(now);
        if !is_replying || is_first_attempt {
            self.call_pause = CALL_BACKOFF.after(self.call_pause);
        }
        let pause = if is_replying { self.call_pause.max(PAUSE_AFTER_SIGNAL) } else { self.call_pause };
        self.next_call_at = Some(now + pause);
    }

    /// Returns why the peer is not connected. The mere lack of an answer is reported only if `is_awaited`.
    pub(super) fn obstacle(&self, own: &AddressInfo, is_awaited: bool, now: Instant) -> Option<Obstacle> {
        let waited = now.saturating_duration_since(self.first_tried_at?);
        let remote = &self.record.address_info;
        let is_either_dialable = own.is_dialable || remote.is_dialable;
        let have_both_ipv6 = own.ipv6.is_some() && remote.ipv6.is_some();
        // `can_punch` returns `None` if the result depends on an unknown NAT.
        let may_punch = Nat::can_punch(own.nat, remote.nat) != Some(false);
        let has_possible_path = is_either_dialable || have_both_ipv6 || may_punch;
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
