//! One run of a node: its rooms and its router, driven as `crate::node` drives them.

use std::{
    io,
    net::{IpAddr, Ipv4Addr},
    path::Path,
    pin::Pin,
    sync::Arc,
    task::{Poll, Waker},
    time::{Instant, SystemTime},
};

use async_channel::Receiver;
use libp2p::{PeerId, identity::Keypair, swarm::ConnectionId};

use super::pipe::{Shared, Stream};
use crate::{
    base::{faults::FaultList, metrics::Metrics},
    engine::{
        api::{EventBus, Stats},
        rooms::{
            Settings,
            history::{
                exchange::{self, Ended},
                limits,
                sync::Hello,
            },
            service::{Context, Rooms},
        },
    },
    net::{
        gossip::{Action, Router},
        protocols::{Streams, streams::Behaviour},
    },
};

pub(super) struct Node {
    pub(super) rooms: Rooms,
    pub(super) router: Router,
    pub(super) event_bus: EventBus,
    metrics: Metrics,
    stats: Stats,
    /// It differs from run to run.
    pub(super) program: String,
    /// The oldest first.
    pub(super) sockets: Vec<Socket>,
    tasks: Vec<Task>,
    /// When to poll, unless something happens before.
    due: Option<Instant>,
    pub(super) now: Instant,
    pub(super) faults: FaultList,
}

/// This node's end of a connection.
pub(super) struct Socket {
    pub(super) id: ConnectionId,
    pub(super) peer: PeerId,
    /// The stream of gossipsub.
    pub(super) input: Shared,
    pub(super) output: Shared,
    pub(super) is_read: bool,
    /// The other ends of the streams that this node has opened, until the network takes them.
    pub(super) opened: Vec<Stream>,
}

/// One side of an exchange of histories.
struct Task {
    connection: ConnectionId,
    future: Pin<Box<dyn Future<Output = Outcome>>>,
    input: Shared,
    output: Shared,
    /// When the answer to the latest write is overdue, and when the whole exchange is.
    deadlines: [Instant; 2],
    end: Option<Receiver<()>>,
}

enum Outcome {
    Greeted(PeerId, io::Result<Hello>, Stream),
    Ended(Ended),
}

impl Node {
    pub(super) fn new(
        key: &Keypair,
        (keep_bytes, disk, disk_bytes): (usize, Option<&Path>, Option<u64>),
        wall: SystemTime,
        now: Instant,
    ) -> Self {
        let mut settings = Settings { history_dir: disk, ..Settings::in_memory(keep_bytes) };
        (settings.disk.bytes, settings.disk.memory_bytes) = (disk_bytes, keep_bytes as u64);
        let streams = Streams::new(Behaviour::default().control(), Arc::default());
        let (event_bus, nick) = (EventBus::default(), "ada".parse().expect("a nickname"));
        let mut rooms = Rooms::from_settings(&settings, key, nick, &streams, event_bus.clone(), now);
        rooms.set_clocks(wall, now);
        rooms.begin();
        rooms.shared.exchanges.stay_in_memory();
        #[cfg(feature = "private")]
        rooms.membership_mut().privacy_mut().keys.stay_in_memory();
        Node {
            faults: settings.faults,
            rooms,
            router: Router::new(fastrand::u64(..), now),
            event_bus,
            metrics: Metrics::default(),
            stats: Stats::default(),
            program: format!("warren {}", fastrand::u64(..)),
            sockets: Vec::new(),
            tasks: Vec::new(),
            due: Some(now),
            now,
        }
    }

    pub(super) fn set_clocks(&mut self, wall: SystemTime, now: Instant) {
        self.now = now;
        self.rooms.set_clocks(wall, now);
    }

    /// Has the rooms do something. A poll follows.
    pub(super) fn in_rooms<T>(&mut self, run: impl FnOnce(&mut Rooms, &mut Context<'_>) -> T) -> T {
        let Node { rooms, router: mesh, metrics, stats, .. } = self;
        self.due = Some(self.now);
        run(rooms, &mut Context { mesh, metrics, stats, ip_of: &|_| IpAddr::V4(Ipv4Addr::LOCALHOST) })
    }

    pub(super) fn on_connected(&mut self, socket: Socket, is_outbound: bool, program: &str) {
        let Socket { id, peer, .. } = socket;
        self.sockets.push(socket);
        self.router.on_connected(peer, id, is_outbound, self.now);
        self.router.on_program(&peer, id, program);
        self.in_rooms(|rooms, _| rooms.membership_mut().on_private_peer(peer));
    }

    pub(super) fn on_closed(&mut self, id: ConnectionId) {
        let Some(at) = self.sockets.iter().position(|socket| socket.id == id) else { return };
        let (peer, now) = (self.sockets.remove(at).peer, self.now);
        for task in self.tasks.iter().filter(|task| task.connection == id) {
            task.input.borrow_mut().failure = Some(io::ErrorKind::ConnectionReset);
        }
        self.router.on_disconnected(&peer, id, now);
        match self.sockets.iter().any(|socket| socket.peer == peer) {
            true => self.in_rooms(|rooms, _| rooms.on_connection_closed(peer, now)),
            false => self.in_rooms(|rooms, cx| rooms.on_lost(&peer, cx.mesh.was_in_mesh(&peer))),
        }
    }

    /// A peer has opened a stream to compare histories.
    pub(super) fn on_stream(&mut self, connection: ConnectionId, peer: PeerId, stream: Stream) {
        if self.rooms.shared.exchanges.admit(peer, self.now) {
            self.spawn(connection, stream, None, async move |mut stream| {
                Outcome::Greeted(peer, exchange::read(&mut stream).await, stream)
            });
        }
    }

    /// Handles what has arrived and what is due. Returns whether there was anything.
    pub(super) fn run(&mut self) -> bool {
        let now = self.now;
        for socket in &self.sockets {
            let sent = std::mem::take(&mut socket.output.borrow_mut().sent);
            if sent > 0 {
                self.router.on_sent(&socket.peer, socket.id, sent, now);
                self.due = Some(now);
            }
            while let Some(bytes) = socket.is_read.then(|| socket.input.borrow_mut().read()).flatten() {
                self.router.on_bytes(&socket.peer, &bytes, now);
                self.due = Some(now);
            }
        }
        let is_due = self.run_tasks() || self.due.is_some_and(|due| due <= now);
        if is_due {
            self.poll();
        }
        is_due
    }

    /// A reader has read, and may want more of the history.
    pub(super) fn on_read(&mut self) {
        if poll_once(std::pin::pin!(self.event_bus.hungry())).is_ready() {
            self.due = Some(self.now);
        }
    }

    fn poll(&mut self) {
        let now = self.now;
        for _ in 0..10_000 {
            self.in_rooms(|rooms, cx| rooms.poll(&[], now, cx));
            let has_reported = self.poll_router();
            while self.rooms.membership_mut().next_event().is_some() {}
            self.begin_exchanges();
            // The disk takes no time.
            self.rooms.shared.log.finish_disk(now);
            self.due = None;
            let has_reported = self.run_tasks() || self.due.is_some() || has_reported;
            self.due = self.rooms.next_timeout(now).into_iter().chain(self.router.next_timeout()).min();
            if !has_reported && self.due.is_none_or(|due| due > now) {
                return self.on_read();
            }
        }
        panic!("the node is due again and again, and would keep a processor busy");
    }

    /// Returns whether the rooms were told anything.
    fn poll_router(&mut self) -> bool {
        let mut has_reported = false;
        while let Some(action) = self.router.poll(self.now) {
            match action {
                Action::Send { connection, bytes, .. } => {
                    self.socket(connection).output.borrow_mut().write(bytes);
                }
                Action::Read { connection, is_on, .. } => {
                    let sockets = self.sockets.iter_mut().filter(|socket| socket.id == connection);
                    sockets.for_each(|socket| socket.is_read = is_on);
                }
                Action::Report(event) => {
                    self.in_rooms(|rooms, cx| rooms.on_mesh(event, cx));
                    has_reported = true;
                }
            }
        }
        has_reported
    }

    fn socket(&self, id: ConnectionId) -> &Socket {
        self.sockets.iter().find(|socket| socket.id == id).expect("an open connection")
    }

    fn begin_exchanges(&mut self) {
        for (mut ended, offer, link, end) in self.rooms.shared.exchanges.take_begun() {
            let Some(socket) = self.sockets.iter_mut().rfind(|socket| socket.peer == ended.peer) else {
                self.in_rooms(|rooms, cx| rooms.on_ended(ended, cx));
                continue;
            };
            let (id, input, output) = (socket.id, Shared::default(), Shared::default());
            socket.opened.push(Stream { input: output.clone(), output: input.clone() });
            self.spawn(id, Stream { input, output }, Some(end), async move |stream| {
                ended.result = exchange::ask(stream, offer, link, &mut ended).await;
                Outcome::Ended(ended)
            });
        }
    }

    fn spawn(
        &mut self,
        connection: ConnectionId,
        stream: Stream,
        end: Option<Receiver<()>>,
        run: impl AsyncFnOnce(Stream) -> Outcome + 'static,
    ) {
        let (input, output) = (stream.input.clone(), stream.output.clone());
        let (future, deadlines) = (Box::pin(run(stream)), [self.now + limits::HISTORY_TIMEOUT; 2]);
        self.tasks.push(Task { connection, future, input, output, deadlines, end });
    }

    /// Returns whether one needs something of the history.
    fn run_tasks(&mut self) -> bool {
        for mut task in std::mem::take(&mut self.tasks) {
            match task.poll(self.now) {
                Poll::Pending => self.tasks.push(task),
                Poll::Ready(Outcome::Ended(ended)) => self.in_rooms(|rooms, cx| rooms.on_ended(ended, cx)),
                Poll::Ready(Outcome::Greeted(peer, Ok(hello), stream)) => {
                    self.respond(task.connection, peer, hello, stream);
                }
                Poll::Ready(Outcome::Greeted(..)) => {}
            }
        }
        self.rooms.recovery.has_errand()
    }

    fn respond(&mut self, connection: ConnectionId, peer: PeerId, hello: Hello, stream: Stream) {
        let Some((room, offer, link)) =
            self.in_rooms(|rooms, cx| rooms.recovery.offer_for(&peer, &hello, &rooms.shared, cx))
        else {
            return;
        };
        let Some(mut ended) = self.rooms.shared.exchanges.answer(room, peer, self.now) else { return };
        self.spawn(connection, stream, None, async move |stream| {
            ended.result = exchange::respond(stream, &hello, offer, Some(link), &mut ended).await;
            Outcome::Ended(ended)
        });
    }
}

impl Task {
    /// The timeouts of an exchange run in real time, so they are applied here once more.
    fn poll(&mut self, now: Instant) -> Poll<Outcome> {
        if now >= self.deadlines[1] || self.end.as_ref().is_some_and(Receiver::is_closed) {
            self.input.borrow_mut().failure = Some(io::ErrorKind::ConnectionAborted);
        } else if now >= self.deadlines[0] {
            self.input.borrow_mut().failure.get_or_insert(io::ErrorKind::TimedOut);
        }

        let outcome = poll_once(self.future.as_mut());
        if std::mem::take(&mut self.output.borrow_mut().is_written) {
            self.deadlines[0] = now + limits::HISTORY_PATIENCE;
        }
        outcome
    }
}

fn poll_once<F: Future + ?Sized>(future: Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut std::task::Context::from_waker(Waker::noop()))
}
