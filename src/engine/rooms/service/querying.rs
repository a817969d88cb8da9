//! Queries of the history: the memory answers at once, and the disk a moment later.

use super::{Asker, Rooms, storing::Store};
use crate::{
    base::{
        features,
        model::{Room, Timestamp, dating::Steady},
    },
    engine::{
        api::{Answer, Refusal, reply},
        rooms::history::{
            Entry,
            query::{Found, Query},
        },
    },
};

impl Rooms {
    pub(super) fn query(&mut self, room: &Room, query: Query, asker: Asker) {
        let Some(store) = self.memory.store_mut() else {
            return self.on_found(room, asker, self.find(room, &query, Steady::MIN));
        };
        let since = if let Asker::Reader(page) = &asker { page.since } else { Steady::MIN };
        store.flush(room, &self.joined);
        store.archive.ask(room, query.clone(), since, (room.clone(), query, asker));
    }

    /// `found`: `None` if the disk cannot be read.
    pub(super) fn on_disk_answer(&mut self, room: &Room, query: &Query, asker: Asker, found: Option<Found>) {
        let Some(store) = self.memory.store() else { return };
        // The little that the memory has must not pass for the whole history.
        if let (Asker::Search(_, answer), None) = (&asker, &found) {
            let why = "the history on disk cannot be read; 'warren status' says what to do";
            return reply(answer, Err(Refusal::File(why.into())));
        }
        if let (Query::Runs(_), Some(found), Some(state)) = (query, &found, self.joined.get_mut(room)) {
            found.runs.iter().for_each(|run| state.order.ledger.merge(run.clone()));
            state.order.ledger.floors.clone_from(&found.floors);
        }
        let mut found = match found {
            Some(found) if store.archive.has_failed() => self.add_unstored(room, query, found, store),
            Some(found) => found,
            None => self.find(room, query, Steady::MIN),
        };
        store.update(room, &mut found.entries);
        self.on_found(room, asker, found);
    }

    /// The answer of the memory, with the messages that have arrived since a time.
    fn find(&self, room: &Room, query: &Query, since: Steady) -> Found {
        match (query, self.joined.get(room)) {
            (Query::Changed { after, since }, Some(state)) => state.order.ledger.changed(*after, *since),
            _ => self.memory.history.answer(room, query, since),
        }
    }

    /// Completes the answer of a disk that cannot be written.
    fn add_unstored(&self, room: &Room, query: &Query, mut found: Found, store: &Store) -> Found {
        let (counts, committed) = (store.archive.counts(room), store.archive.committed);
        let unstored = match *query {
            Query::Turns(from) => self.find(room, &Query::Turns(from.max(counts.turns)), Steady::MIN),
            Query::Changed { after, since } => {
                self.find(room, &Query::Changed { after: after.max(counts.changes), since }, committed)
            }
            _ => self.find(room, query, committed),
        };
        // A page has the latest messages first.
        if matches!(query, Query::Page { .. }) && !unstored.entries.is_empty() {
            return Found { next: Some(Timestamp::default()), ..unstored };
        }
        if found.next.is_none() {
            found.entries.retain(|entry| unstored.entries.iter().all(|other| other.id != entry.id));
            found.runs.retain(|run| unstored.runs.iter().all(|other| other.id() != run.id()));
            found.next = unstored
                .entries
                .first()
                .map(|entry| entry.time)
                .or(unstored.runs.first().map(|run| run.time));
        }
        if found.entries.is_empty() && found.runs.is_empty() { unstored } else { found }
    }

    fn on_found(&mut self, room: &Room, asker: Asker, found: Found) {
        match asker {
            Asker::Exchange(errand, end) => self.supply(*errand, Some(found), end),
            Asker::Reader(page) => self.pages.push(page.filled(found)),
            _ if !features::HISTORY.is_built => {}
            Asker::Listing(mut listing, answer) => match self.list_on(room, &mut listing, &found) {
                Some(messages) => reply(&answer, Ok(Answer::History(room.clone(), messages))),
                None if answer.is_closed() => {}
                None => self.query(room, listing.query(), Asker::Listing(listing, answer)),
            },
            Asker::Search(mut search, answer) => {
                search.next = self.scan_page(room, &mut search, &found);
                reply(&answer, Ok(Answer::Search(search)));
            }
            Asker::Backlog { is_chat, turns } => {
                let is_meant = |entry: &Entry| {
                    entry.is_chat() == is_chat && entry.turn.is_some_and(|turn| turn.0 < turns)
                };
                for entry in found.entries.into_iter().rev().filter(is_meant) {
                    self.add_to_backlog(room, &entry);
                    // The names of the latest authors are looked up in memory.
                    self.memory.history.put(room, entry);
                }
            }
            Asker::Lookup(lookup) => self.on_lookup(room, lookup, &found),
            Asker::StrayEdits => self.find_stray_edits(room, &found),
            Asker::Ledger => {}
        }
    }
}
