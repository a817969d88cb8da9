//! Turns stored messages into what frontends show: with current names, with quotes, and without repeats and
//! the messages of muted peers. The readers, the listings of the history and the searches all use it.

use warren_history::{Entry, limits::QUERY_ENTRIES};
use warren_model::{
    Content, Message, MessageId, MessageRef, Room, Timestamp,
    batch::{Batch, Origin},
    features,
};

use super::{privacy::decode_batch, repeats, shared::Shared};
use crate::paging::Earlier;

/// Maximum characters of a quote: enough to recognise a message, within one line of a terminal.
const QUOTE_CHARS: usize = 50;

/// Decodes a stored message, and [presents](present) it.
pub(super) fn presented_batch(room: &Room, entry: &Entry, origin: Origin, shared: &Shared) -> Option<Batch> {
    let mut batch = decode_batch(&shared.membership.privacy().private_rooms, room, entry, origin)?;
    present(room, &mut batch, shared);
    Some(batch)
}

/// Decodes and presents the current retained value of a subject, even if it repeats an earlier message.
pub(super) fn presented_value(room: &Room, entry: &Entry, shared: &Shared) -> Option<Batch> {
    let mut batch = decode_batch(&shared.membership.privacy().private_rooms, room, entry, Origin::Earlier)?;
    present_with_repeats(room, &mut batch, shared);
    Some(batch)
}

/// Prepares a batch for the frontends. The batch of a muted peer loses its name and its message, and
/// that of a removed device its message. Messages that the log has twice stay only in their first batch.
pub(super) fn present(room: &Room, batch: &mut Batch, shared: &Shared) {
    present_with_repeats(room, batch, shared);
    repeats::hide(room, batch, shared);
    if features::LEAVES.is_built {
        repeats::hide_outdated_setting(room, batch, shared);
    }
}

fn present_with_repeats(room: &Room, batch: &mut Batch, shared: &Shared) {
    batch.nick = shared.membership.names().shown_in(room, &batch.author, batch.nick.take());
    if shared.membership.moderation().is_muted(&batch.author)
        || shared.membership.is_from_shut_out(batch)
        || batch.message.as_ref().is_some_and(|message| is_of_muted_leaves(room, message, shared))
    {
        batch.message = None;
    }
    // For a retained value: whether it has won or lost against the other values of its subject.
    batch.standing = shared.log.standing(room, batch, &shared.clocks);
    let is_earlier = batch.is_earlier();
    if let Some(message) = &mut batch.message {
        message.nick = batch.nick.clone();
        // A leaf signs its hub's loss reports itself.
        if features::LEAVES.is_built
            && let Some(leaf) = shared.membership.leaf(room)
            && message.lost_messages().is_some()
        {
            message.author = Some(leaf.hub);
        }
        if let Some(links) = &mut message.links {
            // An edited message is shown under the ID of its original.
            message.id = links.original.unwrap_or(message.id);
            links.quote = match links.reply {
                Some(quoted) if features::HAS_EDITING => quote(room, quoted, batch.time, shared),
                _ => None,
            };
        }
        if is_earlier {
            unmark_if_superseded(message, batch.time, shared);
        }
    }
    repeats::identify(room, batch, shared);
}

/// [Presents](present) a batch that has just arrived.
pub(super) fn present_new(room: &Room, batch: &mut Batch, shared: &Shared) {
    // A removed device whose clock is behind dates a new message before its removal.
    if !batch.is_earlier() && shared.membership.is_shut_out(&batch.author) {
        batch.message = None;
    }
    present(room, batch, shared);
    if features::LEAVES.is_built {
        repeats::mark_overtaken(room, batch, shared);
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

/// Returns the messages of a stored envelope that match `wanted`, the oldest first. With `has_attachments`, a
/// message with an attachment is returned whether or not it matches.
pub(super) fn messages_of(
    room: &Room,
    entry: &Entry,
    wanted: &Earlier,
    has_attachments: bool,
    shared: &Shared,
) -> Vec<Message> {
    let mut messages = Vec::new();
    let batch = match wanted {
        Earlier::Retained(_) => presented_value(room, entry, shared),
        _ => presented_batch(room, entry, Origin::Earlier, shared),
    };
    let Some(batch) = batch else { return messages };
    let Some(message) = batch.message.filter(|message| message.corrects().is_none()) else { return messages };
    if has_attachments && message.content.attachment().is_some() {
        messages.push(*message);
    } else if message.content.is_chat() == matches!(wanted, Earlier::Conversation) {
        message.unpack(&mut |single| {
            // An envelope from before a leaf was muted can have the messages of other leaves, too.
            if wanted.includes(&single.content) && !is_of_muted_leaves(room, single, shared) {
                messages.push(single.clone());
            }
        });
    }
    messages
}

/// Returns an excerpt of a message, if the message is in memory. `reply` is the timestamp of the message that
/// quotes it.
fn quote(room: &Room, quoted: MessageRef, reply: Timestamp, shared: &Shared) -> Option<Message> {
    let history = shared.log.history();
    let mut nearby_entries =
        history.entries(room, Timestamp::from_ms(quoted.time_ms.min(Timestamp::END.ms())));
    if quoted.time_ms == 0 {
        // The reference has no time, so the iterator starts at the oldest entry. Skip ahead to the last
        // `QUERY_ENTRIES` entries before the reply.
        let entries_before_reply = nearby_entries.len() - history.entries(room, reply).len();
        if let Some(last_skipped) = entries_before_reply.checked_sub(QUERY_ENTRIES + 1) {
            nearby_entries.nth(last_skipped);
        }
    }
    let is_candidate = |entry: &&Entry| {
        let fits_time = quoted.time_ms == 0 || quoted.time_ms == entry.shown_ms();
        entry.is_chat() && may_contain_message(entry, &quoted.id) && fits_time
    };
    nearby_entries.take(QUERY_ENTRIES).filter(is_candidate).find_map(|entry| {
        let mut batch =
            decode_batch(&shared.membership.privacy().private_rooms, room, entry, Origin::Earlier)?;
        // A quote has no quote of its own.
        if let Some(links) = &mut batch.message.as_mut()?.links {
            links.reply = None;
        }
        present(room, &mut batch, shared);
        let mut found = None;
        batch.message?.unpack(&mut |other| {
            if other.id == quoted.id {
                found = Some(excerpt(other));
            }
        });
        found
    })
}

/// Completes the quotes in a page of the history from the page itself, since the memory has only the latest
/// messages.
pub(super) fn fill_quotes_from_page(messages: &mut [Message]) {
    for at in 0..messages.len() {
        let (earlier, rest) = messages.split_at_mut(at);
        if let Some(links) = rest[0].links.as_mut().filter(|links| links.quote.is_none())
            && let Some(reply) = links.reply
        {
            links.quote =
                earlier.iter().rev().take(QUERY_ENTRIES).find(|message| message.id == reply.id).map(excerpt);
        }
    }
}

/// Whether an entry may hold the message with an ID, and so is worth decoding. The IDs of the messages in one
/// entry differ only in the last two of their 32 bytes. An edited message (`revision > 0`) always qualifies,
/// since its original ID is inside the envelope.
pub(super) fn may_contain_message(entry: &Entry, id: &MessageId) -> bool {
    entry.revision > 0 || entry.id[..30] == id[..30]
}

/// Shortens a message to the beginning of its first message.
fn excerpt(message: &Message) -> Message {
    let full_text = message.words();
    let mut text: String = full_text.lines().next().unwrap_or_default().chars().take(QUOTE_CHARS).collect();
    if text.len() < full_text.trim_end().len() {
        text.push('…');
    }
    Message { content: Content::Text(text), links: None, ..message.clone() }
}
