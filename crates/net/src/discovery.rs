//! Peer discovery: mDNS, the DHTs, and the addresses that peers report.

pub mod dht_query;
pub mod hearsay;
pub mod kademlia;
pub mod limits;
#[cfg(feature = "mainline")]
pub mod mainline;
#[cfg(feature = "mdns")]
pub mod mdns;

#[cfg(all(feature = "mainline", any(test, feature = "fuzzing")))]
#[doc(hidden)]
pub use self::mainline::fuzzing::answers as mainline_answers;
