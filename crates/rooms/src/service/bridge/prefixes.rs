//! Keeps a hub's [`UsedPrefixes`] up to date: from each new message, and by one search of the earlier
//! messages. A leaf publishes under its name, so the hub has to know whether members already use a name as a
//! prefix, the first level of their subjects. A prefix is stored as a key, a hash that is the same for names
//! that look alike.
//!
//! The search reads the room's log page by page.

use warren_base::flat::FlatSet;
use warren_history::{Entry, Found, Query, UsedPrefixes};
use warren_model::{
    Room,
    batch::{Batch, Origin},
    leaf,
};

use crate::{
    limits,
    service::{
        privacy::decode_batch,
        shared::Shared,
        tasks::{self, Task},
    },
};

/// The running searches for the subject prefixes that members use.
#[derive(Default)]
pub(crate) struct PrefixTracker {
    /// The rooms whose search is running.
    searching: FlatSet<Room>,
    /// The latest prefix, which is cached since most messages have the prefix of the message before them.
    cached_prefix: String,
    /// The key of `cached_prefix`.
    cached_key: u64,
}

impl PrefixTracker {
    /// Begins to track the prefixes of a room, or continues an unfinished search.
    pub(super) fn track(&mut self, room: &Room, shared: &mut Shared) -> Option<()> {
        if used_prefixes(room, shared).is_none() {
            // A retained message that has outlasted the messages around it may have no offset of its own, so
            // the search could miss it.
            let retained = self.keys_in(room, &mut shared.log.history().retained(room), shared);
            let ledger = shared.log.ledger_mut(room)?;
            let prefixes = ledger.leaf_links.prefixes.insert(UsedPrefixes::default());
            prefixes.require_search(0..ledger.counts.length);
            for key in retained {
                prefixes.add(key);
            }
        }
        if next_to_search(room, shared).is_some() && self.searching.insert(room.clone()) {
            tasks::spawn(room.clone(), search, shared);
        }
        Some(())
    }

    /// Returns whether members use a prefix that looks like `name`, or `None` if that is not known yet.
    pub(super) fn is_used(&mut self, room: &Room, name: &str, shared: &Shared) -> Option<bool> {
        let prefixes = used_prefixes(room, shared)?;
        let key = leaf::name_key(name);
        if prefixes.contains(key) {
            return Some(true);
        }
        // A full set may have dropped prefixes, so the retained messages are then checked as well.
        if prefixes.is_full()
            && self.keys_in(room, &mut shared.log.history().retained(room), shared).contains(&key)
        {
            return Some(true);
        }
        let is_search_complete = prefixes.next_to_search().is_none();
        is_search_complete.then_some(false)
    }

    /// Records the prefixes of a new batch, if the room's prefixes are tracked.
    pub(crate) fn on_appended(&mut self, room: &Room, batch: &Batch, shared: &mut Shared) -> Option<()> {
        let prefixes = shared.log.ledger_mut(room)?.leaf_links.prefixes.as_mut()?;
        for prefix in prefixes_of(batch) {
            prefixes.add(self.key_of(prefix));
        }
        Some(())
    }

    /// Records the prefixes in the next page of a room's search.
    fn add_page(&mut self, room: &Room, page: &Found, shared: &mut Shared) -> Option<()> {
        let keys = self.keys_in(room, &mut page.entries.iter(), shared);
        let prefixes = shared.log.ledger_mut(room)?.leaf_links.prefixes.as_mut()?;
        for key in keys {
            prefixes.add(key);
        }
        prefixes.on_searched(page.continues_after().map(|last| last.offsets().end));
        shared.log.schedule_ledger_commit(room, shared.clocks.now() + limits::BRIDGE_COMMIT_DELAY);
        Some(())
    }

    /// Returns the keys of the prefixes that some entries use. Names that look alike have the same key.
    fn keys_in(
        &mut self,
        room: &Room,
        entries: &mut dyn Iterator<Item = &Entry>,
        shared: &Shared,
    ) -> Vec<u64> {
        let mut keys = Vec::new();
        let private = &shared.membership.privacy().private_rooms;
        for batch in entries.filter_map(|entry| decode_batch(private, room, entry, Origin::Earlier)) {
            keys.extend(prefixes_of(&batch).map(|prefix| self.key_of(prefix)));
        }
        keys
    }

    fn key_of(&mut self, prefix: &str) -> u64 {
        if self.cached_prefix != prefix {
            self.cached_prefix = prefix.into();
            self.cached_key = leaf::name_key(prefix);
        }
        self.cached_key
    }
}

/// Reads the part of a room's log that has yet to be searched. Stops while the disk fails, and
/// [`PrefixTracker::track`] then starts another search.
async fn search(task: Task) {
    while let Some(offset) = task.with(|room, rooms| next_to_search(room, &rooms.shared)).await {
        let page = task.query(Query::FromOffset(offset)).await;
        task.with(move |room, rooms| {
            if next_to_search(room, &rooms.shared) == Some(offset) {
                rooms
                    .outbound
                    .with(|outbound| _ = outbound.prefixes.add_page(room, &page, &mut rooms.shared));
            }
        })
        .await;
    }
    task.with(|room, rooms| rooms.outbound.with(|outbound| _ = outbound.prefixes.searching.remove(room)))
        .await;
}

/// Returns the prefixes that are known to be used in a room, or `None` if they are not tracked there.
fn used_prefixes<'a>(room: &Room, shared: &'a Shared) -> Option<&'a UsedPrefixes> {
    shared.log.leaf_links(room)?.prefixes.as_ref()
}

/// Returns the offset at which the search of a room continues, if it is unfinished and can continue.
fn next_to_search(room: &Room, shared: &Shared) -> Option<u64> {
    // While the disk fails, queries are answered from memory, which lacks most messages.
    if shared.log.is_disk_away() || shared.log.has_failed() {
        return None;
    }
    used_prefixes(room, shared)?.next_to_search()
}

/// Returns the prefixes that a member's batch uses, and that a leaf could have as its name. Chat, the
/// messages of leaves and the deletion of a retained message use none.
fn prefixes_of(batch: &Batch) -> impl Iterator<Item = &str> {
    // Only a message that has crossed between a hub and a leaf has `taken_ms`.
    let message =
        batch.message.as_ref().filter(|message| message.taken_ms.is_none() && !message.content.is_chat());
    let data = message.and_then(|message| message.content.data());
    let values = data
        .filter(|data| !data.is_retained || !data.bytes.is_empty())
        .into_iter()
        .flat_map(|data| data.values());
    values
        .map(|value| leaf::scope(value.subject))
        .filter(|prefix| !prefix.is_empty() && leaf::is_name(prefix))
}
