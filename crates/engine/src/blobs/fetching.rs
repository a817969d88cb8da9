//! Fetches missing large payloads: decides which peer is asked for which large payload, and when.
//!
//! `at` is the index of a large payload's entry in the cache.
//!
//! A search proceeds in rounds. Each round asks the author if it is a neighbour, and then the other
//! neighbours. From the second round on, it also dials the author and one more member, because the neighbours
//! may be built without large payloads, or lack the space for this one.

use std::{cmp::Reverse, io, sync::Arc, time::Duration};

use libp2p::{PeerId, Stream};
use warren_base::{backoff::Backoff, timeout::io_timeout};
use warren_model::{Room, cursor::author_of, metrics::PayloadLoss};
use warren_net::internal::{limits::STREAMS_PER_PEER, protocols::Lease, unread::bulk::mark_bulk};
use warren_rooms::limits::HISTORY_YOUNG;

use super::{
    Blobs, Outcome, View,
    cache::{Draft, Entry, Need, NoSpace, Rank, State},
    limits,
    wire::{self, Question},
};
use crate::{
    api::{Pieces, Refusal},
    logs,
};

/// Maximum number of large payloads that are fetched at once. The limit is doubled for large payloads that
/// clients wait for.
const MAX_CONCURRENT_FETCHES: usize = 3;

/// The pause after the first round of a search. It doubles [`PAYLOAD_ROUNDS`] times, which takes seven
/// minutes in all. After that, only a new neighbour or a client makes the node ask again.
const PAYLOAD_RETRY: Duration = Duration::from_millis(100);

/// Number of rounds in which a node searches for a large payload on its own. They outlast the reboot of a
/// router that has the large payload.
const PAYLOAD_ROUNDS: u32 = 12;

/// Number of rounds, ten minutes in all, for which a node waits for a neighbour that claims to be fetching
/// the large payload. Other members are dialled after [`PAYLOAD_ROUNDS`] of them.
const NEIGHBOUR_WAIT_ROUNDS: u32 = 300;

/// How long a peer is not asked after it sent invalid data, lacked the protocol, or could not be reached. A
/// neighbour that timed out is skipped only for [`limits::PAYLOAD_SILENCE`].
const SHUN_DURATION: Duration = Duration::from_secs(60);

/// Maximum number of members that are dialled in one round: the author and one more. Each failed dial delays
/// the round.
const MAX_DIALS_PER_ROUND: usize = 2;

/// The pauses between the rounds of a search.
const RETRY: Backoff = Backoff::with_doublings(PAYLOAD_RETRY, PAYLOAD_ROUNDS);

/// How long a client waits for a large payload that makes no progress.
const PAYLOAD_PATIENCE: Duration = Duration::from_secs(15);

/// A question that this node has sent to a peer.
pub(super) struct Call {
    pub(super) peer: PeerId,
    pub(super) room: Room,
    pub(super) question: Question,
    /// While this lease exists, the node dials the peer and keeps the connection open.
    lease: Lease,
}

impl Blobs {
    /// Continues the searches that are due: first those for which clients wait, then those for retained
    /// messages, and among equals the newest.
    pub(super) fn poll_searches(&mut self, view: &View<'_>) {
        let now = view.now;
        let mut due = Vec::new();
        let mut running = 0;
        for at in 0..self.cache.entries.len() {
            let entry = &mut self.cache.entries[at];
            entry.waiters.retain(|(answer, _)| !answer.is_closed());
            if entry.waiters.first().is_some_and(|(_, deadline)| *deadline <= now) {
                entry.answer(&Err(Refusal::NoPayload(entry.id.size)));
            }
            if entry.search.is_asking {
                running += 1;
                continue;
            }
            match entry.search.due {
                // No client waits for the large payload, and its value was replaced or is not published yet.
                Some(_) if entry.need() == Need::Keeping && entry.rank() == Rank::Spare => {
                    entry.search.due = None
                }
                Some(time) if time > now => self.wake_at(time),
                Some(_) => due.push(at),
                None => {}
            }
        }
        // The most urgent search sorts last. Among waiting clients, that is the one with the earliest
        // deadline.
        due.sort_by_key(|at| {
            let entry = &self.cache.entries[*at];
            (entry.waiters.first().map(|(_, deadline)| Reverse(*deadline)), entry.rank(), entry.recency())
        });
        // Searches beyond the limit need no timer, because this runs again whenever a task finishes.
        for at in due.into_iter().rev() {
            let has_waiting_client = self.cache.entries[at].need() == Need::Reading;
            let limit = if has_waiting_client { 2 * MAX_CONCURRENT_FETCHES } else { MAX_CONCURRENT_FETCHES };
            if running >= limit {
                continue;
            }
            if self.ask_next_peer(at, view) {
                running += 1;
            }
        }
    }

    /// Asks the next peer for a large payload, or finishes the round. Returns whether a peer is being asked.
    fn ask_next_peer(&mut self, at: usize, view: &View<'_>) -> bool {
        let entry = &self.cache.entries[at];
        // The peers are numbered from 1, so a peer's number is how many have been tried once it is asked.
        let mut untried = (1..).zip(Self::peers_to_ask(entry, view)).skip(entry.search.peers_tried);
        let Some((peers_tried, peer)) = untried.find(|(_, peer)| !self.is_shunned(peer)) else {
            self.end_round(at, view);
            return false;
        };
        if self.is_busy(&peer) {
            return false;
        }
        // This only checks that the large payload would fit. Nothing is evicted until a peer is found that
        // has it.
        if !entry.uses_space()
            && let Err(no_space) = self.cache.victims(at, entry.need(), view.now)
        {
            self.on_no_space(at, no_space, view);
            return false;
        }
        let room = entry.room.clone();
        // If the node has a part of the large payload (`uses_space`), it has the hashes of all its pieces.
        let question = Question::Get { id: entry.id, has_hashes: entry.uses_space() };
        let search = &mut self.cache.entries[at].search;
        search.is_asking = true;
        search.peers_tried = peers_tried;
        self.call(peer, room, question, view);
        true
    }

    /// Returns the peers to ask in the current round, in order.
    fn peers_to_ask(entry: &Entry, view: &View<'_>) -> Vec<PeerId> {
        let mut peers = view.neighbours(&entry.room);
        let round = entry.search.round as usize;
        // The members that are not neighbours, and so have to be dialled.
        let mut to_dial = Vec::new();
        let waits_for_neighbour = entry.search.is_neighbour_fetching && entry.search.round < PAYLOAD_ROUNDS;
        if round > 0 && !waits_for_neighbour {
            let members =
                view.rooms.membership().members(&entry.room).into_iter().flat_map(|members| members.iter());
            to_dial.extend(members.map(|(peer, _)| *peer).filter(|peer| !peers.contains(peer)));
        }
        // Each node starts with a different peer, chosen by its own short ID, whose lowest two bits are
        // always 0. In both lists, the large payload's `source` (its author, or the member that offered it)
        // then moves to the front.
        let start = author_of(&view.rooms.membership().local()) as usize >> 2;
        for (peers, max_peers) in [(&mut peers, usize::MAX), (&mut to_dial, MAX_DIALS_PER_ROUND)] {
            let turn = (start + round) % peers.len().max(1);
            peers.rotate_left(turn);
            if let Some(at) = peers.iter().position(|peer| entry.source == Some(*peer)) {
                peers[..=at].rotate_right(1);
            }
            peers.truncate(max_peers);
        }
        interleave_dials(peers, &to_dial, entry.is_young(view))
    }

    /// Finishes a round in which no peer has sent the rest of a large payload, and schedules the next round
    /// or gives up.
    fn end_round(&mut self, at: usize, view: &View<'_>) {
        let now = view.now;
        let entry = &mut self.cache.entries[at];
        let is_young = entry.is_young(view);
        let is_retained = entry.rank() == Rank::Retained;
        // Waiting does not help with an old large payload. But a recent one may still be on its way to a
        // neighbour, and the neighbours may not have connected yet.
        let is_neighbour_fetching = std::mem::take(&mut entry.search.is_neighbour_fetching)
            && entry.search.round < NEIGHBOUR_WAIT_ROUNDS;
        let may_come = is_young || is_neighbour_fetching || view.neighbours(&entry.room).is_empty();
        if is_neighbour_fetching {
            entry.progress_at = now;
        }
        // The large payload is missing from the second round on, if there is no reason to expect it or the
        // search has made no progress for too long. Waiting clients are then refused. That counts as a loss
        // only if the large payload is recent, retained or awaited by a client.
        let is_stalled = now >= entry.progress_at + PAYLOAD_PATIENCE;
        let is_missing = entry.search.round > 0 && (!may_come || is_stalled);
        let is_loss = is_missing && entry.is_worth_reporting(view);
        if is_missing {
            entry.answer(&Err(Refusal::NoPayload(entry.id.size)));
        }
        let search = &mut entry.search;
        // The pauses stay short while a client waits or a neighbour is fetching the large payload.
        let max_pause = if entry.waiters.is_empty() && !is_neighbour_fetching {
            RETRY.most
        } else {
            limits::PAYLOAD_GRACE_PERIOD
        };
        let due = now + RETRY.nth(search.round).min(max_pause);
        let is_worth_retrying = (is_young || is_retained) && search.round < PAYLOAD_ROUNDS;
        let continues = !is_missing || is_worth_retrying;
        search.due = continues.then_some(due);
        search.round += 1;
        search.peers_tried = 0;
        if is_loss && !search.is_loss_reported {
            search.is_loss_reported = true;
            self.losses.add(PayloadLoss::Missing);
        }
        if !continues && !is_loss {
            // Peers evict the oldest large payloads first, so this author's earlier large payloads are gone
            // too. There may be thousands, such as a camera's snapshots.
            let author = entry.author;
            let time = entry.time;
            for other in &mut self.cache.entries {
                let is_earlier = other.author == author && other.time < time;
                if is_earlier && other.waiters.is_empty() && !other.is_important() {
                    other.search.due = None;
                }
            }
        }
        self.wake_at(due);
    }

    /// Handles a large payload that does not fit in the budget: retries if the obstacle is temporary, or else
    /// gives up.
    fn on_no_space(
        &mut self,
        at: usize,
        NoSpace { available_bytes, is_temporary }: NoSpace,
        view: &View<'_>,
    ) {
        let now = view.now;
        let entry = &mut self.cache.entries[at];
        if is_temporary && now < entry.progress_at + limits::PAYLOAD_SERVING_GRACE_PERIOD {
            entry.search.due = Some(now + limits::PAYLOAD_LOOK);
            entry.search.peers_tried = 0;
            return self.wake_at(now + limits::PAYLOAD_LOOK);
        }
        // It is normal that older values do not fit in a budget, so they do not count as losses.
        let is_loss = entry.is_worth_reporting(view);
        entry.search.due = None;
        entry.answer(&Err(Refusal::TooLarge { size: entry.id.size, most: available_bytes }));
        if is_loss && !entry.search.is_loss_reported {
            entry.search.is_loss_reported = true;
            self.losses.add(PayloadLoss::Skipped);
        }
    }

    /// Sends a question to a peer, which is dialled if necessary. The result goes to [`Self::on_answer`]. A
    /// call lasts from here until `finish_call`.
    pub(super) fn call(&mut self, peer: PeerId, room: Room, question: Question, view: &View<'_>) {
        let topic = view.rooms.membership().wire_name(&room);
        // The pass has this node's proof of access to the room, and checks the peer's proof.
        let pass = view.rooms.membership().pass(&room, &peer);
        let call = Call { peer, room, question, lease: self.streams.lease(peer) };
        self.open_calls.push(peer);
        self.protocol.spawn(async move {
            let ask = async {
                let topic = topic.ok_or(io::ErrorKind::NotFound)?;
                let mut stream = call.lease.open(wire::PROTOCOL).await?;
                let answer = wire::ask(&mut stream, &topic, &pass, &call.question.encode()).await?;
                Ok((stream, answer))
            };
            let answer = io_timeout(limits::PAYLOAD_SILENCE, ask).await;
            Outcome::Answered(call, answer)
        });
    }

    /// Handles a peer's answer, and starts pulling pieces if the peer has the requested large payload.
    pub(super) fn on_answer(&mut self, call: Call, answer: io::Result<(Stream, Vec<u8>)>, view: &View<'_>) {
        let Question::Get { id, .. } = call.question else {
            self.on_offer_answered(&call, answer.as_ref().ok().map(|(_, statuses)| &**statuses), view.now);
            return self.finish_call(&call, answer.err(), view);
        };
        // An entry is not removed while a peer is being asked for it.
        let Some(at) = self.cache.find(&call.room, id) else { return self.finish_call(&call, None, view) };
        let draft = answer.and_then(|(stream, answer)| {
            let draft = self.draft_for_answer(at, &answer, view)?;
            Ok(draft.map(|draft| (draft, stream)))
        });
        let Ok(Some((mut draft, mut stream))) = draft else {
            self.cache.entries[at].search.is_asking = false;
            return self.finish_call(&call, draft.err(), view);
        };
        self.cache.entries[at].state = State::Pulling;
        self.protocol.spawn(async move {
            mark_bulk(&mut stream);
            let before = draft.piece_count;
            let result = wire::pull(&mut stream, &mut draft).await;
            draft.has_grown = draft.piece_count > before;
            Outcome::Pulled(call, draft, result)
        });
    }

    /// Returns the draft to which the peer's pieces are to be added, or `None` if the peer lacks the large
    /// payload or there is no space for it.
    fn draft_for_answer(
        &mut self,
        at: usize,
        answer: &[u8],
        view: &View<'_>,
    ) -> io::Result<Option<Box<Draft>>> {
        let entry = &mut self.cache.entries[at];
        let Some((&wire::HOLDS, hashes)) = answer.split_first() else {
            entry.search.is_neighbour_fetching |= answer == [wire::FETCHES];
            return Ok(None);
        };
        if let State::Partial(draft) = std::mem::replace(&mut entry.state, State::Absent) {
            return Ok(Some(draft));
        }
        let pieces = Pieces::new(entry.id, hashes.into()).ok_or(io::ErrorKind::InvalidData)?;
        let need = entry.need();
        if let Err(no_space) = self.make_space(at, need, view.now) {
            self.on_no_space(at, no_space, view);
            return Ok(None);
        }
        Ok(self.begin_draft(at, pieces))
    }

    /// Handles the end of a pull, which may have left the large payload incomplete.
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
                entry.progress_at = view.now;
                entry.search.round = 0;
            }
            if draft.piece_count == draft.pieces.count() {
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
        self.finish_call(call, result.err(), view);
    }

    /// Finishes a call. After some kinds of error, the peer is not asked again for a while.
    fn finish_call(&mut self, call: &Call, error: Option<io::Error>, view: &View<'_>) {
        if let Some(at) = self.open_calls.iter().position(|peer| *peer == call.peer) {
            self.open_calls.swap_remove(at);
        }
        let Some(error) = error else { return };
        logs::debug!("{} has not answered about a large payload of '{}': {error}", call.peer, call.room);
        let shun_for = match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::Unsupported => SHUN_DURATION,
            io::ErrorKind::TimedOut if view.neighbours(&call.room).contains(&call.peer) => {
                limits::PAYLOAD_SILENCE
            }
            io::ErrorKind::TimedOut => SHUN_DURATION,
            _ => return,
        };
        self.shunned.push((call.peer, view.now + shun_for));
    }

    /// Whether a peer has recently failed to answer properly, and is not asked for a while.
    pub(super) fn is_shunned(&self, peer: &PeerId) -> bool {
        self.shunned.iter().any(|(other, _)| other == peer)
    }

    /// Whether this node has so many streams to a peer that the peer would close one of them to accept
    /// another.
    pub(super) fn is_busy(&self, peer: &PeerId) -> bool {
        self.open_calls.iter().filter(|other| *other == peer).count() >= STREAMS_PER_PEER
    }
}

/// Returns the neighbours, followed by the `to_dial` members, which have to be dialled.
///
/// A failed dial takes [`limits::PAYLOAD_SILENCE`]. A recent large payload may reach a neighbour in that
/// time, so the neighbours are then asked again after each dial.
pub(super) fn interleave_dials(
    mut neighbours: Vec<PeerId>,
    to_dial: &[PeerId],
    is_young: bool,
) -> Vec<PeerId> {
    let repeated_neighbours = if is_young { neighbours.len() } else { 0 };
    for peer in to_dial {
        neighbours.push(*peer);
        neighbours.extend_from_within(..repeated_neighbours);
    }
    neighbours
}

impl Entry {
    /// Whether a peer that asks for the large payload should wait for this node rather than dial others.
    ///
    /// That is so while this node pulls the large payload, and in the first round of its search, when it asks
    /// the author. Later rounds do not count, or two nodes would wait for each other.
    pub(super) fn is_being_fetched(&self) -> bool {
        matches!(self.state, State::Pulling) || self.search.is_asking && self.search.round == 0
    }

    /// Whether it counts as a loss if the node cannot get the large payload: its value is recent or retained,
    /// or a client waits for it.
    fn is_worth_reporting(&self, view: &View<'_>) -> bool {
        self.is_young(view) || self.rank() == Rank::Retained || !self.waiters.is_empty()
    }

    fn need(&self) -> Need {
        if self.waiters.is_empty() { Need::Keeping } else { Need::Reading }
    }

    /// Whether the value was published a moment ago.
    pub(super) fn is_young(&self, view: &View<'_>) -> bool {
        self.published_at.is_some_and(|published_at| view.now < published_at + HISTORY_YOUNG)
    }
}
