//! Searches the history for the subjects of the messages that follow a late one, for the MQTT server. That tells
//! whether the late message is overtaken, also after a restart.

use std::collections::VecDeque;

use warren_history::{Entry, Ledger, Query, Want, limits::QUERY_BYTES};
use warren_model::{Timestamp, batch::Origin, cursor::Position, dating::Steady};

use crate::{
    feed::Feed,
    service::{presentation::presented_batch, shared::Shared},
};

/// Returns the query that has to precede the batch that ends at `end`.
pub(super) fn query(feed: &mut Feed, end: Position, ledger: &Ledger) -> Option<Query> {
    let may_precede = |author, run, other| ledger.run_order.may_precede(author, run, other);
    let mut wants = Vec::new();
    for (run, numbers) in feed.begin_successor_search(end, &may_precede) {
        wants.push(Want { run: (end.author, run), numbers, only_chat: false, since: Steady::MIN });
    }
    wants.sort_unstable_by_key(|want| (want.run, want.numbers.start));
    (!wants.is_empty()).then_some(Query::Messages {
        wants,
        after: Timestamp::default(),
        max_bytes: QUERY_BYTES,
    })
}

/// Passes on what that query has found.
pub(super) fn record(
    feed: &mut Feed,
    entries: &VecDeque<Entry>,
    has_more: bool,
    ledger: &Ledger,
    shared: &Shared,
) {
    let may_precede = |author, run, other| ledger.run_order.may_precede(author, run, other);
    for entry in entries {
        if let Some(batch) = presented_batch(&feed.room, entry, Origin::Earlier, shared) {
            feed.record_successor(&batch, entry.message_info().end, has_more, &may_precede);
        }
    }
}
