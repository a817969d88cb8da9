//! `/warren/pulse/1.0.0`: heartbeats, by which nodes with `--offline-after` detect a silent member within
//! seconds.
//!
//! Each node sends *beats* to a few neighbours, its *watchers*, so the cost does not grow with the room. A
//! beat is one byte: the sender's [patience] in seconds, which is the timeout after which a silent member
//! counts as offline.
//!
//! A watcher that misses a beat notifies the rooms. They ask for the member: they gossip a question, and give
//! the member time to answer. A member may have failed together with its watchers, so a watcher that misses a
//! beat also pings its other neighbours. Only watchers do so: if all nodes did, the pings of a large room
//! would delay its beats.
//!
//! A node that can send but not receive keeps sending beats, so its watchers notice nothing. But it misses
//! beats itself, and asks the room for their senders, which then ping it. So every node has to receive beats:
//! one that no neighbour has chosen as a watcher requests them from one of its own watchers. A watcher also
//! pings a neighbour that stops its beats, since a node does that when it considers all others offline.
//!
//! This module closes no connection, so a node that was only slow comes back without a handshake.

mod patience;

use std::{
    pin::pin,
    time::{Duration, Instant},
};

use futures::{AsyncReadExt, AsyncWriteExt, FutureExt, future::BoxFuture};
use libp2p::{PeerId, Stream, StreamProtocol};
use warren_base::{delay::Delay, flat::FlatSet, timeout::timeout};
use warren_model::OfflineAfter;
use warren_net::internal::{
    connections::upkeep::{PING, ping_once},
    protocols::{Caller, Protocol, StreamEvent, Streams},
};
use warren_rooms::Rooms;

use self::patience::Patience;

/// Number of neighbours in each room that get this node's beats. The second one covers the seconds in which
/// the first is replaced.
const WATCHERS_PER_ROOM: usize = 2;

/// Maximum number of peers whose beats a node watches. The centre of a star gets beats on all its
/// connections.
const MAX_WATCHED_PEERS: usize = 128;

const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/pulse/1.0.0");

/// The byte before a beat with which its sender requests beats in return. It is not a valid patience.
const BEAT_REQUEST: u8 = 0;

pub(crate) struct Pulse {
    /// `None` if the node runs without `--offline-after`.
    patience: Option<Patience>,
    protocol: Protocol<PulseResult>,
    streams: Streams,
    /// The watchers to which a task is sending beats.
    watchers: FlatSet<PeerId>,
    /// The neighbours that are watchers because they have requested it.
    requesters: FlatSet<PeerId>,
    /// Since when this node has had reason to request beats. It is the last time at which the node had a peer
    /// to watch, had no watcher to ask, or had just sent a request.
    without_beats_since: Instant,
    /// The neighbours that took part in this protocol at the latest review, the regular pass in which this
    /// node chooses its watchers.
    reviewed_neighbours: FlatSet<PeerId>,
    /// The peers for which this module has a ping under way. A second one would displace the stream on which
    /// the connection's regular pings run.
    pings_under_way: FlatSet<PeerId>,
    /// When to review the neighbours, and look for further watchers.
    review_due: Instant,
    /// The earliest time for the next round of pings.
    next_ping_round: Instant,
}

/// The result of a task. An `OfflineAfter` is the patience that applied to the task.
pub(crate) enum PulseResult {
    /// The next beat to a watcher is due. There is no stream if the last beat has failed.
    BeatDue(PeerId, Option<Box<Stream>>),
    /// A peer's beat has not arrived in time.
    Missed(Caller, Box<Stream>, OfflineAfter),
    /// A beat has arrived after a missed one.
    Recovered(Caller, Box<Stream>, OfflineAfter),
    /// The sender of beats requests beats in return.
    Requested(Caller, Box<Stream>, OfflineAfter),
    /// A peer has stopped sending beats.
    Ended(PeerId),
    /// A ping was answered after this time.
    Pinged(PeerId, Duration),
    /// A ping was not answered within the time that this patience allows.
    Unanswered(PeerId, OfflineAfter),
    /// The stream of a ping has failed, which says nothing about the member.
    NotPinged(PeerId),
}

/// The outcome of a peer's previous beat, when a task begins to wait for the next one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PreviousBeat {
    Missed,
    /// The beat has arrived, or the stream is new.
    NotMissed,
}

impl Pulse {
    pub(crate) fn new(offline_after: Option<OfflineAfter>, streams: &Streams, now: Instant) -> Self {
        let protocol = Protocol::new(streams, PROTOCOL, MAX_WATCHED_PEERS, offline_after.is_some());
        Pulse {
            patience: offline_after.map(|offline_after| Patience::new(offline_after, now)),
            reviewed_neighbours: FlatSet::default(),
            pings_under_way: FlatSet::default(),
            protocol,
            streams: streams.clone(),
            watchers: FlatSet::default(),
            requesters: FlatSet::default(),
            without_beats_since: now,
            review_due: now,
            next_ping_round: now,
        }
    }

    pub(crate) fn next(&mut self) -> impl Future<Output = StreamEvent<PulseResult>> {
        self.protocol.next()
    }

    /// Schedules a review, since a member has announced itself and may become this node's first watcher.
    pub(crate) fn on_announcement(&mut self, now: Instant) {
        self.review_due = self.review_due.min(now);
    }

    /// Whether the patience has grown because this node or its neighbours were late.
    pub(crate) fn is_strained(&self) -> bool {
        self.patience.as_ref().is_some_and(Patience::has_grown)
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.patience.is_some().then_some(self.review_due)
    }

    /// Adjusts the patience, starts beats to new watchers, and pings the neighbours that are suspected of
    /// being offline.
    pub(crate) fn poll(&mut self, rooms: &mut Rooms, now: Instant) {
        let Some(patience) = &mut self.patience else { return };
        // Each of these is a case in which the room was asked for a member that turned out to be alive.
        for _ in 0..rooms.membership_mut().joined_mut().take_false_suspicions() {
            patience.on_needless_doubt(now);
        }
        if now > self.review_due + patience.tolerance() {
            patience.on_late(now);
        } else if patience.relax(now) && !patience.has_grown() {
            // Other members may have declared this node offline meanwhile.
            rooms.membership_mut().joined_mut().announce_in_turn(now);
        }
        // The timeout's methods return fractions of it: `beat()` (36 %) is the interval between beats,
        // `silence()` (45 %) the wait for a beat, `ping()` (15 %) the time that a ping may take, and
        // `slack()` (5 %) the allowance for a late timer.
        let own_timeout = patience.timeout();
        rooms.membership_mut().joined_mut().set_patience(own_timeout);
        if now >= self.review_due {
            self.review_due = now + patience.configured().beat();
            self.review(rooms, own_timeout, now);
        }
        for peer in rooms.membership_mut().joined_mut().take_doubted_neighbours() {
            self.ping(peer, Duration::ZERO, own_timeout);
        }
    }

    /// Pings the neighbours that are new since the previous review, and starts sending beats to new watchers.
    fn review(&mut self, rooms: &Rooms, own_timeout: OfflineAfter, now: Instant) {
        let neighbours = all_neighbours(rooms);
        for peer in neighbours.iter() {
            // A new member may hang before it has a watcher.
            if !self.reviewed_neighbours.contains(peer) && !self.is_strained() {
                self.ping(*peer, own_timeout.beat(), own_timeout);
            }
        }
        self.reviewed_neighbours = neighbours;
        let receives_beats = self.protocol.is_serving();
        if receives_beats || self.watchers.is_empty() {
            self.without_beats_since = now;
        }
        for peer in self.wanted_watchers(rooms).iter().copied() {
            if self.watchers.insert(peer) {
                let stream = self.protocol.open(peer);
                let first_beat = async move {
                    let stream = stream.await.ok().map(Box::new);
                    let requests_beats = false;
                    beat(peer, stream, own_timeout, requests_beats).await
                };
                self.spawn(first_beat.boxed());
            }
        }
    }

    pub(crate) fn on_event(&mut self, event: StreamEvent<PulseResult>, rooms: &mut Rooms, now: Instant) {
        let Some(patience) = &mut self.patience else { return };
        let own_timeout = patience.timeout();
        let is_strained = patience.has_grown();
        if let StreamEvent::Done(
            PulseResult::Pinged(peer, _) | PulseResult::Unanswered(peer, _) | PulseResult::NotPinged(peer),
        ) = &event
        {
            self.pings_under_way.remove(peer);
        }
        match event {
            StreamEvent::Inbound(caller, stream) => {
                self.watch(caller, stream, own_timeout, PreviousBeat::NotMissed)
            }
            // The patience has grown since these waits began, so wait again. Asking the room would add to the
            // load.
            StreamEvent::Done(PulseResult::Missed(caller, stream, applied_timeout))
                if is_strained && applied_timeout < own_timeout =>
            {
                self.watch(caller, stream, own_timeout, PreviousBeat::Missed)
            }
            StreamEvent::Done(PulseResult::Unanswered(peer, applied_timeout))
                if applied_timeout < own_timeout =>
            {
                self.ping(peer, Duration::ZERO, own_timeout)
            }
            StreamEvent::Done(PulseResult::Missed(caller, stream, applied_timeout)) => {
                rooms.membership_mut().joined_mut().on_silent(&caller.peer, now);
                // Other neighbours may have failed together with this one, so all are pinged.
                let is_neighbour = self.reviewed_neighbours.contains(&caller.peer);
                if is_neighbour && !is_strained && now >= self.next_ping_round {
                    self.next_ping_round = now + 2 * own_timeout.silence();
                    for peer in all_neighbours(rooms).iter() {
                        self.ping(*peer, Duration::ZERO, own_timeout);
                    }
                }
                self.watch(caller, stream, applied_timeout, PreviousBeat::Missed);
            }
            StreamEvent::Done(PulseResult::Recovered(caller, stream, applied_timeout)) => {
                // Any peer can send beats, and a stranger must not slow the room down.
                if self.reviewed_neighbours.contains(&caller.peer) {
                    patience.on_late(now);
                }
                rooms.membership_mut().joined_mut().on_alive(&caller.peer);
                self.watch(caller, stream, applied_timeout, PreviousBeat::NotMissed);
            }
            StreamEvent::Done(PulseResult::Pinged(peer, took)) => {
                if took > own_timeout.ping() {
                    patience.on_late(now);
                }
                rooms.membership_mut().joined_mut().on_alive(&peer);
            }
            StreamEvent::Done(PulseResult::Unanswered(peer, _)) => {
                rooms.membership_mut().joined_mut().on_silent(&peer, now)
            }
            StreamEvent::Done(PulseResult::Requested(caller, stream, applied_timeout)) => {
                if self.reviewed_neighbours.contains(&caller.peer) {
                    self.requesters.insert(caller.peer);
                }
                self.watch(caller, stream, applied_timeout, PreviousBeat::NotMissed);
            }
            StreamEvent::Done(PulseResult::Ended(peer)) => {
                self.requesters.remove(&peer);
                if self.reviewed_neighbours.contains(&peer) && !is_strained {
                    self.ping(peer, Duration::ZERO, own_timeout);
                }
            }
            StreamEvent::Done(PulseResult::BeatDue(peer, stream)) => {
                self.on_beat_due(peer, stream, own_timeout, rooms, now)
            }
            StreamEvent::Done(PulseResult::NotPinged(_)) => {}
        }
    }

    /// Sends a watcher its next beat, or closes the stream if the watcher is no longer needed.
    fn on_beat_due(
        &mut self,
        peer: PeerId,
        stream: Option<Box<Stream>>,
        own_timeout: OfflineAfter,
        rooms: &Rooms,
        now: Instant,
    ) {
        if stream.is_none() || !self.wanted_watchers(rooms).contains(&peer) {
            self.watchers.remove(&peer);
            self.review_due = now;
            return;
        }
        // The neighbours of a newcomer need a moment to choose it as a watcher by themselves.
        let requests_beats = now >= self.without_beats_since + 2 * own_timeout.silence();
        if requests_beats {
            self.without_beats_since = now;
        }
        self.spawn(beat(peer, stream, own_timeout, requests_beats).boxed());
    }

    /// Returns the neighbours that should get this node's beats.
    fn wanted_watchers(&self, rooms: &Rooms) -> FlatSet<PeerId> {
        let mut wanted = successors(rooms, WATCHERS_PER_ROOM);
        for peer in self.requesters.iter().filter(|peer| self.reviewed_neighbours.contains(peer)) {
            wanted.insert(*peer);
        }
        wanted
    }

    /// Pings a peer after `delay`, unless a ping is under way.
    fn ping(&mut self, peer: PeerId, delay: Duration, own_timeout: OfflineAfter) {
        if !self.pings_under_way.insert(peer) {
            return;
        }
        let streams = self.streams.clone();
        let exchange = async move { ping_once(streams.open(peer, PING).await?).await };
        self.spawn(Box::pin(async move {
            Delay::new(delay).await;
            let began = Instant::now();
            // The timeout is random, 1.5 to 2.5 times `ping()`, so that one neighbour times out first and
            // asks the room on behalf of all.
            let limit = own_timeout.ping() / 100 * fastrand::u32(150..250);
            match timeout_awake(limit, own_timeout, exchange).await {
                Some(Ok(_)) => PulseResult::Pinged(peer, began.elapsed()),
                Some(Err(_)) => PulseResult::NotPinged(peer),
                None => PulseResult::Unanswered(peer, own_timeout),
            }
        }));
    }

    fn spawn(&mut self, task: BoxFuture<'static, PulseResult>) {
        self.protocol.spawn(task);
    }

    /// Starts a task that reads a peer's beats until one is missed. If the previous beat was missed already,
    /// the task also ends at the next beat, with `Recovered`.
    fn watch(
        &mut self,
        caller: Caller,
        mut stream: Box<Stream>,
        mut peer_timeout: OfflineAfter,
        previous_beat: PreviousBeat,
    ) {
        let watch = async move {
            let mut byte = [0];
            let mut is_late = false;
            loop {
                let limit = if is_late { peer_timeout.slack() } else { peer_timeout.silence() };
                match timeout_awake(limit, peer_timeout, stream.read_exact(&mut byte)).await {
                    Some(Ok(())) if previous_beat == PreviousBeat::Missed => {
                        return PulseResult::Recovered(
                            caller,
                            stream,
                            OfflineAfter::new(byte[0].into()).unwrap_or(peer_timeout),
                        );
                    }
                    Some(Ok(())) if byte[0] == BEAT_REQUEST => {
                        return PulseResult::Requested(caller, stream, peer_timeout);
                    }
                    Some(Ok(())) => {
                        peer_timeout = OfflineAfter::new(byte[0].into()).unwrap_or(peer_timeout);
                        is_late = false;
                    }
                    Some(Err(_)) => return PulseResult::Ended(caller.peer),
                    None if is_late => return PulseResult::Missed(caller, stream, peer_timeout),
                    // This node may have been stalled itself, with the beat waiting in its socket.
                    None => is_late = true,
                }
            }
        };
        self.protocol.serve(caller, watch, PulseResult::Ended(caller.peer));
    }
}

/// Like `timeout`, but waits a second time if the timer fired more than `slack()` late. This node was then
/// stalled, and so may be the peer, if it shares the busy processor.
async fn timeout_awake<T>(
    limit: Duration,
    own_timeout: OfflineAfter,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut work = pin!(work);
    for _ in 0..2 {
        let stalled_after = Instant::now() + limit + own_timeout.slack();
        match timeout(limit, &mut work).await {
            None if Instant::now() > stalled_after => {}
            result => return result,
        }
    }
    None
}

/// Sends a beat, and waits until the next one is due.
async fn beat(
    peer: PeerId,
    mut stream: Option<Box<Stream>>,
    own_timeout: OfflineAfter,
    requests_beats: bool,
) -> PulseResult {
    let bytes = [BEAT_REQUEST, own_timeout.seconds()];
    let bytes = if requests_beats { &bytes[..] } else { &bytes[1..] };
    if let Some(open) = &mut stream
        && (open.write_all(bytes).await.is_err() || open.flush().await.is_err())
    {
        stream = None;
    }
    Delay::new(own_timeout.beat()).await;
    PulseResult::BeatDue(peer, stream)
}

/// Returns the neighbours with this protocol, from all rooms.
fn all_neighbours(rooms: &Rooms) -> FlatSet<PeerId> {
    successors(rooms, usize::MAX)
}

/// Returns up to `count` neighbours with this protocol from each room: those whose IDs follow this node's ID,
/// wrapping around. That spreads the work evenly.
fn successors(rooms: &Rooms, count: usize) -> FlatSet<PeerId> {
    let local = rooms.membership().local();
    let mut all = FlatSet::default();
    for (_, members) in rooms.membership().iter() {
        let with_id_above = |is_above| {
            members
                .iter_neighbours()
                .filter(move |peer| (**peer > local) == is_above && members.has_pulse(peer))
        };
        let following = with_id_above(true);
        let wrapped_around = with_id_above(false);
        for peer in following.chain(wrapped_around).take(count) {
            all.insert(*peer);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_has_stood_still_waits_once_more() {
        let (own_timeout, limit) = (OfflineAfter::new(1).expect("valid"), Duration::from_millis(300));
        let (sender, answer) = futures::channel::oneshot::channel();
        let mut wait = pin!(timeout_awake(limit, own_timeout, answer));
        assert_eq!((&mut wait).now_or_never(), None);
        std::thread::sleep(limit + 2 * own_timeout.slack());
        assert_eq!((&mut wait).now_or_never(), None);
        sender.send(()).expect("it still waits");
        assert_eq!(smol::block_on(wait), Some(Ok(())));
        assert_eq!(smol::block_on(timeout_awake(limit, own_timeout, std::future::pending::<()>())), None);
    }
}
