//! What one process has heard of the others: lines such as `A 3 17`, the 17th of member 3, in phase A.

use std::collections::{HashMap, HashSet};
use std::time::Instant;

use warren_lab::node::Handled;
use warren_lab::observer::{Ledger, Output};

/// A line that a member says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Line {
    /// A capital letter while the rooms form, a small one in the exam.
    pub(super) phase: char,
    pub(super) author: usize,
    pub(super) number: u32,
}

impl Line {
    pub(super) fn text(&self) -> String {
        format!("{} {} {}", self.phase, self.author, self.number)
    }

    fn parse(text: &str) -> Option<Line> {
        let mut words = text.split(' ');
        let phase = words.next()?.parse().ok()?;
        let (author, number) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        words.next().is_none().then_some(Line { phase, author, number })
    }
}

/// What a process has heard.
#[derive(Default)]
pub(super) struct Account {
    heard: HashSet<Line>,
    /// When somebody was first heard in a phase.
    first: HashMap<(char, usize), Instant>,
    /// Lines heard again.
    again: Vec<Line>,
    /// Events that the node itself says this reader missed.
    lagged: u64,
}

impl Account {
    pub(super) fn has(&self, line: &Line) -> bool {
        self.heard.contains(line)
    }

    /// When this author was first heard in this phase.
    pub(super) fn first(&self, phase: char, author: usize) -> Option<Instant> {
        self.first.get(&(phase, author)).copied()
    }

    /// What is wrong with what was heard.
    pub(super) fn repetitions(&self) -> Vec<String> {
        let again = self.again.iter().map(|line| format!("heard '{}' again", line.text()));
        let lagged = (self.lagged > 0).then(|| format!("{} events were not read in time", self.lagged));
        again.chain(lagged).collect()
    }
}

impl Ledger for Account {
    fn take(&mut self, output: &Output<'_>) -> Handled {
        match output.event {
            "message" => {
                let Some(line) = Line::parse(&output.text) else { return Handled::No };
                if !self.heard.insert(line) {
                    self.again.push(line);
                }
                self.first.entry((line.phase, line.author)).or_insert_with(Instant::now);
            }
            "lagged" => self.lagged += output.missed,
            _ => {}
        }
        output.unless_awaited()
    }
}

#[cfg(test)]
mod tests {
    use warren_lab::observer::Observer;

    use super::*;

    #[test]
    fn each_line_counts_once_and_repetitions_are_told() {
        let observer = Observer::<Account>::default();
        let mut tap = observer.tap();
        let line = Line { phase: 'A', author: 3, number: 17 };
        let output = format!(r#"{{"event":"message","room":"room0","text":"{}"}}"#, line.text());
        assert!(!observer.account().has(&line) && observer.account().first('A', 3).is_none());
        assert!(matches!(tap(output.as_bytes()), Handled::Yes));
        assert!(
            observer.account().has(&line)
                && observer.account().first('A', 3).is_some()
                && observer.account().first('B', 3).is_none()
        );
        assert!(observer.account().repetitions().is_empty());
        tap(output.as_bytes());
        assert_eq!(observer.account().repetitions(), ["heard 'A 3 17' again"]);
    }

    #[test]
    fn answers_stay_and_other_events_go() {
        let mut tap = Observer::<Account>::default().tap();
        let mut stays = |line: &str| matches!(tap(line.as_bytes()), Handled::No);
        assert!(
            stays(r#"{"event":"ok","cmd":"stats","id":7}"#) && stays(r#"{"event":"started","peerId":"x"}"#)
        );
        assert!(!stays(r#"{"event":"error","cmd":"send","error":"no_peers"}"#));
        assert!(!stays(r#"{"event":"member_joined","peerId":"x"}"#));
    }
}
