//! Checks whether a connection still works, by a ping on this very connection.
//!
//! A connection can die without a word: a router gets another address, a laptop sleeps. Its two ends notice at
//! different times, one of them only when the transport gives up (30 s). Until then it looks better
//! than the new one that the peer made instead. So an older connection is checked when the peer has made another one;
//! all are when the addresses or routes of this machine change; and those that carry this node's messages, while it
//! sends any. The pings of `upkeep` have a fixed interval, which is long.

use std::{collections::VecDeque, future::poll_fn, net::IpAddr, time::Duration};

use libp2p::{PeerId, swarm::ConnectionId};
use smol::future;
use warren_base::{logs, timeout::timeout};

use super::{
    limits,
    table::ConnectedPeer,
    upkeep::{PING, ping_once},
};
use crate::{
    outward::Outward,
    protocols::{Protocol, StreamEvent, Streams},
    transport::{
        local_networks,
        netlink::{
            Gateway,
            routes::{Changes, gateways},
        },
    },
};

/// Reports that this machine may have another way to its peers.
pub struct NetworkWatch {
    /// `None`: the kernel does not report changes.
    changes: Option<Changes>,
    known: NetworkState,
    /// The gateways, and the addresses that are not [inner](crate::outward) ones.
    outer: NetworkState,
}

/// The gateways and addresses of this machine, as far as they are known.
type NetworkState = (Option<[Option<Gateway>; 2]>, Option<Vec<(IpAddr, u8)>>);

impl NetworkWatch {
    pub fn start() -> Self {
        let changes = Changes::new();
        let changes =
            changes.inspect_err(|e| logs::debug!("changes of the network are not noticed: {e}")).ok();
        let mut watch = NetworkWatch { changes, known: network_state(), outer: NetworkState::default() };
        watch.has_moved();
        watch
    }

    /// Waits until something has changed, perhaps without consequences: see [`Self::is_different`].
    pub async fn next(&mut self) {
        if let Some(changes) = &mut self.changes {
            match poll_fn(|cx| changes.poll(cx)).await {
                Ok(()) => return,
                Err(e) => logs::debug!("changes of the network are not noticed any more: {e}"),
            }
            self.changes = None;
        }
        future::pending().await
    }

    /// Whether addresses or gateways are others than at the last call.
    pub fn is_different(&mut self) -> bool {
        let before = std::mem::replace(&mut self.known, network_state());
        before != self.known
    }

    /// Whether that difference concerns peers in other networks.
    pub fn has_moved(&mut self) -> bool {
        let mut outer = self.known.clone();
        let outward = Outward::now();
        outer.1.iter_mut().for_each(|all| all.retain(|(ip, _)| !outward.is_inner(*ip)));
        std::mem::replace(&mut self.outer, outer) != self.outer
    }
}

fn network_state() -> NetworkState {
    (gateways().ok(), local_networks().ok())
}

pub struct Checks {
    protocol: Protocol<Checked>,
    /// Connections to check, each once, and how long their peers have to answer.
    queue: VecDeque<(PeerId, ConnectionId, Duration)>,
}

/// The result of a check.
pub struct Checked {
    pub peer: PeerId,
    pub connection: ConnectionId,
    pub is_alive: bool,
    /// The ping came back. An error is no such proof: the end of the connection causes one, too.
    pub is_echoed: bool,
}

impl Checks {
    pub fn new(streams: &Streams) -> Self {
        let protocol = Protocol::new(streams, PING, limits::CHECKS_AT_ONCE, false);
        Checks { protocol, queue: VecDeque::new() }
    }

    /// Checks a connection soon. `rtt`: its round-trip time, if that is known.
    pub fn request(&mut self, peer: PeerId, connection: ConnectionId, rtt: Option<Duration>) {
        if !self.queue.iter().any(|(_, other, _)| *other == connection) {
            let time = limits::CHECK_TIMEOUT + (4 * rtt.unwrap_or_default()).min(limits::CHECK_TIMEOUT);
            self.queue.push_back((peer, connection, time));
        }
    }

    /// Checks all connections of a peer soon.
    pub fn request_all(&mut self, peer: PeerId, entry: &ConnectedPeer) {
        entry.connections.keys().for_each(|id| self.request(peer, *id, entry.rtt));
    }

    /// The same for a peer that has already had so long to answer in another way.
    pub fn request_late(&mut self, peer: PeerId, entry: &ConnectedPeer, spent: Duration) {
        let earlier = self.queue.len();
        self.request_all(peer, entry);
        self.queue.iter_mut().skip(earlier).for_each(|(.., time)| *time = time.saturating_sub(spent));
    }

    /// Pings a peer over each connection behind what was sent before, however long that takes.
    pub fn follow(&mut self, peer: PeerId, entry: &ConnectedPeer) {
        let pings = entry.connections.keys().map(|id| (peer, *id, limits::DELIVERY_PING));
        self.queue.extend(pings);
    }

    /// Whether each check has its result.
    pub fn is_done(&self) -> bool {
        self.queue.is_empty() && self.protocol.is_idle()
    }

    /// Begins the checks that there is room for.
    pub fn poll(&mut self) {
        while self.protocol.has_room()
            && let Some((peer, connection, time)) = self.queue.pop_front()
        {
            let stream = self.protocol.open_on(peer, connection);
            self.protocol.spawn(async move {
                // Any answer will do, also that the peer does not support pings.
                let exchange = async { ping_once(stream.await?).await };
                let answer = timeout(time, exchange).await;
                Checked {
                    peer,
                    connection,
                    is_alive: answer.is_some(),
                    is_echoed: matches!(answer, Some(Ok(()))),
                }
            });
        }
    }

    /// Waits for the next result.
    pub async fn next(&mut self) -> Checked {
        loop {
            if let StreamEvent::Done(checked) = self.protocol.next().await {
                return checked;
            }
        }
    }
}
