//! Determines this node's external address in one IP family by a majority vote. DHT nodes report in their
//! answers where a query came from (BEP 42).

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use crate::scope::Prefix;

/// Number of latest voters on the external address. More than half of them must agree.
const MAINLINE_VOTERS: usize = 5;

/// How long a vote counts: the time of several slow polls.
const MAINLINE_VOTE_AGE: Duration = Duration::from_secs(5 * 60);

/// Where other machines see the QUIC socket.
#[derive(Clone, Copy, PartialEq)]
#[cfg_attr(test, derive(Debug))]
pub struct Seen {
    pub addr: SocketAddr,
    /// Whether the port is the same for all destinations. If not, the port of `addr` is just one of those
    /// observed.
    pub is_stable: bool,
}

#[derive(Default)]
pub(super) struct Votes {
    /// One for each voter, the oldest first.
    latest: Vec<Vote>,
    /// The current result. It is kept until a vote decides otherwise.
    pub(super) seen: Option<Seen>,
}

struct Vote {
    /// The address range of the machine that voted. Each has only one vote.
    voter: Prefix,
    addr: SocketAddr,
    at: Instant,
}

impl Votes {
    /// Adds a vote, and returns whether [`Self::seen`] has changed.
    pub(super) fn add(&mut self, voter: Prefix, addr: SocketAddr, now: Instant) -> bool {
        self.latest.retain(|vote| vote.voter != voter && now < vote.at + MAINLINE_VOTE_AGE);
        if self.latest.len() == MAINLINE_VOTERS {
            self.latest.remove(0);
        }
        self.latest.push(Vote { voter, addr, at: now });
        // `of_ip` counts the votes for the IP address of `addr`. Among them, `best` is the most frequent
        // address with port, and `most` is its number of votes.
        let mut of_ip = 0;
        let mut most = 0;
        let mut best = addr;
        for vote in self.latest.iter().filter(|vote| vote.addr.ip() == addr.ip()) {
            let equal = self.latest.iter().filter(|other| other.addr == vote.addr).count();
            of_ip += 1;
            if equal > most {
                most = equal;
                best = vote.addr;
            }
        }
        // The IP address needs a majority. Then three equal ports mean a stable port, and ports that all
        // differ mean an unstable one. Two equal ports decide nothing: the others may be lies, or from before
        // a change.
        if of_ip <= MAINLINE_VOTERS / 2 || most == 2 {
            return false;
        }
        let new = Seen { addr: best, is_stable: most > 1 };
        let is_known =
            |old: Seen| old == new || (!old.is_stable && !new.is_stable && old.addr.ip() == addr.ip());
        let is_news = !self.seen.is_some_and(is_known);
        if is_news {
            self.seen = Some(new);
        }
        is_news
    }
}
