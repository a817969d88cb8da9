//! Finds a free device for `warren exec` or `warren ask --any`, on behalf of a client of the control socket.
//!
//! The node opens a call at each promising device, and claims the first worker that one of them offers.
//! `dispatch/pooled.rs` describes that exchange. `pool` decides whom to ask and when to give up.
//! docs/reference/json.md describes the client's side, the upgrade `any`.

mod pool;

use std::{
    future::poll_fn,
    io::Read,
    os::fd::{AsFd, OwnedFd},
    pin::Pin,
    sync::Arc,
    task::Poll,
    time::{Duration, Instant},
};

use libp2p::PeerId;
use smol::future::{Boxed, FutureExt};
use tinyjson::JsonValue;

use self::pool::{Outcome, Pool, Progress};
use super::{
    dispatch::pooled::{CLAIM, OFFER},
    passing,
};
use crate::{
    app::frontend::json::{self, Object, Reading},
    base::{
        delay::Delay,
        model::{Room, profile},
    },
    engine::{
        api::{Failure, Handle, OpenChannel, Reason, Refusal, boards::Scope},
        settings::Service,
    },
    net::transport::readiness::PolledSocket,
};

/// Interval at which a search looks for new devices, and tells its client that it still waits.
const REFRESH: Duration = Duration::from_millis(500);

struct Search {
    client: PolledSocket,
    handle: Handle,
    service: Service,
    scope: Scope,
    pool: Pool,
    /// The open calls. Dropping one closes it.
    attempts: Vec<(PeerId, Boxed<Step>)>,
}

/// The result of waiting for a device's next word.
enum Step {
    /// The device has sent its tags.
    Greeted(PolledSocket, Vec<String>),
    /// The device has an idle worker.
    Offered(PolledSocket),
    Failed(Reason),
}

enum Event {
    Step(PeerId, Step),
    Refresh,
    ClientLeft,
}

/// Serves the upgrade `any`, until the client has a device's socket or disconnects.
pub(super) async fn serve(upgrade: JsonValue, socket: OwnedFd, handle: Handle) {
    let Ok(client) = PolledSocket::new(Arc::new(socket.into())) else { return };
    let (service, scope, pool) = match parse(&upgrade) {
        Ok(parsed) => parsed,
        Err(why) => return write(&client, json::error(Some("upgrade"), Some("0"), "bad_value", &why)),
    };
    let mut search = Search { client, handle, service, scope, pool, attempts: Vec::new() };
    if let Err(refusal) = search.run().await {
        write(&search.client, json::answer_line("upgrade", Some("0"), &Err(refusal)));
    }
}

fn parse(upgrade: &JsonValue) -> Result<(Service, Scope, Pool), String> {
    let name = upgrade.text("service");
    let service = Service::pooled(name)?;
    let mut scope = Scope::default();
    if upgrade.has("room") {
        scope.room = Some(Room::read(upgrade.text("room")).map_err(|e| e.to_string())?);
    }
    if upgrade.has("peer") {
        scope.device = Some(upgrade.text("peer").parse().map_err(|e| format!("{e}"))?);
    }
    let mut pool = Pool::new(name, Instant::now());
    for tag in upgrade.texts("tags") {
        pool.require_tag(profile::parse_tag(tag)?);
    }
    for peer in upgrade.texts("except") {
        pool.exclude(peer.parse().map_err(|_| format!("'{peer}' in 'except' is not a peer ID"))?);
    }
    if upgrade.has("list") {
        pool.list_only();
    }
    Ok((service, scope, pool))
}

impl Search {
    async fn run(&mut self) -> Result<(), Refusal> {
        let mut timer = Delay::never();
        let mut event = Event::Refresh;
        let mut is_first = true;
        loop {
            match event {
                Event::Refresh => {
                    let candidates = self.handle.candidates(self.scope.clone()).await?;
                    self.pool.refresh(candidates, Instant::now());
                    timer.set(Some(Instant::now() + REFRESH));
                    if !std::mem::take(&mut is_first) {
                        write(&self.client, answer().text("waiting", &self.pool.describe_wait()).line());
                    }
                }
                Event::Step(peer, Step::Offered(socket)) => {
                    self.hand_over(peer, socket).await;
                    return Ok(());
                }
                Event::Step(peer, Step::Greeted(socket, tags)) => {
                    if self.pool.on_outcome(peer, Outcome::Tags(tags)) {
                        self.attempts.push((peer, Box::pin(await_offer(socket))));
                    }
                }
                Event::Step(peer, Step::Failed(reason)) => {
                    _ = self.pool.on_outcome(peer, Outcome::Failed(reason))
                }
                Event::ClientLeft => return Ok(()),
            }
            while let Some(peer) = self.pool.next_to_ask(Instant::now()) {
                self.attempts.push((peer, Box::pin(call(self.handle.clone(), peer, self.service.clone()))));
            }
            self.attempts.retain(|(peer, _)| self.pool.is_awaited(peer));
            match self.pool.progress(Instant::now()) {
                Progress::Pending => event = self.next_event(&mut timer).await,
                Progress::Listed(devices) => {
                    let devices = devices.iter().map(|peer| self.describe(Object::new(), peer).line());
                    write(&self.client, answer().array("devices", devices).line());
                    return Ok(());
                }
                Progress::Hopeless(why) => return Err(Refusal::Tunnel(why)),
            }
        }
    }

    async fn next_event(&mut self, timer: &mut Delay) -> Event {
        poll_fn(|cx| {
            if self.client.poll_read(cx, |socket| socket.as_ref().read(&mut [0])).is_ready() {
                return Poll::Ready(Event::ClientLeft);
            }
            for at in 0..self.attempts.len() {
                if let Poll::Ready(step) = self.attempts[at].1.poll(cx) {
                    return Poll::Ready(Event::Step(self.attempts.remove(at).0, step));
                }
            }
            Pin::new(&mut *timer).poll(cx).map(|_| Event::Refresh)
        })
        .await
    }

    /// Claims a device's worker, and passes the call's socket to the client when it asks for it with one byte.
    async fn hand_over(&mut self, peer: PeerId, socket: PolledSocket) -> Option<()> {
        self.attempts.clear();
        // If the call has failed just now, the client finds it closed.
        let _ = socket.get_ref().send(&[CLAIM]);
        let socket = Arc::into_inner(socket.into_inner().ok()?)?;
        socket.set_nonblocking(false).ok()?;
        write(&self.client, self.describe(answer(), &peer).line());
        read_byte(&self.client).await?;
        passing::pass(self.client.get_ref().as_fd(), b"\n", &[socket]).ok()
    }

    fn describe(&self, object: Object, peer: &PeerId) -> Object {
        object.show("peerId", peer).text("name", self.pool.name_of(peer))
    }
}

/// Opens a call, and reads the device's tags.
async fn call(handle: Handle, peer: PeerId, service: Service) -> Step {
    let failure = Arc::new(Failure::default());
    let Ok((open, socket)) = OpenChannel::with_socket_pair(peer, service) else {
        return Step::Failed(Reason::Busy);
    };
    let Ok(socket) = PolledSocket::new(Arc::new(socket)) else { return Step::Failed(Reason::Busy) };
    if handle.open_stream(open, failure.clone()).await.is_err() {
        // Without a reason, this node has refused the call itself, because it has too many.
        return Step::Failed(failure.get().unwrap_or(Reason::Busy));
    }
    let mut line = String::new();
    while let Some(byte) = read_byte(&socket).await {
        match byte {
            b'\n' => return Step::Greeted(socket, profile::split_tags(&line)),
            _ if line.len() < profile::ALL_TAGS_BYTES => line.push(byte.into()),
            _ => return Step::Failed(Reason::Unsupported),
        }
    }
    Step::Failed(failure.get().unwrap_or(Reason::Lost))
}

async fn await_offer(socket: PolledSocket) -> Step {
    match read_byte(&socket).await {
        Some(OFFER) => Step::Offered(socket),
        Some(_) => Step::Failed(Reason::Unsupported),
        // The device's queue is full, or it has restarted, or it has revoked the permission. Another call tells.
        None => Step::Failed(Reason::Busy),
    }
}

async fn read_byte(socket: &PolledSocket) -> Option<u8> {
    let mut byte = [0];
    let read = poll_fn(|cx| socket.poll_read(cx, |socket| socket.as_ref().read(&mut byte))).await;
    matches!(read, Ok(1)).then_some(byte[0])
}

fn answer() -> Object {
    Object::event("ok").text("cmd", "upgrade").number("id", 0)
}

fn write(client: &PolledSocket, line: String) {
    // This fails only if the client has stopped reading.
    let _ = client.get_ref().send((line + "\n").as_bytes());
}
