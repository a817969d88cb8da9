//! Finds a free device for `warren exec`, `warren hold` or `warren ask --any`, on behalf of a client of the control
//! socket.
//!
//! The node opens a call at each promising device, and claims the first worker that one of them offers.
//! `dispatch/exchange.rs` has that protocol, and docs/reference/json.md the client's side, the upgrade `any`.
//!
//! - `pool`: decides whom to ask and when to give up.
//! - `call`: opens one call.
//! - `holder`: keeps a board that was claimed for a hold.
//! - `lease`: how long the command of a hold may still run.

mod call;
mod holder;
mod lease;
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

use async_channel::Sender;
use libp2p::PeerId;
use smol::future::{Boxed, FutureExt, zip};
use tinyjson::JsonValue;
use warren_base::{delay::Delay, timeout::timeout};
use warren_engine::{
    api::{BoardEvent, Handle, Refusal, Scope},
    requests::{self, Framed, PAUSES, RequestStream},
};
use warren_model::{PeerName, Room, profile};
use warren_net::internal::transport::readiness::PolledSocket;
use warren_runner::passing;
use warren_tunnels::{Reason, Service};

use self::{
    call::{OpenCall, read_byte},
    holder::Holder,
    pool::{Goal, Pool, Progress, Wanted},
};
use super::dispatch::exchange::{OFFER, Request};
use crate::app::frontend::json::{self, Object, Reading, value::string};

/// Interval at which a search looks for new devices, and tells its client that it still waits.
const REFRESH: Duration = Duration::from_millis(500);

/// How long a client can report that its work has failed. A device that takes longer to fail attracts little
/// work, and the client keeps its place at the control socket meanwhile.
const FAILURE_WINDOW: Duration = Duration::from_secs(30);

/// Maximum number of unconfirmed holds that one search has yet to release. Each needs a link that fails within one
/// round trip. The board frees itself of any further one.
const UNCONFIRMED_HOLDS: usize = 8;

struct Search {
    handle: Handle,
    service: Service,
    scope: Scope,
    /// The board and the ID of the hold that the client is inside.
    hold: Option<(PeerId, u64)>,
    pool: Pool,
    /// The open calls. Dropping one closes it.
    attempts: Vec<(PeerId, Boxed<Step>)>,
    /// Whether the search has ended because no device can help at present.
    is_hopeless: bool,
}

/// The result of waiting for a device's next word.
enum Step {
    Greeted(Box<OpenCall>),
    /// The device has an idle worker.
    Offered(Box<OpenCall>),
    Failed(Reason),
}

enum Event {
    Step(PeerId, Step),
    Refresh,
    ClientLeft,
}

/// Serves the upgrade `any`, until the client has finished with its device or disconnects.
pub(in crate::app::frontend) async fn serve(upgrade: JsonValue, socket: OwnedFd, handle: Handle) {
    let Ok(client) = PolledSocket::new(Arc::new(socket.into())) else { return };
    if let Some((board, id)) = parse_hold(upgrade.text("release")) {
        write(&client, answer().line());
        return Holder::without_call(handle, board, id).release().await;
    }
    let mut search = match parse(&upgrade) {
        Ok(wish) => Search::new(wish, handle),
        Err(why) => return write(&client, json::error(Some("upgrade"), Some("0"), "bad_value", &why)),
    };
    if search.pool.goal() == Goal::Hold {
        let (unconfirmed, to_release) = async_channel::bounded::<Holder>(UNCONFIRMED_HOLDS);
        let releases = async {
            while let Ok(mut holder) = to_release.recv().await {
                holder.release().await;
            }
        };
        zip(search.hold(&client, unconfirmed), releases).await;
    } else if let Some((peer, call)) = search.find_offer(&client).await {
        search.hand_over(peer, call, &client).await;
    }
}

/// Claims a worker for a request, and returns the stream to it with the name of its device. While no device serves
/// the name, this searches again.
pub(in crate::app::frontend) async fn claim_worker(
    wish: &Wish,
    request: &requests::Request<'_>,
    handle: &Handle,
) -> Result<(RequestStream, String), Refusal> {
    let mut pause = PAUSES.first;
    let mut obstacle = None;
    loop {
        let mut search = Search::new(wish.clone(), handle.clone());
        match timeout(request.time_left(), search.run(None)).await {
            Some(Ok(Some((peer, call)))) => {
                call.request(Request::Claim);
                let mut stream =
                    RequestStream::new(peer, search.service, Framed::new(call.socket), call.failure);
                stream.tags = Some(call.greeting.tags);
                return Ok((stream, search.pool.name_of(&peer).into()));
            }
            Some(Err(refusal)) if !search.is_hopeless || !request.pause(&mut pause).await => {
                return Err(refusal);
            }
            Some(result) => obstacle = result.err(),
            None => {
                if let Some(refusal) = obstacle
                    && !search.pool.is_queued()
                {
                    return Err(refusal);
                }
                let seconds = wish.wanted.wait.unwrap_or_default().as_secs();
                let why = format!("gave up after {seconds} s of waiting for {}", search.pool.describe_wait());
                return Err(Refusal::Tunnel(why));
            }
        }
    }
}

/// What a client looks for.
#[derive(Clone)]
pub(in crate::app::frontend) struct Wish {
    pub(in crate::app::frontend) service: Service,
    pub(in crate::app::frontend) scope: Scope,
    hold: Option<(PeerId, u64)>,
    wanted: Wanted,
}

impl Wish {
    /// Reads the head of a request that may wait for so long.
    pub(in crate::app::frontend) fn of_request(head: &JsonValue, wait: Duration) -> Result<Self, String> {
        let mut wish = parse(head)?;
        wish.wanted.goal = Goal::Worker;
        // The wait is rounded up, since some of the client's time has passed.
        wish.wanted.wait = Some(wait + Duration::from_millis(500));
        Ok(wish)
    }

    pub(in crate::app::frontend) fn name(&self) -> &str {
        &self.wanted.service
    }

    pub(in crate::app::frontend) fn tags(&self) -> &[String] {
        &self.wanted.tags
    }
}

fn parse(upgrade: &JsonValue) -> Result<Wish, String> {
    let name = upgrade.text("service");
    let service = Service::pooled(name)?;
    let parse_peer = |word: &str| word.parse::<PeerName>().map_err(|e| e.to_string());
    let mut scope = Scope { is_exec: service.is_exec(), ..Scope::default() };
    if upgrade.has("room") {
        scope.room = Some(Room::read(upgrade.text("room")).map_err(|e| e.to_string())?);
    }
    let mut hold = None;
    if upgrade.has("inside") {
        let token = upgrade.text("inside");
        let (board, id) = parse_hold(token).ok_or_else(|| format!("'{token}' does not name a hold"))?;
        hold = Some((board, id));
        scope.device = Some(parse_peer(&board.to_base58())?);
    }
    if upgrade.has("peer") {
        scope.device = Some(parse_peer(upgrade.text("peer"))?);
    }
    scope.except = upgrade.texts("except").into_iter().map(parse_peer).collect::<Result<_, _>>()?;
    let goal = match (upgrade.has("list"), upgrade.has("hold")) {
        (false, false) => Goal::Worker,
        (true, false) => Goal::List,
        (false, true) if scope.is_exec && hold.is_none() => Goal::Hold,
        (_, true) => return Err("only a board can be held, and neither by 'list' nor inside a hold".into()),
    };
    let wanted = Wanted {
        service: name.into(),
        tags: upgrade.texts("tags").into_iter().map(profile::parse_tag).collect::<Result<_, _>>()?,
        goal,
        is_named: scope.device.is_some(),
        hold: hold.map(|(_, id)| id),
        wait: upgrade.number("waitMs").map(|ms| Duration::from_millis(ms as u64)),
    };
    Ok(Wish { service, scope, hold, wanted })
}

/// Parses the text by which a client names a hold: the board's peer ID and the hold's ID.
fn parse_hold(token: &str) -> Option<(PeerId, u64)> {
    let (board, id) = token.split_once(':')?;
    Some((board.parse().ok()?, id.parse().ok()?))
}

impl Search {
    fn new(Wish { service, scope, hold, wanted }: Wish, handle: Handle) -> Self {
        let pool = Pool::new(wanted, Instant::now());
        Search { handle, service, scope, hold, pool, attempts: Vec::new(), is_hopeless: false }
    }

    /// Runs the search for a client, which is notified of a failure.
    async fn find_offer(&mut self, client: &PolledSocket) -> Option<(PeerId, OpenCall)> {
        self.run(Some(client)).await.unwrap_or_else(|refusal| {
            write(client, json::answer_line("upgrade", Some("0"), &Err(refusal)));
            None
        })
    }

    /// Returns the call at a device that offers a worker. A list is completed here, and has no result.
    async fn run(&mut self, client: Option<&PolledSocket>) -> Result<Option<(PeerId, OpenCall)>, Refusal> {
        let report = |line: Object| {
            if let Some(client) = client {
                write(client, line.line());
            }
        };
        let mut timer = Delay::never();
        let mut event = Event::Refresh;
        let mut is_first = true;
        loop {
            match event {
                Event::Refresh => {
                    if !std::mem::take(&mut is_first) {
                        report(answer().text("waiting", &self.pool.describe_wait()));
                    }
                    self.refresh().await?;
                    timer.set(Some(Instant::now() + REFRESH));
                }
                Event::Step(peer, Step::Offered(call)) => {
                    // The worker may be idle because the work of another client has just failed.
                    self.pool.set_suspects(self.handle.suspects(self.service.clone()).await?);
                    if self.pool.accepts_offer(peer, Instant::now()) {
                        return Ok(Some((peer, *call)));
                    }
                }
                Event::Step(peer, Step::Greeted(call)) => {
                    if self.pool.on_greeting(peer, &call.greeting) {
                        if let Some((_, id)) = self.hold {
                            call.request(Request::Join(id));
                        }
                        self.attempts.push((peer, Box::pin(await_offer(call))));
                    }
                }
                Event::Step(peer, Step::Failed(reason)) => self.pool.on_failure(peer, reason, Instant::now()),
                Event::ClientLeft => return Ok(None),
            }
            while let Some(peer) = self.pool.next_to_ask(Instant::now()) {
                self.attempts
                    .push((peer, Box::pin(await_greeting(self.handle.clone(), peer, self.service.clone()))));
            }
            self.attempts.retain(|(peer, _)| self.pool.is_awaited(peer));
            match self.pool.progress(Instant::now()) {
                Progress::Pending => event = self.next_event(&mut timer, client).await,
                Progress::Listed(devices) => {
                    let devices = devices.iter().map(|peer| self.describe(Object::new(), peer).line());
                    let unknown = self.pool.unknown_names().map(string);
                    report(answer().array("devices", devices).array("unknown", unknown));
                    return Ok(None);
                }
                Progress::Hopeless(why) => {
                    self.is_hopeless = true;
                    return Err(Refusal::Tunnel(why));
                }
            }
        }
    }

    async fn refresh(&mut self) -> Result<(), Refusal> {
        let candidates = self.handle.candidates(self.scope.clone()).await?;
        if let Some((board, _)) = self.hold
            && let Some(other) = candidates.devices.iter().find(|device| device.peer != board)
        {
            let why =
                format!("{} is not the board of this 'warren hold'; unset WARREN_HOLD to use it", other.name);
            return Err(Refusal::Tunnel(why));
        }
        self.pool.set_suspects(self.handle.suspects(self.service.clone()).await?);
        self.pool.refresh(candidates, Instant::now());
        Ok(())
    }

    async fn next_event(&mut self, timer: &mut Delay, client: Option<&PolledSocket>) -> Event {
        poll_fn(|cx| {
            if client.is_some_and(|client| {
                client.poll_read(cx, |socket| socket.as_ref().read(&mut [0])).is_ready()
            }) {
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

    /// Claims a device's worker, and passes the call's socket to the client when it asks for it with one byte. With
    /// a further byte, the client reports that the work has failed.
    async fn hand_over(&mut self, peer: PeerId, call: OpenCall, client: &PolledSocket) -> Option<()> {
        self.attempts.clear();
        call.request(Request::Claim);
        self.handle.report_board_event(BoardEvent::WorkGiven(self.service.clone(), peer)).await;
        let socket = Arc::into_inner(call.socket.into_inner().ok()?)?;
        socket.set_nonblocking(false).ok()?;
        let limit_ms =
            call.greeting.limits.and_then(|limits| limits.job).map(|limit| limit.as_millis() as f64);
        write(client, self.describe(answer(), &peer).maybe_number("limitMs", limit_ms).line());
        read_byte(client).await?;
        passing::pass(client.get_ref().as_fd(), b"\n", &[socket]).ok()?;
        let has_failed_at_once = timeout(FAILURE_WINDOW, read_byte(client)).await.flatten().is_some();
        let service = self.service.clone();
        self.handle.report_board_event(BoardEvent::WorkEnded { service, peer, has_failed_at_once }).await;
        Some(())
    }

    /// Holds the first board that confirms it, for as long as the client needs it. A board whose confirmation is
    /// missing may be held all the same, so its hold goes to `unconfirmed`.
    async fn hold(&mut self, client: &PolledSocket, unconfirmed: Sender<Holder>) {
        while let Some((board, call)) = self.find_offer(client).await {
            let id = fastrand::u64(..);
            let mut holder = Holder::without_call(self.handle.clone(), board, id);
            if let Some(lease) = holder.take(call).await {
                self.attempts.clear();
                let confirmation = self.describe(answer(), &board).text("hold", &format!("{board}:{id}"));
                return holder.serve(lease, client, confirmation).await;
            }
            // If the queue is full, the hold lapses at the board.
            let _ = unconfirmed.try_send(holder);
            self.pool.on_failure(board, Reason::Busy, Instant::now());
            Delay::new(REFRESH).await;
        }
    }

    fn describe(&self, object: Object, peer: &PeerId) -> Object {
        object.show("peerId", peer).text("name", self.pool.name_of(peer))
    }
}

async fn await_greeting(handle: Handle, peer: PeerId, service: Service) -> Step {
    OpenCall::open(&handle, peer, service).await.map(Box::new).map_or_else(Step::Failed, Step::Greeted)
}

async fn await_offer(call: Box<OpenCall>) -> Step {
    match read_byte(&call.socket).await {
        Some(OFFER) => Step::Offered(call),
        Some(_) => Step::Failed(Reason::Unsupported),
        // The device's queue is full, or it has restarted, or its terms or permissions have changed. Another call
        // tells.
        None => Step::Failed(Reason::Busy),
    }
}

fn answer() -> Object {
    Object::event("ok").text("cmd", "upgrade").number("id", 0)
}

fn write(client: &PolledSocket, line: String) {
    // This fails only if the client has stopped reading.
    let _ = client.get_ref().send((line + "\n").as_bytes());
}
