//! Hole punching without a relay, called an *approach*. The peers have learnt each other's NATs in another
//! way, such as through BitTorrent's mainline DHT, so they cannot agree on a moment to dial. Instead, the
//! caller, which is the peer that asks for the connection, first only opens its NAT ([`Stage::Open`]). Each
//! peer dials once it knows that the other's NAT is open ([`Stage::Go`]).
//!
//! ```text
//!   caller  Open: openers ─▶ ╳                         Go: dials ──────▶
//!   callee                      ◀────── Go: dials
//! ```
//! A Linux gateway with only a `masquerade` rule records an unsolicited packet as a connection to itself. For
//! the next 30 s, packets from the home network to that sender leave from a different port. So nothing may
//! arrive at a gateway before the node behind it has sent a packet. An *opener* is a packet whose TTL lets it
//! pass this node's NATs, but expires before the peer's.
//!
//! A TTL of 2 passes one NAT. A *scout* is a packet that tests whether a higher TTL is safe. It is sent from
//! another port, so its arrival does no harm, and a gateway that it reaches responds that the port is closed.
//!
//! If one NAT uses a new port for each destination, the peers also guess ports; see the module `guess`.

mod guess;
#[cfg(test)]
mod tests;

use std::{
    net::{SocketAddr, UdpSocket},
    time::{Duration, Instant},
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

/// Maximum number of simultaneous approaches. Each holds a socket for a second. A further one evicts the
/// oldest.
const APPROACHES: usize = 16;

/// Duration of a tick, the unit of an approach's schedule. Longer than a round trip to a gateway within
/// [`APPROACH_HOPS`].
const APPROACH_TICK: Duration = Duration::from_millis(500);

/// Maximum TTL of an opener. Enough to pass the NATs of a container, a home and a carrier.
const APPROACH_HOPS: u8 = 4;

/// Number of ticks for which the NAT is kept open for a peer that has not responded yet.
const APPROACH_OPEN: u32 = 120;

/// Number of ticks between openers. Some NATs keep an unanswered mapping for only 10 s.
const APPROACH_REOPEN: u32 = 10;

/// Number of ticks during which a peer is dialled, and a guess may start, once the peer's NAT is open.
const APPROACH_GO: u32 = 40;

/// Number of ticks between dials. QUIC retransmits its packets for this long.
const APPROACH_REDIAL: u32 = 20;

/// Number of ticks for which a guess waits for this node's own dial, which would make the guess unnecessary.
const APPROACH_OWN_DIAL: u32 = 4;

/// Number of ticks for which a guess waits for the caller's dial. The caller has yet to learn that it may
/// dial.
const APPROACH_CALLERS_DIAL: u32 = 20;

/// Number of ticks after the first dial at which an approach is abandoned.
const APPROACH_END: u32 = 100;

/// A request to punch a path to a peer. Whoever creates it must have checked that the addresses are credible
/// and may be dialled.
#[derive(Clone, Copy)]
pub struct Approach {
    pub peer: PeerId,
    /// This node's NAT, as the peer knows it.
    pub own: Option<Nat>,
    /// The peer's IPv4 NAT.
    pub other: Option<Nat>,
    /// The peer's IPv6 QUIC address, which may be behind a firewall.
    pub ipv6: Option<SocketAddr>,
    /// Identifies the packets of a guess. Both peers must use the same token.
    pub token: PunchToken,
    /// Whether this node trusts the peer enough to send thousands of probes to the address that it states.
    pub may_guess: bool,
    pub stage: Stage,
}

/// Whether the peer's NAT is ready for this node's packets.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// The peer's NAT may still be closed. This node only opens its own, and no packet may reach the peer's.
    Open,
    /// The peer's NAT is open towards this node, so this node may dial.
    Go,
}

/// The approaches in progress, oldest first, and those that succeeded a moment ago.
#[derive(Default)]
pub struct Approaches(Vec<Attempt>);

/// The state of one approach.
struct Attempt {
    approach: Approach,
    schedule: Schedule,
    /// The next tick.
    due: Instant,
    /// The TTL of openers, or 0 before the first tick.
    opener_ttl: u8,
    /// The socket of the scout in flight, whose TTL is `opener_ttl + 1`.
    scout: Option<UdpSocket>,
    /// The handle of the guess, once one has started. Dropping it cancels the guess.
    guess: Option<async_channel::Sender<()>>,
}

/// Decides what an approach does at each tick. It does no I/O.
#[derive(Default)]
struct Schedule {
    /// Remaining ticks for which this node's NAT is kept open.
    open_ticks_left: u32,
    /// `None` before [`Stage::Go`], and again once the approach has timed out.
    ticks_since_go: Option<u32>,
    /// Whether this node went through [`Stage::Open`], which means that the peer reached `Go` first.
    is_caller: bool,
    /// Whether the peer is connected. The approach is kept for a while, so that a late `Go` does not start a
    /// new one.
    is_connected: bool,
}

/// The actions that are due at one tick.
#[derive(Default)]
struct TickActions {
    /// Whether to send openers.
    should_open: bool,
    should_dial: bool,
    /// Whether a guess may start, as far as the timing is concerned.
    may_start_guess: bool,
    has_timed_out: bool,
}

impl Traversal {
    /// Returns this node's IPv4 NAT, if STUN has classified it.
    pub fn nat(&self) -> Option<Nat> {
        self.hole_punch.udp.nat
    }

    /// Starts an approach, or advances it to its next stage. The next [`Self::poll_approaches`] sends the
    /// first packets.
    pub fn approach(&mut self, approach: Approach, now: Instant) {
        self.approaches.add(approach, now);
    }

    /// Runs the ticks that are due, and removes finished approaches.
    pub fn poll_approaches(
        &mut self,
        now: Instant,
        metrics: &mut impl PunchCounter,
        actions: &mut Vec<Action>,
    ) {
        self.approaches.0.retain_mut(|attempt| {
            if attempt.due <= now {
                attempt.due = now + APPROACH_TICK;
                attempt.tick(&mut self.hole_punch.udp, now, metrics, actions);
            }
            attempt.schedule.is_running()
        });
    }
}

impl Approaches {
    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.0.iter().map(|attempt| attempt.due).min()
    }

    /// Handles a new connection, which completes the approach to `peer` unless it is relayed. Returns whether
    /// the connection uses a punched path.
    pub fn on_connected(&mut self, peer: PeerId, addr: &Multiaddr, metrics: &mut impl PunchCounter) -> bool {
        if scope::is_circuit(addr) {
            return false;
        }
        let Some(attempt) = self.0.iter_mut().find(|attempt| attempt.approach.peer == peer) else {
            return false;
        };
        let is_target = |to: SocketAddr| scope::ip_of(addr) == Some(to.ip());
        let is_punched = scope::is_quic(addr) && attempt.approach.targets().any(is_target);
        // A guess records its own outcome in the metrics. Other approaches have no label of their own there,
        // and count as `Dcutr`.
        let was_guessing = attempt.guess.take().is_some();
        if !was_guessing && is_punched && !attempt.schedule.is_connected {
            metrics.punched(PunchMethod::Dcutr, PunchOutcome::Opened);
        }
        // Skip the ticks that dial or guess. The attempt stays until `APPROACH_END`.
        attempt.schedule =
            Schedule { ticks_since_go: Some(APPROACH_GO), is_connected: true, ..Schedule::default() };
        is_punched
    }

    pub(crate) fn on_disconnected(&mut self, peer: &PeerId) {
        self.0.retain(|attempt| !(attempt.schedule.is_connected && attempt.approach.peer == *peer));
    }

    /// Adds an approach, or updates the existing one for the same peer.
    fn add(&mut self, mut approach: Approach, now: Instant) {
        // Treat sequential NATs as random: each packet to a new destination has taken a port since the last
        // observation, so prediction would fail.
        for nat in [&mut approach.own, &mut approach.other].into_iter().flatten() {
            if let Nat::Sequential { last, .. } = *nat {
                *nat = Nat::Random { ip: *last.ip() };
            }
        }
        if let Some(at) = self.0.iter().position(|attempt| attempt.approach.peer == approach.peer) {
            let attempt = &mut self.0[at];
            if attempt.approach.targets().eq(approach.targets()) {
                // The addresses are the same, so the attempt continues, and keeps the trust that it has.
                approach.may_guess |= attempt.approach.may_guess;
                attempt.approach = approach;
                return attempt.schedule.enter(approach.stage);
            }
            // An untrusted request does not replace a trusted one. A trusted peer may also send the kind of
            // request that any peer can send, and the addresses in that request may have been dropped as
            // unverified.
            if attempt.approach.may_guess && !approach.may_guess {
                return;
            }
            self.0.remove(at);
        }
        if approach.targets().next().is_none() {
            return;
        }
        if self.0.len() >= APPROACHES {
            self.0.remove(0);
        }
        let mut schedule = Schedule::default();
        schedule.enter(approach.stage);
        self.0.push(Attempt { approach, schedule, due: now, opener_ttl: 0, scout: None, guess: None });
    }
}

impl Approach {
    /// Returns the destinations of openers and dials. There is none for IPv4 if both NATs have random ports.
    fn targets(&self) -> impl Iterator<Item = SocketAddr> + use<> {
        let ipv4 = match self.other {
            Some(Nat::EndpointIndependent { addr, .. }) => Some(addr.into()),
            // Any port will do to open a filter that checks only IP addresses.
            Some(other) if Nat::can_punch(self.own, self.other) != Some(false) => {
                Some((other.ip(), PUNCH_LEAST_PORT).into())
            }
            _ => None,
        };
        [ipv4, self.ipv6].into_iter().flatten()
    }

    /// Whether the peer's external IPv4 port is unknown.
    fn is_port_unknown(&self) -> bool {
        !matches!(self.other, Some(Nat::EndpointIndependent { .. }))
    }
}

impl Attempt {
    /// Sends the openers, and starts the dials and the guess, that are due at this tick.
    fn tick(
        &mut self,
        udp: &mut UdpPunch,
        now: Instant,
        metrics: &mut impl PunchCounter,
        actions: &mut Vec<Action>,
    ) {
        let Approach { peer, may_guess, .. } = self.approach;
        let due_actions = self.schedule.tick(self.approach.is_port_unknown());
        let has_raised_ttl = self.advance_scouting(&udp.uplinks);
        let mut addrs = Vec::new();
        for to in self.approach.targets() {
            if due_actions.should_open || has_raised_ttl {
                udp.send_opener(to, self.opener_ttl);
            }
            if !due_actions.should_dial {
                continue;
            }
            if to.is_ipv4() && self.approach.is_port_unknown() {
                // The port is unknown, so this node cannot dial. It sends an opener with a full TTL instead,
                // since a filter may be too many hops away for the ordinary openers.
                udp.send_opener(to, u8::MAX);
            } else {
                addrs.push(quic_addr(to));
            }
        }
        if !addrs.is_empty() {
            logs::debug!("dialling {peer} directly at {addrs:?}");
            let opts = DialOpts::peer_id(peer).addresses(addrs).condition(PeerCondition::Always);
            actions.push(Action::Dial(opts.build()));
        }
        if due_actions.may_start_guess
            && may_guess
            && let Some(guess) = udp.guess(&self.approach, self.opener_ttl, now)
        {
            self.guess = Some(guess);
        }
        // A guess records its own outcome in the metrics.
        if due_actions.has_timed_out && self.guess.take().is_none() {
            metrics.punched(PunchMethod::Dcutr, PunchOutcome::Missed);
        }
    }

    /// Raises the openers' TTL to that of the last scout, if no gateway rejected it, and sends the next
    /// scout. The first call sets the initial TTL instead. Returns whether the TTL was set or raised.
    fn advance_scouting(&mut self, uplinks: &UplinkTable) -> bool {
        if self.opener_ttl == 0 {
            self.opener_ttl = limits::OPENER_HOPS;
            self.scout = self.approach.targets().find(SocketAddr::is_ipv4).and_then(|to| {
                let socket = survey::socket(to.ip(), uplinks).ok()?;
                socket.connect(to).ok().map(|()| socket)
            });
        } else if let Some(scout) = &self.scout
            && matches!(scout.take_error(), Ok(None))
        {
            // No ICMP error has reported a closed port, so the scout expired before the peer's gateway.
            self.opener_ttl += 1;
        } else {
            self.scout = None;
            return false;
        }
        // Send the scout twice, since a lost one would wrongly suggest that the TTL is safe.
        if let Some(scout) = &self.scout {
            let is_sent = self.opener_ttl < APPROACH_HOPS
                && scout.set_ttl(u32::from(self.opener_ttl) + 1).is_ok()
                && (0..2).all(|_| scout.send(&[0]).is_ok());
            if !is_sent {
                self.scout = None;
            }
        }
        true
    }
}

impl UdpPunch {
    fn send_opener(&self, to: SocketAddr, opener_ttl: u8) {
        if let Some(openers) = &self.openers {
            // Sending fails if this node lacks the IP family.
            let _ = openers.send_opener(to, opener_ttl);
        }
    }
}

impl Schedule {
    /// Whether either stage has ticks left.
    fn is_running(&self) -> bool {
        self.open_ticks_left > 0 || self.ticks_since_go.is_some()
    }

    /// Enters a stage. Repeating `Open` extends it; repeating `Go` has no effect while dials are still being
    /// made.
    fn enter(&mut self, stage: Stage) {
        match stage {
            _ if self.is_connected => {}
            // The remainder keeps the timing of the next opener, however often this stage is repeated.
            Stage::Open => {
                self.open_ticks_left = APPROACH_OPEN + self.open_ticks_left % APPROACH_REOPEN;
                self.is_caller = true;
            }
            Stage::Go if self.ticks_since_go.is_some_and(|ticks| ticks < APPROACH_GO) => {}
            // Stop the openers when the dials stop. If the dials failed because a packet arrived too early
            // and occupied a port, the gateways free that port only after a time without packets.
            Stage::Go => {
                self.open_ticks_left = APPROACH_GO;
                self.ticks_since_go = Some(0);
            }
        }
    }

    /// Advances by one tick, and returns the actions that are due. If the peer's port is unknown, only the
    /// peer can dial.
    fn tick(&mut self, is_port_unknown: bool) -> TickActions {
        let should_open = self.open_ticks_left > 0 && self.open_ticks_left.is_multiple_of(APPROACH_REOPEN);
        self.open_ticks_left = self.open_ticks_left.saturating_sub(1);
        let Some(ticks) = self.ticks_since_go else {
            return TickActions { should_open, ..TickActions::default() };
        };
        self.ticks_since_go = (ticks < APPROACH_END).then_some(ticks + 1);
        // A guess is the last resort, so it first leaves time for a dial to succeed.
        let depends_on_callers_dial = is_port_unknown && !self.is_caller;
        let first_guess_tick =
            if depends_on_callers_dial { APPROACH_CALLERS_DIAL } else { APPROACH_OWN_DIAL };
        TickActions {
            should_open,
            should_dial: ticks < APPROACH_GO && ticks.is_multiple_of(APPROACH_REDIAL),
            may_start_guess: (first_guess_tick..APPROACH_GO).contains(&ticks),
            has_timed_out: self.ticks_since_go.is_none() && !self.is_connected,
        }
    }
}
