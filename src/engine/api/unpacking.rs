//! Converts a post, which is an entry of a room's log, to single messages and to the events for readers.
//!
//! The *log* has a room's messages in the order in which this node delivers them. One post can be a *batch*
//! of several messages (*lines*). A *leaf* is a device that takes part in a room through one member, its
//! *hub*.

use super::Event;
use crate::base::{
    features,
    model::{
        Message,
        cursor::Position,
        leaf,
        post::{Origin, Post},
    },
};

/// Returns the event that delivers a message. A report of lost messages from a leaf or its hub becomes an
/// `Event::Gap`.
pub(super) fn event_of(message: &Message, origin: Origin) -> Event {
    // `lost_lines` is set only for such a report. `device` is the leaf's name, or `None` if the hub reports.
    if features::LEAVES.is_built
        && let Some(count) = message.lost_lines()
    {
        let nick = message.device().unwrap_or(leaf::HUB).parse().ok();
        let is_of_leaf = message.device().is_some();
        return Event::Gap { room: message.room.clone(), peer: message.author, nick, count, is_of_leaf };
    }
    let message = message.clone();
    match origin {
        Origin::Earlier => Event::History(vec![message]),
        _ if !message.content.is_chat() => Event::Data(message),
        Origin::Client(_) | Origin::Configuration => Event::Said(message),
        Origin::Gossip | Origin::Recovered => Event::Message(message),
    }
}

/// Visits each message of a post, with the position that a reader has reached after that message. `end` is
/// the position after the whole post.
pub(super) fn each_line(post: &Post, end: Position, visit: &mut dyn FnMut(&Message, Position)) {
    let Some(message) = &post.message else { return };
    let mut count = 0;
    message.unpack(&mut |line| {
        count += 1;
        // `unpack` passes on the batch itself if it has no valid payload. That one message then stands for
        // all lines of the post.
        visit(line, if line.content.batch().is_some() { end } else { end.before(post.lines - count) });
    });
}
