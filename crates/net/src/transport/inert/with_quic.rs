//! Replaces the module `with_quic` in a build without the feature `quic`.
//!
//! Callers compile against the same names, which `with_quic.rs` and the module `quic` document. Most types
//! are empty enums, so no value of them can exist and their methods are never called.

use std::{
    sync::Arc,
    task::Context,
    time::{Duration, Instant, SystemTime},
};

use futures::future::{BoxFuture, ready};
use libp2p::{Multiaddr, identity::Keypair};

use super::{BuildError, Side, TransportSet, stack::Stack};

/// Stands for the handle that sends and receives other protocols' datagrams on the QUIC sockets.
#[derive(Clone)]
pub enum Datagrams {}

impl Datagrams {
    /// The real method returns the handle through which connections report that their path delivers poorly.
    pub(crate) fn path_reports(&self) -> super::gauge::PathReports {
        match *self {}
    }

    pub(crate) fn carriers(&self) -> Arc<Carriers> {
        match *self {}
    }
}

/// Stands for the registry in which a `Carrier` finds the QUIC connections of its peer.
pub enum Carriers {}

impl Carriers {
    pub fn hears(&self, _: &libp2p::PeerId, _: Duration, _: Instant) -> bool {
        match *self {}
    }
}

/// Stands for the sender and receiver of the QUIC datagrams of one forwarded UDP flow.
pub enum Carrier {}

/// Stands for the QUIC connection that a `Carrier` has chosen for sending.
pub struct Route<'a> {
    pub is_full: bool,
    never: &'a Carrier,
}

impl Carrier {
    pub fn new(carriers: &Arc<Carriers>, _: libp2p::PeerId, _: u32) -> Self {
        match **carriers {}
    }

    pub fn receive(&self, _: &Context<'_>) -> Option<Vec<u8>> {
        match *self {}
    }

    pub fn route(&mut self, _: u32, _: &Context<'_>) -> Option<Route<'_>> {
        Some(Route { is_full: true, never: self })
    }
}

impl Route<'_> {
    pub fn send(&mut self, _: &[u8], _: &Context<'_>) -> bool {
        match *self.never {}
    }
}

/// Stands for a server's certificate, followed by the certificates of its issuers.
#[derive(Default)]
pub struct Chain;

pub enum ServerConfig {}

impl Chain {
    pub fn read(_: &str) -> Option<Self> {
        None
    }

    pub fn with_key(self, _: &str) -> Option<Arc<ServerConfig>> {
        None
    }
}

pub enum WebTransport {}

impl WebTransport {
    pub fn suffix(&self, _: SystemTime) -> Result<Multiaddr, &'static str> {
        match *self {}
    }
}

#[derive(Debug, thiserror::Error)]
pub enum Error {}

pub(super) fn add(
    _: &mut Stack,
    _: &Keypair,
    _: TransportSet,
) -> Result<(BoxFuture<'static, ()>, Option<Side>), BuildError> {
    Ok((Box::pin(ready(())), None))
}

/// Returns the transport unchanged. The real function gives QUIC a head start over TCP.
pub(super) fn prefer<T>(transport: T) -> T {
    transport
}

pub(crate) fn refused_peer<'a>(_: &'a (dyn std::error::Error + 'static)) -> Option<&'a str> {
    None
}

pub(crate) fn is_quic_timeout(_: &(dyn std::error::Error + 'static)) -> bool {
    false
}
