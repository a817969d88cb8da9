//! The state machine that requests and renews port mappings at one gateway. It does no I/O: the task in
//! `driver.rs` passes in datagrams, results of UPnP jobs and the time, and executes the resulting
//! [`GatewayAction`]s.
//!
//! One method (PCP, NAT-PMP or UPnP) is in use at a time. If a method gets no response to a few quick
//! requests, whose timeouts are in `PORTMAP_QUICK`, the next one is tried. A round is one pass through all
//! methods. With a method that has worked, requests are retransmitted at growing intervals until a lease
//! expires; then a new round begins.
//!
//! The number of requests is limited, whatever the gateway sends: see [`REQUESTS`] and [`Spacing`].

mod epoch;
mod replies;
mod suspicion;
#[cfg(test)]
mod tests;

use std::{
    collections::VecDeque,
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use fastrand::Rng;
use warren_base::{
    backoff::Backoff,
    logs,
    rate_limit::{Bucket, Rate},
};

use self::epoch::Epoch;
use super::{
    Event, Method, Protocol, RequestedMapping, RouterReport, Support, natpmp,
    pcp::{self, Nonce, Secret},
    spacing::Spacing,
    upnp,
};
use crate::{nat::limits, scope, unspecified};

/// Backoff between the retransmissions that follow the quick ones.
const RETRY: Backoff = Backoff { first: limits::PORTMAP_RETRY[0], most: limits::PORTMAP_RETRY[1] };

/// Backoff between rounds in which no method works.
const PAUSE: Backoff = Backoff { first: limits::PORTMAP_PAUSE, most: limits::PORTMAP_RETRY[1] };

/// Rate limit for datagrams to one gateway.
const REQUESTS: Rate =
    Rate { burst: limits::PORTMAP_REQUEST_BURST, interval: limits::PORTMAP_REQUEST_INTERVAL };

/// Number of quick transmissions of a request. They suffice for a gateway that is working.
const QUICK_TRIES: u32 = limits::PORTMAP_QUICK.len() as u32;

/// An action for the driver.
#[derive(Debug)]
pub(super) enum GatewayAction {
    /// Send this datagram to the gateway.
    Send(Vec<u8>),
    /// Run this UPnP job, and pass its result to [`GatewayCore::handle_job`]. Only one job runs at a time.
    Job(upnp::Job),
    Event(Event),
}

/// The mappings at one gateway, and the progress of their requests.
pub(super) struct GatewayCore {
    methods: Vec<Method>,
    /// The index of the method in use. Out of range once all methods have failed.
    method_index: usize,
    /// Whether the method in use has granted a mapping.
    has_granted: bool,
    /// Whether a response has arrived after its method was abandoned. If so, methods get more time.
    is_slow: bool,
    /// The requested lifetime in seconds.
    lease: u32,
    gateway: IpAddr,
    /// The local address from which the gateway is reached.
    local_ip: IpAddr,
    /// The secret from which the nonces of PCP requests are derived.
    secret: Secret,
    rng: Rng,
    /// The requested mappings, with room for as many that await deletion.
    mappings: heapless::Vec<Mapping, { 2 * limits::PORTMAP_MAPPINGS }>,
    /// The gateway's external address, which NAT-PMP requests separately.
    address: ExternalAddress,
    /// The gateway's latest count of seconds since its start, which reveals a restart.
    epoch: Epoch,
    /// Spaces out the renewals that apparent restarts and failed reachability tests cause.
    restart_renewals: Spacing,
    /// Spaces out the renewals that relayed connections cause. A peer that needs a relay to reach this node
    /// suggests that a mapping was lost.
    relayed_renewals: Spacing,
    /// The token bucket for [`REQUESTS`].
    request_bucket: Option<Bucket>,
    /// The protocol and internal port of the mapping whose UPnP job is running.
    job_mapping: Option<(Protocol, u16)>,
    /// Number of consecutive rounds in which all methods failed.
    failed_rounds: u32,
    /// When to try all methods again.
    next_round_at: Option<Instant>,
    /// When the gateway's refusal expires, if it has refused a request before granting anything. The next
    /// round does not begin before then.
    refused_until: Option<Instant>,
    /// When the latest restart was announced.
    restart_announced_at: Option<Instant>,
    /// What is known about the gateway, for display to the user.
    report: RouterReport,
    /// The latest published report.
    published_report: Option<RouterReport>,
    actions: VecDeque<GatewayAction>,
}

/// A requested mapping and its state.
struct Mapping {
    requested: RequestedMapping,
    nonce: Nonce,
    grant: Option<Grant>,
    /// Whether the mapping is to be deleted at the gateway, and then removed from the list.
    is_unwanted: bool,
    /// When to send the next request. `None` while a job is under way.
    due: Option<Instant>,
    /// Number of requests since the last response.
    tries: u32,
    /// Maximum time until the next renewal, whatever lifetime the gateway grants. It is short after the
    /// gateway has dropped a mapping early.
    renewal_limit: Duration,
}

/// A mapping that the gateway has granted.
struct Grant {
    external: SocketAddr,
    until: Instant,
    /// Whether the grant was published as [`Event::Mapped`].
    is_published: bool,
}

/// The external address according to NAT-PMP, and the state of the request for it.
#[derive(Default)]
struct ExternalAddress {
    known: Option<IpAddr>,
    /// When to send the next request.
    due: Option<Instant>,
    tries: u32,
}

impl GatewayCore {
    /// Creates the state for `gateway`, which is reached from the local address `local_ip`. `lease` is in
    /// seconds.
    pub(super) fn new(
        methods: Vec<Method>,
        lease: u32,
        gateway: IpAddr,
        local_ip: IpAddr,
        secret: Secret,
        rng: Rng,
    ) -> Self {
        let report = RouterReport {
            gateway: Some(gateway),
            own: Some(local_ip),
            ..RouterReport::new(local_ip.is_ipv6())
        };
        let mut core = Self {
            methods,
            method_index: 0,
            has_granted: false,
            is_slow: false,
            lease,
            gateway,
            local_ip,
            secret,
            rng,
            mappings: heapless::Vec::new(),
            address: ExternalAddress::default(),
            epoch: Epoch::default(),
            restart_renewals: Spacing::new(limits::PORTMAP_RESTARTS),
            relayed_renewals: Spacing::new(limits::PORTMAP_RESTARTS),
            request_bucket: None,
            job_mapping: None,
            failed_rounds: 0,
            next_round_at: None,
            refused_until: None,
            restart_announced_at: None,
            report,
            published_report: None,
            actions: VecDeque::new(),
        };
        core.publish_report();
        core
    }

    /// Returns the next action for the driver.
    pub(super) fn poll(&mut self) -> Option<GatewayAction> {
        self.actions.pop_front()
    }

    /// Returns when to call [`GatewayCore::handle_timeout`] next.
    pub(super) fn timeout(&self) -> Option<Instant> {
        if self.next_round_at.is_some() {
            return self.next_round_at;
        }
        let grants = self.mappings.iter().filter_map(|mapping| mapping.grant.as_ref());
        let deadlines = grants.map(|grant| grant.until).chain(self.address.due);
        // A request that cannot be sent yet sets no timer. The job's result or the address triggers it.
        let waits_for_job = self.method() == Some(Method::Upnp) && self.job_mapping.is_some();
        if waits_for_job || !self.can_request() {
            return deadlines.min();
        }
        deadlines.chain(self.mappings.iter().filter_map(|mapping| mapping.due)).min()
    }

    /// Replaces the list of requested mappings. Mappings that are no longer listed will be deleted at the
    /// gateway.
    pub(super) fn set_wanted(&mut self, wanted: &[RequestedMapping], now: Instant) {
        for mapping in &mut self.mappings {
            let is_unwanted = !wanted.iter().any(|other| is_same_port(other, &mapping.requested));
            // The mapping changes from wanted to unwanted or back, so a new request is due.
            if mapping.is_unwanted != is_unwanted {
                mapping.is_unwanted = is_unwanted;
                mapping.due = Some(now);
                mapping.tries = 0;
            }
        }
        for &requested in wanted {
            if !self.mappings.iter().any(|mapping| is_same_port(&requested, &mapping.requested)) {
                let nonce = pcp::nonce(&self.secret, self.gateway, requested.protocol, requested.internal);
                let due = Some(now);
                let renewal_limit = limits::PORTMAP_LEASE_MAX;
                let mapping = Mapping {
                    requested,
                    nonce,
                    grant: None,
                    is_unwanted: false,
                    due,
                    tries: 0,
                    renewal_limit,
                };
                // A full table leaves this mapping out.
                let _ = self.mappings.push(mapping);
            }
        }
        self.handle_timeout(now);
    }

    /// Whether all mappings have been released, or given up because the gateway does not respond.
    pub(super) fn is_released(&self) -> bool {
        self.mappings.is_empty()
    }

    /// Stops using the gateway. Returns the remaining events, with an [`Event::Lost`] for each published
    /// mapping.
    pub(super) fn abandon(mut self) -> impl Iterator<Item = Event> {
        self.drop_all_grants();
        self.actions.into_iter().filter_map(|action| match action {
            GatewayAction::Event(event) => Some(event),
            _ => None,
        })
    }

    /// Expires leases, sends the requests that are due, and falls back to the next method if the current one
    /// is silent.
    pub(super) fn handle_timeout(&mut self, now: Instant) {
        if self.next_round_at.is_some_and(|at| at <= now) {
            self.start_round(now);
        }
        let has_expired = |mapping: &Mapping| mapping.grant.as_ref().is_some_and(|grant| grant.until <= now);
        if self.mappings.iter().any(has_expired) {
            // The gateway did not renew the mapping within half of the lease.
            self.start_round(now);
        }
        self.forget_unwanted(now);
        while let Some(method) = self.method() {
            let may_still_respond = self.send_requests(method, now);
            if may_still_respond {
                break;
            }
            self.next_method(Support::Silent, now);
        }
        self.publish_report();
    }

    /// Removes the unwanted mappings that were never granted, or whose deletion the gateway does not
    /// acknowledge.
    fn forget_unwanted(&mut self, now: Instant) {
        let is_between_rounds = self.next_round_at.is_some();
        let job_mapping = self.job_mapping;
        self.mappings.retain(|mapping| {
            let has_running_job =
                job_mapping == Some((mapping.requested.protocol, mapping.requested.internal));
            if !mapping.is_unwanted || has_running_job {
                return true;
            }
            let has_stopped_waiting = is_between_rounds || mapping.due.is_some_and(|due| due <= now);
            let is_deletion_unanswered = has_stopped_waiting && mapping.tries >= QUICK_TRIES;
            mapping.grant.is_some() && !is_deletion_unanswered
        });
    }

    /// Handles a datagram from the gateway's PCP and NAT-PMP port.
    pub(super) fn handle_datagram(&mut self, bytes: &[u8], now: Instant) {
        self.return_to_method_of(bytes, now);
        match self.method() {
            Some(Method::Pcp) => match pcp::decode(bytes) {
                Some(pcp::Reply::Mapped(reply)) => self.on_pcp(&reply, now),
                Some(pcp::Reply::OtherVersion) if !self.has_granted => {
                    self.next_method(Support::Refused("does not support PCP 2".into()), now);
                }
                _ => {}
            },
            Some(Method::NatPmp) => {
                if let Some(reply) = natpmp::decode(bytes) {
                    self.on_natpmp(&reply, now);
                }
            }
            Some(Method::Upnp) | None => {}
        }
        self.handle_timeout(now);
    }

    /// Handles an ICMP error that reports the gateway's port as closed.
    pub(super) fn handle_unreachable(&mut self, now: Instant) {
        let closed = || Support::Refused("the port is closed".into());
        // PCP and NAT-PMP share the port, so both fail. But a gateway that has granted a mapping before is
        // only restarting.
        while !self.has_granted && matches!(self.method(), Some(Method::Pcp | Method::NatPmp)) {
            self.next_method(closed(), now);
        }
        self.handle_timeout(now);
    }

    /// Handles the result of a UPnP job. With UPnP, this is the only input from the gateway.
    pub(super) fn handle_job(&mut self, result: Result<upnp::Done, upnp::Failure>, now: Instant) {
        let Some((protocol, internal)) = self.job_mapping.take() else { return };
        let index = if self.method() == Some(Method::Upnp) { self.find(protocol, internal) } else { None };
        let Some(index) = index else { return self.handle_timeout(now) };
        match result {
            Ok(upnp::Done::Mapped { external, lease, permanent, was_lost }) => {
                if was_lost {
                    self.on_lost_early();
                }
                self.report.permanent = permanent;
                let max_renewal = Some(limits::PORTMAP_UPNP_RENEWAL);
                self.on_granted(index, external, lease, max_renewal, now);
            }
            Ok(upnp::Done::Unmapped) => self.remove(index),
            // The deletion failed, so the mapping will expire with its lease.
            Err(_) if self.mappings[index].is_unwanted => self.remove(index),
            Err(upnp::Failure::NoResponse) if !self.has_granted => self.next_method(Support::Silent, now),
            Err(upnp::Failure::Refused(why)) if !self.has_granted => {
                self.report.double_nat = why == upnp::NO_PUBLIC_ADDRESS;
                self.next_method(Support::Refused(why), now);
            }
            // UPnP has worked before, so it stays in use, and the job is repeated later.
            Err(failure) => {
                *self.report.support_mut(Method::Upnp) = match failure {
                    upnp::Failure::NoResponse => Support::Silent,
                    upnp::Failure::Refused(why) => Support::Refused(why),
                };
                let mapping = &mut self.mappings[index];
                mapping.tries += 1;
                mapping.due = Some(now + long_delay(mapping.tries, &mut self.rng));
            }
        }
        self.handle_timeout(now);
    }

    fn method(&self) -> Option<Method> {
        self.methods.get(self.method_index).copied()
    }

    /// Whether mappings can be requested: NAT-PMP needs the external address first.
    fn can_request(&self) -> bool {
        match self.method() {
            Some(Method::NatPmp) => self.address.known.is_some(),
            method => method.is_some(),
        }
    }

    /// Sends the requests that are due. Returns `false` if the method has timed out.
    fn send_requests(&mut self, method: Method, now: Instant) -> bool {
        if method == Method::NatPmp && !self.send_address_request(now) {
            return false;
        }
        if !self.can_request() {
            return true;
        }
        for index in 0..self.mappings.len() {
            if self.mappings[index].due.is_none_or(|due| now < due) {
                continue;
            }
            if method == Method::Upnp {
                self.begin_job(index);
                continue;
            }
            if self.has_timed_out(self.mappings[index].tries) {
                return false;
            }
            let is_sent = self.send(self.encode_request(method, index), now);
            let tries = self.mappings[index].tries + u32::from(is_sent);
            let due = Some(now + self.retry_delay(is_sent, tries));
            self.mappings[index].tries = tries;
            self.mappings[index].due = due;
        }
        true
    }

    /// Sends NAT-PMP's request for the external address if it is due. Returns `false` if the method has timed
    /// out.
    fn send_address_request(&mut self, now: Instant) -> bool {
        // The external address is requested first, and again with each renewal, since it may have changed.
        let needs_address = self.mappings.iter().any(|mapping| {
            let is_first_try_due = mapping.tries == 0 && mapping.due.is_some_and(|due| due <= now);
            let is_renewal = mapping.grant.is_some();
            is_first_try_due && (is_renewal || self.address.known.is_none())
        });
        if needs_address && self.address.due.is_none() {
            self.address.due = Some(now);
        }
        if self.address.due.is_some_and(|due| due <= now) {
            if self.has_timed_out(self.address.tries) {
                return false;
            }
            let is_sent = self.send(natpmp::ADDRESS.to_vec(), now);
            self.address.tries += u32::from(is_sent);
            self.address.due = Some(now + self.retry_delay(is_sent, self.address.tries));
        }
        true
    }

    /// Queues a request. Returns `false`, and drops the request, if the rate limit does not allow it now.
    fn send(&mut self, request: Vec<u8>, now: Instant) -> bool {
        let is_allowed = REQUESTS.admit(&mut self.request_bucket, now);
        if is_allowed {
            self.actions.push_back(GatewayAction::Send(request));
        }
        is_allowed
    }

    /// Returns how long to wait for a response after `tries` requests, or for the rate limit if the last one
    /// was not sent.
    fn retry_delay(&mut self, is_sent: bool, tries: u32) -> Duration {
        if !is_sent {
            return limits::PORTMAP_REQUEST_INTERVAL;
        }
        match limits::PORTMAP_QUICK.get(tries.saturating_sub(1) as usize) {
            Some(wait) => *wait,
            None => long_delay(tries - QUICK_TRIES, &mut self.rng),
        }
    }

    /// Whether a method that has never worked should be abandoned after `tries` unanswered requests.
    fn has_timed_out(&self, tries: u32) -> bool {
        let extra_tries = if self.is_slow { limits::PORTMAP_SLOW_TRIES } else { 0 };
        !self.has_granted && tries >= QUICK_TRIES + extra_tries
    }

    /// Encodes the PCP or NAT-PMP request that creates, renews or deletes a mapping.
    fn encode_request(&self, method: Method, index: usize) -> Vec<u8> {
        let Mapping { requested, nonce, grant, is_unwanted, .. } = &self.mappings[index];
        let RequestedMapping { protocol, internal, external } = *requested;
        let any_ip = unspecified(self.local_ip);
        let (external, lifetime) = match grant {
            // A lifetime of 0 deletes the mapping.
            _ if *is_unwanted => (SocketAddr::from((any_ip, 0)), 0),
            // A renewal requests the same external address again.
            Some(grant) => (grant.external, self.lease),
            None => (SocketAddr::from((any_ip, external)), self.lease),
        };
        if method == Method::NatPmp {
            return natpmp::map(protocol, internal, external.port(), lifetime);
        }
        pcp::Map { nonce: *nonce, protocol, internal, external, lifetime, client: self.local_ip }.encode()
    }

    /// Starts the UPnP job for a mapping, unless another job is running.
    fn begin_job(&mut self, index: usize) {
        let mapping = &mut self.mappings[index];
        if self.job_mapping.is_some() {
            return;
        }
        let RequestedMapping { protocol, internal, external } = mapping.requested;
        let external = mapping.grant.as_ref().map_or(external, |grant| grant.external.port());
        let job = if mapping.is_unwanted {
            upnp::Job::Unmap { protocol, external }
        } else {
            upnp::Job::Map { protocol, internal, external, lease: self.lease }
        };
        mapping.due = None;
        self.job_mapping = Some((protocol, internal));
        self.actions.push_back(GatewayAction::Job(job));
    }

    /// Checks the epoch of a response. If it shows a restart, renews all mappings except the one at the index
    /// `just_granted`.
    fn on_epoch(&mut self, epoch: u32, just_granted: Option<usize>, now: Instant) {
        if !self.epoch.update(epoch, now) {
            logs::debug!("the gateway was restarted, or its clock is wrong");
            let at = self.restart_renewals.schedule(now);
            self.renew_all(at, just_granted);
        }
    }

    /// Brings the renewal of each granted mapping forward to `at` if it is due later, except for the mapping
    /// at index `except`.
    fn renew_all(&mut self, at: Instant, except: Option<usize>) {
        for (index, mapping) in self.mappings.iter_mut().enumerate() {
            if mapping.grant.is_some() && Some(index) != except && mapping.due.is_some_and(|due| at < due) {
                mapping.due = Some(at);
                mapping.tries = 0;
            }
        }
    }

    /// Records that the gateway granted a mapping for `seconds`. The renewal is due after half of that time,
    /// but after `max_renewal` at the latest.
    ///
    /// Some gateways grant 0 seconds to mean "unlimited". Such a mapping is assumed to last as long as
    /// requested, and is renewed as often as a UPnP mapping, in case it did expire.
    fn on_granted(
        &mut self,
        index: usize,
        external: SocketAddr,
        seconds: u32,
        max_renewal: Option<Duration>,
        now: Instant,
    ) {
        self.has_granted = true;
        self.failed_rounds = 0;
        if let Some(method) = self.method() {
            *self.report.support_mut(method) = Support::Supported;
        }
        let (seconds, max_renewal) = match seconds {
            0 => (self.lease, Some(limits::PORTMAP_UPNP_RENEWAL)),
            _ => (seconds, max_renewal),
        };
        let lease = Duration::from_secs(seconds.into()).min(limits::PORTMAP_LEASE_MAX);
        // Between 1/2 and 5/8 of the lease (RFC 6887, section 11.2.1).
        let mut renewal = lease.mul_f64(0.5 + self.rng.f64() / 8.0).max(limits::PORTMAP_RENEWAL_MIN);
        if let Some(max_renewal) = max_renewal {
            renewal = renewal.min(max_renewal);
        }
        renewal = renewal.min(self.next_renewal_limit(index));
        self.report.ends_early |= seconds < self.lease / 2;
        let mapping = &mut self.mappings[index];
        mapping.tries = 0;
        mapping.due = Some(now + renewal);
        if mapping.is_unwanted {
            // The mapping became unwanted while the job was under way.
            mapping.due = Some(now);
        }
        // Extend a very short lease past its renewal, since an expired lease would start a new round.
        self.set_grant(index, external, lease.max(renewal + limits::PORTMAP_RETRY[0]), now);
    }

    /// Stores a grant, and publishes it if its address is public and the mapping is still wanted.
    fn set_grant(&mut self, index: usize, external: SocketAddr, lease: Duration, now: Instant) {
        let previous_external = self.mappings[index].grant.as_ref().map(|grant| grant.external);
        if previous_external.is_some_and(|previous| previous != external) {
            self.drop_grant(index);
        }
        let is_published = scope::is_public(external.ip()) && !self.mappings[index].is_unwanted;
        self.set_external(external.ip());
        let until = now + lease;
        self.mappings[index].grant = Some(Grant { external, until, is_published });
        let RequestedMapping { protocol, internal, .. } = self.mappings[index].requested;
        if is_published && let Some(method) = self.method() {
            let event = Event::Mapped { protocol, internal, external, method, until };
            self.actions.push_back(GatewayAction::Event(event));
        }
    }

    /// Records the gateway's external address. A private one means that there is a second NAT beyond it.
    fn set_external(&mut self, ip: IpAddr) {
        self.report.external = Some(ip).filter(|ip| !ip.is_unspecified());
        self.report.double_nat = scope::is_local(ip);
    }

    /// Handles the gateway's refusal of a mapping. The refusal holds for `seconds`. If this method has
    /// granted nothing yet, tries the next one.
    fn on_refused(&mut self, index: usize, why: &str, seconds: u32, now: Instant) {
        let [shortest, longest] = limits::PORTMAP_ERROR;
        let until = now + Duration::from_secs(seconds.into()).clamp(shortest, longest);
        if !self.has_granted {
            self.refused_until = self.refused_until.max(Some(until));
            return self.next_method(Support::Refused(why.into()), now);
        }
        if let Some(method) = self.method() {
            *self.report.support_mut(method) = Support::Refused(why.into());
        }
        let mapping = &mut self.mappings[index];
        mapping.tries = 0;
        mapping.due = Some(until);
    }

    /// Records why the current method failed, and tries the next one. After the last one, schedules a new
    /// round.
    fn next_method(&mut self, why: Support, now: Instant) {
        if let Some(method) = self.method() {
            *self.report.support_mut(method) = why;
        }
        self.switch_to_method(self.method_index + 1, now);
        if self.method().is_none() {
            let pause_end = now + jitter(PAUSE.nth(self.failed_rounds), &mut self.rng);
            let refusal_end = self.refused_until.take().unwrap_or(pause_end);
            self.next_round_at = Some(pause_end.max(refusal_end));
            self.failed_rounds += 1;
        }
    }

    /// Starts again with the first method.
    fn start_round(&mut self, now: Instant) {
        self.drop_all_grants();
        self.switch_to_method(0, now);
    }

    /// Switches to the method with this index, and makes all requests due.
    fn switch_to_method(&mut self, method_index: usize, now: Instant) {
        self.method_index = method_index;
        self.has_granted = false;
        self.next_round_at = None;
        self.address = ExternalAddress::default();
        self.epoch = Epoch::default();
        for mapping in &mut self.mappings {
            mapping.due = Some(now);
            mapping.tries = 0;
        }
    }

    fn find(&self, protocol: Protocol, internal: u16) -> Option<usize> {
        let is_match = |m: &Mapping| m.requested.protocol == protocol && m.requested.internal == internal;
        self.mappings.iter().position(is_match)
    }

    fn remove(&mut self, index: usize) {
        self.drop_grant(index);
        self.mappings.remove(index);
    }

    /// Drops the grants of all mappings, and forgets the external address.
    fn drop_all_grants(&mut self) {
        for index in 0..self.mappings.len() {
            self.drop_grant(index);
        }
        // Clear `double_nat` only if it came from the external address. If it came from a refusal, it holds until
        // the next refusal.
        if self.report.external.take().is_some() {
            self.report.double_nat = false;
        }
    }

    /// Drops the grant of a mapping, and emits [`Event::Lost`] if it was published.
    fn drop_grant(&mut self, index: usize) {
        let mapping = &mut self.mappings[index];
        let Some(Grant { external, is_published: true, .. }) = mapping.grant.take() else { return };
        let RequestedMapping { protocol, internal, .. } = mapping.requested;
        self.actions.push_back(GatewayAction::Event(Event::Lost { protocol, internal, external }));
    }

    fn publish_report(&mut self) {
        if self.published_report.as_ref() != Some(&self.report) {
            self.published_report = Some(self.report.clone());
            self.actions.push_back(GatewayAction::Event(Event::Report(self.report.clone())));
        }
    }
}

/// Whether both are for the same local port.
fn is_same_port(a: &RequestedMapping, b: &RequestedMapping) -> bool {
    a.protocol == b.protocol && a.internal == b.internal
}

/// Returns the timeout after `tries` requests, not counting the quick ones.
fn long_delay(tries: u32, rng: &mut Rng) -> Duration {
    jitter(RETRY.nth(tries.saturating_sub(1)), rng)
}

/// Adds or subtracts up to a tenth, so that many nodes in one network do not send requests at the same time (RFC 6887,
/// section 8.1.1).
fn jitter(wait: Duration, rng: &mut Rng) -> Duration {
    wait.mul_f64(0.9 + 0.2 * rng.f64())
}
