//! Gives a room's retained values to a reader or a client, a bounded part at a time so that the node is not
//! blocked. A *retained* value is the current one of its subject, and an empty one is a *deletion*. A `Walk`
//! records how far the recipient has come. It goes in *passes*: the first covers all values, and each later
//! one those that have arrived since. A *reader* follows the room, and its `Feed` is its state there.

use crate::{
    base::model::{
        Content, Room,
        post::{Origin, Post},
    },
    engine::{
        api::{Refusal, feed::Feed, internal::Retained, queue::Queue, walk::Walk},
        limits::FEED_BYTES,
        rooms::{
            history::Entry,
            limits,
            service::{presentation::present, privacy::decode_post, shared::Shared},
        },
    },
};

/// Gives a reader some retained values, if it wants any. Returns whether the reader now has all of them.
pub(super) fn give_retained(feed: &mut Feed, queue: &mut Queue, shared: &Shared) -> bool {
    let Some(previous_walk) = feed.walk() else { return true };
    let room = &feed.room.clone();
    let state = shared.log.logged(room);
    let history = shared.log.history();
    let mut give = |post: Post, entry: &Entry| {
        let data = post.message.as_ref().and_then(|message| message.content.data());
        // Pass on a value always, but a deletion only if the reader may have got a value to delete. The
        // history numbers retained values as they arrive, and `first_serial` is the number of this subject's
        // first value. So the test is whether the subject existed during an earlier pass.
        let is_value = data.is_some_and(|data| !data.bytes.is_empty());
        if is_value || previous_walk.was_in_earlier_pass(entry.first_serial, history.serial) {
            let is_on_disk = shared.log.has_disk()
                && !shared.log.is_expired(room, entry, &shared.clocks)
                && state.is_some_and(|state| state.order.ledger.has(entry.author(), entry.place));
            let is_stored = is_on_disk || history.is_message(room, entry.time, &entry.id);
            feed.queue_retained(&post, &entry.line_info(), is_stored, queue);
        }
        !queue.is_filled()
    };
    let walk = continue_walk(room, previous_walk, &mut give, shared);
    feed.on_walked(walk, queue);
    walk.bookmark.is_none()
}

/// Returns the next retained values and deletions of a walk. Without a walk, returns the subjects of all
/// retained values.
pub(crate) fn list_retained(
    room: Room,
    walk: Option<Walk>,
    shared: &mut Shared,
) -> Result<Retained, Refusal> {
    let room = shared.membership.resolve_room(Some(room))?;
    let mut messages = Vec::new();
    let Some(walk) = walk else { return Ok(Retained::Subjects(shared.log.history().subjects(&room))) };
    shared.want_history(&room);
    let mut collect = |post: Post, _: &Entry| {
        let age = shared.log.age_of(&room, &post, &shared.clocks);
        if let Some(message) = post.message {
            messages.push((*message, post.standing.rank, age));
        }
        true
    };
    let walk = continue_walk(&room, walk, &mut collect, shared);
    Ok(Retained::Values(messages, Box::new(walk)))
}

/// Passes the next retained values and deletions to `recipient`, until it returns `false` or this turn's work
/// is done. Returns how far the walk has come.
fn continue_walk(
    room: &Room,
    mut walk: Walk,
    recipient: &mut dyn FnMut(Post, &Entry) -> bool,
    shared: &Shared,
) -> Walk {
    let history = shared.log.history();
    // Counted in scanned entries. Decoding costs extra, and `FEED_BYTES` of payload use up a whole turn.
    let mut work = 0;
    for entry in history.retained_after(room, &walk.begin(history.serial)) {
        walk.bookmark = Some((entry.time, entry.id));
        work += 1;
        if walk.has(entry.serial, history.serial)
            && let Some(mut post) =
                decode_post(&shared.membership.privacy().private_rooms, room, entry, Origin::Earlier)
        {
            present(room, &mut post, shared);
            if let Some(Content::Data(data)) = post.message.as_mut().map(|message| &mut message.content) {
                data.is_retained = true;
                let bytes_per_scan = FEED_BYTES / limits::FEED_SCANS_PER_TURN;
                work += limits::FEED_DECODE_COST + data.bytes.len() / bytes_per_scan;
            }
            if !recipient(post, entry) {
                return walk;
            }
        }
        if work > limits::FEED_SCANS_PER_TURN {
            return walk;
        }
    }
    // The pass is complete. The next one begins with the values that have arrived during this one.
    Walk { bookmark: None, from: Some(walk.until), ..walk }
}
