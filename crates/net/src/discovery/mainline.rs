//! A client of BitTorrent's mainline DHT (BEP 5, 32, 42, 43, 44), which shares the UDP sockets of the QUIC
//! transport. It reads and writes signed values, learns the external address from the answers, and answers no
//! queries itself.
//!
//! A *host* is a bootstrap node through which the client enters the DHT. [`Mainline`] connects the state
//! machine `Client`, which does no I/O, to the sockets, the clock, DNS and a cache file.

mod bencode;
mod client;
mod contacts;
mod flows;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod item;
mod krpc;
pub mod limits;
mod node_id;
mod saved;
mod search;
#[cfg(test)]
mod tests;
mod votes;

use std::{
    future::poll_fn,
    net::{IpAddr, SocketAddr},
    path::Path,
    pin::Pin,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use futures::{FutureExt, StreamExt, future::BoxFuture};
use libp2p::identity::Keypair;
use warren_base::{delay::Delay, faults::FaultList, logs, random};

pub use self::item::Slot;
pub(crate) use self::votes::ExternalAddress;
use self::{client::Client, saved::NodeCache};
use crate::{
    server_name::ServerName,
    transport::{Datagrams, Side, dns, quic::Datagram},
};

/// Interval between DNS lookups of the hosts while the DHT is silent.
const MAINLINE_RESOLVE_INTERVAL: Duration = Duration::from_secs(15);

/// An event of the mainline DHT client.
#[cfg_attr(test, derive(Debug, PartialEq))]
pub enum Event {
    /// A verified value that is newer than those seen or put before. The lookup of a put finds such values, too.
    Value(Slot, Vec<u8>),
    /// The gets and puts of one slot have ended.
    Done(Outcome),
    /// This node's external address, which [`Mainline::external_address`] returns, has changed.
    ExternalAddressChanged,
}

/// The result of the gets and puts of a slot.
#[cfg_attr(test, derive(Debug, PartialEq))]
pub struct Outcome {
    /// The slot's public key.
    pub key: [u8; 32],
    /// Number of nodes that answered or stored the value; 0 means failure.
    pub nodes: u8,
    /// Whether the lookup reached the nodes closest to the slot, which other clients find too. If not, a put
    /// has to be repeated, and an empty slot proves nothing.
    pub has_reached_slot: bool,
}

/// The priority of a lookup. Each lookup creates dozens of NAT entries, so all but [`Urgency::Now`] wait
/// until the NAT's table has space. Waiting lookups start in the order of the variants.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// Somebody is waiting for the result.
    Now,
    /// Shortly after an urgent lookup, this leaves space in the NAT for one further lookup.
    Soon,
    /// Shortly after an urgent lookup, this leaves space in the NAT for two further lookups.
    Later,
    /// Like `Later`, but starts only when no more urgent lookup is queued.
    Last,
}

/// Statistics since the client was created.
#[derive(Clone, Copy, Default)]
pub struct Counts {
    /// Known nodes that answered their latest query.
    pub nodes: u32,
    pub queries: u64,
    pub answers: u64,
    /// Total size of queries and answers, without UDP and IP headers.
    pub bytes: u64,
}

/// The client. It sends nothing, not even a DNS query, before the first [`get`](Self::get) or
/// [`put`](Self::put).
pub struct Mainline {
    client: Client,
    /// `None` without QUIC, in which case all operations fail.
    sockets: Option<Datagrams>,
    /// The queue of received DHT datagrams (KRPC). `None` while the client is stopped.
    received: Option<Pin<Box<async_channel::Receiver<Datagram>>>>,
    hosts: Vec<ServerName>,
    /// The running DNS lookups, one for each host, so that a slow one delays no other.
    resolving: Vec<BoxFuture<'static, Vec<SocketAddr>>>,
    /// When the latest resolution began.
    resolved_at: Option<Instant>,
    /// The cache file with the nodes that have answered.
    node_cache: NodeCache,
    timer: Delay,
    /// Whether something has happened since the client's last step.
    needs_step: bool,
}

impl Mainline {
    /// Creates a client that enters the DHT through `hosts`. `side` gives access to the sockets of QUIC.
    /// Responsive nodes are saved in a file beside the address book.
    pub fn new(
        side: Option<&Side>,
        hosts: &[ServerName],
        address_book_path: Option<&Path>,
        faults: &FaultList,
    ) -> Self {
        // Without random numbers QUIC has not started either, and nothing is sent.
        let secret = random::bytes().unwrap_or_default();
        Mainline {
            client: Client::new(secret),
            sockets: side.map(Side::sockets),
            received: None,
            hosts: hosts.to_vec(),
            resolving: Vec::new(),
            resolved_at: None,
            node_cache: NodeCache::new(address_book_path, hosts, faults),
            timer: Delay::never(),
            needs_step: false,
        }
    }

    /// Reads a slot. The first read, and an occasional later one, does a full lookup; the others ask two of
    /// the slot's closest nodes.
    pub fn get(&mut self, slot: &Slot, urgency: Urgency, now: Instant) {
        self.prepare_for_work(now);
        self.client.get(slot, urgency, now);
    }

    /// Like an urgent [`get`](Self::get) at half the cost: it asks one node, and others only if that one is
    /// late.
    pub fn get_from_one(&mut self, slot: &Slot, now: Instant) {
        self.prepare_for_work(now);
        self.client.get_from_one(slot, now);
    }

    /// Writes the slot of an Ed25519 key and a salt of up to 64 bytes. Replaces a put of that slot that is under way.
    pub fn put(&mut self, signer: &Keypair, salt: &[u8], value: Vec<u8>, urgency: Urgency, now: Instant) {
        self.prepare_for_work(now);
        self.client.put(signer, salt, &value, urgency, now);
    }

    /// Drops all work and its events. Nothing is sent until the next get or put.
    pub fn stop(&mut self) {
        self.client.stop();
        self.resolving.clear();
        self.received = None;
        self.resolved_at = None;
        self.timer.set(None);
    }

    /// Drives the client and waits for the next event. This is cancel-safe.
    pub async fn next(&mut self) -> Event {
        poll_fn(|cx| self.poll(cx)).await
    }

    /// Returns the external address of the QUIC socket of an IP family, according to the majority of recent
    /// answers.
    pub fn external_address(&self, is_ipv6: bool) -> Option<ExternalAddress> {
        self.client.external_address(is_ipv6)
    }

    pub fn counts(&self) -> Counts {
        self.client.contacts.counts()
    }

    /// The addresses of the hosts, as far as their names are resolved.
    pub fn hosts(&self) -> &[SocketAddr] {
        &self.client.contacts.hosts
    }

    /// Whether no node has answered since work began several seconds ago.
    pub fn is_silent(&self, now: Instant) -> bool {
        self.client.is_silent(now)
    }

    /// Prepares for new work: starts receiving, loads the saved nodes, and resolves the hosts if that is due.
    fn prepare_for_work(&mut self, now: Instant) {
        self.needs_step = true;
        let Some(sockets) = &self.sockets else { return };
        if self.received.is_none() {
            self.received = Some(Box::pin(sockets.krpc()));
            self.node_cache.load(&mut self.client.contacts, now);
        }
        let should_resolve_again =
            |resolved_at| self.client.is_silent(now) && now >= resolved_at + MAINLINE_RESOLVE_INTERVAL;
        if self.resolving.is_empty() && self.resolved_at.is_none_or(should_resolve_again) {
            self.resolved_at = Some(now);
            for host in &self.hosts {
                self.resolving.push(Box::pin(resolve(host.clone())));
            }
        }
    }

    /// Passes resolved hosts and received datagrams to the client, steps it, and returns its next event.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Event> {
        let Mainline { client, sockets, received, resolving, needs_step, .. } = self;
        resolving.retain_mut(|name| {
            let Poll::Ready(addrs) = name.poll_unpin(cx) else { return true };
            client.add_hosts(&addrs);
            *needs_step = true;
            false
        });
        // This loop ends: the queue is bounded, and the task that fills it runs on this thread, so it cannot
        // add more meanwhile.
        while let Some(Poll::Ready(Some(datagram))) = received.as_mut().map(|queue| queue.poll_next_unpin(cx))
        {
            *needs_step |= client.on_datagram(datagram.from, &datagram.bytes, Instant::now());
        }
        // Each step sets the timer, which has to be polled again to register the waker.
        loop {
            let has_timer_fired = self.timer.poll_unpin(cx).is_ready();
            let was_step_needed = std::mem::take(needs_step);
            if !has_timer_fired && !was_step_needed {
                break;
            }
            let now = Instant::now();
            let mut send =
                |bytes: &[u8], to| sockets.as_ref().is_some_and(|sockets| sockets.send_to(bytes, to).is_ok());
            client.is_resolving_hosts = !resolving.is_empty();
            self.timer.set(client.step(now, &mut send));
            self.node_cache.update(&client.contacts, now);
        }
        client.events.pop_front().map_or(Poll::Pending, Poll::Ready)
    }
}

async fn resolve(name: ServerName) -> Vec<SocketAddr> {
    let ips = match name.host.parse::<IpAddr>() {
        Ok(ip) => vec![ip.to_canonical()],
        Err(_) => dns::addresses(&name.host, dns::Config::default()).await.unwrap_or_else(|error| {
            logs::info!("mainline DHT: {error}");
            Vec::new()
        }),
    };
    ips.into_iter().map(|ip| SocketAddr::new(ip, name.port)).collect()
}
