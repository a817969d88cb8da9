//! One slice of a search. There is no index, since that would hold the words of private rooms in the clear.

use async_channel::Sender;

use super::{Asker, Rooms};
use crate::{
    base::model::{Room, cursor::author_of, words::Words},
    engine::{
        api::{
            Answer, Earlier, Refusal, reply,
            search::{Bookmark, Search},
        },
        rooms::{
            envelope::peek,
            history::{
                Entry,
                query::{Found, Query},
            },
            private::Source,
        },
    },
};

impl Rooms {
    /// Scans the next page of the history, and answers with the search.
    pub(crate) fn scan(&mut self, mut search: Box<Search>, answer: Sender<Result<Answer, Refusal>>) {
        let room = match self.named(search.room.take()) {
            Ok(room) if self.privacy.is_kept(&room) || self.privacy.is_keyless(&room) => {
                return reply(&answer, Err(self.privacy.why_closed(&room)));
            }
            Ok(room) => room,
            Err(refusal) => return reply(&answer, Err(refusal)),
        };
        search.room = Some(room.clone());
        let before = search.next.unwrap_or(Bookmark::before(0)).before;
        self.query(&room, Query::Page { before, is_chat: true }, Asker::Search(search, answer));
    }

    /// Takes the hits of that page. Returns where the search goes on.
    pub(super) fn scan_page(&self, room: &Room, search: &mut Search, found: &Found) -> Option<Bookmark> {
        let mut next = search.next?;
        let muted: Vec<_> = self.moderation.muted().map(author_of).collect();
        for entry in &found.entries {
            if !muted.contains(&entry.author())
                && self.may_match(room, entry, &search.words)
                && !self.is_expired(room, entry)
            {
                let mut lines = self.lines_of(room, entry, &Earlier::Conversation, true);
                lines.truncate(lines.len().saturating_sub(next.lines as usize));
                while let Some(line) = lines.pop() {
                    if !search.take(line) {
                        return Some(next);
                    }
                    next.lines += 1;
                }
            }
            next = Bookmark { before: entry.page_key(), lines: 0 };
        }
        found.next.map(|_| next)
    }

    /// Rules out most envelopes without decoding their author's key, which takes longer than all the rest.
    fn may_match(&self, room: &Room, entry: &Entry, words: &Words) -> bool {
        let (Some(data), keys) = (&entry.data, &self.privacy.keys) else { return false };
        match keys.has(room) {
            _ if words.is_empty() => true,
            true => keys
                .read(room, data, Source::Memory)
                .is_ok_and(|opened| peek::has_words(&opened.envelope, words)),
            false => peek::has_words(data, words),
        }
    }
}
