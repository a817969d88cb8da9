//! The events on a node's standard output, whose reader has no cursor.

use std::collections::BTreeMap;

use super::{Delivery, Oracle, Promise, Verdict, identified};

impl Oracle<'_> {
    /// Checks that each run of a member shows the live messages of an author's run in order.
    pub(super) fn check_output_order(&self, reader: usize) -> Verdict {
        let record = self.record;
        if self.is_leaf(reader) {
            return Ok(());
        }
        for run in &record.devices[reader].runs {
            let mut latest = BTreeMap::new();
            for Delivery { id, event } in identified(record, &run.output) {
                let message = record.message(id);
                if message.is_retained || event.flag("history") {
                    continue;
                }
                let latest = latest.entry((id.author, message.run)).or_insert(id);
                if id < *latest {
                    return self.fail(Promise::InOrder, event.time, reader, "prints as live", &[*latest, id]);
                }
                *latest = id;
            }
        }
        Ok(())
    }
}
