//! Support for protocols whose exchanges each use one stream. A subsystem owns a [`Protocol`], which yields
//! inbound streams, runs a task for each exchange, and returns the results of these tasks.
//!
//! [`streams`] negotiates the streams, so a protocol needs no connection handler of its own. Tasks that serve
//! peers compete for a limited number of slots. Tasks that this node starts are counted separately, so peers
//! cannot starve them.
//!
//! A protocol that transfers much data calls `unread::bulk::mark_bulk` on its stream, at both ends, once the
//! peer is authorised. The stream then gets a lower priority and may use larger windows.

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
    /// The handle to the swarm's behaviour that opens and accepts streams.
    control: Control,
    /// The table of the peers that subsystems want to stay connected to; see `Self::lease`.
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

    /// Like [`Self::open`], but on a specific connection.
    pub fn open_on(
        &self,
        peer: PeerId,
        connection: ConnectionId,
        name: StreamProtocol,
    ) -> impl Future<Output = io::Result<Stream>> + Send + use<> {
        self.control.clone().open(StreamTarget::Connection(peer, connection), name)
    }

    /// Keeps a peer connected while the returned lease exists, dialling it with back-off when necessary.
    pub fn lease(&self, peer: PeerId) -> Lease {
        Lease::new(peer, true, self.leases.clone(), self.control.clone())
    }

    /// Like [`Self::lease`], but never dials. This is for the serving side, where the peer reconnects by
    /// itself.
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

/// The inbound streams and running tasks of one protocol. `T` is the result of a task.
pub struct Protocol<T>(Runner, PhantomData<fn() -> T>);

/// The type-erased result of a task.
type Erased = Box<dyn Any + Send>;

/// The non-generic part of a [`Protocol`], so that its channel and task code are compiled only once.
struct Runner {
    name: StreamProtocol,
    streams: Streams,
    /// Whether inbound streams are accepted.
    is_offered: bool,
    /// Signals that a result or an inbound stream is ready. The node polls all protocols in each iteration of
    /// its loop, so an idle poll must be cheap.
    bell: Bell,
    /// Each task sends its result here, with its slot if it served a peer.
    sender: Sender<(Option<SlotId>, Erased)>,
    results: Receiver<(Option<SlotId>, Erased)>,
    /// Number of running tasks that this node started itself.
    own_tasks: usize,
    /// Maximum for `own_tasks`, and separately for the tasks that serve peers.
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
    /// Creates a protocol that runs up to `limit` own tasks and as many for peers. It accepts inbound streams
    /// if `is_offered`, which [`Self::offer`] can change.
    pub fn new(streams: &Streams, name: StreamProtocol, limit: usize, is_offered: bool) -> Self {
        Protocol(Runner::new(streams, name, limit, is_offered), PhantomData)
    }

    /// Sets the number of concurrent streams allowed per peer, for a protocol that needs more than
    /// [`limits::STREAMS_PER_PEER`]. Call it before the protocol is offered.
    pub fn with_share(mut self, streams: usize) -> Self {
        self.0.serving.share = streams;
        self
    }

    /// Notifies a connected peer at once that the offered protocols have changed, instead of at the next use
    /// of its connection.
    pub fn notify_offer(&self, peer: PeerId) {
        // A request that nobody waits for only wakes the connection, which then notices the change.
        self.open(peer).now_or_never();
    }

    /// Starts or stops accepting inbound streams.
    pub fn offer(&mut self, is_offered: bool) {
        self.0.offer(is_offered);
    }

    /// Opens a stream to a connected peer, see [`Streams::open`].
    pub fn open(&self, peer: PeerId) -> impl Future<Output = io::Result<Stream>> + Send + 'static {
        self.0.streams.open(peer, self.0.name.clone())
    }

    /// Like [`Self::open`], but on a specific connection.
    pub(crate) fn open_on(
        &self,
        peer: PeerId,
        connection: ConnectionId,
    ) -> impl Future<Output = io::Result<Stream>> + Send + 'static {
        self.0.streams.open_on(peer, connection, self.0.name.clone())
    }

    /// Whether this node may begin one more task.
    pub fn has_room(&self) -> bool {
        self.0.own_tasks < self.0.limit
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
        self.0.serving.has_slot_for(caller, Instant::now())
    }

    /// Runs a task that serves a peer. Its result is a [`StreamEvent::Done`].
    ///
    /// If there is no slot, the task is dropped at once without a result. If it is evicted later for another
    /// stream, the value `displaced` is reported in place of its result.
    pub fn serve(&mut self, caller: Caller, task: impl Future<Output = T> + Send + 'static, displaced: T) {
        self.serve_for(limits::STREAM_PATIENCE, caller, task, displaced);
    }

    /// Like [`Self::serve`], but with the timeout `patience`. After it, the task counts as slow, and may be
    /// evicted for any other stream if no slot is free.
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
    #[allow(
        clippy::should_implement_trait,
        reason = "it returns a future, like the `next` of every subsystem"
    )]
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
            Runner { name, streams, is_offered: false, bell, sender, results, own_tasks: 0, limit, serving };
        runner.offer(is_offered);
        runner
    }

    fn offer(&mut self, is_offered: bool) {
        if self.is_offered == is_offered {
            return;
        }
        self.is_offered = is_offered;
        if is_offered {
            self.streams.control.offer(self.name.clone(), self.bell.waker.clone(), self.serving.share);
        } else {
            self.streams.control.withdraw(&self.name);
        }
    }

    fn is_idle(&self) -> bool {
        self.own_tasks == 0 && self.serving.is_empty()
    }

    fn spawn(&mut self, task: BoxFuture<'static, Erased>) {
        self.own_tasks += 1;
        self.start(None, task);
    }

    /// Spawns a task that sends its result to `results`. `slot` is `None` for a task that this node began.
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
        let (keep_alive, evicted) = async_channel::bounded::<()>(1);
        let Some(id) = self.serving.take(caller, keep_alive, patience, Instant::now()) else {
            return logs::debug!("too many streams of {} are served to serve {}", self.name, caller.peer);
        };
        let on_eviction = async move {
            // Nothing is ever sent: this returns when the slot's sender is dropped, which evicts the task.
            let _ = evicted.recv().await;
            displaced
        };
        self.start(Some(id), Box::pin(future::or(task, on_eviction)));
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<StreamEvent<Erased>> {
        ready!(self.bell.poll(cx));
        let event = if let Ok((id, result)) = self.results.try_recv() {
            match id {
                // An evicted task has lost its slot already.
                Some(id) => drop(self.serving.free(id)),
                None => self.own_tasks -= 1,
            }
            StreamEvent::Done(result)
        } else if self.is_offered
            && let Some((caller, stream)) = self.streams.control.accept(&self.name)
        {
            StreamEvent::Inbound(caller, Box::new(stream))
        } else {
            // Report idleness only here, since the subsystem may pass a stream from one task to the next.
            self.streams.control.set_busy(&self.name, !self.is_idle());
            return Poll::Pending;
        };
        // There may be more events, so ring the bell for the next poll.
        self.bell.waker.wake_by_ref();
        Poll::Ready(event)
    }
}
