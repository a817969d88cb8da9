//! The interface of a node. A face sends [`Command`]s, receives one [`Answer`] to each, and subscribes to [`Event`]s.
//! Faces depend on this module and on nothing else of the node.

pub(crate) mod advice;
mod attachments;
mod body;
mod broker;
mod contacts;
pub(crate) mod current;
pub(crate) mod event_bus;
pub(crate) mod feed;
mod mail;
mod mainline;
mod paging;
mod pairing;
mod part;
mod requests;
#[cfg_attr(not(feature = "metrics"), path = "api/inert/snapshot.rs")]
pub(crate) mod snapshot;
pub(crate) mod transfers;
mod tunnels;
mod values;

use std::time::Duration;

use async_channel::{Receiver, Sender};
use libp2p::{Multiaddr, PeerId};

pub use self::{
    advice::{Forwarding, Picture},
    event_bus::{EventBus, EventReader},
    mail::{Direct, MailCommand, MailEvent, MailState},
    requests::Requests,
    snapshot::*,
    transfers::{FileCommand, Transfer, TransferState},
    tunnels::{Call, OpenChannel, TunnelCommand},
};
use crate::{
    base::{
        faults::FaultList,
        limits,
        model::{Content, Nick, Pattern, Room},
    },
    net::{
        named_hosts::NamedHost,
        nat::{report::Reachability, uplink_report::UplinkInfo},
    },
};

/// Which messages from before a face wants.
#[derive(Clone, Debug)]
pub enum Earlier {
    /// Chat.
    Conversation,
    /// Data under these subjects.
    Data(Pattern),
    /// The last value of each of these subjects, if it is retained.
    Last(Pattern),
}

impl Earlier {
    pub fn includes(&self, content: &Content) -> bool {
        match (self, content.data()) {
            (Earlier::Conversation, data) => data.is_none(),
            (Earlier::Data(pattern), Some(data)) => pattern.matches(data.subject.as_str()),
            // An empty one deletes the last.
            (Earlier::Last(pattern), Some(data)) => {
                !data.bytes.is_empty() && pattern.matches(data.subject.as_str())
            }
            (_, None) => false,
        }
    }
}

/// A connected peer.
#[derive(Clone, Debug)]
pub struct PeerInfo {
    /// Its peer ID.
    pub peer: PeerId,
    /// The last nickname that it used in any room.
    pub nick: Option<Nick>,
    /// The address of each connection.
    pub addrs: Vec<Multiaddr>,
    /// Whether the peer dialled this node.
    pub inbound: bool,
    /// Whether all connections are relayed.
    pub is_relayed: bool,
    /// The latest round-trip time.
    pub rtt: Option<Duration>,
    /// The agent version that it reports by identify.
    pub agent: Option<String>,
}

/// A room that the node is in.
#[derive(Clone, Debug)]
pub struct RoomInfo {
    /// Its name.
    pub room: Room,
    /// Only invited peers read it.
    pub is_private: bool,
    /// The other members, with their nicknames.
    pub members: Vec<(PeerId, Option<Nick>)>,
    /// Peers in the gossipsub mesh of the room.
    pub mesh: usize,
}

/// The identity and the addresses of the node.
#[derive(Clone, Debug)]
pub struct WhoAmI {
    /// Its peer ID.
    pub peer: PeerId,
    /// Its nickname.
    pub nick: Nick,
    /// The addresses that it listens on.
    pub listening: Vec<Multiaddr>,
    /// Its external addresses, as peers observe them or the operator gives them.
    pub external: Vec<Multiaddr>,
    /// Where browsers can dial it, then where they can dial its relays; each ends with `/p2p/PEER`.
    pub browsers: Vec<Multiaddr>,
    /// Why it does not offer WebTransport, although it has that.
    pub no_webtransport: Option<&'static str>,
    /// Its rooms. A message without a room goes to the first.
    pub rooms: Vec<Room>,
}

/// What reaches this node and what does not, and the one thing to do about it.
#[derive(Clone, Debug)]
pub struct Diagnosis {
    /// The bootstrap peers, relays and STUN servers that the operator named.
    pub named: Vec<NamedHost>,
    /// The best first.
    pub uplinks: Vec<UplinkInfo>,
    pub verdict: Reachability,
    /// Other members of all rooms.
    pub members: usize,
    /// In one sentence.
    pub advice: String,
}

/// Counters since the start. They have 32 bits, which every target can count in, and wrap around.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// Messages of this node that gossipsub accepted.
    pub sent: u32,
    /// Messages that were delivered to the faces.
    pub delivered: u32,
    /// Duplicates that gossipsub had forgotten and the replay filter found.
    pub duplicate: u32,
    /// Messages older than the replay window.
    pub stale: u32,
    /// Messages with an invalid signature.
    pub forged: u32,
    /// Messages that are not an envelope (in plain rooms: not UTF-8).
    pub malformed: u32,
    /// Messages longer than an envelope may be.
    pub oversized: u32,
    /// Messages of an unknown version or kind.
    pub unknown: u32,
    /// Valid messages of authors that the operator denies or slows down.
    pub ignored: u32,
    /// Messages of this node that gossipsub dropped because a peer was too slow.
    pub dropped: u32,
    /// Dials that ended in a connection.
    pub dials: u32,
    /// Dials that failed.
    pub dial_failures: u32,
    /// Inbound connections that failed before they were established.
    pub inbound_failures: u32,
    /// Connections now.
    pub connections: u32,
    /// Peers in the address book now.
    pub known: u32,
    /// Peers in the routing table of the DHT now.
    pub routes: u32,
    /// Bytes of memory that the history of all rooms takes now.
    pub history_bytes: u32,
    /// Reservations that this relay holds now.
    pub reservations: u32,
    /// Circuits through this relay now.
    pub circuits: u32,
    /// The time since the start.
    pub uptime: Duration,
}

/// A face's handle of the node. Cheap to clone; a clone is another client.
#[derive(Clone)]
pub struct Handle {
    requests: requests::RequestSender,
    /// Separate from the requests, which may wait behind a message for a slow peer.
    stop: Sender<()>,
    /// Separate for the same reason: metrics are of interest just then.
    snapshots: SnapshotSender,
    event_bus: EventBus,
    /// The standing faults, which outlast the node.
    pub(crate) faults: FaultList,
    /// Its client is an operator, which may do less than the page.
    is_operator: bool,
    /// Its client is a page that may pair and grant rights.
    may_grant: bool,
    /// Its client may have got its rights under 0.2, which let it neither grant rights nor download files.
    is_limited: bool,
    /// Bytes of the largest body that the node holds.
    largest_body: usize,
}

/// The node's side of all handles.
#[derive(Debug)]
pub struct Inbox {
    pub requests: Requests,
    pub stop: Receiver<()>,
    pub snapshots: SnapshotReceiver,
}

impl Handle {
    /// Returns a handle, and the node's side of it.
    pub fn new(event_bus: EventBus) -> (Self, Inbox) {
        let (requests, requests_in) = requests::queue(limits::SENDS);
        let (stop, stop_in) = async_channel::bounded(1);
        let (snapshots, snapshots_in) = snapshot_channel();
        let inbox = Inbox { requests: requests_in, stop: stop_in, snapshots: snapshots_in };
        (
            Self {
                requests,
                stop,
                snapshots,
                event_bus,
                faults: FaultList::current(),
                is_operator: false,
                may_grant: false,
                is_limited: false,
                largest_body: 0,
            },
            inbox,
        )
    }

    /// The handle of a page or an operator that has only the rights of 0.2, if `is_limited`.
    pub(crate) fn limited(self, is_limited: bool) -> Self {
        Handle { is_limited, ..self }
    }

    /// Stops the node now. [`Command::Quit`] waits until earlier commands are done.
    pub fn stop(&self) {
        // A full channel means that the node was stopped before.
        let _ = self.stop.try_send(());
    }

    /// Waits until the node has ended.
    pub async fn ended(&self) {
        self.requests.closed().await;
    }

    /// A room that the node is in, or the first one, with whether it is private. This does not wait for the node.
    pub(crate) fn room(&self, room: Option<&Room>) -> Option<(Room, bool)> {
        self.event_bus.room(room)
    }

    /// Whether the node is in a private room of this name.
    pub(crate) fn is_private(&self, room: &Room) -> bool {
        matches!(self.room(Some(room)), Some((_, true)))
    }

    /// Subscribes to all events from now on.
    pub fn subscribe(&self) -> EventReader {
        self.subscribe_limited(limits::EVENT_BYTES)
    }

    /// The same with a lower limit, for one of several readers: at most `bytes` bytes of events wait for it.
    pub fn subscribe_limited(&self, bytes: usize) -> EventReader {
        self.event_bus.subscribe(bytes, self.requests.client())
    }
}
