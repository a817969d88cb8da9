//! The addresses and gateways of this machine as the kernel reports them: route netlink (netlink(7), rtnetlink(7)).
//!
//! The crate if-watch takes the remote end of a point-to-point link, such as PPPoE, for an address of this
//! machine.
//!
//! Where netlink sockets are not allowed, `/proc` and the choice of source addresses say almost as much, but not when
//! something changes.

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

pub use self::addresses::local_networks;
pub(crate) use self::links::{LinkUse, link_uses};
pub(crate) use self::{
    addresses::{Event, Watch, interface_of},
    values::{Assignment, Gateway},
};
