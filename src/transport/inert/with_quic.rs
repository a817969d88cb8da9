//! Replaces QUIC in a build without it.

use std::{sync::Arc, time::SystemTime};

use futures::future::{BoxFuture, ready};
use libp2p::{Multiaddr, identity::Keypair};

use super::{Authenticated, BuildError, Side, TransportSet, handshakes::Handshakes};
use crate::unread::Budget;

pub enum Datagrams {}

pub enum WebTransport {}

impl WebTransport {
    pub fn suffix(&self, _: SystemTime) -> Result<Multiaddr, &'static str> {
        match *self {}
    }
}

#[derive(Debug, thiserror::Error)]
pub enum Error {}

pub(super) fn add(
    _: &Keypair,
    _: TransportSet,
    others: Authenticated,
    _: (&Handshakes, &Arc<Budget>),
) -> Result<(Authenticated, BoxFuture<'static, ()>, Option<Side>), BuildError> {
    Ok((others, Box::pin(ready(())), None))
}

pub(super) fn prefer<T>(transport: T) -> T {
    transport
}
