//! Decides which devices a search asks, and when it gives up. This module does no I/O, and takes the time as an
//! argument.
//!
//! A device is *likely* if its latest announcement fits the search, or if it is online and has not announced
//! itself yet. The likely devices are asked first. Announcements may be outdated, so if none of them can help,
//! the search is *widened* to the others. In either case only a device's own answer counts.

mod reasons;

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_engine::{
    api::{Candidate, Candidates, Presence, Suspect},
    settings::jobs::ABSENCE,
};
use warren_model::profile::Profile;
use warren_rooms::Announced;
use warren_tunnels::Reason;

use crate::app::frontend::jobs::dispatch::exchange::Greeting;

/// Maximum number of devices that one search has calls at. Each call takes two file descriptors.
const OPEN_CALLS: usize = 32;

/// Time after which a search is widened although likely devices have yet to answer. They may have just failed.
const WIDEN_AFTER: Duration = Duration::from_secs(1);

/// How long a search waits for devices that seem to be offline, or whose connections break. It suffices for a
/// dial through a relay.
const DOUBTFUL_PATIENCE: Duration = Duration::from_secs(8);

/// How long a search waits while this node is still joining a room.
const JOINING_PATIENCE: Duration = Duration::from_secs(30);

/// The longest rest of a suspect while the better devices work for other callers, which may go on for hours.
const REST_BEHIND_OTHERS: Duration = Duration::from_secs(5);

/// The devices that a search looks for, and its goal.
#[derive(Clone)]
pub(super) struct Wanted {
    /// The name of the service, as the user knows it.
    pub(super) service: String,
    /// The tags that a device must all have.
    pub(super) tags: Vec<String>,
    pub(super) goal: Goal,
    /// Whether the user has named the one device to use.
    pub(super) is_named: bool,
    /// The ID of the hold that the client is inside.
    pub(super) hold: Option<u64>,
    /// The time after which the client gives up. With it, a search also waits for a board that is away.
    pub(super) wait: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Goal {
    Worker,
    Hold,
    /// All fitting devices, whether they are free or not.
    List,
}

pub(super) struct Pool {
    wanted: Wanted,
    devices: Vec<Device>,
    suspects: Vec<Suspect>,
    is_joining: bool,
    is_widened: bool,
    began_at: Instant,
    /// When the search began, or last waited in a device's queue.
    last_hope: Instant,
}

struct Device {
    candidate: Candidate,
    state: State,
    /// Since when the device has denied each call although it seems to be a board.
    denied_since: Option<Instant>,
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    Unasked,
    Asked,
    /// The device fits, and has queued the call.
    Queued,
    /// The board fits and has queued the call, but makes no offers until its owner allows that again.
    Drained,
    /// The device lacks a tag. It has these.
    Mismatched(Vec<String>),
    /// The board knows no holds.
    Unholdable,
    /// The board does not have the hold that the client is inside.
    HoldEnded,
    Failed(Reason),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Pending,
    /// The result of a search that only lists devices.
    Listed(Vec<PeerId>),
    /// No device can help. The text has a headline, and a line for each device.
    Hopeless(String),
}

impl Pool {
    pub(super) fn new(wanted: Wanted, now: Instant) -> Self {
        Pool {
            is_widened: wanted.goal == Goal::List,
            wanted,
            devices: Vec::new(),
            suspects: Vec::new(),
            is_joining: false,
            began_at: now,
            last_hope: now,
        }
    }

    pub(super) fn goal(&self) -> Goal {
        self.wanted.goal
    }

    pub(super) fn set_suspects(&mut self, suspects: Vec<Suspect>) {
        self.suspects = suspects;
    }

    /// Takes the current list of devices, and prepares to ask those again whose failure may have passed.
    pub(super) fn refresh(&mut self, candidates: Candidates, now: Instant) {
        let Candidates { devices: mut candidates, is_joining } = candidates;
        self.is_joining = is_joining;
        if self.any(|state| matches!(state, State::Queued | State::Failed(Reason::Busy)))
            && !self.is_listing()
        {
            self.last_hope = now;
        }
        // The random order spreads the work among devices that are equally near.
        fastrand::shuffle(&mut candidates);
        let mut before = std::mem::take(&mut self.devices);
        before.retain(|device| device.state != State::Unasked);
        for candidate in candidates {
            let device = match before.iter().position(|device| device.candidate.peer == candidate.peer) {
                Some(at) => self.update(before.swap_remove(at), candidate, now),
                None => Device { candidate, state: State::Unasked, denied_since: None },
            };
            self.devices.push(device);
        }
    }

    /// Returns a device whose description is now `candidate`.
    fn update(&self, before: Device, candidate: Candidate, now: Instant) -> Device {
        let has_gone =
            before.candidate.presence == Presence::Expected && candidate.presence != Presence::Expected;
        let has_become_likely = !self.is_likely(&before.candidate) && self.is_likely(&candidate);
        let is_worth_a_call = self.may_return(&before, now) && !lacks_runner(&candidate);
        let state = match before.state {
            State::Queued | State::Drained if has_gone => State::Failed(Reason::TimedOut),
            State::Failed(Reason::Busy | Reason::Lost) => State::Unasked,
            State::Failed(Reason::Denied | Reason::Expired) if self.is_joining => State::Unasked,
            State::Failed(_) if is_worth_a_call => State::Unasked,
            State::Failed(_) | State::Mismatched(_) if has_become_likely => State::Unasked,
            state => state,
        };
        let denied_since = if has_become_likely { None } else { before.denied_since };
        Device { candidate, state, denied_since }
    }

    /// Returns a device to open a call at, if there is one.
    pub(super) fn next_to_ask(&mut self, now: Instant) -> Option<PeerId> {
        if self.devices.iter().filter(|device| self.has_call(device)).count() >= OPEN_CALLS {
            return None;
        }
        let find = |pool: &Pool, predicate: &dyn Fn(&Candidate) -> bool| {
            pool.devices.iter().position(|device| {
                device.state == State::Unasked
                    && device.candidate.exclusion.is_none()
                    && predicate(&device.candidate)
                    && !pool.is_deferred(device.candidate.peer, now)
            })
        };
        let is_busy = |candidate: &Candidate| profile_of(candidate).is_some_and(|profile| profile.is_busy);
        let mut next = find(self, &|candidate| self.is_likely(candidate) && !is_busy(candidate));
        next = next.or_else(|| find(self, &|candidate| self.is_likely(candidate)));
        if next.is_none() && !self.any(|state| *state == State::Queued) {
            self.is_widened |=
                !self.any(|state| *state == State::Asked) || now >= self.last_hope + WIDEN_AFTER;
        }
        if next.is_none() && self.is_widened {
            next = find(self, &|candidate| candidate.presence == Presence::Expected).or_else(|| {
                find(self, &|candidate| candidate.presence == Presence::Offline && self.may_fit(candidate))
            });
        }
        let device = &mut self.devices[next?];
        device.state = State::Asked;
        Some(device.candidate.peer)
    }

    /// Records a device's greeting. Returns whether to wait there for an idle worker.
    pub(super) fn on_greeting(&mut self, peer: PeerId, greeting: &Greeting) -> bool {
        let state = match self.wanted.hold {
            Some(id) if greeting.hold != Some(id) => State::HoldEnded,
            _ if self.missing_tag(&greeting.tags).is_some() => State::Mismatched(greeting.tags.clone()),
            None if self.wanted.goal == Goal::Hold && greeting.limits.is_none() => State::Unholdable,
            None if greeting.is_drained => State::Drained,
            _ => State::Queued,
        };
        if let Some(device) = self.device_mut(peer) {
            device.state = state;
            device.denied_since = None;
        }
        self.is_awaited(&peer)
    }

    pub(super) fn on_failure(&mut self, peer: PeerId, reason: Reason, now: Instant) {
        if let Some(device) = self.device_mut(peer) {
            device.state = State::Failed(reason);
            device.denied_since = if matches!(reason, Reason::Denied | Reason::Expired) {
                device.denied_since.or(Some(now))
            } else {
                None
            };
        }
    }

    /// Decides whether to claim a device's idle worker. Otherwise the device is asked again after its rest.
    pub(super) fn accepts_offer(&mut self, peer: PeerId, now: Instant) -> bool {
        let is_deferred = self.is_deferred(peer, now);
        if is_deferred && let Some(device) = self.device_mut(peer) {
            device.state = State::Unasked;
        }
        !is_deferred
    }

    /// Whether the call at a device should stay open.
    pub(super) fn is_awaited(&self, peer: &PeerId) -> bool {
        self.devices.iter().any(|device| device.candidate.peer == *peer && self.has_call(device))
    }

    pub(super) fn progress(&self, now: Instant) -> Progress {
        let waited = now.saturating_duration_since(self.last_hope);
        let is_patient = waited < DOUBTFUL_PATIENCE;
        let may_help = |device: &Device| match device.state {
            _ if self.may_return(device, now) => true,
            // The tunnel limits the time for a dial.
            State::Asked => is_patient || device.candidate.presence == Presence::Expected,
            State::Queued | State::Failed(Reason::Busy) => !self.is_listing(),
            State::Failed(Reason::Lost) => is_patient,
            _ => false,
        };
        if self.devices.iter().any(may_help) || (self.is_joining && waited < JOINING_PATIENCE) {
            return Progress::Pending;
        }
        // A board that is known to fit is listed even if it does not answer, so that its absence is noticed.
        let is_listed = |device: &&Device| match device.state {
            State::Queued | State::Drained | State::Failed(Reason::Busy) => true,
            State::Failed(Reason::Denied) => {
                self.is_known_board(&device.candidate) && lacks_runner(&device.candidate)
            }
            State::Mismatched(_)
            | State::Unholdable
            | State::HoldEnded
            | State::Failed(Reason::Unsupported) => false,
            _ => self.is_known_board(&device.candidate),
        };
        let listed: Vec<PeerId> =
            self.devices.iter().filter(is_listed).map(|device| device.candidate.peer).collect();
        if self.is_listing() && !listed.is_empty() {
            Progress::Listed(listed)
        } else {
            Progress::Hopeless(self.explain())
        }
    }

    /// Whether a device has queued the call.
    pub(super) fn is_queued(&self) -> bool {
        self.any(|state| *state == State::Queued)
    }

    pub(super) fn name_of(&self, peer: &PeerId) -> &str {
        let device = self.devices.iter().find(|device| device.candidate.peer == *peer);
        device.map_or("", |device| &device.candidate.name)
    }

    /// Whether the search waits for a board that cannot help now, as during its reboot.
    fn may_return(&self, device: &Device, now: Instant) -> bool {
        let is_in_time = self.wanted.wait.is_some()
            || (self.wanted.hold.is_some() && now.saturating_duration_since(self.last_hope) < ABSENCE);
        if !is_in_time || !self.is_exec() || self.is_listing() {
            return false;
        }
        match device.state {
            State::Drained => true,
            State::Mismatched(_)
            | State::Unholdable
            | State::HoldEnded
            | State::Failed(Reason::Unsupported) => false,
            // A board denies calls until its runner has started, and may not have announced that yet.
            _ if device.denied_since.is_some_and(|since| now >= since + DOUBTFUL_PATIENCE) => {
                self.is_known_board(&device.candidate) && lacks_runner(&device.candidate)
            }
            _ => self.is_expected_board(&device.candidate),
        }
    }

    /// Whether a suspect gets no work for now, because a better device will be free.
    fn is_deferred(&self, peer: PeerId, now: Instant) -> bool {
        let suspect = |peer: PeerId| self.suspects.iter().find(|suspect| suspect.peer == peer);
        let Some(rested) = suspect(peer).and_then(|suspect| suspect.resting_for) else { return false };
        // A doubtful device is better than none.
        let is_urgent =
            self.wanted.wait.is_some_and(|wait| now.saturating_duration_since(self.began_at) >= wait / 2);
        let is_better = |Device { candidate, state, .. }: &Device| {
            let will_be_free = match state {
                State::Queued => true,
                State::Unasked | State::Asked => {
                    self.is_likely(candidate) && now < self.last_hope + WIDEN_AFTER
                }
                _ => false,
            };
            will_be_free
                && suspect(candidate.peer).is_none()
                && !profile_of(candidate).is_some_and(|profile| profile.is_held)
                && (!candidate.is_busy_for_other || rested < REST_BEHIND_OTHERS)
        };
        !is_urgent && !self.is_listing() && self.devices.iter().any(is_better)
    }

    fn has_call(&self, device: &Device) -> bool {
        device.state == State::Asked
            || (matches!(device.state, State::Queued | State::Drained) && !self.is_listing())
    }

    fn is_likely(&self, candidate: &Candidate) -> bool {
        candidate.presence == Presence::Expected && self.may_fit(candidate)
    }

    /// Whether a device's announcement leaves it possible that the device fits now.
    fn may_fit(&self, candidate: &Candidate) -> bool {
        match &candidate.announced {
            _ if candidate.exclusion.is_some() => false,
            Announced::Nothing => true,
            Announced::NoProfile => false,
            Announced::Profile(profile) => {
                (profile.is_board || !self.is_exec()) && self.missing_tag(&profile.tags).is_none()
            }
        }
    }

    /// Whether a device has announced that it fits, even if it is offline or lacks its runner now.
    fn is_known_board(&self, candidate: &Candidate) -> bool {
        let fits = |profile: &Profile| {
            (profile.permits_jobs() || !self.is_exec()) && self.missing_tag(&profile.tags).is_none()
        };
        candidate.exclusion.is_none() && profile_of(candidate).is_some_and(fits)
    }

    /// Whether a device is known to fit, or the user has said that it does.
    fn is_expected_board(&self, candidate: &Candidate) -> bool {
        let is_vouched_for =
            self.wanted.hold.is_some() || (self.wanted.is_named && candidate.announced == Announced::Nothing);
        self.is_known_board(candidate) || (is_vouched_for && candidate.exclusion.is_none())
    }

    fn missing_tag(&self, tags: &[String]) -> Option<&str> {
        self.wanted.tags.iter().find(|tag| !tags.contains(tag)).map(String::as_str)
    }

    fn is_exec(&self) -> bool {
        self.wanted.service.starts_with('/')
    }

    fn is_listing(&self) -> bool {
        self.wanted.goal == Goal::List
    }

    fn any(&self, predicate: fn(&State) -> bool) -> bool {
        self.devices.iter().any(|device| predicate(&device.state))
    }

    fn device_mut(&mut self, peer: PeerId) -> Option<&mut Device> {
        self.devices.iter_mut().find(|device| device.candidate.peer == peer)
    }
}

fn profile_of(candidate: &Candidate) -> Option<&Profile> {
    if let Announced::Profile(profile) = &candidate.announced { Some(profile) } else { None }
}

fn lacks_runner(candidate: &Candidate) -> bool {
    profile_of(candidate).is_some_and(|profile| profile.lacks_runner)
}

#[cfg(test)]
mod tests {
    use std::iter;

    use warren_base::testing::peer;

    use super::*;

    fn board(tags: &[&str]) -> Announced {
        Announced::Profile(Profile {
            tags: tags.iter().map(|tag| tag.to_string()).collect(),
            is_board: true,
            ..Profile::default()
        })
    }

    fn candidates(devices: &[(Presence, Announced)]) -> Candidates {
        let devices = devices.iter().cloned().enumerate().map(|(at, (presence, announced))| Candidate {
            peer: peer(at),
            name: format!("pi{at}"),
            presence,
            announced,
            is_busy_for_other: false,
            caller_name: None,
            exclusion: None,
        });
        Candidates { devices: devices.collect(), is_joining: false }
    }

    fn pool(devices: &[(Presence, Announced)], now: Instant) -> Pool {
        let tags = vec!["armv7".into()];
        let wanted = Wanted {
            service: "/exec".into(),
            tags,
            goal: Goal::Worker,
            is_named: false,
            hold: None,
            wait: None,
        };
        let mut pool = Pool::new(wanted, now);
        pool.refresh(candidates(devices), now);
        pool
    }

    /// Returns the numbers of the devices that are asked now, in ascending order.
    fn asked(pool: &mut Pool, now: Instant) -> Vec<usize> {
        let peers: Vec<PeerId> = iter::from_fn(|| pool.next_to_ask(now)).collect();
        (0..100).filter(|number| peers.contains(&peer(*number))).collect()
    }

    #[test]
    fn other_devices_are_asked_only_when_the_likely_ones_cannot_help() {
        let now = Instant::now();
        let online = |announced| (Presence::Expected, announced);
        let devices = [
            online(board(&["armv7"])),
            online(board(&["mips"])),
            online(Announced::NoProfile),
            (Presence::Offline, board(&["mips"])),
            (Presence::Unreachable, board(&["armv7"])),
        ];
        let mut pool = pool(&devices, now);
        assert_eq!(asked(&mut pool, now), [0]);
        pool.on_failure(peer(0), Reason::Denied, now);
        assert_eq!(asked(&mut pool, now), [1, 2]);
        assert!(!pool.on_greeting(peer(1), &Greeting::parse("mips")));
        assert_eq!(pool.progress(now), Progress::Pending);
        pool.on_failure(peer(2), Reason::Denied, now);
        let Progress::Hopeless(why) = pool.progress(now) else { panic!("it still waits") };
        let expected = [
            "pi0 runs no jobs",
            "pi1 has no tag armv7, only: mips",
            "pi2 runs a warren that is too old",
            "pi3 is offline",
        ];
        assert!(expected.iter().all(|line| why.contains(line)), "{why}");
    }

    #[test]
    fn a_search_waits_for_a_busy_board_until_that_board_goes_offline() {
        let now = Instant::now();
        let later = now + 100 * JOINING_PATIENCE;
        let mut pool = pool(&[(Presence::Expected, board(&["armv7"]))], now);
        assert_eq!(asked(&mut pool, now), [0]);
        assert!(pool.on_greeting(peer(0), &Greeting::parse("armv7")));
        assert_eq!(pool.describe_wait(), "a free board; busy: pi0");
        assert_eq!(pool.progress(later), Progress::Pending);
        pool.refresh(candidates(&[(Presence::Offline, board(&["armv7"]))]), later);
        assert!(!pool.is_awaited(&peer(0)));
        assert!(matches!(pool.progress(later), Progress::Hopeless(why) if why.contains("pi0 is offline")));
    }

    #[test]
    fn a_board_that_is_permitted_during_the_wait_is_asked() {
        let now = Instant::now();
        let busy = (Presence::Expected, board(&["armv7"]));
        let mut pool =
            pool(&[busy.clone(), (Presence::Expected, Announced::Profile(Profile::default()))], now);
        assert_eq!(asked(&mut pool, now), [0]);
        pool.on_greeting(peer(0), &Greeting::parse("armv7"));
        pool.refresh(candidates(&[busy.clone(), busy]), now);
        assert_eq!(asked(&mut pool, now), [1]);
    }

    #[test]
    fn a_board_that_keeps_closing_the_call_is_given_up() {
        let now = Instant::now();
        let devices = [(Presence::Expected, board(&["armv7"]))];
        let mut pool = pool(&devices, now);
        for (time, is_pending) in [(now, true), (now + DOUBTFUL_PATIENCE, false)] {
            pool.refresh(candidates(&devices), time);
            assert_eq!(asked(&mut pool, time), [0]);
            pool.on_failure(peer(0), Reason::Lost, now);
            assert_eq!(pool.progress(time) == Progress::Pending, is_pending);
        }
    }

    #[test]
    fn a_node_that_is_still_joining_repeats_a_denied_call() {
        let now = Instant::now();
        let devices = [(Presence::Expected, Announced::Nothing)];
        let mut pool = pool(&devices, now);
        assert_eq!(asked(&mut pool, now), [0]);
        pool.on_failure(peer(0), Reason::Denied, now);
        pool.refresh(Candidates { is_joining: true, ..candidates(&devices) }, now);
        assert_eq!(asked(&mut pool, now), [0]);
    }

    #[test]
    fn a_resting_board_is_used_only_if_no_better_one_will_be_free() {
        let now = Instant::now();
        let resting = |number| Suspect { peer: peer(number), resting_for: Some(Duration::ZERO) };
        let mut pool = pool(&vec![(Presence::Expected, board(&["armv7"])); 2], now);
        pool.set_suspects(vec![resting(0)]);
        assert_eq!(asked(&mut pool, now), [1]);
        pool.on_greeting(peer(1), &Greeting::parse("armv7"));
        assert!(asked(&mut pool, now).is_empty());
        pool.set_suspects(vec![resting(0), resting(1)]);
        assert_eq!(asked(&mut pool, now), [0]);
        assert!(pool.accepts_offer(peer(1), now));
    }

    #[test]
    fn a_board_that_cannot_be_held_is_explained() {
        let now = Instant::now();
        let mut pool = pool(&[(Presence::Expected, board(&["armv7"]))], now);
        pool.wanted.goal = Goal::Hold;
        assert_eq!(asked(&mut pool, now), [0]);
        assert!(!pool.on_greeting(peer(0), &Greeting::parse("armv7")));
        assert!(matches!(pool.progress(now), Progress::Hopeless(why) if why.contains("pi0 cannot be held")));
    }

    #[test]
    fn the_number_of_calls_is_bounded() {
        let now = Instant::now();
        let mut pool = pool(&vec![(Presence::Expected, board(&["armv7"])); 100], now);
        assert_eq!(asked(&mut pool, now).len(), OPEN_CALLS);
    }

    #[test]
    fn a_list_includes_a_known_board_that_is_offline() {
        let now = Instant::now();
        let devices = [
            (Presence::Expected, Announced::Nothing),
            (Presence::Offline, board(&["armv7"])),
            (Presence::Offline, Announced::Nothing),
        ];
        let mut pool = pool(&devices, now);
        pool.wanted.goal = Goal::List;
        pool.is_widened = true;
        assert_eq!(asked(&mut pool, now), [0, 1, 2]);
        assert!(!pool.on_greeting(peer(0), &Greeting::parse("armv7")));
        let Progress::Listed(listed) = pool.progress(now + DOUBTFUL_PATIENCE) else { panic!("no list") };
        assert!(listed.len() == 2 && !listed.contains(&peer(2)));
    }
}
