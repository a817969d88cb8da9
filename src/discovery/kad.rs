//! The DHT as a behaviour for a swarm of libp2p. A node itself uses `kademlia`.

#[cfg(not(test))]
pub use crate::v0_2::kad::{Behaviour, Event};
