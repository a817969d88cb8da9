//! Turns stored messages into what frontends show: with current names, with quotes, and without the messages
//! of muted peers. The readers, the listings of the history and the searches all use it.
//!
//! An *entry* is a signed envelope as the history stores it, and a *post* is its decoded form. Either can
//! have several *lines*, which are single messages. A *leaf* is a device that reaches the room only through
//! one member, its *hub*, which publishes the leaf's messages.

use super::{privacy::decode_post, shared::Shared};
use crate::{
    base::{
        features,
        model::{
            Content, Message, MessageId, Room, Timestamp,
            links::LineRef,
            post::{Origin, Post},
        },
    },
    engine::{
        api::Earlier,
        rooms::{
            history::{Entry, limits::QUERY_ENTRIES},
            limits,
        },
    },
};

/// Prepares a post for the frontends. The post of a muted peer loses its name and its message.
pub(super) fn present(room: &Room, post: &mut Post, shared: &Shared) {
    post.nick = shared.membership.shown_name(room, &post.author, post.nick.take());
    if shared.membership.moderation().is_muted(&post.author)
        || post.message.as_ref().is_some_and(|message| is_of_muted_leaves(room, message, shared))
    {
        post.message = None;
    }
    // For a retained value: whether it has won or lost against the other values of its subject.
    post.standing = shared.log.standing(room, post, &shared.clocks);
    let is_earlier = post.is_earlier();
    if let Some(message) = &mut post.message {
        message.nick = post.nick.clone();
        if let Some(links) = &mut message.links {
            // An edited line is shown under the ID of its original.
            message.id = links.original.unwrap_or(message.id);
            links.quote = match links.reply {
                Some(line) if features::HAS_EDITING => quote(room, line, post.time, shared),
                _ => None,
            };
        }
        if is_earlier {
            unmark_if_superseded(message, post.time, shared);
        }
    }
}

/// Whether this hub has published a message for its leaves, and all of those leaves are muted.
fn is_of_muted_leaves(room: &Room, message: &Message, shared: &Shared) -> bool {
    let membership = &shared.membership;
    let Some(data) = message.content.data() else { return false };
    // Only a message that has crossed between a hub and a leaf has `taken_ms`.
    features::LEAVES.is_built
        && message.taken_ms.is_some()
        && message.author == Some(membership.local())
        && data.values().all(|value| membership.moderation().is_of_muted_leaf(room, value.subject))
}

/// Clears the retained flag of a value from the history, unless the value is still its subject's current one.
fn unmark_if_superseded(message: &mut Message, time: Timestamp, shared: &Shared) {
    if let Content::Data(data) = &mut message.content {
        // An empty value is a deletion.
        data.is_retained &= !data.bytes.is_empty()
            && shared.log.history().is_retained_value(&message.room, time, &message.id);
    }
}

/// Returns the lines of a stored envelope that match `wanted`, the oldest first. With `has_attachments`, a
/// message with an attachment is returned whether or not it matches.
pub(super) fn lines_of(
    room: &Room,
    entry: &Entry,
    wanted: &Earlier,
    has_attachments: bool,
    shared: &Shared,
) -> Vec<Message> {
    let mut lines = Vec::new();
    let Some(mut post) =
        decode_post(&shared.membership.privacy().private_rooms, room, entry, Origin::Earlier)
    else {
        return lines;
    };
    present(room, &mut post, shared);
    let Some(message) = post.message.filter(|message| message.corrects().is_none()) else { return lines };
    if has_attachments && message.content.attachment().is_some() {
        lines.push(*message);
    } else if message.content.is_chat() == matches!(wanted, Earlier::Conversation) {
        message.unpack(&mut |line| {
            // An envelope from before a leaf was muted can have the lines of other leaves, too.
            if wanted.includes(&line.content) && !is_of_muted_leaves(room, line, shared) {
                lines.push(line.clone());
            }
        });
    }
    lines
}

/// Returns an excerpt of a line, if the line is in memory. `reply` is the timestamp of the line that quotes
/// it.
fn quote(room: &Room, line: LineRef, reply: Timestamp, shared: &Shared) -> Option<Message> {
    let history = shared.log.history();
    let mut nearby_entries = history.entries(room, Timestamp::from_ms(line.time_ms.min(Timestamp::END.ms())));
    if line.time_ms == 0 {
        // The reference has no time, so the iterator starts at the oldest entry. Skip ahead to the last
        // `QUERY_ENTRIES` entries before the reply.
        let entries_before_reply = nearby_entries.len() - history.entries(room, reply).len();
        if let Some(last_skipped) = entries_before_reply.checked_sub(QUERY_ENTRIES + 1) {
            nearby_entries.nth(last_skipped);
        }
    }
    let is_candidate = |entry: &&Entry| {
        let fits_time = line.time_ms == 0 || line.time_ms == entry.shown_ms();
        entry.is_chat() && may_contain_line(entry, &line.id) && fits_time
    };
    nearby_entries.take(QUERY_ENTRIES).filter(is_candidate).find_map(|entry| {
        let mut post = decode_post(&shared.membership.privacy().private_rooms, room, entry, Origin::Earlier)?;
        // A quote has no quote of its own.
        if let Some(links) = &mut post.message.as_mut()?.links {
            links.reply = None;
        }
        present(room, &mut post, shared);
        let mut found = None;
        post.message?.unpack(&mut |other| {
            if other.id == line.id {
                found = Some(excerpt(other));
            }
        });
        found
    })
}

/// Completes the quotes in a page of the history from the page itself, since the memory has only the latest
/// lines.
pub(super) fn fill_quotes_from_page(lines: &mut [Message]) {
    for at in 0..lines.len() {
        let (earlier, rest) = lines.split_at_mut(at);
        if let Some(links) = rest[0].links.as_mut().filter(|links| links.quote.is_none())
            && let Some(reply) = links.reply
        {
            links.quote =
                earlier.iter().rev().take(QUERY_ENTRIES).find(|line| line.id == reply.id).map(excerpt);
        }
    }
}

/// Whether an entry may hold the line with an ID, and so is worth decoding. The IDs of the lines in one entry
/// differ only in the last two of their 32 bytes. An edited line (`revision > 0`) always qualifies, since its
/// original ID is inside the envelope.
pub(super) fn may_contain_line(entry: &Entry, id: &MessageId) -> bool {
    entry.revision > 0 || entry.id[..30] == id[..30]
}

/// Shortens a message to the beginning of its first line.
fn excerpt(line: &Message) -> Message {
    let full_text = line.words();
    let mut text: String =
        full_text.lines().next().unwrap_or_default().chars().take(limits::QUOTE_CHARS).collect();
    if text.len() < full_text.trim_end().len() {
        text.push('…');
    }
    Message { content: Content::Text(text), links: None, ..line.clone() }
}
