//! Replaces the module `dns` in a build without the feature `dns`.
//!
//! Lookups fail or find nothing, and transports are not wrapped.

use std::net::IpAddr;

use libp2p::{Multiaddr, PeerId};

use crate::resolved::ResolvedNames;

#[derive(Clone, Debug, Default)]
pub struct Config;

#[derive(Debug, thiserror::Error)]
#[error("cannot look up '{0}': this warren was built without name resolution; use an IP address")]
pub struct LookupError(String);

pub async fn addresses(name: &str, _: Config) -> Result<Vec<IpAddr>, LookupError> {
    Err(LookupError(name.into()))
}

pub async fn search_domains(_: Config) -> Vec<String> {
    Vec::new()
}

/// Finds no address. The real function looks a name up in one IP family, and its `bool` selects IPv6.
pub(crate) async fn of_family(_: &str, _: bool) -> Vec<IpAddr> {
    Vec::new()
}

/// Returns `addr` unchanged if it begins with an IP address, and fails if it begins with a name.
pub(crate) async fn resolve(addr: Multiaddr, _: Config) -> Result<Vec<Multiaddr>, LookupError> {
    match crate::scope::next_hop(&addr) {
        Some(_) => Ok(vec![addr]),
        None => Err(LookupError(addr.to_string())),
    }
}

/// Returns the transport as it is.
pub(crate) fn for_node<T>(inner: T, resolved: ResolvedNames, _: PeerId) -> T {
    Transport::system(inner, resolved)
}

pub struct Transport;

impl Transport {
    /// Returns the transport as it is.
    pub fn system<T>(inner: T, _: ResolvedNames) -> T {
        inner
    }
}
