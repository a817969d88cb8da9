//! Replaces messages to one peer in a build without them.

use std::{path::Path, time::Instant};

use async_channel::Sender;
use libp2p::{PeerId, identity::Keypair};

use crate::{
    api::current::{Answer, Direct, EventBus, MailCommand, Refusal},
    config::MailConfig,
    connections::Connections,
    directory::{Directory, Seen, SeenPeer},
    features,
    protocols::Streams,
    rooms::Rooms,
};

pub(crate) struct Mail;

/// There is never one.
pub(crate) struct Input;

impl Mail {
    pub(crate) fn new(
        _: &MailConfig,
        _: Option<&Path>,
        _: bool,
        _: &mut Seen,
        _: &Keypair,
        _: &Streams,
        _: &EventBus,
    ) -> Self {
        Mail
    }

    pub(crate) fn begin(&self, _: &mut Rooms) {}

    pub(crate) fn on_command(
        &mut self,
        _: MailCommand,
        answer: Sender<Result<Answer, Refusal>>,
        _: &mut Rooms,
        _: &mut Seen,
    ) {
        // The client may be gone.
        let _ = answer.try_send(Err(Refusal::NotBuilt(features::MAIL.noun)));
    }

    pub(crate) fn take_unread(&mut self, _: &Directory<'_>) -> Option<Direct> {
        None
    }

    pub(crate) fn on_card(&mut self, _: &mut SeenPeer, _: &[u8], _: Instant) {}

    pub(crate) fn on_connected(&mut self, _: PeerId, _: Instant) {}

    pub(crate) async fn next(&mut self) -> Input {
        std::future::pending().await
    }

    pub(crate) fn on_input(&mut self, _: Input, _: &mut Directory<'_>) {}

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        None
    }

    pub(crate) fn poll(&mut self, _: &mut Connections, _: &mut Seen, _: Instant) {}

    pub(crate) async fn end(&mut self, _: &mut Seen) {}
}
