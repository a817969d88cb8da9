//! The commands, answers, refusals and events of release 0.2, exported as `warren::api`.
//!
//! They are frozen copies of the types in `engine::api`, which is imported as `live`. The `twins!` calls at the end
//! generate the conversions in both directions; the parent module explains their syntax.
//!
//! A *frontend* or *client* is whatever sends commands to the node, such as the terminal or a program on the
//! control socket. A *private room* is encrypted and needs an invitation from one of its *owners*. A *plain
//! room* is a public room in a simpler format, which other libp2p programs can join.

use std::{fmt, sync::Arc};

use async_channel::Sender;
use libp2p::{Multiaddr, PeerId};

use crate::{
    base::model::{
        self, Content, Invitation, MessageId, MuteError, Nick, PeerName, PeerNameError, Role, Room,
    },
    engine::{
        api::{
            self as live, Diagnosis, Direct, Earlier, FileCommand, MailCommand, MailEvent, PeerInfo,
            RoomInfo, Stats, Transfer, TunnelCommand, WhoAmI,
        },
        settings::OptionChanges,
    },
    net::nat::report::{NatInfo, NatSummary, Reachability},
};

/// A command that a frontend sends to the node.
#[derive(Clone, Debug)]
pub enum Command {
    /// Send a message to a room, or to the first room joined.
    Send { room: Option<Room>, content: Content },
    /// Join a room.
    Join(Room),
    /// Join the room of an invitation, and dial the members that it names.
    Accept(Invitation),
    /// Return an invitation to a room, or to the first room joined. With a role, the invitation is to a private room, which
    /// is created if there is none of that name.
    Invite { room: Option<Room>, role: Option<Role> },
    /// Revoke all open invitations to a private room or, with `keepers`, dismiss the nodes that store its history.
    Revoke { room: Option<Room>, keepers: bool },
    /// Remove a member of a private room.
    Remove { room: Option<Room>, peer: PeerName },
    /// Leave a room.
    Leave(Room),
    /// Join a room only until the requesting client disconnects.
    Visit(Room),
    /// Declare that the client shows messages to a user, so a message that only this client receives counts as delivered.
    /// With `own`, the client also receives its own messages, as [`Event::Said`], in order with all others.
    Listen { own: bool },
    /// Report that the client has disconnected. Users cannot send this command.
    Disconnected,
    /// Dial an address once.
    Connect(Multiaddr),
    /// Close all connections to a peer.
    Disconnect(PeerId),
    /// Do not show the messages of a peer any more.
    Mute(PeerName),
    /// Show the messages of a muted peer again.
    Unmute(PeerName),
    /// List the muted peers.
    Muted,
    /// Send a direct message to one peer, or list direct messages.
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
    /// Return the latest messages of a room, or of the first one joined, from before a time in milliseconds
    /// since 1970. `wanted` selects chat, data or retained data.
    History { room: Option<Room>, before: Option<u64>, limit: usize, wanted: Earlier },
    /// Return the node's peer ID, nickname, addresses and rooms.
    WhoAmI,
    /// Return the counters.
    Stats,
    /// Return the answers to [`Command::WhoAmI`] and [`Command::Stats`], with a diagnosis of what works and what does not.
    Status,
    /// Return the type of the node's NAT, and whether peers can dial the node.
    Nat,
    /// Read the configuration file again.
    Reload,
    /// Stop the node.
    Quit,
}

/// The answer to a command that succeeded.
#[derive(Clone, Debug)]
pub enum Answer {
    /// The command is done, or in progress.
    Done,
    /// gossipsub sends the message to at least one peer, or another client of this node receives it. The ID is the SHA-256
    /// of the gossip data.
    Sent { room: Room, id: MessageId },
    /// Answers [`Command::Peers`].
    Peers(Vec<PeerInfo>),
    /// Answers [`Command::Rooms`].
    Rooms(Vec<RoomInfo>),
    /// Answers [`Command::History`], with the oldest message first.
    History(Room, Vec<Message>),
    /// Answers [`Command::WhoAmI`].
    WhoAmI(WhoAmI),
    /// Answers [`Command::File`] with the transfer concerned, or with all transfers, the oldest first.
    Transfers(Vec<Transfer>),
    /// Answers [`Command::Stats`].
    Stats(Box<Stats>),
    /// Answers [`Command::Status`].
    Status(WhoAmI, Box<Stats>, Diagnosis),
    /// Answers [`Command::Nat`].
    Nat(NatInfo),
    /// Answers [`Command::Invite`].
    Invitation(Invitation),
    /// Answers [`Command::Join`] and [`Command::Accept`] with the name that the room has at this node.
    Joined { room: Room, is_private: bool },
    /// Answers [`Command::Remove`] with the removed peer, and the other peers that used the same invitation.
    Removed(PeerId, Vec<PeerId>),
    /// Answers [`Command::Mute`] and [`Command::Unmute`] with the peer that the name referred to, and its
    /// nickname.
    Peer(PeerId, Option<Nick>),
    /// Answers [`MailCommand::Send`] with the direct message that was sent.
    Direct(Box<Direct>),
    /// Answers [`MailCommand::Inbox`], with the oldest message first.
    Inbox(Vec<Direct>),
    /// Answers [`TunnelCommand::Fleet`] with the nodes that this node controls remotely.
    Fleet(Vec<(PeerId, Option<Nick>)>),
    /// Answers [`Command::Muted`].
    Muted(Vec<(PeerId, Option<Nick>)>),
    /// Answers [`Command::Reload`].
    Reloaded(OptionChanges),
}

/// The reason why a command failed. Each variant displays the text of the live variant of the same name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Nobody else is in the room, so the message was not sent.
    NoPeers(Room),
    NotInRoom(Room),
    /// The command names no room, and the node is in none.
    NoRoom,
    TooManyRooms,
    /// The message has this many bytes, which is more than fit.
    TooLong(usize),
    EmptyText,
    /// A plain room takes neither actions nor data.
    TextOnly,
    Dial {
        addr: Multiaddr,
        why: String,
    },
    NotConnected(PeerId),
    /// A name does not refer to exactly one peer.
    PeerName(PeerNameError),
    /// The command names this node itself, but needs another peer.
    Itself(PeerId),
    /// A command about the services of peers has failed, for the given reason.
    Tunnel(String),
    Mute(#[from] MuteError),
    /// A command about direct messages has failed, for the given reason.
    Mail(String),
    /// A command about file transfers has failed, for the given reason.
    File(String),
    /// The message could not be published, for the given reason.
    Publish(String),
    /// The configuration was not reloaded, for the given reason.
    Reload(String),
    /// Another room has this name at this node already.
    NameTaken(Room),
    NotPrivate(Room),
    /// The private room cannot be read yet, usually because no member was reached.
    Closed(Room),
    /// The node is not admitted, for the given reason. This also carries the text of any refusal that 0.2
    /// lacks.
    NotAdmitted(String),
    NotOwner(Room),
    /// The members of the room have permissions on the node's machine, so the command must be given there.
    GrantsRights(Room),
    /// The invitation to the room has expired.
    Expired(Room),
    TooManyInvitations,
    NotAMember(PeerId),
    /// The peer is an owner, and cannot be removed because too many owners were removed already.
    IsOwner(PeerId),
    /// This build lacks the named feature.
    NotBuilt(&'static str),
    /// The node runs with `--plain`, and so has no private rooms.
    PlainOnly,
    /// The private room cannot be changed, for the given reason.
    Private(String),
    /// The node is shutting down.
    Ended,
}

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
    /// A client has created a private room, and the node is in it. This goes to the same clients as [`Event::Said`].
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
    /// A chat message was sent by another client of this node, or by the receiving client if that has asked
    /// for its own messages.
    Said(Message),
    /// An event about direct messages.
    Mail(Box<MailEvent>),
    /// A file transfer has changed. `is_progress` means that only its offset has changed.
    Transfer { transfer: Box<Transfer>, is_progress: bool },
    /// The type of the node's NAT, as far as it is known now.
    Nat(NatSummary),
    /// Whether peers can dial this node, and at which addresses, according to peers that have tried.
    Reachability { verdict: Reachability, addrs: Vec<Multiaddr> },
    /// A command failed after its answer, or there is a problem that the operator should know.
    Problem(String),
    /// The node has stopped. This is the last event.
    Stopped,
}

/// An item that an event reader receives.
#[derive(Clone, Debug)]
pub enum Item {
    /// An event.
    Event(Arc<Event>),
    /// The number of events that were dropped here, because the reader was too slow, or of messages that did not arrive.
    Missed(usize),
}

/// A command with the channel for its answer.
#[derive(Debug)]
pub struct Request {
    pub command: Command,
    /// The channel for the answer. Its receiver may have been dropped.
    pub answer: Sender<Result<Answer, Refusal>>,
    /// The number of the client that sent the command.
    pub client: u32,
    /// Whether the request comes from the web page, or from a peer that controls this node remotely. These
    /// may neither name a local path nor grant a permission.
    pub is_remote: bool,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        live::Refusal::from(self.clone()).fmt(f)
    }
}

/// A message for display.
#[derive(Clone, Debug)]
pub struct Message {
    /// The room of the message.
    pub room: Room,
    /// The author, or `None` for unsigned messages of other programs in plain rooms.
    pub author: Option<PeerId>,
    /// The author's nickname; none in plain rooms.
    pub nick: Option<Nick>,
    /// The content as the author wrote it. A text may contain anything that a `String` can.
    pub content: Content,
    /// Milliseconds since 1970 by the author's clock; in plain rooms by the clock of this node.
    pub time_ms: u64,
    /// SHA-256 of the gossip data.
    pub id: MessageId,
}

impl Message {
    /// Calls `each` with a message for each value if this is a *batch*, one message that carries several
    /// values, and otherwise with this message. The ID of a value is that of the batch, with the value's
    /// index XORed into the last two bytes.
    pub fn unpack(&self, each: &mut dyn FnMut(&Message)) {
        model::Message::from(self.clone()).unpack(&mut |value| each(&value.clone().into()));
    }
}

twins! {
    struct Message, model::Message { room, author, nick, content, time_ms, id; links: None, taken_ms: None }
}

/// The error text for a command that was added after 0.2, and so cannot be passed to a program that uses these types.
pub(super) const LATER_COMMAND: &str = "the program that embeds warren is too old for this command";

twins! {
    enum Command, live::Command {
        Send { room, content }, Join(a), Accept(a), Invite { room, role; name: None, terms: Default::default() }, Revoke { room, keepers },
        Remove { room, peer; options: Default::default() }, Leave(a), Listen { own; live: None, is_own_receiver: false }, Connect(a), Disconnect(a),
        Mute(a), Unmute(a), Muted, Mail(a), File(a; Default::default()), Tunnel(a), Nick(a), Peers, Rooms,
        History { room, before, limit, wanted; page: Default::default() }, WhoAmI, Stats, Status, Nat, Reload, Quit,
    }
    [Visit(room; inviter: None, sends_only: false, mutes_messages: false, is_private_only: false, is_public: false, subject: None),]
    except Disconnected => Option<live::Command>,
    else _ => Option<Command>: None
}

twins! {
    enum Answer, live::Answer {
        Done, Sent { room, id }, WhoAmI(a), Transfers(a; Vec::new()), Nat(a), Joined { room, is_private },
        Peer(a, b), Direct(a; Vec::new()), Inbox(a), Fleet(a), Muted(a), Reloaded(a),
    }
    [
        Peers(peers; traffic: Vec::new()), Rooms(rooms; roles: Vec::new(), links: Vec::new()), Removed(peer, companions),
        Invitation(invitation; is_local: false, room_existed: false, issue: None),
        Stats(stats; traffic: [0; 2], lost: Vec::new(), reaches: Vec::new(), mainline: None),
        Status(
            me, stats, diagnosis;
            traffic: [0; 2], today: [0; 2], keep_bytes: None, reaches: Box::default(), mainline: None,
            faults: Box::default(), neglected: Box::default()
        ),
    ]
    lists History(room)
    else later => Answer: removal(&later).unwrap_or(Answer::Done)
}

/// Converts an answer about a private room's roster (its list of members) that reports a removal to the
/// `Removed` answer of 0.2, which names only the first removed device.
fn removal(answer: &live::Answer) -> Option<Answer> {
    let answer = match answer {
        live::Answer::Roster(answer) => &**answer.get()?,
        live::Answer::Removal(removal) => removal.get()?.rooms.first()?,
        _ => return None,
    };
    let live::roster::RosterChange::Removed { devices, companions, .. } = &answer.change else {
        return None;
    };
    Some(Answer::Removed(devices.first()?.peer, companions.clone()))
}

// A refusal that 0.2 lacks becomes `NotAdmitted`, because that variant displays its text unchanged.
twins! {
    enum Refusal, live::Refusal {
        NoPeers(a), NotInRoom(a), NoRoom, TooManyRooms, TooLong(a), EmptyText, TextOnly, Dial { addr, why },
        NotConnected(a), PeerName(a), Itself(a), Tunnel(a), Mute(a), Mail(a), File(a), Publish(a), Reload(a),
        NameTaken(a), NotPrivate(a), Closed(a), NotAdmitted(a), NotOwner(a), GrantsRights(a), Expired(a),
        TooManyInvitations, NotAMember(a), IsOwner(a), NotBuilt(a), PlainOnly, Private(a), Ended,
    }
    else later => Refusal: Refusal::NotAdmitted(later.to_string())
}

twins! {
    enum Event, live::Event {
        Started(a), Listening(a), ListeningStopped(a), PeerConnected { peer, addr, inbound, is_relayed },
        PathChanged { peer, addr, is_relayed }, PeerDisconnected { peer, cause }, RoomFounded(a),
        RoomOpened(a), MemberJoined { room, peer, nick }, MemberRenamed { room, peer, nick },
        MemberLeft { room, peer, nick; reason: live::Departure::Goodbye }, Message(a), Data(a), Said(a), Mail(a),
        Transfer { transfer, is_progress; pace: Box::default() }, Nat(a), Reachability { verdict, addrs },
        Problem(a), Stopped,
    }
    lists History()
    else _ => Option<Event>: None
}
