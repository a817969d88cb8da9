//! Commands for tunnels. They carry sockets and have no form in JSON, so neither the page nor a peer can give them.

use std::sync::Arc;

use async_channel::Sender;
use libp2p::PeerId;
use socket2::Socket;

use crate::{
    config::{Grantee, Service},
    model::PeerName,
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
    /// of their own, so their channel also ends when the face closes that queue.
    Open(OpenChannel),
    /// Serve calls from these peers, and from those that the configuration names, until the queue is closed.
    Serve { service: Service, from: Vec<Grantee>, calls: Sender<Call> },
    /// Return the peer that a name means.
    Resolve(PeerName),
    /// Return the nodes of the fleet, this one first. `or_members`: if the operator has named none, the members of all rooms.
    Fleet { or_members: bool },
}
