//! The interface of `bench/fuzz` to the protocols between two peers.

#[cfg(feature = "mail")]
pub use crate::mail::fuzzing::mail;
#[cfg(feature = "transfers")]
pub use crate::transfers::fuzzing::{archive, file};
pub use crate::transport::noise::fuzzing::noise;
#[cfg(feature = "forward")]
pub use crate::tunnels::fuzzing::tunnel;
