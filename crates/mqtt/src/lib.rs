//! `--mqtt`: a server for MQTT 3.1, 3.1.1 and 5 whose topics are the subjects of one room. `docs/use/mqtt.md`
//! describes what clients can rely on.
//!
//! The server is one more client of the node: it reaches its room only through the engine's interface, and knows no
//! command line and no other frontend.
//!
//! ```text
//!  sockets ──▶ broker ──▶ outbox ──▶ room
//!          ◀── sessions ◀────────────
//! ```
//! The server is one task. This file owns the sockets, and `room` talks to the node. The broker between them
//! does no I/O of its own. Clients of this node get each other's messages at once, without waiting for the
//! room.
//!
//! A turn is one poll of the server's task. The work in a turn is bounded, so that other tasks get to run.
//!
//! Section numbers such as (3.1.2) refer to the MQTT 5 specification.
//!
//! **This crate has no API of its own.** Any release may change it.
#![forbid(unsafe_code)]

mod boot;
mod broker;
mod certificate;
mod connection;
mod counts;
mod device;
mod ending;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod gathering;
mod journal;
mod large;
pub mod limits;
mod link;
pub mod losses;
mod mark;
mod outbox;
mod packet;
mod permissions;
mod publication;
mod retained;
mod room;
mod session;
mod site;
mod stored;
mod subscriptions;
#[cfg(test)]
mod tests;
mod users;

use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use warren_base::{
    delay::Delay,
    descriptors::Caller,
    faults::{Kind, faults},
    memory,
};
use warren_engine::{
    api::Handle,
    settings::{MqttConfig, MqttFiles},
};
use warren_net::internal::transport::ServerConfig;
use warren_tunnels::local_ports::GuardedSocket;

pub use self::stored::SessionFile;
use self::{
    broker::Broker, connection::Connection, counts::Count, link::Link, packet::Reason, room::RoomLink,
};

/// An MQTT server that is bound to its address, but does not accept clients yet.
pub struct MqttServer {
    /// `--mqtt-late`: see [`Self::with_late_if`].
    wants_late: bool,
    /// `--mqtt-site`: see [`Self::with_site_if`].
    is_site: bool,
    listener: GuardedSocket,
    /// The password file, the ACL and the certificate.
    files: MqttFiles,
    /// Origins whose web pages may connect even if the server has no passwords.
    origins: Vec<String>,
    /// The files in which sessions survive a restart.
    session_file: Option<SessionFile>,
}

/// Milliseconds since the server started.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Uptime(u64);

/// The running server: a future that completes when the node stops.
struct Server {
    addr: SocketAddr,
    /// `None` while the port is closed because the certificate cannot be used.
    listener: Option<GuardedSocket>,
    /// Waits for a usable certificate, and then opens the port again.
    reopening: Option<certificate::Reopening>,
    /// The password file, the ACL and the certificate.
    files: MqttFiles,
    /// The TLS configuration. If there is one, clients can connect only by TLS.
    tls: Option<Arc<ServerConfig>>,
    /// Origins whose web pages may connect even if the server has no passwords.
    origins: Vec<String>,
    /// The files in which sessions survive a restart.
    session_file: Option<SessionFile>,
    /// After a failed accept, the time until which no connection is accepted.
    accept_paused_until: Option<Uptime>,
    /// The connected clients. Paused clients are in the order in which their packets began to wait.
    clients: Vec<Client>,
    broker: Broker,
    /// The broker's connection to the node.
    room: RoomLink,
    /// The room's budget for retained messages.
    retained_bytes: usize,
    started: Instant,
    timer: Delay,
    /// The buffer that all reads share, so that an idle client needs none of its own.
    read_buffer: Vec<u8>,
}

/// A client's socket and its protocol state.
struct Client {
    link: Link,
    connection: Connection,
}

impl MqttServer {
    /// Binds the server to `addr`.
    ///
    /// # Errors
    /// Returns the operating system's error if the socket cannot be set up.
    pub fn bind(addr: SocketAddr) -> io::Result<Self> {
        let listener = GuardedSocket::listen(addr)?;
        memory::sockets::bound(listener.get_ref());
        Ok(MqttServer {
            listener,
            files: MqttFiles::default(),
            origins: Vec::new(),
            session_file: None,
            wants_late: false,
            is_site: false,
        })
    }

    /// Sets the files with passwords, ACL and certificate, and the origins of `--allow-origin`.
    pub fn with_access_control(self, files: MqttFiles, origins: Vec<String>) -> Self {
        MqttServer { files, origins, ..self }
    }

    /// Sets whether persistent sessions get a late message even after a later one of its author and topic.
    pub fn with_late_if(self, wants_late: bool) -> Self {
        MqttServer { wants_late, ..self }
    }

    /// Sets whether a leaf prefixes its clients' topics with its name.
    pub fn with_site_if(self, is_site: bool) -> Self {
        MqttServer { is_site, ..self }
    }

    /// Stores the sessions in `file`, so that they survive a restart.
    pub fn with_session_file(self, file: SessionFile) -> Self {
        MqttServer { session_file: Some(file), ..self }
    }

    /// Serves clients until the node stops. `retained_bytes` is the room's budget for retained messages.
    pub fn serve(self, config: MqttConfig, retained_bytes: usize, node: Handle) -> impl Future<Output = ()> {
        let mut broker = Broker::new(config.users, retained_bytes, random_series());
        // Unless messages must be on disk before they are acknowledged, they may wait a millisecond for
        // others to share an envelope with.
        broker.outbox.may_linger =
            self.session_file.as_ref().is_some_and(|session_file| !session_file.syncs());
        broker.history = self.session_file.as_ref().map(SessionFile::history_kind).unwrap_or_default();
        broker.is_site = self.is_site;
        broker.started_at = boot::BootTime::now();
        // The node stores the payloads that are too large for an envelope.
        broker.payloads.node = Some((node.clone(), config.room.clone()));
        let mut server = Server {
            session_file: self.session_file,
            addr: config.addr,
            listener: Some(self.listener),
            reopening: None,
            files: self.files,
            tls: None,
            origins: self.origins,
            accept_paused_until: None,
            clients: Vec::new(),
            broker,
            room: RoomLink::new(node, config.room, self.wants_late),
            retained_bytes,
            started: Instant::now(),
            timer: Delay::never(),
            read_buffer: vec![0; limits::MQTT_CHUNK_BYTES],
        };
        server.broker.local_peer =
            server.session_file.as_ref().map(|session_file| session_file.key.public().to_peer_id());
        server
    }
}

/// Returns a random ID for a broker's series. The IDs from `MQTT_UNQUEUED_SERIES` up are left to
/// `poll_stored`.
fn random_series() -> u32 {
    fastrand::u32(..limits::MQTT_UNQUEUED_SERIES)
}

impl Future for Server {
    type Output = ();

    /// Runs one turn. If the turn did any work, the task wakes itself, and so yields to other tasks before
    /// the next turn.
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let server = self.get_mut();
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = Uptime(0).after(server.started.elapsed());
        let wall_ms = wall.as_millis() as u64;
        if server.broker.may_have_been_suspended(now, wall_ms) {
            server.broker.on_wake(now, boot::BootTime::now());
        }
        server.broker.begin_turn(now, wall_ms);
        server.broker.payloads.waker.clone_from(cx.waker());
        if let Some(usage) = memory::usage(Instant::now()) {
            server.broker.on_memory(&usage);
            memory::wake_when_full(cx.waker());
        }
        server.apply_access_files(cx);
        server.poll_certificate(cx);
        server.poll_stored(cx);
        server.write_committed_output(cx);
        server.accept(cx);
        if server.room.poll_events(&mut server.broker, cx).is_ready() {
            return Poll::Ready(());
        }
        // Reset the turn's work, so that the room's messages cannot use up the clients' share of the turn. If
        // there was any work, it stays at 1, which still causes another turn.
        server.broker.turn_work = server.broker.turn_work.min(1);
        server.read(cx);
        server.broker.poll_uploads();
        server.room.poll_requests(&mut server.broker, cx);
        server.write(cx);
        server.room.poll_log(&mut server.broker, cx);
        if let Some(journal) =
            server.session_file.as_mut().and_then(|session_file| session_file.journal.as_mut())
        {
            journal.commit_if_due(&mut server.broker, &mut server.room);
        }
        if server.poll_end(cx).is_ready() {
            return Poll::Ready(());
        }
        if server.broker.turn_work > 0 || server.poll_idle_timer(cx).is_ready() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

impl Server {
    /// Loads the stored sessions once their files can be read, and polls the journal's pending write.
    fn poll_stored(&mut self, cx: &mut Context<'_>) {
        let Some(session_file) = &mut self.session_file else { return };
        session_file.load(&mut self.broker, &mut self.room);
        let late_files = session_file.poll_background_read(cx);
        let lacks_sessions = session_file.is_waiting();
        if self.broker.lacks_sessions != lacks_sessions {
            self.broker.lacks_sessions = lacks_sessions;
            let why = || {
                "MQTT: clients with persistent sessions are refused until the stored sessions can be read"
                    .into()
            };
            faults!(self.room.faults, Kind::Unavailable).set(&"MQTT sessions", lacks_sessions.then(why));
        }
        if lacks_sessions {
            // The stored sessions cannot get what clients publish now. An ID from `MQTT_UNQUEUED_SERIES` up
            // marks the series, so that those sessions later get these messages from the room.
            self.broker.outbox.position.series |= limits::MQTT_UNQUEUED_SERIES;
        }
        if let Some(files) = late_files {
            self.load_late(files, cx);
        } else if !lacks_sessions {
            session_file.poll_written(&mut self.broker, cx);
        }
    }

    /// Restores sessions whose files could be read only after the server had started.
    ///
    /// Stored sessions have their own cursor. If there is such a cursor, the server therefore disconnects all
    /// clients, and continues with a new broker. It also does so if clients have published meanwhile, because
    /// the series that `poll_stored` has marked must end.
    fn load_late(&mut self, files: stored::Files, cx: &mut Context<'_>) {
        let Some(session_file) = &mut self.session_file else { return };
        let Some((node, room)) = self.broker.payloads.node.clone() else { return };
        let mut broker = self.broker.successor(self.retained_bytes, random_series());
        let mut room = RoomLink::new(node, room, self.room.wants_late);
        session_file.restore(files, &mut broker, &mut room);
        self.broker.commits.is_enabled = broker.commits.is_enabled;
        let has_published = !self.broker.outbox.is_empty() || self.broker.outbox.position.number != 0;
        if room.cursor.is_none() && !has_published {
            // The current broker can stay. It only takes the new series, which is not marked.
            self.broker.outbox.position = broker.outbox.position;
        } else {
            while !self.clients.is_empty() {
                self.close(0, Reason::Stopping, cx);
            }
            room.has_refusal_fault = self.room.has_refusal_fault;
            self.broker = broker;
            self.room = room;
        }
    }

    /// Applies the password file, the ACL and the certificate, at the start and after a reload. Disconnects
    /// clients whose credentials are no longer valid.
    fn apply_access_files(&mut self, cx: &mut Context<'_>) {
        let Some(access) = self.files.take(cx) else { return };
        if !access.keeps_tls {
            self.tls = access.tls;
        }
        if let Some(files) = access.certificate
            && (self.tls.is_none() || self.listener.is_none())
        {
            self.await_certificate(files);
        }
        let previous_users = self.broker.set_access(access.users, access.acl);
        for at in (0..self.clients.len()).rev() {
            if self.broker.is_revoked(&self.clients[at].connection, &previous_users) {
                self.close(at, Reason::Revoked, cx);
            }
        }
    }

    /// Accepts at most one new connection.
    fn accept(&mut self, cx: &mut Context<'_>) {
        let now = self.broker.now;
        self.accept_paused_until.take_if(|until| *until <= now);
        if self.accept_paused_until.is_some() {
            return;
        }
        let Some(listener) = &mut self.listener else { return };
        let Poll::Ready(accepted) = listener.poll_accept(cx) else { return };
        let accepted = accepted.and_then(|(socket, address)| {
            // This fails if the socket has taken a file descriptor that must stay free for other uses.
            Caller::Mqtt.admit(&socket)?;
            let connection = Connection::new(Some(address.ip()), now);
            let link = Link::new(socket)?.secured(self.tls.as_ref())?;
            self.clients.push(Client { link, connection });
            Ok(())
        });
        self.broker.turn_work += 1;
        if let Err(e) = accepted {
            self.broker.report(format_args!("clients are refused for now: {e}"));
            self.accept_paused_until = Some(now.after(limits::MQTT_RETRY));
        }
        self.broker.check_room_again();
        // At the limit, close the oldest connection that has no session. That may be the new one.
        if self.clients.len() > limits::MQTT_CONNECTIONS
            && let Some(at) = self.clients.iter().position(|client| client.connection.slot.is_none())
        {
            self.close(at, Reason::Quota, cx);
        }
    }

    /// Reads from each client, and handles its packets. Paused clients come first, so that a later connection
    /// cannot overtake their packets.
    fn read(&mut self, cx: &mut Context<'_>) {
        // The total size of incomplete packets, from the clients that are not paused.
        let mut incomplete_bytes = 0;
        // The size of the largest incomplete input, and the index of its client.
        let mut largest_input = (0, 0);
        // The first pass serves the paused clients, and the second pass the others.
        for was_paused in [true, false] {
            let mut at = 0;
            for _ in 0..self.clients.len() {
                let client = &mut self.clients[at];
                let before = client.connection.input.len();
                if client.connection.is_paused == was_paused {
                    if let Err(reason) =
                        client.read(&mut self.broker, &mut self.read_buffer, &self.origins, cx)
                    {
                        self.close(at, reason, cx);
                        continue;
                    }
                    let after = client.connection.input.len();
                    let has_handled_packets = after < before;
                    if client.connection.is_paused && (!was_paused || has_handled_packets) {
                        // A different packet is waiting now, so the client moves behind all others.
                        let client = self.clients.remove(at);
                        self.clients.push(client);
                        continue;
                    }
                    if !was_paused {
                        incomplete_bytes += after;
                        largest_input = largest_input.max((after, at));
                    }
                }
                at += 1;
            }
        }
        if incomplete_bytes > limits::MQTT_INPUT_BYTES {
            let (_, at) = largest_input;
            self.close(at, Reason::Quota, cx);
        }
    }

    /// Writes the outputs whose journal commit has finished, before more output makes them wait for another
    /// commit.
    fn write_committed_output(&mut self, cx: &mut Context<'_>) {
        let released_commit = self.broker.commits.latest_released();
        for client in &mut self.clients {
            if client.connection.awaited_commit.take_if(|commit| *commit <= released_commit).is_some() {
                let before = client.connection.unwritten().len();
                while client.write(cx) {}
                let written = before.saturating_sub(client.connection.unwritten().len());
                self.broker.counts.add(Count::BytesOut, written);
            }
        }
    }

    /// Fills each client's output from its session, and writes as much as the socket accepts. Then tells the
    /// broker whether a subscriber is congested.
    fn write(&mut self, cx: &mut Context<'_>) {
        let mut congested_until = None;
        for client in &mut self.clients {
            loop {
                self.broker.send(&mut client.connection);
                let before = client.connection.unwritten().len();
                // `gathering` may delay a write by a millisecond, so that more messages can join it.
                if !client.connection.gathering.may_write(before, self.broker.now) || !client.write(cx) {
                    break;
                }
                self.broker
                    .counts
                    .add(Count::BytesOut, before.saturating_sub(client.connection.unwritten().len()));
                self.broker.turn_work += 1;
            }
            congested_until = congested_until.or(client.connection.congested_until);
        }
        if self.broker.congested_until != congested_until {
            self.broker.turn_work += 1;
        }
        self.broker.congested_until = congested_until;
    }

    /// Frees idle buffers, and sets the timer to the earliest deadline. Returns `Ready` if that has passed
    /// already.
    fn poll_idle_timer(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut due = Uptime::earliest(
            self.accept_paused_until,
            Uptime::earliest(self.broker.prepare_sleep(), self.room.due(&self.broker)),
        );
        due = Uptime::earliest(
            due,
            self.session_file.as_ref().and_then(|session_file| session_file.journal.as_ref()?.due),
        );
        for Client { connection, .. } in &mut self.clients {
            due = Uptime::earliest(due, Uptime::earliest(connection.deadline(), connection.congested_until));
            due = Uptime::earliest(
                due,
                connection.upload_wait_deadline.filter(|until| *until > self.broker.now),
            );
            due = Uptime::earliest(
                due,
                Uptime::earliest(connection.gathering.due(), connection.unanswered_disconnect_at),
            );
            if connection.output.is_empty() {
                connection.output = Vec::new();
            }
        }
        self.timer.set(due.map(|due| self.started + Duration::from_millis(due.0)));
        Pin::new(&mut self.timer).poll(cx)
    }

    /// Disconnects the client at index `at`, after writing what can be written without waiting.
    fn close(&mut self, at: usize, reason: Reason, cx: &mut Context<'_>) {
        let mut client = self.clients.remove(at);
        self.broker.close(&mut client.connection, reason);
        while client.write(cx) {}
        client.link.close(cx, &mut self.read_buffer);
    }
}

impl Client {
    /// Reads from the socket once, and handles the complete packets. It does not read while a packet is
    /// paused, so that the end of the stream is seen only after all packets.
    fn read(
        &mut self,
        broker: &mut Broker,
        buffer: &mut [u8],
        origins: &[String],
        cx: &mut Context<'_>,
    ) -> Result<(), Reason> {
        // Any web page in a browser can reach a loopback address. Without passwords, only the check of its
        // origin keeps it out.
        let origins = (!broker.has_passwords()).then_some(origins);
        if broker.wants_input(&self.connection)
            && let Poll::Ready(read) = self.link.poll_read(cx, buffer, origins)
        {
            if let Err(e) = &read
                && let Some(ip) = self.connection.ip
                && e.kind() == io::ErrorKind::InvalidData
            {
                broker.report(format_args!("a client at {ip} is disconnected: {e}"));
            }
            let Ok(count @ 1..) = read else { return Err(Reason::Closed) };
            self.connection.input.extend_from_slice(&buffer[..count]);
            broker.turn_work += 1;
        }
        broker.receive(&mut self.connection)
    }

    /// Writes pending output, unless it waits for a journal commit. Returns whether the output has become
    /// shorter.
    fn write(&mut self, cx: &mut Context<'_>) -> bool {
        self.connection.awaited_commit.is_none() && self.link.write(cx, self.connection.unwritten())
    }
}

impl Uptime {
    fn after(self, time: Duration) -> Self {
        Uptime(self.0 + time.as_millis() as u64)
    }

    /// Returns the earlier of two optional deadlines.
    fn earliest(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        match (one, other) {
            (Some(one), Some(other)) => Some(one.min(other)),
            _ => one.or(other),
        }
    }
}
