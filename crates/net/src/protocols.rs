//! Protocols that exchange one stream: inbound streams, the tasks that handle streams, and their results.
//!
//! [`streams`] negotiates them, so they need no connection handler of their own. Peers share what a protocol serves at once
//! ([`slots`]), and cannot take from what this node begins itself.
//!
//! A protocol that moves much data calls `mark_bulk` for its stream, at both ends, once the peer's right is known.

mod exchanges;
pub mod frame;
mod lease;
mod place;
pub mod preferred;
pub mod responder;
mod slots;
pub mod streams;

use std::{
    any::Any,
    io,
    marker::PhantomData,
    sync::Arc,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use async_channel::{Receiver, Sender};
use futures::{FutureExt as _, future::BoxFuture};
use libp2p::{PeerId, Stream, StreamProtocol, swarm::ConnectionId};
use smol::{Executor, future};
use warren_base::{bell::Bell, logs, task};

pub(crate) use self::lease::Leases;
pub use self::{lease::Lease, slots::Caller};
use self::{
    slots::{SlotId, Slots},
    streams::{Control, StreamTarget},
};
use crate::limits;

/// Opens streams, and runs the tasks that handle them.
#[derive(Clone)]
pub struct Streams {
    control: Control,
    pub leases: Leases,
    executor: Arc<Executor<'static>>,
}

impl Streams {
    pub fn new(control: Control, executor: Arc<Executor<'static>>) -> Self {
        Streams { control, leases: Leases::default(), executor }
    }

    /// Opens a stream of protocol `name` to a connected peer.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotConnected`]; [`io::ErrorKind::Unsupported`] if the peer does not support the protocol.
    pub fn open(
        &self,
        peer: PeerId,
        name: StreamProtocol,
    ) -> impl Future<Output = io::Result<Stream>> + Send + 'static {
        self.control.clone().open(StreamTarget::Peer(peer), name)
    }

    /// The same on one connection of the peer.
    pub fn open_on(
        &self,
        peer: PeerId,
        connection: ConnectionId,
        name: StreamProtocol,
    ) -> impl Future<Output = io::Result<Stream>> + Send + use<> {
        self.control.clone().open(StreamTarget::Connection(peer, connection), name)
    }

    /// Has a peer dialled, with back-off, and its connection kept, while the result lives.
    pub fn lease(&self, peer: PeerId) -> Lease {
        Lease::new(peer, true, self.leases.clone(), self.control.clone())
    }

    /// The same without dials, for the end that serves: the peer comes back by itself.
    pub fn keep(&self, peer: PeerId) -> Lease {
        Lease::new(peer, false, self.leases.clone(), self.control.clone())
    }

    /// Whether a task of a [`Protocol`] may have a stream on this connection.
    pub fn has_exchange_on(&self, connection: ConnectionId) -> bool {
        self.control.has_exchange_on(connection)
    }

    /// Runs a task that has no result.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        task::spawn(&self.executor, task).detach();
    }
}

/// One such protocol. `T` is the result of a task.
pub struct Protocol<T>(Runner, PhantomData<fn() -> T>);

/// The result of any task.
type Erased = Box<dyn Any + Send>;

/// A [`Protocol`] without the type of its results, so that the binary has its channel and its tasks only once.
struct Runner {
    name: StreamProtocol,
    streams: Streams,
    is_offered: bool,
    /// Rings for a result and for an inbound stream. The node asks all protocols at each turn, so that has to be cheap.
    bell: Bell,
    sender: Sender<(Option<SlotId>, Erased)>,
    results: Receiver<(Option<SlotId>, Erased)>,
    /// Tasks that this node began itself.
    running: usize,
    /// Limit of these tasks, see `Self::has_room`, and also of those that serve peers.
    limit: usize,
    /// The tasks that serve peers. Each ends when its sender is dropped.
    serving: Slots<Sender<()>>,
}

/// An event of a [`Protocol`] for its subsystem.
pub enum StreamEvent<T> {
    /// A peer opened a stream.
    Inbound(Caller, Box<Stream>),
    /// A task has ended.
    Done(T),
}

impl<T: Send + 'static> Protocol<T> {
    /// Offers the protocol if `is_offered`; [`Self::offer`] changes that.
    pub fn new(streams: &Streams, name: StreamProtocol, limit: usize, is_offered: bool) -> Self {
        Protocol(Runner::new(streams, name, limit, is_offered), PhantomData)
    }

    /// For a protocol in which an honest peer has more than [`limits::STREAMS_PER_PEER`] streams at once. Call it before the
    /// protocol is offered.
    pub fn with_share(mut self, streams: usize) -> Self {
        self.0.serving.share = streams;
        self
    }

    /// Has a connected peer learn at once that the offer has changed, and not only with the next use of its connection.
    pub fn tell_offer(&self, peer: PeerId) {
        // A request that nobody waits for only wakes the connection, which then notices the change.
        self.open(peer).now_or_never();
    }

    /// Accepts inbound streams from now on, or refuses them.
    pub fn offer(&mut self, is_offered: bool) {
        self.0.offer(is_offered);
    }

    /// Opens a stream to a connected peer, see [`Streams::open`].
    pub fn open(&self, peer: PeerId) -> impl Future<Output = io::Result<Stream>> + Send + 'static {
        self.0.streams.open(peer, self.0.name.clone())
    }

    /// The same on one connection of the peer.
    pub(crate) fn open_on(
        &self,
        peer: PeerId,
        connection: ConnectionId,
    ) -> impl Future<Output = io::Result<Stream>> + Send + 'static {
        self.0.streams.open_on(peer, connection, self.0.name.clone())
    }

    /// Whether this node may begin one more task.
    pub fn has_room(&self) -> bool {
        self.0.running < self.0.limit
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.0.is_idle()
    }

    /// Whether a task of [`Self::serve`] is running.
    pub fn is_serving(&self) -> bool {
        !self.0.serving.is_empty()
    }

    /// Runs a task that this node begins. Its result is a [`StreamEvent::Done`].
    pub fn spawn(&mut self, task: impl Future<Output = T> + Send + 'static) {
        self.0.spawn(Box::pin(task.map(erase)));
    }

    /// Whether [`Self::serve`] has a slot for a peer.
    pub fn has_slot(&self, caller: Caller) -> bool {
        self.0.serving.has_one(caller, Instant::now())
    }

    /// Runs a task that serves a peer, in the same way. It is dropped at once, without a result, if there is no slot for it,
    /// and later if it has to make way for another peer's; then its result is `displaced`.
    pub fn serve(&mut self, caller: Caller, task: impl Future<Output = T> + Send + 'static, displaced: T) {
        self.serve_for(limits::STREAM_PATIENCE, caller, task, displaced);
    }

    /// The same for a task that makes way for any other one only after `patience`.
    pub fn serve_for(
        &mut self,
        patience: Duration,
        caller: Caller,
        task: impl Future<Output = T> + Send + 'static,
        displaced: T,
    ) {
        self.0.serve(patience, caller, Box::pin(task.map(erase)), erase(displaced));
    }

    /// Waits for the next event. Results come first, since they make room for more tasks.
    pub fn next(&mut self) -> impl Future<Output = StreamEvent<T>> {
        future::poll_fn(|cx| {
            self.0.poll(cx).map(|event| match event {
                StreamEvent::Inbound(caller, stream) => StreamEvent::Inbound(caller, stream),
                StreamEvent::Done(result) => match result.downcast() {
                    Ok(result) => StreamEvent::Done(*result),
                    Err(_) => unreachable!("the runner has only the tasks of this protocol"),
                },
            })
        })
    }
}

fn erase<T: Send + 'static>(result: T) -> Erased {
    Box::new(result)
}

impl Runner {
    fn new(streams: &Streams, name: StreamProtocol, limit: usize, is_offered: bool) -> Self {
        let (sender, results) = async_channel::bounded(limit);
        let streams = streams.clone();
        let serving = Slots::new(limit);
        let bell = Bell::new();
        let mut runner =
            Runner { name, streams, is_offered: false, bell, sender, results, running: 0, limit, serving };
        runner.offer(is_offered);
        runner
    }

    fn offer(&mut self, is_offered: bool) {
        match (std::mem::replace(&mut self.is_offered, is_offered), is_offered) {
            (false, true) => {
                self.streams.control.offer(self.name.clone(), self.bell.waker.clone(), self.serving.share)
            }
            (true, false) => self.streams.control.withdraw(&self.name),
            _ => {}
        }
    }

    fn is_idle(&self) -> bool {
        self.running == 0 && self.serving.is_empty()
    }

    fn spawn(&mut self, task: BoxFuture<'static, Erased>) {
        self.running += 1;
        self.start(None, task);
    }

    fn start(&self, slot: Option<SlotId>, task: BoxFuture<'static, Erased>) {
        self.streams.control.set_busy(&self.name, true);
        let sender = self.sender.clone();
        let bell = self.bell.waker.clone();
        self.streams.spawn(async move {
            let result = (slot, task.await);
            // The node may have ended.
            let _ = sender.send(result).await;
            bell.wake();
        });
    }

    fn serve(
        &mut self,
        patience: Duration,
        caller: Caller,
        task: BoxFuture<'static, Erased>,
        displaced: Erased,
    ) {
        let (slot, end) = async_channel::bounded::<()>(1);
        let Some(id) = self.serving.take(caller, slot, patience, Instant::now()) else {
            return logs::debug!("too many streams of {} are served to serve {}", self.name, caller.peer);
        };
        let end = async move {
            // Nothing is ever sent.
            let _ = end.recv().await;
            displaced
        };
        self.start(Some(id), Box::pin(future::or(task, end)));
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<StreamEvent<Erased>> {
        ready!(self.bell.poll(cx));
        let event = if let Ok((id, result)) = self.results.try_recv() {
            match id {
                // A displaced task has none any more.
                Some(id) => drop(self.serving.free(id)),
                None => self.running -= 1,
            }
            StreamEvent::Done(result)
        } else if self.is_offered
            && let Some((caller, stream)) = self.streams.control.accept(&self.name)
        {
            StreamEvent::Inbound(caller, Box::new(stream))
        } else {
            // Not earlier, since the subsystem may pass the stream of one task on to the next.
            self.streams.control.set_busy(&self.name, !self.is_idle());
            return Poll::Pending;
        };
        // There may be more.
        self.bell.waker.wake_by_ref();
        Poll::Ready(event)
    }
}
