//! The subscriptions of one MQTT session, and the matching of topics against their filters. Numbers such as
//! 4.7.2 are sections of the MQTT 5 specification.

use warren_model::Pattern;

use crate::{limits, packet::has_wildcard};

// Subscription options (3.8.3.1).
pub(crate) const QOS: u8 = 0b11;
pub(crate) const NO_LOCAL: u8 = 0b100;
pub(crate) const RETAIN_AS_PUBLISHED: u8 = 0b1000;

/// The prefix of the broker's own topics.
pub(crate) const SYSTEM: &str = "$SYS/";
/// The prefix of the topics with the connection states of other brokers.
pub(crate) const CONNECTIONS: &str = "$SYS/broker/connection/";

#[derive(Clone)]
pub(crate) struct Subscription {
    pub filter: Pattern,
    /// The byte of subscription options. `QOS`, `NO_LOCAL` and `RETAIN_AS_PUBLISHED` are its masks.
    pub options: u8,
    /// The subscription identifier, or 0 if there is none.
    pub id: u32,
}

/// A session's subscriptions, without and with wildcards. Both lists are sorted by filter.
#[derive(Default)]
pub(crate) struct Subscriptions {
    exact: Vec<Subscription>,
    with_wildcards: Vec<Subscription>,
    /// The estimated memory of the subscriptions: for each one, its filter and a fixed overhead.
    pub bytes: usize,
    /// Number of subscriptions that may match the broker's statistics.
    pub(crate) statistics_filters: usize,
}

impl Subscription {
    /// Whether the filter may match the broker's statistics under `$SYS`.
    pub(crate) fn matches_statistics(&self) -> bool {
        self.filter.as_str().starts_with(SYSTEM) && !self.filter.as_str().starts_with(CONNECTIONS)
    }

    /// Whether the client asks for the retained messages. `is_new` is set if it did not have the subscription.
    pub(crate) fn wants_retained(&self, is_new: bool) -> bool {
        // The option Retain Handling: 0 means always, 1 only for a new subscription, and 2 never.
        let retain_handling = self.options >> 4;
        retain_handling == 0 || retain_handling == 1 && is_new
    }

    pub(crate) fn matches(&self, topic: &str) -> bool {
        matches(&self.filter, topic)
    }
}

/// Whether a filter matches a topic. A wildcard at the beginning does not match a `$` (4.7.2).
pub(crate) fn matches(filter: &Pattern, topic: &str) -> bool {
    let is_hidden = matches!((topic.as_bytes(), filter.as_str().as_bytes()), ([b'$', ..], [b'+' | b'#', ..]));
    !is_hidden && filter.matches(topic)
}

impl Subscriptions {
    /// Adds, replaces or removes the subscription of a filter. Returns whether there was one.
    pub(crate) fn set(&mut self, filter: &str, new: Option<Subscription>) -> bool {
        let list = if has_wildcard(filter) { &mut self.with_wildcards } else { &mut self.exact };
        let size = filter.len() + limits::MQTT_ITEM_BYTES;
        let found = find(list, filter);
        let (Ok(at) | Err(at)) = found;
        if found.is_ok() {
            let old = list.remove(at);
            self.statistics_filters -= usize::from(old.matches_statistics());
            self.bytes -= size;
        }
        if let Some(new) = new {
            self.statistics_filters += usize::from(new.matches_statistics());
            list.insert(at, new);
            self.bytes += size;
        }
        found.is_ok()
    }

    pub(crate) fn get(&self, filter: &str) -> Option<&Subscription> {
        let list = if has_wildcard(filter) { &self.with_wildcards } else { &self.exact };
        find(list, filter).ok().map(|at| &list[at])
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Subscription> {
        self.exact.iter().chain(&self.with_wildcards)
    }

    pub(crate) fn wildcards(&self) -> usize {
        self.with_wildcards.len()
    }

    /// Calls `each` for every subscription that matches `topic`.
    pub(crate) fn for_matching(&self, topic: &str, each: &mut dyn FnMut(&Subscription)) {
        if let Ok(at) = find(&self.exact, topic) {
            each(&self.exact[at]);
        }
        for subscription in &self.with_wildcards {
            if subscription.matches(topic) {
                each(subscription);
            }
        }
    }
}

fn find(list: &[Subscription], filter: &str) -> Result<usize, usize> {
    list.binary_search_by(|other| other.filter.as_str().cmp(filter))
}
