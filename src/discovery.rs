//! Peer discovery: mDNS, the DHT, and the addresses that peers report.

pub mod hearsay;
#[cfg(feature = "kad")]
pub mod kad;
#[cfg(feature = "mdns")]
pub mod mdns;
#[cfg(feature = "kad")]
pub mod rendezvous;

#[doc(hidden)]
pub use crate::net::{own_addresses, scope};
