//! The interface as the program uses it. The types that are defined here may grow, because no other crate sees them.
//! They hide their namesakes of 0.2 among the other items of [`api`](super), which this module has, too.

use std::sync::Arc;

use async_channel::{Receiver, Sender};
use libp2p::{Multiaddr, PeerId};

pub(crate) use super::{
    attachments::Chore,
    body::{Body, BodyCommand, Pieces},
    broker::WholeEnvelope,
    contacts::{ContactCommand, Holder},
    event_bus::Item,
    mainline::MainlineStatus,
    paging::Paging,
    pairing::{PairOutcome, PairWish},
    part::{Part, Upload},
    requests::{Line, Request},
    transfers::{UploadDetails, obstacle},
    tunnels::{Calls, Failure, Reason},
    values::line_id,
    *,
};
use crate::{
    base::{
        faults::StandingFault,
        features, limits,
        model::{
            Content, Data, Invitation, Message, MessageId, MuteError, Nick, PeerName, PeerNameError, Reach,
            Role, Room,
            cursor::{Cursor, Position},
        },
    },
    engine::settings::{Grantee, OptionChanges, Service},
    net::nat::report::{NatInfo, NatSummary},
};

/// A command that a face sends to the node.
#[derive(Clone, Debug)]
pub(crate) enum Command {
    /// Send a message to a room, or to the first room joined. Data that does not fit an envelope becomes a large value.
    Send { room: Option<Room>, content: Content },
    /// Send messages that each fit an envelope, up to the first one that is refused. After [`limits::SEND_LINES_TIME`] it ends early.
    SendLines { room: Option<Room>, lines: Vec<Content> },
    /// Send data of any size as a large value, with a media type and a file name, which may be empty.
    SendLarge { room: Option<Room>, data: Data, media_type: String, name: String },
    /// What a [`Handle`] makes of large values.
    Body(BodyCommand),
    /// A part of a large value, in JSON lines.
    Part(Part),
    /// What a [`Handle`] does with a file. The node never gets one.
    Chore(Chore),
    /// Return this answer, which a face has made itself, in the order of all answers.
    Echo(Arc<Answer>),
    /// Tell a room that the user is typing.
    Typing(Room),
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
    /// Join a private room, and found it first if there is none of that name. The answer comes when its key is stored.
    Found(Room),
    /// Return whether the node has a private room of this name.
    IsFounded(Room),
    /// Leave a room.
    Leave(Room),
    /// Be in a room until the client that asks for it disconnects. With the peer of an invitation's mark, and whether
    /// the client only sends there.
    Visit(Room, Option<PeerId>, bool),
    /// The client shows messages to a user: a message that only it receives is not lost. `own`: it also receives what
    /// it sends itself, as [`Event::Said`], in the order of all messages. `live`: whether it does without
    /// [`Event::History`]; `None` leaves that as it is.
    Listen { own: bool, live: Option<bool>, keep: bool },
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
    /// Return the oldest unread direct message, if there is one, as [`Answer::Inbox`]. It is read then.
    TakeUnread,
    /// Send, accept or list files.
    File(FileCommand, UploadDetails),
    /// List or change contacts and rights.
    Contact(ContactCommand),
    /// Use a service of a peer, or offer one.
    Tunnel(TunnelCommand),
    /// [`TunnelCommand::Open`] for a face in this process, which learns why its channel fails.
    OpenStream(OpenChannel, Arc<Failure>),
    /// [`TunnelCommand::Serve`] for such a face.
    ServeStreams { service: Service, from: Vec<Grantee>, calls: Arc<dyn Calls> },
    /// Return whether the node is in a private room whose owners have yet to list it, so that it has no rights there.
    IsNewcomer,
    /// Return the peer that a name means, as it does for a direct message.
    WhoIs(PeerName),
    /// Open a pairing, or with `None` only end the one that this client has. [`Event::Pairing`] follows.
    Pair(Option<Box<PairWish>>),
    /// Change the nickname.
    Nick(Nick),
    /// List the connected peers.
    Peers,
    /// List the joined rooms and their members.
    Rooms,
    /// Return the latest messages of a room, or of the first one joined, from before a time in milliseconds since 1970.
    History { room: Option<Room>, before: Option<u64>, limit: usize, wanted: Earlier, page: Paging },
    /// Receive the messages and gaps of a room, or of the first one joined, as [`Event::At`], at the client's own pace.
    /// `has_last`: also the retained values from before the start, first those that the node has, and others when it gets them.
    /// `is_joined`: in JSON, the lines of an envelope may be one event.
    Follow { room: Option<Room>, start: Start, has_last: bool, is_joined: bool },
    /// Return the next retained values and deletions of a walk, or without one the subjects of all.
    Retained(Room, Option<Box<feed::Walk>>),
    /// Wait until the neighbours in a room have the latest `lines` that this node has sent there.
    Confirm { room: Option<Room>, lines: u32 },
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
    /// Whether it changes who is a contact or has a right. Operators never may do that.
    pub(crate) fn grants(&self) -> bool {
        match self {
            Command::Contact(command) => !matches!(command, ContactCommand::List | ContactCommand::Rights(_)),
            Command::Pair(_) => true,
            _ => false,
        }
    }

    /// Whether the page and operators may give it. A command that is not listed is for the node's own machine alone.
    pub(crate) fn is_open(&self) -> bool {
        if let Command::Contact(_) = self {
            return !self.grants();
        }
        matches!(
            self,
            Command::Echo(_)
                | Command::Send { .. }
                | Command::SendLines { .. }
                | Command::SendLarge { .. }
                | Command::Body(_)
                | Command::Typing(_)
                | Command::Join(_)
                | Command::Accept(_)
                | Command::Invite { .. }
                | Command::Revoke { .. }
                | Command::Remove { .. }
                | Command::Leave(_)
                | Command::Visit(..)
                | Command::Listen { .. }
                | Command::Disconnected
                | Command::Connect(_)
                | Command::Disconnect(_)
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
                | Command::History { .. }
                | Command::Follow { .. }
                | Command::Confirm { .. }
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
}

/// The answer to a command that succeeded.
#[derive(Clone, Debug)]
pub(crate) enum Answer {
    /// The command is done, or in progress.
    Done,
    /// gossipsub sends the message to at least one peer, or another client of this node receives it. The ID is the SHA-256
    /// of the gossip data.
    Sent { room: Room, id: MessageId },
    /// To [`Command::SendLines`]: the IDs of those that were sent, and why the next one was not.
    SentLines { room: Room, ids: Vec<MessageId>, refusal: Option<Box<Refusal>> },
    /// To [`Command::Body`].
    Body(Body),
    /// To [`Chore::Save`]: the path.
    Saved(String),
    /// To [`Chore::Download`].
    Bytes(Vec<u8>),
    /// The rows of a QR code, with `1` for a dark module.
    Qr(Vec<String>),
    /// To [`Command::Peers`], with the bytes from and to each.
    Peers(Vec<PeerInfo>, Vec<[u64; 2]>),
    /// To [`Command::Rooms`], with what this node is in each private one.
    Rooms(Vec<RoomInfo>, Vec<Option<Role>>),
    /// To [`Command::History`], the oldest first.
    History(Room, Vec<Message>),
    /// To [`Command::Follow`]: the cursor from which the events go on.
    Following(Room, Cursor),
    /// To [`Command::Retained`]: the oldest first, and how far the walk has come.
    Retained(Vec<Message>, Box<feed::Walk>),
    /// To the same without a walk: the hashes of the subjects, in ascending order.
    Subjects(Vec<u64>),
    /// To [`Command::WhoAmI`].
    WhoAmI(WhoAmI),
    /// To [`Command::File`]: the transfer that was meant, or all, the oldest first.
    Transfers(Vec<Transfer>),
    /// To [`Command::Stats`], with the bytes in and out, the lines that the gaps of each room have reported, and the mainline DHT if it is on.
    Stats(Box<Stats>, [u64; 2], Vec<(Room, u64)>, Option<Box<MainlineStatus>>),
    /// To [`Command::Status`], with the bytes in and out, those that all history may take, how far back that of each
    /// room reaches, the mainline DHT if it is on, and the standing faults.
    Status(
        WhoAmI,
        Box<Stats>,
        Diagnosis,
        [u64; 2],
        Option<usize>,
        Vec<(Room, Reach)>,
        Option<Box<MainlineStatus>>,
        Vec<StandingFault>,
    ),
    /// To [`Command::Nat`].
    Nat(NatInfo),
    /// To [`Command::Invite`], with whether it works in the local network only, and whether a room that it would have
    /// founded was there already.
    Invitation(Invitation, bool, bool),
    /// To [`Command::Mainline`] and [`Command::MainlineChoice`]. `choice`: whether the DHT is on; `None` if it is off
    /// and the user was never asked. `is_wanted`: since the last choice, a room was joined by an invitation that may
    /// need it. `is_local`: invitations of this node work in the local network only.
    Mainline { choice: Option<bool>, is_wanted: bool, is_local: bool },
    /// To [`Command::Join`] and [`Command::Accept`]: the name that the room has here.
    Joined { room: Room, is_private: bool },
    /// To [`Command::Remove`]: the peer, and the others that came by the same invitation.
    Removed(PeerId, Vec<PeerId>),
    /// To [`Command::Mute`], [`Command::Unmute`] and [`Command::WhoIs`]: the peer that was meant.
    Peer(PeerId, Option<Nick>),
    /// To [`MailCommand::Send`].
    Direct(Box<Direct>),
    /// To [`MailCommand::Inbox`], the oldest first.
    Inbox(Vec<Direct>),
    /// To [`Command::IsFounded`].
    IsFounded(bool),
    /// To [`Command::IsNewcomer`].
    IsNewcomer(bool),
    /// To [`TunnelCommand::Fleet`].
    Fleet(Vec<(PeerId, Option<Nick>)>),
    /// To [`Command::Contact`].
    Holders(Vec<Holder>),
    /// To [`Command::Muted`].
    Muted(Vec<(PeerId, Option<Nick>)>),
    /// To [`Command::Pair`]: the number of its outcome, the code if this node has made it, and how long it waits.
    Pairing { number: u32, code: Option<crate::base::model::code::Code>, wait: Duration },
    /// To [`Command::Reload`].
    Reloaded(OptionChanges),
}

/// Why a command failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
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
    /// `most`: the limit of all large values, or what this node's budget allows or has left.
    #[error("a value of {size} bytes is too large; at most {most} fit{}", budget_advice(*most))]
    TooLarge { size: usize, most: usize },
    #[error("no member that this node reaches has the value of {0} bytes")]
    NoBody(usize),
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
    /// About a contact or a right.
    #[error("{0}")]
    Contact(String),
    #[error("the message could not be published: {0}")]
    Publish(String),
    /// To [`Command::Confirm`].
    #[error("{0}")]
    Undelivered(String),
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
    #[error(
        "{0} is an owner, whom nobody can remove; found a room under another name, and invite the others"
    )]
    IsOwner(PeerId),
    #[error("this warren was built without {0}")]
    NotBuilt(&'static str),
    #[error("there are no private rooms with --plain")]
    PlainOnly,
    #[error("the private room cannot be changed: {0}")]
    Private(String),
    #[error("not stored, so this does not outlast the node: {0}")]
    NotStored(String),
    #[error("the page and operators cannot give this command; give it on the node's machine")]
    LocalOnly,
    #[error("{0}")]
    Mainline(&'static str),
    #[error("the node is shutting down")]
    Ended,
}

impl Refusal {
    /// The end of the one [`Refusal::Mail`] that passes.
    pub(crate) const OUTBOX_FULL: &str = "the outbox is full; wait until earlier messages are delivered";
}

fn budget_advice(most: usize) -> &'static str {
    if most < limits::LARGE_BYTES { " in this node; raise its --keep-bytes" } else { "" }
}

/// An event of the node.
#[derive(Clone, Debug)]
pub(crate) enum Event {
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
    /// A member of a room is typing.
    RoomTyping { room: Room, peer: PeerId, nick: Option<Nick> },
    /// A chat message was received.
    Message(Message),
    /// Data was received, or another client of this node sent it.
    Data(Message),
    /// Messages of one room, either chat or data, from before this node joined it, or from while it had no connection; the
    /// oldest first. A reader that is too slow for them does not get them, and can ask for them ([`Command::History`]).
    History(Vec<Message>),
    /// A chat message was sent by another client of this node, or by this one, if it wants to receive its own.
    Said(Message),
    /// Lines of an author will not be delivered: no member that this node reaches has them, or the reader was slower than
    /// the history is long. Without a peer: lines of authors that do not number them.
    Gap { room: Room, peer: Option<PeerId>, nick: Option<Nick>, count: u32 },
    /// For a client that follows the room: a gap, or an event with one line, and the position behind it. A line that comes too
    /// late for its turn has none. A reader that [wants batches](EventReader::want_batches) gets them in place of a line.
    At(Box<Event>, Option<Position>),
    /// For a client that follows a room with its retained values: it has got all that the node had then.
    RetainedEnd(Room),
    /// For the MQTT server: a message of the room that it follows.
    Envelope(Box<WholeEnvelope>),
    /// For the MQTT server: a member of its room is a broker of this name, or is none.
    Broker(PeerId, Option<Nick>),
    /// An event about messages to one peer.
    Mail(Box<MailEvent>),
    /// A transfer is in a new state. `is_progress`: only its offset is new.
    Transfer { transfer: Box<Transfer>, is_progress: bool },
    /// A pairing has ended, unless its client ended it.
    Pairing(Box<PairOutcome>),
    /// The type of the node's NAT, as far as it is known now.
    Nat(NatSummary),
    /// Whether peers can dial this node, and at which addresses, according to peers that have tried.
    Reachability { verdict: Reachability, addrs: Vec<Multiaddr> },
    /// A command failed after its answer, or there is a problem that the operator should know.
    Problem(String),
    /// The node has ended. This is the last event.
    Stopped,
}

impl Handle {
    /// The handle of an operator on another machine, as its clones are.
    pub(crate) fn for_operator(self) -> Self {
        Handle { is_operator: true, ..self }
    }

    /// The handle of a page that may pair and grant rights, if `may_grant` or if it could before.
    pub(crate) fn granting(self, may_grant: bool) -> Self {
        Handle { may_grant: self.may_grant || may_grant && !self.is_limited, ..self }
    }

    /// Readers that subscribe from now on do without [`Event::History`], or not, until their client says otherwise.
    pub(crate) fn set_live_default(&self, is_live: bool) {
        self.event_bus.set_live_default(is_live);
    }

    /// Subscribes another client, whose handle is returned, to the events that `wants` selects. It gets messages only by
    /// following their room.
    pub(crate) fn subscribe_to(&self, wants: fn(&Event) -> bool) -> (Handle, EventReader) {
        let client = self.clone();
        let events =
            self.event_bus.subscribe_to(limits::CONTROL_EVENT_BYTES, client.requests.client(), Some(wants));
        (client, events)
    }

    /// Ends the events of those of them that follow a room.
    pub(crate) fn end_followers(&self, room: &Room) {
        self.event_bus.end_followers(room);
    }

    /// Sends a command and waits for its answer. Waits, too, while the queue of commands is full: this back-pressure
    /// paces a publisher.
    pub(crate) async fn request(&self, command: Command) -> Result<Answer, Refusal> {
        let answer = self.enqueue(command).await?;
        answer.recv().await.unwrap_or(Err(Refusal::Ended))
    }

    /// Sends a command and returns the receiver of its answer, so that a face can send the next command earlier.
    /// Answers arrive in the order of the commands.
    pub(crate) fn enqueue(
        &self,
        command: Command,
    ) -> impl Future<Output = Result<Receiver<Result<Answer, Refusal>>, Refusal>> {
        self.enqueue_as(command, false)
    }

    /// The same for a face whose users may be on other machines: see [`Request::is_remote`].
    pub(crate) async fn enqueue_as(
        &self,
        command: Command,
        is_remote: bool,
    ) -> Result<Receiver<Result<Answer, Refusal>>, Refusal> {
        let (answer, receiver) = async_channel::bounded(1);
        if features::MAINLINE.is_built && self.is_operator && matches!(command, Command::Mainline(_)) {
            let why = "operators cannot turn the mainline DHT on or off; do that on the node's machine";
            // The channel is new, so it has room.
            let _ = answer.try_send(Err(Refusal::Mainline(why)));
            return Ok(receiver);
        }
        let command = match features::HAS_LARGE && command.is_large() {
            false => command,
            true => match self.prepare(command, is_remote).await {
                Ok(command) => command,
                Err(refusal) => {
                    // The channel is new, so it has room.
                    let _ = answer.try_send(Err(refusal));
                    return Ok(receiver);
                }
            },
        };
        let is_remote = is_remote && !(self.may_grant && command.grants());
        self.requests.send(command, answer, is_remote).await?;
        Ok(receiver)
    }
}

/// Answers a command. Its client may be gone, and that is fine.
pub(crate) fn reply(to: &Sender<Result<Answer, Refusal>>, result: Result<Answer, Refusal>) {
    let _ = to.try_send(result);
}

#[cfg(test)]
mod tests;
