//! Decides which senders of datagrams keep their flows at a forwarded UDP port. This module does no I/O, and
//! takes the time as an argument.
//!
//! Anybody can send to a public port, from any address. Only the service behind the port knows its clients, and
//! shows that by answering them. So senders from the Internet get few flows until they have a conversation
//! with the service, and take them from each other. Senders in a local network have no such limit, because a
//! resolver's clients come in bursts, and a collector never answers.

use std::{
    net::IpAddr,
    time::{Duration, Instant},
};

use warren_base::flat::FlatMap;
use warren_net::internal::scope::{Prefix, is_public};

/// Maximum number of senders from the Internet in each [`Stage`] before the last. A flood from forged
/// addresses has to send this many datagrams within two round trips to evict a new client.
const NEW_PUBLIC_SENDERS: usize = 128;

/// Number of new senders from the Internet whose flows get a full queue. A service that never answers needs
/// that for its few clients.
const FULL_QUEUES: usize = 8;

/// Time in which a flow is not evicted for a host that has as many. Each eviction costs both nodes a socket.
const GRACE: Duration = Duration::from_millis(500);

/// At a full port, new senders take their flows from each other once there are this many. Fewer may all be
/// waiting for their answers.
const NEW_SENDERS_AT_FULL_PORT: usize = 16;

/// What is known about the sender of a flow.
#[derive(Clone, Copy)]
pub(super) struct Sender {
    host: Prefix,
    is_public: bool,
    stage: Stage,
    since: Instant,
}

/// How far a sender's conversation with the service has come. Before the last stage, the sender is *new*.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Unanswered,
    Answered,
    /// The sender has sent again after an answer.
    Established,
}

/// The terms on which a sender gets a flow.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Admission {
    /// The index of the flow to close.
    pub(super) evicted: Option<usize>,
    /// Whether the flow's queue is short until the sender is established.
    pub(super) has_short_queue: bool,
}

impl Sender {
    pub(super) fn new(ip: IpAddr, now: Instant) -> Self {
        Sender { host: Prefix::of_host(ip), is_public: is_public(ip), stage: Stage::Unanswered, since: now }
    }

    pub(super) fn on_answer(&mut self) {
        if self.stage == Stage::Unanswered {
            self.stage = Stage::Answered;
        }
    }

    /// Notes a further datagram of the sender. Returns whether that has established it.
    pub(super) fn on_datagram(&mut self) -> bool {
        let was_answered = self.stage == Stage::Answered;
        if was_answered {
            self.stage = Stage::Established;
        }
        was_answered
    }

    /// Decides whether this sender gets a flow. `others` have flows, and begin with the one that has been
    /// silent longest. `is_full` is whether the port has no room for a further flow.
    pub(super) fn admit(&self, others: &[&Sender], is_full: bool) -> Option<Admission> {
        let count =
            |is_counted: &dyn Fn(&Sender) -> bool| others.iter().filter(|other| is_counted(other)).count();
        let is_new = |other: &Sender| other.stage != Stage::Established;
        let is_new_and_public = |other: &Sender| other.is_public && is_new(other);
        let new_public_count = count(&is_new_and_public);
        let mut admission =
            Admission { evicted: None, has_short_queue: self.is_public && new_public_count >= FULL_QUEUES };
        for stage in [Stage::Unanswered, Stage::Answered] {
            let is_rival = |other: &Sender| other.is_public && other.stage == stage;
            if self.is_public && count(&is_rival) >= NEW_PUBLIC_SENDERS {
                let (victim, has_more) = self.victim(others, &is_rival)?;
                if stage == Stage::Unanswered && !has_more && self.since < others[victim].since + GRACE {
                    return None;
                }
                admission.evicted = Some(victim);
                return Some(admission);
            }
        }
        if is_full {
            let is_rival: &dyn Fn(&Sender) -> bool = if new_public_count > 0 {
                &is_new_and_public
            } else if count(&is_new) >= NEW_SENDERS_AT_FULL_PORT {
                &is_new
            } else {
                &|_| true
            };
            admission.evicted = Some(self.victim(others, is_rival)?.0);
        }
        Some(admission)
    }

    /// Returns the index of the first rival at a host that has the most rivals. Also returns whether this
    /// sender's host has none, or would still have no more than that host after taking the flow.
    fn victim(&self, others: &[&Sender], is_rival: &dyn Fn(&Sender) -> bool) -> Option<(usize, bool)> {
        let mut counts = FlatMap::<Prefix, usize>::default();
        for other in others.iter().filter(|other| is_rival(other)) {
            *counts.get_or_insert(other.host, 0) += 1;
        }
        let most = counts.values().max()?;
        let victim =
            others.iter().position(|other| is_rival(other) && counts.get(&other.host) == Some(most))?;
        Some((victim, counts.get(&self.host).is_none_or(|own| own + 1 < *most)))
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::limits::PORT_SENDERS;

    const PHONE: [u8; 4] = [198, 51, 100, 30];

    /// Lets a datagram of a new sender arrive, and returns whether the sender has got a flow.
    fn arrive(flows: &mut Vec<Sender>, ip: impl Into<IpAddr>, now: Instant) -> bool {
        let sender = Sender::new(ip.into(), now);
        let Some(admission) = sender.admit(&Vec::from_iter(&*flows), flows.len() >= PORT_SENDERS) else {
            return false;
        };
        if let Some(evicted) = admission.evicted {
            flows.remove(evicted);
        }
        flows.push(sender);
        true
    }

    fn has_phone(flows: &[Sender]) -> bool {
        flows.iter().any(|flow| flow.host.contains(PHONE.into()))
    }

    #[test]
    fn no_flood_evicts_an_established_sender() {
        let now = Instant::now();
        for (first, is_answered, limit) in [(11, false, 128), (11, true, 128), (10, false, PORT_SENDERS - 1)]
        {
            let mut flows = Vec::new();
            arrive(&mut flows, PHONE, now);
            flows[0].on_answer();
            assert!(flows[0].on_datagram());
            for number in 0..1500 {
                assert!(arrive(&mut flows, Ipv4Addr::from_bits(first << 24 | number), now));
                if is_answered {
                    flows.last_mut().expect("a flow").on_answer();
                }
            }
            assert!(has_phone(&flows));
            assert_eq!(flows.len(), 1 + limit);
        }
    }

    #[test]
    fn a_flood_from_one_host_neither_blocks_nor_evicts_a_new_sender() {
        let now = Instant::now();
        let mut flows = Vec::new();
        let flood =
            |flows: &mut Vec<Sender>, now| (0..1000).filter(|_| arrive(flows, [11, 0, 0, 1], now)).count();
        assert_eq!(flood(&mut flows, now), 128);
        assert!(arrive(&mut flows, PHONE, now));
        assert_eq!(flood(&mut flows, now), 0);
        assert_eq!(flood(&mut flows, now + GRACE), 127);
        assert!(has_phone(&flows));
    }
}
