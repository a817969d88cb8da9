//! Compares histories with neighbours, over streams of their own: with each new one, with all after it has learnt
//! something, and with any now and then.

use std::{
    io,
    time::{Duration, Instant},
};

use async_channel::Sender;
use futures::AsyncWriteExt;
use libp2p::{PeerId, Stream, StreamProtocol};
use smol::future;

use super::{
    log::Remembered,
    pass::Pass,
    sync::{Hello, Initiator, Responder, Violation},
};
use crate::{
    discovery::scope::Prefix,
    flat::FlatMap,
    limits,
    protocols::{Caller, Protocol, StreamEvent, Streams, frame},
    rate_limit::{self, Bucket, Rate},
    rooms::{Room, clock::Timestamp},
    timeout::io_timeout,
};

/// Peers that offer it remember their rooms.
pub const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/history/1.0.0");

/// Of the exchanges that one peer begins.
const PEER: Rate = Rate { burst: limits::HISTORY_BURST, interval: limits::HISTORY_PACE };

/// Of those that the peers of one network begin, and all peers.
const OWNER: Rate = Rate { burst: limits::HISTORY_BURST_ALL, interval: limits::HISTORY_PACE_PER_OWNER };
const ALL: Rate = Rate { burst: limits::HISTORY_BURST_ALL, interval: limits::HISTORY_PACE_ALL };

/// Exchanges with neighbours.
pub struct Exchanges {
    protocol: Protocol<ExchangeResult>,
    /// Neighbours to compare with.
    due: FlatMap<(Room, PeerId), Due>,
    /// Rooms in which this node compares with a neighbour.
    running: FlatMap<Room, Running>,
    /// This node remembers something.
    is_on: bool,
    /// Rooms in which this node may miss much, and when the latest exchange began: while it gets everything from one neighbour, and
    /// validates it, others would send it the same.
    first: FlatMap<Room, Option<Instant>>,
    paces: SyncRates,
}

/// How many exchanges peers may begin: each costs this node some milliseconds, and a slot for a while.
#[derive(Default)]
struct SyncRates {
    peers: FlatMap<PeerId, Bucket>,
    owners: FlatMap<Prefix, Bucket>,
    all: Option<Bucket>,
}

/// An exchange that this node has begun.
struct Running {
    peer: PeerId,
    began: Instant,
    /// The exchange ends when this is dropped.
    _end: Sender<()>,
}

impl Running {
    /// When it makes way for one with another neighbour.
    fn makes_way(&self) -> Instant {
        self.began + limits::HISTORY_PATIENCE
    }
}

#[derive(Clone, Copy)]
struct Due {
    at: Instant,
    /// Failed exchanges since the last one that succeeded.
    failures: u32,
}

/// The result of a task.
pub enum ExchangeResult {
    /// A peer begins an exchange.
    Greeted(Caller, Hello, Stream),
    /// An exchange has ended.
    Ended(Ended),
    /// It did not begin.
    Nothing,
}

/// What this node brings to an exchange.
pub struct Offer {
    /// The name of the room on the wire.
    pub topic: Room,
    /// The earliest time that it remembers.
    pub since: Timestamp,
    pub own: Remembered,
    pub pass: Pass,
}

/// An exchange that has ended.
pub struct Ended {
    pub peer: PeerId,
    pub room: Room,
    /// This node began it.
    is_own: bool,
    began: Instant,
    /// As in [`Due`], when it began.
    failures: u32,
    /// What the peer sent, not yet validated.
    pub envelopes: Vec<Vec<u8>>,
    /// Whether that is all.
    result: io::Result<()>,
}

impl Ended {
    /// Whether both sides have seen that they may share the room's messages.
    pub fn is_proven(&self) -> bool {
        self.result.is_ok() || !self.envelopes.is_empty()
    }

    /// Whether the peer may have more: it sent as much as one exchange carries.
    pub fn is_cut(&self) -> bool {
        let most = if self.is_own { limits::HISTORY_SYNC_BYTES } else { limits::HISTORY_PUSH_BYTES };
        // Each stands behind its length.
        self.envelopes.iter().map(|envelope| 2 + envelope.len()).sum::<usize>() >= most
    }
}

impl Exchanges {
    /// `is_on`: whether this node remembers anything.
    pub fn new(streams: &Streams, is_on: bool) -> Self {
        let protocol = Protocol::new(streams, PROTOCOL, limits::HISTORY_EXCHANGES, is_on);
        Exchanges {
            protocol,
            due: FlatMap::default(),
            running: FlatMap::default(),
            is_on,
            first: FlatMap::default(),
            paces: SyncRates::default(),
        }
    }

    /// Waits for the next event, which is for [`Self::on_event`].
    pub async fn next(&mut self) -> StreamEvent<ExchangeResult> {
        self.protocol.next().await
    }

    /// When [`Self::next_due`] has something.
    pub fn next_timeout(&self) -> Option<Instant> {
        let is_full = self.running.len() >= limits::HISTORY_OWN;
        let slowest = self.running.values().map(Running::makes_way).min().filter(|_| is_full);
        let free = self.due.iter().filter_map(|((room, peer), due)| match self.running.get(room) {
            Some(running) if running.peer == *peer => None,
            Some(running) => Some(due.at.max(running.makes_way())),
            None => Some(slowest.map_or(due.at, |slowest| due.at.max(slowest))),
        });
        free.min()
    }

    /// Compares with a neighbour after a delay, unless that is due earlier anyway. An exchange that runs does not count: it does
    /// not know of later messages.
    pub fn request(&mut self, room: &Room, peer: PeerId, at: Instant) {
        if !self.is_on {
            return;
        }
        let key = (room.clone(), peer);
        let due = self.due.get_or_insert(key, Due { at, failures: 0 });
        due.at = due.at.min(at);
    }

    /// The peer is no neighbour in the room any more.
    pub fn on_gone(&mut self, room: &Room, peer: &PeerId) {
        self.due.retain(|(other, gone), _| other != room || gone != peer);
    }

    /// This node may miss much of a room: it has just joined, or has lost its last neighbour there.
    pub fn on_alone(&mut self, room: &Room) {
        self.first.insert(room.clone(), None);
    }

    /// What an exchange has brought is validated.
    pub fn on_validated(&mut self, room: &Room) {
        self.first.remove(room);
    }

    /// This node has left a room.
    pub fn on_left(&mut self, room: &Room) {
        self.due.retain(|(other, _), _| other != room);
        self.first.remove(room);
    }

    /// Whether another exchange in the room has to wait for the first one.
    fn waits(&self, room: &Room, now: Instant) -> bool {
        self.first.get(room).copied().flatten().is_some_and(|first| now < first + limits::HISTORY_FIRST)
    }

    /// An exchange has begun. If one did before and is not the end of it, others no longer wait.
    fn set_first(&mut self, room: &Room, now: Instant) {
        if let Some(first) = self.first.get_mut(room) {
            first.get_or_insert(now);
        }
    }

    /// The next neighbour to compare with: first those with which it has not failed. What takes too long makes way.
    pub fn next_due(&mut self, now: Instant) -> Option<(Room, PeerId)> {
        let is_slow = |running: &Running| running.makes_way() <= now;
        let is_due = |((room, peer), due): &(&(Room, PeerId), &Due)| {
            let is_free = |running: &Running| running.peer != *peer && is_slow(running);
            due.at <= now && self.running.get(room).is_none_or(is_free)
        };
        let (key, _) = self.due.iter().filter(is_due).min_by_key(|(_, due)| (due.failures, due.at))?;
        let key = key.clone();
        if self.waits(&key.0, now) {
            if let Some(due) = self.due.get_mut(&key) {
                due.at = now + limits::HISTORY_RETRY;
            }
            return None;
        }
        if self.running.remove(&key.0).is_none() && self.running.len() >= limits::HISTORY_OWN {
            let slow = self.running.iter().find(|(_, running)| is_slow(running))?.0.clone();
            self.running.remove(&slow);
        }
        Some(key)
    }

    /// Begins an exchange.
    pub fn begin(&mut self, room: Room, peer: PeerId, offer: Offer) {
        let ((slot, end), began) = (async_channel::bounded(1), Instant::now());
        let failures = self.due.remove(&(room.clone(), peer)).map_or(0, |due| due.failures);
        self.running.insert(room.clone(), Running { peer, began, _end: slot });
        self.set_first(&room, began);
        let stream = self.protocol.open(peer);
        self.protocol.spawn(async move {
            let mut envelopes = Vec::new();
            let exchange = async {
                ask(io_timeout(limits::HISTORY_PATIENCE, stream).await?, offer, &mut envelopes).await
            };
            let end = async {
                // Nothing is ever sent.
                let _ = end.recv().await;
                Err(io::ErrorKind::ConnectionAborted.into())
            };
            let result = io_timeout(limits::HISTORY_TIMEOUT, future::or(exchange, end)).await;
            ExchangeResult::Ended(Ended { peer, room, is_own: true, began, failures, envelopes, result })
        });
    }

    /// Handles an event. `offer`: if this node is in a room that a peer asks for, and may share it, its name here and what to
    /// bring to the exchange.
    pub fn on_event(
        &mut self,
        event: StreamEvent<ExchangeResult>,
        now: Instant,
        offer: impl FnOnce(&PeerId, &Room, &[u8]) -> Option<(Room, Offer)>,
    ) -> Option<Ended> {
        match event {
            StreamEvent::Inbound(caller, mut stream) => {
                // Before it has a slot: otherwise those that try most often would get each that becomes free.
                if !self.paces.admit(caller, now) {
                    return None;
                }
                let read = async move {
                    match io_timeout(limits::HISTORY_TIMEOUT, read::<Hello>(&mut stream)).await {
                        Ok(hello) => ExchangeResult::Greeted(caller, hello, *stream),
                        Err(_) => ExchangeResult::Nothing,
                    }
                };
                self.protocol.serve(caller, read, ExchangeResult::Nothing);
            }
            StreamEvent::Done(ExchangeResult::Greeted(caller, hello, stream)) => {
                let peer = caller.peer;
                let topic = hello.room()?;
                if !self.protocol.has_slot(caller) {
                    return None;
                }
                let (room, offer) = offer(&peer, &topic, &hello.proof)?;
                // The peer tries again later.
                if self.waits(&room, now) {
                    return None;
                }
                self.set_first(&room, now);
                let ended = move |room, envelopes, result| {
                    let (is_own, began, failures) = (false, now, 0);
                    ExchangeResult::Ended(Ended { peer, room, is_own, began, failures, envelopes, result })
                };
                let displaced = ended(room.clone(), Vec::new(), Err(io::ErrorKind::ConnectionAborted.into()));
                let respond = async move {
                    let mut envelopes = Vec::new();
                    let exchange = respond(stream, &hello, offer, &mut envelopes);
                    let result = io_timeout(limits::HISTORY_TIMEOUT, exchange).await;
                    ended(room, envelopes, result)
                };
                self.protocol.serve_for(limits::HISTORY_SLOT, caller, respond, displaced);
            }
            StreamEvent::Done(ExchangeResult::Ended(ended)) => {
                // It may have made way for another one.
                let is_running = |running: &Running| ended.is_own && running.began == ended.began;
                if self.running.get(&ended.room).is_some_and(is_running) {
                    self.running.remove(&ended.room);
                }
                let began = self.first.get(&ended.room).copied().flatten();
                let is_refused =
                    began.is_some_and(|began| ended.is_own && now < began + limits::HISTORY_RETRY);
                match &ended.result {
                    // Until they are validated: see `on_validated`.
                    Ok(()) if !ended.envelopes.is_empty() => {}
                    // A neighbour that is busy refuses at once, and then the next one is the first.
                    Err(_) if is_refused => self.first.insert(ended.room.clone(), None),
                    // Any other one has had its chance.
                    _ => drop(self.first.remove(&ended.room)),
                }
                self.on_ended(&ended, now);
                return Some(ended);
            }
            StreamEvent::Done(ExchangeResult::Nothing) => {}
        }
        None
    }

    /// Repeats what failed: the neighbour may have been busy with another exchange.
    fn on_ended(&mut self, ended: &Ended, now: Instant) {
        let (key, failures) = ((ended.room.clone(), ended.peer), ended.failures + 1);
        match &ended.result {
            // What is due since it began may be newer.
            Ok(()) => self.due.retain(|other, due| *other != key || due.at > ended.began),
            Err(error) => {
                log::debug!("compared no history of '{}' with {}: {error}", ended.room, ended.peer);
                let is_over = failures >= limits::HISTORY_TRIES || error.kind() == io::ErrorKind::Unsupported;
                if !ended.is_own || is_over {
                    return;
                }
                let pause = limits::HISTORY_RETRY * failures.min(2);
                let at = now + pause.mul_f64(0.5 + fastrand::f64());
                self.due.insert(key, Due { at, failures });
            }
        }
    }
}

impl SyncRates {
    /// Whether a peer may begin an exchange.
    fn admit(&mut self, caller: Caller, now: Instant) -> bool {
        let Some(peer) = PEER.take(self.peers.get(&caller.peer).copied(), now) else { return false };
        rate_limit::store(&mut self.peers, limits::CONNECTIONS as usize, caller.peer, peer);
        // Peers in this machine's own networks are exempt.
        let Some(owner) = caller.origin.map(Prefix::of_owner) else { return true };
        let of_owner = self.owners.get(&owner).copied();
        if !rate_limit::has_share((&OWNER, of_owner), (&ALL, self.all), now) {
            return false;
        }
        let (Some(used), Some(all)) = (OWNER.take(of_owner, now), ALL.take(self.all, now)) else {
            return false;
        };
        self.all = Some(all);
        rate_limit::store(&mut self.owners, limits::CONNECTIONS as usize, owner, used);
        true
    }
}

/// The initiator's part. `received`: what the peer sends, also if the exchange fails later.
async fn ask(
    mut stream: Stream,
    Offer { topic, since, own, pass }: Offer,
    received: &mut Vec<Vec<u8>>,
) -> io::Result<()> {
    let hello = &Hello::new(&topic, since, own.has_last, &pass);
    write(&mut stream, hello).await?;
    let answer: Hello = io_timeout(limits::HISTORY_PATIENCE, read(&mut stream)).await?;
    if !pass.accepts(&answer.proof) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let entries = own.since(hello.common(&answer), hello.wants_last(&answer));
    if let Some(mut side) = Initiator::new(hello, &answer, entries)? {
        while let Some(step) = side.next_step() {
            write(&mut stream, &step).await?;
            received.extend(side.receive(io_timeout(limits::HISTORY_PATIENCE, read(&mut stream)).await?)?);
        }
    }
    stream.close().await
}

/// The responder's part.
async fn respond(
    mut stream: Stream,
    hello: &Hello,
    Offer { topic, since, own, pass }: Offer,
    received: &mut Vec<Vec<u8>>,
) -> io::Result<()> {
    let mut answer = Hello::new(&topic, since, own.has_last, &pass);
    let entries = own.since(hello.common(&answer), hello.wants_last(&answer));
    let mut side = Responder::new(&mut answer, hello, entries)?;
    write(&mut stream, &answer).await?;
    // The end of the stream is the end of the exchange.
    while let Ok(step) = io_timeout(limits::HISTORY_PATIENCE, read(&mut stream)).await {
        let (response, envelopes) = side.respond(step)?;
        received.extend(envelopes);
        write(&mut stream, &response).await?;
    }
    stream.close().await
}

async fn write(stream: &mut Stream, message: &impl prost::Message) -> io::Result<()> {
    // `warren-bench` adds these up.
    log::trace!("sends {} bytes to compare", message.encoded_len());
    frame::write(stream, message).await
}

async fn read<M: prost::Message + Default>(stream: &mut Stream) -> io::Result<M> {
    frame::read(stream, limits::HISTORY_MESSAGE_BYTES).await
}

impl From<Violation> for io::Error {
    fn from(violation: Violation) -> Self {
        io::Error::new(io::ErrorKind::InvalidData, violation)
    }
}

/// A random delay, so that a newcomer's neighbours do not all begin at once.
pub fn delay() -> Duration {
    limits::HISTORY_DELAY.mul_f64(fastrand::f64())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::protocols::streams::Behaviour;

    #[test]
    fn a_slow_exchange_makes_way_for_one_with_another_neighbour() {
        let streams = Streams::new(Behaviour::default().control(), Arc::default());
        let mut exchanges = Exchanges::new(&streams, true);
        let (now, room): (_, Room) = (Instant::now(), "den".parse().expect("a room"));
        let [slow, failed, other] = [(); 3].map(|()| PeerId::random());
        exchanges.request(&room, slow, now);
        assert_eq!(exchanges.next_due(now), Some((room.clone(), slow)));
        let (since, own, pass) = (Timestamp::default(), Remembered::default(), Pass::default());
        exchanges.begin(room.clone(), slow, Offer { topic: room.clone(), since, own, pass });
        exchanges.due.insert((room.clone(), failed), Due { at: now, failures: 1 });
        exchanges.request(&room, other, now + Duration::from_secs(1));
        assert_eq!(exchanges.next_due(now + Duration::from_secs(2)), None);
        let later = Instant::now() + limits::HISTORY_PATIENCE;
        assert!(exchanges.next_timeout().is_some_and(|at| at <= later));
        assert_eq!(exchanges.next_due(later), Some((room, other)), "it has not failed yet");
    }

    fn caller(network: u8) -> Caller {
        let ip = std::net::Ipv4Addr::new(198, 18, network, 1);
        Caller { peer: PeerId::random(), origin: Some(ip.into()) }
    }

    #[test]
    fn a_newcomer_may_begin_however_often_others_do() {
        let (mut paces, start) = (SyncRates::default(), Instant::now());
        let mut admitted = 0;
        for tenth in 0..600 {
            let now = start + Duration::from_millis(100) * tenth;
            // Each under a new identity.
            admitted += (0..16).filter(|network| paces.admit(caller(*network), now)).count();
            if tenth % 100 == 99 {
                assert!(
                    paces.admit(caller(100 + (tenth / 100) as u8), now),
                    "after {tenth} tenths of a second"
                );
            }
        }
        assert!(admitted <= limits::HISTORY_BURST_ALL as usize + 30, "{admitted}");
        let neighbour = Caller { origin: None, ..caller(0) };
        assert!(paces.admit(neighbour, start), "a peer in a network of this machine");
    }

    #[test]
    fn a_newcomer_asks_the_next_neighbour_when_it_has_validated_what_the_first_one_sent() {
        let mut exchanges =
            Exchanges::new(&Streams::new(Behaviour::default().control(), Arc::default()), true);
        let (room, now): (Room, _) = ("den".parse().expect("a room"), Instant::now());
        let [first, next] = [PeerId::random(), PeerId::random()];
        let end = |exchanges: &mut Exchanges, envelopes| {
            exchanges.on_alone(&room);
            exchanges.set_first(&room, now);
            exchanges.request(&room, next, now);
            let ended = Ended {
                peer: first,
                room: room.clone(),
                is_own: true,
                began: now,
                failures: 0,
                envelopes,
                result: Ok(()),
            };
            exchanges.on_event(StreamEvent::Done(ExchangeResult::Ended(ended)), now, |_, _, _| None);
        };
        end(&mut exchanges, vec![b"a message".to_vec()]);
        assert_eq!(exchanges.next_due(now), None);
        exchanges.on_validated(&room);
        let later = now + limits::HISTORY_RETRY;
        assert_eq!(exchanges.next_due(later), Some((room.clone(), next)));
        end(&mut exchanges, Vec::new());
        assert_eq!(exchanges.next_due(now), Some((room.clone(), next)), "there is nothing to validate");
        end(&mut exchanges, vec![b"a message".to_vec()]);
        assert_eq!(exchanges.next_due(now + limits::HISTORY_FIRST), Some((room.clone(), next)), "it is slow");
    }
}
