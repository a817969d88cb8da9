//! The server side of a request-response protocol with length-prefixed messages. The owner takes requests
//! from [`Responder::next`] and answers them with [`Responder::respond`].
//!
//! Each step on a stream runs as a task of a `Protocol`, which has a limited number of slots for such tasks.
//! The relay's rendezvous server is one user, and some of the limits are sized for it.

use std::{io, time::Duration};

use futures::{AsyncReadExt, AsyncWriteExt, FutureExt, future::BoxFuture};
use libp2p::{Stream, StreamProtocol};
use smol::future;
use warren_base::{delay::Delay, protobuf::write_varint, timeout::io_timeout};

use super::{Caller, Protocol, StreamEvent, Streams, frame};

/// Maximum number of requests that a `Responder` reads or answers concurrently. An AutoNAT request, which is
/// answered by dialling the client back, holds its slot for seconds if a NAT drops that dial.
const RESPONSES: usize = 128;

/// Maximum number of concurrent requests from one peer. A rendezvous client registers in all its namespaces
/// at once, and must receive the refusal if it has one too many.
const RESPONSES_PER_PEER: usize = 48;

/// Maximum size of a request: enough for the addresses of a host with many containers.
const RESPONDER_BYTES: usize = 16 * 1024;

/// Timeout for reading a request, and for producing and sending its response, which may include a dial.
const RESPONSE_STEP: Duration = Duration::from_secs(15);

/// Maximum number of streams that wait for a further request. Each holds a task but no buffer. Peers and
/// networks share these slots like the slots for requests; a stream that gets none is closed after its
/// response.
const IDLE_STREAMS: usize = 512;

/// How long a stream waits for a further request. Go's rendezvous client polls every two minutes.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// Pause before the next request of a stream is read. It bounds the work for requests that are refused, or have no response.
const REQUEST_PAUSE: Duration = Duration::from_millis(10);

/// Placeholder protocol name for the slots of idle streams. It is never offered to peers.
const IDLE: StreamProtocol = StreamProtocol::new("/idle");

/// Reads requests from the inbound streams of one protocol, and writes the responses.
pub struct Responder {
    /// The streams on which a request is being read or answered.
    active: Protocol<Option<Step>>,
    /// The streams that are between two requests. They have separate slots, so that they cannot block active
    /// requests. `None` if each stream carries only one request.
    idle: Option<Protocol<Option<Step>>>,
}

/// A request that waits for [`Responder::respond`].
pub struct Request {
    pub caller: Caller,
    pub bytes: Vec<u8>,
    stream: Box<Stream>,
}

/// The step that a task has completed on a stream that is still open.
enum Step {
    /// A request was read completely.
    Received(Request),
    /// The response was written.
    Answered(Caller, Box<Stream>),
    /// The first byte of a further request has arrived.
    Resumed(Caller, Box<Stream>, u8),
}

impl Responder {
    /// Serves one request on each stream. Inbound streams are accepted only if `is_offered`.
    pub fn new(streams: &Streams, name: StreamProtocol, is_offered: bool) -> Self {
        let mut active = Protocol::new(streams, name, RESPONSES, false).with_share(RESPONSES_PER_PEER);
        active.offer(is_offered);
        Responder { active, idle: None }
    }

    /// Serves any number of requests on each stream, one after the other.
    pub fn keeping_streams(self, streams: &Streams) -> Self {
        // `false`: the protocol is not offered to peers.
        let idle = Protocol::new(streams, IDLE, IDLE_STREAMS, false).with_share(RESPONSES_PER_PEER);
        Responder { idle: Some(idle), ..self }
    }

    /// Waits for the next complete request.
    pub async fn next(&mut self) -> Request {
        loop {
            let event = match &mut self.idle {
                Some(idle) => future::or(self.active.next(), idle.next()).await,
                None => self.active.next().await,
            };
            match event {
                StreamEvent::Inbound(caller, stream) => self.read(caller, stream, None),
                StreamEvent::Done(Some(Step::Resumed(caller, stream, first))) => {
                    self.read(caller, stream, Some(first));
                }
                StreamEvent::Done(Some(Step::Received(request))) => return request,
                StreamEvent::Done(Some(Step::Answered(caller, stream))) => self.keep_or_close(caller, stream),
                StreamEvent::Done(None) => {}
            }
        }
    }

    /// Sends the output of `response` to the client. An empty response is not sent.
    pub fn respond(
        &mut self,
        Request { caller, mut stream, .. }: Request,
        response: BoxFuture<'static, Vec<u8>>,
    ) {
        let write = async move {
            let mut message = response.await;
            let mut framed = Vec::new();
            if !message.is_empty() {
                write_varint(&mut framed, message.len() as u64);
            }
            framed.append(&mut message);
            frame::write_encoded(&mut *stream, framed).await?;
            Ok(Some(Step::Answered(caller, stream)))
        };
        self.serve(caller, write.boxed());
    }

    /// Reads a request, whose `first` byte may have been read already.
    fn read(&mut self, caller: Caller, mut stream: Box<Stream>, first: Option<u8>) {
        let read = async move {
            let mut whole = first.as_slice().chain(&mut *stream);
            let bytes = frame::read_bytes(&mut whole, RESPONDER_BYTES).await?;
            Ok(Some(Step::Received(Request { caller, bytes, stream })))
        };
        self.serve(caller, read.boxed());
    }

    /// After a response, waits for a further request if streams are kept and a slot is free. Otherwise closes
    /// the stream.
    fn keep_or_close(&mut self, caller: Caller, mut stream: Box<Stream>) {
        if let Some(idle) = self.idle.as_mut().filter(|idle| idle.has_slot(caller)) {
            let wait = io_timeout(IDLE_TIMEOUT, wait_for_request(caller, stream));
            return idle.serve_for(IDLE_TIMEOUT, caller, wait.map(Result::unwrap_or_default), None);
        }
        let close = async move {
            stream.close().await?;
            // A reset could overtake the response, so this waits for the client's end.
            stream.read(&mut [0]).await.map(|_| None)
        };
        self.serve(caller, close.boxed());
    }

    fn serve(&mut self, caller: Caller, step: BoxFuture<'static, io::Result<Option<Step>>>) {
        // The client notices a failure by itself.
        self.active.serve(caller, io_timeout(RESPONSE_STEP, step).map(Result::unwrap_or_default), None);
    }
}

/// Waits until a further request begins, or the client has closed its end.
async fn wait_for_request(caller: Caller, mut stream: Box<Stream>) -> io::Result<Option<Step>> {
    let mut first = [0];
    if stream.read(&mut first).await? == 0 {
        stream.close().await?;
        return Ok(None);
    }
    Delay::new(REQUEST_PAUSE).await;
    Ok(Some(Step::Resumed(caller, stream, first[0])))
}
