//! The words of a *pooled* call, by which a caller finds a free device, and holds a board.
//!
//! The caller opens a call at several devices at once, answers one offer, and closes its other calls. Only a
//! claimed call reaches a worker, so a job or a request runs at most once.
//!
//! ```text
//! caller                       device
//!                         <-   Greeting
//! Join                    ->   only for a job of the hold that the greeting names
//!                         <-   OFFER, when a worker is idle
//! Claim                   ->   the call now belongs to the worker
//!
//! KEEP instead of Claim, or without an offer:
//!                         <-   KEPT and the Greeting again; the call is now a kept stream for requests
//!
//! Hold instead of Claim, or after a reboot Resume without an offer:
//!                         <-   HEARTBEAT, when the hold is stored
//! HEARTBEAT ...           <->  HEARTBEAT ...
//!                         <-   RELEASE, if the hold is ending; the holder calls again to learn that from the Greeting
//! RELEASE                 ->   the command has stopped; the board is free, and closes the call
//! ```
//!
//! A closed call does not end a hold, because a board that shuts down closes all its calls.

use std::time::Duration;

use warren_engine::settings::jobs::TimeLimits;
use warren_model::profile;

/// How long a worker is held for a caller. The caller's node answers at once, so this allows for a round trip
/// and some lost packets. A board also accepts a later claim, which may then have to wait for a worker.
pub(in crate::app::frontend) const OFFER_TIME: Duration = Duration::from_secs(5);

pub(in crate::app::frontend) const OFFER: u8 = b'?';
pub(in crate::app::frontend) const CLAIM: &str = "!";
pub(in crate::app::frontend) const KEEP: &str = "keep\n";
pub(in crate::app::frontend) const KEPT: &str = "+kept ";
pub(in crate::app::frontend::jobs) const HEARTBEAT: u8 = b'.';
pub(in crate::app::frontend::jobs) const RELEASE: u8 = b'-';

/// Maximum length of a [`Request`]: a word and two numbers.
pub(super) const REQUEST_BYTES: usize = 64;

/// A device's first line: its tags, and further words that begin with `+`, and so are no tags.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::app::frontend) struct Greeting {
    pub(in crate::app::frontend) tags: Vec<String>,
    /// The limits of a board. A device without them cannot be held.
    pub(in crate::app::frontend) limits: Option<TimeLimits>,
    pub(in crate::app::frontend) is_drained: bool,
    /// The ID of the board's hold, if the caller's node is its holder.
    pub(in crate::app::frontend) hold: Option<u64>,
    /// Takes the place of `hold` when the hold is over, and the board waits for the holder to stop and release it.
    pub(in crate::app::frontend) ending_hold: Option<u64>,
}

/// A request of a caller. The number is the ID of a hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::app::frontend::jobs) enum Request {
    Claim,
    Join(u64),
    Hold(u64),
    /// The duration is the age of the hold.
    Resume(u64, Duration),
}

impl Greeting {
    pub(in crate::app::frontend) fn encode(&self) -> String {
        let mut words = self.tags.clone();
        if let Some(TimeLimits { job, hold }) = self.limits {
            words.push(format!(
                "+limits={},{}",
                job.unwrap_or_default().as_secs(),
                hold.unwrap_or_default().as_secs()
            ));
        }
        if self.is_drained {
            words.push("+drained".into());
        }
        words.extend(self.hold.map(|id| format!("+hold={id}")));
        words.extend(self.ending_hold.map(|id| format!("+ending={id}")));
        words.join(" ") + "\n"
    }

    /// Parses a line without its end. Unknown and invalid words are ignored.
    pub(in crate::app::frontend) fn parse(line: &str) -> Self {
        let value = |prefix: &str| line.split(' ').find_map(|word| word.strip_prefix(prefix));
        // A limit of 0 means none.
        let limit = |text| parse_seconds(text).filter(|limit| !limit.is_zero());
        let limits = value("+limits=").and_then(|limits| limits.split_once(','));
        Greeting {
            tags: profile::split_tags(line),
            limits: limits.map(|(job, hold)| TimeLimits { job: limit(job), hold: limit(hold) }),
            is_drained: value("+drained") == Some(""),
            hold: value("+hold=").and_then(|id| id.parse().ok()),
            ending_hold: value("+ending=").and_then(|id| id.parse().ok()),
        }
    }

    /// Returns the ID of the hold for which the board is kept, whether or not it is ending.
    pub(in crate::app::frontend::jobs) fn kept_hold(&self) -> Option<u64> {
        self.hold.or(self.ending_hold)
    }

    pub(in crate::app::frontend::jobs) fn hold_limit(&self) -> Option<Duration> {
        self.limits?.hold
    }
}

impl Request {
    pub(in crate::app::frontend::jobs) fn encode(self) -> String {
        match self {
            Request::Claim => CLAIM.into(),
            Request::Join(id) => format!("join {id}\n"),
            Request::Hold(id) => format!("hold {id}\n"),
            Request::Resume(id, age) => format!("resume {id} {}\n", age.as_secs()),
        }
    }

    pub(super) fn is_complete(text: &str) -> bool {
        text == CLAIM || text.ends_with('\n')
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let words: Vec<&str> = text.split_whitespace().collect();
        match words[..] {
            [CLAIM] => Some(Request::Claim),
            ["join", id] => Some(Request::Join(id.parse().ok()?)),
            ["hold", id] => Some(Request::Hold(id.parse().ok()?)),
            ["resume", id, age] => Some(Request::Resume(id.parse().ok()?, parse_seconds(age)?)),
            _ => None,
        }
    }
}

/// Parses a duration that can be added to a time without an overflow.
fn parse_seconds(text: &str) -> Option<Duration> {
    text.parse::<u32>().ok().map(|seconds| Duration::from_secs(seconds.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_further_words_of_a_greeting_are_no_tags() {
        let limits = Some(TimeLimits { job: None, hold: Some(Duration::from_secs(9)) });
        let greeting = Greeting {
            tags: vec!["camera".into()],
            limits,
            is_drained: true,
            hold: Some(u64::MAX),
            ending_hold: Some(7),
        };
        assert_eq!(Greeting::parse(greeting.encode().trim_end()), greeting);
        assert_eq!(Greeting::parse("camera +later"), Greeting { tags: greeting.tags, ..Greeting::default() });
    }
}
