//! The commands, answers and events of 0.2.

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
    NoPeers(Room),
    NotInRoom(Room),
    NoRoom,
    TooManyRooms,
    TooLong(usize),
    EmptyText,
    TextOnly,
    Dial { addr: Multiaddr, why: String },
    NotConnected(PeerId),
    PeerName(PeerNameError),
    Itself(PeerId),
    Tunnel(String),
    Mute(#[from] MuteError),
    Mail(String),
    File(String),
    Publish(String),
    Reload(String),
    NameTaken(Room),
    NotPrivate(Room),
    Closed(Room),
    NotAdmitted(String),
    NotOwner(Room),
    GrantsRights(Room),
    Expired(Room),
    TooManyInvitations,
    NotAMember(PeerId),
    IsOwner(PeerId),
    NotBuilt(&'static str),
    PlainOnly,
    Private(String),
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

/// What a reader receives.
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
    /// The receiver may be gone.
    pub answer: Sender<Result<Answer, Refusal>>,
    pub client: u32,
    /// From the page or an operator. These can neither name a path of this machine nor grant a right.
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

impl Message {
    /// Calls `each` with a message for each value of a batch, or else with this one. The ID of a value is
    /// that of the envelope, with its index XORed into the last two bytes.
    pub fn unpack(&self, each: &mut dyn FnMut(&Message)) {
        model::Message::from(self.clone()).unpack(&mut |value| each(&value.clone().into()));
    }
}

twins! {
    struct Message, model::Message { room, author, nick, content, time_ms, id; links: None, taken_ms: None }
}

/// Why a command that is newer than 0.2 cannot be given to a program of 0.2.
pub(super) const LATER_COMMAND: &str = "the program that embeds warren is too old for this command";

twins! {
    enum Command, live::Command {
        Send { room, content }, Join(a), Accept(a), Invite { room, role; name: None, terms: Default::default() }, Revoke { room, keepers },
        Remove { room, peer; is_forced: false }, Leave(a), Listen { own; live: None, keep: false }, Connect(a), Disconnect(a),
        Mute(a), Unmute(a), Muted, Mail(a), File(a; Default::default()), Tunnel(a), Nick(a), Peers, Rooms,
        History { room, before, limit, wanted; page: Default::default() }, WhoAmI, Stats, Status, Nat, Reload, Quit,
    }
    [Visit(room; inviter: None, sends_only: false, is_private_only: false, subject: None),]
    except Disconnected => Option<live::Command>,
    else _ => Option<Command>: None
}

twins! {
    enum Answer, live::Answer {
        Done, Sent { room, id }, WhoAmI(a), Transfers(a), Nat(a), Joined { room, is_private },
        Peer(a, b), Direct(a; Vec::new()), Inbox(a), Fleet(a), Muted(a), Reloaded(a),
    }
    [
        Peers(peers; traffic: Vec::new()), Rooms(rooms; roles: Vec::new(), links: Vec::new()), Removed(peer, companions),
        Invitation(invitation; is_local: false, is_old: false, issue: None),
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

fn removal(answer: &live::Answer) -> Option<Answer> {
    let live::Answer::Roster(answer) = answer else { return None };
    let live::roster::RosterChange::Removed { devices, companions, .. } = &answer.get()?.change else {
        return None;
    };
    Some(Answer::Removed(devices.first()?.peer, companions.clone()))
}

// `NotAdmitted` displays its text unchanged, so the sentence of a later refusal arrives.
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
        Transfer { transfer, is_progress }, Nat(a), Reachability { verdict, addrs }, Problem(a), Stopped,
    }
    lists History()
    else _ => Option<Event>: None
}
