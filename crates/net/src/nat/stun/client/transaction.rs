//! One request of the STUN client, with its retransmission timer (RFC 8489, section 6.2.1).

use std::{net::SocketAddr, time::Instant};

use super::Target;
use crate::nat::{
    limits,
    stun::{ChangeRequest, Family, message::TransactionId, verdict::FilterTest},
};

/// The purpose of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Learn the external address that a server sees.
    Server,
    /// Test whether a response from another address of the server passes the NAT.
    Filtering(ChangeRequest),
    /// Learn the external address that an alternate address of a server sees.
    Mapping,
}

impl Purpose {
    /// Returns the CHANGE-REQUEST attribute to send, if any.
    pub(super) fn change(self) -> Option<ChangeRequest> {
        match self {
            Purpose::Filtering(change) => Some(change),
            Purpose::Server | Purpose::Mapping => None,
        }
    }
}

/// A request that awaits its response.
#[derive(Debug)]
pub(super) struct Transaction {
    pub(super) id: TransactionId,
    /// The request's sequence number. The NAT saw the requests in this order, unless a first transmission was
    /// lost.
    pub(super) number: u32,
    pub(super) purpose: Purpose,
    /// The server being queried, with its primary address.
    pub(super) target: Target,
    /// The destination of the request: the server's primary address or an alternate one.
    pub(super) to: SocketAddr,
    /// The only address from which a response is accepted.
    pub(super) respond_from: SocketAddr,
    /// Number of transmissions so far, including one that is still queued.
    pub(super) sends: u32,
    /// Whether a transmission is queued.
    pub(super) is_unsent: bool,
    /// When the request is retransmitted or fails.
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

    /// Queues a retransmission if one is due. Returns `false` once the last transmission has timed out.
    pub(super) fn handle_timeout(&mut self, now: Instant) -> bool {
        if now < self.due {
            return true;
        }
        let (max_sends, last_wait) = match self.purpose {
            Purpose::Server => (limits::STUN_SENDS, limits::STUN_LAST_WAIT),
            Purpose::Filtering(_) | Purpose::Mapping => {
                (limits::STUN_TEST_SENDS, limits::STUN_TEST_LAST_WAIT)
            }
        };
        if self.sends >= max_sends {
            return false;
        }
        // The next wait, in multiples of `STUN_RTO`. It doubles each time, except after the last
        // transmission.
        let wait_factor = if self.sends + 1 == max_sends { last_wait } else { 1 << self.sends };
        self.sends += 1;
        self.is_unsent = true;
        self.due = now + limits::STUN_RTO * wait_factor;
        true
    }

    /// Returns the result of this request as a filtering test whose response has arrived.
    pub(super) fn answered_test(&self, change: ChangeRequest, now: Instant) -> FilterTest {
        FilterTest { local: self.target.local, server: self.to, change, is_answered: true, at: now }
    }

    /// Returns the result of this request as a filtering test that has timed out.
    pub(super) fn unanswered_test(&self, change: ChangeRequest, now: Instant) -> FilterTest {
        FilterTest { is_answered: false, ..self.answered_test(change, now) }
    }
}
