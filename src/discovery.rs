//! Peer discovery: mDNS, the DHTs, and the addresses that peers report.

pub mod hearsay;
#[cfg(feature = "kad")]
pub mod kad;
pub(crate) mod kademlia;
#[cfg(feature = "mainline")]
pub(crate) mod mainline;
#[cfg(feature = "mdns")]
pub mod mdns;
pub mod rendezvous;

#[cfg(all(feature = "mainline", any(test, feature = "fuzzing")))]
#[doc(hidden)]
pub use self::mainline::fuzzing::answers as mainline_answers;
#[doc(hidden)]
pub use crate::net::{own_addresses, scope};
