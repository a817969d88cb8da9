//! What a client can ask of a node, and who may ask it.

mod mode;

use std::sync::Arc;

use libp2p::{Multiaddr, PeerId};

pub(crate) use self::mode::SendMode;
use super::{
    Answer,
    body::BodyCommand,
    contacts::ContactCommand,
    mail::MailCommand,
    paging::Paging,
    pairing::PairWish,
    part::Part,
    revising::LineWish,
    roster::{IfPrivate, RosterCommand},
    search::Search,
    transfers::{FileCommand, UploadDetails},
    tunnels::{Calls, Failure, OpenChannel, TunnelCommand},
    walk::Walk,
};
use crate::{
    base::{
        features,
        model::{
            Content, Data, Invitation, Nick, Pattern, PeerName, Role, Room, Subject, cursor::Cursor,
            invitation::terms::Terms, roster_name::RosterName,
        },
    },
    engine::settings::{Grantee, Service, naming::Naming},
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

/// A command that a frontend sends to the node.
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
    /// What a `Handle` makes of large values.
    Body(BodyCommand),
    /// A part of a large value, in JSON lines.
    Part(Part),
    /// What a `Handle` does with a file, or in many steps. The node never gets one.
    Chore(Chore),
    /// Return this answer, which a frontend has made itself, in the order of all answers.
    Echo(Box<Answer>),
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
    /// Join a private room, and found it first if there is none of that name. The answer comes when its key is stored.
    Found(Room),
    /// Return whether the node has a private room of this name.
    IsFounded(Room),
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
    /// The client has disconnected. Not a command of users.
    Disconnected,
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
    /// Return the oldest unread direct message, if there is one, as [`Answer::Inbox`]. It is read then.
    TakeUnread,
    /// Send, accept or list files.
    File(FileCommand, UploadDetails),
    /// List or change contacts and rights.
    Contact(ContactCommand),
    /// Use a service of a peer, or offer one.
    Tunnel(TunnelCommand),
    /// [`TunnelCommand::Open`] for a frontend in this process, which learns why its channel fails.
    OpenStream(OpenChannel, Arc<Failure>),
    /// [`TunnelCommand::Serve`] for any taker of calls. A peer that has `namings` is served while they hold.
    ServeStreams { service: Service, from: Vec<Grantee>, namings: Vec<Naming>, calls: Arc<dyn Calls> },
    /// Return whether the node is in a private room whose owners have yet to list it, so that it has no rights there.
    IsNewcomer,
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
    /// Scan one more slice of the history for [`Chore::Search`].
    Scan(Box<Search>),
    /// Return the next retained values and deletions of a walk, or without one the subjects of all.
    Retained(Room, Option<Box<Walk>>),
    /// Return the bytes of the retained values of the subjects with these hashes.
    Payloads(Room, Vec<u64>),
    /// Wait until the neighbours in a room have the latest `lines` that this node has sent there.
    Confirm { room: Option<Room>, lines: u32 },
    /// Fail if the node has dropped messages that this client has queued in a room.
    ConfirmQueued(Room),
    /// Return the node's peer ID, nickname, addresses and rooms.
    WhoAmI,
    /// Return the counters.
    Stats,
    /// Return what only the metrics show.
    Monitoring,
    /// Succeed if the node has met its rooms.
    Ready,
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
            Command::Echo(_)
                | Command::Send { .. }
                | Command::SendLines { .. }
                | Command::SendLarge { .. }
                | Command::Body(_)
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
                | Command::Disconnected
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

#[cfg(test)]
mod tests;
