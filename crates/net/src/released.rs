//! Keeps methods working that earlier releases of the main crate, `warren`, published on types which now live
//! in this crate.
//!
//! These methods take or return types of the main crate, which this crate cannot name. But Rust allows
//! inherent methods only in the crate of their type. So the methods are generic over traits that `warren`
//! implements, and programs that call them compile as before.

use std::{collections::BTreeSet, ops::Deref, path::PathBuf, time::Instant};

use libp2p::{PeerId, identify, identity::Keypair};

use crate::{
    connections::{
        access::AccessLists,
        address_book::{Book, store::Store},
        table::{ConnectedPeer, ConnectionTable},
    },
    discovery::dht_query::RoomKey,
    introduction::Introduction,
    nat::{
        self, Action, Traversal, View,
        autonat::AutoNat,
        hole_punch::HolePunch,
        portmap::PortMapping,
        stun::{self, StunService},
        uplinks::Uplinks,
    },
    protocols::Streams,
    transport::{Datagrams, Side},
};

/// Stands for `warren::config::Config`.
pub trait NodeConfig {
    /// Returns the configured lists that decide which peers may connect.
    fn access_lists(&self) -> AccessLists;

    /// Returns the path of the address book, the file with the addresses of known peers, if there is one.
    fn book_file(&self) -> Option<PathBuf>;

    /// Calls `call` with the settings for NAT traversal.
    fn with_nat_settings<T>(&self, call: impl FnOnce(&nat::Settings<'_>) -> T) -> T;
}

/// Derives the key of a `warren::rooms::Room`. There is one implementation, so the compiler infers the room's type.
pub trait KeyOf<Room> {
    fn key_of(room: &Room) -> RoomKey;
}

/// Makes a `warren::api::PeerInfo` of a peer and its nickname. There is one implementation, so callers name neither type.
pub trait DescribePeer<Nick, Info> {
    fn describe(peer: PeerId, entry: &ConnectedPeer, nick: Option<Nick>) -> Info;
}

// Lets callers pass a reference to an `Arc` or another pointer to the configuration. With the former concrete
// parameter, deref coercion allowed that, but it does not apply to a generic one.
impl<P: Deref<Target: NodeConfig>> NodeConfig for P {
    fn access_lists(&self) -> AccessLists {
        (**self).access_lists()
    }

    fn book_file(&self) -> Option<PathBuf> {
        (**self).book_file()
    }

    fn with_nat_settings<T>(&self, call: impl FnOnce(&nat::Settings<'_>) -> T) -> T {
        (**self).with_nat_settings(call)
    }
}

impl RoomKey {
    /// SHA-256 of `warren-room:` and the room's name.
    pub fn new<Room>(room: &Room) -> Self
    where
        Self: KeyOf<Room>,
    {
        Self::key_of(room)
    }
}

impl AccessLists {
    /// Creates the lists from the node's configuration.
    pub fn new(config: &impl NodeConfig) -> Self {
        config.access_lists()
    }
}

impl Store {
    /// Fills the address book from its file, and returns the store with the peers to dial.
    pub fn open(config: &impl NodeConfig, book: &mut Book, now: Instant) -> (Self, Vec<PeerId>) {
        Self::load(config.book_file().as_deref(), book, now, &Default::default())
    }
}

impl ConnectionTable {
    /// Describes all connected peers, in the order of their IDs. `nick` returns the nickname that a peer uses.
    pub fn infos<Nick, Info>(&self, nick: impl Fn(&PeerId) -> Option<Nick>) -> Vec<Info>
    where
        Self: DescribePeer<Nick, Info>,
    {
        let mut peers: Vec<_> = self.peers.iter().collect();
        peers.sort_by_key(|(peer, _)| **peer);
        peers.into_iter().map(|(peer, entry)| Self::describe(*peer, entry, nick(peer))).collect()
    }

    /// The relays through which peers are connected.
    pub fn relays(&self) -> BTreeSet<PeerId> {
        self.relays_in_use().iter().copied().collect()
    }
}

impl Traversal {
    /// Creates the subsystems of NAT traversal from the node's configuration. `side` gives STUN and hole
    /// punching access to the QUIC sockets.
    pub fn new(config: &impl NodeConfig, key: &Keypair, side: Option<Side>, streams: &Streams) -> Self {
        config.with_nat_settings(|settings| {
            Self::from_settings(settings, key, side, streams, &Default::default())
        })
    }
}

impl AutoNat {
    /// Creates the AutoNAT client and server from the node's configuration.
    pub fn new(config: &impl NodeConfig, key: &Keypair, streams: &Streams) -> Self {
        config.with_nat_settings(|settings| Self::from_settings(settings, key, streams, &Default::default()))
    }

    /// Adds a peer as an AutoNAT server if its identify information lists the protocol.
    pub fn on_identified(&mut self, peer: PeerId, info: &identify::Info, view: &View<'_>) {
        self.on_introduced(peer, &Introduction::from(info), view);
    }
}

impl PortMapping {
    /// Starts port mapping, if the node's configuration enables it.
    pub fn new(config: &impl NodeConfig, streams: &Streams) -> Self {
        config.with_nat_settings(|settings| Self::from_settings(settings, None, streams))
    }
}

impl StunService {
    /// Starts STUN with the servers in the node's configuration.
    pub fn new(config: &impl NodeConfig, datagrams: Option<Datagrams>, streams: &Streams) -> Self {
        config.with_nat_settings(|settings| Self::from_settings(settings, datagrams, streams))
    }

    /// Handles an event of [`Self::next`].
    pub fn on_event(
        &mut self,
        event: stun::Event,
        hole_punch: &mut HolePunch,
        view: &View<'_>,
        actions: &mut Vec<Action>,
    ) {
        hole_punch.on_stun(&event, view);
        self.record(event, actions);
    }

    /// Applies a configuration that was read again.
    pub fn set_named_servers(&mut self, config: &impl NodeConfig) {
        config.with_nat_settings(|settings| self.reconfigure(settings));
    }
}

impl Uplinks {
    /// Starts monitoring the uplinks, which are the machine's IPv4 default routes. Returns `None` in a build
    /// that leaves routing to the kernel, or if the node does not listen on the IPv4 wildcard address.
    pub fn of_node(config: &impl NodeConfig) -> Option<Self> {
        config.with_nat_settings(|settings| Self::from_settings(settings, &Default::default()))
    }

    /// Applies a configuration that was read again.
    pub fn set_named(&mut self, config: &impl NodeConfig) {
        config.with_nat_settings(|settings| self.reconfigure(settings));
    }
}

impl From<&identify::Info> for Introduction {
    fn from(info: &identify::Info) -> Self {
        let identify::Info { agent_version, listen_addrs, protocols, .. } = info.clone();
        Introduction { agent_version, listen_addrs, protocols, is_metered: false }
    }
}
