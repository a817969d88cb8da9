//! Serves the connections of the control socket: first as JSON lines, and after an upgrade as whatever the
//! client has asked for.
//!
//! A client that gets no [slot](super::slots) is a *visitor*. It is served for a few seconds, so that commands
//! such as `warren status` work on a full node, and it is refused as soon as it subscribes to messages.

use std::{
    io::{self, Write},
    os::unix::net::UnixStream,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use futures::{StreamExt, stream::FuturesUnordered};
use smol::future;
use socket2::SockRef;
use warren_base::{delay::Delay, logs, mutex::Mutex};
use warren_engine::api::{Authority, Handle};
use warren_model::features;
use warren_net::internal::transport::readiness::Polled;
use warren_rooms::limits::CONTROL_EVENT_BYTES;
use warren_tunnels::limits::TUNNEL_CHANNELS;

use super::{
    slots::{Capacity, Slot, Slots},
    upgraded,
};
use crate::app::frontend::{
    jobs::{runners, search},
    json::{self, Reading, UpgradeLine},
    json_lines::{self, Carrier, LineSource},
    limits,
    requests::Requests,
    stdio::{Line, Lines, Output},
    terminal,
};

/// Maximum number of clients of the control socket that forward, serve, or wait for a tunnel channel. Each
/// uses a file descriptor.
const CONTROL_UPGRADES: usize = 2 * TUNNEL_CHANNELS;

/// Maximum number of *callers*: clients that send requests or look for a free device. Each uses a file descriptor.
/// They are counted apart from the other upgrades, since they may be waiting for a worker that has yet to connect.
const CONTROL_CALLERS: usize = 2 * TUNNEL_CHANNELS;

/// How long a visitor is served.
const CONTROL_VISIT: Duration = Duration::from_secs(10);

/// How long a client waits for a place on a full node before it is refused. Calls come in bursts, and each
/// frees its place as soon as it has upgraded.
const WAIT_FOR_PLACE: Duration = Duration::from_millis(250);

/// The default size of a Unix socket's send buffer on Linux. A client with a smaller queue gets a smaller one.
const DEFAULT_SEND_BUFFER_BYTES: usize = 208 * 1024;

/// The connected clients of one control socket.
pub(super) struct Clients {
    slots: Arc<Slots>,
    /// The clients that speak JSON lines. A future returns its client if that asks for an upgrade.
    lines: FuturesUnordered<future::Boxed<Option<Upgraded>>>,
    upgraded: FuturesUnordered<future::Boxed<()>>,
    /// See [`CONTROL_CALLERS`].
    callers: FuturesUnordered<future::Boxed<()>>,
    requests: Arc<Requests>,
    /// Until when new clients wait for a place, if one has had to wait since the last was admitted.
    waits_until: Option<Instant>,
}

impl Clients {
    pub(super) fn new(capacity: Capacity) -> Self {
        let (requests, calls) = Requests::new();
        Clients {
            slots: Arc::new(Slots::new(capacity)),
            lines: FuturesUnordered::new(),
            // The calls of peers are served like one more client.
            upgraded: FuturesUnordered::from_iter([Box::pin(calls) as future::Boxed<()>]),
            callers: FuturesUnordered::new(),
            requests,
            waits_until: None,
        }
    }

    /// Begins to serve a new client, or refuses it if the node stays full.
    pub(super) async fn admit(&mut self, stream: UnixStream, handle: &Handle) {
        if self.is_full() {
            let deadline = *self.waits_until.get_or_insert_with(|| Instant::now() + WAIT_FOR_PLACE);
            let has_place = future::poll_fn(|cx| {
                self.poll(cx);
                if self.is_full() { Poll::Pending } else { Poll::Ready(()) }
            });
            future::or(has_place, Delay::at(deadline)).await;
        }
        if self.is_full() {
            return refuse(&stream, &self.slots.why_full());
        }
        self.waits_until = None;
        let admission = Admission { slots: self.slots.clone(), slot: Mutex::new(self.slots.take()) };
        self.lines.push(Box::pin(serve_lines(stream, handle.clone(), Some(admission), Carrier::Socket)));
    }

    /// Drives all clients. Never completes.
    pub(super) fn serve<T>(&mut self) -> impl Future<Output = T> {
        future::poll_fn(|cx| {
            self.poll(cx);
            Poll::Pending
        })
    }

    /// Serves the clients of a stopped node until they have received the last events.
    pub(super) async fn finish(mut self) {
        while self.lines.next().await.is_some() {}
    }

    fn is_full(&self) -> bool {
        let visitors = self.lines.len().saturating_sub(self.slots.taken());
        visitors >= limits::CONTROL_VISITORS && !self.slots.has_free()
    }

    /// Polls the clients that were woken, and starts serving those that upgrade.
    fn poll(&mut self, cx: &mut Context<'_>) {
        while let Poll::Ready(Some(client)) = self.lines.poll_next_unpin(cx) {
            if let Some(client) = client {
                self.upgrade(client);
            }
        }
        for clients in [&mut self.callers, &mut self.upgraded] {
            while let Poll::Ready(Some(())) = clients.poll_next_unpin(cx) {}
        }
    }

    /// Begins to serve a client's upgrade, or refuses it if there are too many of its kind.
    fn upgrade(&mut self, client: Upgraded) {
        let is_caller = features::REQUESTS.is_built && (client.line.is_request() || client.line.is_any());
        let (clients, has_place, limit, activity) = if is_caller {
            let has_place = self.callers.len() < CONTROL_CALLERS || self.requests.dismiss_idle_client();
            (&self.callers, has_place, CONTROL_CALLERS, "wait for a response or a device")
        } else {
            (&self.upgraded, self.upgraded.len() <= CONTROL_UPGRADES, CONTROL_UPGRADES, "forward or serve")
        };
        if has_place {
            clients.push(client.serve(self.requests.clone()));
        } else {
            refuse(
                &client.stream,
                &format!("there are {limit} clients already that {activity}; try again later"),
            );
        }
    }
}

/// A client's slot, or its chance to get one later.
struct Admission {
    slots: Arc<Slots>,
    slot: Mutex<Option<Slot>>,
}

impl Admission {
    fn is_visitor(&self) -> bool {
        self.slot.lock().is_none()
    }

    fn queue_bytes(&self) -> usize {
        self.slot.lock().as_ref().map_or(self.slots.visitor_queue_bytes(), |slot| slot.queue_bytes)
    }

    /// Returns whether the client may stay. A visitor takes a slot if one has become free.
    fn may_stay(&self) -> bool {
        let mut slot = self.slot.lock();
        if slot.is_none() {
            *slot = self.slots.take();
        }
        slot.is_some()
    }

    /// Like [`Self::may_stay`], but tries again after a moment.
    async fn may_stay_soon(&self) -> bool {
        if !self.may_stay() {
            Delay::new(WAIT_FOR_PLACE).await;
        }
        self.may_stay()
    }

    /// Completes when a visitor's time is up and it has got no slot.
    async fn expired(&self) {
        if self.is_visitor() {
            Delay::new(CONTROL_VISIT).await;
        }
        if self.may_stay() {
            future::pending().await
        }
    }
}

/// Why a client's commands have ended before its input.
enum Interruption {
    Upgrade(UpgradeLine),
    /// The client is a visitor, and cannot stay.
    NoSlot,
}

/// A summary of a client's input so far.
#[derive(Default)]
struct Received {
    has_commands: bool,
    interruption: Option<Interruption>,
}

/// The command lines of a client.
struct Commands<'a> {
    lines: Lines,
    may_upgrade: bool,
    admission: Option<&'a Admission>,
    received: &'a mut Received,
}

impl LineSource for Commands<'_> {
    async fn next(&mut self) -> io::Result<Option<Line>> {
        let line = self.lines.next().await?;
        if let Some(Line::Text(text)) = &line {
            if features::HAS_TUNNELS
                && self.may_upgrade
                && let Some(upgrade) = UpgradeLine::parse(text)
            {
                self.received.interruption = Some(Interruption::Upgrade(upgrade));
                return Ok(None);
            }
            if let Some(admission) = self.admission
                && admission.is_visitor()
                && is_subscription(text)
                && !admission.may_stay_soon().await
            {
                self.received.interruption = Some(Interruption::NoSlot);
                return Ok(None);
            }
            self.received.has_commands = true;
        }
        Ok(line)
    }

    fn exempt_from_throttling(&mut self) {
        self.lines.exempt_from_throttling();
    }
}

/// Whether a line is a command after which its client stays to read messages.
fn is_subscription(line: &str) -> bool {
    let may_be_one = line.contains("\"follow\"") || line.contains("\"listen\"");
    may_be_one && json::read(line).is_some_and(|command| matches!(command.text("cmd"), "follow" | "listen"))
}

/// A client that has asked for an upgrade.
struct Upgraded {
    line: UpgradeLine,
    stream: UnixStream,
    handle: Handle,
}

impl Upgraded {
    fn serve(self, requests: Arc<Requests>) -> future::Boxed<()> {
        if features::HAS_ATTACHING && self.line.is_chat() {
            Box::pin(terminal::serve_attached(self.line.into_fields(), self.stream, self.handle))
        } else if features::EXEC.is_built && self.line.is_any() {
            Box::pin(search::serve(self.line.into_fields(), self.stream.into(), self.handle))
        } else if features::EXEC.is_built && self.line.is_runner() {
            Box::pin(runners::serve_attached(self.line.into_fields(), self.stream.into(), self.handle))
        } else if features::HAS_TUNNELS {
            Box::pin(upgraded::serve(self.line, self.stream.into(), requests, self.handle))
        } else {
            Box::pin(async {})
        }
    }
}

/// Serves one local client until it disconnects or the node stops.
pub(crate) async fn serve_client(stream: UnixStream, handle: Handle) {
    if let Some(client) = serve_lines(stream, handle.clone(), None, Carrier::Socket).await {
        let (requests, calls) = Requests::new();
        future::or(handle.ended(), future::or(client.serve(requests), calls)).await;
    }
}

/// Serves an operator. An operator cannot upgrade, since it could then use this node's permissions at other
/// nodes.
pub(in crate::app::frontend) async fn serve_operator(stream: UnixStream, handle: Handle, may_download: bool) {
    let handle = handle.with_authority(Authority::Operator { may_download });
    serve_lines(stream, handle, None, Carrier::Remote).await;
}

/// Serves JSON lines until the client disconnects, upgrades or is refused, or the node stops. Returns the
/// client if it has asked for an upgrade. A client without an `admission` does not count towards the limit.
async fn serve_lines(
    stream: UnixStream,
    handle: Handle,
    admission: Option<Admission>,
    carrier: Carrier,
) -> Option<Upgraded> {
    let queue_bytes = admission.as_ref().map_or(CONTROL_EVENT_BYTES, Admission::queue_bytes);
    if queue_bytes < DEFAULT_SEND_BUFFER_BYTES {
        // The kernel doubles the size. If this fails, the client only has the larger buffer.
        let _ = SockRef::from(&stream).set_send_buffer_size(queue_bytes / 2);
    }
    let events = handle.subscribe_with_fixed_limit(queue_bytes);
    // No other process shares this open file, so it can be non-blocking.
    let socket = Arc::new(Polled::new(stream).inspect_err(log_failure).ok()?);
    let mut received = Received::default();
    let input = Commands {
        lines: Lines::of_client(socket.clone()),
        may_upgrade: carrier == Carrier::Socket,
        admission: admission.as_ref(),
        received: &mut received,
    };
    let run = async {
        Some(json_lines::run(&handle, events, Some(input), Output::of_client(socket.clone()), carrier).await)
    };
    let expired = async {
        match &admission {
            Some(admission) => admission.expired().await,
            None => future::pending().await,
        }
        None
    };
    match future::or(run, expired).await {
        Some(Ok(())) => {}
        Some(Err(e)) => log_failure(&e),
        None => received.interruption = Some(Interruption::NoSlot),
    }
    if let (Some(Interruption::NoSlot), Some(admission)) = (&received.interruption, &admission) {
        refuse(socket.get_ref(), &admission.slots.why_full());
    }
    // A client that has upgraded at once has left nothing for the node to forget.
    if received.has_commands || received.interruption.is_none() {
        handle.disconnected().await;
    }
    let Some(Interruption::Upgrade(line)) = received.interruption else { return None };
    let stream = Arc::into_inner(socket)?.into_inner().inspect_err(log_failure).ok()?;
    Some(Upgraded { line, stream, handle })
}

fn log_failure(error: &io::Error) {
    logs::debug!("a client of the control socket has failed: {error}");
}

/// Sends the error `too_many_clients`, if that is possible without blocking.
pub(in crate::app::frontend) fn refuse(mut stream: &UnixStream, message: &str) {
    let line = json::error(None, None, "too_many_clients", message) + "\n";
    // The socket is non-blocking. A client that reads has space for a line.
    let _ = stream.write_all(line.as_bytes());
}
