//! Rate limits for the STUN server's responses: a token bucket for each owner, and a global one.
//!
//! The source address of a UDP request may be forged, and the response goes to that address. So the limits
//! count responses by destination.
//!
//! Forged addresses can come from any network, and could exhaust the global bucket. Hosts with a connected
//! peer therefore share a second bucket. They also get an allowance for a [survey](super::survey), the burst
//! of requests by which a client finds the set of ports that its carrier's NAT uses.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use libp2p::swarm::ConnectionId;
use warren_base::{
    flat::FlatMap,
    mutex::Mutex,
    rate_limit::{self, Bucket, Rate},
};

use crate::{nat::limits, scope::Prefix};

/// The limit of one owner.
const OWNER: Rate = per_second(limits::STUN_OWNER_RATE, limits::STUN_OWNER_BURST);
/// The global limit. The second bucket, for connected hosts, has the same rate.
const ALL: Rate = per_second(limits::STUN_RATE, limits::STUN_BURST);
/// The survey allowance of one host.
const SURVEY: Rate = per_second(1, limits::SURVEY_ANSWERS);
/// The survey allowances of all hosts together.
const SURVEYS: Rate = per_second(limits::SURVEY_HOSTS, limits::SURVEY_HOSTS * limits::SURVEY_ANSWERS);

const fn per_second(responses: u32, burst: u32) -> Rate {
    Rate { burst, interval: Duration::from_micros(1_000_000 / responses as u64) }
}

/// The hosts from which peers are connected. The node writes this set, and the server reads it.
#[derive(Clone, Debug, Default)]
pub struct ConnectedHosts(Arc<Mutex<FlatMap<ConnectionId, Prefix>>>);

impl ConnectedHosts {
    pub(super) fn add(&self, id: ConnectionId, ip: IpAddr) {
        self.0.lock().insert(id, Prefix::of_host(ip));
    }

    pub(super) fn remove(&self, id: ConnectionId) {
        self.0.lock().remove(&id);
    }

    fn has(&self, ip: IpAddr) -> bool {
        let host = Prefix::of_host(ip);
        self.0.lock().values().any(|other| *other == host)
    }
}

#[derive(Debug)]
pub(super) struct RateLimiter {
    owners: FlatMap<Prefix, Bucket>,
    all: Bucket,
    /// The bucket that only connected hosts may use, when `all` has no token for them.
    reserved: Bucket,
    /// Each connected host's allowance beyond the limit of its owner.
    surveys: FlatMap<Prefix, Bucket>,
    /// The limit on all of those allowances together.
    all_surveys: Bucket,
    pub(super) connected: ConnectedHosts,
}

impl RateLimiter {
    pub(super) fn new(now: Instant) -> Self {
        let connected = ConnectedHosts::default();
        // A `Bucket` is the time at which it is full again, so `now` is a full bucket.
        RateLimiter {
            owners: FlatMap::default(),
            all: now,
            reserved: now,
            surveys: FlatMap::default(),
            all_surveys: now,
            connected,
        }
    }

    /// Takes a token for a response to `ip`. Returns `false` if the response must be dropped.
    pub(super) fn take(&mut self, ip: IpAddr, now: Instant) -> bool {
        let owner = Prefix::of_owner(ip);
        let owner_bucket = self.owners.get(&owner).copied();
        let Some(charged_owner) = OWNER.after_taking(owner_bucket, now) else {
            return self.take_for_survey(ip, now);
        };
        // `has_share` keeps the last global tokens for the owners that have used the fewest.
        if let Some(all) = ALL.after_taking(Some(self.all), now)
            && rate_limit::has_share((&OWNER, owner_bucket), (&ALL, Some(self.all)), now)
        {
            self.all = all;
        } else if let Some(reserved) = ALL.after_taking(Some(self.reserved), now)
            && self.connected.has(ip)
        {
            self.reserved = reserved;
        } else {
            return false;
        }
        rate_limit::store(&mut self.owners, limits::STUN_OWNERS, owner, charged_owner);
        true
    }

    /// Takes a token from the survey allowance, which only connected hosts have.
    fn take_for_survey(&mut self, ip: IpAddr, now: Instant) -> bool {
        let host = Prefix::of_host(ip);
        if let Some(charged_host) = SURVEY.after_taking(self.surveys.get(&host).copied(), now)
            && let Some(all) = SURVEYS.after_taking(Some(self.all_surveys), now)
            && self.connected.has(ip)
        {
            self.all_surveys = all;
            rate_limit::store(&mut self.surveys, limits::STUN_OWNERS, host, charged_host);
            return true;
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(owner: u32) -> IpAddr {
        std::net::Ipv4Addr::from_bits(owner << 8 | 1).into()
    }

    #[test]
    fn an_owner_has_a_burst_and_a_rate() {
        let now = Instant::now();
        let mut limiter = RateLimiter::new(now);
        let taken = |limiter: &mut RateLimiter, now| (0..1000).filter(|_| limiter.take(ip(1), now)).count();
        assert_eq!(taken(&mut limiter, now), limits::STUN_OWNER_BURST as usize);
        assert!(limiter.take(ip(2), now), "another owner has its own bucket");
        let later = now + Duration::from_secs(2);
        assert_eq!(taken(&mut limiter, later), 2 * limits::STUN_OWNER_RATE as usize);
        let idle = later + Duration::from_secs(3600);
        assert_eq!(taken(&mut limiter, idle), limits::STUN_OWNER_BURST as usize);
    }

    #[test]
    fn a_flood_from_many_networks_gets_the_total_rate_and_little_memory() {
        let start = Instant::now();
        let mut limiter = RateLimiter::new(start);
        let mut allowed = 0;
        for i in 0..1_000_000_u32 {
            let now = start + Duration::from_micros(u64::from(i) * 20);
            allowed += usize::from(limiter.take(ip(i), now));
            assert!(limiter.owners.len() <= limits::STUN_OWNERS);
        }
        // 20 s.
        let most = (limits::STUN_BURST + 20 * limits::STUN_RATE) as usize;
        assert!((most - 2..=most).contains(&allowed), "{allowed} of {most}");
    }

    #[test]
    fn only_a_connected_host_gets_the_responses_of_a_survey() {
        let now = Instant::now();
        let mut limiter = RateLimiter::new(now);
        limiter.connected.add(ConnectionId::new_unchecked(0), ip(1));
        let taken = [ip(1), ip(2)].map(|ip| (0..1000).filter(|_| limiter.take(ip, now)).count() as u32);
        assert_eq!(taken, [limits::STUN_OWNER_BURST + limits::SURVEY_ANSWERS, limits::STUN_OWNER_BURST]);
    }

    #[test]
    fn a_flood_of_forged_requests_leaves_responses_for_connected_hosts() {
        let start = Instant::now();
        let mut limiter = RateLimiter::new(start);
        let hosts: Vec<IpAddr> = (0..20).map(|n| ip(1 << 20 | n)).collect();
        let served = |limiter: &mut RateLimiter, start: Instant| {
            let mut served = 0;
            for i in 0..6000 {
                let now = start + Duration::from_millis(i);
                limiter.take(ip(i as u32), now);
                if i % 300 == 299 {
                    served += usize::from(limiter.take(hosts[i as usize / 300], now));
                }
            }
            served
        };
        let ids = || (0..).map(ConnectionId::new_unchecked);
        hosts.iter().zip(ids()).for_each(|(host, id)| limiter.connected.add(id, *host));
        assert_eq!(served(&mut limiter, start), hosts.len());
        ids().take(hosts.len()).for_each(|id| limiter.connected.remove(id));
        let without = served(&mut limiter, start + Duration::from_secs(6));
        assert!(without < hosts.len() / 2, "{without}");
        assert!(limiter.connected.0.lock().is_empty());
    }

    #[test]
    fn a_clock_that_stands_still_adds_no_tokens() {
        let now = Instant::now();
        let mut limiter = RateLimiter::new(now + Duration::from_secs(1));
        for _ in 0..2 * limits::STUN_OWNER_BURST {
            limiter.take(ip(1), now);
        }
        assert!(!limiter.take(ip(1), now));
    }
}
