//! Scenes that bring a room to one of its limits. Single faults, drawn at random, would almost never do that.

use std::{ops::Range, time::Duration};

use fastrand::Rng;

use super::{DAY, FAULT_TIMES, FaultKind, HOUR, OWNER, Plan, Role, Storage, YEAR, draw_ending, time_in};

/// The `--keep` of a device with a short one. An outage can then outlast it within minutes instead of days.
const SHORT_KEEP: Duration = Duration::from_secs(120);

/// The time at which a node that has run from the beginning looks for expired messages. Waiting for it is cheap.
const EXPIRY_CHECK: Duration = Duration::from_secs(600);

/// The time by which all faults have ended in a plan that waits for that check.
const LATE_FAULTS_END: Duration = Duration::from_secs(720);

/// The time for which a whole room rests. It is longer than the default of `--keep`.
const LONG_REST: Duration = Duration::from_secs(4 * DAY as u64);

/// The lifetimes of an ephemeral invitation that expires, in seconds.
const SHORT_LIFETIMES: Range<u64> = 60..200;

/// The limit or the rule that a plan is about. Each plan has the usual faults, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Theme {
    Usual,
    /// An outage outlasts a short `--keep`.
    LongOutage,
    /// Days pass during an outage, while all machines sleep or are off.
    LongRest,
    /// Several clocks jump together, as if they had one wrong source.
    SharedJump,
    /// Messages fill a disk, or reach `--keep-disk`.
    FullDisk,
    /// Retained messages exceed a small `--keep-bytes`.
    SmallMemory,
    /// The ephemeral invitation expires while the owner is away.
    Expiry,
    /// Days of running time pass during an outage, in which two members still reach each other.
    SiteOutage,
    /// A backup is older than readings, settings and a removal.
    OldBackup,
    /// Damaged pages or a briefly full disk cost a member stored messages.
    Damage,
    /// Nodes pause around a boot with a wrong clock, and around its correction.
    BootClock,
    /// Messages reach a broker after their gap.
    LateMessages,
    /// A newcomer joins after many changes of the key, while the owner is off.
    KeyChanges,
    /// The hub is restored after many starts of a sender.
    ManyStarts,
    /// A newcomer fetches a long past over slow links.
    LongPast,
}

/// The themes of one round of seeds.
pub(super) const THEMES: [Theme; 16] = [
    Theme::Usual,
    Theme::LongOutage,
    Theme::SharedJump,
    Theme::FullDisk,
    Theme::Usual,
    Theme::SmallMemory,
    Theme::Expiry,
    Theme::LongRest,
    Theme::SiteOutage,
    Theme::OldBackup,
    Theme::Damage,
    Theme::BootClock,
    Theme::LateMessages,
    Theme::KeyChanges,
    Theme::ManyStarts,
    Theme::LongPast,
];

/// One in so many rounds has the themes that take longest.
const COSTLY_RARITY: u64 = 3;

impl Theme {
    /// Seeds take turns, so that even a short range has each theme.
    pub(super) fn of(seed: u64) -> Self {
        let round = seed / THEMES.len() as u64;
        match THEMES[(seed % THEMES.len() as u64) as usize] {
            theme if round.is_multiple_of(COSTLY_RARITY) => theme,
            Theme::KeyChanges => Theme::SiteOutage,
            Theme::ManyStarts => Theme::OldBackup,
            Theme::LongPast => Theme::Damage,
            theme => theme,
        }
    }

    /// Returns whether the theme is one of `rules.rs`, which add devices of their own.
    pub(super) fn is_about_rules(self) -> bool {
        use Theme::{Expiry, FullDisk, LongOutage, LongRest, SharedJump, SmallMemory, Usual};
        !matches!(self, Usual | LongOutage | LongRest | SharedJump | FullDisk | SmallMemory | Expiry)
    }
}

impl Plan {
    /// Adjusts the devices to the theme, and draws its faults.
    pub(super) fn draw_theme(&mut self, rng: &mut Rng) {
        match self.theme {
            Theme::Usual => {}
            Theme::LongOutage => self.draw_long_outage(rng),
            Theme::LongRest => self.draw_long_rest(rng),
            Theme::SharedJump => self.draw_shared_jump(rng),
            Theme::FullDisk => self.draw_full_disk(rng),
            Theme::SmallMemory => self.draw_small_memory(rng),
            Theme::Expiry => self.draw_expiry(rng),
            Theme::SiteOutage => self.draw_site_outage(rng),
            Theme::OldBackup => self.draw_old_backup(rng),
            Theme::Damage => self.draw_damage(rng),
            Theme::BootClock => self.draw_boot_clock(rng),
            Theme::LateMessages => self.draw_late_messages(rng),
            Theme::KeyChanges => self.draw_key_changes(rng),
            Theme::ManyStarts => self.draw_many_starts(rng),
            Theme::LongPast => self.draw_long_past(rng),
        }
    }

    fn draw_long_outage(&mut self, rng: &mut Rng) {
        for device in &mut self.devices {
            if rng.u8(..4) > 0 {
                device.keep = Some(SHORT_KEEP);
            }
        }
        let start = time_in(FAULT_TIMES.start..120, rng);
        let device = self.draw_early_device(rng);
        self.faults_end = LATE_FAULTS_END;
        self.draw_outage(device, start..EXPIRY_CHECK + time_in(10..90, rng), rng);
    }

    fn draw_long_rest(&mut self, rng: &mut Rng) {
        let start = time_in(FAULT_TIMES.start..200, rng);
        let rest = start + time_in(40..60, rng);
        let device = self.draw_early_device(rng);
        self.draw_outage(device, start..rest + time_in(10..100, rng), rng);
        for device in 0..self.devices.len() {
            if rng.u8(..3) > 0 {
                let off = rest - time_in(2..10, rng)..rest + time_in(0..10, rng);
                self.add(device, FaultKind::Restart(draw_ending(rng)), off);
            }
        }
        self.add(OWNER, FaultKind::Rest(LONG_REST), rest..rest);
    }

    /// Draws a time in which a device reaches no other, because it is cut off, it is off, or all others are off.
    fn draw_outage(&mut self, device: usize, time: Range<Duration>, rng: &mut Rng) {
        let others = self.all_but(device);
        match rng.u8(..4) {
            0 => {
                self.add(device, FaultKind::Restart(draw_ending(rng)), time);
            }
            1 => {
                for other in others {
                    let end = time.end + time_in(0..20, rng);
                    self.add(other, FaultKind::Restart(draw_ending(rng)), time.start..end);
                }
                self.add(
                    device,
                    FaultKind::Flood(Flood::READINGS),
                    time.start..time.start + time_in(5..40, rng),
                );
            }
            _ => {
                self.add(device, FaultKind::Cut { others, is_one_way: false }, time);
            }
        }
    }

    fn draw_shared_jump(&mut self, rng: &mut Rng) {
        let errors = [30 * DAY, 30 * DAY, YEAR, 3 * HOUR, -30 * DAY];
        let seconds_ahead = errors[rng.usize(..errors.len())];
        self.faults_end = LATE_FAULTS_END;
        let start = if rng.bool() { time_in(FAULT_TIMES, rng) } else { EXPIRY_CHECK - time_in(5..20, rng) };
        let end = start + time_in(25..100, rng);
        let is_everywhere = rng.bool();
        for device in 0..self.devices.len() {
            if is_everywhere || device < 2 || rng.bool() {
                let time = start + time_in(0..3, rng)..end + time_in(0..3, rng);
                self.add(device, FaultKind::WrongClock { seconds_ahead }, time);
            }
        }
        // After a restart, a node has only its disk to tell the age of messages.
        let restart = if rng.bool() { start } else { end } + time_in(5..20, rng);
        let device = self.draw_early_device(rng);
        self.add(device, FaultKind::Restart(draw_ending(rng)), restart..restart + time_in(0..10, rng));
    }

    fn draw_full_disk(&mut self, rng: &mut Rng) {
        // The owner and the hub are never ephemeral.
        let device = if rng.bool() { self.hub } else { self.draw_early_device(rng) };
        let device = if self.devices[device].role == Role::Ephemeral { OWNER } else { device };
        self.give_disk(device);
        let start = time_in(FAULT_TIMES, rng);
        let end = start + time_in(40..100, rng);
        let count = if rng.u8(..3) == 0 {
            self.devices[device].has_small_disk = true;
            rng.u32(70..100)
        } else {
            self.add(device, FaultKind::FullDisk { free_bytes: rng.u64(..300_000) }, start..end);
            rng.u32(20..50)
        };
        if rng.bool() {
            self.add(device, FaultKind::Cut { others: self.all_but(device), is_one_way: false }, start..end);
        }
        let author = if rng.u8(..3) > 0 { device } else { self.draw_early_device(rng) };
        let flood = Flood { count, bytes: 12_000, is_retained: rng.u8(..4) == 0, topic: Topic::Own };
        self.add(author, FaultKind::Flood(flood), start..start + time_in(1..30, rng));
        if rng.u8(..3) == 0 {
            let restart = start + time_in(20..60, rng);
            self.add(device, FaultKind::Restart(draw_ending(rng)), restart..restart + time_in(0..10, rng));
        }
    }

    fn draw_small_memory(&mut self, rng: &mut Rng) {
        let author = self.draw_early_device(rng);
        let is_everywhere = rng.bool();
        for (index, device) in self.devices.iter_mut().enumerate() {
            device.has_small_memory |= is_everywhere || index == author || rng.bool();
        }
        let start = time_in(FAULT_TIMES, rng);
        let end = start + time_in(1..30, rng);
        let flood = Flood { count: rng.u32(30..50), bytes: 3000, ..Flood::VALUES };
        self.add(author, FaultKind::Flood(flood), start..end);
        let restart = end + time_in(0..30, rng);
        let device = if rng.bool() { author } else { self.draw_early_device(rng) };
        self.add(device, FaultKind::Restart(draw_ending(rng)), restart..restart + time_in(0..10, rng));
    }

    fn draw_expiry(&mut self, rng: &mut Rng) {
        let pod = self.devices.len() - 1;
        if self.is_about_leaves && self.leaves().eq([pod]) {
            return;
        }
        let device = &mut self.devices[pod];
        device.role = Role::Ephemeral;
        device.storage = Storage::Memory;
        device.is_broker = false;
        for device in self.devices.iter_mut().filter(|device| device.role == Role::Ephemeral) {
            device.joins_at = Duration::ZERO;
        }
        let expiry = Duration::from_secs(rng.u64(SHORT_LIFETIMES));
        let away = expiry - time_in(1..35, rng)..expiry + time_in(40..120, rng);
        let cut = FaultKind::Cut { others: self.all_but(OWNER), is_one_way: false };
        let absence = if rng.u8(..4) == 0 { cut } else { FaultKind::Restart(draw_ending(rng)) };
        self.add(OWNER, absence, away.clone());
        self.add(1, FaultKind::Flood(Flood::READINGS), expiry..away.end);
        // A holder whose clock is behind does not leave by itself, and even joins again.
        if rng.bool() {
            self.add(pod, FaultKind::WrongClock { seconds_ahead: -3 * HOUR }, away.start..away.end);
            if rng.bool() {
                let restart = expiry + time_in(0..15, rng);
                self.add(pod, FaultKind::Restart(draw_ending(rng)), restart..restart + time_in(0..5, rng));
            }
        }
        self.ephemeral_lifetime = Some(expiry);
    }

    /// Gives a device a history on disk, unless it has one.
    pub(super) fn give_disk(&mut self, device: usize) {
        let device = &mut self.devices[device];
        if device.storage == Storage::Memory {
            device.storage = Storage::Synced;
            device.reads_anew = false;
        }
    }

    /// Draws a device that is in the room from the beginning.
    fn draw_early_device(&self, rng: &mut Rng) -> usize {
        let early = (0..self.devices.len()).filter(|index| self.devices[*index].joins_at.is_zero());
        rng.choice(early.collect::<Vec<_>>()).unwrap_or(OWNER)
    }
}

/// Messages that a device publishes at even intervals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Flood {
    pub(crate) count: u32,
    pub(crate) bytes: usize,
    pub(crate) is_retained: bool,
    pub(crate) topic: Topic,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Topic {
    /// Each message has a subject of its own, under the name of its author.
    Own,
    /// The messages go to one leaf or to all, with this word as the last level of their subject.
    Leaves(&'static str),
}

impl Flood {
    pub(crate) const READINGS: Flood = Flood { count: 8, bytes: 0, is_retained: false, topic: Topic::Own };
    pub(crate) const VALUES: Flood = Flood { is_retained: true, ..Flood::READINGS };
    pub(crate) const COMMANDS: Flood = Flood { topic: Topic::Leaves("command"), ..Flood::READINGS };
    pub(crate) const SETTINGS: Flood = Flood { topic: Topic::Leaves("valve"), ..Flood::VALUES };
}
