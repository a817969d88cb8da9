//! Converts steady times between the node's clock and the database's, which carries the steady time over
//! restarts.
//!
//! A node that starts without its database begins that count at 0. If the database appears later, the node's
//! clock cannot jump, since all parts of the node hold times of it. Instead, the database's thread converts
//! each time that goes in or out.
//!
//! The converted times are in:
//!
//! - entries, which are stored messages;
//! - the records of runs;
//! - the floors, which summarise forgotten runs;
//! - the encoded state of a room's ledger, which records the messages that have arrived.

use warren_model::dating::{LONGEST, Steady};

use crate::{
    Entry,
    ledger::Ledger,
    query::{Found, Query},
    record::{Opened, Write},
    runs::Run,
};

/// Milliseconds by which the database's steady clock is ahead of the node's.
#[derive(Clone, Copy, Default)]
pub(super) struct Skew(pub(super) Steady);

impl Skew {
    /// Converts a time of the node to one of the database. The extreme values that mean "always" and "never"
    /// are unchanged.
    pub(super) fn convert_time(self, time: Steady) -> Steady {
        if time.saturating_abs() < LONGEST { time + self.0 } else { time }
    }

    /// Converts the times in a write to the database's clock.
    pub(super) fn write_to_database_clock(self, write: &mut Write) {
        match write {
            Write::Add(entry) | Write::Replace(entry) | Write::Repair(entry) | Write::Retain(entry) => {
                self.convert_entry(entry)
            }
            Write::Run(run) => self.convert_run(run),
            Write::Counts { state, .. } => Ledger::shift_state(state, self.0),
            Write::Offset(..) | Write::Release(_) | Write::HasQueue(_) | Write::Deny(_) => {}
            Write::LacksValues(_) | Write::MayLack(_) | Write::KeepConversation | Write::Forget => {}
        }
    }

    /// Converts the times in a query to the database's clock.
    pub(super) fn query_to_database_clock(self, query: &mut Query) {
        match query {
            Query::Changed { since, .. } => *since = self.convert_time(*since),
            Query::Messages { wants, .. } => {
                for want in wants {
                    want.since = self.convert_time(want.since);
                }
            }
            Query::FromOffset(_)
            | Query::Page { .. }
            | Query::Runs(_)
            | Query::Window { .. }
            | Query::Values(_) => {}
        }
    }

    /// Converts the times in a query's result to the node's clock.
    pub(super) fn found_to_node_clock(self, mut found: Found) -> Found {
        let inverse = Skew(-self.0);
        for entry in &mut found.entries {
            inverse.convert_entry(entry);
        }
        for run in &mut found.runs {
            inverse.convert_run(run);
        }
        found.floors.shift(inverse.0);
        found
    }

    /// Converts the times in a database's contents to the node's clock.
    pub(super) fn opened_to_node_clock(self, mut opened: Opened) -> Opened {
        let inverse = Skew(-self.0);
        opened.steady = inverse.convert_time(opened.steady);
        for room in &mut opened.rooms {
            for entry in room.retained.iter_mut().chain(&mut room.waiting).chain(&mut room.large) {
                inverse.convert_entry(entry);
            }
            for run in &mut room.runs {
                inverse.convert_run(run);
            }
            room.floors.shift(inverse.0);
            Ledger::shift_state(&mut room.state, inverse.0);
        }
        opened
    }

    fn convert_entry(self, entry: &mut Entry) {
        entry.said.at = self.convert_time(entry.said.at);
        entry.arrived = self.convert_time(entry.arrived);
    }

    fn convert_run(self, run: &mut Run) {
        run.began = self.convert_time(run.began);
        run.last_written_at = self.convert_time(run.last_written_at);
        if let Some(part) = &mut run.since_join {
            part.written_until = self.convert_time(part.written_until);
        }
        if let Some(unseen) = &mut run.unseen {
            unseen.until = self.convert_time(unseen.until);
        }
    }
}
