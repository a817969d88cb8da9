//! Payloads that fit no envelope. A message has only a reference then, and the node has the body, which all its readers share.

use std::{
    task::{Context, Poll, Waker},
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
        api::{Body, BodyCommand, Command, Handle, Refusal},
        limits::BODY_PIECE_BYTES,
    },
};

/// How the broker reaches the node's bodies. Its requests wait neither for each other nor for envelopes.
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
            let (room, media_type, name) = (Some(room), String::new(), String::new());
            match node.stow(Command::SendLarge { room, data, media_type, name }).await? {
                Command::Body(BodyCommand::Send(_, body, data)) => Ok((body, data.bytes)),
                _ => Err(Refusal::Ended),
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
        Download { piece: head, body, offset: 0, deadline: now.after(limits::MQTT_STALLED) }
    }

    /// Reads the next piece, since the previous one is written. Returns `false` if there is none.
    pub(super) fn refill(&mut self, now: Uptime) -> bool {
        self.piece.resize(BODY_PIECE_BYTES, 0);
        let read = self.body.read_at(self.offset, &mut self.piece).ok();
        self.piece.truncate(read.unwrap_or(0));
        self.offset += self.piece.len();
        // A packet that cannot be completed ends its connection.
        self.deadline = now.after(read.map_or(Duration::ZERO, |_| limits::MQTT_STALLED));
        read != Some(0)
    }
}
