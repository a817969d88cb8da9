//! Decides which devices a search asks, and when it gives up. This module does no I/O, and takes the time as an
//! argument.
//!
//! A device is *likely* if its latest announcement fits the search, or if it is online and has not announced
//! itself yet. The likely devices are asked first. Announcements may be outdated, so if none of them can help,
//! the search is *widened* to the others. In either case only a device's own answer counts.

use std::time::{Duration, Instant};

use libp2p::PeerId;

use crate::{
    base::model::label,
    engine::api::{
        Reason,
        boards::{Announced, Candidate, Candidates, Presence},
    },
};

/// Maximum number of devices that one search has calls at. Each call takes two file descriptors.
const OPEN_CALLS: usize = 32;

/// Maximum number of devices that an error message lists.
const LISTED_DEVICES: usize = 20;

/// Time after which a search is widened although likely devices have yet to answer. They may have just failed.
const WIDEN_AFTER: Duration = Duration::from_secs(1);

/// How long a search waits for devices that seem to be offline, or whose connections break. It suffices for a
/// dial through a relay.
const DOUBTFUL_PATIENCE: Duration = Duration::from_secs(8);

/// How long a search waits while this node is still joining a room.
const JOINING_PATIENCE: Duration = Duration::from_secs(30);

pub(super) struct Pool {
    /// The name of the service, as the user knows it.
    service: String,
    is_exec: bool,
    /// The tags that a device must all have.
    tags: Vec<String>,
    excluded: Vec<PeerId>,
    /// Whether the search lists all fitting devices instead of waiting for a free one.
    is_listing: bool,
    devices: Vec<Device>,
    is_joining: bool,
    is_widened: bool,
    /// When the search began, or last waited in a device's queue.
    last_hope: Instant,
}

struct Device {
    candidate: Candidate,
    state: State,
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    Unasked,
    Asked,
    /// The device fits, and has queued the call.
    Queued,
    /// The device lacks a tag. It has these.
    Mismatched(Vec<String>),
    Failed(Reason),
}

/// A device's answer to a call.
pub(super) enum Outcome {
    Tags(Vec<String>),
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
    pub(super) fn new(service: &str, now: Instant) -> Self {
        Pool {
            service: service.into(),
            is_exec: service.starts_with('/'),
            tags: Vec::new(),
            excluded: Vec::new(),
            is_listing: false,
            devices: Vec::new(),
            is_joining: false,
            is_widened: false,
            last_hope: now,
        }
    }

    pub(super) fn require_tag(&mut self, tag: String) {
        self.tags.push(tag);
    }

    pub(super) fn exclude(&mut self, peer: PeerId) {
        self.excluded.push(peer);
    }

    pub(super) fn list_only(&mut self) {
        self.is_listing = true;
        self.is_widened = true;
    }

    /// Takes the current list of devices, and prepares to ask those again whose failure may have passed.
    pub(super) fn refresh(&mut self, candidates: Candidates, now: Instant) {
        let Candidates { devices: mut candidates, is_joining } = candidates;
        self.is_joining = is_joining;
        if self.any(|state| matches!(state, State::Queued | State::Failed(Reason::Busy))) && !self.is_listing
        {
            self.last_hope = now;
        }
        candidates.retain(|candidate| !self.excluded.contains(&candidate.peer));
        // The random order spreads the work among devices that are equally near.
        fastrand::shuffle(&mut candidates);
        let mut before = std::mem::take(&mut self.devices);
        before.retain(|device| device.state != State::Unasked);
        for candidate in candidates {
            let known = before.iter().position(|device| device.candidate.peer == candidate.peer);
            let state =
                known.map_or(State::Unasked, |at| self.next_state(before.swap_remove(at), &candidate));
            self.devices.push(Device { candidate, state });
        }
    }

    /// Returns the state of a device whose description is now `candidate`.
    fn next_state(&self, before: Device, candidate: &Candidate) -> State {
        let has_gone =
            before.candidate.presence == Presence::Expected && candidate.presence != Presence::Expected;
        let has_become_likely = !self.is_likely(&before.candidate) && self.is_likely(candidate);
        match before.state {
            State::Queued if has_gone => State::Failed(Reason::TimedOut),
            State::Failed(Reason::Busy | Reason::Lost) => State::Unasked,
            State::Failed(Reason::Denied) if self.is_joining => State::Unasked,
            State::Failed(_) | State::Mismatched(_) if has_become_likely => State::Unasked,
            state => state,
        }
    }

    /// Returns a device to open a call at, if there is one.
    pub(super) fn next_to_ask(&mut self, now: Instant) -> Option<PeerId> {
        if self.devices.iter().filter(|device| self.has_call(device)).count() >= OPEN_CALLS {
            return None;
        }
        let is_busy =
            |device: &Device| matches!(&device.candidate.announced, Announced::Profile(it) if it.is_busy);
        let mut next = self.find_unasked(&|device| self.is_likely(&device.candidate) && !is_busy(device));
        next = next.or_else(|| self.find_unasked(&|device| self.is_likely(&device.candidate)));
        if next.is_none() && !self.any(|state| *state == State::Queued) {
            self.is_widened |=
                !self.any(|state| *state == State::Asked) || now >= self.last_hope + WIDEN_AFTER;
        }
        if next.is_none() && self.is_widened {
            next =
                self.find_unasked(&|device| device.candidate.presence == Presence::Expected).or_else(|| {
                    self.find_unasked(&|device| {
                        device.candidate.presence == Presence::Offline && self.may_fit(&device.candidate)
                    })
                });
        }
        let device = &mut self.devices[next?];
        device.state = State::Asked;
        Some(device.candidate.peer)
    }

    /// Records a device's answer. Returns whether to wait there for an idle worker.
    pub(super) fn on_outcome(&mut self, peer: PeerId, outcome: Outcome) -> bool {
        let state = match outcome {
            Outcome::Tags(tags) if self.missing_tag(&tags).is_none() => State::Queued,
            Outcome::Tags(tags) => State::Mismatched(tags),
            Outcome::Failed(reason) => State::Failed(reason),
        };
        if let Some(device) = self.devices.iter_mut().find(|device| device.candidate.peer == peer) {
            device.state = state;
        }
        self.is_awaited(&peer)
    }

    /// Whether the call at a device should stay open.
    pub(super) fn is_awaited(&self, peer: &PeerId) -> bool {
        self.devices.iter().any(|device| device.candidate.peer == *peer && self.has_call(device))
    }

    pub(super) fn progress(&self, now: Instant) -> Progress {
        let waited = now.saturating_duration_since(self.last_hope);
        let is_patient = waited < DOUBTFUL_PATIENCE;
        let may_help = |device: &Device| match device.state {
            // The tunnel limits the time for a dial.
            State::Asked => is_patient || device.candidate.presence == Presence::Expected,
            State::Queued | State::Failed(Reason::Busy) => !self.is_listing,
            State::Failed(Reason::Lost) => is_patient,
            _ => false,
        };
        if self.devices.iter().any(may_help) || (self.is_joining && waited < JOINING_PATIENCE) {
            return Progress::Pending;
        }
        // A board that is known to fit is listed even if it does not answer, so that its absence is noticed.
        let is_listed = |device: &&Device| match device.state {
            State::Queued | State::Failed(Reason::Busy) => true,
            State::Mismatched(_) | State::Failed(Reason::Denied | Reason::Unsupported) => false,
            _ => {
                matches!(device.candidate.announced, Announced::Profile(_)) && self.may_fit(&device.candidate)
            }
        };
        let listed: Vec<PeerId> =
            self.devices.iter().filter(is_listed).map(|device| device.candidate.peer).collect();
        if self.is_listing && !listed.is_empty() {
            Progress::Listed(listed)
        } else {
            Progress::Hopeless(self.explain())
        }
    }

    /// Completes the sentence "waiting for ...".
    pub(super) fn describe_wait(&self) -> String {
        let busy = self.devices.iter().filter(|device| device.state == State::Queued);
        let names: Vec<&str> = busy.map(|device| device.candidate.name.as_str()).collect();
        let noun = if self.is_exec { "board" } else { "device" };
        if names.is_empty() {
            return format!("a {noun} to answer");
        }
        format!(
            "a free {noun}; busy: {}",
            label::list(&names[..names.len().min(LISTED_DEVICES)], names.len())
        )
    }

    pub(super) fn name_of(&self, peer: &PeerId) -> &str {
        let device = self.devices.iter().find(|device| device.candidate.peer == *peer);
        device.map_or("", |device| &device.candidate.name)
    }

    /// Says why no device can help.
    fn explain(&self) -> String {
        let mut text = if self.is_exec {
            "no board can run this program".to_owned()
        } else {
            format!("no device serves '{}'", self.service)
        };
        if !self.tags.is_empty() {
            text += &format!(" (needed tags: {})", self.tags.join(" "));
        }
        if self.devices.is_empty() {
            text += "; this node knows no other device";
        }
        let mut lines: Vec<String> = self.devices.iter().map(|device| self.explain_device(device)).collect();
        lines.sort_unstable();
        for line in lines.iter().take(LISTED_DEVICES) {
            text = text + "\n" + line;
        }
        if lines.len() > LISTED_DEVICES {
            text += &format!("\nand {} more, which 'warren devices' lists", lines.len() - LISTED_DEVICES);
        }
        text
    }

    fn explain_device(&self, Device { candidate, state }: &Device) -> String {
        let Candidate { name, announced, .. } = candidate;
        let why = match (state, announced) {
            (State::Mismatched(tags), _) => {
                let missing = self.missing_tag(tags).unwrap_or_default();
                &format!(
                    "has no tag {missing}, only: {}",
                    if tags.is_empty() { "none".into() } else { tags.join(" ") }
                )
            }
            (State::Failed(Reason::Unsupported), _)
            | (State::Failed(Reason::Denied), Announced::NoProfile) => {
                "runs a warren before 0.6, or one that was built without exec"
            }
            (State::Failed(Reason::Denied), _) if !self.is_exec => "does not serve it to this node",
            (State::Failed(Reason::Denied), Announced::Profile(profile)) if profile.is_board => {
                "runs no jobs for this node, only for others; it needs 'warren allow ... exec', or this node was removed"
            }
            (State::Failed(Reason::Denied), Announced::Profile(profile)) if !profile.tags.is_empty() => {
                "runs no jobs for this node; it needs 'warren allow ... exec', and with --no-runner a runner"
            }
            (State::Failed(Reason::Denied), _) => {
                "runs no jobs for this node; it needs the full build of warren 0.6, 'warren allow ... exec', \
                 and with --no-runner a runner; or this node's invitation was revoked"
            }
            (State::Failed(Reason::Lost), _) => "has closed the connection; its log may say why",
            _ if candidate.presence == Presence::Expected => "does not answer",
            _ => "is offline",
        };
        format!("{name} {why}")
    }

    fn has_call(&self, device: &Device) -> bool {
        device.state == State::Asked || (device.state == State::Queued && !self.is_listing)
    }

    fn is_likely(&self, candidate: &Candidate) -> bool {
        candidate.presence == Presence::Expected && self.may_fit(candidate)
    }

    /// Whether a device's announcement leaves it possible that the device fits.
    fn may_fit(&self, candidate: &Candidate) -> bool {
        match &candidate.announced {
            Announced::Nothing => true,
            Announced::NoProfile => false,
            Announced::Profile(profile) => {
                (profile.is_board || !self.is_exec) && self.missing_tag(&profile.tags).is_none()
            }
        }
    }

    fn missing_tag(&self, tags: &[String]) -> Option<&str> {
        self.tags.iter().find(|tag| !tags.contains(tag)).map(String::as_str)
    }

    fn any(&self, predicate: fn(&State) -> bool) -> bool {
        self.devices.iter().any(|device| predicate(&device.state))
    }

    fn find_unasked(&self, predicate: &dyn Fn(&Device) -> bool) -> Option<usize> {
        self.devices.iter().position(|device| device.state == State::Unasked && predicate(device))
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;
    use crate::{base::model::profile::Profile, tests::peer};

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
        });
        Candidates { devices: devices.collect(), is_joining: false }
    }

    fn pool(devices: &[(Presence, Announced)], now: Instant) -> Pool {
        let mut pool = Pool::new("/exec", now);
        pool.require_tag("armv7".into());
        pool.refresh(candidates(devices), now);
        pool
    }

    /// Returns the numbers of the devices that are asked now, in ascending order.
    fn asked(pool: &mut Pool, now: Instant) -> Vec<usize> {
        let peers: Vec<PeerId> = iter::from_fn(|| pool.next_to_ask(now)).collect();
        (0..100).filter(|number| peers.contains(&peer(*number))).collect()
    }

    fn tags(tag: &str) -> Outcome {
        Outcome::Tags(vec![tag.into()])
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
        assert!(!pool.on_outcome(peer(0), Outcome::Failed(Reason::Denied)));
        assert_eq!(asked(&mut pool, now), [1, 2]);
        assert!(!pool.on_outcome(peer(1), tags("mips")));
        assert_eq!(pool.progress(now), Progress::Pending);
        pool.on_outcome(peer(2), Outcome::Failed(Reason::Denied));
        let Progress::Hopeless(why) = pool.progress(now) else { panic!("it still waits") };
        let expected = [
            "pi0 runs no jobs",
            "pi1 has no tag armv7, only: mips",
            "pi2 runs a warren before 0.6",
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
        assert!(pool.on_outcome(peer(0), tags("armv7")));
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
        pool.on_outcome(peer(0), tags("armv7"));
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
            pool.on_outcome(peer(0), Outcome::Failed(Reason::Lost));
            assert_eq!(pool.progress(time) == Progress::Pending, is_pending);
        }
    }

    #[test]
    fn a_node_that_is_still_joining_repeats_a_denied_call() {
        let now = Instant::now();
        let devices = [(Presence::Expected, Announced::Nothing)];
        let mut pool = pool(&devices, now);
        assert_eq!(asked(&mut pool, now), [0]);
        pool.on_outcome(peer(0), Outcome::Failed(Reason::Denied));
        pool.refresh(Candidates { is_joining: true, ..candidates(&devices) }, now);
        assert_eq!(asked(&mut pool, now), [0]);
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
        pool.list_only();
        assert_eq!(asked(&mut pool, now), [0, 1, 2]);
        assert!(!pool.on_outcome(peer(0), tags("armv7")));
        let Progress::Listed(listed) = pool.progress(now + DOUBTFUL_PATIENCE) else { panic!("no list") };
        assert!(listed.len() == 2 && !listed.contains(&peer(2)));
    }
}
