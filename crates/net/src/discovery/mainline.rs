//! A client of BitTorrent's mainline DHT on the sockets of QUIC (BEP 5, 32, 42, 43, 44). It reads and writes signed values,
//! learns the external address from the answers, and answers no queries itself.
//!
//! [`Mainline`] gives sockets, a clock, names and a file to the pure [`Client`].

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
    time::Instant,
};

use futures::{FutureExt, StreamExt, future::BoxFuture};
use libp2p::identity::Keypair;
use warren_base::{delay::Delay, faults::FaultList, logs, random};

pub use self::item::Slot;
pub(crate) use self::votes::Seen;
use self::{client::Client, saved::Saved};
use crate::{
    server_name::ServerName,
    transport::{Datagrams, Side, dns, quic::Datagram},
};

/// What the DHT has found.
#[cfg_attr(test, derive(Debug, PartialEq))]
pub enum Event {
    /// A verified value that is newer than those seen or put before. The lookup of a put finds such values, too.
    Value(Slot, Vec<u8>),
    /// The gets and puts of one slot have ended.
    Done(Outcome),
    /// [`Mainline::seen`] has changed.
    Seen,
}

/// How the work on a slot has ended.
#[cfg_attr(test, derive(Debug, PartialEq))]
pub struct Outcome {
    /// The slot's public key.
    pub key: [u8; 32],
    /// The nodes that have answered, or stored the value; 0 is a failure.
    pub nodes: u8,
    /// They are those that others find too. Otherwise a put has to be repeated, and an empty slot proves nothing.
    pub is_near: bool,
}

/// The order in which lookups begin. Each leaves dozens of entries in the NAT, and all but the first kind wait for room there.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// Somebody waits for it.
    Now,
    Soon,
    Later,
    Last,
}

/// What the client has done since its start.
#[derive(Clone, Copy, Default)]
pub struct Counts {
    /// Known nodes that answered their latest query.
    pub nodes: u32,
    pub queries: u64,
    pub answers: u64,
    /// Of both, without the headers of UDP and IP.
    pub bytes: u64,
}

/// The client. It sends nothing, not even a query for a name, before the first [`get`](Self::get) or [`put`](Self::put).
pub struct Mainline {
    client: Client,
    /// `None` without QUIC: then all work fails.
    sockets: Option<Datagrams>,
    /// `None` while the client is stopped.
    received: Option<Pin<Box<async_channel::Receiver<Datagram>>>>,
    hosts: Vec<ServerName>,
    /// One for each name, so that a slow one delays no other.
    resolving: Vec<BoxFuture<'static, Vec<SocketAddr>>>,
    /// When the latest resolution began.
    resolved: Option<Instant>,
    saved: Saved,
    timer: Delay,
    /// Something has happened since the client's last step.
    has_news: bool,
}

impl Mainline {
    /// `hosts`: by which to enter the DHT. `peers`: the file of the address book, beside which good nodes are saved.
    pub fn new(side: Option<&Side>, hosts: &[ServerName], peers: Option<&Path>, faults: &FaultList) -> Self {
        // Without random numbers QUIC has not started either, and nothing is sent.
        let secret = random::bytes().unwrap_or_default();
        Mainline {
            client: Client::new(secret),
            sockets: side.map(Side::sockets),
            received: None,
            hosts: hosts.to_vec(),
            resolving: Vec::new(),
            resolved: None,
            saved: Saved::new(peers, hosts, faults),
            timer: Delay::never(),
            has_news: false,
        }
    }

    /// Reads a slot: by a lookup at first and from time to time, else by asking two of its closest nodes.
    pub fn get(&mut self, slot: &Slot, urgency: Urgency, now: Instant) {
        self.wake(now);
        self.client.get(slot, urgency, now);
    }

    /// As an urgent [`get`](Self::get) at half the cost: it asks one node, and others only if that one is late.
    pub fn glance(&mut self, slot: &Slot, now: Instant) {
        self.wake(now);
        self.client.glance(slot, now);
    }

    /// Writes the slot of an Ed25519 key and a salt of up to 64 bytes. Replaces a put of that slot that is under way.
    pub fn put(&mut self, signer: &Keypair, salt: &[u8], value: Vec<u8>, urgency: Urgency, now: Instant) {
        self.wake(now);
        self.client.put(signer, salt, &value, urgency, now);
    }

    /// Drops all work and its events. Nothing is sent until the next get or put.
    pub fn stop(&mut self) {
        self.client.stop();
        self.resolving.clear();
        self.received = None;
        self.resolved = None;
        self.timer.set(None);
    }

    /// Does the work, and waits for the next event. It may be cancelled.
    pub async fn next(&mut self) -> Event {
        poll_fn(|cx| self.poll(cx)).await
    }

    /// The external address of the QUIC socket of an IP family, as most of the latest answers have it.
    pub fn seen(&self, is_ipv6: bool) -> Option<Seen> {
        self.client.seen(is_ipv6)
    }

    pub fn counts(&self) -> Counts {
        self.client.contacts.counts()
    }

    /// The addresses of the hosts, as far as their names are resolved.
    pub fn hosts(&self) -> &[SocketAddr] {
        &self.client.contacts.hosts
    }

    /// Whether nobody has answered since work began several seconds ago.
    pub fn is_silent(&self, now: Instant) -> bool {
        self.client.is_silent(now)
    }

    fn wake(&mut self, now: Instant) {
        self.has_news = true;
        let Some(sockets) = &self.sockets else { return };
        if self.received.is_none() {
            self.received = Some(Box::pin(sockets.krpc()));
            self.saved.load(&mut self.client.contacts, now);
        }
        let is_due = |at| self.client.is_silent(now) && now >= at + limits::MAINLINE_RESOLVE;
        if self.resolving.is_empty() && self.resolved.is_none_or(is_due) {
            self.resolved = Some(now);
            for host in &self.hosts {
                self.resolving.push(Box::pin(resolve(host.clone())));
            }
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Event> {
        let Mainline { client, sockets, received, resolving, has_news, .. } = self;
        resolving.retain_mut(|name| {
            let Poll::Ready(addrs) = name.poll_unpin(cx) else { return true };
            client.add_hosts(&addrs);
            *has_news = true;
            false
        });
        // This ends, because the queue is bounded and is filled by a task of this thread.
        while let Some(Poll::Ready(Some(datagram))) = received.as_mut().map(|queue| queue.poll_next_unpin(cx))
        {
            *has_news |= client.on_datagram(datagram.from, &datagram.bytes, Instant::now());
        }
        while self.timer.poll_unpin(cx).is_ready() | std::mem::take(has_news) {
            let now = Instant::now();
            let mut send =
                |bytes: &[u8], to| sockets.as_ref().is_some_and(|all| all.send_to(bytes, to).is_ok());
            client.expects_hosts = !resolving.is_empty();
            self.timer.set(client.step(now, &mut send));
            self.saved.update(&client.contacts, now);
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
