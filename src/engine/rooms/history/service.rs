//! Compares histories with neighbours, over streams of their own: with each new one, with all after it has learnt
//! something, and with any now and then.

mod rates;

use std::{io, time::Instant};

use libp2p::{PeerId, Stream, StreamProtocol};
use smol::future;

use self::rates::SyncRates;
pub use super::{
    exchange::{Ended, Offer},
    schedule::delay,
};
use super::{
    exchange::{ask, read, respond},
    limits,
    link::Link,
    schedule::Schedule,
    sweep::Sweep,
    sync::Hello,
    window::Window,
};
use crate::{
    base::{model::Room, timeout::io_timeout},
    net::protocols::{Caller, Protocol, StreamEvent, Streams},
};

/// Peers that offer it remember their rooms.
pub const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/history/1.0.0");

/// Exchanges with neighbours.
pub struct Exchanges {
    protocol: Protocol<ExchangeResult>,
    pub(crate) schedule: Schedule,
    /// This node remembers something.
    is_on: bool,
    paces: SyncRates,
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

impl Exchanges {
    /// `is_on`: whether this node remembers anything.
    pub fn new(streams: &Streams, is_on: bool) -> Self {
        let protocol = Protocol::new(streams, PROTOCOL, limits::HISTORY_EXCHANGES, is_on);
        Exchanges { protocol, schedule: Schedule::default(), is_on, paces: SyncRates::default() }
    }

    /// Waits for the next event, which is for [`Self::on_event`].
    pub async fn next(&mut self) -> StreamEvent<ExchangeResult> {
        self.protocol.next().await
    }

    /// When [`Self::next_due`] has something.
    pub fn next_timeout(&self) -> Option<Instant> {
        self.schedule.next_timeout()
    }

    /// Compares everything with a neighbour at a time, unless that is due earlier anyway.
    pub fn request(&mut self, room: &Room, peer: PeerId, at: Instant) {
        self.sweep(room, peer, at, Sweep::ALL);
    }

    /// The same for a part of the history.
    pub(crate) fn sweep(&mut self, room: &Room, peer: PeerId, at: Instant, sweep: Sweep) {
        if self.is_on {
            self.schedule.request(room, peer, at, sweep);
        }
    }

    /// The peer is no neighbour in the room any more.
    pub fn on_gone(&mut self, room: &Room, peer: &PeerId) {
        self.schedule.on_gone(room, peer);
    }

    /// This node may miss much of a room: it has just joined, or has lost its last neighbour there.
    pub fn on_alone(&mut self, room: &Room) {
        self.schedule.on_alone(room);
    }

    /// What an exchange has brought is validated.
    pub fn on_validated(&mut self, room: &Room) {
        self.schedule.on_validated(room);
    }

    /// This node has left a room.
    pub fn on_left(&mut self, room: &Room) {
        self.schedule.on_left(room);
    }

    /// A peer that has begun an exchange is answered with a window.
    pub(crate) fn on_served(&mut self, peer: PeerId, window: &Window) {
        self.paces.on_served(peer, window);
    }

    /// The next neighbour to compare with.
    pub fn next_due(&mut self, now: Instant) -> Option<(Room, PeerId)> {
        self.schedule.next_due(now)
    }

    /// Begins an exchange.
    pub fn begin(&mut self, room: Room, peer: PeerId, offer: Offer) {
        self.begin_at(room, peer, (offer, None), Instant::now());
    }

    pub(crate) fn begin_at(
        &mut self,
        room: Room,
        peer: PeerId,
        (offer, link): (Offer, Option<Link>),
        now: Instant,
    ) {
        let (mut ended, end) = self.schedule.begin(room, peer, now);
        let stream = self.protocol.open(peer);
        self.protocol.spawn(async move {
            let exchange = async {
                ask(io_timeout(limits::HISTORY_PATIENCE, stream).await?, offer, link, &mut ended).await
            };
            let end = async {
                // Nothing is ever sent.
                let _ = end.recv().await;
                Err(io::ErrorKind::ConnectionAborted.into())
            };
            ended.result = io_timeout(limits::HISTORY_TIMEOUT, future::or(exchange, end)).await;
            ExchangeResult::Ended(ended)
        });
    }

    /// Handles an event. `offer`: if this node is in a room that a peer asks for, and may share it, its name here and what to
    /// bring to the exchange. One that has ended is for the schedule, when its messages are validated.
    pub fn on_event(
        &mut self,
        event: StreamEvent<ExchangeResult>,
        now: Instant,
        offer: impl FnOnce(&PeerId, &Room, &[u8]) -> Option<(Room, Offer)>,
    ) -> Option<Ended> {
        self.handle(event, now, None, offer)
    }

    /// The same with a link to the history.
    pub(crate) fn handle(
        &mut self,
        event: StreamEvent<ExchangeResult>,
        now: Instant,
        link: Option<Link>,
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
                let displaced = ExchangeResult::Ended(Ended::new(peer, room.clone(), None, now));
                let mut ended = self.schedule.answer(room, peer, now)?;
                if link.is_none() {
                    self.on_served(peer, &offer.own.window);
                }
                let respond = async move {
                    let exchange = respond(stream, &hello, offer, link, &mut ended);
                    ended.result = io_timeout(limits::HISTORY_TIMEOUT, exchange).await;
                    ExchangeResult::Ended(ended)
                };
                self.protocol.serve_for(limits::HISTORY_SLOT, caller, respond, displaced);
            }
            StreamEvent::Done(ExchangeResult::Ended(ended)) => return Some(ended),
            StreamEvent::Done(ExchangeResult::Nothing) => {}
        }
        None
    }
}
