//! The exchange with one peer whose card this node has. Pure.
//!
//! ```text
//!   caller                                      callee
//!   reads the card, and opens its NAT
//!           ── call, into the card's bell ──▶   opens its NAT, and dials
//!   dials   ◀── answer, into the caller's ───
//! ```
//! No packet may reach the far NAT before that one is open. So a node dials only after a ring that names its present card.
//! It replies to any other ring with a call of its own. A bell is new at each start, so a ring proves that its writer is
//! there whatever the clocks say; an expired card is rung, but gets no packet.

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

const CALLS: Backoff = Backoff { first: limits::CALL_FIRST, most: limits::CALL_MOST };

/// The other end of a relation.
pub(super) struct Other {
    /// The latest one.
    pub(super) card: PeerRecord,
    /// When it was read, or found to be put again.
    heard: Instant,
    /// It is a ring to which this node has not replied.
    is_pending: bool,
    /// The connections to its writer were checked after it.
    is_checked: bool,
    /// When this node last opened its NAT towards it.
    opened: Option<Instant>,
    /// When this node first tried to reach the peer there.
    tried: Option<Instant>,
    /// Since then the peer has rung.
    has_rung: bool,
    /// The card was on a board, and has not been called yet.
    pub(super) is_from_board: bool,
    /// When to call again, and the pause before that. `None`: at once.
    again: Option<Instant>,
    pause: Duration,
}

/// What to do now.
#[derive(Default)]
pub(super) struct Step {
    pub(super) stage: Option<Stage>,
    /// With the value for [`PeerRecord::opened`].
    pub(super) ring: Option<(Purpose, u32)>,
    /// The peer is likely online.
    pub(super) is_promising: bool,
}

impl Other {
    /// The state after a card has been read.
    pub(super) fn after(former: Option<Other>, card: PeerRecord, now: Instant) -> Self {
        let is_pending = card.purpose != Purpose::Listing;
        let is_same = |former: &Other| {
            let PeerRecord { peer, number, bell, place, .. } = &former.card;
            (peer, number, bell, place) == (&card.peer, &card.number, &card.bell, &card.place)
        };
        match former.filter(is_same) {
            Some(former) if is_pending => {
                // The time before its first ring says nothing of the NATs.
                let tried = former.tried.filter(|_| former.has_rung);
                Other { card, heard: now, is_pending, is_checked: false, has_rung: true, tried, ..former }
            }
            Some(former) if former.is_pending => former,
            // Its writer has put it again, and so is still there.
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

    /// The peer is wanted anew, or this node has moved.
    pub(super) fn begin(&mut self) {
        self.opened = None;
        self.tried = None;
        self.again = None;
        self.pause = Duration::ZERO;
        self.has_rung = self.is_pending;
    }

    /// Whether a listed card is older than the one that was just heard. Later on, the writer's clock may have been set back.
    pub(super) fn outdates(&self, card: &PeerRecord, now: Instant) -> bool {
        card.purpose == Purpose::Listing
            && card.expires < self.card.expires
            && now < self.heard + limits::CALL_PATIENCE
    }

    pub(super) fn is_forgotten(&self, now: Instant) -> bool {
        now >= self.heard + limits::CARD_AGE
    }

    /// The peer is connected. Returns whether that is in doubt: then its call waits for the connection to close.
    pub(super) fn on_connected(&mut self) -> bool {
        self.is_pending &= self.card.purpose == Purpose::Call;
        self.begin();
        self.is_pending && !std::mem::replace(&mut self.is_checked, true)
    }

    /// Whether this node calls when that is due. A missing member that returns calls by itself.
    fn is_called(&self, want: Want) -> bool {
        want == Want::Awaited || want == Want::Missing && (self.has_rung || self.pause < limits::CALL_LAST)
    }

    pub(super) fn due(&self, want: Want) -> Option<Instant> {
        self.again.filter(|_| self.is_called(want))
    }

    /// `number`: that of this node's card.
    pub(super) fn step(&mut self, wish: &Wish, number: u32, Time { now, seconds }: Time) -> Step {
        let is_recent = |at: Instant| now < at + limits::CALL_PATIENCE;
        let is_rung = std::mem::take(&mut self.is_pending) && is_recent(self.heard);
        let stage = match self.again {
            _ if is_rung && self.card.opened == number => Some(Stage::Go),
            _ if is_rung => Some(Stage::Open),
            _ if !self.is_called(wish.want) => return Step::default(),
            Some(again) if now < again => return Step::default(),
            // One card that nobody stands behind costs its network one dial.
            Some(_) => None,
            None => self.card.is_fresh(seconds).then_some(Stage::Open),
        };
        let is_first = self.tried.is_none();
        self.tried.get_or_insert(now);
        self.opened = stage.map(|_| now).or(self.opened);
        if !is_rung || is_first {
            self.pause = CALLS.after(self.pause);
        }
        self.again = Some(now + self.pause.max(if is_rung { limits::CALL_REST } else { Duration::ZERO }));
        let purpose = match (stage, self.card.purpose) {
            (Some(Stage::Go), Purpose::Call) => Some(Purpose::Answer),
            (Some(Stage::Go), _) => None,
            // Anybody can read what is rung there, and a dial is enough.
            (Some(_), _) if wish.is_open && self.card.place.is_dialable && !is_rung => None,
            _ => Some(Purpose::Call),
        };
        let opened = if self.opened.is_some_and(is_recent) { self.card.number } else { 0 };
        let is_promising = std::mem::take(&mut self.is_from_board) || self.has_rung;
        Step { stage, ring: purpose.map(|purpose| (purpose, opened)), is_promising }
    }

    /// Why the peer is not connected. `is_awaited`: its mere absence is worth a word.
    pub(super) fn obstacle(&self, own: &Place, is_awaited: bool, now: Instant) -> Option<Obstacle> {
        let waited = now.saturating_duration_since(self.tried?);
        let other = &self.card.place;
        let has_way = own.is_dialable
            || other.is_dialable
            || own.ipv6.is_some() && other.ipv6.is_some()
            || Nat::can_punch(own.nat, other.nat) != Some(false);
        match self.has_rung {
            true if !has_way && waited >= limits::READ_QUICK => Some(Obstacle::RandomPorts),
            _ if waited < limits::CALL_PATIENCE => None,
            true => Some(Obstacle::NoPath),
            false => is_awaited.then_some(Obstacle::NoAnswer),
        }
    }
}
