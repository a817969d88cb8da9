//! Punching without a relay, and so without an agreed moment.
//!
//! ```text
//!   caller  Open: openers ─▶ ╳                         Go: dials ──────▶
//!   callee                      ◀────── Go: dials
//! ```
//! A Linux gateway with nothing but `masquerade` takes a packet that nobody asked for as its own. For the next 30 s,
//! packets from the home to that sender leave from another port. So nothing may arrive at a gateway before its home has
//! sent: an *opener* has a TTL that passes this node's NATs, and ends before the peer's.
//!
//! A TTL of 2 passes one NAT. Whether a greater one is safe, a *scout* finds out: a packet from another port, whose
//! arrival costs nothing. A gateway that takes it as its own answers that the port is closed.

mod guess;
#[cfg(test)]
mod tests;

use std::{
    net::{SocketAddr, UdpSocket},
    time::Instant,
};

use libp2p::{
    Multiaddr, PeerId,
    swarm::dial_opts::{DialOpts, PeerCondition},
};
use warren_base::logs;

use super::{Nat, PunchToken, UdpPunch};
use crate::{
    nat::{Action, Traversal, hole_punch::limits, limits::PUNCH_LEAST_PORT, report::quic_addr, stun::survey},
    outcomes::{PunchCounter, PunchMethod, PunchOutcome},
    scope,
    transport::egress::UplinkTable,
};

/// A peer to punch a path to. Its addresses have been checked against scope and hearsay.
#[derive(Clone, Copy)]
pub struct Approach {
    pub peer: PeerId,
    /// This node's NAT, as the peer knows it.
    pub own: Option<Nat>,
    pub other: Option<Nat>,
    /// The peer's QUIC socket behind a firewall.
    pub ipv6: Option<SocketAddr>,
    /// The same at both ends.
    pub token: PunchToken,
    /// Whether the peer is trusted to name an address for thousands of probes.
    pub may_guess: bool,
    pub stage: Stage,
}

/// What is known of the peer's NAT.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Nothing: no packet may arrive there.
    Open,
    /// It is open towards this node.
    Go,
}

/// The approaches under way, the oldest first, and those that succeeded a moment ago.
#[derive(Default)]
pub struct Approaches(Vec<Attempt>);

struct Attempt {
    approach: Approach,
    schedule: Schedule,
    /// The next tick.
    due: Instant,
    /// The TTL of openers.
    hops: u8,
    /// The socket of a scout that is on its way, with a TTL of one more.
    scout: Option<UdpSocket>,
    /// A guess has begun. Dropping this ends it.
    guess: Option<async_channel::Sender<()>>,
}

/// What is to be done at which tick. Pure.
#[derive(Default)]
struct Schedule {
    /// Ticks for which the NAT is still kept open.
    open: u32,
    /// Ticks since [`Stage::Go`].
    go: Option<u32>,
    /// There was an [`Stage::Open`], so the peer had its `Go` first.
    is_caller: bool,
    /// The peer is connected. What it still sends, and a late `Go`, belong to this approach.
    is_met: bool,
}

/// The work of one tick.
#[derive(Default)]
struct Steps {
    opens: bool,
    dials: bool,
    guesses: bool,
    has_missed: bool,
}

impl Traversal {
    /// STUN's verdict on the NAT of IPv4.
    pub fn nat(&self) -> Option<Nat> {
        self.hole_punch.udp.nat
    }

    /// Begins an approach, or takes it to its next stage. The next [`Self::poll_approaches`] sends the first packets.
    pub fn approach(&mut self, approach: Approach, now: Instant) {
        self.approaches.add(approach, now);
    }

    /// Does what is due.
    pub fn poll_approaches(
        &mut self,
        now: Instant,
        metrics: &mut impl PunchCounter,
        actions: &mut Vec<Action>,
    ) {
        self.approaches.0.retain_mut(|attempt| {
            if attempt.due <= now {
                attempt.due = now + limits::APPROACH_TICK;
                attempt.tick(&mut self.hole_punch.udp, now, metrics, actions);
            }
            attempt.schedule.open > 0 || attempt.schedule.go.is_some()
        });
    }
}

impl Approaches {
    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.0.iter().map(|attempt| attempt.due).min()
    }

    /// There is a connection, which ends an approach unless it is relayed. Returns whether it took a punched path.
    pub fn on_connected(&mut self, peer: PeerId, addr: &Multiaddr, metrics: &mut impl PunchCounter) -> bool {
        let attempt = self.0.iter_mut().find(|attempt| attempt.approach.peer == peer);
        let Some(attempt) = attempt.filter(|_| !scope::is_circuit(addr)) else { return false };
        let is_there = |to: SocketAddr| scope::ip_of(addr) == Some(to.ip());
        let is_punched = scope::is_quic(addr) && attempt.approach.targets().any(is_there);
        // A guess counts itself.
        if attempt.guess.take().is_none() && is_punched && !attempt.schedule.is_met {
            metrics.punched(PunchMethod::Dcutr, PunchOutcome::Opened);
        }
        attempt.schedule = Schedule { go: Some(limits::APPROACH_GO), is_met: true, ..Schedule::default() };
        is_punched
    }

    pub(crate) fn on_disconnected(&mut self, peer: &PeerId) {
        self.0.retain(|attempt| !(attempt.schedule.is_met && attempt.approach.peer == *peer));
    }

    fn add(&mut self, mut approach: Approach, now: Instant) {
        // Each packet to a new destination has taken a port since the latest one was seen, so none can be predicted.
        for nat in [&mut approach.own, &mut approach.other].into_iter().flatten() {
            if let Nat::Sequential { last, .. } = *nat {
                *nat = Nat::Random { ip: *last.ip() };
            }
        }
        if let Some(at) = self.0.iter().position(|attempt| attempt.approach.peer == approach.peer) {
            let attempt = &mut self.0[at];
            if attempt.approach.targets().eq(approach.targets()) {
                approach.may_guess |= attempt.approach.may_guess;
                attempt.approach = approach;
                return attempt.schedule.enter(approach.stage);
            }
            // A member may also ring as a stranger does, and that card may have lost its addresses as hearsay.
            if attempt.approach.may_guess && !approach.may_guess {
                return;
            }
            self.0.remove(at);
        }
        if approach.targets().next().is_none() {
            return;
        }
        if self.0.len() >= limits::APPROACHES {
            self.0.remove(0);
        }
        let mut schedule = Schedule::default();
        schedule.enter(approach.stage);
        self.0.push(Attempt { approach, schedule, due: now, hops: 0, scout: None, guess: None });
    }
}

impl Approach {
    /// Where openers go: nowhere if both NATs have random ports.
    fn targets(&self) -> impl Iterator<Item = SocketAddr> + use<> {
        let ipv4 = match self.other {
            Some(Nat::EndpointIndependent { addr, .. }) => Some(addr.into()),
            // Any port opens a filter that looks at addresses only.
            Some(other) if Nat::can_punch(self.own, self.other) != Some(false) => {
                Some((other.ip(), PUNCH_LEAST_PORT).into())
            }
            _ => None,
        };
        [ipv4, self.ipv6].into_iter().flatten()
    }

    /// Whether the peer's port of IPv4 is unknown.
    fn is_hidden(&self) -> bool {
        !matches!(self.other, Some(Nat::EndpointIndependent { .. }))
    }
}

impl Attempt {
    fn tick(
        &mut self,
        udp: &mut UdpPunch,
        now: Instant,
        metrics: &mut impl PunchCounter,
        actions: &mut Vec<Action>,
    ) {
        let Approach { peer, may_guess, .. } = self.approach;
        let steps = self.schedule.tick(self.approach.is_hidden());
        let goes_further = self.scout(&udp.uplinks);
        let mut addrs = Vec::new();
        for to in self.approach.targets() {
            if steps.opens || goes_further {
                udp.send_opener(to, self.hops);
            }
            if steps.dials && to.is_ipv4() && self.approach.is_hidden() {
                // A filter may be further away than openers go.
                udp.send_opener(to, u8::MAX);
            } else if steps.dials {
                addrs.push(quic_addr(to));
            }
        }
        if !addrs.is_empty() {
            logs::debug!("dialling {peer} directly at {addrs:?}");
            let opts = DialOpts::peer_id(peer).addresses(addrs).condition(PeerCondition::Always);
            actions.push(Action::Dial(opts.build()));
        }
        if steps.guesses
            && may_guess
            && let Some(guess) = udp.guess(&self.approach, self.hops, now)
        {
            self.guess = Some(guess);
        }
        if steps.has_missed && self.guess.take().is_none() {
            metrics.punched(PunchMethod::Dcutr, PunchOutcome::Missed);
        }
    }

    /// Raises the TTL to that of a scout that no gateway has refused, and sends the next one. Returns whether it rose.
    fn scout(&mut self, uplinks: &UplinkTable) -> bool {
        if self.hops == 0 {
            self.hops = limits::OPENER_HOPS;
            self.scout = self.approach.targets().find(SocketAddr::is_ipv4).and_then(|to| {
                let socket = survey::socket_by(to.ip(), uplinks).ok()?;
                socket.connect(to).ok().map(|()| socket)
            });
        } else if self.scout.as_ref().is_some_and(|scout| matches!(scout.take_error(), Ok(None))) {
            self.hops += 1;
        } else {
            self.scout = None;
            return false;
        }
        // Twice, since a lost scout looks like a free way.
        self.scout = self.scout.take().filter(|scout| {
            self.hops < limits::APPROACH_HOPS
                && scout.set_ttl(u32::from(self.hops) + 1).is_ok()
                && (0..2).all(|_| scout.send(&[0]).is_ok())
        });
        true
    }
}

impl UdpPunch {
    fn send_opener(&self, to: SocketAddr, hops: u8) {
        if let Some(openers) = &self.openers {
            // This node may lack the IP family.
            let _ = openers.send_opener(to, hops);
        }
    }
}

impl Schedule {
    fn enter(&mut self, stage: Stage) {
        match stage {
            _ if self.is_met => {}
            // An opener that is due stays so, however often this comes.
            Stage::Open => {
                self.open = limits::APPROACH_OPEN + self.open % limits::APPROACH_REOPEN;
                self.is_caller = true;
            }
            Stage::Go if self.go.is_some_and(|ticks| ticks < limits::APPROACH_GO) => {}
            // If the dials fail, only silence lets both gateways forget a port that was given away.
            Stage::Go => (self.open, self.go) = (limits::APPROACH_GO, Some(0)),
        }
    }

    /// `is_hidden`: only the peer can dial.
    fn tick(&mut self, is_hidden: bool) -> Steps {
        let opens = self.open > 0 && self.open.is_multiple_of(limits::APPROACH_REOPEN);
        self.open = self.open.saturating_sub(1);
        let Some(ticks) = self.go else { return Steps { opens, ..Steps::default() } };
        self.go = (ticks < limits::APPROACH_END).then_some(ticks + 1);
        let wait = if is_hidden && !self.is_caller {
            limits::APPROACH_CALLERS_DIAL
        } else {
            limits::APPROACH_OWN_DIAL
        };
        Steps {
            opens,
            dials: ticks < limits::APPROACH_GO && ticks.is_multiple_of(limits::APPROACH_REDIAL),
            guesses: (wait..limits::APPROACH_GO).contains(&ticks),
            has_missed: self.go.is_none() && !self.is_met,
        }
    }
}
