//! The events on a node's standard output, whose reader has no cursor.

use std::collections::{BTreeMap, BTreeSet};

use super::{Oracle, Promise, Verdict};

impl Oracle<'_> {
    /// Checks that each run shows a message at most once, and the live messages of an author's run in order.
    pub(super) fn check_output(&self, reader: usize) -> Verdict {
        let record = self.record;
        for run in &record.devices[reader].runs {
            let mut seen = BTreeSet::new();
            let mut latest = BTreeMap::new();
            for event in &run.output {
                let Some(id) = record.identify(event.text("text")) else { continue };
                let message = record.message(id);
                if message.is_retained || self.may_come_again(id.author, reader) {
                    continue;
                }
                if !seen.insert(id) {
                    return self.fail(Promise::Once, event.time, reader, "prints a second time", &[id]);
                }
                if !event.flag("history") && !self.is_leaf(reader) {
                    let latest = latest.entry((id.author, message.run)).or_insert(id);
                    if id < *latest {
                        return self.fail(
                            Promise::InOrder,
                            event.time,
                            reader,
                            "prints as live",
                            &[*latest, id],
                        );
                    }
                    *latest = id;
                }
            }
        }
        Ok(())
    }
}
