//! What each run of a member has shown and said, and what must be everywhere in the end.

use std::collections::{BTreeMap, BTreeSet};

use warren_lab::node::Handled;
use warren_lab::observer::{Ledger, Observer, Output};

/// IDs of messages.
pub(super) type Ids = BTreeSet<String>;

/// One run of a member's program.
pub(super) type Run = Observer<Receipts>;

#[derive(Default)]
pub(super) struct Receipts {
    /// How often each message was shown.
    pub(super) shown: BTreeMap<String, usize>,
    /// Its own lines that the program took.
    pub(super) taken: Ids,
    /// Numbers of those that it did not take.
    pub(super) refused: BTreeSet<u64>,
    /// Events that the node itself says this reader missed.
    pub(super) lagged: u64,
}

impl Ledger for Receipts {
    fn take(&mut self, output: &Output<'_>) -> Handled {
        match (output.event, output.cmd) {
            ("message", _) => *self.shown.entry(output.message_id.into()).or_default() += 1,
            ("ok", "send") => _ = self.taken.insert(output.message_id.into()),
            ("error", "send") => self.refused.extend(output.id),
            ("lagged", _) => self.lagged += output.missed,
            _ => return output.unless_awaited(),
        }
        Handled::Yes
    }
}

/// What a run has seen, of itself and of others.
fn known(run: &Run) -> Ids {
    let receipts = run.account();
    receipts.shown.keys().chain(&receipts.taken).cloned().collect()
}

/// All runs of a member, and what it holds.
#[derive(Default)]
pub(super) struct Runs {
    all: Vec<Run>,
    /// What is on its disk for certain.
    saved: Ids,
}

impl Runs {
    pub(super) fn begin(&mut self) -> Run {
        let run = Run::default();
        self.all.push(run.clone());
        run
    }

    /// The present run has ended, and has written down what it knew.
    pub(super) fn save(&mut self) {
        self.saved = self.held();
    }

    /// The disk is empty.
    pub(super) fn wipe(&mut self) {
        self.saved.clear();
    }

    /// What the present run has, or can read from its disk.
    pub(super) fn held(&self) -> Ids {
        let known = self.all.last().map(known).unwrap_or_default();
        known.union(&self.saved).cloned().collect()
    }

    /// What any run has ever known.
    pub(super) fn known(&self) -> Ids {
        self.all.iter().flat_map(known).collect()
    }

    /// Messages that a run showed more often than once.
    pub(super) fn repeated(&self) -> Ids {
        let of_run = |run: &Run| -> Vec<String> {
            let receipts = run.account();
            let repeated = receipts.shown.iter().filter(|(_, count)| **count > 1);
            repeated.map(|(id, _)| id.clone()).collect()
        };
        self.all.iter().flat_map(of_run).collect()
    }

    pub(super) fn count(&self, of: impl Fn(&Receipts) -> usize) -> usize {
        self.all.iter().map(|run| of(&run.account())).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn show(run: &Run, ids: &[&str]) {
        let mut tap = run.tap();
        ids.iter().for_each(|id| _ = tap(format!(r#"{{"event":"message","messageId":"{id}"}}"#).as_bytes()));
    }

    #[test]
    fn a_run_that_ends_well_leaves_what_it_knew_and_a_killed_one_does_not() {
        let mut runs = Runs::default();
        let run = runs.begin();
        show(&run, &["a"]);
        run.tap()(br#"{"event":"ok","cmd":"send","id":1,"messageId":"b"}"#);
        run.tap()(br#"{"event":"error","cmd":"send","id":2,"error":"no_peers"}"#);
        runs.save();
        show(&runs.begin(), &["c"]);
        assert_eq!(runs.held(), ["a", "b", "c"].map(str::to_owned).into());
        runs.begin();
        assert_eq!(runs.held(), ["a", "b"].map(str::to_owned).into());
        runs.wipe();
        assert!(runs.held().is_empty() && runs.known().len() == 3);
        assert_eq!(runs.count(|receipts| receipts.refused.len()), 1);
    }

    #[test]
    fn only_what_one_run_shows_twice_is_repeated() {
        let mut runs = Runs::default();
        show(&runs.begin(), &["a", "b"]);
        show(&runs.begin(), &["a", "c", "c"]);
        assert_eq!(runs.repeated(), ["c".to_owned()].into());
    }
}
