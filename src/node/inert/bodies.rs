//! The same interface for a build without large values.

use std::time::Instant;

use async_channel::Sender;

use super::{Node, reply};
use crate::{
    api::current::{Answer, BodyCommand, Refusal, Request},
    config::current::Config,
    mesh,
    model::Room,
    protocols::Streams,
    rooms::RoomEvent,
};

/// The command to end.
pub(super) struct LargeValues(Option<Request>);

impl LargeValues {
    pub(super) fn new(_: &Config, _: &Streams, _: Instant) -> Self {
        LargeValues(None)
    }

    pub(super) fn take_quit(&mut self) -> Option<Request> {
        self.0.take()
    }

    pub(super) fn largest(&self) -> usize {
        0
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        None
    }
}

impl Node {
    pub(super) fn on_body_command(
        &mut self,
        _: BodyCommand,
        _: u32,
        answer: Sender<Result<Answer, Refusal>>,
    ) {
        reply(&answer, Err(Refusal::NotBuilt("large values")));
    }

    pub(super) fn confirm(
        &mut self,
        room: Option<Room>,
        lines: u32,
        answer: Sender<Result<Answer, Refusal>>,
    ) {
        self.rooms.confirm(room, lines, answer);
    }

    pub(super) fn bodies_on_mesh(&mut self, _: &mesh::Event) {}

    pub(super) fn bodies_on_room(&mut self, _: &RoomEvent, _: Instant) {}

    pub(super) fn on_quit(&mut self, request: Request) {
        self.large.0 = Some(request);
    }

    pub(super) fn poll_bodies(&mut self) {}
}
