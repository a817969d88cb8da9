//! The subscriptions of a session. Pure.

use super::packet::has_wildcard;
use crate::{app::frontend::limits, base::model::Pattern};

// Subscription options (3.8.3.1).
pub(super) const QOS: u8 = 0b11;
pub(super) const NO_LOCAL: u8 = 0b100;
pub(super) const RETAIN_AS_PUBLISHED: u8 = 0b1000;

/// The beginning of the broker's own topics.
pub(super) const SYSTEM: &str = "$SYS/";
/// That of the states of other brokers.
pub(super) const CONNECTIONS: &str = "$SYS/broker/connection/";

#[derive(Clone)]
pub(super) struct Subscription {
    pub(super) filter: Pattern,
    pub(super) options: u8,
    /// The subscription identifier. 0: it has none.
    pub(super) id: u32,
}

/// Both lists are sorted by filter.
#[derive(Default)]
pub(super) struct Subscriptions {
    exact: Vec<Subscription>,
    wild: Vec<Subscription>,
    /// What they cost.
    pub(super) bytes: usize,
    /// How many of them may match the broker's figures.
    pub(super) of_figures: usize,
}

impl Subscription {
    pub(super) fn is_of_figures(&self) -> bool {
        self.filter.as_str().starts_with(SYSTEM) && !self.filter.as_str().starts_with(CONNECTIONS)
    }

    pub(super) fn matches(&self, topic: &str) -> bool {
        matches(&self.filter, topic)
    }
}

/// A wildcard at the beginning does not match a `$` (4.7.2).
pub(super) fn matches(filter: &Pattern, topic: &str) -> bool {
    let is_hidden = matches!((topic.as_bytes(), filter.as_str().as_bytes()), ([b'$', ..], [b'+' | b'#', ..]));
    !is_hidden && filter.matches(topic)
}

impl Subscriptions {
    /// Adds, replaces or removes the subscription of a filter. Returns whether there was one.
    pub(super) fn set(&mut self, filter: &str, new: Option<Subscription>) -> bool {
        let list = if has_wildcard(filter) { &mut self.wild } else { &mut self.exact };
        let size = filter.len() + limits::MQTT_ITEM_BYTES;
        let found @ (Ok(at) | Err(at)) = find(list, filter);
        if found.is_ok() {
            self.of_figures -= usize::from(list.remove(at).is_of_figures());
            self.bytes -= size;
        }
        if let Some(new) = new {
            self.of_figures += usize::from(new.is_of_figures());
            list.insert(at, new);
            self.bytes += size;
        }
        found.is_ok()
    }

    pub(super) fn get(&self, filter: &str) -> Option<&Subscription> {
        let list = if has_wildcard(filter) { &self.wild } else { &self.exact };
        find(list, filter).ok().map(|at| &list[at])
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Subscription> {
        self.exact.iter().chain(&self.wild)
    }

    pub(super) fn wildcards(&self) -> usize {
        self.wild.len()
    }

    pub(super) fn for_matching(&self, topic: &str, each: &mut dyn FnMut(&Subscription)) {
        if let Ok(at) = find(&self.exact, topic) {
            each(&self.exact[at]);
        }
        self.wild.iter().filter(|subscription| subscription.matches(topic)).for_each(each);
    }
}

fn find(list: &[Subscription], filter: &str) -> Result<usize, usize> {
    list.binary_search_by(|other| other.filter.as_str().cmp(filter))
}
