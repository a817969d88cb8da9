//! Payloads that fit no envelope. A message has only a reference then, and the node has the body, which all its readers share.

use std::{
    io,
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use futures::future::BoxFuture;

use super::Uptime;
use crate::{
    app::frontend::limits,
    base::{
        delay::Delay,
        model::{Data, Room, large::Large},
    },
    engine::{
        api::{Body, Command, Handle, Refusal},
        limits::BODY_PIECE_BYTES,
    },
};

/// How the broker reaches the node's bodies. Its requests wait neither for each other nor for envelopes.
#[derive(Clone)]
pub(super) struct Blobs {
    /// `None`: there are none.
    pub(super) node: Option<(Handle, Room)>,
    /// That of the server's task.
    pub(super) waker: Waker,
}

/// A body that is asked for, and the reference to it if the node has made one.
pub(super) type Request = BoxFuture<'static, Result<(Body, Vec<u8>), Refusal>>;

/// A large payload on its way to a client. All other output waits behind it.
pub(super) struct Download {
    /// Not written yet.
    pub(super) piece: Vec<u8>,
    body: Body,
    offset: usize,
    /// The next piece, while its disk is reading it.
    reading: Option<BoxFuture<'static, io::Result<Vec<u8>>>>,
    /// The client has to take the piece by then: the node cannot drop the body while it waits.
    pub(super) deadline: Uptime,
}

impl Blobs {
    pub(super) fn new() -> Self {
        Blobs { node: None, waker: Waker::noop().clone() }
    }

    /// Bytes of the largest payload.
    pub(super) fn largest(&self) -> usize {
        self.node.as_ref().map_or(0, |(node, _)| node.largest_value())
    }

    pub(super) fn fetch(&self, large: &Large, pause: Duration) -> Request {
        let body = self.node.as_ref().map(|(node, room)| node.body(room.clone(), large));
        Box::pin(async move {
            if !pause.is_zero() {
                Delay::new(pause).await;
            }
            Ok((body.ok_or(Refusal::Ended)?.await?, Vec::new()))
        })
    }

    /// Has the node hold the bytes of some data as a body.
    pub(super) fn stow(&self, data: Data) -> Request {
        let node = self.node.clone();
        Box::pin(async {
            let (node, room) = node.ok_or(Refusal::Ended)?;
            let room = Some(room);
            let media_type = String::new();
            let name = String::new();
            match node.stow(Command::SendLarge { room, data, media_type, name }).await? {
                Some((body, data)) => Ok((body, data.bytes)),
                None => Err(Refusal::Ended),
            }
        })
    }

    pub(super) fn poll(&self, request: &mut Request) -> Poll<Result<(Body, Vec<u8>), Refusal>> {
        request.as_mut().poll(&mut Context::from_waker(&self.waker))
    }
}

impl Download {
    /// `head`: all output before the payload.
    pub(super) fn new(head: Vec<u8>, body: Body, now: Uptime) -> Self {
        Download { piece: head, body, offset: 0, reading: None, deadline: now.after(limits::MQTT_STALLED) }
    }

    /// Reads the next piece, since the previous one is written. Returns `false` if there is none.
    pub(super) fn refill(&mut self, waker: &Waker, now: Uptime) -> Poll<bool> {
        let reading = self.reading.get_or_insert_with(|| self.body.read(self.offset, BODY_PIECE_BYTES));
        let read = ready!(reading.as_mut().poll(&mut Context::from_waker(waker)));
        self.reading = None;
        let Ok(piece) = read else {
            // A packet that cannot be completed ends its connection.
            self.deadline = now;
            return Poll::Ready(true);
        };
        self.offset += piece.len();
        self.piece = piece;
        self.deadline = now.after(limits::MQTT_STALLED);
        Poll::Ready(!self.piece.is_empty())
    }
}
