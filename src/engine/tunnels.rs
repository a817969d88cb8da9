//! Tunnels: byte streams between two peers that outlast their connections. Forwarded ports, requests and the control of a fleet
//! all use them.
//!
//! A node has one tunnel to each peer whose services it uses. A tunnel has channels, and each joins a socket here to a socket
//! there. It runs on one libp2p stream at a time, which the initiator replaces when it breaks or when there is a better connection.
//! The connection authenticates both peers and encrypts from end to end, also through a relay.
//!
//! - `session`: the protocol, with its wire format. Pure.
//! - `endpoint`: the socket of a channel.
//! - `link`: the stream of a tunnel, and the next one.
//! - `driver`: the task of a tunnel, which moves bytes between these three.
//! - `forwards`: the ports that the configuration forwards.
//! - `service`: all tunnels of a node, and which peer may use which service.

mod driver;
pub(crate) mod endpoint;
mod forwards;
mod gate;
pub(crate) mod limits;
mod link;
mod service;
pub(crate) mod session;

pub(crate) use self::service::Tunnels;
