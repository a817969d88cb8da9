//! Tunnels: byte streams between two peers that survive the loss of their connections. Forwarded ports,
//! requests and the remote control of nodes all use them.
//!
//! A channel reaches a service only if the settings give its peer that permission. This crate learns of rooms through
//! [`RoomMembers`](warren_model::room_members::RoomMembers), and knows no messages, contacts or commands.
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
//! - [`ports`], [`proxy`]: the local ports whose clients get channels. [`local_ports`] keeps jobs away from them.
//!
//! **This crate has no API of its own.** Any release may change it.
#![forbid(unsafe_code)]

mod access_log;
mod channel;
mod driver;
mod duplex;
mod endpoint;
mod error;
mod forward_rule;
mod forwards;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod gate;
pub mod lan;
mod lan_service;
pub mod limits;
mod link;
pub mod local_ports;
mod lookups;
mod permissions;
pub mod ports;
pub mod proxy;
mod refusal;
mod service;
mod session;
mod settings;

pub use self::{
    channel::{Call, Calls, Failure, Login, OpenChannel, Reason, Stage},
    duplex::Duplex,
    error::TunnelError,
    forward_rule::{Audience, ForwardEnds, ForwardRule},
    forwards::{ForwardStatus, Forwards},
    lan_service::{LanService, host_name},
    service::Tunnels,
    settings::{ANY_PREFIX, EXEC, Service, TunnelConfig},
};
