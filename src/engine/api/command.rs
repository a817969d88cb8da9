//! The commands of users, who may give them, and their answers.

mod mode;

use std::time::Duration;

use libp2p::{Multiaddr, PeerId};

pub(crate) use self::mode::SendMode;
use super::{
    Diagnosis, OutboxLine, PeerInfo, Refusal, RoomInfo, Stats, WhoAmI,
    body::Body,
    contacts::{ContactCommand, Holder},
    devices::{DeviceStatus, LeafAlerts, NoLeaf},
    mail::{Direct, MailCommand},
    mainline::MainlineStatus,
    paging::Paging,
    pairing::PairWish,
    part::Part,
    revising::{FoundLine, LineWish},
    roster::{IfPrivate, Issue, RosterAnswer, RosterCommand},
    search::Search,
    transfers::{FileCommand, Transfer, UploadDetails},
    tunnels::TunnelCommand,
};
use crate::{
    base::{
        faults::StandingFault,
        features,
        model::{
            Content, Data, Invitation, Message, MessageId, Nick, Pattern, PeerName, Reach, Role, Room,
            Subject, cursor::Cursor, invitation::terms::Terms, roster_name::RosterName,
        },
    },
    engine::settings::OptionChanges,
    net::{nat::report::NatInfo, transport::traffic::Bytes},
};

/// Which messages from before a frontend wants.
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

/// A command that a user or a program gives to the node. What only warren's own code asks for is an
/// [`InternalRequest`](super::internal::InternalRequest).
#[derive(Clone, Debug)]
pub(crate) enum Command {
    /// Send a message to a room, or to the first room joined. Data that does not fit an envelope becomes a large value.
    Send { room: Option<Room>, content: Content },
    /// Send messages that each fit an envelope, up to the first one that is refused. After [`SEND_LINES_TIME`](crate::engine::api::limits::SEND_LINES_TIME) it ends early.
    SendLines { room: Option<Room>, lines: Vec<Content> },
    /// Send data of any size as a large value, with a media type and a file name, which may be empty.
    SendLarge { room: Option<Room>, data: Data, media_type: String, name: String },
    /// One of these three in another mode than the usual one. A `Handle` unwraps it.
    InMode(SendMode, Box<Command>),
    /// Answer, edit or delete a chat line.
    Revise(Box<LineWish>),
    /// A part of a large value, in JSON lines.
    Part(Part),
    /// What a `Handle` does with a file, or in many steps. The node never gets one.
    Chore(Chore),
    /// Return the rows of a QR code that the frontend has computed, in the order of all answers.
    Qr(Vec<String>),
    /// List the lines that wait in the outbox.
    Outbox,
    /// Take a line out of the outbox: the one with this ID, or else the latest for a room.
    Unsend { room: Option<Room>, id: Option<u64> },
    /// Tell a room that the user is typing.
    Typing(Room),
    /// Join a room.
    Join(Room),
    /// Join the room of an invitation, and dial the members that it names.
    Accept(Invitation),
    /// Return an invitation to a room, or to the first one joined. With a role to a private one, which is made if there is none
    /// of that name. `name`: what the roster calls those who come by it.
    Invite { room: Option<Room>, role: Option<Role>, name: Option<RosterName>, terms: Terms },
    /// End all open invitations to a private room, or have no keeper keep it any more.
    Revoke { room: Option<Room>, keepers: bool },
    /// Remove a device or a person from a private room. `is_forced`: also an owner with whom old nodes would stay.
    Remove { room: Option<Room>, peer: PeerName, is_forced: bool },
    /// List or change who may read a private room, or the first one joined.
    Roster(Option<Room>, IfPrivate<RosterCommand>),
    /// Leave a room.
    Leave(Room),
    /// Be in a room until the client that asks for it disconnects.
    Visit {
        room: Room,
        /// The peer that an invitation says can be found in the mainline DHT.
        inviter: Option<PeerId>,
        /// The client reads nothing there.
        sends_only: bool,
        /// The client does not mean a public room of this name.
        is_private_only: bool,
        /// The subject under which the client will publish. A hub answers whether a leaf gets it.
        subject: Option<Subject>,
    },
    /// The client shows messages to a user: a message that only it receives is not lost. `own`: it also receives what
    /// it sends itself, as `Event::Said`, in the order of all messages. `live`: whether it does without
    /// `Event::History`; `None` leaves that as it is.
    Listen { own: bool, live: Option<bool>, keep: bool },
    /// Dial an address once.
    Connect(Multiaddr),
    /// Close all connections to a peer.
    Disconnect(PeerId),
    /// Close all connections to the peer that a name means.
    DisconnectNamed(PeerName),
    /// Do not show the messages of a peer any more.
    Mute(PeerName),
    /// Show them from now on.
    Unmute(PeerName),
    /// List the muted peers.
    Muted,
    /// Write to one peer, or list such messages.
    Mail(MailCommand),
    /// Send, accept or list files.
    File(FileCommand, UploadDetails),
    /// List or change contacts and rights.
    Contact(ContactCommand),
    /// Use a service of a peer, or offer one.
    Tunnel(TunnelCommand),
    /// Return the peer that a name means, as it does for a direct message.
    WhoIs(PeerName),
    /// Open a pairing, or with `None` only end the one that this client has. `Event::Pairing` follows.
    Pair(Option<Box<PairWish>>),
    /// Change the nickname.
    Nick(Nick),
    /// List the connected peers.
    Peers,
    /// List the joined rooms and their members.
    Rooms,
    /// List the members and leaves of one room, or of all, with their state.
    Devices(Option<Room>),
    /// Return the latest messages of a room, or of the first one joined, from before a time in milliseconds since 1970.
    History { room: Option<Room>, before: Option<u64>, limit: usize, wanted: Earlier, page: Paging },
    /// Receive the messages and gaps of a room, or of the first one joined, as `Event::At`, at the client's own pace.
    /// `has_last`: also the retained values from before the start, first those that the node has, and others when it gets them.
    /// `is_joined`: in JSON, the lines of an envelope may be one event.
    Follow { room: Option<Room>, start: Start, has_last: bool, is_joined: bool },
    /// Wait until the neighbours in a room have the latest `lines` that this node has sent there.
    Confirm { room: Option<Room>, lines: u32 },
    /// Fail if the node has dropped messages that this client has queued in a room.
    ConfirmQueued(Room),
    /// Return the node's peer ID, nickname, addresses and rooms.
    WhoAmI,
    /// Return the counters.
    Stats,
    /// [`Command::WhoAmI`] and [`Command::Stats`] in one, and what works and what does not.
    Status,
    /// Return the type of the node's NAT, and whether peers can dial the node.
    Nat,
    /// Turn the mainline DHT on or off, and remember that. The page may give it, and operators may not.
    Mainline(bool),
    /// Return what the user has chosen.
    MainlineChoice,
    /// Read the configuration file again.
    Reload,
    /// Stop the node.
    Quit,
}

impl Command {
    /// Whether it changes who is a contact, or has a right or a name. Operators never may do that. Of removals, only the
    /// node can tell which do: those of owners.
    pub(crate) fn grants(&self) -> bool {
        match self {
            Command::Contact(command) => !matches!(command, ContactCommand::List | ContactCommand::Rights(_)),
            Command::Pair(_) => true,
            _ if !features::PRIVATE.is_built => false,
            // The contact `hub` may have rights.
            Command::Accept(invitation) => invitation.secret.as_ref().is_some_and(|secret| secret.is_leaf),
            Command::Invite { terms: Terms { is_leaf: true, .. }, .. }
            | Command::Invite { name: Some(_), .. }
            | Command::Remove { .. } => true,
            Command::Roster(_, command) => command.get().is_some_and(|command| {
                !matches!(
                    **command,
                    RosterCommand::List | RosterCommand::Revoke(_) | RosterCommand::Rollout(_)
                )
            }),
            _ => false,
        }
    }

    /// Whether the page and operators may give it. A command that is not listed is for the node's own machine alone.
    pub(crate) fn is_open(&self) -> bool {
        if let Command::Contact(_) | Command::Accept(_) | Command::Invite { .. } | Command::Roster(..) = self
        {
            return !self.grants();
        }
        matches!(
            self,
            Command::Qr(_)
                | Command::Send { .. }
                | Command::SendLines { .. }
                | Command::SendLarge { .. }
                | Command::Revise(_)
                | Command::Outbox
                | Command::Unsend { .. }
                | Command::Typing(_)
                | Command::Join(_)
                | Command::Revoke { .. }
                | Command::Remove { .. }
                | Command::Leave(_)
                | Command::Visit { .. }
                | Command::Listen { .. }
                | Command::Connect(_)
                | Command::Disconnect(_)
                | Command::DisconnectNamed(_)
                | Command::Mute(_)
                | Command::Unmute(_)
                | Command::Muted
                | Command::Mail(MailCommand::Send(..) | MailCommand::Typing(_) | MailCommand::Inbox { .. })
                | Command::File(
                    FileCommand::SendCopy { .. }
                        | FileCommand::Upload(..)
                        | FileCommand::Accept(_)
                        | FileCommand::Cancel(_)
                        | FileCommand::List,
                    _
                )
                | Command::WhoIs(_)
                | Command::Nick(_)
                | Command::Peers
                | Command::Rooms
                | Command::Devices(_)
                | Command::History { .. }
                | Command::Follow { .. }
                | Command::Confirm { .. }
                | Command::ConfirmQueued(_)
                | Command::WhoAmI
                | Command::Stats
                | Command::Status
                | Command::Nat
                | Command::Mainline(_)
                | Command::MainlineChoice
                | Command::Reload
                | Command::Quit
        )
    }
}

/// The answer to a command that succeeded.
#[derive(Clone, Debug)]
pub(crate) enum Answer {
    /// The command is done, or in progress.
    Done,
    /// gossipsub sends the message to at least one peer, or another client of this node receives it. The ID is the SHA-256
    /// of the gossip data.
    Sent { room: Room, id: MessageId },
    /// To `Command::Visit`.
    Visiting {
        /// Where the node queues messages for the room, or why it does not.
        queue: Result<Storage, &'static str>,
        no_leaf: Option<NoLeaf>,
        /// At a leaf: why it has no link although it has reached its hub.
        hub_refusal: Option<String>,
    },
    /// To `Command::SendLines`: the IDs of those that were sent, and why the next one was not.
    SentLines { room: Room, ids: Vec<MessageId>, refusal: Option<Box<Refusal>>, is_brief: bool },
    /// To `Command::Revise`, before its line is known.
    Found(Box<FoundLine>),
    /// To `Command::Revise`: the answer to its message, and the text that the line had.
    Revised { answer: Box<Answer>, original: String },
    /// To a message for the outbox, and to `Command::Unsend`.
    Line(Box<OutboxLine>),
    /// To `Command::Outbox`.
    Outbox(Vec<OutboxLine>),
    /// To `InternalRequest::Body`.
    Body(Body),
    /// To `Chore::Save`: the path.
    Saved(String),
    /// To `Chore::Download`.
    Bytes(Vec<u8>),
    /// To `Command::Qr`: the rows, with `1` for a dark module.
    Qr(Vec<String>),
    /// To `Command::Peers`, with the bytes from and to each.
    Peers { peers: Vec<PeerInfo>, traffic: Vec<Bytes> },
    /// To `Command::Rooms`, with what this node is in each private one, and with the links of each.
    Rooms { rooms: Vec<RoomInfo>, roles: Vec<Option<Role>>, links: Vec<RoomLinks> },
    /// To `Command::Devices`.
    Devices(Vec<DeviceStatus>),
    /// To `Command::History`, the oldest first.
    History(Room, Vec<Message>),
    /// To `Chore::Search` and `InternalRequest::Scan`.
    Search(Box<Search>),
    /// To `Command::Follow`: the cursor from which the events go on.
    Following(Room, Cursor),
    /// To `Command::WhoAmI`.
    WhoAmI(WhoAmI),
    /// To `Command::File`: the transfer that was meant, or all, the oldest first.
    Transfers(Vec<Transfer>),
    /// To `Command::Stats`.
    Stats {
        stats: Box<Stats>,
        traffic: Bytes,
        /// The lines that the gaps of each room have reported.
        lost: Vec<(Room, u64)>,
        reaches: Vec<(Room, Reach)>,
        /// `None`: the mainline DHT is off.
        mainline: Option<Box<MainlineStatus>>,
    },
    /// To `Command::Status`.
    Status {
        me: WhoAmI,
        stats: Box<Stats>,
        diagnosis: Diagnosis,
        traffic: Bytes,
        /// IP bytes from and to the Internet.
        today: Bytes,
        /// Bytes that the history of all rooms may take.
        keep_bytes: Option<usize>,
        /// How far back the history of each room reaches.
        reaches: Box<[(Room, Reach)]>,
        /// `None`: the mainline DHT is off.
        mainline: Option<Box<MainlineStatus>>,
        faults: Box<[StandingFault]>,
        neglected: Box<Neglected>,
    },
    /// To `Command::Nat`.
    Nat(NatInfo),
    /// To `Command::Invite`.
    Invitation {
        invitation: Invitation,
        /// It works in the local network only.
        is_local: bool,
        /// The room that the command would have founded was there already.
        is_old: bool,
        /// `None`: the room is public.
        issue: Option<IfPrivate<Issue>>,
    },
    /// To `Command::Mainline` and `Command::MainlineChoice`. `choice`: whether the DHT is on; `None` if it is off
    /// and the user was never asked. `is_wanted`: since the last choice, a room was joined by an invitation that may
    /// need it. `is_local`: invitations of this node work in the local network only.
    Mainline { choice: Option<bool>, is_wanted: bool, is_local: bool },
    /// To `Command::Join`, `Command::Accept` and `InternalRequest::Found`: the name that the room has here.
    Joined { room: Room, is_private: bool },
    /// To `Command::Leave`: how many of the deleted messages no other member had.
    Left(u64),
    /// To `Command::Roster` and `Command::Remove`.
    Roster(IfPrivate<RosterAnswer>),
    /// What 0.2 knows of a removal: the peer, and the others that came by the same invitation.
    Removed { peer: PeerId, companions: Vec<PeerId> },
    /// To `Command::Mute`, `Command::Unmute` and `Command::WhoIs`: the peer that was meant.
    Peer(PeerId, Option<Nick>),
    /// To `MailCommand::Send`, with the copies for a person's other devices.
    Direct(Box<Direct>, Vec<Direct>),
    /// To `MailCommand::Inbox`, the oldest first.
    Inbox(Vec<Direct>),
    /// To `TunnelCommand::Fleet`.
    Fleet(Vec<(PeerId, Option<Nick>)>),
    /// To `Command::Contact`.
    Holders(Vec<Holder>),
    /// To `Command::Muted`.
    Muted(Vec<(PeerId, Option<Nick>)>),
    /// To `Command::Pair`: the number of its outcome, the code if this node has made it, and how long it waits.
    /// `founded`: the room that it has made.
    Pairing {
        number: u32,
        code: Option<crate::base::model::code::Code>,
        wait: Duration,
        founded: Option<Room>,
        /// The options with which the other machine's `warren pair` finds this node from another network.
        options: Vec<String>,
    },
    /// To `Command::Reload`.
    Reloaded(OptionChanges),
}

/// Where a reader begins to follow a room.
#[derive(Clone, Debug)]
pub(crate) enum Start {
    /// With the next message.
    Now,
    /// With what was said since a time, in milliseconds since 1970.
    Since(u64),
    /// Where it ended.
    Cursor(Cursor),
    /// As the other start, and with the lines that arrive after the reader has passed them.
    WithLate(Box<Start>),
}

impl Start {
    pub(crate) fn with_late_if(self, wants_late: bool) -> Self {
        if wants_late { Start::WithLate(Box::new(self)) } else { self }
    }

    pub(crate) fn is_now(&self) -> bool {
        match self {
            Start::WithLate(start) => start.is_now(),
            start => matches!(start, Start::Now),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Chore {
    /// Send a file as an attachment.
    Attach { room: Option<Room>, path: String },
    /// Write the latest attachment that has this name or `Message::handle`, or any if that is empty, to a directory.
    Save { room: Option<Room>, name: String, dir: String },
    /// Return bytes of a file that this node has received.
    Download { transfer: u64, offset: u64 },
    /// Find messages in the history. Whoever may read the history may do that.
    Search(Box<Search>),
}

/// The peers that are no members of a room, and have a link with this node there now.
#[derive(Clone, Debug)]
pub(crate) struct RoomLinks {
    /// The hub, if this node is a leaf.
    pub(crate) hub: Option<(PeerId, Option<Nick>)>,
    pub(crate) leaves: Vec<(PeerId, Option<Nick>)>,
}

/// The rooms and leaves that the user may have forgotten.
#[derive(Clone, Debug, Default)]
pub(crate) struct Neglected {
    /// The private rooms whose keys the node has, and that it is not in.
    pub(crate) unjoined: Vec<Room>,
    pub(crate) leaves: LeafAlerts,
}

/// Where a queued message is when the node acknowledges it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Storage {
    Memory,
    /// In memory, and on disk some minutes later.
    Lazy,
    Disk,
}

#[cfg(test)]
mod tests;
