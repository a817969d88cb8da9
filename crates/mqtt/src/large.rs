//! Transfers payloads that are too large for an envelope.
//!
//! The message then carries only a small reference. The node stores the payload itself, once for all its
//! readers. This module hands large payloads to the node, fetches them, and streams them to clients.

use std::{
    io,
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use futures::future::BoxFuture;
use warren_base::delay::Delay;
use warren_engine::{
    api::{Command, Handle, LargePayload, Refusal},
    limits::PAYLOAD_PIECE_BYTES,
};
use warren_model::{Data, Room, large::Large};

use crate::{Uptime, limits};

/// The broker's access to the node's large payloads. Its requests wait neither for each other nor for
/// envelopes.
#[derive(Clone)]
pub struct Payloads {
    /// The node and the room, or `None` if the broker runs without a node, and so has no large payloads.
    pub node: Option<(Handle, Room)>,
    /// The waker of the server's task.
    pub waker: Waker,
}

/// A pending request for a large payload. It yields the payload, and its encoded reference if the node has
/// just stored it.
pub(crate) type Request = BoxFuture<'static, Result<(LargePayload, Vec<u8>), Refusal>>;

/// A large payload that is being sent to a client. All other output waits behind it.
pub struct Download {
    /// The bytes to write next.
    pub piece: Vec<u8>,
    payload: LargePayload,
    /// How many bytes of the large payload have been read.
    offset: usize,
    /// The pending read of the next piece.
    reading: Option<BoxFuture<'static, io::Result<Vec<u8>>>>,
    /// When the connection times out unless the client has accepted the piece. The node cannot drop the large
    /// payload while the download waits.
    pub deadline: Uptime,
}

impl Payloads {
    pub fn new() -> Self {
        Payloads { node: None, waker: Waker::noop().clone() }
    }

    /// Returns the maximum size of a payload in bytes.
    pub(crate) fn max_payload_bytes(&self) -> usize {
        self.node.as_ref().map_or(0, |(node, _)| node.largest_value())
    }

    /// Requests the large payload that `large` refers to, after waiting for `pause`.
    pub fn fetch(&self, large: &Large, pause: Duration) -> Request {
        let payload = self.node.as_ref().map(|(node, room)| node.payload(room.clone(), large));
        Box::pin(async move {
            if !pause.is_zero() {
                Delay::new(pause).await;
            }
            Ok((payload.ok_or(Refusal::Ended)?.await?, Vec::new()))
        })
    }

    /// Asks the node to store the bytes of `data` as a large payload.
    pub fn store(&self, data: Data) -> Request {
        let node = self.node.clone();
        Box::pin(async {
            let (node, room) = node.ok_or(Refusal::Ended)?;
            let room = Some(room);
            let media_type = String::new();
            let name = String::new();
            match node
                .store_as_payload(Command::SendLarge { room, data, media_type, name, is_original: false })
                .await?
            {
                Some((payload, data)) => Ok((payload, data.bytes)),
                None => Err(Refusal::Ended),
            }
        })
    }

    pub fn poll(&self, request: &mut Request) -> Poll<Result<(LargePayload, Vec<u8>), Refusal>> {
        request.as_mut().poll(&mut Context::from_waker(&self.waker))
    }
}

impl Download {
    /// Begins a download. `head` is all output that precedes the payload.
    pub fn new(head: Vec<u8>, payload: LargePayload, now: Uptime) -> Self {
        Download {
            piece: head,
            payload,
            offset: 0,
            reading: None,
            deadline: now.after(limits::MQTT_STALL_TIMEOUT),
        }
    }

    /// Reads the next piece, after the previous one was written. Returns `false` at the end of the payload,
    /// and `true` otherwise, even if the read has failed.
    pub(crate) fn refill(&mut self, waker: &Waker, now: Uptime) -> Poll<bool> {
        let reading = self.reading.get_or_insert_with(|| self.payload.read(self.offset, PAYLOAD_PIECE_BYTES));
        let read = ready!(reading.as_mut().poll(&mut Context::from_waker(waker)));
        self.reading = None;
        let Ok(piece) = read else {
            // The packet cannot be completed, so let the connection time out at once.
            self.deadline = now;
            return Poll::Ready(true);
        };
        self.offset += piece.len();
        self.piece = piece;
        self.deadline = now.after(limits::MQTT_STALL_TIMEOUT);
        Poll::Ready(!self.piece.is_empty())
    }
}
