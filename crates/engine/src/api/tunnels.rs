//! Commands for tunnels, in which a channel connects a local socket to a port or a service of a peer.
//!
//! These commands carry sockets or open ports, so neither the web page nor a peer can give them.

use std::fmt::Debug;

use async_channel::Sender;
use libp2p::PeerId;
use warren_model::{PeerName, Port, grantee::Grantee};
use warren_tunnels::{Call, ForwardEnds, Login, OpenChannel, Service};

/// How the user of a local client has reached this machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct Session {
    pub login: Option<Login>,
    /// The peer whose job or request has started the client.
    pub caller: Option<PeerId>,
}

#[derive(Clone, Debug)]
pub enum TunnelCommand {
    /// Open a channel. The answer is sent when the peer has accepted or refused, and the answer's queue is
    /// closed when the channel closes. Datagram sockets cannot signal their end, so the frontend can also close
    /// their channel by closing that queue.
    Open(OpenChannel),
    /// Serve calls from the peers in `from`, and from those that the configuration allows, until the queue
    /// `calls` is closed.
    Serve {
        service: Service,
        from: Vec<Grantee>,
        calls: Sender<Call>,
    },
    /// Resolve a name to a peer.
    Resolve(PeerName),
    /// Return the nodes of the fleet, with this node first. If `or_members` and no fleet is configured,
    /// return the members of all rooms.
    Fleet {
        or_members: bool,
    },
    Forwards(Box<ForwardCommand>),
}

/// A command about the node's lasting forwards and proxies.
#[derive(Clone, Debug)]
pub enum ForwardCommand {
    /// List those of the configuration, and the saved ones.
    List,
    /// Open and store one, in place of a saved one with the same local port.
    Save(PeerName, ForwardEnds),
    /// Close and remove the saved one with this local port.
    Remove(Port),
    /// Return the networks and domains that a router has last reported to a proxy, after storing a new report.
    Networks(PeerId, Option<String>),
}

impl From<ForwardCommand> for TunnelCommand {
    fn from(command: ForwardCommand) -> Self {
        TunnelCommand::Forwards(Box::new(command))
    }
}
