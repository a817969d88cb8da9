//! Starts and serves exchanges. Each exchange has a stream and a task of its own.
//!
//! `Recovery` requests an exchange with each new neighbour, with all neighbours after one has brought new
//! messages, and with a random neighbour at intervals. [`Exchanges`] runs them by its schedule, and limits
//! the rate of those that peers begin.

mod rates;

use std::{
    io,
    time::{Duration, Instant},
};

use libp2p::{PeerId, Stream};
use smol::future;
use warren_base::timeout::io_timeout;
use warren_model::{Room, room_members::HISTORY_PROTOCOL};
use warren_net::internal::protocols::{Caller, Protocol, StreamEvent, Streams};

use self::rates::SyncRates;
pub(crate) use crate::exchange::{Ended, Offer};
use crate::{
    exchange::{ask, ask_for_news, read, respond},
    limits,
    link::Link,
    schedule::Schedule,
    sweep::Sweep,
    sync::Hello,
    value_schedule::ValueSchedule,
    window::Window,
};

/// How long an exchange that a peer has begun keeps its slot, if all slots are taken and another peer needs
/// one.
const HISTORY_SLOT: Duration = Duration::from_secs(5);

/// The running and planned exchanges with neighbours.
pub struct Exchanges {
    protocol: Protocol<ExchangeResult>,
    pub schedule: Schedule,
    pub values: ValueSchedule,
    /// Whether this node's history is enabled.
    is_history_enabled: bool,
    rates: SyncRates,
}

/// The result of a task of the protocol.
pub enum ExchangeResult {
    /// A peer has opened a stream and sent its greeting.
    Greeted(Caller, Hello, Stream),
    /// An exchange has ended.
    Ended(Ended),
    /// A peer has opened a stream, but was refused or sent no valid greeting in time.
    Nothing,
}

impl Exchanges {
    pub fn new(streams: &Streams, is_history_enabled: bool) -> Self {
        let protocol =
            Protocol::new(streams, HISTORY_PROTOCOL, limits::HISTORY_EXCHANGES, is_history_enabled);
        Exchanges {
            protocol,
            schedule: Schedule::default(),
            values: ValueSchedule::default(),
            is_history_enabled,
            rates: SyncRates::default(),
        }
    }

    /// Waits for the next event. Pass it to [`Self::handle`].
    pub async fn next(&mut self) -> StreamEvent<ExchangeResult> {
        self.protocol.next().await
    }

    /// Returns when to call [`Self::next_due`].
    pub fn next_timeout(&self) -> Option<Instant> {
        self.schedule.next_timeout()
    }

    /// Schedules a comparison of the whole history with a neighbour for the time `at`, unless one is due
    /// earlier.
    pub fn request(&mut self, room: &Room, peer: PeerId, at: Instant) {
        self.sweep(room, peer, at, Sweep::ALL);
    }

    /// Like [`Self::request`], but for the part of the history that `sweep` names.
    pub fn sweep(&mut self, room: &Room, peer: PeerId, at: Instant, sweep: Sweep) {
        if self.is_history_enabled {
            self.schedule.request(room, peer, at, sweep);
        }
    }

    /// Cancels the planned exchange with a peer that is no longer a neighbour in the room.
    pub fn on_gone(&mut self, room: &Room, peer: &PeerId) {
        self.schedule.on_gone(room, peer);
    }

    /// Notes that this node may lack much of a room, because it has just joined or has lost its last
    /// neighbour there. The next exchange then runs alone, so that several neighbours do not send the same
    /// messages.
    pub fn on_alone(&mut self, room: &Room) {
        self.schedule.on_alone(room);
    }

    /// Cancels the exchanges that this node has planned or begun in a room that it has left.
    pub fn on_left(&mut self, room: &Room) {
        self.schedule.on_left(room);
        self.values.forget(room);
    }

    /// Records the window that a peer was served, for the rate limits.
    pub fn on_served(&mut self, peer: PeerId, window: &Window) {
        self.rates.on_served(peer, window);
    }

    /// Returns the room and the neighbour of the next exchange that is due.
    pub fn next_due(&mut self, now: Instant) -> Option<(Room, PeerId)> {
        self.schedule.next_due(now)
    }

    /// Begins an exchange with a neighbour.
    pub fn begin(&mut self, room: Room, peer: PeerId, offer: Offer, link: Link, now: Instant) {
        let (mut ended, aborted) = self.schedule.begin(room, peer, now);
        let stream = self.protocol.open(peer);
        self.protocol.spawn(async move {
            let exchange = async {
                ask(io_timeout(limits::HISTORY_PATIENCE, stream).await?, offer, link, &mut ended).await
            };
            let abort = async {
                // Nothing is ever sent. The schedule aborts the exchange by closing the channel.
                let _ = aborted.recv().await;
                Err(io::ErrorKind::ConnectionAborted.into())
            };
            ended.result = io_timeout(limits::HISTORY_TIMEOUT, future::or(exchange, abort)).await;
            ExchangeResult::Ended(ended)
        });
    }

    /// Begins an exchange for the news that `link` names. It runs beside the exchanges of the schedule.
    pub fn request_news(&mut self, room: Room, peer: PeerId, offer: Offer, link: Link, now: Instant) {
        let sweep = Sweep { only_fetches: true, ..Sweep::ALL };
        self.run_beside(Ended { news: link.news, ..Ended::new(peer, room, Some(sweep), now) }, offer, link);
    }

    /// Begins an exchange for a window of retained values. It runs beside the exchanges of the schedule.
    pub fn request_values(&mut self, room: Room, peer: PeerId, offer: Offer, link: Link, now: Instant) {
        let sweep = Sweep { only_fetches: true, terms: Some(offer.own.window.terms), ..Sweep::ALL };
        self.values.begin(peer);
        self.run_beside(
            Ended { is_for_values: true, ..Ended::new(peer, room, Some(sweep), now) },
            offer,
            link,
        );
    }

    fn run_beside(&mut self, mut ended: Ended, offer: Offer, link: Link) {
        let stream = self.protocol.open(ended.peer);
        self.protocol.spawn(async move {
            let exchange = async {
                let stream = io_timeout(limits::HISTORY_PATIENCE, stream).await?;
                if ended.is_for_values {
                    ask(stream, offer, link, &mut ended).await
                } else {
                    ask_for_news(stream, offer, link, &mut ended).await
                }
            };
            ended.result = io_timeout(limits::HISTORY_TIMEOUT, exchange).await;
            ExchangeResult::Ended(ended)
        });
    }

    /// Handles an event, and returns the exchange if it has ended. `offer` is this node's side for a peer
    /// that has greeted. Without one, the peer is refused.
    pub fn handle(
        &mut self,
        event: StreamEvent<ExchangeResult>,
        now: Instant,
        offer: Option<(Room, Offer, Link)>,
    ) -> Option<Ended> {
        match event {
            StreamEvent::Inbound(caller, mut stream) => {
                // The rate is checked before the stream gets a slot. Otherwise the peers that try most often
                // would get every slot that becomes free.
                if !self.rates.admit(caller, now) {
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
                if !self.protocol.has_slot(caller) {
                    return None;
                }
                let (room, offer, link) = offer?;
                // The task's result if it loses its slot to another peer.
                let displaced = ExchangeResult::Ended(Ended::new(peer, room.clone(), None, now));
                let mut ended = self.schedule.answer(room, peer, hello.window().only_fetches, now)?;
                let respond = async move {
                    let exchange = respond(stream, hello, offer, link, &mut ended);
                    ended.result = io_timeout(limits::HISTORY_TIMEOUT, exchange).await;
                    ExchangeResult::Ended(ended)
                };
                self.protocol.serve_for(HISTORY_SLOT, caller, respond, displaced);
            }
            StreamEvent::Done(ExchangeResult::Ended(ended)) => return Some(ended),
            StreamEvent::Done(ExchangeResult::Nothing) => {}
        }
        None
    }
}
