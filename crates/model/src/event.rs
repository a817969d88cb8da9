//! The events that a node sends to its clients without being asked. The event bus of the rooms delivers them.

mod mail;
mod outbox;
mod route;
mod transfer;

use std::{ops::Range, sync::Arc, time::Duration};

use libp2p::{Multiaddr, PeerId};
use warren_base::optional::Optional;
use warren_net::internal::nat::report::{NatSummary, Reachability};

pub use self::{
    mail::{Direct, MailEvent, MailState},
    outbox::{OutboxMessage, OutboxState},
    route::Route,
    transfer::{Pace, Transfer, TransferState},
};
use crate::{Message, Nick, Room, cursor::Step, features::PRIVATE};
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
    /// A client has created a private room, and the node has joined it. As with [`Event::Said`], that client
    /// receives the event only if it wants to receive its own messages.
    RoomFounded(Room),
    /// A private room has become readable, because a member was reached.
    RoomOpened(Room),
    /// The owners of a private room have changed, or its recovery code was used.
    OwnersChanged(IfPrivate<OwnersChanged>),
    /// A peer is a new member of a room.
    MemberJoined { room: Room, peer: PeerId, nick: Option<Nick> },
    /// A member of a room has a new nickname, or its first known one.
    MemberRenamed { room: Room, peer: PeerId, nick: Nick },
    /// A member left a room.
    MemberLeft { room: Room, peer: PeerId, nick: Option<Nick>, reason: Departure },
    /// A member of a room is typing.
    RoomTyping { room: Room, peer: PeerId, nick: Option<Nick> },
    /// A chat message was received.
    Message(Message),
    /// A message other than chat was received, or another client of this node sent it.
    Data(Message),
    /// Messages of one room from before this node joined it, or from while the node was offline, the oldest
    /// first. One event has either chat with its attachments, or other data.
    ///
    /// A slow reader does not receive this event, and can ask for the history instead.
    History(Vec<Message>),
    /// A chat message was sent by another client of this node, or by this one, if it wants to receive its own.
    Said(Message),
    /// For terminals: this node has edited or deleted a message. The string is the message's former text.
    Withdrawn(String),
    /// Messages of an author will not be delivered: no reachable member has them, or the history dropped them
    /// before a slow reader got to them. `peer` is `None` for authors that do not number their messages.
    Gap {
        room: Room,
        peer: Option<PeerId>,
        nick: Option<Nick>,
        count: u32,
        /// Whether `nick` names a leaf. `peer` is then its hub.
        is_of_leaf: bool,
    },
    /// For a client that follows a room: a gap or an event with one message, and the cursor's step past it.
    ///
    /// A message that arrives too late to be in order has no step. A reader that wants batches receives a whole
    /// batch in place of one message.
    At(Arc<Event>, Option<Step>),
    /// Within [`Event::At`], for a client that follows a room with a filter: the cursor has passed messages of
    /// this author that the filter has rejected.
    Passed { room: Room, peer: PeerId },
    /// For a client that follows a room with its retained messages: the client has received all those that
    /// the node had at the start.
    RetainedEnd(Room),
    /// For the MQTT server: a message of the room that it follows.
    Envelope(Box<WholeEnvelope>),
    /// For the MQTT server: a member of its room is an MQTT broker with this name. `None` means that the
    /// member is not a broker.
    Broker(PeerId, Option<Nick>),
    /// A chat message was added to the outbox, where it waits until another member has it, or has changed its
    /// state there.
    Outbox(Box<OutboxMessage>),
    /// An event about direct messages.
    Mail(Box<MailEvent>),
    /// A file transfer has changed. If `is_progress`, only its offset has changed.
    Transfer { transfer: Box<Transfer>, is_progress: bool, pace: Box<Pace> },
    /// A pairing has finished. There is no event if its client cancelled it.
    Pairing(Box<PairOutcome>),
    /// The type of the node's NAT, as far as it is known now.
    Nat(NatSummary),
    /// Whether peers can dial this node, and at which addresses, according to peers that have tried.
    Reachability { verdict: Reachability, addrs: Vec<Multiaddr> },
    /// A command failed after its answer, or there is a problem that the user should know.
    Problem(String),
    /// The node has ended. This is the last event.
    Stopped,
}

/// A message as it was sent, which may be a batch of several payloads, with its place in the room's log.
#[derive(Clone, Debug)]
pub struct WholeEnvelope {
    pub message: Message,
    /// Of two retained messages with the same subject, the one with the higher rank wins. See
    /// [`Standing::rank`](warren_model::batch::Standing::rank).
    pub rank: u64,
    /// See [`Batch::winner_key`](crate::batch::Batch::winner_key).
    pub winner_key: u64,
    /// The cursor's step past the last payload. A late message can have one, with [`Step::is_late`] set.
    /// `None` for a late message outside the cursor's skipped ranges. In a log page, it has only the position.
    pub position: Option<Step>,
    /// The message's offsets in the room's log. Empty if it is not in the log.
    pub offsets: Range<u64>,
    /// The time since the message was sent, measured independently of the author's clock.
    pub age: Duration,
    /// Whether the message is from before this node joined the room, or from long ago.
    pub is_earlier: bool,
    /// Whether this is a retained message whose replacement has already been appended to the log.
    pub is_outdated: bool,
    /// For a late message, the indices of the payloads on whose subjects the reader may already have got a later one of
    /// the same author.
    pub overtaken: Vec<usize>,
    pub audience: Audience,
}

/// The MQTT sessions that get an envelope.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Audience {
    #[default]
    All,
    /// The envelope comes [ahead of the log](super::overtaking), and will come again from there.
    Clean,
    /// The clean sessions have got the envelope, or later ones of its author, ahead of the log.
    Persistent,
}

/// Why a member has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    /// The member has announced that it leaves.
    Goodbye,
    /// The member has stopped responding, or this node cannot reach it.
    Failure,
    /// The member or this node is no longer allowed in the room.
    Removed,
    /// The list of members was full.
    Displaced,
}

impl Departure {
    /// Returns the name in JSON.
    pub fn word(self) -> &'static str {
        match self {
            Departure::Goodbye => "goodbye",
            Departure::Failure => "failure",
            Departure::Removed => "removed",
            Departure::Displaced => "displaced",
        }
    }
}

/// Reports that the owners of a private room have changed, or that its recovery code was used.
#[derive(Clone, Debug)]
pub struct OwnersChanged {
    pub room: Room,
    pub added: Vec<PeerId>,
    pub removed: Vec<PeerId>,
    pub is_recovery: bool,
    /// A description for the user.
    pub message: String,
}

/// Wraps a part of a command or an answer, so that a build without private rooms has no code for it.
pub type IfPrivate<T> = Optional<Arc<T>, { PRIVATE.is_built as usize }>;

pub fn if_private<T>(value: T) -> IfPrivate<T> {
    let value = Arc::new(value);
    Optional::new(|| value.clone())
}

/// The identity and the addresses of the node.
#[derive(Clone, Debug)]
pub struct WhoAmI {
    /// The node's peer ID.
    pub peer: PeerId,
    /// The node's nickname.
    pub nick: Nick,
    /// The addresses that the node listens on.
    pub listening: Vec<Multiaddr>,
    /// The node's external addresses, as peers observe them or the user configures them.
    pub external: Vec<Multiaddr>,
    /// The addresses at which browsers can dial the node, and then its relays. Each ends with `/p2p/PEER`.
    pub browsers: Vec<Multiaddr>,
    /// Why the node does not offer WebTransport, although this build supports it.
    pub no_webtransport: Option<&'static str>,
    /// The joined rooms. A message without a room goes to the first.
    pub rooms: Vec<Room>,
}

/// How a pairing has ended.
#[derive(Clone, Debug)]
pub struct PairOutcome {
    /// The number that the node gave the pairing in its answer, which ties the outcome to its request.
    pub number: u32,
    /// The new contact with its local name, if the pairing has made one.
    pub contact: Option<(PeerId, Nick)>,
    /// The private room that both machines share as a result of this pairing.
    pub room: Option<Room>,
    /// Whether the contact, a permission or the room is missing or could not be stored.
    pub is_incomplete: bool,
    /// A text for the user, of one or more messages: who was paired with which permissions, or why nobody
    /// was.
    pub message: String,
}
