//! Detects two running nodes with the same key, as results from a copied state directory or a cloned memory
//! card.
//!
//! Both have the same peer ID, so peers treat them as one node with two connections and send each message to
//! only one. The two never meet, since neither can dial its own peer ID. Only a peer of both can notice: it
//! has two working connections that lead to different runs of the program. That peer notifies both nodes
//! through `/warren/same-key/1.0.0`:
//!
//! ```text
//!   peer of both                          each of the two
//!     field 1: the other's address ──▶
//! ```

use std::{io, time::Instant};

use libp2p::{Multiaddr, PeerId, Stream, StreamProtocol, swarm::ConnectionId};
use warren_base::{
    faults::{FaultList, Kind, faults},
    limits::FAULT_LAPSE,
    logs,
    timeout::timeout,
};

use super::limits;
use crate::{
    limits::ADDRESS_BYTES,
    protocols::{Protocol, StreamEvent, Streams, frame},
};

/// Advice for the user. A leaf's state directory also holds its name and queue, which a second device must
/// not share.
const REMEDY: &str = "Give one a key of its own: stop it, remove its identity.key, and start it again. If it is a leaf, remove \
                      its whole state directory instead, and enrol it under a name of its own";

const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/same-key/1.0.0");

#[derive(Clone, PartialEq, prost::Message)]
struct Report {
    #[prost(bytes = "vec", required, tag = "1")]
    addr: Vec<u8>,
}

/// The sender of a report and the address in it. `None` if a task received no valid report.
type Received = Option<(PeerId, Multiaddr)>;

pub type Event = StreamEvent<Received>;

/// Sends and receives reports about duplicated keys.
pub struct SameKey {
    protocol: Protocol<Received>,
    /// Peers that were already logged, the latest last.
    logged_peers: heapless::Deque<PeerId, { limits::SAME_KEY_PEERS }>,
    /// When a peer last reported that another node has the key of this one.
    warned_at: Option<Instant>,
    /// The node's list of current problems, to which a received report is added.
    faults: FaultList,
    /// The latest peer that was found to be two nodes, with their addresses, until [`Self::take_found`] is
    /// called.
    found: Option<(PeerId, [Multiaddr; 2])>,
}

impl SameKey {
    pub fn new(streams: &Streams, faults: &FaultList) -> Self {
        // `true` makes the protocol accept inbound streams from the start.
        let protocol = Protocol::new(streams, PROTOCOL, limits::SAME_KEY_REPORTS, true);
        SameKey {
            protocol,
            logged_peers: heapless::Deque::new(),
            warned_at: None,
            faults: faults.clone(),
            found: None,
        }
    }

    /// Returns the peer that was found to be two nodes since the last call, with their addresses.
    pub fn take_found(&mut self) -> Option<(PeerId, [Multiaddr; 2])> {
        self.found.take()
    }

    /// Logs that two connections to `peer` lead to different nodes, and sends each node the other's address.
    pub fn on_found(&mut self, peer: PeerId, ends: [(ConnectionId, &Multiaddr); 2]) {
        let [(first_id, first), (second_id, second)] = ends;
        if !self.logged_peers.iter().any(|logged| *logged == peer) {
            logs::warn!(
                "two running nodes have the same key, and so the peer ID {peer}: one is at {first}, one at {second}. Each \
                 misses messages. {REMEDY}"
            );
            if self.logged_peers.is_full() {
                self.logged_peers.pop_front();
            }
            // This cannot fail, since the list is not full.
            let _ = self.logged_peers.push_back(peer);
        }
        self.found = Some((peer, [first.clone(), second.clone()]));
        self.report(peer, first_id, second);
        self.report(peer, second_id, first);
    }

    fn report(&mut self, peer: PeerId, connection: ConnectionId, other_addr: &Multiaddr) {
        if !self.protocol.has_room() {
            return;
        }
        let stream = self.protocol.open_on(peer, connection);
        let report = Report { addr: other_addr.to_vec() };
        self.protocol.spawn(async move {
            let sent = async {
                let mut stream = stream.await?;
                frame::write(&mut stream, &report).await?;
                futures::AsyncWriteExt::close(&mut stream).await
            };
            // A failure is only logged, since an older node does not support this protocol.
            if let Some(Err(e)) = timeout(limits::CHECK_TIMEOUT, sent).await {
                logs::debug!("{peer} cannot be told that another node has its key: {e}");
            }
            None
        });
    }

    /// Waits for the next event, which is for [`Self::on_event`].
    pub async fn next(&mut self) -> Event {
        self.protocol.next().await
    }

    pub fn on_event(&mut self, event: Event) {
        // Any peer can send reports, so further ones are ignored while the fault is active.
        let is_fault_active = self.warned_at.is_some_and(|warned_at| warned_at.elapsed() < FAULT_LAPSE);
        match event {
            StreamEvent::Inbound(caller, stream) if !is_fault_active => {
                let receive = async move {
                    let report = timeout(limits::CHECK_TIMEOUT, read(*stream)).await?.ok()?;
                    Some((caller.peer, Multiaddr::try_from(report.addr).ok()?))
                };
                self.protocol.serve(caller, receive, None);
            }
            StreamEvent::Done(Some((from, addr))) if !is_fault_active => {
                self.warned_at = Some(Instant::now());
                let message = format!(
                    "another running node has the same key as this one, and so the same peer ID: {from} sees it at {addr}. \
                     Each of the two misses messages. {REMEDY}"
                );
                faults!(self.faults, Kind::Identity).report_intermittent(&"shared key", message);
            }
            _ => {}
        }
    }
}

async fn read(mut stream: Stream) -> io::Result<Report> {
    // The 8 bytes leave room for the protobuf field's tag and length.
    frame::read(&mut stream, ADDRESS_BYTES + 8).await
}
