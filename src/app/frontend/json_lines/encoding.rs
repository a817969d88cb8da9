//! Encodes the events for a client of the JSON lines protocol.
//!
//! All clients that get a message share its event. The first of them encodes the message, and the others copy
//! that text from a cache. Only the position is written for each client.

use std::{
    cell::RefCell,
    collections::VecDeque,
    sync::{Arc, Weak},
};

use warren_engine::api::Handle;
use warren_model::{event::Event, features};
use warren_rooms::Item;

use super::push_line;
use crate::app::frontend::{json, privacy};

/// Maximum size of the cached texts. It exceeds a socket's buffer, which limits how far one client gets ahead
/// of the others before they have their turn.
const CACHE_BYTES: usize = 256 * 1024;

thread_local! {
    static CACHE: RefCell<Cache> = RefCell::default();
}

/// The encoded messages that further clients have yet to write, the oldest first.
#[derive(Default)]
struct Cache {
    entries: VecDeque<Entry>,
    /// The sum of the lengths of the entries' texts.
    bytes: usize,
}

struct Entry {
    event: Weak<Event>,
    joins_batches: bool,
    text: String,
}

/// Appends the JSON for an event, or for the number of dropped events. With `joins_batches`, a batch of
/// messages that has a position becomes a single line where possible.
pub(super) fn push_event(lines: &mut String, item: &Item, handle: &Handle, joins_batches: bool) {
    let event = match item {
        Item::Event(event) => event,
        Item::Missed(missed) => return push_line(lines, &json::lagged(*missed)),
    };
    if !features::ROOMS.is_built {
        push_line(lines, &json::event_line(event));
    } else if let Event::At(event, Some(end)) = &**event
        && let [message] = json::messages_of(event)
    {
        let push = &mut |text: &str| json::push_with_positions(lines, text, message.content.messages(), end);
        with_encoded_messages(event, joins_batches, handle, push);
    } else if !json::messages_of(event).is_empty() {
        with_encoded_messages(event, false, handle, &mut |text| push_line(lines, text));
    } else {
        push_line(lines, &privacy::of_event(json::event_line(event), event, handle));
    }
}

/// Passes the JSON for the messages of an event to `consume`.
fn with_encoded_messages(
    event: &Arc<Event>,
    joins_batches: bool,
    handle: &Handle,
    consume: &mut dyn FnMut(&str),
) {
    let encode = || privacy::of_event(json::encode_messages(event, joins_batches), event, handle);
    if features::CONTROL.is_built {
        CACHE.with_borrow_mut(|cache| cache.with_text(event, joins_batches, &encode, consume));
    } else {
        consume(&encode());
    }
}

impl Cache {
    /// Passes the text for an event to `consume`, and calls `encode` only if the text is not cached.
    fn with_text(
        &mut self,
        event: &Arc<Event>,
        joins_batches: bool,
        encode: &dyn Fn() -> String,
        consume: &mut dyn FnMut(&str),
    ) {
        // Each other client that has yet to write the event holds a reference to it.
        let is_still_needed = Arc::strong_count(event) > 1;
        let is_match = |entry: &Entry| {
            entry.event.as_ptr() == Arc::as_ptr(event) && entry.joins_batches == joins_batches
        };
        if let Some(index) = self.entries.iter().position(is_match) {
            consume(&self.entries[index].text);
            if !is_still_needed {
                self.remove(index);
            }
            return;
        }
        let text = encode();
        consume(&text);
        if is_still_needed {
            self.insert(Entry { event: Arc::downgrade(event), joins_batches, text });
        }
    }

    /// Adds an entry, and removes the oldest ones if they are obsolete or take too much memory.
    fn insert(&mut self, entry: Entry) {
        self.bytes += entry.text.len();
        self.entries.push_back(entry);
        while let Some(oldest) = self.entries.front()
            && (self.bytes > CACHE_BYTES || oldest.event.strong_count() == 0)
        {
            self.remove(0);
        }
    }

    fn remove(&mut self, index: usize) {
        if let Some(entry) = self.entries.remove(index) {
            self.bytes -= entry.text.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn event() -> Arc<Event> {
        Arc::new(Event::Stopped)
    }

    #[test]
    fn an_event_is_encoded_once_for_all_clients() {
        let mut cache = Cache::default();
        let encodings = Cell::new(0);
        let encode = || {
            encodings.set(encodings.get() + 1);
            "text".to_owned()
        };
        let queues = vec![event(); 256];
        for event in queues {
            cache.with_text(&event, false, &encode, &mut |text| assert_eq!(text, "text"));
        }
        assert_eq!(encodings.get(), 1);
        assert_eq!((cache.entries.len(), cache.bytes), (0, 0), "the last client removes the text");
    }

    #[test]
    fn joined_and_separate_lines_are_cached_apart() {
        let mut cache = Cache::default();
        let event = event();
        let _other_client = event.clone();
        for joins_batches in [false, true, false, true] {
            let text = joins_batches.to_string();
            cache.with_text(&event, joins_batches, &|| text.clone(), &mut |cached| assert_eq!(cached, text));
        }
    }

    #[test]
    fn a_stalled_client_does_not_make_the_cache_grow() {
        let mut cache = Cache::default();
        let mut stalled = Vec::new();
        for _ in 0..1000 {
            let event = event();
            stalled.push(event.clone());
            cache.with_text(&event, false, &|| "x".repeat(1000), &mut |_| {});
        }
        assert!((CACHE_BYTES - 1000..=CACHE_BYTES).contains(&cache.bytes));
    }
}
