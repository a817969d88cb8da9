//! What a node knows of test boards, and of itself as one. This module takes the time as an argument.
//!
//! A board is a node that runs the jobs of `warren exec`, in a separate process, its runner. A *profile*
//! has a node's tags, and says whether it is a board and whether it is busy. Profiles are shown to users, and
//! tell a caller which devices to ask first. They may be outdated, so each device has the last word itself.
//!
//! - `availability`: whether this board is held or drained.
//! - `known`: the other boards, also those that are offline.
//! - `failures`: the devices on which this node's jobs or requests fail at once.

mod architectures;
mod availability;
pub(crate) mod failures;
mod known;

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_base::faults::FaultList;
use warren_model::profile::Profile;

use self::{availability::Availability, failures::Failures, known::KnownBoards};
use crate::{
    api::boards::BoardEvent,
    settings::{Kept, jobs::TimeLimits},
};

/// How long a board still counts as busy after a job. nextest starts a job for each test, and the gaps between
/// them should not each cost two announcements.
const BUSY_LINGER: Duration = Duration::from_millis(500);

const JOBS_WARNING: &str = "a job can be any program, and can use this machine's system, devices and network, but not the node's key \
    or ports; it sees no other files unless --share-with-jobs names them";

const SHARED_USER_WARNING: &str = "without confinement, jobs can read this node's key, use its ports, and act as the node \
    even after their permission has ended; 'warren runner --help' shows how to run them as another user";

const NO_RUNNER_WARNING: &str = "this node starts no runner for jobs, and none is attached; start 'warren runner', \
    or with Debian's package: sudo systemctl enable --now warren-runner";

pub(crate) struct Boards {
    pub(crate) availability: Availability,
    pub known: KnownBoards,
    pub failures: Failures,
    /// This node's profile as it was last returned by [`Self::poll`]. `None` before the first call.
    own: Option<Profile>,
    configured_tags: Vec<String>,
    /// Whether `configured_tags` has changed since the last poll.
    has_new_tags: bool,
    /// The peer whose job is running, or has just ended.
    caller: Option<PeerId>,
    /// When `caller` is forgotten, if its job has ended.
    idle_at: Option<Instant>,
    /// Whether jobs can read the node's key. `None` while there is no runner.
    shares_key: Option<bool>,
}

impl Boards {
    /// `shares_key` is whether the jobs of the node's own runner can read its key, or `None` without that runner.
    pub(crate) fn open(
        kept: Option<&Kept>,
        shares_key: Option<bool>,
        faults: &FaultList,
        now: Instant,
    ) -> Self {
        let path = |name| kept.map(|kept| kept.named(name));
        Boards {
            availability: Availability::open(path("board").as_deref(), faults, now),
            known: KnownBoards::open(path("known-boards").as_deref(), faults),
            failures: Failures::default(),
            own: None,
            configured_tags: Vec::new(),
            has_new_tags: true,
            caller: None,
            idle_at: None,
            shares_key,
        }
    }

    pub(crate) fn configure(&mut self, tags: &[String], limits: TimeLimits) {
        self.availability.set_limits(limits);
        self.configured_tags = tags.to_vec();
        self.has_new_tags = true;
    }

    pub(crate) fn on_event(&mut self, event: BoardEvent, now: Instant) {
        match event {
            BoardEvent::JobStarted(peer) => {
                self.caller = Some(peer);
                self.idle_at = None;
            }
            BoardEvent::JobEnded => self.idle_at = Some(now + BUSY_LINGER),
            BoardEvent::HoldTaken { hold, known_limit } => self.availability.take(hold, known_limit, now),
            BoardEvent::HoldResumed { hold, age, known_limit } => {
                self.availability.resume(hold, age, known_limit, now);
            }
            BoardEvent::HoldRenewed(hold) => self.availability.renew(hold, now),
            BoardEvent::HoldReleased(hold) => self.availability.release(hold),
            BoardEvent::WorkGiven(service, peer) => self.failures.on_given(service, peer, now),
            BoardEvent::WorkEnded { service, peer, has_failed_at_once } => {
                self.failures.on_ended(&service, peer, has_failed_at_once);
            }
            BoardEvent::RunnerAttached { shares_key } => self.shares_key = Some(shares_key),
            BoardEvent::RunnerDetached => self.shares_key = None,
        }
    }

    /// Updates this node's profile, and returns it if it has changed.
    pub(crate) fn poll(&mut self, permits_jobs: bool, has_runner: bool, now: Instant) -> Option<&Profile> {
        if self.idle_at.take_if(|idle_at| *idle_at <= now).is_some() {
            self.caller = None;
        }
        self.availability.poll(now);
        let holder = self.availability.hold().map(|hold| hold.holder);
        let caller = holder.or(self.caller);
        let mut profile = Profile {
            is_board: permits_jobs && has_runner,
            lacks_runner: permits_jobs && !has_runner,
            is_busy: caller.is_some(),
            is_held: holder.is_some(),
            is_drained: self.availability.is_drained(),
            caller,
            ..Profile::default()
        };
        let is_current = |own: &Profile| Profile { tags: Vec::new(), ..*own } == profile;
        if !std::mem::take(&mut self.has_new_tags) && self.own.as_ref().is_some_and(is_current) {
            return None;
        }
        profile.tags.clone_from(&self.configured_tags);
        // A node that nobody selects has no reason to reveal its hardware.
        if permits_jobs || !profile.tags.is_empty() {
            for architecture in architectures::of_this_machine() {
                if !profile.tags.contains(&architecture) {
                    profile.tags.push(architecture);
                }
            }
        }
        if self.own.as_ref() == Some(&profile) {
            return None;
        }
        Some(self.own.insert(profile))
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.idle_at.into_iter().chain(self.availability.next_timeout()).min()
    }

    /// Waits until the state files are written.
    pub(crate) async fn flush(&self) {
        self.availability.file().flush().await;
        self.known.file().flush().await;
    }

    /// Returns this node's tags, including its architectures.
    pub(crate) fn tags(&self) -> Vec<String> {
        self.own.as_ref().map(|own| own.tags.clone()).unwrap_or_default()
    }

    /// Returns what a user should know who permits jobs on this node.
    pub(crate) fn warning(&self) -> &'static str {
        match self.shares_key {
            Some(true) => SHARED_USER_WARNING,
            Some(false) => JOBS_WARNING,
            None => NO_RUNNER_WARNING,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_jobs_of_one_caller_are_announced_once() {
        let now = Instant::now();
        let caller = PeerId::random();
        let mut boards = Boards::open(None, Some(true), &FaultList::default(), now);
        assert!(boards.poll(true, true, now).is_some_and(|profile| !profile.is_busy));
        boards.on_event(BoardEvent::JobStarted(caller), now);
        assert_eq!(boards.poll(true, true, now).and_then(|profile| profile.caller), Some(caller));
        for event in [BoardEvent::JobEnded, BoardEvent::JobStarted(caller), BoardEvent::JobEnded] {
            boards.on_event(event, now);
            assert_eq!(boards.poll(true, true, now), None);
        }
        assert_eq!(boards.next_timeout(), Some(now + BUSY_LINGER));
        assert!(boards.poll(true, true, now + BUSY_LINGER).is_some_and(|profile| !profile.is_busy));
    }

    #[test]
    fn only_a_board_or_a_tagged_node_reveals_its_architecture() {
        let now = Instant::now();
        let mut boards = Boards::open(None, Some(true), &FaultList::default(), now);
        assert_eq!(boards.poll(false, true, now), Some(&Profile::default()));
        boards.configure(&["camera".into()], TimeLimits::default());
        let tags = boards.poll(false, true, now).expect("a change").tags.clone();
        assert!(tags.len() > 1 && tags[0] == "camera", "{tags:?}");
        boards.configure(&["camera".into()], TimeLimits::default());
        assert_eq!(boards.poll(false, true, now), None);
    }
}
