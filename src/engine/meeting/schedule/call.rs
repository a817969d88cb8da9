//! The exchange through the DHT that leads to a hole punch with one peer, once this node has the peer's address
//! record. It does no I/O and takes the time as an argument.
//!
//! A *signal* is a record that a node writes to the other's signalling slot: either a call or an answer.
//!
//! ```text
//!   caller                                                  callee
//!   reads the record, and opens its NAT
//!           ── call, to the callee's signalling slot ──▶    opens its NAT, and dials
//!   dials   ◀── answer, to the caller's signalling slot ──
//! ```
//! No packet may reach the far NAT before that NAT is open. So a node dials only after a signal that names its
//! present record, and replies to any other signal with a call of its own. A signalling slot is new at each start,
//! so a signal proves that its writer is online whatever the clocks say. The writer of an expired record is called,
//! but gets no packet.

use std::time::{Duration, Instant};

use super::{Time, Want, Wish};
use crate::{
    base::backoff::Backoff,
    engine::meeting::{
        Obstacle, limits,
        peer_record::{PeerRecord, Place, Purpose},
    },
    net::nat::hole_punch::{Stage, udp::Nat},
};

/// Pauses between the calls to one peer.
const CALLS: Backoff = Backoff { first: limits::CALL_FIRST, most: limits::CALL_MOST };

/// The state of the exchange with the other end of a relation.
pub(super) struct Other {
    /// The peer's latest record.
    pub(super) card: PeerRecord,
    /// When the record was read, or found to be republished.
    heard: Instant,
    /// Whether the record is a signal to which this node has not replied.
    is_pending: bool,
    /// Whether the connections to the peer have been checked since that signal.
    is_checked: bool,
    /// When this node last opened its NAT towards the record's address.
    opened: Option<Instant>,
    /// When this node first tried to reach the peer at that address.
    tried: Option<Instant>,
    /// Whether the peer has sent a signal since then.
    has_rung: bool,
    /// Whether the record came from a room's shared slot, and the peer has not been called yet.
    pub(super) is_from_board: bool,
    /// When to call again. `None` means at once.
    again: Option<Instant>,
    /// The pause between calls, which grows with each call.
    pause: Duration,
}

/// The next step of the exchange.
#[derive(Default)]
pub(super) struct Step {
    /// The stage of the hole punch to perform, if any.
    pub(super) stage: Option<Stage>,
    /// The signal to send, if any: its purpose, and its value for [`PeerRecord::opened`].
    pub(super) ring: Option<(Purpose, u32)>,
    /// Whether the peer is likely online.
    pub(super) is_promising: bool,
}

impl Other {
    /// Returns the state after a record has been read. The `former` state is kept if the peer's addresses and its
    /// signalling slot are unchanged.
    pub(super) fn after(former: Option<Other>, card: PeerRecord, now: Instant) -> Self {
        let is_pending = card.purpose != Purpose::Listing;
        let is_same = |former: &Other| {
            let PeerRecord { peer, number, bell, place, .. } = &former.card;
            (peer, number, bell, place) == (&card.peer, &card.number, &card.bell, &card.place)
        };
        match former.filter(is_same) {
            Some(former) if is_pending => {
                // The time before the peer's first signal says nothing about the NATs.
                let tried = if former.has_rung { former.tried } else { None };
                Other { card, heard: now, is_pending, is_checked: false, has_rung: true, tried, ..former }
            }
            Some(former) if former.is_pending => former,
            // The peer has republished the record, so it is still online.
            Some(former) if !former.has_rung && card.expires != former.card.expires => {
                Other { card, heard: now, again: None, pause: Duration::ZERO, ..former }
            }
            Some(former) => Other { card, heard: now, ..former },
            None => Other {
                card,
                heard: now,
                is_pending,
                is_checked: false,
                opened: None,
                tried: None,
                has_rung: is_pending,
                is_from_board: false,
                again: None,
                pause: Duration::ZERO,
            },
        }
    }

    /// Forgets earlier attempts, because the peer is wanted anew or this node's address has changed.
    pub(super) fn begin(&mut self) {
        self.opened = None;
        self.tried = None;
        self.again = None;
        self.pause = Duration::ZERO;
        self.has_rung = self.is_pending;
    }

    /// Whether `record` is a listing that is older than a record that was just read. This holds only briefly, since
    /// the writer's clock may have been set back.
    pub(super) fn outdates(&self, card: &PeerRecord, now: Instant) -> bool {
        card.purpose == Purpose::Listing
            && card.expires < self.card.expires
            && now < self.heard + limits::CALL_PATIENCE
    }

    /// Whether the record was read so long ago that it should be dropped.
    pub(super) fn is_forgotten(&self, now: Instant) -> bool {
        now >= self.heard + limits::CARD_AGE
    }

    /// Notes that the peer is connected. Returns `true` once if the peer has called nevertheless, so that the
    /// connection should be checked. The call stays pending in case the connection closes.
    pub(super) fn on_connected(&mut self) -> bool {
        if self.card.purpose != Purpose::Call {
            self.is_pending = false;
        }
        self.begin();
        let needs_check = self.is_pending && !self.is_checked;
        if needs_check {
            self.is_checked = true;
        }
        needs_check
    }

    /// Whether this node keeps calling the peer. It gives up on a missing member, which calls when it returns.
    fn is_called(&self, want: Want) -> bool {
        want == Want::Awaited || want == Want::Missing && (self.has_rung || self.pause < limits::CALL_LAST)
    }

    /// Returns when the next call is due.
    pub(super) fn due(&self, want: Want) -> Option<Instant> {
        if self.is_called(want) { self.again } else { None }
    }

    /// Advances the exchange, and returns what to send now. `number` is that of this node's record.
    pub(super) fn step(&mut self, wish: &Wish, number: u32, Time { now, seconds }: Time) -> Step {
        let is_recent = |at: Instant| now < at + limits::CALL_PATIENCE;
        let is_rung = std::mem::take(&mut self.is_pending) && is_recent(self.heard);
        let stage = match self.again {
            _ if is_rung && self.card.opened == number => Some(Stage::Go),
            _ if is_rung => Some(Stage::Open),
            _ if !self.is_called(wish.want) => return Step::default(),
            Some(again) if now < again => return Step::default(),
            // Repeated calls send no packets, so a record without a node behind it costs its network only one dial.
            Some(_) => None,
            None => self.card.is_fresh(seconds).then_some(Stage::Open),
        };
        let is_first = self.tried.is_none();
        self.tried.get_or_insert(now);
        if stage.is_some() {
            self.opened = Some(now);
        }
        if !is_rung || is_first {
            self.pause = CALLS.after(self.pause);
        }
        self.again = Some(now + self.pause.max(if is_rung { limits::CALL_REST } else { Duration::ZERO }));
        let purpose = match (stage, self.card.purpose) {
            (Some(Stage::Go), Purpose::Call) => Some(Purpose::Answer),
            (Some(Stage::Go), _) => None,
            // Anybody can read a call of an open relation, and a dial is enough.
            (Some(_), _) if wish.is_open && self.card.place.is_dialable && !is_rung => None,
            _ => Some(Purpose::Call),
        };
        let opened = if self.opened.is_some_and(is_recent) { self.card.number } else { 0 };
        let is_promising = std::mem::take(&mut self.is_from_board) || self.has_rung;
        Step { stage, ring: purpose.map(|purpose| (purpose, opened)), is_promising }
    }

    /// Returns why the peer is not connected. The mere lack of an answer is reported only if `is_awaited`.
    pub(super) fn obstacle(&self, own: &Place, is_awaited: bool, now: Instant) -> Option<Obstacle> {
        let waited = now.saturating_duration_since(self.tried?);
        let remote = &self.card.place;
        let has_way = own.is_dialable
            || remote.is_dialable
            || (own.ipv6.is_some() && remote.ipv6.is_some())
            || Nat::can_punch(own.nat, remote.nat) != Some(false);
        if self.has_rung && !has_way && waited >= limits::READ_QUICK {
            Some(Obstacle::RandomPorts)
        } else if waited < limits::CALL_PATIENCE {
            None
        } else if self.has_rung {
            Some(Obstacle::NoPath)
        } else {
            is_awaited.then_some(Obstacle::NoAnswer)
        }
    }
}
