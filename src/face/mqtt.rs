//! `--mqtt`: a server for MQTT 3.1.1 and 5 whose topics are the subjects of one room. `README.md` beside this file says what
//! clients can rely on.
//!
//! ```text
//!  sockets ──▶ broker ──▶ outbox ──▶ room        one task: this file has the sockets, `room` has the node,
//!          ◀── sessions ◀── order ◀──            and all between them is pure
//! ```
//! Clients of this node get each other's messages at once, and not by way of the room.

mod broker;
mod connection;
mod order;
mod outbox;
mod packet;
mod publication;
mod readiness;
mod retained;
mod room;
mod session;
mod subscriptions;
#[cfg(test)]
mod tests;
mod users;

use std::{
    io::{self, Read as _},
    net::{SocketAddr, TcpListener, TcpStream},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use async_io::Async;
use futures::AsyncWrite as _;
use warren_timer::Delay;

use self::{
    broker::{Broker, RoomState},
    connection::Connection,
    packet::Reason,
    readiness::Readiness,
    room::RoomLink,
};
use crate::{api::Handle, config::MqttConfig, limits};

/// A socket at which clients can connect.
pub struct MqttServer(Async<TcpListener>);

/// Milliseconds since the server started.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Uptime(u64);

/// The running server. It ends with the node.
struct Server {
    listener: Async<TcpListener>,
    /// That of the listener, from the first turn on.
    readiness: Option<Arc<Readiness>>,
    /// After a failure it accepts nothing until then.
    pause: Option<Uptime>,
    clients: Vec<Client>,
    broker: Broker,
    room: RoomLink,
    started: Instant,
    timer: Delay,
    /// For all reads, so that a silent client has no buffer.
    buffer: Vec<u8>,
}

struct Client {
    socket: Async<TcpStream>,
    readiness: Arc<Readiness>,
    connection: Connection,
}

impl MqttServer {
    /// # Errors
    /// The system's.
    pub fn bind(addr: SocketAddr) -> io::Result<Self> {
        Async::<TcpListener>::bind(addr).map(MqttServer)
    }

    /// Serves clients until the node ends. `retained_bytes`: what a room has for retained values.
    pub fn serve(self, config: MqttConfig, retained_bytes: usize, node: Handle) -> impl Future<Output = ()> {
        Server {
            listener: self.0,
            readiness: None,
            pause: None,
            clients: Vec::new(),
            broker: Broker::new(config.users, retained_bytes, fastrand::u32(..)),
            room: RoomLink::new(node, config.room),
            started: Instant::now(),
            timer: Delay::never(),
            buffer: vec![0; limits::MQTT_CHUNK_BYTES],
        }
    }
}

impl Future for Server {
    type Output = ();

    /// One turn. If it did something, the next one follows when other tasks have had theirs.
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let server = self.get_mut();
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        server.broker.begin(Uptime(0).after(server.started.elapsed()), wall.as_millis() as u64);
        server.accept(cx);
        // Neither the room nor the clients can use up the other's turn.
        if server.room.poll_events(&mut server.broker, cx).is_ready() {
            return Poll::Ready(());
        }
        server.broker.work = server.broker.work.min(1);
        server.read(cx);
        server.room.poll_requests(&mut server.broker, cx);
        server.write(cx);
        if server.broker.work > 0 || server.sleep(cx).is_ready() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

impl Server {
    fn accept(&mut self, cx: &mut Context<'_>) {
        let now = self.broker.now;
        self.pause.take_if(|until| *until <= now);
        let readiness = self.readiness.get_or_insert_with(|| Readiness::new(cx));
        if self.pause.is_some() || !readiness.is_ready() {
            return;
        }
        self.broker.work += 1;
        let accepted = self.listener.get_ref().accept().and_then(|(socket, from)| {
            socket.set_nodelay(true)?;
            // For clients without a keep alive of their own.
            socket2::SockRef::from(&socket).set_keepalive(true)?;
            Ok(Client {
                socket: Async::new(socket)?,
                readiness: Readiness::new(cx),
                connection: Connection::new(from.ip(), now),
            })
        });
        match accepted {
            Ok(client) => self.clients.push(client),
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => return readiness.wait(&self.listener),
            Err(e) => {
                self.broker.report(format_args!("clients are refused for now: {e}"));
                self.pause = Some(now.after(limits::MQTT_RETRY));
            }
        }
        // It may have been opened since.
        if self.broker.room == RoomState::Closed {
            self.broker.room = RoomState::Unknown;
        }
        // The oldest connection without a session makes way, which may be the new one.
        if self.clients.len() > limits::MQTT_CONNECTIONS
            && let Some(at) = self.clients.iter().position(|client| client.connection.session.is_none())
        {
            self.close(at, Reason::Quota, cx);
        }
    }

    fn read(&mut self, cx: &mut Context<'_>) {
        let count = self.clients.len();
        // The first one may use up the turn.
        let mut at = fastrand::usize(..=count);
        let (mut incomplete, mut largest) = (0, (0, 0));
        for _ in 0..count {
            at = at.checked_sub(1).unwrap_or(self.clients.len() - 1);
            let client = &mut self.clients[at];
            match client.read(&mut self.broker, &mut self.buffer) {
                Err(reason) => self.close(at, reason, cx),
                Ok(()) if client.connection.is_paused => {}
                Ok(()) => {
                    incomplete += client.connection.input.len();
                    largest = largest.max((client.connection.input.len(), at));
                }
            }
        }
        if incomplete > limits::MQTT_INPUT_BYTES && self.clients.len() == count {
            self.close(largest.1, Reason::Quota, cx);
        }
    }

    fn write(&mut self, cx: &mut Context<'_>) {
        let mut is_congested = false;
        for client in &mut self.clients {
            loop {
                self.broker.send(&mut client.connection);
                if !client.write(cx) {
                    break;
                }
                self.broker.work += 1;
            }
            is_congested |= client.connection.congested.is_some();
        }
        self.broker.work += usize::from(self.broker.is_congested != is_congested);
        self.broker.is_congested = is_congested;
    }

    /// Releases buffers, and sets the timer.
    fn sleep(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut due =
            Uptime::first(self.pause, Uptime::first(self.broker.rest(), self.room.due(&self.broker)));
        for Client { connection, .. } in &mut self.clients {
            due = Uptime::first(due, Uptime::first(connection.deadline(), connection.congested));
            if connection.output.is_empty() {
                connection.output = Vec::new();
            }
        }
        self.timer.set(due.map(|due| self.started + Duration::from_millis(due.0)));
        Pin::new(&mut self.timer).poll(cx)
    }

    fn close(&mut self, at: usize, reason: Reason, cx: &mut Context<'_>) {
        let mut client = self.clients.remove(at);
        self.broker.close(&mut client.connection, reason);
        client.write(cx);
        // Unread bytes make the system reset the connection, and the client may then miss the reason.
        let _ = client.socket.get_ref().read(&mut self.buffer);
    }
}

impl Client {
    /// Reads once, unless a packet waits already: so the end of the stream is seen after all packets.
    fn read(&mut self, broker: &mut Broker, buffer: &mut [u8]) -> Result<(), Reason> {
        if !self.connection.is_paused && self.readiness.is_ready() {
            let count = match self.socket.get_ref().read(buffer) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => 0,
                Ok(0) | Err(_) => return Err(Reason::Closed),
                Ok(count) => count,
            };
            self.connection.input.extend_from_slice(&buffer[..count]);
            if count < buffer.len() {
                self.readiness.wait(&self.socket);
            }
            broker.work += 1;
        }
        broker.receive(&mut self.connection)
    }

    /// Returns whether the output has become shorter.
    fn write(&mut self, cx: &mut Context<'_>) -> bool {
        let output = &mut self.connection.output;
        if output.is_empty() {
            return false;
        }
        let Poll::Ready(written) = Pin::new(&mut self.socket).poll_write(cx, output) else { return false };
        // After an error a read fails, too, but first brings what the client has sent.
        output.drain(..written.unwrap_or(output.len()));
        true
    }
}

impl Uptime {
    fn after(self, time: Duration) -> Self {
        Uptime(self.0 + time.as_millis() as u64)
    }

    /// The earlier one of two timeouts.
    fn first(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        one.min(other).or(one).or(other)
    }
}
