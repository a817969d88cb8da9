//! The interface of a node. A face sends [`Command`]s, receives one [`Answer`] to each, and subscribes to [`Event`]s.
//! Faces depend on this module and on nothing else of the node.

mod advice;
mod event_bus;
mod mail;
mod named;
mod nat;
mod requests;
#[cfg(feature = "metrics")]
mod snapshot;
#[cfg(not(feature = "metrics"))]
#[path = "api/inert/snapshot.rs"]
mod snapshot;
mod transfers;
mod tunnels;
mod uplinks;
mod values;

use std::time::Duration;

use async_channel::{Receiver, Sender};
use libp2p::{Multiaddr, PeerId};

pub use self::{
    advice::{Forwarding, Picture},
    event_bus::{EventBus, EventReader, Item},
    mail::{Direct, MailCommand, MailEvent, MailState},
    named::{Health, HostError, HostKind, HostState, NamedHost},
    nat::{NatInfo, NatSummary, Reachability, RouterReport, StunCounts, Support, quic_addr},
    requests::{Request, Requests},
    snapshot::*,
    transfers::{FileCommand, Transfer, TransferState},
    tunnels::{Call, OpenChannel, TunnelCommand},
    uplinks::{UplinkInfo, UplinkState},
};
use crate::{
    config::OptionChanges,
    limits,
    rooms::{Content, Invitation, MuteError, Nick, Pattern, PeerName, PeerNameError, Role, Room},
};

/// A command that a face sends to the node.
#[derive(Clone, Debug)]
pub enum Command {
    /// Send a message to a room, or to the first room joined.
    Send { room: Option<Room>, content: Content },
    /// Join a room.
    Join(Room),
    /// Join the room of an invitation, and dial the members that it names.
    Accept(Invitation),
    /// Return an invitation to a room, or to the first one joined. With a role to a private one, which is made if there is none
    /// of that name.
    Invite { room: Option<Room>, role: Option<Role> },
    /// End all open invitations to a private room, or have no keeper keep it any more.
    Revoke { room: Option<Room>, keepers: bool },
    /// Remove a member of a private room.
    Remove { room: Option<Room>, peer: PeerName },
    /// Leave a room.
    Leave(Room),
    /// Be in a room until the client that asks for it disconnects.
    Visit(Room),
    /// The client shows messages to a user: a message that only it receives is not lost. `own`: it also receives what
    /// it sends itself, as [`Event::Said`], in the order of all messages.
    Listen { own: bool },
    /// The client has disconnected. Not a command of users.
    Disconnected,
    /// Dial an address once.
    Connect(Multiaddr),
    /// Close all connections to a peer.
    Disconnect(PeerId),
    /// Do not show the messages of a peer any more.
    Mute(PeerName),
    /// Show them from now on.
    Unmute(PeerName),
    /// List the muted peers.
    Muted,
    /// Write to one peer, or list such messages.
    Mail(MailCommand),
    /// Send, accept or list files.
    File(FileCommand),
    /// Use a service of a peer, or offer one.
    Tunnel(TunnelCommand),
    /// Change the nickname.
    Nick(Nick),
    /// List the connected peers.
    Peers,
    /// List the joined rooms and their members.
    Rooms,
    /// Return the latest messages of a room, or of the first one joined, from before a time in milliseconds since 1970.
    History { room: Option<Room>, before: Option<u64>, limit: usize, wanted: Earlier },
    /// Return the node's peer ID, nickname, addresses and rooms.
    WhoAmI,
    /// Return the counters.
    Stats,
    /// [`Command::WhoAmI`] and [`Command::Stats`] in one, and what works and what does not.
    Status,
    /// Return the type of the node's NAT, and whether peers can dial the node.
    Nat,
    /// Read the configuration file again.
    Reload,
    /// Stop the node.
    Quit,
}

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

/// The answer to a command that succeeded.
#[derive(Clone, Debug)]
pub enum Answer {
    /// The command is done, or in progress.
    Done,
    /// gossipsub sends the message to at least one peer, or another client of this node receives it. The ID is the SHA-256
    /// of the gossip data.
    Sent { room: Room, id: MessageId },
    /// To [`Command::Peers`].
    Peers(Vec<PeerInfo>),
    /// To [`Command::Rooms`].
    Rooms(Vec<RoomInfo>),
    /// To [`Command::History`], the oldest first.
    History(Room, Vec<Message>),
    /// To [`Command::WhoAmI`].
    WhoAmI(WhoAmI),
    /// To [`Command::File`]: the transfer that was meant, or all, the oldest first.
    Transfers(Vec<Transfer>),
    /// To [`Command::Stats`].
    Stats(Box<Stats>),
    /// To [`Command::Status`].
    Status(WhoAmI, Box<Stats>, Diagnosis),
    /// To [`Command::Nat`].
    Nat(NatInfo),
    /// To [`Command::Invite`].
    Invitation(Invitation),
    /// To [`Command::Join`] and [`Command::Accept`]: the name that the room has here.
    Joined { room: Room, is_private: bool },
    /// To [`Command::Remove`]: the peer, and the others that came by the same invitation.
    Removed(PeerId, Vec<PeerId>),
    /// To [`Command::Mute`] and [`Command::Unmute`]: the peer that was meant.
    Peer(PeerId, Option<Nick>),
    /// To [`MailCommand::Send`].
    Direct(Box<Direct>),
    /// To [`MailCommand::Inbox`], the oldest first.
    Inbox(Vec<Direct>),
    /// To [`TunnelCommand::Fleet`].
    Fleet(Vec<(PeerId, Option<Nick>)>),
    /// To [`Command::Muted`].
    Muted(Vec<(PeerId, Option<Nick>)>),
    /// To [`Command::Reload`].
    Reloaded(OptionChanges),
}

/// Why a command failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("nobody else is in room '{0}' yet; the message was not sent")]
    NoPeers(Room),
    #[error("not in room '{0}'; join it first")]
    NotInRoom(Room),
    #[error("in no room; join one first")]
    NoRoom,
    #[error("already in {most} rooms; leave one first", most = limits::ROOMS)]
    TooManyRooms,
    #[error("{0} bytes are too many; at most {most} fit in a message", most = limits::TEXT_BYTES)]
    TooLong(usize),
    #[error("a message cannot be empty")]
    EmptyText,
    #[error("a plain room takes text only: no actions, and no subjects")]
    TextOnly,
    #[error("cannot dial '{addr}': {why}")]
    Dial { addr: Multiaddr, why: String },
    #[error("not connected to {0}")]
    NotConnected(PeerId),
    #[error("{0}")]
    PeerName(PeerNameError),
    #[error("{0} is this node itself; name another peer")]
    Itself(PeerId),
    #[error("{0}")]
    Tunnel(String),
    #[error("{0}")]
    Mute(#[from] MuteError),
    #[error("{0}")]
    Mail(String),
    #[error("{0}")]
    File(String),
    #[error("the message could not be published: {0}")]
    Publish(String),
    #[error("not reloaded, and nothing has changed: {0}")]
    Reload(String),
    #[error(
        "'{0}' is another room here already; choose another name, which an invitation has behind 'warren:'"
    )]
    NameTaken(Room),
    #[error("'{0}' is not a private room")]
    NotPrivate(Room),
    #[error(
        "'{0}' is not open yet: no member was reached, or another identity joined it; 'warren run' has yours"
    )]
    Closed(Room),
    #[error("{0}")]
    NotAdmitted(String),
    #[error("only an owner of '{0}' can do that")]
    NotOwner(Room),
    #[error(
        "members of '{0}' have rights on the node's machine; do this there, with 'warren invite' or 'warren ctl join'"
    )]
    GrantsRights(Room),
    #[error("the invitation to '{0}' has expired; ask for a new one")]
    Expired(Room),
    #[error("the room has {most} open invitations; revoke them first", most = limits::PRIVATE_INVITATIONS)]
    TooManyInvitations,
    #[error("{0} is no member of the room, or this node itself")]
    NotAMember(PeerId),
    #[error("{0} is an owner, whom nobody can remove; found a new room without it")]
    IsOwner(PeerId),
    #[error("this warren was built without {0}")]
    NotBuilt(&'static str),
    #[error("there are no private rooms with --plain")]
    PlainOnly,
    #[error("the private room cannot be changed: {0}")]
    Private(String),
    #[error("the node is shutting down")]
    Ended,
}

/// SHA-256 of a message's gossip data.
pub type MessageId = [u8; 32];

/// An event of the node.
#[derive(Clone, Debug)]
pub enum Event {
    /// The node has started. This is the first event.
    Started(WhoAmI),
    /// The node listens on this address, which ends with its peer ID.
    Listening(Multiaddr),
    /// The node no longer listens on this address.
    ListeningStopped(Multiaddr),
    /// The first connection to a peer is established.
    PeerConnected { peer: PeerId, addr: Multiaddr, inbound: bool, is_relayed: bool },
    /// The best connection to a peer was relayed and is direct now, or the other way round.
    PathChanged { peer: PeerId, addr: Multiaddr, is_relayed: bool },
    /// The last connection to a peer is closed.
    PeerDisconnected { peer: PeerId, cause: String },
    /// A client has founded a private room, and the node is in it. The same clients receive it as [`Event::Said`].
    RoomFounded(Room),
    /// A private room can be read from now on: a member was reached.
    RoomOpened(Room),
    /// A peer is a new member of a room.
    MemberJoined { room: Room, peer: PeerId, nick: Option<Nick> },
    /// A member of a room has a new nickname, or its first known one.
    MemberRenamed { room: Room, peer: PeerId, nick: Nick },
    /// A member left a room.
    MemberLeft { room: Room, peer: PeerId, nick: Option<Nick> },
    /// A chat message was received.
    Message(Message),
    /// Data was received, or another client of this node sent it.
    Data(Message),
    /// Messages of one room, either chat or data, from before this node joined it, or from while it had no connection; the
    /// oldest first. A reader that is too slow for them does not get them, and can ask for them ([`Command::History`]).
    History(Vec<Message>),
    /// A chat message was sent by another client of this node, or by this one, if it wants to receive its own.
    Said(Message),
    /// An event about messages to one peer.
    Mail(Box<MailEvent>),
    /// A transfer is in a new state. `is_progress`: only its offset is new.
    Transfer { transfer: Box<Transfer>, is_progress: bool },
    /// The type of the node's NAT, as far as it is known now.
    Nat(NatSummary),
    /// Whether peers can dial this node, and at which addresses, according to peers that have tried.
    Reachability { verdict: Reachability, addrs: Vec<Multiaddr> },
    /// A command failed after its answer, or there is a problem that the operator should know.
    Problem(String),
    /// The node has ended. This is the last event.
    Stopped,
}

/// A message for display.
#[derive(Clone, Debug)]
pub struct Message {
    /// Its room.
    pub room: Room,
    /// Its author; unknown for unsigned messages of other programs in plain rooms.
    pub author: Option<PeerId>,
    /// The author's nickname; none in plain rooms.
    pub nick: Option<Nick>,
    /// As the author wrote it: a text may contain anything a `String` can.
    pub content: Content,
    /// Milliseconds since 1970 by the author's clock; in plain rooms by the clock of this node.
    pub time_ms: u64,
    /// SHA-256 of the gossip data.
    pub id: MessageId,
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
        let (requests, requests_in) = requests::queue(limits::COMMANDS);
        let (stop, stop_in) = async_channel::bounded(1);
        let (snapshots, snapshots_in) = snapshot_channel();
        let inbox = Inbox { requests: requests_in, stop: stop_in, snapshots: snapshots_in };
        (Self { requests, stop, snapshots, event_bus }, inbox)
    }

    /// Sends a command and waits for its answer. Waits, too, while the queue of commands is full: this back-pressure
    /// paces a publisher.
    pub async fn ask(&self, command: Command) -> Result<Answer, Refusal> {
        let answer = self.submit(command).await?;
        answer.recv().await.unwrap_or(Err(Refusal::Ended))
    }

    /// Sends a command and returns the receiver of its answer, so that a face can send the next command earlier.
    /// Answers arrive in the order of the commands.
    pub fn submit(
        &self,
        command: Command,
    ) -> impl Future<Output = Result<Receiver<Result<Answer, Refusal>>, Refusal>> {
        self.submit_as(command, false)
    }

    /// The same for a face whose users may be on other machines: see [`Request::is_remote`].
    pub async fn submit_as(
        &self,
        command: Command,
        is_remote: bool,
    ) -> Result<Receiver<Result<Answer, Refusal>>, Refusal> {
        let (answer, receiver) = async_channel::bounded(1);
        self.requests.send(command, answer, is_remote).await?;
        Ok(receiver)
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

    /// Subscribes to all events from now on.
    pub fn subscribe(&self) -> EventReader {
        self.subscribe_limited(limits::EVENT_BYTES)
    }

    /// The same with a lower limit, for one of several readers: at most `bytes` bytes of events wait for it.
    pub fn subscribe_limited(&self, bytes: usize) -> EventReader {
        self.event_bus.subscribe(bytes, self.requests.client())
    }
}
