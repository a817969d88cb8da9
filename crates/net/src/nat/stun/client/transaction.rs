//! A request and its repetitions (RFC 8489, section 6.2.1).

use std::{net::SocketAddr, time::Instant};

use super::Target;
use crate::nat::{
    limits,
    stun::{ChangeRequest, Family, message::TransactionId, verdict::FilterTest},
};

/// The purpose of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The external address that a server sees.
    Server,
    /// A response from another address of the server.
    Filtering(ChangeRequest),
    /// The external address that an alternate address of a server sees.
    Mapping,
}

impl Purpose {
    pub(super) fn change(self) -> Option<ChangeRequest> {
        match self {
            Purpose::Filtering(change) => Some(change),
            Purpose::Server | Purpose::Mapping => None,
        }
    }
}

#[derive(Debug)]
pub(super) struct Transaction {
    pub(super) id: TransactionId,
    /// The request's number among all requests: the order in which a NAT saw them, unless the first datagram was lost.
    pub(super) number: u32,
    pub(super) purpose: Purpose,
    /// The server that is checked.
    pub(super) target: Target,
    pub(super) to: SocketAddr,
    /// The only address from which a response is accepted.
    pub(super) respond_from: SocketAddr,
    /// How often the request was sent, including a datagram that is still to be sent.
    pub(super) sends: u32,
    pub(super) is_unsent: bool,
    /// When the request is repeated or given up.
    pub(super) due: Instant,
}

impl Transaction {
    pub(super) fn new(
        id: TransactionId,
        number: u32,
        purpose: Purpose,
        target: Target,
        to: SocketAddr,
        respond_from: SocketAddr,
        now: Instant,
    ) -> Self {
        let due = now + limits::STUN_RTO;
        Transaction { id, number, purpose, target, to, respond_from, sends: 1, is_unsent: true, due }
    }

    pub(super) fn family(&self) -> Family {
        Family::of(self.to)
    }

    /// Repeats the request if it is due. `false`: the last repetition has timed out.
    pub(super) fn handle_timeout(&mut self, now: Instant) -> bool {
        if now < self.due {
            return true;
        }
        let (most, last_wait) = match self.purpose {
            Purpose::Server => (limits::STUN_SENDS, limits::STUN_LAST_WAIT),
            Purpose::Filtering(_) | Purpose::Mapping => {
                (limits::STUN_TEST_SENDS, limits::STUN_TEST_LAST_WAIT)
            }
        };
        if self.sends >= most {
            return false;
        }
        let pauses = if self.sends + 1 == most { last_wait } else { 1 << self.sends };
        self.sends += 1;
        self.is_unsent = true;
        self.due = now + limits::STUN_RTO * pauses;
        true
    }

    pub(super) fn test(&self, change: ChangeRequest, is_answered: bool, now: Instant) -> FilterTest {
        FilterTest { local: self.target.local, server: self.to, change, is_answered, at: now }
    }
}
