//! Finds the chat message that a user wants to reply to, edit or delete, for `Sending::revise`. The history
//! is searched page by page, on the disk if the node has one.

use warren_history::{AFTER_ALL, Entry, Query};
use warren_model::{Message, Room};

use super::{
    presentation::{may_contain_message, messages_of},
    shared::Shared,
    tasks::{self, Task},
};
use crate::{
    answer::{RoomAnswer, RoomReply},
    error::RoomError,
    paging::Earlier,
    revising::{FoundMessage, MessageSelector, ReviseAction, ReviseRequest},
};

/// Starts the search for the message of a request. `answer` gets the message or a refusal. For `corrections`,
/// see [`FoundMessage::corrections`].
pub(super) fn look_up(request: ReviseRequest, corrections: u32, answer: RoomReply, shared: &mut Shared) {
    match shared.membership.resolve_room(request.room.clone()) {
        Ok(room) => tasks::answer(room, answer, |task| find(task, request, corrections), shared),
        Err(refusal) => answer.send(Err(refusal)),
    }
}

/// Searches the chat from the latest message backwards.
async fn find(task: Task, request: ReviseRequest, corrections: u32) -> Result<RoomAnswer, RoomError> {
    let ReviseRequest { selector, action, .. } = &request;
    let local = task.with(|_, rooms| rooms.shared.membership.local()).await;
    let mut refusal = RoomError::NoSuchMessage(task.room.clone(), request.describe());
    let mut next = Some(AFTER_ALL);
    while let Some(before) = next {
        let page = task.query(Query::Page { before, only_chat: true }).await;
        next = page.continues_after().map(Entry::page_key);
        for entry in page.entries {
            let Some(data) = entry.data.clone() else { continue };
            if matches!(selector, MessageSelector::Id(id) if !may_contain_message(&entry, id)) {
                continue;
            }
            let messages = task.with(move |room, rooms| unexpired_chat(room, &entry, &rooms.shared)).await;
            let Some(message) = messages.into_iter().rfind(|message| selector.fits(message)) else {
                continue;
            };
            let is_own = message.author == Some(local);
            // A reply to the latest message means the latest message of somebody else. Only own messages can
            // be changed.
            let is_match = match action {
                ReviseAction::Reply(_) => !is_own || *selector != MessageSelector::Latest,
                ReviseAction::Edit(_) | ReviseAction::Delete => is_own,
            };
            if is_match {
                return Ok(RoomAnswer::Found(Box::new(FoundMessage {
                    room: task.room,
                    message,
                    data,
                    corrections,
                })));
            }
            if *selector != MessageSelector::Latest {
                refusal = RoomError::NotAuthor(selector.to_string());
            }
        }
    }
    Err(refusal)
}

/// Returns the chat messages and attachments of an entry, unless the entry has expired.
fn unexpired_chat(room: &Room, entry: &Entry, shared: &Shared) -> Vec<Message> {
    if shared.log.is_expired(room, entry, &shared.clocks) {
        return Vec::new();
    }
    let has_attachments = true;
    messages_of(room, entry, &Earlier::Conversation, has_attachments, shared)
}
