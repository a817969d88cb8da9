//! Peer discovery: mDNS, the DHTs, and the addresses that peers report.

pub(crate) mod dht_query;
pub(crate) mod hearsay;
pub(crate) mod kademlia;
pub(crate) mod limits;
#[cfg(feature = "mainline")]
pub(crate) mod mainline;
#[cfg(feature = "mdns")]
pub(crate) mod mdns;

#[cfg(all(feature = "mainline", any(test, feature = "fuzzing")))]
#[doc(hidden)]
pub use self::mainline::fuzzing::answers as mainline_answers;
