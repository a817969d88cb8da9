//! The results with which the rooms answer a client.

use std::time::Duration;

use libp2p::PeerId;
use warren_base::reply::Reply;
use warren_history::Walk;
use warren_model::{Message, MessageId, Nick, Pattern, Room, cursor::Cursor, event::OutboxMessage};

use crate::{error::RoomError, revising::FoundMessage, search::Search};

/// A room that the node is in.
#[derive(Clone, Debug)]
pub struct RoomInfo {
    /// The room's name.
    pub room: Room,
    /// Whether only invited peers can read the room.
    pub is_private: bool,
    /// The other members, with their nicknames.
    pub members: Vec<(PeerId, Option<Nick>)>,
    /// The number of peers in the room's gossipsub mesh.
    pub mesh: usize,
}

/// The result of [`Rooms::list_retained`](crate::Rooms::list_retained).
#[derive(Debug)]
pub enum Retained {
    /// The next retained messages and deletions, oldest first, and the walk from which to continue. Each
    /// entry is a message, its rank and its age. Of two messages with the same subject, the one with the
    /// higher rank wins. A message that the log has yet to get also has its
    /// [key](warren_model::batch::Batch::winner_key).
    Values(Vec<(Message, u64, Duration, Option<u64>)>, Box<Walk>),
    /// The hashes of the subjects of all retained messages, in ascending order.
    Subjects(Vec<u64>),
}

/// Takes the result of a request to the client that has made it.
pub(crate) type RoomReply = Reply<RoomAnswer, RoomError>;

/// The result of a request to the rooms.
#[derive(Debug)]
pub enum RoomAnswer {
    /// The request was carried out.
    Done,
    /// One message was sent.
    Sent { room: Room, id: MessageId },
    /// The messages with these IDs were sent. `refusal` says why the others were not.
    SentMessages { room: Room, ids: Vec<MessageId>, refusal: Option<Box<RoomError>>, is_brief: bool },
    /// The message to reply to, edit or delete.
    Found(Box<FoundMessage>),
    /// A message in the outbox was edited or deleted. `original` is its former text.
    Revised { answer: Box<RoomAnswer>, original: String },
    /// A message in the outbox.
    OutboxMessage(Box<OutboxMessage>),
    /// All messages in the outbox.
    Outbox(Vec<OutboxMessage>),
    /// A page of the history.
    History { room: Room, messages: Vec<Message>, has_gap: bool },
    /// A search that has made progress.
    Search(Box<Search>),
    /// The client follows the room from this cursor.
    Following(Room, Cursor, Option<Pattern>),
    /// The history of a room was deleted, with this many messages that no other member had.
    Forgotten(u64),
}
