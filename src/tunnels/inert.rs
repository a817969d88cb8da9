//! Replaces the tunnels in a build without them, which refuses their options and has no face that uses them.

use std::time::Instant;

use async_channel::Sender;
use libp2p::{PeerId, Stream};

use crate::{
    api::current::{Answer, Refusal, TunnelCommand},
    config::{ForwardRule, Grantee, Service, TunnelConfig},
    directory::Directory,
    protocols::{Caller, Streams},
    rooms::Rooms,
    transport::Side,
};

pub(crate) struct Tunnels;

impl Tunnels {
    pub(crate) fn new(_: &TunnelConfig, _: PeerId, _: &Streams, _: Option<&Side>) -> Self {
        Tunnels
    }

    pub(crate) fn set_config(&mut self, _: &TunnelConfig, _: Vec<(Service, Grantee)>, _: &Rooms) {}

    pub(crate) fn set_forwards(&mut self, _: &[ForwardRule]) {}

    pub(crate) fn names(&self, _: &Grantee) -> bool {
        false
    }

    pub(crate) fn on_command(
        &mut self,
        _: TunnelCommand,
        _: &Sender<Result<Answer, Refusal>>,
        _: &mut Directory<'_>,
    ) {
    }

    pub(crate) async fn next(&mut self) -> (Caller, Box<Stream>) {
        std::future::pending().await
    }

    pub(crate) fn on_stream(&mut self, _: Caller, stream: Box<Stream>, _: &Rooms) {
        drop(stream);
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        None
    }

    pub(crate) fn poll(&mut self, _: &Rooms, _: Instant) {}

    pub(crate) fn forget(&mut self, _: PeerId) {}

    pub(crate) fn set_seeking(&mut self, _: bool) {}

    pub(crate) fn end(&mut self) {}
}
