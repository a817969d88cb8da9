#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
// Only the full build warns of unused code: a smaller build uses only some of the helpers that features
// share.
#![cfg_attr(not(feature = "full"), allow(dead_code, unused_imports))]

// The unit tests include a harness of `tests/fuzz`, which uses this crate by its name.
#[cfg(test)]
extern crate self as warren_net;

mod address;
mod circuit_limit;
mod connections;
mod discovery;
#[cfg(any(feature = "dns", feature = "mdns"))]
mod dns;
mod endpoint;
mod external_names;
mod features;
#[cfg(any(test, feature = "fuzzing"))]
mod fuzzing;
mod introduction;
mod ip;
mod limits;
mod named_hosts;
mod nat;
mod outcomes;
mod outward;
mod own_addresses;
mod protocols;
mod relay;
mod resolved;
mod scope;
mod server_name;
mod shares;
#[cfg(test)]
mod tests;
pub mod transport;
mod unread;

pub use self::endpoint::{Builder, Endpoint, Error, Event, Path, Stream};
use self::{
    circuit_limit::CircuitLimit,
    ip::{connect_udp, ip_from_bytes, unspecified},
};

/// Not part of the API: what only warren needs. Any release may change it.
#[doc(hidden)]
pub mod internal {
    pub use crate::{
        circuit_limit::CircuitLimit,
        ip::{connect_udp, ip_from_bytes, unspecified},
        transport,
    };

    /// Makes the public items of private modules reachable under the same names.
    macro_rules! expose {
        ($($(#[$condition:meta])* $module:ident,)*) => {$(
            $(#[$condition])*
            pub mod $module {
                pub use crate::$module::*;
            }
        )*};
    }

    expose! {
        address,
        connections,
        discovery,
        external_names,
        #[cfg(any(test, feature = "fuzzing"))]
        fuzzing,
        introduction,
        limits,
        named_hosts,
        nat,
        outcomes,
        own_addresses,
        protocols,
        relay,
        resolved,
        scope,
        server_name,
        shares,
        unread,
    }
}

/// Implements `Debug` for an error by its `Display` text, because libp2p and rustls print some of the errors
/// that they wrap with `{:?}`.
macro_rules! debug_as_display {
    ($error:ty) => {
        impl std::fmt::Debug for $error {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(self, f)
            }
        }
    };
}
use debug_as_display;
