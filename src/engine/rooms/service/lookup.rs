//! Finds the chat message that a user wants to reply to, edit or delete, for `Sending::revise`. The history
//! is searched page by page, on the disk if the node has one.

use async_channel::Sender;

use super::{
    Requester,
    presentation::{may_contain_message, messages_of},
    shared::Shared,
};
use crate::{
    base::model::{MessageId, Room, Timestamp, dating::Steady},
    engine::{
        api::{
            Answer, Earlier, Refusal, reply,
            revising::{FoundMessage, MessageSelector, ReviseAction, ReviseRequest},
        },
        rooms::history::query::{Found, Query},
    },
};

type Reply = Sender<Result<Answer, Refusal>>;

/// A search for a message, from the latest one backwards.
pub(crate) struct Lookup {
    request: ReviseRequest,
    answer: Reply,
    /// The `page_key` (shown time in milliseconds, timestamp and ID) of the entry before which the search
    /// continues. It starts after all entries.
    before: (u64, Timestamp, MessageId),
    /// Whether a message has matched, but is by another author. That decides which refusal the user gets.
    has_matched_other_author: bool,
    /// How many edits and deletions this node had sent when the search began. It shows later whether the
    /// message may have changed meanwhile. See [`FoundMessage::corrections`].
    corrections: u32,
}

/// Starts the search for the message of a request. `answer` gets the message or a refusal.
pub(super) fn look_up(request: ReviseRequest, corrections: u32, answer: Reply, shared: &mut Shared) {
    let room = match shared.membership.resolve_room(request.room.clone()) {
        Ok(room) => room,
        Err(refusal) => return reply(&answer, Err(refusal)),
    };
    let before = (u64::MAX, Timestamp::END, [0; _]);
    let mut lookup =
        Box::new(Lookup { request, answer, before, has_matched_other_author: false, corrections });
    if shared.log.has_disk() {
        return shared.log.query(&room, lookup.query(), Requester::Lookup(lookup));
    }
    loop {
        // With `Steady::MIN`, no entry is left out for having arrived too early.
        let found = shared.log.history().answer(&room, &lookup.query(), Steady::MIN);
        if search_page(&room, &mut lookup, &found, shared) {
            return;
        }
    }
}

/// Handles the disk's answer to the query of a lookup, and asks for the next page if that is needed.
pub(super) fn on_lookup(room: &Room, mut lookup: Box<Lookup>, found: &Found, shared: &mut Shared) {
    let is_answered = search_page(room, &mut lookup, found, shared);
    if !is_answered && !lookup.answer.is_closed() {
        shared.log.query(room, lookup.query(), Requester::Lookup(lookup));
    }
}

/// Searches a page. Returns whether the lookup is answered.
fn search_page(room: &Room, lookup: &mut Lookup, found: &Found, shared: &Shared) -> bool {
    let ReviseRequest { selector, action, .. } = &lookup.request;
    for entry in &found.entries {
        lookup.before = entry.page_key();
        let Some(data) = &entry.data else { continue };
        if shared.log.is_expired(room, entry, &shared.clocks) {
            continue;
        }
        if matches!(selector, MessageSelector::Id(id) if !may_contain_message(entry, id)) {
            continue;
        }
        let has_attachments = true;
        let mut messages =
            messages_of(room, entry, &Earlier::Conversation, has_attachments, shared).into_iter();
        let Some(message) = messages.rfind(|found_message| selector.fits(found_message)) else { continue };
        let is_own = message.author == Some(shared.membership.local());
        // A reply to the latest message means the latest message of somebody else. Only own messages can be
        // changed.
        let is_match = match action {
            ReviseAction::Reply(_) => !is_own || *selector != MessageSelector::Latest,
            ReviseAction::Edit(_) | ReviseAction::Delete => is_own,
        };
        if is_match {
            let found_message = FoundMessage {
                room: room.clone(),
                message,
                data: data.clone(),
                corrections: lookup.corrections,
            };
            reply(&lookup.answer, Ok(Answer::Found(Box::new(found_message))));
            return true;
        }
        lookup.has_matched_other_author = *selector != MessageSelector::Latest;
    }
    if found.continues_at.is_none() {
        let why = if lookup.has_matched_other_author {
            Refusal::NotAuthor(selector.to_string())
        } else {
            Refusal::NoSuchMessage(room.clone(), lookup.request.describe())
        };
        reply(&lookup.answer, Err(why));
    }
    found.continues_at.is_none()
}

impl Lookup {
    fn query(&self) -> Query {
        Query::Page { before: self.before, only_chat: true }
    }
}
