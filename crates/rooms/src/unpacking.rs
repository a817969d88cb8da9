//! Converts a message of a room's log to the event for its readers.

use warren_model::{Message, batch::Origin, event::Event, features, leaf};

/// Returns the event that delivers a message. A report of lost messages from a leaf or its hub becomes an
/// `Event::Gap`.
pub(crate) fn event_of(message: &Message, origin: Origin) -> Event {
    // `lost_messages` is set only for such a report. `device` is the leaf's name, or `None` if the hub
    // reports.
    if features::LEAVES.is_built
        && let Some(count) = message.lost_messages()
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
