//! Tunnels: byte streams between two peers that survive the loss of their connections. Forwarded ports,
//! requests and the remote control of nodes all use them.
//!
//! A node has one tunnel to each peer whose services it uses, and is the *initiator* of that tunnel. The peer
//! is the *responder*. A tunnel has *channels*, each of which joins a local socket to a socket at the peer.
//! It runs on one libp2p stream at a time, which the initiator replaces when it breaks or when there is a
//! better connection. The connection authenticates both peers and encrypts from end to end, also through a
//! relay.
//!
//! - `service`: all tunnels of a node, and which peer may use which service.
//! - `driver`: the task of a tunnel, which moves bytes between the next three.
//! - `session`: the protocol and its wire format, without I/O.
//! - `endpoint`: the socket of a channel.
//! - `link`: the current stream of a tunnel, and the opening of the next one.
//! - `permissions`: decides where a peer's channels may lead. `lan` and `lookups` help with subnets and names.
//! - `access_log`: logs connections and refusals.
//! - `gate`: delays new channels while memory is exhausted.
//! - `forwards`: the lasting forwards and proxies.

mod access_log;
mod driver;
pub(crate) mod endpoint;
pub(crate) mod forwards;
mod gate;
pub(crate) mod lan;
pub(crate) mod limits;
mod link;
mod lookups;
mod permissions;
mod refusal;
mod service;
pub(crate) mod session;

pub(crate) use self::service::Tunnels;
