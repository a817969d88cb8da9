//! Dials one address that contains names.
//!
//! An [`Attempt`] runs the lookups and the staggered dials of their results (RFC 8305), within fixed limits.
//! The DNS transport creates one for each such dial. [`resolve`] does the lookups without dialling.

use std::{
    collections::VecDeque,
    convert::Infallible,
    net::IpAddr,
    sync::Arc,
    task::{Context, Poll},
};

use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, Join, Ready, join, poll_fn, ready},
    stream::FuturesUnordered,
};
use libp2p::{
    Multiaddr, Transport,
    core::transport::{DialOpts, TransportError},
    multiaddr::Protocol,
};
use warren_base::{delay::Delay, logs, mutex::Mutex};

use super::{
    Error,
    resolver::{Family, Resolver},
};
use crate::{
    resolved::{Resolution, ResolvedNames},
    scope,
    transport::limits,
};

/// Resolves names and dials the results at the same time: an address is dialled as soon as it is known, and while one
/// does not answer the next is dialled in parallel. The first connection wins.
pub(super) struct Attempt<T: Transport> {
    /// The address to dial.
    addr: Multiaddr,
    opts: DialOpts,
    transport: Arc<Mutex<T>>,
    resolver: Resolver,
    /// Addresses with a name, to be looked up.
    names: VecDeque<Multiaddr>,
    /// Addresses without a name, to be dialled.
    targets: VecDeque<Multiaddr>,
    lookups: FuturesUnordered<Lookup<T::Error>>,
    dials: FuturesUnordered<Join<Ready<Multiaddr>, T::Dial>>,
    lookups_left: usize,
    dials_left: usize,
    /// Delays the next dial, so that the latest one has a head start.
    head_start: Option<Delay>,
    /// The errors so far. There is at most one for each lookup and each target.
    causes: Vec<Error<T::Error>>,
}

type Lookup<E> = BoxFuture<'static, Result<Vec<Multiaddr>, Error<E>>>;

/// The next event in an [`Attempt`].
enum Step<T: Transport> {
    LookedUp(Result<Vec<Multiaddr>, Error<T::Error>>),
    Dialled(Multiaddr, Result<T::Output, T::Error>),
    /// The delay of the next dial has passed.
    NextDial,
    /// Nothing is in progress.
    Exhausted,
}

impl<T> Attempt<T>
where
    T: Transport + 'static,
    T::Error: Send,
{
    pub(super) fn new(addr: Multiaddr, opts: DialOpts, transport: Arc<Mutex<T>>, resolver: Resolver) -> Self {
        Attempt {
            names: [addr.clone()].into(),
            addr,
            opts,
            transport,
            resolver,
            targets: VecDeque::new(),
            lookups: FuturesUnordered::new(),
            dials: FuturesUnordered::new(),
            lookups_left: limits::DNS_LOOKUPS,
            dials_left: limits::DNS_DIALS,
            head_start: None,
            causes: Vec::new(),
        }
    }

    /// Returns the first connection that succeeds, and records its address in `resolved`. Dropping the future
    /// closes all sockets, including those of the slower dials.
    ///
    /// A connection that `is_wanted` rejects is returned only if no other address connects, so that the
    /// caller can report which peer is there.
    pub(super) async fn run(
        mut self,
        resolved: ResolvedNames,
        is_wanted: impl Fn(&Multiaddr, &T::Output) -> bool,
    ) -> Result<T::Output, Error<T::Error>> {
        let mut unwanted = None;
        let mut ips: Vec<IpAddr> = Vec::new();
        loop {
            self.start_lookups();
            self.start_dial();
            match poll_fn(|cx| self.poll(cx)).await {
                Step::LookedUp(Ok(mut addrs)) => {
                    // QUIC first, as in the whole transport; otherwise in the order of the answer.
                    addrs.sort_by_key(|addr| !addr.iter().any(|part| part == Protocol::QuicV1));
                    let (names, targets): (Vec<_>, Vec<_>) = addrs.into_iter().partition(has_name);
                    ips.extend(targets.iter().filter_map(scope::ip_of));
                    self.names.extend(names);
                    self.targets.extend(targets);
                }
                Step::LookedUp(Err(cause)) => self.causes.push(cause),
                Step::Dialled(answered, Ok(connection)) if is_wanted(&answered, &connection) => {
                    let is_ipv6 = scope::ip_of(&answered).is_some_and(|ip| ip.is_ipv6());
                    let other_family = ips.into_iter().find(|ip| ip.is_ipv6() != is_ipv6);
                    resolved.insert(Resolution { named: self.addr, answered, other_family });
                    return Ok(connection);
                }
                Step::Dialled(target, Ok(connection)) => {
                    logs::debug!("dialling {}: the peer at {target} is not the wanted one", self.addr);
                    unwanted = Some(connection);
                    self.head_start = None;
                }
                Step::Dialled(_, Err(cause)) => {
                    logs::debug!("dialling {}: {cause}", self.addr);
                    self.causes.push(Error::Transport(cause));
                    self.head_start = None;
                }
                Step::NextDial => self.head_start = None,
                Step::Exhausted => {
                    return unwanted.ok_or(Error::Unreachable { addr: self.addr, causes: self.causes });
                }
            }
        }
    }

    fn start_lookups(&mut self) {
        while self.lookups.len() < limits::DNS_LOOKUPS_AT_ONCE {
            let Some(addr) = self.names.pop_front() else { return };
            if self.lookups_left == 0 {
                self.names.clear();
                self.causes.push(Error::TooManyLookups { addr });
                return;
            }
            self.lookups_left -= 1;
            let resolver = self.resolver.clone();
            self.lookups.push(async move { look_up(&resolver, &addr).await }.boxed());
        }
    }

    /// Starts the next dial, unless the latest dial still has its head start.
    fn start_dial(&mut self) {
        while self.head_start.is_none() {
            let Some(addr) = self.targets.pop_front() else { return };
            if self.dials_left == 0 {
                self.targets.clear();
                return;
            }
            // The lock is held for this call only; a panic in it leaves our own state consistent.
            let dial = self.transport.lock().dial(addr.clone(), self.opts);
            match dial {
                Ok(dial) => {
                    self.dials_left -= 1;
                    self.dials.push(join(ready(addr), dial));
                    self.head_start = Some(Delay::new(limits::DNS_DIAL_STAGGER));
                }
                Err(TransportError::MultiaddrNotSupported(addr)) => {
                    self.causes.push(Error::NotSupported(addr));
                }
                Err(TransportError::Other(cause)) => self.causes.push(Error::Transport(cause)),
            }
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Step<T>> {
        if let Poll::Ready(Some((target, result))) = self.dials.poll_next_unpin(cx) {
            return Poll::Ready(Step::Dialled(target, result));
        }
        if let Poll::Ready(Some(result)) = self.lookups.poll_next_unpin(cx) {
            return Poll::Ready(Step::LookedUp(result));
        }
        if self.targets.is_empty() {
            let exhausted = self.lookups.is_empty() && self.dials.is_empty();
            return if exhausted { Poll::Ready(Step::Exhausted) } else { Poll::Pending };
        }
        match &mut self.head_start {
            Some(head_start) => head_start.poll_unpin(cx).map(|()| Step::NextDial),
            None => Poll::Ready(Step::NextDial),
        }
    }
}

/// Resolves all names in an address, one lookup after the other.
pub(super) async fn resolve(
    resolver: &Resolver,
    addr: Multiaddr,
) -> Result<Vec<Multiaddr>, Error<Infallible>> {
    let mut names = VecDeque::from([addr.clone()]);
    let mut found = Vec::new();
    let mut failure = Error::TooManyLookups { addr };
    for _ in 0..limits::DNS_LOOKUPS {
        let Some(name) = names.pop_front() else { break };
        match look_up(resolver, &name).await {
            Ok(addrs) => {
                for addr in addrs {
                    if has_name(&addr) { names.push_back(addr) } else { found.push(addr) }
                }
            }
            Err(error) => failure = error,
        }
    }
    if found.is_empty() { Err(failure) } else { Ok(found) }
}

/// Whether an address contains a name to resolve.
pub(super) fn has_name(addr: &Multiaddr) -> bool {
    addr.iter().any(|part| is_name(&part))
}

fn is_name(part: &Protocol<'_>) -> bool {
    matches!(part, Protocol::Dns(_) | Protocol::Dns4(_) | Protocol::Dns6(_) | Protocol::Dnsaddr(_))
}

/// Resolves the first name in `addr`. The resulting addresses may contain further names.
async fn look_up<E>(resolver: &Resolver, addr: &Multiaddr) -> Result<Vec<Multiaddr>, Error<E>> {
    let Some((index, part)) = addr.iter().enumerate().find(|(_, part)| is_name(part)) else {
        return Ok(vec![addr.clone()]);
    };
    let (name, family) = match &part {
        Protocol::Dns4(name) => (name, Family::V4),
        Protocol::Dns6(name) => (name, Family::V6),
        Protocol::Dnsaddr(name) => {
            let texts = resolver.texts(&format!("_dnsaddr.{name}")).await.map_err(Error::Lookup)?;
            let matching = matching(addr, index, &texts);
            return if matching.is_empty() {
                Err(Error::NoMatch { addr: addr.clone() })
            } else {
                Ok(matching)
            };
        }
        Protocol::Dns(name) => (name, Family::Any),
        _ => return Ok(vec![addr.clone()]),
    };
    let ips = resolver.addresses(name, family).await.map_err(Error::Lookup)?;
    Ok(ips.into_iter().filter_map(|ip| addr.replace(index, |_| Some(ip.into()))).collect())
}

/// Returns the addresses from TXT records (`dnsaddr=ADDRESS`) that can replace the `/dnsaddr` at `index`. A
/// record matches if it ends with the rest of `addr`, such as the ID of the wanted peer.
///
/// See <https://github.com/multiformats/multiaddr/blob/master/protocols/DNSADDR.md>.
fn matching(addr: &Multiaddr, index: usize, texts: &[String]) -> Vec<Multiaddr> {
    let parts: Vec<_> = addr.iter().collect();
    let before = &parts[..index];
    let after = &parts[index + 1..];
    let mut found: Vec<Multiaddr> = texts
        .iter()
        .filter_map(|text| text.strip_prefix("dnsaddr=")?.parse::<Multiaddr>().ok())
        .filter(|entry| entry.iter().collect::<Vec<_>>().ends_with(after))
        .map(|entry| before.iter().cloned().chain(entry.iter()).collect())
        .collect();
    if found.len() > limits::DNS_ADDRESSES {
        logs::info!("only {} records of {addr} are used", limits::DNS_ADDRESSES);
        // Only the wrapped transport knows what it can dial, but TCP and QUIC are the most likely.
        found.sort_by_key(|addr| !addr.iter().all(|part| is_usual(&part)));
        found.truncate(limits::DNS_ADDRESSES);
    }
    found
}

/// Whether `part` can occur in a TCP or QUIC address, direct or relayed.
fn is_usual(part: &Protocol<'_>) -> bool {
    use Protocol::{Ip4, Ip6, P2p, P2pCircuit, QuicV1, Tcp, Udp};
    is_name(part) || matches!(part, Ip4(_) | Ip6(_) | Tcp(_) | Udp(_) | QuicV1 | P2p(_) | P2pCircuit)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: &str = "/p2p/12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN";
    const OTHER: &str = "/p2p/12D3KooWPjceQrSwdWXPyLLeABRXmuqt69Rg3sBYbU1Nft9HyQ6X";

    fn found(addr: &str, texts: &[String]) -> Vec<String> {
        let addr: Multiaddr = addr.parse().expect("a multiaddr");
        let index = addr.iter().position(|part| is_name(&part)).expect("a name");
        matching(&addr, index, texts).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn records_match_whole_components_at_the_end() {
        let texts = [
            format!("dnsaddr=/ip4/192.0.2.1/tcp/4001{PEER}"),
            format!("dnsaddr=/ip4/192.0.2.2/tcp/4001{OTHER}"),
            format!("dnsaddr=/dnsaddr/more.example{PEER}"),
            format!("/ip4/192.0.2.3/tcp/4001{PEER}"),
            "dnsaddr=nonsense".to_owned(),
            "v=spf1 -all".to_owned(),
        ];
        let peer = [format!("/ip4/192.0.2.1/tcp/4001{PEER}"), format!("/dnsaddr/more.example{PEER}")];
        assert_eq!(found(&format!("/dnsaddr/example.org{PEER}"), &texts), peer);
        assert_eq!(found("/dnsaddr/example.org", &texts).len(), 3);
        assert!(found("/dnsaddr/example.org/tcp/4001", &texts).is_empty());
    }

    #[test]
    fn the_part_before_the_name_is_kept() {
        let texts = [format!("dnsaddr=/ip4/192.0.2.1/tcp/1{OTHER}")];
        let addr = format!("/ip4/192.0.2.9/tcp/9{PEER}/p2p-circuit/dnsaddr/example.org");
        assert_eq!(
            found(&addr, &texts),
            [format!("/ip4/192.0.2.9/tcp/9{PEER}/p2p-circuit/ip4/192.0.2.1/tcp/1{OTHER}")]
        );
    }

    #[test]
    fn matching_records_are_limited() {
        let mut texts =
            vec!["dnsaddr=/ip4/192.0.2.1/udp/1/webrtc-direct".to_owned(); 2 * limits::DNS_ADDRESSES];
        texts.push("dnsaddr=/ip4/192.0.2.1/tcp/1".to_owned());
        let found = found("/dnsaddr/example.org", &texts);
        assert_eq!((found.len(), &*found[0]), (limits::DNS_ADDRESSES, "/ip4/192.0.2.1/tcp/1"));
    }
}
