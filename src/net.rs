//! How peers find and reach each other. The code is in the crates `warren-net` and `warren-gossip`.
//!
//! Those know peers, addresses and topics, but nothing of rooms or commands: `engine/peering.rs` decides which peers a node
//! wants. This module gives the engine one path to both, and checks the limits that have to agree between them.

pub(crate) use warren_gossip::internal as gossip;
pub(crate) use warren_net::internal::*;

use self::{
    connections::limits::ROOM_LINKS,
    discovery::kademlia::limits::DHT_KEYS_PER_PROVIDER,
    gossip::limits::{DEAD_LINK, GOSSIP_RPC_BYTES, MESH, STALLED_IF_SLOW, TOPICS, TRANSPORT_WINDOW, served},
    limits::YAMUX_WINDOW,
    transport::limits::{
        QUIC_IDLE, QUIC_KEEP_ALIVE_ACCEPTED, QUIC_STREAM_WINDOW, TCP_KEEP_INTERVAL, TCP_UNACKED,
    },
};
use crate::base::model::limits::ROOMS;

const _: () = assert!(TOPICS == ROOMS && DHT_KEYS_PER_PROVIDER == ROOMS);

const _: () = assert!(served(MESH[0]) == ROOM_LINKS);

const _: () = assert!(TRANSPORT_WINDOW == YAMUX_WINDOW as usize);

const _: () = assert!(STALLED_IF_SLOW.as_secs() == TCP_UNACKED.as_secs());

const _: () = assert!(2 * TCP_UNACKED.as_secs() + TCP_KEEP_INTERVAL.as_secs() <= DEAD_LINK.as_secs());

const _: () = assert!(QUIC_STREAM_WINDOW as usize > 2 * GOSSIP_RPC_BYTES);

const _: () = assert!(QUIC_KEEP_ALIVE_ACCEPTED.as_millis() + QUIC_IDLE.as_millis() < DEAD_LINK.as_millis());
