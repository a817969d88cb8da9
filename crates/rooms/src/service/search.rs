//! Searches a room's chat for words, one page of the history per command. The client sends the `Search` back
//! to continue. There is no index, since that would hold the words of private rooms in the clear.
//! Instead, the database's thread leaves out most messages that lack the words.

use warren_history::{Entry, Found, Query, Wanted};
use warren_model::{Room, Timestamp, cursor::author_of, envelope::peek, words::Words};
use warren_private::Source;

use super::{Rooms, presentation::messages_of, shared::Shared};
use crate::{
    answer::{RoomAnswer, RoomReply},
    error::RoomError,
    paging::Earlier,
    search::{Bookmark, Search},
};

impl Rooms {
    /// Scans the next page of the history, and answers with the updated search.
    pub fn scan(&mut self, mut search: Box<Search>, answer: RoomReply) {
        let shared = &mut self.shared;
        let room = match shared.resolve_readable_room(search.room.take(), &Earlier::Conversation) {
            // This node cannot read a private room that it only stores for others, or whose key it lacks.
            Ok(room)
                if shared.membership.privacy().is_keeper_of(&room)
                    || shared.membership.privacy().is_keyless(&room) =>
            {
                return answer.send(Err(shared.membership.privacy().why_closed(&room)));
            }
            Ok(room) => room,
            Err(refusal) => return answer.send(Err(refusal)),
        };
        search.room = Some(room.clone());
        let Bookmark { before, messages } = search.next.unwrap_or(Bookmark::before(0));
        // `messages` refers to the page's first entry, so the disk must not leave that out.
        let wanted = (messages == 0 && !search.words.is_empty()).then(|| Wanted::Words(search.words.clone()));
        let shortcuts = shared.shortcuts(&room, wanted);
        let on_found = move |room: &Room, found: Found, rooms: &mut Rooms| {
            // The user would mistake the hits in memory for those of the whole history.
            if found.is_disk_unreadable {
                let why = "the history on disk cannot be read; 'warren status' says what to do";
                return answer.send(Err(RoomError::File(why.into())));
            }
            search.next = scan_page(room, &mut search, &found, &rooms.shared);
            answer.send(Ok(RoomAnswer::Search(search)));
        };
        shared.log.query_with(&room, Query::Page { before, only_chat: true }, shortcuts, Box::new(on_found));
        self.route_answers();
    }
}

/// Adds the hits of a page to the search. Returns where the search continues, or `None` at the end of the
/// history.
fn scan_page(room: &Room, search: &mut Search, found: &Found, shared: &Shared) -> Option<Bookmark> {
    let mut next = search.next?;
    search.has_gap |= shared.lacks_messages_since(room, Timestamp::default())
        || found.entries.iter().any(|entry| shared.has_lost_key(room, entry));
    let muted: Vec<_> = shared.membership.moderation().muted().map(author_of).collect();
    for entry in &found.entries {
        if !muted.contains(&entry.author())
            && may_match(room, entry, &search.words, shared)
            && !shared.log.is_expired(room, entry, &shared.clocks)
        {
            // The file names of attachments are searched too.
            let has_attachments = true;
            let mut messages = messages_of(room, entry, &Earlier::Conversation, has_attachments, shared);
            // Skip the latest messages of this entry if an earlier command has scanned them already.
            messages.truncate(messages.len().saturating_sub(next.messages as usize));
            while let Some(message) = messages.pop() {
                // `take` adds the message to the hits if it matches, and returns `false` if it does not fit.
                if !search.add_if_match(message) {
                    return Some(next);
                }
                next.messages += 1;
            }
        }
        next = Bookmark { before: entry.page_key(), messages: 0 };
    }
    found.continues_at.map(|_| next)
}

/// Whether an entry may contain the words. This rules out most envelopes without decoding their author's key,
/// which takes longer than all the rest.
fn may_match(room: &Room, entry: &Entry, words: &Words, shared: &Shared) -> bool {
    let Some(data) = &entry.data else { return false };
    let private_rooms = &shared.membership.privacy().private_rooms;
    if words.is_empty() {
        true
    } else if private_rooms.has(room) {
        private_rooms
            .read(room, data, Source::Memory)
            .is_ok_and(|opened| peek::has_words(&opened.envelope, words))
    } else {
        peek::has_words(data, words)
    }
}
