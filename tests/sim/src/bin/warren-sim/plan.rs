//! A scenario as a seed draws it: the devices, and the faults that happen to them.

mod rules;
mod themes;

use std::{fmt, ops::Range, time::Duration};

use fastrand::Rng;
use warren_sim::{CrashPoint, Errno};

use self::themes::Theme;
pub(crate) use self::themes::{Flood, Topic};

/// The time within which faults begin.
const FAULT_TIMES: Range<u64> = 20..330;

/// The time by which all faults have ended, unless a theme has its own.
const FAULTS_END: Duration = Duration::from_secs(480);

/// How long devices publish often before and after each beginning and end of a fault.
const BUSY_BEFORE: Duration = Duration::from_secs(3);
const BUSY_AFTER: Duration = Duration::from_secs(12);

/// The restarts of a sensor that a timer boots through a long outage. That is far more than any list of starts remembers.
const MANY_RESTARTS: u32 = 200;

/// One in so many plans with leaves has that many restarts. Each of them takes as long as five other plans.
const MANY_RESTARTS_RARITY: u64 = 25;

/// The device that creates the room.
pub(crate) const OWNER: usize = 0;

/// The device that is a leaf in each plan about leaves.
const FIRST_LEAF: usize = 2;

const NAMES: [&str; 8] = ["ada", "bob", "cy", "dee", "eve", "flo", "gus", "hal"];

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
const YEAR: i64 = 365 * DAY;

#[derive(Clone)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    theme: Theme,
    pub(crate) is_private: bool,
    pub(crate) has_quic: bool,
    pub(crate) has_dht: bool,
    /// Whether members know only the owner's address at their start, and have to find the others.
    pub(crate) needs_discovery: bool,
    /// The bytes that fill up each message.
    pub(crate) padding: usize,
    pub(crate) devices: Vec<Device>,
    /// The member at which leaves enrol.
    pub(crate) hub: usize,
    /// Whether the plan was drawn for testing leaves. It then has at least one, from the beginning.
    pub(crate) is_about_leaves: bool,
    /// The time for which the ephemeral invitation is valid, if it expires within the scenario.
    pub(crate) ephemeral_lifetime: Option<Duration>,
    pub(crate) faults: Vec<Fault>,
    /// The time by which all faults have ended, and traffic stops.
    pub(crate) faults_end: Duration,
    /// The times around the faults, in which devices publish often. They stay the same when faults are left out.
    pub(crate) busy_times: Vec<Range<Duration>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Device {
    pub(crate) name: &'static str,
    pub(crate) role: Role,
    pub(crate) storage: Storage,
    /// Its `--keep`, unless it has the default.
    pub(crate) keep: Option<Duration>,
    /// Whether it has the memory budget of a router, and a `--keep-bytes` that holds only a few dozen messages.
    pub(crate) has_small_memory: bool,
    /// Whether it has the lowest `--keep-disk`.
    pub(crate) has_small_disk: bool,
    /// Whether it is an MQTT broker, with one client that publishes and one that has a persistent session.
    pub(crate) is_broker: bool,
    /// Whether its reader asks for the messages of gaps that arrive later.
    pub(crate) reads_late: bool,
    /// Whether a new reader begins at each start of its node, and wants no earlier messages. Otherwise one reader goes on.
    pub(crate) reads_anew: bool,
    /// Whether it publishes with `queue`, which needs no receiver.
    pub(crate) queues: bool,
    pub(crate) joins_at: Duration,
}

impl Device {
    /// Returns whether its whole history holds only a few dozen messages.
    pub(crate) fn has_small_history(&self) -> bool {
        self.has_small_memory && self.storage == Storage::Memory
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Member,
    /// A member that has a new key and an empty disk at each start.
    Ephemeral,
    Leaf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Storage {
    Synced,
    Lazy,
    Memory,
}

#[derive(Clone, Debug)]
pub(crate) struct Fault {
    /// Its number in the whole plan, which stays the same when other faults are left out.
    pub(crate) number: usize,
    pub(crate) device: usize,
    pub(crate) kind: FaultKind,
    pub(crate) time: Range<Duration>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum FaultKind {
    /// Packets from the device to these others are lost, and unless `is_one_way` also those back.
    Cut {
        others: Vec<usize>,
        is_one_way: bool,
    },
    SlowLink {
        other: usize,
        bytes_per_second: usize,
    },
    /// The node ends when the fault begins, and starts when the fault ends.
    Restart(Ending),
    /// The node restarts again and again, and publishes in each run.
    Restarts {
        count: u32,
        ending: Ending,
        is_cut_off: bool,
    },
    Pause,
    Suspend,
    /// A backup is made when the fault begins, and restored when it ends.
    Restore {
        /// Whether the state directory is gone by then. Otherwise the backup replaces its files.
        is_disk_lost: bool,
    },
    /// The node stops when the fault begins, and starts with damaged pages in its database when the fault ends.
    Damage {
        pages: u32,
        /// Whether the damage spares the indexes and the inner pages, and so surely costs rows.
        hits_only_rows: bool,
    },
    SlowDisk {
        sync_time: Duration,
    },
    HangingDisk,
    FailingDisk(Errno),
    /// Other programs fill the disk.
    FullDisk {
        free_bytes: u64,
    },
    Flood(Flood),
    /// So much time passes at once, while all machines sleep or are off.
    Rest(Duration),
    /// So much time passes at once, while the nodes run. It is longer than the default of `--keep`.
    IdleDays(Duration),
    WrongClock {
        seconds_ahead: i64,
    },
    /// Its work takes so many times as long.
    Load(u32),
    /// Its readers read so many bytes a second.
    SlowReaders(usize),
    /// The owner removes the member, or the hub the leaf.
    Removal,
    /// The owner makes and revokes so many invitations, each of which changes the room's key.
    KeyChanges(u32),
    /// A further reader follows the room for a while, without a cursor.
    Visit(Start),
}

/// Where a visitor begins to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// As with a plain `sub`.
    Now,
    /// As with `sub --last`.
    Retained,
    /// As with `sub --since`.
    Beginning,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Stop,
    Kill(CrashPoint),
    PowerCut(CrashPoint),
}

impl Plan {
    pub(crate) fn draw(seed: u64, is_about_leaves: bool) -> Self {
        let mut rng = Rng::with_seed(seed).fork();
        let theme = Theme::of(seed);
        let is_private =
            rng.u8(..5) > 0 || is_about_leaves || theme == Theme::Expiry || theme.is_about_rules();
        let has_small_histories = rng.u8(..8) == 0;
        let mut plan = Plan {
            seed,
            theme,
            is_private,
            has_quic: rng.u8(..4) == 0,
            has_dht: rng.u8(..3) == 0,
            needs_discovery: rng.u8(..3) == 0,
            padding: if has_small_histories || rng.u8(..4) == 0 { 2000 } else { 0 },
            devices: Vec::new(),
            hub: rng.usize(..2),
            is_about_leaves,
            ephemeral_lifetime: None,
            faults: Vec::new(),
            faults_end: FAULTS_END,
            busy_times: Vec::new(),
        };
        // Small rooms are more frequent, since they are quicker and show most faults as well.
        let mut count = rng.usize(3..=8).min(rng.usize(3..=8));
        if theme.is_about_rules() {
            count = (count - 1).div_ceil(2).max(2 + usize::from(is_about_leaves));
        }
        for index in 0..count {
            let role = (is_about_leaves && index == FIRST_LEAF).then_some(Role::Leaf);
            plan.devices.push(plan.draw_device(index, role, has_small_histories, &mut rng));
        }
        plan.draw_theme(&mut rng);
        if is_about_leaves && seed.is_multiple_of(MANY_RESTARTS_RARITY) {
            plan.draw_many_restarts(&mut rng);
        }
        for _ in 0..rng.usize(if theme == Theme::Usual { 1..=3 } else { 0..=1 }) {
            match rng.u8(..8) {
                0 => plan.draw_unnoticed_removal(&mut rng),
                1 => plan.draw_restarts_after_outage(&mut rng),
                _ => plan.draw_episode(&mut rng),
            }
        }
        plan.faults.sort_by_key(|fault| fault.time.start);
        for (number, fault) in plan.faults.iter_mut().enumerate() {
            fault.number = number;
            for time in [fault.time.start, fault.time.end] {
                plan.busy_times.push(time.saturating_sub(BUSY_BEFORE)..time + BUSY_AFTER);
            }
        }
        // Idle nodes cost time too, and these scenes wait for no timer of theirs.
        if theme.is_about_rules() {
            let busy_ends = plan.busy_times.iter().map(|time| time.end);
            let arrivals = plan.devices.iter().map(|device| device.joins_at + 2 * BUSY_AFTER);
            plan.faults_end = busy_ends.chain(arrivals).max().unwrap_or(FAULTS_END);
        }
        plan
    }

    /// Returns the same plan with only some of its faults.
    pub(crate) fn with_faults(&self, numbers: &[usize]) -> Self {
        let mut plan = self.clone();
        plan.faults.retain(|fault| numbers.contains(&fault.number));
        plan
    }

    pub(crate) fn leaves(&self) -> impl Iterator<Item = usize> {
        (0..self.devices.len()).filter(|index| self.devices[*index].role == Role::Leaf)
    }

    pub(crate) fn all_but(&self, device: usize) -> Vec<usize> {
        (0..self.devices.len()).filter(|other| *other != device).collect()
    }

    /// Draws a device. If its role is given, the plan needs it, and it is there from the beginning.
    fn draw_device(
        &self,
        index: usize,
        given: Option<Role>,
        has_small_histories: bool,
        rng: &mut Rng,
    ) -> Device {
        let drawn = match rng.u8(..10) {
            0..4 if self.is_private && index >= 2 => Role::Leaf,
            4 if self.is_private && index >= 2 => Role::Ephemeral,
            _ => Role::Member,
        };
        let role = given.unwrap_or(drawn);
        let storage = match rng.u8(..6) {
            _ if role == Role::Ephemeral => Storage::Memory,
            _ if self.is_private && index == self.hub => Storage::Synced,
            0 | 1 => Storage::Memory,
            2 => Storage::Lazy,
            _ => Storage::Synced,
        };
        let joins_late = index >= 2 && rng.u8(..4) == 0 && given.is_none();
        Device {
            name: NAMES[index],
            role,
            storage,
            keep: None,
            has_small_memory: has_small_histories && storage == Storage::Memory,
            has_small_disk: false,
            is_broker: role == Role::Member && storage == Storage::Synced && rng.u8(..5) == 0,
            reads_late: rng.bool(),
            reads_anew: role != Role::Leaf && index >= 2 && storage == Storage::Memory && rng.bool(),
            queues: role == Role::Leaf || rng.u8(..4) > 0,
            joins_at: if joins_late { time_in(FAULT_TIMES, rng) } else { Duration::ZERO },
        }
    }

    /// Draws faults that overlap. They often concern the same device, and often begin or end within moments of each other.
    fn draw_episode(&mut self, rng: &mut Rng) {
        let mut start = time_in(FAULT_TIMES, rng);
        let mut last_end = start;
        let main_device = rng.usize(..self.devices.len());
        for _ in 0..rng.usize(1..=5) {
            let device = if rng.u8(..3) == 0 { main_device } else { rng.usize(..self.devices.len()) };
            let kind = self.draw_kind(device, rng);
            let longest = [2, 20, 60, 120][rng.usize(..4)];
            let end = match kind {
                FaultKind::Restarts { count, .. } => start + count * Duration::from_secs(4),
                _ if last_end > start + Duration::from_secs(3) && rng.bool() => {
                    last_end - Duration::from_secs(3) + time_in(0..6, rng)
                }
                FaultKind::Cut { .. } | FaultKind::Restore { .. } => start + time_in(5..longest + 30, rng),
                _ => start + time_in(0..longest, rng),
            };
            if self.add(device, kind, start..end) {
                last_end = last_end.max(end);
            }
            start += time_in(0..[1, 10][rng.usize(..2)], rng);
        }
    }

    /// Draws a removal that two devices miss: the removed one is cut off from all but one, which is off or asleep meanwhile.
    fn draw_unnoticed_removal(&mut self, rng: &mut Rng) {
        let removed = rng.usize(1..self.devices.len());
        let mut others = self.all_but(removed);
        let absent = others.remove(rng.usize(1..others.len()));
        let start = time_in(FAULT_TIMES, rng);
        let removal = start + time_in(2..10, rng);
        let back = removal + time_in(1..60, rng);
        let absence = if rng.bool() { FaultKind::Suspend } else { FaultKind::Restart(draw_ending(rng)) };
        self.add(absent, absence, start..back);
        self.add(removed, FaultKind::Cut { others, is_one_way: false }, start..back + time_in(1..40, rng));
        self.add(removed, FaultKind::Removal, removal..removal);
    }

    /// Draws an outage at whose end the device restarts, shortly after another one has.
    fn draw_restarts_after_outage(&mut self, rng: &mut Rng) {
        let device = rng.usize(..self.devices.len());
        let others = self.all_but(device);
        // A new reader knows least about what it has missed.
        let new_reader = others.iter().copied().find(|other| self.devices[*other].reads_anew);
        let other = new_reader.unwrap_or(others[rng.usize(..others.len())]);
        let start = time_in(FAULT_TIMES, rng);
        let other_back = start + time_in(1..40, rng);
        let restart = other_back + time_in(0..3, rng);
        let end = restart + time_in(0..3, rng);
        self.add(device, FaultKind::Cut { others, is_one_way: false }, start..end);
        self.add(other, FaultKind::Restart(draw_ending(rng)), start..other_back);
        self.add(device, FaultKind::Restart(draw_ending(rng)), restart..end);
    }

    /// Draws one long outage in which a leaf or its hub restarts again and again.
    fn draw_many_restarts(&mut self, rng: &mut Rng) {
        let device = if rng.bool() { FIRST_LEAF } else { self.hub };
        let kind = FaultKind::Restarts { count: MANY_RESTARTS, ending: draw_ending(rng), is_cut_off: true };
        let start = time_in(FAULT_TIMES.start..60, rng);
        self.add(device, kind, start..start + MANY_RESTARTS * Duration::from_secs(2));
    }

    /// Adds a fault if it makes sense beside those that were drawn before, and returns whether it does.
    fn add(&mut self, device: usize, kind: FaultKind, time: Range<Duration>) -> bool {
        let fault = Fault { number: 0, device, kind, time: time.start..time.end.min(self.faults_end) };
        let is_allowed = self.allows(&fault);
        if is_allowed {
            self.faults.push(fault);
        }
        is_allowed
    }

    fn draw_kind(&self, device: usize, rng: &mut Rng) -> FaultKind {
        let others = self.all_but(device);
        let other = others[rng.usize(..others.len())];
        match rng.u8(..32) {
            0..3 => FaultKind::Cut { others: vec![other], is_one_way: rng.bool() },
            3..8 => FaultKind::Cut { others, is_one_way: rng.u8(..4) == 0 },
            8 => FaultKind::SlowLink { other, bytes_per_second: [8_000, 32_000][rng.usize(..2)] },
            9..18 => FaultKind::Restart(draw_ending(rng)),
            18 => FaultKind::Restarts { count: rng.u32(2..7), ending: draw_ending(rng), is_cut_off: true },
            19 => FaultKind::Pause,
            20 | 28 => FaultKind::Suspend,
            21 => FaultKind::Restore { is_disk_lost: rng.bool() },
            22 => FaultKind::SlowDisk { sync_time: Duration::from_millis(rng.u64(20..800)) },
            23 => match rng.u8(..3) {
                0 => FaultKind::HangingDisk,
                1 => FaultKind::FailingDisk(Errno::NOSPC),
                _ => FaultKind::FailingDisk(Errno::IO),
            },
            24 | 25 => {
                let errors = [-57 * YEAR, -YEAR, -3 * HOUR, -90, 90, 3 * HOUR, YEAR];
                FaultKind::WrongClock { seconds_ahead: errors[rng.usize(..errors.len())] }
            }
            26 => FaultKind::Load(rng.u32(20..300)),
            27 => FaultKind::SlowReaders([0, 500][rng.usize(..2)]),
            _ => FaultKind::Removal,
        }
    }

    fn allows(&self, fault: &Fault) -> bool {
        let device = &self.devices[fault.device];
        let is_possible = match fault.kind {
            FaultKind::Removal => {
                self.is_private
                    && ![OWNER, self.hub].contains(&fault.device)
                    && device.role != Role::Ephemeral
            }
            FaultKind::Restore { .. } => device.role != Role::Ephemeral,
            // A node does not start with an invitation that has expired.
            FaultKind::Restart(_) | FaultKind::Restarts { .. } => {
                device.role != Role::Ephemeral || self.ephemeral_lifetime.is_none()
            }
            _ => true,
        };
        let mut earlier = self.faults.iter().filter(|other| other.device == fault.device);
        let has_conflict = earlier.any(|other| {
            let overlaps = other.time.start <= fault.time.end && fault.time.start <= other.time.end;
            // A backup of a damaged database is incomplete, and says so.
            let copies_damage = fault.kind.is_restore() && matches!(other.kind, FaultKind::Damage { .. });
            copies_damage || (overlaps && fault.kind.excludes(&other.kind))
        });
        is_possible
            && !has_conflict
            && device.joins_at < fault.time.start
            && fault.time.start < self.faults_end
    }
}

impl FaultKind {
    pub(crate) fn concerns_disk(&self) -> bool {
        use FaultKind::{FailingDisk, FullDisk, HangingDisk, SlowDisk};
        matches!(self, SlowDisk { .. } | HangingDisk | FailingDisk(_) | FullDisk { .. })
    }

    pub(crate) fn is_slow_clock(&self) -> bool {
        matches!(self, FaultKind::WrongClock { seconds_ahead } if *seconds_ahead < 0)
    }

    pub(crate) fn is_restore(&self) -> bool {
        matches!(self, FaultKind::Restore { .. })
    }

    fn concerns_process(&self) -> bool {
        use FaultKind::{Damage, Pause, Restart, Restarts, Restore, Suspend};
        matches!(self, Restart(_) | Restarts { .. } | Pause | Suspend | Restore { .. } | Damage { .. })
    }

    /// Returns whether two faults cannot happen to one device at the same time.
    fn excludes(&self, other: &FaultKind) -> bool {
        let may_overlap = matches!(self, FaultKind::Cut { .. } | FaultKind::Visit(_));
        let needs_disk = |kind: &FaultKind| kind.concerns_disk() || kind.is_restore();
        (self.concerns_process() && other.concerns_process())
            || (needs_disk(self) && needs_disk(other))
            || (!may_overlap && std::mem::discriminant(self) == std::mem::discriminant(other))
    }
}

fn draw_ending(rng: &mut Rng) -> Ending {
    let point = match rng.u8(..3) {
        0 => CrashPoint::AfterDiskCalls(rng.u32(..20)),
        _ => CrashPoint::AfterCalls(rng.u32(..300)),
    };
    match rng.u8(..3) {
        0 => Ending::Stop,
        1 => Ending::Kill(point),
        _ => Ending::PowerCut(point),
    }
}

/// Draws a time from a range of seconds.
pub(crate) fn time_in(seconds: Range<u64>, rng: &mut Rng) -> Duration {
    Duration::from_millis(rng.u64(1000 * seconds.start..1000 * seconds.end))
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let room = [
            (self.is_private, "private"),
            (!self.is_private, "public"),
            (self.has_quic, "QUIC"),
            (self.has_dht, "DHT"),
            (self.needs_discovery, "discovery"),
            (self.padding > 0, "long messages"),
        ];
        writeln!(f, "room: {}; theme: {:?}", true_words(&room), self.theme)?;
        if let Some(lifetime) = self.ephemeral_lifetime {
            writeln!(f, "the ephemeral invitation is valid for {lifetime:.0?}")?;
        }
        for (index, device) in self.devices.iter().enumerate() {
            let properties = [
                (index == self.hub && self.leaves().next().is_some(), "hub"),
                (device.keep.is_some(), "short keep"),
                (device.has_small_memory, "small memory"),
                (device.has_small_disk, "small disk"),
                (device.is_broker, "MQTT broker"),
                (device.reads_late, "reads late messages"),
                (device.reads_anew, "reads anew at each start"),
                (device.queues, "queues"),
            ];
            let Device { name, role, storage, joins_at, .. } = device;
            writeln!(
                f,
                "{index} {name}: {role:?}, {storage:?}, from {joins_at:.1?}; {}",
                true_words(&properties)
            )?;
        }
        for Fault { number, device, kind, time } in &self.faults {
            writeln!(f, "fault {number}: {time:.3?} {} {kind:?}", self.devices[*device].name)?;
        }
        Ok(())
    }
}

fn true_words(words: &[(bool, &str)]) -> String {
    words.iter().filter(|(holds, _)| *holds).map(|(_, word)| *word).collect::<Vec<_>>().join(", ")
}
