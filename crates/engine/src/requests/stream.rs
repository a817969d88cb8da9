//! A caller's stream to a service of a peer, and the streams that are kept between requests.
//!
//! The tunnel reads a request from the stream only while it has a link to the peer, and records that in the
//! channel's [`Stage`]. Until then the caller can withdraw the request, and so knows that nobody has handled it.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use async_channel::Receiver;
use libp2p::PeerId;
use smol::future::or;
use warren_base::{delay::Delay, mutex::Mutex, timeout::timeout};
use warren_tunnels::{Duplex, Failure, OpenChannel, Reason, Service, Stage};

use super::{BUSY, GONE, Mode, Request, RequestError, RequestHead, framed::Framed, parse_response};
use crate::api::{Answer, Handle, Refusal, internal::InternalRequest};

/// Maximum number of kept streams. Each takes a window of the tunnels' memory.
const KEPT_STREAMS: usize = 64;

/// Maximum number of peers with kept streams. A tunnel with a stream cannot give way to another one.
const KEPT_PEERS: usize = 16;

/// Time after which a waiting caller first asks whether its peer is online. Most requests are over by then.
const FIRST_CHECK: Duration = Duration::from_millis(10);

/// Interval of the further checks. A request that has not left a kept stream by then gets a new stream, which
/// makes the node dial the peer.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub struct RequestStream {
    pub peer: PeerId,
    service: Service,
    pub framed: Framed,
    failure: Arc<Failure>,
    /// The node's answer to the opening. Dropping it gives up a channel that is not accepted yet.
    opening: Option<Receiver<Result<Answer, Refusal>>>,
    /// For a pooled service: the device's tags, once its greeting was read.
    pub tags: Option<Vec<String>>,
    /// Whether the stream was taken from the [`KeptStreams`].
    was_kept: bool,
    /// When a waiting caller checks its peer. Moving it from request to request is cheaper than a new timer.
    next_check: Delay,
    /// When the stream has last carried a response.
    answered_at: Option<Instant>,
    /// Whether a room has reported the peer as online. That never happens for a peer that is only a contact.
    was_online: bool,
    /// Whether the peer was an offline member when [`Self::has_gone_offline`] last asked.
    is_absent: bool,
}

/// The idle streams of a node, the least recently used first.
#[derive(Default)]
pub struct KeptStreams(Mutex<Vec<RequestStream>>);

/// The order in which [`KeptStreams::take`] tries the streams, by their last use.
#[derive(Clone, Copy)]
pub enum Order {
    /// Gives each stream, and so each device, its turn.
    OldestFirst,
    /// Lets the streams that a burst has left expire. Their tunnel polls each of them for every request.
    LatestFirst,
}

impl RequestStream {
    /// Wraps the socket of an open channel.
    pub fn new(peer: PeerId, service: Service, framed: Framed, failure: Arc<Failure>) -> Self {
        RequestStream {
            peer,
            service,
            framed,
            failure,
            opening: None,
            tags: None,
            was_kept: false,
            next_check: Delay::never(),
            answered_at: None,
            was_online: false,
            is_absent: false,
        }
    }

    /// Whether the peer was reported offline since the stream was opened. A recent response settles that.
    pub(crate) async fn has_gone_offline(&mut self, handle: &Handle) -> bool {
        if self.answered_at.is_some_and(|at| at.elapsed() < CHECK_INTERVAL) {
            return false;
        }
        let is_online = handle.is_online(self.peer).await;
        self.is_absent = is_online == Some(false);
        self.was_online |= is_online == Some(true);
        self.was_online && is_online != Some(true)
    }

    /// Waits until an offline member has accepted a new channel. Its tunnel may still have a dead link, and a request
    /// that went ahead into that link would have an unknown outcome.
    async fn wait_for_absent_peer(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        let Some(opening) = self.opening.take_if(|_| self.is_absent && !self.was_kept) else { return Ok(()) };
        match timeout(request.time_left(), opening.recv()).await.and_then(Result::ok) {
            Some(Ok(_)) => Ok(()),
            answer => Err(self.opening_error(answer, Reason::TimedOut)),
        }
    }

    /// Begins to open a channel. A request can follow at once, and travels together with the opening.
    pub async fn open(peer: PeerId, service: &Service, handle: &Handle) -> Result<Self, RequestError> {
        let refused =
            |why: Refusal| RequestError::NotHandled { reason: Reason::Denied, why: why.to_string() };
        // A frontend of this node gets the other end itself, and may pass it on to a process.
        let (framed, socket) = if peer == handle.who_am_i().await.map_err(refused)?.peer {
            let pair = Framed::pair()
                .and_then(|(ours, theirs)| Some((ours, Duplex::of_channel(theirs.into()).ok()?)));
            pair.ok_or_else(|| not_handled(Reason::Busy))?
        } else {
            let [ours, theirs] = Duplex::pair();
            (Framed::over(ours), theirs)
        };
        let mut stream = Self::new(peer, service.clone(), framed, Arc::default());
        stream.failure.set_stage(Stage::Idle);
        let open = OpenChannel { peer, service: service.clone(), socket, greeting: String::new() };
        let failure = stream.failure.clone();
        let opening = handle.enqueue_internal(|answer| InternalRequest::OpenStream(open, failure, answer));
        stream.opening = Some(opening.await.map_err(refused)?);
        Ok(stream)
    }

    /// Sends a request once, and returns its response. The stream is kept if the other end agrees.
    pub async fn exchange(
        mut self,
        request: &Request<'_>,
        mode: Mode,
        kept_streams: &KeptStreams,
        handle: &Handle,
    ) -> Result<Vec<u8>, RequestError> {
        self.wait_for_absent_peer(request).await?;
        let Self { peer, framed, failure, was_kept, next_check, was_online, .. } = &mut self;
        failure.set_stage(Stage::Pending);
        let mut is_written = false;
        let transfer = async {
            let head = RequestHead { length: request.payload.len(), mode }.encode();
            // If the write fails, the response may explain why.
            is_written = framed.write(&[head.as_bytes(), request.payload].concat()).await.is_some();
            read_response(framed).await.ok_or(RequestError::Lost)
        };
        let interruption = async {
            Err(interruption(*peer, failure, *was_kept, *was_online, next_check, request, handle).await)
        };
        match or(transfer, interruption).await {
            Ok((response, is_kept)) => {
                if is_kept {
                    self.answered_at = Some(Instant::now());
                    kept_streams.add(self);
                }
                response
            }
            Err(error) if !is_written || self.failure.withdraw() => Err(self.explain_miss(&error).await),
            Err(error) => Err(error),
        }
    }

    /// Explains why a request has not reached a worker. `error` is what has ended the wait.
    async fn explain_miss(&self, error: &RequestError) -> RequestError {
        if *error != RequestError::Lost {
            return not_handled(Reason::TimedOut);
        }
        let answer = match &self.opening {
            Some(opening) if !self.was_kept => opening.recv().await.ok(),
            _ => None,
        };
        self.opening_error(answer, Reason::Lost)
    }

    /// Converts the node's answer to the opening to an error. `otherwise` is the reason if the channel has none.
    fn opening_error(&self, answer: Option<Result<Answer, Refusal>>, otherwise: Reason) -> RequestError {
        let reason = self.failure.get().unwrap_or(otherwise);
        match answer {
            Some(Err(refusal)) => RequestError::NotHandled { reason, why: refusal.to_string() },
            _ => not_handled(reason),
        }
    }
}

impl Drop for RequestStream {
    /// The request of a caller that has left must not be sent later.
    fn drop(&mut self) {
        self.failure.withdraw();
    }
}

/// Reads a response. Also returns whether the stream is kept.
async fn read_response(framed: &mut Framed) -> Option<(Result<Vec<u8>, RequestError>, bool)> {
    let line = framed.read_line().await?;
    let head = line.strip_prefix('+');
    let response = match parse_response(head.unwrap_or(&line)) {
        Ok(length) => Ok(framed.read_payload(length).await?),
        Err(_) if line == BUSY => Err(not_handled(Reason::Busy)),
        Err(_) if line == GONE => Err(not_handled(Reason::Refused)),
        Err(text) => Err(RequestError::Service(text)),
    };
    Some((response, head.is_some() || line == BUSY))
}

/// Completes when a caller should stop waiting for its response.
async fn interruption(
    peer: PeerId,
    failure: &Failure,
    was_kept: bool,
    mut was_online: bool,
    next_check: &mut Delay,
    request: &Request<'_>,
    handle: &Handle,
) -> RequestError {
    let mut pause = FIRST_CHECK;
    loop {
        next_check.set(Some(request.deadline.min(Instant::now() + pause)));
        (&mut *next_check).await;
        if request.time_left().is_zero() || (was_kept && pause == CHECK_INTERVAL && failure.withdraw()) {
            return RequestError::TimedOut;
        }
        let is_online = handle.is_online(peer).await == Some(true);
        if was_online && !is_online {
            return RequestError::Offline;
        }
        was_online = is_online;
        pause = CHECK_INTERVAL;
    }
}

pub(super) fn not_handled(reason: Reason) -> RequestError {
    let why = match reason {
        Reason::Busy => "all its workers are busy",
        Reason::Refused => "no process serves it at present",
        Reason::TimedOut => {
            "no answer: the device is offline, or out of reach; reaching it takes a common room or relay, or for \
            contacts --mainline at both ends"
        }
        Reason::Denied | Reason::Expired => "not allowed",
        _ => "the connection was lost",
    };
    RequestError::NotHandled { reason, why: format!("{why}; the request was not handled") }
}

impl KeptStreams {
    /// Takes a stream to a service that `fits`, and is still open.
    pub fn take(
        &self,
        service: &Service,
        order: Order,
        fits: &mut dyn FnMut(&mut RequestStream) -> bool,
    ) -> Option<RequestStream> {
        let mut streams = self.0.lock();
        loop {
            let is_wanted = |stream: &mut RequestStream| stream.service == *service && fits(stream);
            let at = match order {
                Order::OldestFirst => streams.iter_mut().position(is_wanted),
                Order::LatestFirst => streams.iter_mut().rposition(is_wanted),
            };
            let stream = streams.remove(at?);
            if stream.framed.is_quiet() {
                return Some(stream);
            }
        }
    }

    /// Whether an open stream to a service of a peer is kept.
    pub fn has(&self, peer: PeerId, service: &Service) -> bool {
        let is_wanted = |stream: &RequestStream| stream.peer == peer && stream.service == *service;
        let mut streams = self.0.lock();
        streams.retain(|stream| !is_wanted(stream) || !stream.framed.duplex.has_hung_up());
        streams.iter().any(is_wanted)
    }

    /// Keeps a stream, if necessary in place of the least recently used ones.
    pub fn add(&self, mut stream: RequestStream) {
        stream.failure.set_stage(Stage::Idle);
        stream.was_kept = true;
        let mut streams = self.0.lock();
        streams.retain(|stream| stream.failure.get().is_none());
        streams.push(stream);
        let mut peers = Vec::new();
        let mut count = 0;
        for stream in streams.iter().rev().take(KEPT_STREAMS) {
            if !peers.contains(&stream.peer) {
                peers.push(stream.peer);
            }
            if peers.len() > KEPT_PEERS {
                break;
            }
            count += 1;
        }
        let surplus = streams.len() - count;
        streams.drain(..surplus);
    }
}
