//! A client of the node that is bound to one room, used by [`Room`](super::Room) and by the MQTT server.
//!
//! Its methods wrap those of [`Handle`]. They return boxed futures that borrow nothing, so callers can store them.

use std::sync::Arc;

use smol::future::Boxed;
use warren_history::Walk;
use warren_model::{
    Content, Room,
    cursor::Cursor,
    leaf::{LeafRoom, LinkState},
    space::BrokerStorage,
};
use warren_rooms::{EventReader, Retained, SendMode, Start};

use crate::api::{Answer, Command, Handle, Refusal, typed::Joined};

/// The future answer to a command. The command is not sent until the future is first polled.
pub type Reply<T = Answer> = Boxed<Result<T, Refusal>>;

/// One client of the node, whose commands are handled in order. Clones count as the same client.
#[derive(Clone)]
pub struct RoomClient {
    node: Arc<Handle>,
    pub room: Room,
}

impl RoomClient {
    pub fn new(node: Handle, room: Room) -> Self {
        RoomClient { node: Arc::new(node), room }
    }

    /// Returns the handle of this client. A clone of the handle would count as another client.
    pub fn handle(&self) -> &Handle {
        &self.node
    }

    /// Sends a message in two steps. The outer future resolves once the command is queued, so that the caller can
    /// queue the next one. It yields the future of the answer.
    pub fn enqueue(&self, content: Content, mode: SendMode) -> Boxed<Result<Reply, Refusal>> {
        let node = self.node.clone();
        let command = Command::Send { room: Some(self.room.clone()), content }.in_mode(mode);
        Box::pin(async move {
            let answer = node.enqueue(command).await?;
            Ok(Box::pin(async move { answer.recv().await.unwrap_or(Err(Refusal::Ended)) }) as Reply)
        })
    }

    pub fn join(&self) -> Reply<Joined> {
        let RoomClient { node, room } = self.clone();
        Box::pin(async move { node.join_named(room).await })
    }

    /// Starts delivering the room's messages from `start` to the reader that [`Self::envelopes`] returned.
    /// The reply is the cursor from which delivery continues.
    pub fn follow(&self, start: Start) -> Reply<Cursor> {
        let RoomClient { node, room } = self.clone();
        let wants_retained = false;
        Box::pin(async move { node.follow(room, start, wants_retained, None).await })
    }

    /// Returns the next retained messages of `walk`, an iteration over all of them. Without a walk, returns
    /// the hashes of all their subjects. See [`Handle::retained`].
    pub fn retained(&self, walk: Option<Box<Walk>>) -> Reply<Retained> {
        let RoomClient { node, room } = self.clone();
        Box::pin(async move { node.retained(room, walk).await })
    }

    /// Returns the retained payload for each hash of a subject. See [`Handle::payloads`].
    pub fn payloads(&self, subjects: Vec<u64>) -> Reply<Vec<Vec<u8>>> {
        let RoomClient { node, room } = self.clone();
        Box::pin(async move { node.payloads(room, subjects).await })
    }

    /// Whether the node is in the room, and the room is public.
    pub fn is_public(&self) -> bool {
        // The flag is whether the room is private.
        matches!(self.node.room(Some(&self.room)), Some((_, false)))
    }

    /// Returns this node's state as a leaf, if it is one in this room. A leaf is no member, and takes part
    /// only through one member, its hub. See [`Handle::leaf`].
    pub fn leaf(&self) -> Option<LeafRoom> {
        self.node.leaf(&self.room)
    }

    /// Returns whether the links to this node's leaves or hub are up, if that may have changed since the
    /// previous call. See [`Handle::take_links`].
    pub fn take_links(&self) -> Option<Vec<LinkState>> {
        self.node.take_links()
    }

    /// Returns the latest state of the history for the MQTT server, if the node has a history.
    pub fn broker_storage(&self) -> Option<BrokerStorage> {
        self.node.broker_storage()
    }

    pub fn stop_node(&self) {
        self.node.stop();
    }

    /// Returns a reader of the node's events that receives whole envelopes, including this client's own and
    /// earlier ones. While it exists, other clients can send to this room without a peer.
    pub fn envelopes(&self) -> EventReader {
        self.node.subscribe_as_broker(self.room.clone())
    }

    /// Sends a command, and returns its answer.
    pub fn ask(&self, command: Command) -> Reply {
        let node = self.node.clone();
        Box::pin(async move { node.request(command).await })
    }
}
