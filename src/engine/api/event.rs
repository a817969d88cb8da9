//! What a node tells its clients by itself.

use std::{ops::Range, time::Duration};

use libp2p::{Multiaddr, PeerId};

use super::{
    OutboxLine, WhoAmI,
    mail::MailEvent,
    pairing::PairOutcome,
    roster::{IfPrivate, OwnersChanged},
    transfers::Transfer,
};
use crate::{
    base::model::{Message, Nick, Room, cursor::Step},
    net::nat::report::{NatSummary, Reachability},
};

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
    /// A private room has other owners, or its recovery code was used.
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
    /// Data was received, or another client of this node sent it.
    Data(Message),
    /// Messages of one room, either chat with its attachments or other data, from before this node joined it, or from while it
    /// had no connection; the oldest first.
    ///
    /// A reader that is too slow for them does not get them, and can ask for them (`Command::History`).
    History(Vec<Message>),
    /// A chat message was sent by another client of this node, or by this one, if it wants to receive its own.
    Said(Message),
    /// For terminals: this node has edited or deleted a line with this text.
    Withdrawn(String),
    /// Lines of an author will not be delivered: no member that this node reaches has them, or the reader was slower than
    /// the history is long. Without a peer: lines of authors that do not number them.
    Gap {
        room: Room,
        peer: Option<PeerId>,
        nick: Option<Nick>,
        count: u32,
        /// `nick` names a leaf, and `peer` is its hub.
        is_of_leaf: bool,
    },
    /// For a client that follows the room: a gap, or an event with one line, and the position behind it. A line that comes too
    /// late to be in order has none. A reader that wants batches gets them in place of a line.
    At(Box<Event>, Option<Step>),
    /// For a client that follows a room with its retained values: it has got all that the node had then.
    RetainedEnd(Room),
    /// For the MQTT server: a message of the room that it follows.
    Envelope(Box<WholeEnvelope>),
    /// For the MQTT server: a member of its room is a broker of this name, or is none.
    Broker(PeerId, Option<Nick>),
    /// A line of the outbox is new, or in a new state.
    Line(Box<OutboxLine>),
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

/// A message whose values are not unpacked.
#[derive(Clone, Debug)]
pub(crate) struct WholeEnvelope {
    pub(crate) message: Message,
    /// See [`Standing::rank`](crate::base::model::post::Standing::rank).
    pub(crate) rank: u64,
    /// Behind its last value. `None`: it comes too late to be in order.
    pub(crate) position: Option<Step>,
    /// Its offsets in the room's log. Empty if it has no place there.
    pub(crate) offsets: Range<u64>,
    /// For how long it has been on its way, whatever the author's clock shows.
    pub(crate) age: Duration,
    /// It is from before this node joined the room, or from long ago.
    pub(crate) is_earlier: bool,
    /// It is a retained value, and the one that has replaced it has been appended.
    pub(crate) is_outdated: bool,
}

/// Why a member has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Departure {
    Goodbye,
    /// It has gone silent, or this node cannot reach it.
    Failure,
    /// The member or this node may no longer be in the room.
    Removed,
    /// The list of members was full.
    Displaced,
}

impl Departure {
    /// The word for programs.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Departure::Goodbye => "goodbye",
            Departure::Failure => "failure",
            Departure::Removed => "removed",
            Departure::Displaced => "displaced",
        }
    }
}
