//! A transport that resolves `/dns`, `/dns4`, `/dns6` and `/dnsaddr` before another transport dials the
//! result.
//!
//! - The hosts file comes first, then the name servers of `resolv.conf`; both are read for each lookup. `localhost` is
//!   this machine, and IP addresses in place of a name are used as they are.
//! - `search`, `domain` and `ndots` complete a name as in glibc, unless it ends with a dot.
//! - Queries are sent over UDP with EDNS, each from a port of its own, and over TCP when the answer is too
//!   long. Servers are asked in turn until one answers, and late answers still count. Answers are checked
//!   against the question; aliases (CNAME) are followed within the answer.
//! - `/dns` queries IPv6 and IPv4 addresses at once and tries them alternately.
//! - Addresses are dialled as soon as they are known, a quarter of a second apart (RFC 8305); the first connection
//!   wins.
//! - `/dnsaddr` records may contain further names. Lookups, addresses and dials are limited, see `limits`.
//! - Dropping the dial cancels all lookups and dials that belong to it. Nothing here blocks the loop's thread.
//!
//! Not supported: caching, DNSSEC, encrypted DNS, non-ASCII names (use `xn--` names).

mod attempt;
mod error;
mod for_node;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod message;
mod resolver;
mod system;
#[cfg(test)]
mod tests;

use std::{
    convert::Infallible,
    net::IpAddr,
    path::PathBuf,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::{
    FutureExt, TryFutureExt,
    future::{BoxFuture, MapErr},
};
use libp2p::{
    Multiaddr,
    core::transport::{DialOpts, ListenerId, TransportError, TransportEvent},
};
use warren_base::{mutex::Mutex, on_thread};

pub use self::error::{Error, LookupError, ServerError};
pub(crate) use self::for_node::for_node;
use self::{
    attempt::{Attempt, has_name},
    resolver::Resolver,
};
use super::limits;
use crate::resolved::ResolvedNames;

/// Where names are looked up.
#[derive(Clone, Debug)]
pub struct Config {
    /// The file that lists the servers, see resolv.conf(5).
    pub resolv_conf: PathBuf,
    /// The file with local names, see hosts(5).
    pub hosts: PathBuf,
    /// The port of the servers, for UDP and TCP.
    pub port: u16,
    /// How long a server may take before the next query is sent, unless `resolv_conf` sets it.
    pub try_timeout: Duration,
}

impl Default for Config {
    fn default() -> Self {
        // On Android, Termux keeps both files under `$PREFIX`.
        let [resolv_conf, hosts] = system::files(std::env::var_os("PREFIX").unwrap_or_default().as_ref());
        Config { resolv_conf, hosts, port: 53, try_timeout: limits::DNS_TRY_TIMEOUT }
    }
}

/// Returns the addresses of a host, in the order in which a dial of `/dns` tries them. The list is never
/// empty.
///
/// # Errors
/// The error quotes the name that cannot be looked up, and gives the reason.
pub async fn addresses(name: &str, config: Config) -> Result<Vec<IpAddr>, LookupError> {
    Resolver::new(config).addresses(name, resolver::Family::Any).await
}

/// Returns the domains of the last `search` or `domain` line of `resolv.conf`, as they are written there.
pub async fn search_domains(config: Config) -> Vec<String> {
    on_thread::run(move || system::ResolvConf::load(&config.resolv_conf).search).await.unwrap_or_default()
}

/// Returns the addresses of a host in one IP family, using this machine's settings. The list is empty if the
/// lookup fails.
pub(crate) async fn of_family(name: &str, is_ipv6: bool) -> Vec<IpAddr> {
    let family = if is_ipv6 { resolver::Family::V6 } else { resolver::Family::V4 };
    Resolver::new(Config::default()).addresses(name, family).await.unwrap_or_default()
}

/// Resolves all names in `addr`, and returns the resulting addresses without dialling them. The list is never
/// empty.
///
/// # Errors
/// Returns the error of the last failed lookup if no address is found.
pub(crate) async fn resolve(addr: Multiaddr, config: Config) -> Result<Vec<Multiaddr>, Error<Infallible>> {
    attempt::resolve(&Resolver::new(config), addr).await
}

/// Resolves names for the transport `T`. See the [module](crate::transport::dns).
///
/// Addresses without a name are passed on unchanged.
pub struct Transport<T> {
    /// Shared with the dials in progress, which need it when their lookups finish. It is locked for single
    /// calls only.
    inner: Arc<Mutex<T>>,
    resolver: Resolver,
    /// Records the address at which each dial by name connects.
    resolved: ResolvedNames,
}

impl<T> Transport<T> {
    /// Creates a transport that uses this machine's settings, and records in `resolved` the address at which
    /// each dial by name connects.
    #[doc(hidden)]
    pub fn system(inner: T, resolved: ResolvedNames) -> Self {
        Transport { resolved, ..Transport::new(inner, Config::default()) }
    }

    pub fn new(inner: T, config: Config) -> Self {
        Transport {
            inner: Arc::new(Mutex::new(inner)),
            resolver: Resolver::new(config),
            resolved: ResolvedNames::default(),
        }
    }

    fn with_inner<R>(&self, call: impl FnOnce(&mut T) -> R) -> R {
        // A poisoned lock is ignored. Only `inner` can have panicked under it, and at worst it panics again.
        call(&mut self.inner.lock())
    }
}

impl<T> Transport<T>
where
    T: libp2p::Transport + Send + 'static,
    T::Dial: Send,
    T::Output: Send,
    T::Error: Send,
{
    /// Dials an address with a name. A connection that `is_wanted` rejects is returned only if no other
    /// address connects; see [`Attempt::run`].
    fn dial_name(
        &self,
        addr: Multiaddr,
        opts: DialOpts,
        is_wanted: impl Fn(&Multiaddr, &T::Output) -> bool + Send + 'static,
    ) -> BoxFuture<'static, Result<T::Output, Error<T::Error>>> {
        let attempt = Attempt::new(addr, opts, Arc::clone(&self.inner), self.resolver.clone());
        attempt.run(self.resolved.clone(), is_wanted).boxed()
    }
}

impl<T> libp2p::Transport for Transport<T>
where
    T: libp2p::Transport + Send + Unpin + 'static,
    T::Dial: Send,
    T::Output: Send,
    T::Error: Send,
{
    type Output = T::Output;
    type Error = Error<T::Error>;
    type ListenerUpgrade = MapErr<T::ListenerUpgrade, fn(T::Error) -> Self::Error>;
    type Dial = BoxFuture<'static, Result<Self::Output, Self::Error>>;

    fn listen_on(&mut self, id: ListenerId, addr: Multiaddr) -> Result<(), TransportError<Self::Error>> {
        self.with_inner(|inner| inner.listen_on(id, addr)).map_err(|error| error.map(Error::Transport))
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.with_inner(|inner| inner.remove_listener(id))
    }

    fn dial(&mut self, addr: Multiaddr, opts: DialOpts) -> Result<Self::Dial, TransportError<Self::Error>> {
        if has_name(&addr) {
            return Ok(self.dial_name(addr, opts, |_, _| true));
        }
        match self.with_inner(|inner| inner.dial(addr, opts)) {
            Ok(dial) => Ok(dial.map_err(Error::Transport).boxed()),
            Err(error) => Err(error.map(Error::Transport)),
        }
    }

    fn poll(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, Self::Error>> {
        self.with_inner(|inner| Pin::new(inner).poll(cx)).map(|event| {
            event
                .map_upgrade(|upgrade| upgrade.map_err(Error::Transport as fn(T::Error) -> Self::Error))
                .map_err(Error::Transport)
        })
    }
}
