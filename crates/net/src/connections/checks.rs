//! Checks whether a specific connection still works by sending a ping on it, and watches for network changes
//! that call for such checks.
//!
//! A connection can die silently, for example when a router gets a new address or a laptop sleeps. One end
//! may notice only when the transport times out (30 s). Until then, it may prefer the dead connection to the
//! one that the peer made to replace it. So a connection is checked when the peer makes another one, when the
//! addresses or routes of this machine change, and while it carries this node's messages. The periodic pings
//! of `upkeep` are too infrequent for this.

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

/// Watches the addresses and gateways of this machine for changes.
pub struct NetworkWatch {
    /// `None` if the kernel does not report changes.
    changes: Option<Changes>,
    /// The state that was read last.
    current: NetworkState,
    /// The state at the latest call of `has_moved`, without the [inner](crate::outward) addresses. An inner
    /// address is a private one that does not lead to the Internet, such as that of a container bridge.
    outer_state: NetworkState,
}

/// The gateways of this machine, and its addresses with their prefix lengths. Each is `None` if it could not
/// be read.
type NetworkState = (Option<[Option<Gateway>; 2]>, Option<Vec<(IpAddr, u8)>>);

impl NetworkWatch {
    pub fn start() -> Self {
        let changes = Changes::new();
        let changes =
            changes.inspect_err(|e| logs::debug!("changes of the network are not noticed: {e}")).ok();
        let mut watch =
            NetworkWatch { changes, current: network_state(), outer_state: NetworkState::default() };
        // This call only initialises `outer_state`.
        watch.has_moved();
        watch
    }

    /// Waits until the kernel reports a change. The change may be irrelevant; see [`Self::is_different`].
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

    /// Rereads the addresses and gateways, and returns whether they changed since the last call.
    pub fn is_different(&mut self) -> bool {
        let before = std::mem::replace(&mut self.current, network_state());
        before != self.current
    }

    /// Returns whether the changes that [`Self::is_different`] has read since the last call affect peers in
    /// other networks.
    pub fn has_moved(&mut self) -> bool {
        let mut outer_state = self.current.clone();
        let outward = Outward::now();
        if let (_, Some(addrs)) = &mut outer_state {
            addrs.retain(|(ip, _)| !outward.is_inner(*ip));
        }
        std::mem::replace(&mut self.outer_state, outer_state) != self.outer_state
    }

    /// Whether this machine has a route to the Internet. It has none between two networks.
    pub fn is_online(&self) -> bool {
        Outward::now().has_route()
    }
}

fn network_state() -> NetworkState {
    (gateways().ok(), local_networks().ok())
}

/// Queues and runs liveness checks of connections.
pub struct Checks {
    /// Opens the ping streams, and runs one task for each check.
    protocol: Protocol<Checked>,
    /// The queued checks, each with its timeout.
    queue: VecDeque<(PeerId, ConnectionId, Duration)>,
}

/// The result of a check.
pub struct Checked {
    pub peer: PeerId,
    pub connection: ConnectionId,
    /// Whether the ping finished, even with an error, before its timeout.
    pub is_alive: bool,
    /// Whether the ping was echoed. An error is weaker evidence, since a closed connection causes one too.
    pub is_echoed: bool,
}

impl Checks {
    pub fn new(streams: &Streams) -> Self {
        // `false`: this accepts no inbound streams, since `upkeep` answers the pings of peers.
        let protocol = Protocol::new(streams, PING, limits::CHECKS_AT_ONCE, false);
        Checks { protocol, queue: VecDeque::new() }
    }

    /// Queues a check of a connection, unless one is queued already. `rtt` is its round-trip time, if known.
    pub fn request(&mut self, peer: PeerId, connection: ConnectionId, rtt: Option<Duration>) {
        if !self.queue.iter().any(|(_, other, _)| *other == connection) {
            // A slow link gets four round trips more, but at most twice the usual time.
            let time_limit = limits::CHECK_TIMEOUT + (4 * rtt.unwrap_or_default()).min(limits::CHECK_TIMEOUT);
            self.queue.push_back((peer, connection, time_limit));
        }
    }

    /// Queues a check of each connection to a peer.
    pub fn request_all(&mut self, peer: PeerId, entry: &ConnectedPeer) {
        for id in entry.connections.keys() {
            self.request(peer, *id, entry.rtt);
        }
    }

    /// Like [`Self::request_all`], but shortens the timeouts by `spent`, the time for which the peer has
    /// already left another request unanswered.
    pub fn request_late(&mut self, peer: PeerId, entry: &ConnectedPeer, spent: Duration) {
        let queued_before = self.queue.len();
        self.request_all(peer, entry);
        for (.., time_limit) in self.queue.iter_mut().skip(queued_before) {
            *time_limit = time_limit.saturating_sub(spent);
        }
    }

    /// Queues a ping on each connection to a peer, with a long timeout, since it travels behind the data sent
    /// earlier.
    pub fn follow(&mut self, peer: PeerId, entry: &ConnectedPeer) {
        let pings = entry.connections.keys().map(|id| (peer, *id, limits::DELIVERY_PING));
        self.queue.extend(pings);
    }

    /// Whether no check is queued or running.
    pub fn is_done(&self) -> bool {
        self.queue.is_empty() && self.protocol.is_idle()
    }

    /// Starts queued checks, up to the concurrency limit.
    pub fn poll(&mut self) {
        while self.protocol.has_room()
            && let Some((peer, connection, time_limit)) = self.queue.pop_front()
        {
            let stream = self.protocol.open_on(peer, connection);
            self.protocol.spawn(async move {
                // Any answer will do, also that the peer does not support pings.
                let exchange = async { ping_once(stream.await?).await };
                let answer = timeout(time_limit, exchange).await;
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
