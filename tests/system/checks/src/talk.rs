//! Numbered lines that several nodes say at the same time, and the account of how they arrive.
//!
//! A line names its author, its number and its length, and the rest of its text follows from these. So whoever receives
//! it can tell whether it is whole and whose it should be, and which ones are missing.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use serde_json::json;
use warren_lab::Launch;
use warren_lab::node::{Handled, Node};
use warren_lab::observer::{Ledger, Observer, Output};
use warren_lab::wait::sleep_until;

/// The shortest line that has place for author, number and length.
const LEAST_BYTES: usize = 16;

/// All must receive each other so long after they are connected, or could connect again, at the most.
const TO_SETTLE: Duration = Duration::from_secs(30);

/// They go on for so long, which is a heartbeat and more: the first lines may come by IHAVE or by the author's choice of
/// peers, before the meshes are there.
const TO_GRAFT: Duration = Duration::from_secs(3);

/// Between two lines until then, whoever says them.
const PROBE: Duration = Duration::from_millis(80);

/// Lines are lost when nothing has arrived for so long.
const STALLED: Duration = Duration::from_secs(15);

/// A second copy comes so long after the first one at the most: IHAVE, IWANT and the answer after a heartbeat of 2 s.
const SECOND_COPIES: Duration = Duration::from_secs(3);

/// Between two looks at the accounts.
const LOOK: Duration = Duration::from_millis(20);

/// A node that says numbered lines and keeps account of those of others.
pub(crate) struct Member {
    pub(crate) node: Node,
    /// Its peer ID.
    pub(crate) peer: String,
    /// Tells its lines from those of the others.
    author: usize,
    /// Lines that it has said.
    said: usize,
    /// The first line that counts.
    first: usize,
    receipts: Observer<Receipts>,
}

/// What all say, at the same time.
#[derive(Clone, Copy)]
pub(crate) struct Lines {
    /// Of each author.
    pub(crate) count: usize,
    /// Length of each line.
    pub(crate) bytes: usize,
    /// Between two lines of one author.
    pub(crate) pace: Duration,
}

/// What became of the lines of all authors at all others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Outcome {
    pub(crate) expected: usize,
    pub(crate) lost: usize,
    /// Shown more than once.
    pub(crate) repeated: usize,
    /// Shown after a later line of the same author.
    pub(crate) late: usize,
    /// Shown with another text than was said, or as another peer's.
    pub(crate) wrong: usize,
}

impl Outcome {
    /// Everything was shown once. Of the order the caller has to judge: a mesh has several ways for a message.
    pub(crate) fn is_complete(&self) -> bool {
        self.lost + self.repeated + self.wrong == 0
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Outcome { expected, lost, repeated, late, wrong } = self;
        write!(f, "of {expected} lines {lost} lost, {repeated} repeated, {late} out of order, {wrong} wrong")
    }
}

impl Member {
    /// Starts a node. `author` is another number for each.
    pub(crate) fn start(author: usize, launch: Launch) -> Result<Self> {
        let receipts = Observer::<Receipts>::default();
        let mut node = launch.tap(receipts.tap()).start()?;
        let peer = node.peer()?;
        Ok(Member { node, peer, author, said: 0, first: 0, receipts })
    }

    /// As a warren it has taken no message for forged, malformed or too long. Three such ones, and it would ignore the
    /// peer that forwarded them.
    pub(crate) fn has_rejected_nothing(&mut self) -> Result<()> {
        let stats = self.node.command(json!({"cmd": "stats"}))?;
        for count in ["forged", "malformed", "oversized", "unknown"] {
            ensure!(stats.body[count] == 0, "{} counts messages as {count}: {stats}", self.node.name());
        }
        Ok(())
    }

    fn say(&mut self, bytes: usize) -> Result<()> {
        let line = text(self.author, self.said, bytes);
        self.said += 1;
        self.node.line(&format!("send {line}"))
    }

    /// What became of an author's lines here, from the first that counts.
    fn outcome(&self, author: &Member) -> Outcome {
        let receipts = &self.receipts.account().0;
        let from_author = receipts.get(&author.author).map(Vec::as_slice).unwrap_or_default();
        judge(from_author, author.first..author.said, &author.peer)
    }
}

/// Has all say lines until each has received one of each other's, and for [`TO_GRAFT`] more. Returns how long the first
/// took.
pub(crate) fn settle(members: &mut [Member]) -> Result<Duration> {
    let begun = Instant::now();
    members.iter_mut().for_each(|member| member.first = member.said);
    let mut heard = None;
    for turn in 0.. {
        let next = turn % members.len();
        members[next].say(LEAST_BYTES)?;
        std::thread::sleep(PROBE);
        if heard.is_none() && outcomes(members).all(|(_, _, outcome)| outcome.lost < outcome.expected) {
            heard = Some(begun.elapsed());
        }
        match heard {
            Some(heard) if begun.elapsed() > heard + TO_GRAFT => {
                // The first lines may have been refused, as nobody was there.
                members.iter_mut().for_each(|member| while refusal(&mut member.node).is_some() {});
                return Ok(heard);
            }
            None if begun.elapsed() > TO_SETTLE => break,
            _ => {}
        }
    }
    let deaf = outcomes(members).filter(|(_, _, outcome)| outcome.lost == outcome.expected);
    let deaf: Vec<String> = deaf
        .map(|(author, reader, _)| {
            format!("{} received nothing of {}", reader.node.name(), author.node.name())
        })
        .collect();
    bail!("after {TO_SETTLE:?} {}", deaf.join("; "))
}

/// Has all say `lines` and waits until they have arrived, or nothing arrives any more.
///
/// # Errors
/// A node has ended, or refused a line.
pub(crate) fn talk(members: &mut [Member], lines: Lines) -> Result<Outcome> {
    members.iter_mut().for_each(|member| member.first = member.said);
    let (begun, step) = (Instant::now(), lines.pace / members.len() as u32);
    for turn in 0..lines.count * members.len() {
        let due = begun + step * turn as u32;
        sleep_until(due);
        let next = turn % members.len();
        members[next].say(lines.bytes)?;
    }
    let (mut missing, mut moved) = (usize::MAX, Instant::now());
    while moved.elapsed() < STALLED {
        let now = sum(members).lost;
        if now == 0 {
            break;
        }
        if now != missing {
            (missing, moved) = (now, Instant::now());
        }
        std::thread::sleep(LOOK);
    }
    std::thread::sleep(SECOND_COPIES);
    for member in members.iter_mut() {
        if let Some(refusal) = refusal(&mut member.node) {
            bail!("{} refused a line: {refusal}", member.node.name());
        }
    }
    report_losses(members);
    Ok(sum(members))
}

/// Says on standard error who has missed which lines of whom.
fn report_losses(members: &[Member]) {
    for (author, reader, _) in outcomes(members).filter(|(_, _, outcome)| outcome.lost > 0) {
        let receipts = &reader.receipts.account().0;
        let shown = receipts.get(&author.author).map(Vec::as_slice).unwrap_or_default();
        let is_missing = |number: &usize| !shown.iter().any(|receipt| receipt.number == *number);
        let missing: Vec<usize> =
            (author.first..author.said).filter(is_missing).map(|number| number - author.first).collect();
        eprintln!("      {} missed lines {missing:?} of {}", reader.node.name(), author.node.name());
    }
}

/// The first line that a node refused since somebody asked.
fn refusal(node: &mut Node) -> Option<String> {
    node.said(|event| event.is("error") && event.str("cmd") == "send").map(|event| event.to_string())
}

fn sum(members: &[Member]) -> Outcome {
    outcomes(members).fold(Outcome::default(), |sum, (_, _, one)| Outcome {
        expected: sum.expected + one.expected,
        lost: sum.lost + one.lost,
        repeated: sum.repeated + one.repeated,
        late: sum.late + one.late,
        wrong: sum.wrong + one.wrong,
    })
}

/// Author, reader, and what became of the author's lines there.
fn outcomes(members: &[Member]) -> impl Iterator<Item = (&Member, &Member, Outcome)> {
    let pairs = members.iter().flat_map(move |author| members.iter().map(move |reader| (author, reader)));
    let pairs = pairs.filter(|(author, reader)| author.author != reader.author);
    pairs.map(|(author, reader)| (author, reader, reader.outcome(author)))
}

/// A line of an author that a node has shown.
struct Receipt {
    number: usize,
    /// Whose it was, as the node said.
    peer: String,
    is_whole: bool,
}

/// `peer` is the author; lines before the first of `numbers` count only if they come twice.
fn judge(receipts: &[Receipt], numbers: std::ops::Range<usize>, peer: &str) -> Outcome {
    let mut times = vec![0_usize; numbers.end];
    let (mut greatest, mut late) = (None, 0);
    for receipt in receipts {
        let Some(times) = times.get_mut(receipt.number) else { continue };
        *times += 1;
        if *times == 1 && greatest > Some(receipt.number) {
            late += usize::from(numbers.contains(&receipt.number));
        }
        greatest = greatest.max(Some(receipt.number));
    }
    Outcome {
        expected: numbers.len(),
        lost: times[numbers].iter().filter(|times| **times == 0).count(),
        repeated: times.iter().map(|times| times.saturating_sub(1)).sum(),
        late,
        wrong: receipts.iter().filter(|receipt| !receipt.is_whole || receipt.peer != peer).count(),
    }
}

/// All numbered lines that a node has shown, by author.
#[derive(Default)]
struct Receipts(BTreeMap<usize, Vec<Receipt>>);

/// Takes numbered lines out of a node's events, and the replies to `send` that nobody waits for.
impl Ledger for Receipts {
    fn take(&mut self, shown: &Output<'_>) -> Handled {
        match (shown.event, header(&shown.text)) {
            ("message", Some((author, number, bytes))) => {
                // The reference peer adds a space when it says a line again that found all queues full.
                let is_whole = shown.text.trim_end_matches(' ') == text(author, number, bytes);
                let receipt = Receipt { number, peer: shown.peer_id.into(), is_whole };
                self.0.entry(author).or_default().push(receipt);
                Handled::Yes
            }
            ("ok", _) if shown.cmd == "send" && shown.id.is_none() => Handled::Yes,
            _ => Handled::No,
        }
    }
}

/// `author`'s line of this number, filled up to so many bytes.
fn text(author: usize, number: usize, bytes: usize) -> String {
    let header = format!("{author}/{number}/{bytes}/");
    format!("{header:.<bytes$}")
}

/// Author, number and length, if it is a numbered line.
fn header(text: &str) -> Option<(usize, usize, usize)> {
    let mut parts = text.splitn(4, '/').map(str::parse);
    match [parts.next()?, parts.next()?, parts.next()?] {
        // What a stranger writes there must not become a text of that length.
        [Ok(author), Ok(number), Ok(bytes)] if bytes <= text.len() => Some((author, number, bytes)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(event: &str, text: &str) -> String {
        format!(r#"{{"event":"{event}","peerId":"P{}","text":"{text}"}}"#, &text[..1])
    }

    #[test]
    fn a_line_has_its_length_and_tells_what_it_is() {
        assert_eq!(text(3, 17, 16), "3/17/16/........");
        assert_eq!(text(3, 17, 16_384).len(), 16_384);
        assert_eq!(header(&text(19, 1234, 20)), Some((19, 1234, 20)));
        assert_eq!(header("hello"), None);
        assert_eq!(header("3/17/100000/"), None);
    }

    #[test]
    fn each_line_counts_once_whole_and_in_order() {
        let receipts = Observer::<Receipts>::default();
        let mut tap = receipts.tap();
        for number in [0, 1, 4, 2, 4] {
            assert!(matches!(tap(shown("message", &text(1, number, 20)).as_bytes()), Handled::Yes));
        }
        assert!(
            matches!(tap(shown("message", "1/5/12/..x..").as_bytes()), Handled::Yes),
            "a byte is another"
        );
        assert!(matches!(tap(shown("message", "hello").as_bytes()), Handled::No));
        assert!(matches!(tap(shown("peer_connected", "1/5/12/").as_bytes()), Handled::No));
        let receipts = &receipts.account().0;
        let outcome = judge(&receipts[&1], 1..7, "P1");
        assert_eq!(outcome, Outcome { expected: 6, lost: 2, repeated: 1, late: 1, wrong: 1 });
        assert!(!outcome.is_complete());
        assert_eq!(judge(&receipts[&1], 1..7, "P2").wrong, 6);
        assert_eq!(judge(&[], 0..2, "P1").lost, 2);
    }
}
