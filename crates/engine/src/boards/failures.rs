//! Keeps a device that fails at once from attracting most jobs or requests. This module takes the time as an
//! argument.
//!
//! Such a device is always free, so it would win every search. After a failure it is a suspect, and rests:
//! searches wait for a device that is no suspect, if there is one. The rest ends after some time, or when the
//! others have been given some work, and grows with each failure in a row. If the work fails everywhere, all
//! devices are suspects, and no search waits. The record is in the node, because nextest starts a process for
//! each test.

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_model::limits::MEMBERS;
use warren_tunnels::Service;

use crate::api::boards::Suspect;

/// The rest after the first failure. A test that really fails costs at most this.
const FIRST_REST: Duration = Duration::from_secs(2);

/// The factor by which each further failure extends the rest. A broken board then spoils only a few tests of a run.
const GROWTH: u32 = 4;

/// The number of failures at which the rest stops growing, at 512 s. A repaired device is used again by then.
const COUNTED_FAILURES: u32 = 5;

/// Maximum number of records: one for each member of a room.
const RECORDS: usize = MEMBERS;

#[derive(Default)]
pub struct Failures {
    records: Vec<Record>,
}

/// The work that one device has been given for one service.
struct Record {
    service: Service,
    peer: PeerId,
    /// The number of failures in a row.
    failures: u32,
    /// When the device got its latest work. The rest counts from here, so a slow failure causes none.
    given_at: Instant,
    /// How often other devices have been given work since then.
    given_to_others: u32,
    /// Whether a failure extends the rest. It does not if the device got work during its rest, for lack of a
    /// better one.
    is_on_trial: bool,
}

impl Failures {
    pub fn on_given(&mut self, service: Service, peer: PeerId, now: Instant) {
        let before = self.position(&service, peer).map(|at| self.records.remove(at));
        for record in self.records.iter_mut().filter(|record| record.service == service) {
            record.given_to_others = record.given_to_others.saturating_add(1);
        }
        if self.records.len() >= RECORDS {
            self.records.remove(0);
        }
        self.records.push(Record {
            service,
            peer,
            failures: before.as_ref().map_or(0, |before| before.failures),
            given_at: now,
            given_to_others: 0,
            is_on_trial: before.is_none_or(|before| before.resting_for(now).is_none()),
        });
    }

    pub fn on_ended(&mut self, service: &Service, peer: PeerId, has_failed_at_once: bool) {
        let Some(at) = self.position(service, peer) else { return };
        let record = &mut self.records[at];
        if !has_failed_at_once {
            record.failures = 0;
            record.is_on_trial = true;
        } else if std::mem::take(&mut record.is_on_trial) {
            record.failures = (record.failures + 1).min(COUNTED_FAILURES);
        }
    }

    pub fn suspects(&self, service: &Service, now: Instant) -> Vec<Suspect> {
        let failed = self.records.iter().filter(|record| record.service == *service && record.failures > 0);
        failed.map(|record| Suspect { peer: record.peer, resting_for: record.resting_for(now) }).collect()
    }

    fn position(&self, service: &Service, peer: PeerId) -> Option<usize> {
        self.records.iter().position(|record| record.peer == peer && record.service == *service)
    }
}

impl Record {
    fn resting_for(&self, now: Instant) -> Option<Duration> {
        let factor = GROWTH.pow(self.failures.checked_sub(1)?);
        let rested = now.saturating_duration_since(self.given_at);
        (rested < FIRST_REST * factor && self.given_to_others < factor).then_some(rested)
    }
}

#[cfg(test)]
mod tests {
    use warren_base::testing::peer;

    use super::*;

    fn fail(failures: &mut Failures, now: Instant) {
        failures.on_given(Service::Exec, peer(1), now);
        failures.on_ended(&Service::Exec, peer(1), true);
    }

    fn is_resting(failures: &Failures, now: Instant) -> bool {
        failures.suspects(&Service::Exec, now).iter().any(|suspect| suspect.resting_for.is_some())
    }

    #[test]
    fn only_a_failure_after_the_rest_extends_the_next_rest() {
        let now = Instant::now();
        let mut failures = Failures::default();
        for _ in 0..10 {
            fail(&mut failures, now);
        }
        assert!(is_resting(&failures, now) && !is_resting(&failures, now + FIRST_REST));
        fail(&mut failures, now + FIRST_REST);
        assert!(is_resting(&failures, now + FIRST_REST * GROWTH));
        failures.on_ended(&Service::Exec, peer(1), false);
        assert_eq!(failures.suspects(&Service::Exec, now), []);
    }

    #[test]
    fn work_for_other_devices_ends_the_rest() {
        let now = Instant::now();
        let mut failures = Failures::default();
        fail(&mut failures, now);
        failures.on_given(Service::Exec, peer(2), now);
        assert!(!is_resting(&failures, now));
    }
}
