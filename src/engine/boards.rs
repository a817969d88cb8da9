//! Keeps this node's profile up to date. This module takes the time as an argument.
//!
//! A *board* is a node that runs the jobs of `warren exec`, in a separate process, its *runner*. A *profile*
//! has a node's tags, and says whether it is a board and whether it is busy. Profiles are shown to users, and
//! tell a caller which devices to ask first. They may be outdated, so each device has the last word itself.

mod architectures;

use std::time::{Duration, Instant};

use libp2p::PeerId;

use crate::{base::model::profile::Profile, engine::api::boards::BoardEvent};

/// How long a board still counts as busy after a job. nextest starts a job for each test, and the gaps between
/// them should not each cost two announcements.
const BUSY_LINGER: Duration = Duration::from_millis(500);

const SHARED_USER_WARNING: &str = "jobs can read this node's key, and so can act as the node even after their \
    permission has ended; 'warren runner --help' shows how to run them as another user";

const NO_RUNNER_WARNING: &str = "this node starts no runner for jobs, and none is attached; start 'warren runner', \
    or with Debian's package: sudo systemctl enable --now warren-runner";

pub(crate) struct Boards {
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
    pub(crate) fn new(tags: &[String], has_own_runner: bool) -> Self {
        Boards {
            own: None,
            configured_tags: tags.to_vec(),
            has_new_tags: true,
            caller: None,
            idle_at: None,
            shares_key: has_own_runner.then_some(true),
        }
    }

    pub(crate) fn set_tags(&mut self, tags: &[String]) {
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
            BoardEvent::RunnerAttached { shares_key } => self.shares_key = Some(shares_key),
            BoardEvent::RunnerDetached => self.shares_key = None,
        }
    }

    /// Updates this node's profile, and returns it if it has changed.
    pub(crate) fn poll(&mut self, is_board: bool, now: Instant) -> Option<&Profile> {
        if self.idle_at.take_if(|idle_at| *idle_at <= now).is_some() {
            self.caller = None;
        }
        let is_current = |own: &Profile| own.is_board == is_board && own.caller == self.caller;
        if !std::mem::take(&mut self.has_new_tags) && self.own.as_ref().is_some_and(is_current) {
            return None;
        }
        let mut tags = self.configured_tags.clone();
        // A node that nobody selects has no reason to reveal its hardware.
        if is_board || !tags.is_empty() {
            for architecture in architectures::of_this_machine() {
                if !tags.contains(&architecture) {
                    tags.push(architecture);
                }
            }
        }
        let profile = Profile { tags, is_board, is_busy: self.caller.is_some(), caller: self.caller };
        if self.own.as_ref() == Some(&profile) {
            return None;
        }
        Some(self.own.insert(profile))
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.idle_at
    }

    /// Returns this node's tags, including its architectures.
    pub(crate) fn tags(&self) -> Vec<String> {
        self.own.as_ref().map(|own| own.tags.clone()).unwrap_or_default()
    }

    /// Returns what a user should know who permits jobs on this node.
    pub(crate) fn warning(&self) -> Option<&'static str> {
        match self.shares_key {
            Some(true) => Some(SHARED_USER_WARNING),
            Some(false) => None,
            None => Some(NO_RUNNER_WARNING),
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
        let mut boards = Boards::new(&[], true);
        assert!(boards.poll(true, now).is_some_and(|profile| !profile.is_busy));
        boards.on_event(BoardEvent::JobStarted(caller), now);
        assert_eq!(boards.poll(true, now).and_then(|profile| profile.caller), Some(caller));
        for event in [BoardEvent::JobEnded, BoardEvent::JobStarted(caller), BoardEvent::JobEnded] {
            boards.on_event(event, now);
            assert_eq!(boards.poll(true, now), None);
        }
        assert_eq!(boards.next_timeout(), Some(now + BUSY_LINGER));
        assert!(boards.poll(true, now + BUSY_LINGER).is_some_and(|profile| !profile.is_busy));
    }

    #[test]
    fn only_a_board_or_a_tagged_node_reveals_its_architecture() {
        let now = Instant::now();
        let mut boards = Boards::new(&[], true);
        assert_eq!(boards.poll(false, now), Some(&Profile::default()));
        boards.set_tags(&["camera".into()]);
        let tags = boards.poll(false, now).expect("a change").tags.clone();
        assert!(tags.len() > 1 && tags[0] == "camera", "{tags:?}");
        boards.set_tags(&["camera".into()]);
        assert_eq!(boards.poll(false, now), None);
    }
}
