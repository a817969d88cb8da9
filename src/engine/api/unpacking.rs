//! The lines of a post, and the events by which readers get them. Pure.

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

/// The event that shows a message.
pub(super) fn event_of(message: &Message, origin: Origin) -> Event {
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

/// Visits the lines of a post as frontends show them, each with the position behind it.
pub(super) fn each_line(post: &Post, end: Position, visit: &mut dyn FnMut(&Message, Position)) {
    let Some(message) = &post.message else { return };
    let mut count = 0;
    message.unpack(&mut |line| {
        count += 1;
        // A batch without a valid value is shown whole.
        visit(line, if line.content.batch().is_some() { end } else { end.before(post.lines - count) });
    });
}
