//! Numbered messages: their texts, and the account of which arrived how often.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::Launch;
use crate::node::{Handled, Node};
use crate::observer::{Ledger, Observer, Output};

/// Digits of the number at the start of a text.
pub const DIGITS: usize = 8;

/// A run in which nothing arrives for this long has failed.
const STALLED: Duration = Duration::from_secs(10);

/// How long two nodes may take from joining to the first message that gets through.
pub const WARM_UP: Duration = Duration::from_secs(15);

/// How often a waiting driver looks at an account.
const LOOK: Duration = Duration::from_millis(2);

/// The n-th text: its number, filled up to `size` bytes.
pub fn text(number: usize, size: usize) -> String {
    format!("{number:0DIGITS$}{:x<fill$}", "", fill = size.saturating_sub(DIGITS))
}

/// Which of the numbered messages a node has shown.
pub type Tally = Observer<Account>;

#[derive(Default)]
pub struct Account {
    /// How often each number was seen; once, too, if it is none to be seen.
    seen: Vec<u8>,
    /// How many different numbers were seen, or are none to be seen.
    distinct: usize,
    /// When each number was seen first, in that order.
    arrivals: Vec<(usize, Instant)>,
    /// Numbers seen more than once, or beyond the end, each as often as it was too many.
    surplus: Vec<usize>,
    /// Events the node itself says this reader missed.
    lagged: u64,
    /// The publisher's first refusal of a message, and how many there were.
    refusal: Option<String>,
    refusals: usize,
}

/// What is not as it should be, of the messages that a node should have shown once.
#[derive(Clone, Debug, Default)]
pub struct Faults {
    pub lost: Vec<usize>,
    pub doubled: Vec<usize>,
    /// Events that the node itself says this reader missed.
    pub lagged: u64,
    /// Messages that it was given and did not take.
    pub refusals: usize,
}

impl Tally {
    pub fn new(count: usize) -> Self {
        Self::beside(count, 0..0)
    }

    /// For a node that says the numbers `own` itself: it shows the others only.
    pub fn beside(count: usize, own: Range<usize>) -> Self {
        let distinct = own.len();
        let mut seen = vec![0; count];
        seen[own].fill(1);
        Observer::of(Account { seen, distinct, ..Account::default() })
    }

    /// Waits until every number was seen, and tells when the last one was. `published` is the account of the publisher;
    /// a refusal there ends the wait.
    pub fn complete(&self, node: &Node, published: &Tally) -> Result<Instant> {
        let refusal = || published.account().refusal.clone();
        match (wait_for_all(&[self], || refusal().is_some()), refusal()) {
            (Some(last), _) => Ok(last),
            (None, Some(refusal)) => bail!("a message was refused: {refusal}"),
            (None, None) => {
                bail!(
                    node.complaint(&format!("received {} and then nothing for {STALLED:?}", self.summary()))
                )
            }
        }
    }

    /// When each number was seen first, in that order.
    pub fn arrivals(&self) -> Vec<(usize, Instant)> {
        self.account().arrivals.clone()
    }

    pub fn faults(&self) -> Faults {
        let account = self.account();
        let lost = (0..account.seen.len()).filter(|number| account.seen[*number] == 0).collect();
        let (lagged, refusals) = (account.lagged, account.refusals);
        Faults { lost, doubled: account.surplus.clone(), lagged, refusals }
    }

    /// Fails unless every number was seen exactly once.
    pub fn verify(&self, node: &Node) -> Result<()> {
        let account = self.account();
        if account.distinct == account.seen.len() && account.surplus.is_empty() && account.lagged == 0 {
            return Ok(());
        }
        drop(account);
        bail!(node.complaint(&format!("received {}", self.summary())))
    }

    fn summary(&self) -> String {
        let account = self.account();
        format!(
            "{} of {} messages, {} too many, {} events reported missed",
            account.distinct,
            account.seen.len(),
            account.surplus.len(),
            account.lagged
        )
    }
}

/// Waits until every number was seen in all accounts, and tells when the last one was; or none, if nothing has come for
/// [`STALLED`] or it `is_over`.
pub fn wait_for_all(tallies: &[&Tally], mut is_over: impl FnMut() -> bool) -> Option<Instant> {
    let (mut before, mut moved) = (usize::MAX, Instant::now());
    loop {
        let (mut missing, mut last) = (0, None);
        for tally in tallies {
            let account = tally.account();
            missing += account.seen.len() - account.distinct;
            last = last.max(account.arrivals.last().map(|(_, at)| *at));
        }
        if missing == 0 {
            return last;
        }
        if missing != before {
            (before, moved) = (missing, Instant::now());
        }
        if moved.elapsed() > STALLED || is_over() {
            return None;
        }
        std::thread::sleep(LOOK);
    }
}

/// Starts nodes that are connected each to each, and waits until each has seen the others join.
pub fn clique(launches: impl IntoIterator<Item = Launch>) -> Result<(Vec<Node>, Vec<String>)> {
    let (mut nodes, mut addrs) = (Vec::new(), Vec::new());
    for launch in launches {
        let mut node = launch.bootstrap(&addrs).start()?;
        addrs.push(node.listening()?);
        nodes.push(node);
    }
    nodes.iter_mut().try_for_each(|node| node.members(addrs.len() - 1))?;
    Ok((nodes, addrs))
}

/// Sends words until each subscriber has heard one: only then is the way through known to be open.
pub fn warm_up(publisher: &mut Node, subscribers: &mut [Node]) -> Result<()> {
    let deadline = Instant::now() + WARM_UP;
    let mut deaf: Vec<usize> = (0..subscribers.len()).collect();
    for number in 1.. {
        let word = format!("warm-up {number}");
        let sent = publisher.send(&word);
        deaf.retain(|index| {
            let heard = subscribers[*index].wait("a warm-up message", Duration::from_millis(500), |event| {
                event.is("message") && event.str("text").starts_with("warm-up")
            });
            sent.is_err() || heard.is_err()
        });
        if deaf.is_empty() {
            return Ok(());
        }
        if Instant::now() > deadline {
            sent.context("the publisher could not send at all")?;
            let names: Vec<&str> = deaf.iter().map(|index| subscribers[*index].name()).collect();
            anyhow::bail!(
                publisher.complaint(&format!("was not heard by {} within {WARM_UP:?}", names.join(", ")))
            );
        }
    }
    Ok(())
}

/// Sends a last word and waits for it: what was sent before has then been shown, twice if it came twice.
pub fn fence(publisher: &mut Node, subscriber: &mut Node) -> Result<()> {
    let word = format!("fence for {}", subscriber.name());
    publisher.send(&word)?;
    subscriber.wait("the last message", WARM_UP, |event| {
        event.is("message") && event.str("text").trim_end() == word
    })?;
    Ok(())
}

/// Counts numbered messages, drops replies to fed lines, which carry no id, and notes refusals.
impl Ledger for Account {
    fn take(&mut self, output: &Output<'_>) -> Handled {
        match (output.event, output.id) {
            ("message", _) => self.enter(&output.text),
            ("ok", None) => Handled::Yes,
            ("lagged", _) => {
                self.lagged += output.missed;
                Handled::No
            }
            ("error", None) if output.cmd == "send" => self.refuse(output.line),
            _ => Handled::No,
        }
    }
}

impl Account {
    fn enter(&mut self, text: &str) -> Handled {
        let Some(number) = text.get(..DIGITS).and_then(|digits| digits.parse::<usize>().ok()) else {
            return Handled::No;
        };
        match self.seen.get_mut(number) {
            Some(times @ 0) => {
                *times = 1;
                self.distinct += 1;
                self.arrivals.push((number, Instant::now()));
            }
            _ => self.surplus.push(number),
        }
        Handled::Yes
    }

    fn refuse(&mut self, reply: &str) -> Handled {
        self.refusals += 1;
        if self.refusal.is_some() {
            return Handled::Yes;
        }
        self.refusal = Some(reply.to_owned());
        Handled::No
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entered(tally: &Tally, text: &str) -> bool {
        let line = format!("{{\"event\":\"message\",\"text\":\"{text}\"}}\n");
        matches!(tally.tap()(line.as_bytes()), Handled::Yes)
    }

    #[test]
    fn a_text_is_as_long_as_asked_and_carries_its_number() {
        assert_eq!(text(7, 12), "00000007xxxx");
        assert_eq!(text(7, 3), "00000007");
    }

    #[test]
    fn each_number_counts_once_and_repeats_are_surplus() {
        let tally = Tally::new(2);
        // One lock per statement: a second one in the same statement would wait for the first for ever.
        let counts = || {
            let account = tally.account();
            (account.distinct, account.surplus.len())
        };
        assert!(entered(&tally, &text(0, 20)));
        assert!(entered(&tally, &(text(1, 20) + "  ")), "a retried message has trailing spaces");
        assert_eq!(counts(), (2, 0));
        assert!(entered(&tally, &text(1, 20)));
        assert!(entered(&tally, &text(2, 20)), "a number beyond the end is surplus too");
        assert_eq!(counts(), (2, 2));
        assert!(!entered(&tally, "warm-up"), "other texts stay events");
    }

    #[test]
    fn what_a_node_says_itself_it_need_not_show() {
        let tally = Tally::beside(4, 1..3);
        entered(&tally, &text(3, 20));
        entered(&tally, &text(2, 20));
        let faults = tally.faults();
        assert_eq!((faults.lost, faults.doubled), (vec![0], vec![2]));
    }
}
