//! The commands that users and programs give to a node, and the answers to them.
//!
//! Frontends build a [`Command`] and send it through a `Handle`, and `node/commands.rs` dispatches it.
//! [`Command::is_allowed_remotely`] and [`Command::changes_permissions`] decide which commands remote clients
//! may give: the web page, and operators.

mod mode;

use std::{sync::Arc, time::Duration};

use libp2p::{Multiaddr, PeerId};
use warren_base::{faults::ActiveFault, optional::Optional};
use warren_model::{
    Content, Data, HistoryExtent, Invitation, Message, MessageId, Nick, Pattern, PeerName, Role, Room,
    Subject,
    cursor::Cursor,
    event::{Direct, IfPrivate, OutboxMessage, Pace, Transfer, WhoAmI},
    features,
    invitation::terms::Terms,
    metrics::Stats,
    roster_name::RosterName,
};
use warren_net::internal::{nat::report::NatInfo, transport::traffic::Bytes};
use warren_rooms::{
    Earlier, FoundMessage, Paging, ReviseRequest, RoomAnswer, RoomInfo, Search, SendMode, Start,
    SubjectFilter,
};
use warren_tunnels::ForwardStatus;

use super::{
    Diagnosis, PeerInfo, Refusal,
    boards::{BoardCommand, HoldStatus},
    contacts::{ContactCommand, Holder},
    devices::{DeviceRole, DeviceStatus, LeafAlerts, NoLeaf, PeerAccess},
    mail::MailCommand,
    mainline::MainlineStatus,
    pairing::PairRequest,
    part::Part,
    payload::LargePayload,
    roster::{IssuedInvitation, Removal, RemoveOptions, RosterAnswer, RosterCommand},
    route::Pong,
    transfers::{FileCommand, UploadDetails},
    tunnels::{Session, TunnelCommand},
};
use crate::settings::OptionChanges;

/// Whether this build has members or contacts that can be removed.
pub(crate) const HAS_REMOVAL: bool = features::PRIVATE.is_built || features::PAIRING.is_built;

/// A command that a user or a program gives to the node. What only warren's own code asks for is an
/// [`InternalRequest`](super::internal::InternalRequest).
#[derive(Clone, Debug)]
pub enum Command {
    /// Send a message to a room, or to the first room joined. Data that does not fit an envelope is sent as a
    /// large payload.
    Send { room: Option<Room>, content: Content },
    /// Send messages that each fit an envelope, and stop at the first that is refused. The command also stops
    /// after [`SEND_MESSAGES_TIME`](crate::api::limits::SEND_MESSAGES_TIME).
    SendMessages { room: Option<Room>, messages: Vec<Content> },
    /// Send data of any size as a large payload. The media type and the file name may be empty. Unless
    /// `is_original`, an attachment loses its location.
    SendLarge { room: Option<Room>, data: Data, media_type: String, name: String, is_original: bool },
    /// A command that is refused if it would end the client's own session.
    InSession(Box<Session>, Box<Command>),
    /// A sending command with a mode other than the default. The `Handle` unwraps it before queueing it.
    InMode(SendMode, Box<Command>),
    /// Reply to, edit or delete a chat message.
    Revise(Box<ReviseRequest>),
    /// Upload or read a part of a large payload over JSON lines.
    Part(Part),
    /// A file operation or a search, which the `Handle` runs itself. It never reaches the node.
    ClientTask(ClientTask),
    /// Echo the rows of a QR code that the frontend has computed, so that they stay in order with other answers.
    Qr(Vec<String>),
    /// List the messages in the outbox.
    Outbox,
    /// Remove a message from the outbox: the one with this ID, or else the latest for the room.
    Unsend { room: Option<Room>, id: Option<u64> },
    /// Notify a room that the user is typing.
    Typing(Room),
    /// Join a room.
    Join(Room),
    /// Join the room of an invitation, and dial the members that it names.
    Accept(Invitation),
    /// Return an invitation to a room, or to the first room joined. With a `role`, the room is private, and
    /// is created if it does not exist. `name` is the name that devices which join by the invitation get in
    /// the roster.
    Invite { room: Option<Room>, role: Option<Role>, name: Option<RosterName>, terms: Terms },
    /// Revoke all open invitations to a private room. With `keepers`, dismiss the room's keepers instead: the
    /// nodes that store its messages without being able to read them.
    Revoke { room: Option<Room>, keepers: bool },
    /// Remove a device or a person from a private room. Without a room, remove it from all rooms that this node
    /// owns, and for a local client also end all its other access.
    Remove { room: Option<Room>, peer: PeerName, options: RemoveOptions },
    /// List or change who may read a private room, or the first one joined.
    Roster(Option<Room>, IfPrivate<RosterCommand>),
    /// Leave a room, and keep its history, its undelivered messages and its keys.
    Leave(Room),
    /// Leave a room, and delete what `Leave` keeps.
    Forget(Room),
    /// Join a room only until the requesting client disconnects.
    Visit(Visit),
    /// Register the client as a receiver, so that a message that reaches only this client counts as delivered.
    ///
    /// With `own`, the client also receives its own messages as `Event::Said`, in order with all others. With
    /// `is_own_receiver`, it counts as a receiver of its own messages. `live` sets whether it skips
    /// `Event::History`, and `None` leaves that unchanged.
    Listen { own: bool, live: Option<bool>, is_own_receiver: bool },
    /// Dial an address once.
    Connect(Multiaddr),
    /// Close all connections to a peer.
    Disconnect(PeerId),
    /// Close all connections to the peer with this name.
    DisconnectNamed(PeerName),
    /// Do not show the messages of a peer any more.
    Mute(PeerName),
    /// Show the messages of a muted peer again.
    Unmute(PeerName),
    /// List the muted peers.
    Muted,
    /// Send or list direct messages.
    Mail(MailCommand),
    /// Send, accept or list files.
    File(FileCommand, UploadDetails),
    /// List or change contacts and permissions.
    Contact(ContactCommand),
    /// Use a service of a peer, or offer one.
    Tunnel(TunnelCommand),
    /// Resolve a name to a peer, in the same way as for a direct message.
    WhoIs(PeerName),
    /// Measure one round trip to a peer, which is dialled if necessary. Without a `timeout`, the node chooses one.
    Ping { peer: PeerName, timeout: Option<Duration> },
    /// Start a pairing, whose outcome follows as `Event::Pairing`. `None` only cancels this client's pairing.
    Pair(Option<Box<PairRequest>>),
    /// Change the nickname.
    Nick(Nick),
    /// List the connected peers.
    Peers,
    /// List the joined rooms and their members.
    Rooms,
    /// List the members and leaves of one room, or those of all rooms and the contacts. With `asks_peers`, they
    /// are asked what this node may use there.
    Devices { room: Option<Room>, asks_peers: bool },
    /// Drain or release this test board.
    Board(BoardCommand),
    /// Return the latest messages of a room, or of the first room joined. `before` is in milliseconds since 1970.
    History { room: Option<Room>, before: Option<u64>, limit: usize, wanted: Earlier, page: Paging },
    /// Receive the messages and gaps of a room, or of the first room joined, as `Event::At`, at the client's
    /// own pace.
    ///
    /// With `wants_retained`, the client also receives the retained messages from before `start`: first those
    /// that the node has, and others as they arrive. With `joins_batches`, the messages of one envelope may be
    /// one event in JSON. With a `filter`, the client receives only the messages whose subjects pass it.
    Follow {
        room: Option<Room>,
        start: Start,
        wants_retained: bool,
        joins_batches: bool,
        filter: Option<SubjectFilter>,
    },
    /// Wait until the neighbours in a room have the latest `messages` that this node has sent there.
    Confirm { room: Option<Room>, messages: u32 },
    /// Fail if the node has dropped messages that this client has queued in a room.
    ConfirmQueued(Room),
    /// Return the node's peer ID, nickname, addresses and rooms.
    WhoAmI,
    /// Return the counters.
    Stats,
    /// Return the answers to [`Command::WhoAmI`] and [`Command::Stats`], with a diagnosis.
    Status,
    /// Return the type of the node's NAT, and whether peers can dial the node.
    Nat,
    /// Turn the mainline DHT on or off, and store that choice. The web page may do this, but operators may
    /// not.
    Mainline(bool),
    /// Return whether the user has turned the mainline DHT on or off.
    MainlineChoice,
    /// Read the configuration file again.
    Reload,
    /// Do nothing. In a [`Session`], this is refused if stopping the node would end that session.
    CheckStop,
    /// Stop the node.
    Quit,
}

impl Command {
    /// Whether the command changes contacts, permissions or roster names, which operators may never do.
    ///
    /// Every `Remove` counts, although only the removal of an owner is restricted: the command does not show
    /// whether its peer is an owner. So `is_allowed_remotely` lets `Remove` pass, and the node refuses it if
    /// a remote client names another owner.
    pub(crate) fn changes_permissions(&self) -> bool {
        match self {
            Command::Contact(command) => {
                !matches!(command, ContactCommand::List | ContactCommand::Permissions(_))
            }
            Command::Pair(_) => true,
            _ if !features::PRIVATE.is_built => false,
            // Accepting a leaf's invitation sets the contact `hub`, which may have permissions.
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

    /// Whether the command can take a peer's access away, and so end a [`Session`] that comes from that peer.
    pub fn may_end_session(&self) -> bool {
        match self {
            Command::Contact(command) => matches!(
                command,
                ContactCommand::Disallow(..) | ContactCommand::Remove(_) | ContactCommand::Rename(..)
            ),
            Command::Accept(_) => self.changes_permissions(),
            Command::CheckStop => true,
            Command::Roster(_, command) => command.get().is_some_and(|command| {
                matches!(
                    **command,
                    RosterCommand::Rename(..) | RosterCommand::Revoke(_) | RosterCommand::Approve { .. }
                )
            }),
            _ => matches!(
                self,
                Command::Remove { .. } | Command::Revoke { .. } | Command::Leave(_) | Command::Forget(_)
            ),
        }
    }

    /// Whether the web page and operators may give the command. Commands that are not listed here are
    /// restricted to clients on the node's machine.
    pub(crate) fn is_allowed_remotely(&self) -> bool {
        if let Command::Contact(_) | Command::Accept(_) | Command::Invite { .. } | Command::Roster(..) = self
        {
            return !self.changes_permissions();
        }
        matches!(
            self,
            Command::Qr(_)
                | Command::ClientTask(ClientTask::Download { .. } | ClientTask::Search(_))
                | Command::Send { .. }
                | Command::SendMessages { .. }
                | Command::SendLarge { .. }
                | Command::Revise(_)
                | Command::Outbox
                | Command::Unsend { .. }
                | Command::Typing(_)
                | Command::Join(_)
                | Command::Revoke { .. }
                | Command::Remove { .. }
                | Command::Leave(_)
                | Command::Forget(_)
                | Command::Visit(_)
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
                | Command::Ping { .. }
                | Command::Nick(_)
                | Command::Peers
                | Command::Rooms
                | Command::Devices { .. }
                | Command::Board(_)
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
pub enum Answer {
    /// The command is done, or in progress.
    Done,
    /// The message was accepted: gossipsub sends it to at least one peer, or another client of this node
    /// receives it. The ID is the SHA-256 of the gossip data.
    Sent { room: Room, id: MessageId },
    /// To `Command::Visit`.
    Visiting {
        /// Where the node queues messages for the room, or why it does not.
        queue: Result<Storage, &'static str>,
        /// At a hub: why no leaf would receive the subject that the client has given.
        no_leaf: Option<NoLeaf>,
        /// At a leaf: why the leaf has no link although it has reached its hub.
        hub_refusal: Option<String>,
    },
    /// To `Command::SendMessages`: the IDs of the messages that were sent, and why the next one was not. With
    /// `is_brief`, the client wants only the number of the IDs.
    SentMessages { room: Room, ids: Vec<MessageId>, refusal: Option<Box<Refusal>>, is_brief: bool },
    /// To the first step of `Command::Revise`: the message that was found.
    Found(Box<FoundMessage>),
    /// To `Command::Revise`: the answer to sending the reply or correction, and the original text.
    Revised { answer: Box<Answer>, original: String },
    /// To a message that went into the outbox, and to `Command::Unsend`.
    OutboxMessage(Box<OutboxMessage>),
    /// To `Command::Outbox`.
    Outbox(Vec<OutboxMessage>),
    /// To `InternalRequest::LargePayload`.
    LargePayload(LargePayload),
    /// To `ClientTask::Save`: the path.
    Saved(String),
    /// To `ClientTask::Download`.
    Bytes(Vec<u8>),
    /// To `Command::Qr`: the rows, with `1` for a dark module.
    Qr(Vec<String>),
    /// To `Command::Peers`, with the bytes received from and sent to each peer.
    Peers { peers: Vec<PeerInfo>, traffic: Vec<Bytes> },
    /// To `Command::Rooms`, with this node's role in each private room, and each room's links to a hub or leaves.
    Rooms { rooms: Vec<RoomInfo>, roles: Vec<Option<DeviceRole>>, links: Vec<RoomLinks> },
    /// To `Command::Devices`.
    Devices(Vec<DeviceStatus>, Vec<PeerAccess>),
    /// To `Command::History`, the oldest first. `has_gap` is set if the node knows that messages may be missing.
    History { room: Room, messages: Vec<Message>, has_gap: bool },
    /// To `ClientTask::Search` and `InternalRequest::Scan`.
    Search(Box<Search>),
    /// To `Command::Follow`: the cursor from which the events continue. The pattern is that of the filter
    /// which the node applies.
    Following(Room, Cursor, Option<Pattern>),
    /// To `Command::WhoAmI`.
    WhoAmI(WhoAmI),
    /// To `Command::File`: the affected transfer, or all transfers, the oldest first. The second list has the
    /// pace of each transfer in the same order, or is empty.
    Transfers(Vec<Transfer>, Vec<Pace>),
    /// To `Command::Stats`.
    Stats {
        stats: Box<Stats>,
        /// The total bytes received and sent.
        traffic: Bytes,
    },
    /// To `Command::Status`.
    Status {
        me: WhoAmI,
        stats: Box<Stats>,
        diagnosis: Diagnosis,
        /// The total bytes received and sent.
        traffic: Bytes,
        /// Today's traffic from and to the Internet, in IP bytes.
        today: Bytes,
        /// Maximum size of the history of all rooms, in bytes.
        keep_bytes: Option<usize>,
        /// How far back the history of each room reaches.
        reaches: Box<[(Room, HistoryExtent)]>,
        /// `None`: the mainline DHT is off.
        mainline: Option<Box<MainlineStatus>>,
        /// The current problems of the node, the gravest first.
        faults: Box<[ActiveFault]>,
        neglected: Box<Neglected>,
        /// The hold on this node, if it is a test board.
        hold: Option<Box<HoldStatus>>,
    },
    /// To `Command::Nat`.
    Nat(NatInfo),
    /// To `Command::Invite`.
    Invitation {
        invitation: Invitation,
        /// Whether the invitation works only in the local network.
        is_local: bool,
        /// Whether the room that the command would have created existed already.
        room_existed: bool,
        /// `None`: the room is public.
        issue: Option<IfPrivate<IssuedInvitation>>,
    },
    /// To `Command::Mainline` and `Command::MainlineChoice`.
    ///
    /// `choice` is whether the DHT is on, or `None` if it is off and the user was never asked. `is_wanted` means
    /// that since the last choice, a room was joined by an invitation that may need the DHT. `is_local` means
    /// that this node's invitations work only in the local network.
    Mainline { choice: Option<bool>, is_wanted: bool, is_local: bool },
    /// To `Command::Join`, `Command::Accept` and `InternalRequest::CreatePrivate`: the room's name at this node.
    Joined { room: Room, is_private: bool },
    /// To `Command::Leave`: how many of the kept messages no other member has.
    Left(u64),
    /// To `Command::Forget`: how many of the deleted messages no other member had.
    Forgotten(u64),
    /// To `Command::Roster`, and to `Command::Remove` with a room.
    Roster(IfPrivate<RosterAnswer>),
    /// To `Command::Remove` without a room. The removal may have failed in part.
    Removal(Optional<Arc<Removal>, { HAS_REMOVAL as usize }>),
    /// To `Command::Mute`, `Command::Unmute` and `Command::WhoIs`: the peer to which the name resolved.
    Peer(PeerId, Option<Nick>),
    /// To `Command::Ping`.
    Pong(Box<Pong>),
    /// To `MailCommand::Send`, with the copies for a person's other devices.
    Direct(Box<Direct>, Vec<Direct>),
    /// To `MailCommand::Inbox`, the oldest first.
    Inbox(Vec<Direct>),
    /// To `TunnelCommand::Fleet`: the nodes that this node controls as their operator.
    Fleet(Vec<(PeerId, Option<Nick>)>),
    /// To `ForwardCommand`: all lasting forwards, or the one that has changed.
    Forwards(Vec<ForwardStatus>),
    /// To `ForwardCommand::Networks`.
    Networks(String),
    /// To `Command::Contact`: peers and rooms, each with its permissions at this node.
    Holders(Vec<Holder>),
    /// To `Command::Muted`.
    Muted(Vec<(PeerId, Option<Nick>)>),
    /// To `Command::Pair`: the number that its `PairOutcome` will have, the code if this node has generated it,
    /// and how long the node waits. `founded` is the room that the command has created.
    Pairing {
        number: u32,
        code: Option<warren_model::code::Code>,
        wait: Duration,
        founded: Option<Room>,
        /// The options with which the other machine's `warren pair` finds this node from another network.
        options: Vec<String>,
    },
    /// To `Command::Reload`.
    Reloaded(OptionChanges),
}

/// A request to be in a room only until the client disconnects.
#[derive(Clone, Debug)]
pub struct Visit {
    pub room: Room,
    /// The inviting peer, if its invitation says that it can be found in the mainline DHT.
    pub inviter: Option<PeerId>,
    /// Whether the client only sends, and reads nothing in the room.
    pub sends_only: bool,
    /// Whether the client wants no messages from now on, except those of the rooms that it follows.
    pub mutes_messages: bool,
    /// Whether to fail unless the room is private.
    pub is_private_only: bool,
    /// Whether the client means a public room, which may then be new to a node that has private rooms.
    pub is_public: bool,
    /// The subject under which the client will publish. A hub reports whether any leaf would receive it.
    pub subject: Option<Subject>,
}

/// A command that the client's own task runs, because it needs file I/O or many steps. See `attachments.rs`.
#[derive(Clone, Debug)]
pub enum ClientTask {
    /// Send a file as an attachment. Unless `is_original`, a photo or video loses its location.
    Attach { room: Option<Room>, path: String, is_original: bool },
    /// Save the latest attachment with this name or `Message::handle` in a directory. An empty name matches any.
    Save { room: Option<Room>, name: String, dir: String },
    /// Return bytes of a file that this node has received.
    Download { transfer: u64, offset: u64 },
    /// Find messages in the history. Any client that may read the history may search it.
    Search(Box<Search>),
}

/// The hub or the leaves that currently have a link to this node in a room.
#[derive(Clone, Debug)]
pub struct RoomLinks {
    /// The hub, if this node is a leaf.
    pub hub: Option<(PeerId, Option<Nick>)>,
    pub leaves: Vec<(PeerId, Option<Nick>)>,
}

/// The rooms, leaves and members that the user may have forgotten.
#[derive(Clone, Debug, Default)]
pub struct Neglected {
    /// The private rooms whose keys the node has, but that it has not joined.
    pub unjoined: Vec<Room>,
    /// The leaves that wait for approval, or have been offline for too long.
    pub leaves: LeafAlerts,
    /// The names of the members for which this node's messages wait, by room.
    pub awaited: Vec<(Room, Vec<String>)>,
}

/// Where a queued message is stored when the node acknowledges it.
#[derive(Clone, Copy, Debug)]
pub enum Storage {
    Memory,
    /// In memory, and on disk some minutes later.
    Lazy,
    Disk,
}
impl From<()> for Answer {
    fn from((): ()) -> Self {
        Answer::Done
    }
}
impl From<RoomAnswer> for Answer {
    fn from(answer: RoomAnswer) -> Self {
        match answer {
            RoomAnswer::Done => Self::Done,
            RoomAnswer::Sent { room, id } => Self::Sent { room, id },
            RoomAnswer::SentMessages { room, ids, refusal, is_brief } => {
                let refusal = refusal.map(|error| Box::new((*error).into()));
                Self::SentMessages { room, ids, refusal, is_brief }
            }
            RoomAnswer::Found(found) => Self::Found(found),
            RoomAnswer::Revised { answer, original } => {
                Self::Revised { answer: Box::new((*answer).into()), original }
            }
            RoomAnswer::OutboxMessage(message) => Self::OutboxMessage(message),
            RoomAnswer::Outbox(messages) => Self::Outbox(messages),
            RoomAnswer::History { room, messages, has_gap } => Self::History { room, messages, has_gap },
            RoomAnswer::Search(search) => Self::Search(search),
            RoomAnswer::Following(room, cursor, pattern) => Self::Following(room, cursor, pattern),
            RoomAnswer::Forgotten(unshared) => Self::Forgotten(unshared),
        }
    }
}

#[cfg(test)]
mod tests;
