//! The relay server's hourly data budget for each network (an IPv4 /24 or IPv6 /48).
//!
//! Each circuit has a [`Meter`], which charges its data to the network of its source. Once the budget is
//! spent, the circuits are throttled to a rate that is enough for chat, but too low for strangers to use the
//! relay as a tunnel.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use futures::channel::mpsc;
use warren_base::{
    delay::Delay,
    flat::FlatMap,
    logs,
    mutex::Mutex,
    rate_limit::{self, Bucket, Rate},
};

use crate::{
    relay::{RelayLimits as Limits, limits, throttling::ThrottledCircuit},
    scope::Prefix,
    shares::Origin,
};

/// One hour.
const HOUR: Duration = Duration::from_secs(60 * 60);

/// The token buckets count in KiB.
const KIB: usize = 1024;

/// The rate of a throttled circuit.
const THROTTLED_RATE: Rate = Rate { burst: limits::RELAY_SLOW_BURST, interval: limits::RELAY_SLOW_INTERVAL };

/// How a relay treats the circuits of a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// A peer that is in no room of this node.
    #[default]
    Stranger,
    /// The peer is a member of a room of this node. The members in a network have a separate, larger budget,
    /// which strangers cannot use up. It is still limited, since anybody can become a member.
    Member,
}

/// Whether a peer's circuits are exempt from the budgets. The relay shares this with their meters, so that a
/// change applies to open circuits.
#[derive(Clone, Debug, Default)]
pub(super) struct Exemption(Arc<AtomicBool>);

impl Exemption {
    pub(super) fn set(&self, is_exempt: bool) {
        self.0.store(is_exempt, Ordering::Relaxed);
    }
}

/// The budgets of all networks.
#[derive(Debug)]
struct Budgets {
    /// The hourly budget, as a rate of KiB.
    rate: Rate,
    /// The token bucket of each account that has been charged.
    buckets: FlatMap<Account, Bucket>,
}

/// The key of a budget: a network, and whether the budget is for its strangers or its members.
type Account = (Prefix, Standing);

/// Returns how many KiB of a peer's data cost one token of its budget. Members pay less per KiB, which is how
/// their budget is larger.
fn budget_factor(standing: Standing) -> u32 {
    if standing == Standing::Member { limits::RELAY_MEMBER_PART } else { 1 }
}

impl Budgets {
    fn new(limits: &Limits) -> Self {
        Budgets { rate: rate(limits), buckets: FlatMap::default() }
    }

    /// Takes `kib` from an account's budget. Returns `false`, and takes nothing, if too little is left.
    fn take(&mut self, account: Account, kib: u32, now: Instant) -> bool {
        let (_, standing) = account;
        let tokens = kib.div_ceil(budget_factor(standing));
        let bucket = self.buckets.get(&account).copied();
        let Some(charged) = self.rate.take_many(bucket, tokens, now) else { return false };
        rate_limit::store(&mut self.buckets, limits::RELAY_OWNERS, account, charged);
        true
    }
}

fn rate(limits: &Limits) -> Rate {
    let burst = u32::try_from(limits.network_bytes / KIB as u64).unwrap_or(u32::MAX).max(1);
    Rate { burst, interval: HOUR / burst }
}

/// The budgets, shared between the relay and the meters of its circuits.
#[derive(Clone, Debug)]
pub(super) struct SharedBudgets(Arc<Mutex<Budgets>>);

impl SharedBudgets {
    pub(super) fn new(limits: &Limits) -> Self {
        SharedBudgets(Arc::new(Mutex::new(Budgets::new(limits))))
    }

    /// Changes the hourly budget at once. A larger one starts unused, so that it ends the throttling. Of a
    /// smaller one, each account has used the same fraction as before.
    pub(super) fn set_limits(&self, limits: &Limits) {
        let mut budgets = self.0.lock();
        let rate = rate(limits);
        if rate.burst > budgets.rate.burst {
            budgets.buckets = FlatMap::default();
        }
        budgets.rate = rate;
    }

    /// Creates the meter for a circuit that a peer requested. `origin` is the peer's IP address, or `None` if
    /// the peer is exempt from the limits per network.
    pub(super) fn meter(&self, origin: Origin, standing: Standing) -> Meter {
        Meter {
            budgets: self.clone(),
            account: origin.map(|ip| (Prefix::of_owner(ip), standing)),
            exemption: Exemption::default(),
            throttle: None,
            uncharged_bytes: 0,
            pause: Delay::never(),
            reporter: None,
        }
    }
}

/// Charges a circuit's data to its budget, and throttles the circuit once the budget is spent.
#[derive(Debug)]
pub struct Meter {
    budgets: SharedBudgets,
    /// The budget to charge. `None` if the source's network has none.
    account: Option<Account>,
    pub(super) exemption: Exemption,
    /// The token bucket that throttles the circuit while the budget is spent.
    throttle: Option<Bucket>,
    /// Bytes that are not charged yet, because they are worth less than one token (see `budget_factor`).
    uncharged_bytes: usize,
    /// Fires when a throttled circuit may carry more.
    pause: Delay,
    reporter: Option<Reporter>,
}

/// Reports to the node that a circuit is throttled.
#[derive(Debug)]
struct Reporter {
    sender: mpsc::Sender<ThrottledCircuit>,
    circuit: ThrottledCircuit,
    /// When the latest report was sent.
    reported_at: Option<Instant>,
}

impl Meter {
    /// Makes the meter send `circuit` every [`limits::THROTTLE_NOTICE_INTERVAL`] while it holds data back.
    pub(super) fn report_to(&mut self, sender: mpsc::Sender<ThrottledCircuit>, circuit: ThrottledCircuit) {
        self.reporter = Some(Reporter { sender, circuit, reported_at: None });
    }

    /// Reports that the circuit has to wait, unless that was reported recently.
    fn report_throttling(&mut self, now: Instant) {
        let Some(reporter) = &mut self.reporter else { return };
        let is_due = reporter.reported_at.is_none_or(|at| now >= at + limits::THROTTLE_NOTICE_INTERVAL);
        if is_due && reporter.sender.try_send(reporter.circuit).is_ok() {
            reporter.reported_at = Some(now);
        }
    }

    /// Returns the budget to charge now, or `None` if the circuit is exempt.
    fn account(&self) -> Option<Account> {
        if self.exemption.0.load(Ordering::Relaxed) { None } else { self.account }
    }

    pub(super) fn is_of_stranger(&self) -> bool {
        matches!(self.account(), Some((_, Standing::Stranger)))
    }

    /// Waits until the circuit may carry more, and returns how many bytes, up to `max_bytes`.
    pub(super) fn poll(&mut self, max_bytes: usize, cx: &mut Context<'_>) -> Poll<usize> {
        loop {
            let now = Instant::now();
            match self.allowed_bytes(max_bytes, now) {
                Ok(allowed) => return Poll::Ready(allowed),
                Err(due) => self.pause.set(Some(due)),
            }
            self.report_throttling(now);
            ready!(Pin::new(&mut self.pause).poll(cx));
        }
    }

    /// Returns how many bytes the circuit may carry now, or else when it may carry some.
    fn allowed_bytes(&self, max_bytes: usize, now: Instant) -> Result<usize, Instant> {
        let Some(account) = self.account() else { return Ok(max_bytes) };
        let budgets = self.budgets.0.lock();
        // An upper bound on the tokens that `max_bytes` will cost. The extra token covers
        // `self.uncharged_bytes`.
        let max_tokens = max_bytes.div_ceil(KIB) as u32 + 1;
        let bucket = budgets.buckets.get(&account).copied();
        if budgets.rate.take_many(bucket, max_tokens, now).is_some() {
            return Ok(max_bytes);
        }
        // The budget is spent, so allow as many KiB as the throttling bucket has tokens. A bucket is stored
        // as the time at which it is full again, so an empty one gets a token `burst - 1` intervals before
        // that.
        let has_tokens = |kib: &u32| THROTTLED_RATE.take_many(self.throttle, *kib, now).is_some();
        if let Some(kib) = (1..=THROTTLED_RATE.burst).rev().find(has_tokens) {
            return Ok(max_bytes.min(kib as usize * KIB));
        }
        let first_token_to_full = THROTTLED_RATE.interval * (THROTTLED_RATE.burst - 1);
        Err(self.throttle.map_or(now, |full_at| full_at - first_token_to_full))
    }

    /// Charges `bytes` that the circuit has carried, which must be no more than [`Self::poll`] returned.
    pub(super) fn count(&mut self, bytes: usize) {
        if self.account().is_some() {
            self.count_at(bytes, Instant::now());
        }
    }

    fn count_at(&mut self, bytes: usize, now: Instant) {
        let Some(account) = self.account() else { return };
        // Charge only whole tokens, and carry over the rest, so that small messages are not rounded up.
        let (network, standing) = account;
        let bytes_per_token = budget_factor(standing) as usize * KIB;
        let total = self.uncharged_bytes + bytes;
        self.uncharged_bytes = total % bytes_per_token;
        let kib = ((total - self.uncharged_bytes) / KIB) as u32;
        if kib == 0 {
            return;
        }
        let is_within_budget = self.budgets.0.lock().take(account, kib, now);
        if is_within_budget {
            return;
        }
        if self.throttle.is_none() {
            logs::debug!("the circuits of {network} have used up their budget, and are slow");
        }
        // Charge the throttling bucket instead, and empty it if it has too few tokens.
        let empty_bucket = now + THROTTLED_RATE.interval * THROTTLED_RATE.burst;
        self.throttle = Some(THROTTLED_RATE.take_many(self.throttle, kib, now).unwrap_or(empty_bucket));
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, StreamExt};

    use super::*;
    use crate::{
        relay::throttling::QuotaKind,
        tests::{origin as ip, peer},
    };

    const MIB: usize = 1024 * KIB;

    fn budgets(mib: u64) -> SharedBudgets {
        SharedBudgets::new(&Limits { network_bytes: mib << 20, ..Limits::default() })
    }

    /// Carries as much as it may until `end`, and returns the bytes.
    fn carry(meter: &mut Meter, start: Instant, end: Instant) -> usize {
        let (mut now, mut carried) = (start, 0);
        while now <= end && carried < 1000 * MIB {
            match meter.allowed_bytes(limits::RELAY_BUFFER, now) {
                Ok(allowed) => {
                    assert!(allowed > 0);
                    meter.count_at(allowed, now);
                    carried += allowed;
                }
                Err(due) => {
                    assert!(due > now);
                    now = due;
                }
            }
        }
        carried
    }

    #[test]
    fn the_circuits_of_a_network_are_slow_once_its_budget_is_used_up() {
        let (budgets, now) = (budgets(8), Instant::now());
        let mut first = budgets.meter(ip("203.0.113.1"), Standing::Stranger);
        let at_once = carry(&mut first, now, now);
        assert!((8 * MIB - 32 * KIB..=8 * MIB + 32 * KIB).contains(&at_once), "{at_once}");
        let mut second = budgets.meter(ip("203.0.113.99"), Standing::Stranger);
        let minute = now + Duration::from_secs(60);
        let slow = carry(&mut second, now, minute);
        // 4 KiB/s, and what the budget grows by.
        assert!((200 * KIB..500 * KIB).contains(&slow), "{slow}");
        let mut other = budgets.meter(ip("198.51.100.1"), Standing::Stranger);
        assert!(carry(&mut other, now, now) > 7 * MIB, "another network");
        assert!(carry(&mut first, now + HOUR, now + HOUR) > 7 * MIB, "an hour later");
    }

    #[test]
    fn only_a_larger_budget_ends_the_throttling() {
        let budgets = budgets(8);
        let now = Instant::now();
        let mut meter = budgets.meter(ip("203.0.113.1"), Standing::Stranger);
        carry(&mut meter, now, now);
        for (mib, expected) in [(8, 0..MIB), (4, 0..MIB), (64, 63 * MIB..65 * MIB)] {
            budgets.set_limits(&Limits { network_bytes: mib * MIB as u64, ..Limits::default() });
            let carried = carry(&mut meter, now, now);
            assert!(expected.contains(&carried), "{carried} of {mib} MiB");
        }
    }

    #[test]
    fn members_have_a_larger_budget_of_their_own_and_named_peers_no_limit() {
        let (budgets, now) = (budgets(8), Instant::now());
        let meter = |standing| budgets.meter(ip("203.0.113.1"), standing);
        carry(&mut meter(Standing::Stranger), now, now);
        let members = carry(&mut meter(Standing::Member), now, now);
        let max_bytes = limits::RELAY_MEMBER_PART as usize * 8 * MIB;
        assert!((max_bytes - MIB..=max_bytes + MIB).contains(&members), "{members}");
        let mut named = meter(Standing::Stranger);
        named.exemption.set(true);
        assert!(carry(&mut named, now, now) >= 1000 * MIB);
        named.exemption.set(false);
        assert!(carry(&mut named, now, now) < MIB);
        assert!(carry(&mut budgets.meter(None, Standing::Stranger), now, now) >= 1000 * MIB, "a neighbour");
    }

    #[test]
    fn a_circuit_is_reported_only_while_it_waits_and_at_an_interval() {
        let (sender, mut reports) = mpsc::channel(0);
        let mut next_report = || reports.next().now_or_never().flatten();
        let circuit = ThrottledCircuit { ends: [peer(1), peer(2)], quota: QuotaKind::Public };
        let mut meter = budgets(1).meter(ip("203.0.113.1"), Standing::Stranger);
        meter.report_to(sender, circuit);
        let cx = &mut Context::from_waker(std::task::Waker::noop());
        while let Poll::Ready(allowed) = meter.poll(limits::RELAY_BUFFER, cx) {
            assert_eq!(next_report(), None);
            meter.count(allowed);
        }
        assert_eq!(next_report(), Some(circuit));
        let first = meter.reporter.as_ref().and_then(|reporter| reporter.reported_at).expect("a report");
        meter.report_throttling(first + limits::THROTTLE_NOTICE_INTERVAL / 2);
        assert_eq!(next_report(), None);
        meter.report_throttling(first + limits::THROTTLE_NOTICE_INTERVAL);
        assert_eq!(next_report(), Some(circuit));
    }

    #[test]
    fn small_amounts_are_not_rounded_up() {
        let (budgets, now) = (budgets(1), Instant::now());
        let mut chat = budgets.meter(ip("203.0.113.1"), Standing::Stranger);
        (0..3000).for_each(|_| chat.count_at(300, now));
        assert_eq!(chat.throttle, None, "900 kB");
        (0..1000).for_each(|_| chat.count_at(300, now));
        assert!(chat.throttle.is_some());
    }
}
