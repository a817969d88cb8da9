//! Reads and watches the addresses and routes of this machine, by route netlink (netlink(7), rtnetlink(7)).
//!
//! Listeners, discovery and NAT traversal use it. The crate if-watch is no substitute, because it mistakes
//! the remote end of a point-to-point link, such as PPPoE, for an address of this machine.
//!
//! Where netlink sockets are not allowed, `without.rs` gets almost the same information from `/proc` and from
//! the kernel's choice of source addresses. Changes then have to be found by polling.

mod addresses;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod links;
mod message;
pub mod routes;
mod socket;
pub(crate) mod uplinks;
mod values;
pub(crate) mod without;

#[cfg(feature = "mdns")]
pub(crate) use self::addresses::assignments;
pub use self::addresses::local_networks;
pub(crate) use self::links::{LinkUse, link_uses};
pub(crate) use self::{
    addresses::{Event, Watch, interface_of},
    values::{Assignment, Gateway},
};
