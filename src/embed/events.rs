//! The events of a node other than messages: changes of connections, members and owners, and warnings.
//!
//! The public [`Event`] is a stable subset of the engine's events.

use std::{
    fmt,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
};

use futures::StreamExt;
use libp2p::{Multiaddr, PeerId};
use warren_model::event;
use warren_rooms::{EventReader, Item};

use super::{Peer, Warren};

/// The events of a node, from [`Warren::events`]. It is also a [`futures::Stream`].
#[must_use = "dropping it ends the events"]
pub struct Events {
    /// Keeps the node running.
    _node: Warren,
    events: EventReader,
}

/// Something that has happened to a node. Later releases may add variants and fields, so match with `..` and `_`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The node has started listening on an address, such as one at a relay.
    #[non_exhaustive]
    Listening {
        /// The address, which ends with the ID of this node.
        addr: Multiaddr,
    },
    /// The first connection to a peer is established.
    #[non_exhaustive]
    Connected {
        /// The connected peer.
        peer: PeerId,
        /// Whether the connection goes through a relay.
        is_relayed: bool,
    },
    /// The last connection to a peer is closed.
    #[non_exhaustive]
    Disconnected {
        /// The disconnected peer.
        peer: PeerId,
    },
    /// A private room that the node has joined can be read from now on, since a member was reached.
    #[non_exhaustive]
    RoomOpened {
        /// The name of the room.
        room: String,
    },
    /// A private room has gained or lost an owner (a member that may invite and remove others), or its
    /// recovery code, a secret that makes any node an owner, was used.
    #[non_exhaustive]
    OwnersChanged {
        /// The name of the room.
        room: String,
        /// A human-readable description of the change. [`Room::roster`](crate::Room::roster) lists the owners.
        text: String,
    },
    /// A member of a room is online.
    #[non_exhaustive]
    MemberJoined {
        /// The name of the room.
        room: String,
        /// The member, whose nickname may not be known yet.
        member: Peer,
    },
    /// A member has a new nickname, or its first known one.
    #[non_exhaustive]
    MemberRenamed {
        /// The name of the room.
        room: String,
        /// The member, with its new nickname.
        member: Peer,
    },
    /// A member has left a room, or is offline.
    #[non_exhaustive]
    MemberLeft {
        /// The name of the room.
        room: String,
        /// The member that has left.
        member: Peer,
    },
    /// There is a problem that the user should know of, such as that this node was removed from a room.
    #[non_exhaustive]
    Warning {
        /// A human-readable description of the problem.
        text: String,
    },
    /// The reader was too slow, and events were dropped here.
    #[non_exhaustive]
    Lagged {
        /// The number of dropped events.
        count: usize,
    },
}

impl Events {
    /// Waits for the next event. Returns `None` once the node has stopped.
    ///
    /// Dropping the future loses nothing, so you can use it in a `select!`.
    pub async fn next(&mut self) -> Option<Event> {
        StreamExt::next(self).await
    }

    pub(super) fn new(node: Warren) -> Self {
        let (_, events) = node.handle().subscribe_to(|event| convert(event).is_some());
        Events { _node: node, events }
    }
}

impl futures::Stream for Events {
    type Item = Event;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Event>> {
        let Some(item) = ready!(pin!(self.events.recv()).poll(cx)) else { return Poll::Ready(None) };
        Poll::Ready(match item {
            // This is never `None`, because the filter in `new` admits only events that convert.
            Item::Event(event) => convert(&event),
            Item::Missed(count) => Some(Event::Lagged { count }),
        })
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").finish_non_exhaustive()
    }
}

/// Returns the public form of an engine event, or `None` if the library does not expose it.
fn convert(event: &event::Event) -> Option<Event> {
    Some(match event {
        event::Event::Listening(addr) => Event::Listening { addr: addr.clone() },
        event::Event::PeerConnected { peer, is_relayed, .. } => {
            Event::Connected { peer: *peer, is_relayed: *is_relayed }
        }
        event::Event::PeerDisconnected { peer, .. } => Event::Disconnected { peer: *peer },
        event::Event::RoomOpened(room) => Event::RoomOpened { room: room.to_string() },
        event::Event::MemberJoined { room, peer, nick } => {
            Event::MemberJoined { room: room.to_string(), member: Peer::new(*peer, nick.clone()) }
        }
        event::Event::MemberRenamed { room, peer, nick } => {
            Event::MemberRenamed { room: room.to_string(), member: Peer::new(*peer, Some(nick.clone())) }
        }
        event::Event::MemberLeft { room, peer, nick, .. } => {
            Event::MemberLeft { room: room.to_string(), member: Peer::new(*peer, nick.clone()) }
        }
        event::Event::OwnersChanged(changed) => {
            let changed = changed.get()?;
            Event::OwnersChanged { room: changed.room.to_string(), text: changed.message.clone() }
        }
        event::Event::Problem(text) => Event::Warning { text: text.clone() },
        _ => return None,
    })
}

impl Warren {
    /// Subscribes to the events about connections and members that occur from now on.
    pub fn events(&self) -> Events {
        Events::new(self.clone())
    }
}
