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

/// The external address of the QUIC socket, as other machines see it.
#[derive(Clone, Copy, PartialEq)]
#[cfg_attr(test, derive(Debug))]
pub struct ExternalAddress {
    pub addr: SocketAddr,
    /// Whether the port is the same for all destinations. If not, the port of `addr` is just one of those
    /// observed.
    pub is_stable: bool,
}

#[derive(Default)]
pub(super) struct Votes {
    /// One for each voter, the oldest first.
    votes: Vec<Vote>,
    /// The current result. It is kept until a vote decides otherwise.
    pub(super) result: Option<ExternalAddress>,
}

struct Vote {
    /// The address range of the machine that voted. Each has only one vote.
    voter: Prefix,
    addr: SocketAddr,
    at: Instant,
}

impl Votes {
    /// Adds a vote, and returns whether [`Self::result`] has changed.
    pub(super) fn add(&mut self, voter: Prefix, addr: SocketAddr, now: Instant) -> bool {
        self.votes.retain(|vote| vote.voter != voter && now < vote.at + MAINLINE_VOTE_AGE);
        if self.votes.len() == MAINLINE_VOTERS {
            self.votes.remove(0);
        }
        self.votes.push(Vote { voter, addr, at: now });
        let mut votes_for_ip = 0;
        // Among the votes for the IP address of `addr`: the most frequent socket address, and its votes.
        let mut leader = addr;
        let mut votes_for_leader = 0;
        for vote in self.votes.iter().filter(|vote| vote.addr.ip() == addr.ip()) {
            votes_for_ip += 1;
            let equal_votes = self.votes.iter().filter(|other| other.addr == vote.addr).count();
            if equal_votes > votes_for_leader {
                votes_for_leader = equal_votes;
                leader = vote.addr;
            }
        }
        if votes_for_ip <= MAINLINE_VOTERS / 2 {
            return false;
        }
        let is_stable = match votes_for_leader {
            // All ports differ.
            0 | 1 => false,
            // Two equal ports decide nothing: the others may be lies, or from before a change.
            2 => return false,
            _ => true,
        };
        let new = ExternalAddress { addr: leader, is_stable };
        if let Some(old) = self.result {
            // While the ports are random, another port is no change.
            let is_still_unstable = !old.is_stable && !is_stable && old.addr.ip() == addr.ip();
            if old == new || is_still_unstable {
                return false;
            }
        }
        self.result = Some(new);
        true
    }
}
