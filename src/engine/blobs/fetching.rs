//! Fetching: which peer is asked for which body, and when.
//!
//! A search goes in rounds. Each asks the author if that is a neighbour, and the other neighbours. From the second one on it also
//! dials the author and one more member, since the neighbours may be too old or too small for the body.

use std::{cmp::Reverse, io, sync::Arc};

use libp2p::{PeerId, Stream};

use super::{
    Blobs, Outcome, View,
    cache::{Draft, Entry, Full, Need, Rank, State},
    limits,
    wire::{self, Question},
};
use crate::{
    base::{
        backoff::Backoff,
        logs,
        metrics::BodyLoss,
        model::{Room, cursor::author_of},
        timeout::io_timeout,
    },
    engine::{
        api::{Pieces, Refusal},
        limits::HISTORY_YOUNG,
    },
    net::{limits::STREAMS_PER_PEER, protocols::Lease, unread::bulk::mark_bulk},
};

const RETRY: Backoff = Backoff::with_doublings(limits::BODY_RETRY, limits::BODY_ROUNDS);

/// A question of this node.
pub(super) struct Call {
    pub(super) peer: PeerId,
    pub(super) room: Room,
    pub(super) question: Question,
    lease: Lease,
}

impl Blobs {
    /// Asks for the bodies whose time has come: first those for which clients wait, then retained ones, and the latest first.
    pub(super) fn poll_searches(&mut self, view: &View<'_>) {
        let now = view.now;
        let mut due = Vec::new();
        let mut running = 0;
        for at in 0..self.cache.entries.len() {
            let entry = &mut self.cache.entries[at];
            entry.waiters.retain(|(answer, _)| !answer.is_closed());
            if entry.waiters.first().is_some_and(|(_, give_up)| *give_up <= now) {
                entry.answer(&Err(Refusal::NoBody(entry.id.size)));
            }
            running += usize::from(entry.search.is_asking);
            match entry.search.due.filter(|_| !entry.search.is_asking) {
                Some(_) if entry.need() == Need::Keeping && entry.rank() == Rank::Spare => {
                    entry.search.due = None
                }
                Some(time) if time > now => self.wake_at(time),
                Some(_) => due.push(at),
                None => {}
            }
        }
        due.sort_by_key(|at| {
            let entry = &self.cache.entries[*at];
            (entry.waiters.first().map(|(_, give_up)| Reverse(*give_up)), entry.rank(), entry.recency())
        });
        // The end of any task brings the node back here.
        for at in due.into_iter().rev() {
            let is_read = self.cache.entries[at].need() == Need::Reading;
            if running < limits::BODY_FETCHES << usize::from(is_read) {
                running += usize::from(self.search(at, view));
            }
        }
    }

    /// Returns whether a peer is asked.
    fn search(&mut self, at: usize, view: &View<'_>) -> bool {
        let entry = &self.cache.entries[at];
        let mut holders = (1..).zip(Self::holders(entry, view)).skip(entry.search.asked);
        let Some((asked, peer)) = holders.find(|(_, peer)| !self.is_shunned(peer)) else {
            self.end_round(at, view);
            return false;
        };
        if self.is_busy(&peer) {
            return false;
        }
        // Nothing is evicted before a holder is found.
        if !entry.takes_room()
            && let Err(full) = self.cache.victims(at, entry.need(), view.now)
        {
            self.on_full(at, full, view);
            return false;
        }
        let room = entry.room.clone();
        let question = Question::Get { id: entry.id, has_hashes: entry.takes_room() };
        let search = &mut self.cache.entries[at].search;
        search.is_asking = true;
        search.asked = asked;
        self.call(peer, room, question, view);
        true
    }

    /// The peers of the present round.
    fn holders(entry: &Entry, view: &View<'_>) -> Vec<PeerId> {
        let mut peers = view.neighbours(&entry.room);
        let round = entry.search.round as usize;
        let mut far = Vec::new();
        if round > 0 && (!entry.search.is_near || entry.search.round >= limits::BODY_ROUNDS) {
            let members =
                view.rooms.membership().members(&entry.room).into_iter().flat_map(|members| members.iter());
            far.extend(members.map(|(peer, _)| *peer).filter(|peer| !peers.contains(peer)));
        }
        // Each node begins elsewhere.
        let start = author_of(&view.rooms.membership().local()) as usize >> 2;
        for (peers, most) in [(&mut peers, usize::MAX), (&mut far, 2)] {
            let turn = (start + round) % peers.len().max(1);
            peers.rotate_left(turn);
            if let Some(at) = peers.iter().position(|peer| entry.source == Some(*peer)) {
                peers[..=at].rotate_right(1);
            }
            peers.truncate(most);
        }
        in_turn(peers, &far, entry.is_young(view))
    }

    /// No peer of a round has sent the rest of a body.
    fn end_round(&mut self, at: usize, view: &View<'_>) {
        let now = view.now;
        let entry = &mut self.cache.entries[at];
        let is_young = entry.is_young(view);
        let is_current = entry.rank() == Rank::Current;
        // An old body is where it is, but a young one may be on its way, and so may the neighbours.
        let is_near =
            std::mem::take(&mut entry.search.is_near) && entry.search.round < limits::BODY_ROUNDS_NEAR;
        let may_come = is_young || is_near || view.neighbours(&entry.room).is_empty();
        if is_near {
            entry.since = now;
        }
        let is_missing = entry.search.round > 0 && (!may_come || now >= entry.since + limits::BODY_PATIENCE);
        let is_loss = is_missing && (is_young || is_current || !entry.waiters.is_empty());
        if is_missing {
            entry.answer(&Err(Refusal::NoBody(entry.id.size)));
        }
        let search = &mut entry.search;
        let most = if entry.waiters.is_empty() && !is_near { RETRY.most } else { limits::BODY_FRESH };
        let due = now + RETRY.nth(search.round).min(most);
        let goes_on = !is_missing || (is_young || is_current) && search.round < limits::BODY_ROUNDS;
        search.due = goes_on.then_some(due);
        search.round = search.round + 1;
        search.asked = 0;
        if is_loss && !std::mem::replace(&mut search.is_reported, true) {
            self.losses.add(BodyLoss::Missing);
        }
        // Holders evict the oldest first, so the thousands of a camera's earlier snapshots are gone, too.
        let author = entry.author;
        let time = entry.time;
        for other in self.cache.entries.iter_mut().filter(|_| !goes_on && !is_loss) {
            if other.author == author && other.time < time && other.waiters.is_empty() && !other.is_precious()
            {
                other.search.due = None;
            }
        }
        self.wake_at(due);
    }

    fn on_full(&mut self, at: usize, Full { most, will_pass }: Full, view: &View<'_>) {
        let now = view.now;
        let entry = &mut self.cache.entries[at];
        if will_pass && now < entry.since + limits::BODY_SPARED {
            entry.search.due = Some(now + limits::BODY_LOOK);
            entry.search.asked = 0;
            return self.wake_at(now + limits::BODY_LOOK);
        }
        // That older values do not fit is the meaning of a budget.
        let is_loss = entry.is_young(view) || entry.rank() == Rank::Current || !entry.waiters.is_empty();
        entry.search.due = None;
        entry.answer(&Err(Refusal::TooLarge { size: entry.id.size, most }));
        if is_loss && !std::mem::replace(&mut entry.search.is_reported, true) {
            self.losses.add(BodyLoss::Skipped);
        }
    }

    /// Asks a peer, which is dialled if need be. [`Self::on_answer`] follows.
    pub(super) fn call(&mut self, peer: PeerId, room: Room, question: Question, view: &View<'_>) {
        let topic = view.rooms.membership().wire_name(&room);
        let pass = view.rooms.membership().pass(&room, &peer);
        let call = Call { peer, room, question, lease: self.streams.lease(peer) };
        self.called.push(peer);
        self.protocol.spawn(async move {
            let ask = async {
                let topic = topic.ok_or(io::ErrorKind::NotFound)?;
                let mut stream = call.lease.open(wire::PROTOCOL).await?;
                let answer = wire::ask(&mut stream, &topic, &pass, &call.question.encode()).await?;
                Ok((stream, answer))
            };
            let answer = io_timeout(limits::BODY_SILENCE, ask).await;
            Outcome::Answered(call, answer)
        });
    }

    pub(super) fn on_answer(&mut self, call: Call, answer: io::Result<(Stream, Vec<u8>)>, view: &View<'_>) {
        let Question::Get { id, .. } = call.question else {
            self.on_offer_answered(&call, answer.as_ref().ok().map(|(_, statuses)| &**statuses), view.now);
            return self.hang_up(&call, answer.err(), view);
        };
        // An entry stays while a peer is asked for it.
        let Some(at) = self.cache.find(&call.room, id) else { return self.hang_up(&call, None, view) };
        let draft = answer.and_then(|(stream, answer)| Ok(self.draft(at, &answer, view)?.zip(Some(stream))));
        let Ok(Some((mut draft, mut stream))) = draft else {
            self.cache.entries[at].search.is_asking = false;
            return self.hang_up(&call, draft.err(), view);
        };
        self.cache.entries[at].state = State::Pulled;
        self.protocol.spawn(async move {
            mark_bulk(&mut stream);
            let before = draft.count;
            let result = wire::pull(&mut stream, &mut draft).await;
            draft.has_grown = draft.count > before;
            Outcome::Pulled(call, draft, result)
        });
    }

    /// What to add the pieces to. `None`: the peer has none, or there is no room for them.
    fn draft(&mut self, at: usize, answer: &[u8], view: &View<'_>) -> io::Result<Option<Box<Draft>>> {
        let entry = &mut self.cache.entries[at];
        let Some((&wire::HOLDS, hashes)) = answer.split_first() else {
            entry.search.is_near |= answer == [wire::FETCHES];
            return Ok(None);
        };
        if let State::Partial(draft) = std::mem::replace(&mut entry.state, State::Absent) {
            return Ok(Some(draft));
        }
        let pieces = Pieces::new(entry.id, hashes.into()).ok_or(io::ErrorKind::InvalidData)?;
        let need = entry.need();
        if let Err(full) = self.make_room(at, need, view.now) {
            self.on_full(at, full, view);
            return Ok(None);
        }
        Ok(self.begin_draft(at, pieces))
    }

    pub(super) fn on_pulled(
        &mut self,
        call: &Call,
        draft: Box<Draft>,
        result: io::Result<()>,
        view: &View<'_>,
    ) {
        if let Some(at) = self.cache.find(&call.room, draft.pieces.id) {
            let entry = &mut self.cache.entries[at];
            entry.search.is_asking = false;
            if draft.has_grown {
                entry.since = view.now;
                entry.search.round = 0;
            }
            if draft.count == draft.pieces.count() {
                self.complete(at, Arc::new(draft.pieces), view.now);
            } else if let Err(e) = &result
                && e.kind() == io::ErrorKind::StorageFull
            {
                self.release(at);
                self.on_write_failure(e, view.now);
            } else {
                entry.state = State::Partial(draft);
            }
        }
        self.hang_up(call, result.err(), view);
    }

    fn hang_up(&mut self, call: &Call, error: Option<io::Error>, view: &View<'_>) {
        if let Some(at) = self.called.iter().position(|peer| *peer == call.peer) {
            self.called.swap_remove(at);
        }
        let Some(error) = error else { return };
        logs::debug!("{} has not answered about a body of '{}': {error}", call.peer, call.room);
        let time = match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::Unsupported => limits::BODY_SHUNNED,
            io::ErrorKind::TimedOut if view.neighbours(&call.room).contains(&call.peer) => {
                limits::BODY_SILENCE
            }
            io::ErrorKind::TimedOut => limits::BODY_SHUNNED,
            _ => return,
        };
        self.shunned.push((call.peer, view.now + time));
    }

    pub(super) fn is_shunned(&self, peer: &PeerId) -> bool {
        self.shunned.iter().any(|(other, _)| other == peer)
    }

    /// Whether a peer would end one of this node's streams for another one.
    pub(super) fn is_busy(&self, peer: &PeerId) -> bool {
        self.called.iter().filter(|other| *other == peer).count() >= STREAMS_PER_PEER
    }
}

/// A dial in vain takes [`limits::BODY_SILENCE`]. Meanwhile a young body may reach a neighbour, so they are asked again after each.
pub(super) fn in_turn(mut neighbours: Vec<PeerId>, far: &[PeerId], is_young: bool) -> Vec<PeerId> {
    let again = if is_young { neighbours.len() } else { 0 };
    for peer in far {
        neighbours.push(*peer);
        (0..again).for_each(|at| neighbours.push(neighbours[at]));
    }
    neighbours
}

impl Entry {
    /// Whether a peer that asks for the body had better wait for this node than dial others. The first round counts, in which
    /// the node asks the author. Later ones do not, or two nodes would wait for each other.
    pub(super) fn is_coming(&self) -> bool {
        matches!(self.state, State::Pulled) || self.search.is_asking && self.search.round == 0
    }

    fn need(&self) -> Need {
        if self.waiters.is_empty() { Need::Keeping } else { Need::Reading }
    }

    /// Whether it was said a moment ago.
    pub(super) fn is_young(&self, view: &View<'_>) -> bool {
        self.said.is_some_and(|said| view.now < said + HISTORY_YOUNG)
    }
}
