//! Commands for tunnels. They carry sockets and have no form in JSON, so neither the page nor a peer can give them.

use std::{fmt::Debug, sync::Arc};

use async_channel::Sender;
use libp2p::PeerId;
use socket2::Socket;

use crate::{
    base::{model::PeerName, mutex::Mutex},
    engine::settings::{Grantee, Service},
};

/// A channel that a peer has opened, as a Unix stream socket in blocking mode.
pub struct Call {
    pub peer: PeerId,
    pub service: Service,
    pub socket: Socket,
}

/// Joins a socket to a service of a peer.
#[derive(Clone, Debug)]
pub struct OpenChannel {
    pub peer: PeerId,
    pub service: Service,
    /// A stream socket, or a connected datagram socket for a UDP port.
    pub socket: Arc<Socket>,
    /// Is written to the socket when the peer has accepted, before its data.
    pub greeting: String,
}

#[derive(Clone, Debug)]
pub enum TunnelCommand {
    /// The answer comes when the peer has accepted or refused, and its queue closes with the channel. Datagram sockets have no end
    /// of their own, so their channel also ends when the frontend closes that queue.
    Open(OpenChannel),
    /// Serve calls from these peers, and from those that the configuration names, until the queue is closed.
    Serve { service: Service, from: Vec<Grantee>, calls: Sender<Call> },
    /// Return the peer that a name means.
    Resolve(PeerName),
    /// Return the nodes of the fleet, this one first. `or_members`: if the operator has named none, the members of all rooms.
    Fleet { or_members: bool },
}

/// The frontend that serves a service.
pub(crate) trait Calls: Debug + Send + Sync {
    /// Whether it takes new calls.
    fn is_open(&self) -> bool;

    /// Whether its channels go on.
    fn is_used(&self) -> bool {
        self.is_open()
    }

    /// Hands it a call. It may want to know if that fails.
    fn offer(&self, call: Call) -> Result<Option<Arc<Failure>>, Reason>;
}

impl Calls for Sender<Call> {
    fn is_open(&self) -> bool {
        !self.is_closed()
    }

    fn offer(&self, call: Call) -> Result<Option<Arc<Failure>>, Reason> {
        self.try_send(call).map(|()| None).map_err(|_| Reason::Busy)
    }
}

/// Why a channel has ended before the peer finished, for a frontend in this process: a Unix socket shows no reset.
#[derive(Debug, Default)]
pub(crate) struct Failure(Mutex<Option<Reason>>);

impl Failure {
    pub(crate) fn get(&self) -> Option<Reason> {
        *self.0.lock()
    }

    pub(crate) fn set(&self, reason: Option<Reason>) {
        *self.0.lock() = reason;
    }
}

/// Why a channel or a tunnel ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// A socket has failed, or the other node has ended.
    Lost = 0,
    /// The peer has no right to the service, or there is no such service.
    Denied = 1,
    /// Nothing listens at the port.
    Refused = 2,
    /// A limit is reached.
    Busy = 3,
    TimedOut = 4,
    /// The peer does not speak the protocol, or violates it.
    Unsupported = 5,
}
