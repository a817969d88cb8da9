//! Peer discovery: mDNS on the local network, libp2p's Kademlia DHT, and BitTorrent's mainline DHT.
//! [`hearsay`] limits the dials to the unverified addresses that discovery produces.

pub mod dht_query;
pub mod hearsay;
pub mod kademlia;
pub mod limits;
#[cfg(feature = "mainline")]
pub mod mainline;
#[cfg(feature = "mdns")]
pub mod mdns;

#[cfg(all(feature = "mainline", any(test, feature = "fuzzing")))]
pub use self::mainline::fuzzing::answers as mainline_answers;
