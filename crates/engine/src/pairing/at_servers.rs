//! Finds the other end of a pairing in a build without Kademlia.
//!
//! The *meeting point* of a pairing is a name derived from the code, which gives the key to look up.
//!
//! The host announces itself at its servers, which are its relays and bootstrap peers, and the guest asks
//! there. Both use Kademlia's key and messages, so the other end may have any build.

use std::time::{Duration, Instant};

use libp2p::{Multiaddr, PeerId};
use warren_base::timeout::io_timeout;
use warren_model::features;
use warren_net::internal::{
    discovery::{
        dht_query::{DhtNetwork, RoomKey},
        kademlia::{self, single},
    },
    scope::Networks,
};

use super::{Pairing, TaskResult};

/// Interval at which a build without Kademlia announces or looks up a pairing at its relays, and the timeout
/// for each request. A user is waiting, and a request costs less than 1 kB.
const SERVER_REQUEST_INTERVAL: Duration = Duration::from_secs(5);

impl Pairing {
    /// Returns when to call [`Self::ask_servers`].
    pub(crate) fn servers_due(&self) -> Option<Instant> {
        (!features::KAD.is_built && !self.open.is_empty()).then_some(self.servers_due)
    }

    /// Announces or looks up each waiting pairing at each server. `own_addrs` are the addresses of this node.
    pub(crate) fn ask_servers(
        &mut self,
        servers: &[PeerId],
        own_addrs: &[Multiaddr],
        networks: &Networks,
        now: Instant,
    ) {
        self.servers_due = now + SERVER_REQUEST_INTERVAL;
        for open in self.open.iter().filter(|open| !open.has_met()) {
            let announced = open.is_host().then(|| (self.local, own_addrs.to_vec()));
            let request = single::request(RoomKey::new(open.meeting_point.as_str()), announced);
            for server in servers {
                // Stop if the limit of running tasks is reached.
                if !self.protocol.has_room() {
                    return;
                }
                let stream = self.streams.open(*server, kademlia::protocol(DhtNetwork::Private));
                let request = request.clone();
                let networks = networks.clone();
                let point = open.meeting_point.clone();
                self.protocol.spawn(async move {
                    let ask = async { single::ask(stream.await?, request, networks).await };
                    let found = io_timeout(SERVER_REQUEST_INTERVAL, ask).await;
                    found.map_or(TaskResult::Nothing, |peers| TaskResult::Found(point, peers))
                });
            }
        }
    }
}
