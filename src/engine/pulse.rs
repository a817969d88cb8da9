//! `/warren/pulse/1.0.0`: how the nodes with `--offline-after` notice a silent one within seconds.
//!
//! Each sends *beats* to a few neighbours, its *watchers*, so the cost does not grow with the room. A beat is one byte: the sender's
//! `--offline-after` in seconds. A watcher that misses one tells the rooms, which ask for the member and give it time to answer.
//! A member may have failed together with its watchers, so during such a doubt each node also pings its neighbours once.
//!
//! No connection is closed here. A node that was only slow comes back without a handshake.

use std::time::{Duration, Instant};

use futures::{AsyncReadExt, AsyncWriteExt, FutureExt, future::BoxFuture};
use libp2p::{PeerId, Stream, StreamProtocol};

use crate::{
    base::{delay::Delay, flat::FlatSet, model::OfflineAfter, timeout::timeout},
    engine::{limits, rooms::Rooms},
    net::{
        connections::upkeep::{PING, ping},
        protocols::{Caller, Protocol, StreamEvent, Streams},
    },
};

const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/pulse/1.0.0");

pub(crate) struct Pulse {
    own: Option<OfflineAfter>,
    protocol: Protocol<PulseResult>,
    streams: Streams,
    /// The watchers for which a task runs.
    watchers: FlatSet<PeerId>,
    /// When to look for further watchers.
    due: Instant,
    /// The earliest time for the next round of pings.
    next_pings: Instant,
}

pub(crate) enum PulseResult {
    /// The next beat to a watcher is due. Without a stream, the last one has failed.
    Beaten(PeerId, Option<Box<Stream>>),
    /// A peer's beat has not come.
    Missed(Caller, Box<Stream>, OfflineAfter),
    Unanswered(PeerId),
    Nothing,
}

impl Pulse {
    pub(crate) fn new(own: Option<OfflineAfter>, streams: &Streams, now: Instant) -> Self {
        let protocol = Protocol::new(streams, PROTOCOL, limits::WATCHED, own.is_some());
        Pulse {
            own,
            protocol,
            streams: streams.clone(),
            watchers: FlatSet::default(),
            due: now,
            next_pings: now,
        }
    }

    pub(crate) fn next(&mut self) -> impl Future<Output = StreamEvent<PulseResult>> {
        self.protocol.next()
    }

    /// A member has announced itself, and may be this node's first watcher. If the member is new, it may hang before it
    /// has a watcher of its own, so its neighbours ping it once.
    pub(crate) fn on_announcement(&mut self, peer: PeerId, rooms: &Rooms, now: Instant) {
        if let Some(own) = self.own
            && self.protocol.has_room()
            && successors(rooms, usize::MAX).contains(&peer)
        {
            self.due = now;
            self.ping(peer, own.beat(), own);
        }
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.own.and(Some(self.due))
    }

    pub(crate) fn poll(&mut self, rooms: &Rooms, now: Instant) {
        let Some(own) = self.own else { return };
        if now >= self.due {
            self.due = now + own.beat();
            for peer in successors(rooms, limits::WATCHERS).iter().copied() {
                if self.watchers.insert(peer) {
                    let stream = self.protocol.open(peer);
                    self.spawn(async move { beat(peer, stream.await.ok().map(Box::new), own).await }.boxed());
                }
            }
        }
        if now >= self.next_pings && rooms.membership().iter().any(|(_, members)| members.has_asked()) {
            self.next_pings = now + own.silence();
            for peer in successors(rooms, usize::MAX).iter().copied() {
                self.ping(peer, Duration::ZERO, own);
            }
        }
    }

    pub(crate) fn on_event(&mut self, event: StreamEvent<PulseResult>, rooms: &mut Rooms, now: Instant) {
        let Some(own) = self.own else { return };
        match event {
            StreamEvent::Inbound(caller, stream) => self.watch(caller, stream, own),
            StreamEvent::Done(PulseResult::Missed(caller, stream, time)) => {
                rooms.membership_mut().on_silent(&caller.peer, now);
                self.watch(caller, stream, time);
            }
            StreamEvent::Done(PulseResult::Unanswered(peer)) => rooms.membership_mut().on_silent(&peer, now),
            StreamEvent::Done(PulseResult::Beaten(peer, stream)) => match stream {
                Some(_) if successors(rooms, limits::WATCHERS).contains(&peer) => {
                    self.spawn(beat(peer, stream, own).boxed())
                }
                // The end of the stream relieves the watcher.
                _ => {
                    self.watchers.remove(&peer);
                    self.due = now;
                }
            },
            StreamEvent::Done(PulseResult::Nothing) => {}
        }
    }

    fn ping(&mut self, peer: PeerId, delay: Duration, own: OfflineAfter) {
        let streams = self.streams.clone();
        let exchange = async move {
            let mut stream = streams.open(peer, PING).await?;
            ping(&mut stream).await?;
            stream.close().await
        };
        self.spawn(Box::pin(async move {
            Delay::new(delay).await;
            timeout(own.ping(), exchange)
                .await
                .map_or(PulseResult::Unanswered(peer), |_| PulseResult::Nothing)
        }));
    }

    fn spawn(&mut self, task: BoxFuture<'static, PulseResult>) {
        self.protocol.spawn(task);
    }

    fn watch(&mut self, caller: Caller, mut stream: Box<Stream>, mut time: OfflineAfter) {
        let watch = async move {
            let (mut byte, mut is_late) = ([0], false);
            loop {
                match timeout(
                    if is_late { time.slack() } else { time.silence() },
                    stream.read_exact(&mut byte),
                )
                .await
                {
                    Some(Ok(())) => {
                        (time, is_late) = (OfflineAfter::new(byte[0].into()).unwrap_or(time), false)
                    }
                    Some(Err(_)) => return PulseResult::Nothing,
                    None if is_late => return PulseResult::Missed(caller, stream, time),
                    // This node may have stood still itself, with the beat in its socket.
                    None => is_late = true,
                }
            }
        };
        self.protocol.serve(caller, watch, PulseResult::Nothing);
    }
}

/// Sends a beat, and waits until the next one is due.
async fn beat(peer: PeerId, mut stream: Option<Box<Stream>>, own: OfflineAfter) -> PulseResult {
    if let Some(open) = &mut stream
        && (open.write_all(&[own.seconds()]).await.is_err() || open.flush().await.is_err())
    {
        stream = None;
    }
    Delay::new(own.beat()).await;
    PulseResult::Beaten(peer, stream)
}

/// In each room, so many of the neighbours with a pulse: those whose IDs follow this node's in a circle. That spreads the work evenly.
fn successors(rooms: &Rooms, count: usize) -> FlatSet<PeerId> {
    let (local, mut all) = (rooms.membership().local(), FlatSet::default());
    for (_, members) in rooms.membership().iter() {
        let side = |is_later| {
            members
                .iter_neighbours()
                .filter(move |peer| (**peer > local) == is_later && members.has_pulse(peer))
        };
        for peer in side(true).chain(side(false)).take(count) {
            all.insert(*peer);
        }
    }
    all
}
