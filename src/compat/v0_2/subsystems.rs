//! Released methods of a node's subsystems whose signatures have changed since 0.2.
//!
//! Most of them take the [`Config`], or return the [`Answer`] or [`Refusal`], that is frozen as in 0.2. Each
//! converts its arguments, calls the current (*live*) method, and converts the result. The engine itself
//! calls only the live methods.
//!
//! A `Directory` resolves a name that a user has typed to a peer ID. Here it is built without leaves (devices
//! that reach a room through this node) and without remembered peers, so it knows only the peers of `Rooms`.

use std::{collections::BTreeSet, path::PathBuf, time::Instant};

use async_channel::Sender;
use libp2p::{Multiaddr, PeerId, identify, identity::Keypair, swarm::ConnectionId};

use super::{
    api::{Answer, Refusal},
    config::Config,
    handle::{convert, forward},
};
use crate::{
    base::model::{Content, Nick, PeerName, Role, Room, Secret, Timestamp, invitation::terms::Terms},
    engine::{
        api::{Earlier, EventBus, SendMode},
        directory::{Directory, Seen, leaves::NoLeaves},
        node::settings,
        peering::Connections,
        rooms::{
            Context, Rooms,
            clock::PersistentClock,
            private::{Change, Incoming, PrivateRooms},
        },
    },
    net::{
        connections::{
            access::AccessLists,
            pruning::{self, Link, PruneVerdict},
        },
        nat,
        protocols::Streams,
        released::NodeConfig,
    },
};

// Lets the released constructors in the network crate accept a `Config`, a type that they cannot name.
impl NodeConfig for Config {
    fn access_lists(&self) -> AccessLists {
        settings::access(&self.to_live())
    }

    fn book_file(&self) -> Option<PathBuf> {
        settings::connections(&self.to_live()).book_file.map(PathBuf::from)
    }

    fn with_nat_settings<T>(&self, call: impl FnOnce(&nat::Settings<'_>) -> T) -> T {
        call(&settings::nat(&self.to_live()))
    }
}

impl Connections {
    /// Creates the connection manager from the configuration.
    pub fn new(
        config: &Config,
        local: PeerId,
        bootstrap: impl Iterator<Item = Multiaddr>,
        streams: &Streams,
        now: Instant,
    ) -> Self {
        Self::from_settings(
            settings::connections(&config.to_live()),
            local,
            bootstrap,
            streams,
            now,
            Default::default(),
        )
    }

    /// Handles the information that identify has received from a peer over the connection `id`.
    pub fn on_identified(&mut self, peer: PeerId, id: ConnectionId, info: &identify::Info, now: Instant) {
        self.on_introduced(peer, id, &info.into(), now);
    }
}

/// Returns the connections to close even when no limit is exceeded. `rooms` has the connected members of each
/// room.
pub fn spare(links: &[Link], rooms: &[BTreeSet<PeerId>], now: Instant) -> PruneVerdict {
    let rooms: Vec<_> = rooms.iter().map(|room| room.iter().copied().collect()).collect();
    pruning::surplus(links, &rooms, now)
}

impl PersistentClock {
    /// Creates the clock from the configuration.
    pub fn new(config: &Config) -> Self {
        Self::from_settings(&settings::rooms(&config.to_live()))
    }
}

impl PrivateRooms {
    /// Creates the state of the private rooms from the configuration.
    pub fn new(config: &Config, key: &Keypair, streams: &Streams) -> Self {
        Self::from_settings(&settings::rooms(&config.to_live()), key, streams)
    }

    /// Accepts the secret of an invitation, and returns the name that its room has at this node.
    pub fn accept(&mut self, name: &Room, secret: &Secret, time: Timestamp) -> Result<Room, Refusal> {
        convert(self.redeem(name, secret, time))
    }

    /// Handles an event of [`Self::next`].
    pub fn on_event(&mut self, event: Incoming) {
        self.on_stream(event, Instant::now());
    }

    /// Handles the user's command to leave a room. A room that refuses this node, or that was left before,
    /// may be forgotten. Returns whether the room was forgotten.
    pub fn forget(&mut self, name: &Room, was_joined: bool) -> bool {
        self.on_left_by_user(name, was_joined);
        let is_refused = self.get(name).is_none() && !self.has_foreign_keys(name);
        (is_refused || !was_joined) && self.delete(name)
    }

    /// Creates a private room that this node owns.
    pub fn found(&mut self, name: &Room, time: Timestamp) -> Result<(), Refusal> {
        convert(self.create_room(name, time))
    }

    /// Returns the secret of a new invitation.
    pub fn invite(&mut self, name: &Room, role: Role, time: Timestamp) -> Result<Secret, Refusal> {
        convert(self.invite_to(name, role, time))
    }

    /// Changes a room that this node owns.
    pub fn change(&mut self, name: &Room, change: &Change, time: Timestamp) -> Result<(), Refusal> {
        convert(self.amend(name, change, time))
    }
}

impl Rooms {
    /// Creates the state of all rooms from the configuration.
    pub fn new(config: &Config, key: &Keypair, nick: Nick, streams: &Streams, event_bus: EventBus) -> Self {
        Self::from_settings(
            &settings::rooms(&config.to_live()),
            key,
            nick,
            streams,
            event_bus,
            Instant::now(),
        )
    }

    /// Applies the settings about authors from a reloaded configuration.
    pub fn set_authors(&mut self, config: &Config) {
        self.configure_authors(&settings::rooms(&config.to_live()));
    }

    /// Joins a room.
    pub fn join(&mut self, room: Room, cx: &mut Context<'_>) -> Result<(), Refusal> {
        // The lobby is the default room. Record that the node is in it by choice, and not by default.
        if crate::engine::settings::is_lobby(&room) {
            self.membership_mut().set_lobby_named(true);
        }
        convert(self.join_room(room, cx))
    }

    /// Joins a room until the client disconnects.
    pub fn visit(&mut self, room: Room, client: u32, cx: &mut Context<'_>) -> Result<(), Refusal> {
        convert(self.visit_room(room, client, false, cx))
    }

    /// Leaves a room.
    pub fn leave(&mut self, room: &Room, cx: &mut Context<'_>) -> Result<(), Refusal> {
        convert(self.leave_room(room, cx))
    }

    /// Joins the private room of an invitation, and returns the name that it has at this node.
    pub fn accept(&mut self, name: &Room, secret: &Secret, cx: &mut Context<'_>) -> Result<Room, Refusal> {
        convert(self.accept_secret(name, secret, cx))
    }

    /// Returns the secret of a new invitation, if the room is private.
    pub fn invite(
        &mut self,
        name: &Room,
        role: Option<Role>,
        cx: &mut Context<'_>,
    ) -> Result<Option<Secret>, Refusal> {
        convert(self.invite_as(name, role, None, Terms::default(), cx))
    }

    /// Removes a member of a private room.
    pub fn remove(&mut self, name: &Room, peer: &PeerName) -> Result<Answer, Refusal> {
        let peers = Directory::new(self, &NoLeaves, &mut Seen::default()).devices_to_remove(name, peer);
        convert(peers.and_then(|peers| self.edit_rosters().remove_devices(name, &peers, false)))
    }

    /// Revokes the open invitations to a private room or, with `keepers`, dismisses the nodes that store its history.
    pub fn revoke(&mut self, name: &Room, keepers: bool) -> Result<(), Refusal> {
        convert(self.edit_rosters().revoke_invitations(name, keepers))
    }

    /// Hides the messages of a peer.
    pub fn mute(&mut self, name: &PeerName) -> Result<Answer, Refusal> {
        let peer = Directory::new(self, &NoLeaves, &mut Seen::default()).peer_to_mute(name);
        convert(peer.and_then(|peer| self.membership_mut().mute_peer(peer)))
    }

    /// Shows the messages of a muted peer again.
    pub fn unmute(&mut self, name: &PeerName) -> Result<Answer, Refusal> {
        let peer = Directory::new(self, &NoLeaves, &mut Seen::default()).peer_to_unmute(name);
        convert(peer.and_then(|peer| self.membership_mut().unmute_peer(peer)))
    }

    /// Returns the ID of the other peer that a name refers to.
    pub fn resolve(&self, name: &PeerName) -> Result<PeerId, Refusal> {
        convert(Directory::new(self, &NoLeaves, &mut Seen::default()).resolve_and_address(name))
    }

    /// Returns the latest messages of a room.
    pub fn history(
        &mut self,
        room: Option<Room>,
        before: Option<u64>,
        limit: usize,
        wanted: &Earlier,
    ) -> Result<Answer, Refusal> {
        convert(self.list_in_memory(room, before, limit, (wanted, Default::default())))
    }

    /// Sends a client's message, and answers on the given channel once the message has been sent.
    pub fn send(
        &mut self,
        room: Option<Room>,
        content: Content,
        (client, answer): (u32, Sender<Result<Answer, Refusal>>),
        cx: &mut Context<'_>,
    ) {
        let (sender, answers) = async_channel::bounded(1);
        forward(answers, answer, convert);
        self.send_lines(room, vec![(content, Some(sender))], SendMode::default(), (client, None), cx);
    }
}
