//! Replaces name resolution in a build without it.

use std::net::IpAddr;

use crate::net::resolved::ResolvedNames;

#[derive(Clone, Debug, Default)]
pub struct Config;

#[derive(Debug, thiserror::Error)]
#[error("cannot look up '{0}': this warren was built without name resolution; use an IP address")]
pub struct LookupError(String);

pub async fn addresses(name: &str, _: Config) -> Result<Vec<IpAddr>, LookupError> {
    Err(LookupError(name.into()))
}

pub(crate) async fn of_family(_: &str, _: bool) -> Vec<IpAddr> {
    Vec::new()
}

pub struct Transport;

impl Transport {
    /// Returns the transport as it is.
    pub fn system<T>(inner: T, _: ResolvedNames) -> T {
        inner
    }
}
