//! Members that may be gone without a goodbye. Pure.
//!
//! Who loses a neighbour (in a large room: of its mesh) asks the room for it, and it is gone unless it answers with an announcement.
//! So a quiet room has no traffic for this, and a member that asks for a live one achieves nothing. Members of 0.1 and 0.2 do not
//! answer: only their own neighbours doubt them, and only in a small room.
//!
//! A member with a [pulse](crate::engine::pulse) has less time, and is doubted even while it is connected.
//!
//! A member that can send but not receive misses beats, and so asks the room for living neighbours. Each of those pings it in
//! return, and doubts it if the ping gets no answer.

use std::time::{Duration, Instant};

use libp2p::PeerId;

use super::{Member, Members};
use crate::{
    base::model::{OfflineAfter, Timestamp},
    engine::{limits::PRESENCE_ADDRESSES, rooms::limits},
    net::gossip::limits::DEAD_LINK,
};

/// How long the lines of a failed member do not bring it back. A node that receives nothing can go on sending until its
/// connections time out.
const FAILURE_MEMORY: Duration = DEAD_LINK;

/// The most failed members that are remembered for that, which bounds the memory that made-up members can take.
const FAILURES_REMEMBERED: usize = 32;

#[derive(Default)]
pub(super) struct Suspicions {
    all: Vec<Suspicion>,
    /// When a doubt last ended a membership.
    dropped: Option<Instant>,
    /// That may have been because this node itself was cut off.
    was_cut_off: bool,
    /// The least time that members with a pulse get at present.
    patience: Option<OfflineAfter>,
    /// Questions that have turned out to be needless, since [`Members::take_needless_doubts`].
    needless: u8,
    /// Only neighbours with a pulse are ever in doubt.
    to_ping: Vec<PeerId>,
    /// The author of the latest needless question, unless that was this node.
    needless_asker: Option<PeerId>,
    /// The members with a pulse that have failed lately, each with the time of its failure. The oldest comes first.
    failed: Vec<(PeerId, Instant)>,
}

struct Suspicion {
    peer: PeerId,
    /// [`Member::announced`] when it began.
    announced: Timestamp,
    end: Instant,
    /// When this node asks for it. It does so twice, since the first question may find the room still in parts.
    ask: Option<Instant>,
    /// Somebody has asked for it, so the end is fixed.
    is_asked: bool,
    /// The member that has asked first, unless that was this node.
    asker: Option<PeerId>,
}

impl Member {
    fn answers(&self) -> bool {
        self.announced != Timestamp::default() || self.pulse.is_some()
    }

    /// The connection of a neighbour without a pulse shows when it is gone.
    fn may_be_doubted(&self) -> bool {
        !self.neighbour || self.pulse.is_some()
    }

    /// How long it has to answer.
    fn wait(&self, patience: Option<OfflineAfter>) -> Duration {
        self.pulse.map_or(limits::MISSING_WAIT, |pulse| patience.unwrap_or(pulse).max(pulse).answer())
    }
}

impl Suspicion {
    /// Whether the member has shown no sign since. This is looked at late, so that a message costs nothing more.
    fn holds(&self, member: &Member) -> bool {
        let is_silent = member.answers() || member.last_message + limits::MISSING_WAIT <= self.end;
        member.may_be_doubted() && member.announced == self.announced && is_silent
    }
}

impl Members {
    /// A member's announcement shows `time`, and this node's clock `own`. A small difference may be the time on the way.
    pub(crate) fn compare_clock(&mut self, peer: &PeerId, time: Timestamp, own: Timestamp) {
        let skew =
            if time.is_near(own, limits::MISSING_AGE) { 0 } else { time.bits().wrapping_sub(own.bits()) };
        self.all.get_mut(peer).into_iter().for_each(|member| member.skew = skew);
    }

    /// What this node's clock showed when that of a member showed `time`.
    pub(crate) fn own_time(&self, peer: &PeerId, time: Timestamp) -> Timestamp {
        Timestamp::from_bits(time.bits().wrapping_sub(self.all.get(peer).map_or(0, |member| member.skew)))
    }

    /// A member has announced itself. `time`: none for one that does not answer.
    pub(crate) fn announced(&mut self, peer: &PeerId, time: Option<Timestamp>, pulse: Option<OfflineAfter>) {
        if let Some(member) = self.all.get_mut(peer) {
            self.doubts.failed.retain(|(failed, _)| failed != peer);
            let answered = self
                .doubts
                .all
                .iter()
                .find(|doubt| doubt.peer == *peer && doubt.is_asked && doubt.holds(member));
            let is_asked = answered.is_some();
            // A member that receives nothing asks for all others. That is no sign of a strained room, so it counts once.
            let asker = answered.and_then(|doubt| doubt.asker);
            let is_repeated = asker.is_some() && asker == self.doubts.needless_asker;
            if is_asked {
                self.doubts.needless_asker = asker;
            }
            // A newcomer just after a failure is most likely the member that was given up.
            let is_back =
                !member.answers() && self.doubts.dropped.is_some_and(|time| member.joined < time + DEAD_LINK);
            self.doubts.needless =
                self.doubts.needless.saturating_add((is_asked && !is_repeated || is_back).into());
            // While late answers keep coming in a strained room, the other members' answers may be behind them.
            if is_asked && member.pulse.is_some() && self.doubts.patience > member.pulse {
                let end = member.last_message + member.wait(self.doubts.patience);
                self.doubts.all.iter_mut().for_each(|doubt| doubt.end = doubt.end.max(end));
            }
            member.announced = time.unwrap_or_default();
            member.pulse = pulse;
        }
    }

    pub(crate) fn has_pulse(&self, peer: &PeerId) -> bool {
        self.all.get(peer).is_some_and(|member| member.pulse.is_some())
    }

    /// A beat of a member has not come, or the answer to a ping. If all neighbours are in doubt, so are the members behind them.
    pub(crate) fn on_silent(&mut self, silent: &PeerId, now: Instant) {
        if !self.has_pulse(silent) {
            return;
        }
        let is_cut_off = self
            .iter_neighbours()
            .all(|peer| peer == silent || self.doubts.all.iter().any(|doubt| doubt.peer == *peer));
        for (peer, member) in self.all.iter().filter(|(peer, _)| is_cut_off || *peer == silent) {
            self.doubts.add(peer, member, now, true);
        }
    }

    /// A neighbour has answered this node itself.
    pub(crate) fn on_alive(&mut self, peer: &PeerId) {
        self.doubts.all.retain(|doubt| doubt.peer != *peer);
    }

    /// A member has asked the room for this node, and so may be unable to receive. If it is a neighbour, a ping will show that.
    pub(crate) fn on_missed_by(&mut self, asker: &PeerId) {
        if self.is_neighbour(asker) && self.has_pulse(asker) && !self.doubts.to_ping.contains(asker) {
            self.doubts.to_ping.push(*asker);
        }
    }

    /// Whether a peer has failed so recently that only an announcement brings it back. A line does not show that it receives.
    pub(crate) fn has_just_failed(&self, peer: &PeerId, now: Instant) -> bool {
        self.doubts.failed.iter().any(|(failed, time)| failed == peer && now < *time + FAILURE_MEMORY)
            && self.member(peer).is_none()
    }

    pub(crate) fn take_needless_doubts(&mut self) -> u8 {
        std::mem::take(&mut self.doubts.needless)
    }

    /// The least time between two answers of this node to the room.
    pub(crate) fn answer_pause(&self) -> Duration {
        self.doubts.patience.map_or(limits::MISSING_ANSWER, |own| own.ping().min(limits::MISSING_ANSWER))
    }

    /// More patience also extends the doubts that are running.
    pub(crate) fn set_patience(&mut self, patience: OfflineAfter) {
        let before = self.doubts.patience.replace(patience).unwrap_or(patience);
        self.doubts
            .all
            .iter_mut()
            .for_each(|doubt| doubt.end += patience.answer().saturating_sub(before.answer()));
    }

    /// The neighbours to ping since the last call: those for which the room was asked, since a ping may end the doubt sooner
    /// than gossip, and those that have asked for this node.
    pub(crate) fn take_doubted_neighbours(&mut self) -> Vec<PeerId> {
        std::mem::take(&mut self.doubts.to_ping)
    }

    /// A neighbour has [disconnected](Self::disconnected). Those that are no neighbours may have hung on it.
    ///
    /// A connection outside of the mesh has most likely been pruned. If its member is dead, those of that member's mesh ask.
    pub(crate) fn on_lost(&mut self, lost: &PeerId, was_in_mesh: bool, now: Instant) {
        let count = self.all.len();
        let doubts = &mut self.doubts;
        doubts.was_cut_off |=
            self.neighbours == 0 && doubts.dropped.is_some_and(|time| now < time + DEAD_LINK);
        doubts.all.retain(|doubt| doubt.peer != *lost);
        let fiftieths = fastrand::u32(50..150);
        let most = if was_in_mesh { limits::WATCHED_MEMBERS } else { limits::FEW_MEMBERS };
        for (peer, member) in self.all.iter().filter(|(_, member)| count <= most && !member.neighbour) {
            let ask = now + member.pulse.map_or(limits::MISSING_DELAY, OfflineAfter::ping) / 50 * fiftieths;
            let is_lost = peer == lost;
            let is_few = count <= limits::FEW_MEMBERS;
            if is_lost && is_few || member.answers() && (is_lost || is_few) {
                doubts.add(peer, member, if member.answers() { ask } else { now }, member.answers());
            }
        }
    }

    /// The room was asked for a member. `question`: the author and the time of another member's question, which a later
    /// announcement has answered.
    pub(crate) fn on_asked(&mut self, peer: &PeerId, question: Option<(PeerId, Timestamp)>, now: Instant) {
        let (asker, time) = question.unzip();
        // A neighbour's announcement may never have come this far. The one who asks has had it.
        if let Some(member) = self.all.get_mut(peer).filter(|member| !member.answers() && !member.is_older) {
            member.pulse = self.doubts.patience;
        }
        let is_open = |member: &&Member| member.answers() && time.is_none_or(|time| member.announced < time);
        let Some(member) = self.all.get(peer).filter(is_open) else { return };
        let wait = member.wait(self.doubts.patience);
        let Some(doubt) = self.doubts.add(peer, member, now, false) else { return };
        if !std::mem::replace(&mut doubt.is_asked, true) {
            doubt.asker = asker;
            doubt.end = now + wait;
            doubt.ask = time.is_none().then_some(now + wait / 2);
            self.doubts.to_ping.extend(member.neighbour.then_some(*peer));
        } else if time.is_none() {
            doubt.ask = None;
        }
    }

    pub(crate) fn next_doubt(&self) -> Option<Instant> {
        self.doubts.all.iter().map(|doubt| doubt.ask.map_or(doubt.end, |ask| ask.min(doubt.end))).min()
    }

    /// The members to ask for now. They come again until [`Self::on_asked`] has had them.
    pub(crate) fn take_missing(&mut self, now: Instant) -> Vec<PeerId> {
        let all = &self.all;
        let doubts = &mut self.doubts.all;
        let mut peers = Vec::new();
        doubts.retain(|doubt| all.get(&doubt.peer).is_some_and(|member| doubt.holds(member)));
        for doubt in doubts {
            // A node that has stood still must read the answers first.
            if let Some(pulse) = all.get(&doubt.peer).and_then(|member| member.pulse)
                && now > doubt.end + pulse.slack()
            {
                doubt.end = now + pulse.answer();
            }
            if doubt.ask.is_some_and(|ask| ask <= now) && peers.len() < PRESENCE_ADDRESSES {
                peers.push(doubt.peer);
                doubt.ask = Some(now + limits::MISSING_DELAY);
            }
        }
        peers
    }

    /// A member whose time to answer is over. To be called after [`Self::take_missing`].
    pub(crate) fn next_gone(&mut self, now: Instant) -> Option<PeerId> {
        let doubts = &mut self.doubts;
        let at = doubts.all.iter().position(|doubt| doubt.end <= now)?;
        doubts.dropped = Some(now);
        doubts.was_cut_off |= self.neighbours == 0;
        let peer = doubts.all.swap_remove(at).peer;
        if self.has_pulse(&peer) {
            if self.doubts.failed.len() >= FAILURES_REMEMBERED {
                self.doubts.failed.remove(0);
            }
            self.doubts.failed.push((peer, now));
        }
        Some(peer)
    }

    /// Has this node ask all members to announce themselves, after its own next announcement.
    pub(crate) fn set_cut_off(&mut self) {
        self.doubts.was_cut_off = true;
    }

    /// Whether this node may have dropped members only because it was cut off itself. True once.
    pub(crate) fn take_cut_off(&mut self) -> bool {
        std::mem::take(&mut self.doubts.was_cut_off)
    }
}

impl Suspicions {
    /// Begins a doubt at `since`, unless one is running.
    fn add(&mut self, peer: &PeerId, member: &Member, since: Instant, asks: bool) -> Option<&mut Suspicion> {
        self.all.retain(|doubt| doubt.peer != *peer || doubt.holds(member));
        if member.may_be_doubted() && self.all.iter().all(|doubt| doubt.peer != *peer) {
            let end = since + member.wait(self.patience);
            let ask = asks.then_some(since);
            self.all.push(Suspicion {
                peer: *peer,
                announced: member.announced,
                end,
                ask,
                is_asked: false,
                asker: None,
            });
        }
        self.all.iter_mut().find(|doubt| doubt.peer == *peer)
    }
}
