//! Scenes that put the rules of delivery to the test. Each adds the devices that it needs to a small private room.

use std::{ops::Range, time::Duration};

use fastrand::Rng;

use super::{
    DAY, Ending, FAULT_TIMES, FIRST_LEAF, FaultKind, Flood, HOUR, OWNER, Plan, Role, Start, Storage, YEAR,
    draw_ending, themes::THEMES, time_in,
};

/// The times at which a scene begins. By then all devices have met, and enough time is left for the scene.
const SCENE_TIMES: Range<u64> = 70..160;

/// The counts of restarts and key changes. They exceed every list of the latest 32.
const USUAL_COUNTS: Range<u32> = 34..42;
const LARGE_COUNT: u32 = 300;

/// One in so many of the costly scenes has its full size.
const LARGE_RARITY: u8 = 12;

/// The time for which a visitor reads what a node has stored. A node may wait 20 s before it reports a gap.
const VISIT_TIME: Duration = Duration::from_secs(25);

impl Plan {
    /// Draws an outage in which days pass, while two members at one site still reach each other.
    pub(super) fn draw_site_outage(&mut self, rng: &mut Rng) {
        let twin = self.add_device(Role::Member, rng);
        let sensor = rng.usize(..2);
        self.give_disk(sensor);
        self.devices[sensor].queues = true;
        let mut elsewhere = self.all_but(sensor);
        elsewhere.retain(|device| *device != twin);
        let start = time_in(SCENE_TIMES, rng);
        let mut time = start;
        // The first days make the two compare their histories, and the second can then expire what the twin has.
        for _ in 0..2 {
            let author = if rng.u8(..4) == 0 { twin } else { sensor };
            self.add(author, FaultKind::Flood(Flood::READINGS), time + seconds(1)..time + seconds(10));
            time += time_in(15..60, rng);
            let days = [4, 4, 8, 100][rng.usize(..4)];
            self.add(OWNER, FaultKind::IdleDays(seconds(days * DAY as u64)), time..time);
            time += time_in(5..25, rng);
            if rng.u8(..3) == 0 {
                self.add(author, FaultKind::Restart(draw_ending(rng)), time..time + seconds(2));
                time += seconds(25);
            }
        }
        for device in elsewhere {
            let cut = FaultKind::Cut { others: vec![sensor, twin], is_one_way: false };
            let absence = if rng.bool() { cut } else { FaultKind::Restart(draw_ending(rng)) };
            self.add(device, absence, start..time + time_in(0..40, rng));
        }
    }

    /// Draws the restore of the hub or another member, whose backup is older than readings, settings and a removal.
    pub(super) fn draw_old_backup(&mut self, rng: &mut Rng) {
        let leaf = self.add_device(Role::Leaf, rng);
        let removed = self.add_device(if rng.u8(..3) > 0 { Role::Leaf } else { Role::Member }, rng);
        let member = 1 - self.hub;
        let restored = if rng.u8(..3) > 0 { self.hub } else { member };
        self.devices[restored].is_broker |= rng.bool();
        let writer = if rng.bool() { restored } else { rng.usize(..2) };
        let backup = time_in(SCENE_TIMES, rng);
        let restore = backup + time_in(30..60, rng);
        self.add(restored, FaultKind::Restore { is_disk_lost: rng.u8(..4) > 0 }, backup..restore);
        for time in [backup - seconds(30)..backup - seconds(15), backup + seconds(5)..restore] {
            self.add(writer, FaultKind::Flood(Flood::SETTINGS), time.clone());
            self.add(leaf, FaultKind::Flood(Flood::READINGS), time);
        }
        // Then only leaves know what has happened at the hub since the backup.
        if rng.u8(..3) == 0 {
            let cut = FaultKind::Cut { others: self.all_but(member), is_one_way: false };
            self.add(member, cut, backup..restore + time_in(0..60, rng));
        }
        if rng.u8(..4) > 0 {
            let removal = backup + time_in(5..25, rng);
            self.add(removed, FaultKind::Removal, removal..removal);
            let back = restore + time_in(0..30, rng);
            self.add(removed, FaultKind::Restart(draw_ending(rng)), back - seconds(2)..back);
            self.add(restored, FaultKind::Flood(Flood::COMMANDS), restore + seconds(1)..back + seconds(90));
        }
    }

    /// Draws many starts of a member that sends a command in each, and then the restore of the hub.
    pub(super) fn draw_many_starts(&mut self, rng: &mut Rng) {
        self.add_device(Role::Leaf, rng);
        let sender = 1 - self.hub;
        self.give_disk(sender);
        self.devices[sender].queues = true;
        let count = self.draw_count(rng);
        let backup = time_in(FAULT_TIMES.start..60, rng);
        let start = backup + seconds(5);
        let end = start + count * seconds(3);
        self.faults_end = self.faults_end.max(end + seconds(60));
        let restarts = FaultKind::Restarts { count, ending: draw_ending(rng), is_cut_off: false };
        self.add(sender, restarts, start..end);
        self.add(self.hub, FaultKind::Restore { is_disk_lost: true }, backup..end + time_in(20..50, rng));
    }

    /// Draws a member that loses stored messages to damaged pages or a full disk, while another member still has them.
    pub(super) fn draw_damage(&mut self, rng: &mut Rng) {
        let third = self.add_device(Role::Member, rng);
        let damaged = [OWNER, 1, third][rng.usize(..3)];
        let author = [OWNER, 1, third][rng.usize(..3)];
        self.give_disk(damaged);
        let is_disk_full = rng.u8(..3) == 0;
        let bytes = if is_disk_full { 12_000 } else { 500 };
        let readings = Flood { count: rng.u32(15..30), bytes, ..Flood::READINGS };
        let values = Flood { count: rng.u32(10..25), bytes: 500, ..Flood::VALUES };
        let start = time_in(SCENE_TIMES, rng);
        self.add(author, FaultKind::Flood(readings), start - seconds(50)..start - seconds(46));
        self.add(author, FaultKind::Flood(values), start - seconds(45)..start - seconds(41));
        let end = start + time_in(5..60, rng);
        if is_disk_full {
            // A node cannot write at all to a disk that is quite full, and drops old messages from one that is nearly so.
            let free_bytes = if rng.bool() { rng.u64(..100_000) } else { rng.u64(1 << 20..16 << 20) };
            self.add(damaged, FaultKind::FullDisk { free_bytes }, start..end);
            if rng.u8(..3) == 0 {
                self.add(damaged, FaultKind::Restart(draw_ending(rng)), end - seconds(2)..end);
            }
            self.add(author, FaultKind::Flood(Flood { count: 8, ..readings }), start..end);
        } else {
            let damage = FaultKind::Damage { pages: rng.u32(1..=6), hits_only_rows: rng.u8(..4) > 0 };
            self.add(damaged, damage, start..end);
        }
        let visit = end + time_in(1..30, rng);
        self.add_visits(damaged, visit);
        if rng.bool() {
            let cut = FaultKind::Cut { others: self.all_but(damaged), is_one_way: false };
            self.add(damaged, cut, end - seconds(1)..visit + time_in(10..60, rng));
        }
        if rng.u8(..3) == 0 {
            let restart = visit + VISIT_TIME + time_in(1..10, rng);
            self.add(damaged, FaultKind::Restart(draw_ending(rng)), restart..restart + seconds(2));
            self.add_visits(damaged, restart + time_in(4..30, rng));
        }
    }

    /// Draws many changes of the room's key, after which a newcomer joins while the owner is off.
    pub(super) fn draw_key_changes(&mut self, rng: &mut Rng) {
        let newcomer = self.add_device(if rng.bool() { Role::Member } else { Role::Ephemeral }, rng);
        self.needs_discovery = false;
        self.give_disk(1);
        let count = self.draw_count(rng);
        let start = time_in(40..80, rng);
        let end = start + count * Duration::from_millis(700);
        let author = rng.usize(..2);
        self.add(author, FaultKind::Flood(Flood::VALUES), start - seconds(20)..start - seconds(10));
        self.add(author, FaultKind::Flood(Flood::READINGS), start - seconds(5)..end);
        self.add(OWNER, FaultKind::KeyChanges(count), start..end);
        let off = end + time_in(5..20, rng);
        let arrival = off + time_in(5..20, rng);
        self.devices[newcomer].joins_at = arrival;
        if rng.bool() {
            self.add(1, FaultKind::Restart(draw_ending(rng)), off..off + seconds(3));
        }
        let visit = arrival + time_in(50..60, rng);
        self.add_visits(newcomer, visit);
        self.add(OWNER, FaultKind::Restart(draw_ending(rng)), off..visit + VISIT_TIME + time_in(1..15, rng));
    }

    /// Draws a newcomer whose links need a minute or more for the past, and at which a reader begins meanwhile.
    pub(super) fn draw_long_past(&mut self, rng: &mut Rng) {
        // Each device stores and prints the whole past, so the room has only those that it needs.
        self.devices.truncate(if self.is_about_leaves { FIRST_LEAF + 1 } else { 2 });
        let newcomer = self.add_device(Role::Member, rng);
        self.needs_discovery = false;
        for device in 0..self.devices.len() {
            self.give_disk(device);
        }
        let author = rng.usize(..2);
        self.devices[author].queues = true;
        let is_large = self.draw_is_large(rng);
        let count = if is_large { 1000 } else { 130 };
        let bytes_per_second = if is_large { 125_000 } else { 32_000 };
        let start = time_in(FAULT_TIMES.start..60, rng);
        let end = start + seconds(30);
        self.add(author, FaultKind::Flood(Flood { count, bytes: 12_000, ..Flood::READINGS }), start..end);
        let arrival = end + time_in(10..40, rng);
        self.devices[newcomer].joins_at = arrival;
        for device in self.all_but(newcomer) {
            let slow = FaultKind::SlowLink { other: newcomer, bytes_per_second };
            self.add(device, slow, arrival - seconds(1)..arrival + seconds(150));
        }
        let visit = arrival + time_in(2..12, rng);
        self.add(newcomer, FaultKind::Visit(Start::Now), visit..visit + seconds(50));
        self.add(author, FaultKind::Flood(Flood::READINGS), visit + seconds(2)..visit + seconds(30));
    }

    /// Draws a member that boots with a wrong clock and no link, and publishes before both are mended. It and its
    /// receiver pause around those moments, as on overloaded machines.
    pub(super) fn draw_boot_clock(&mut self, rng: &mut Rng) {
        let sensor = self.add_device(Role::Member, rng);
        let receiver = rng.usize(..2);
        let off = time_in(SCENE_TIMES, rng);
        let boot = off + seconds(15);
        let correction = boot + time_in(4..40, rng);
        let link = correction + time_in(0..4, rng) - seconds(1);
        self.add(OWNER, FaultKind::Rest(seconds(HOUR as u64)), off + seconds(12)..off + seconds(12));
        let errors = [-HOUR, -HOUR, -HOUR, -30 * DAY, -57 * YEAR, HOUR];
        let clock = FaultKind::WrongClock { seconds_ahead: errors[rng.usize(..errors.len())] };
        self.add(sensor, clock, boot - seconds(1)..correction);
        self.add(sensor, FaultKind::Cut { others: self.all_but(sensor), is_one_way: false }, off..link);
        self.add(sensor, FaultKind::Flood(Flood::READINGS), boot + seconds(2)..correction);
        for device in [sensor, receiver] {
            self.give_disk(device);
            self.devices[device].is_broker |= rng.bool();
            self.devices[device].queues = true;
            self.add(device, FaultKind::Restart(draw_ending(rng)), off..boot);
            for moment in [boot + draw_moment(rng), correction - draw_moment(rng), link + draw_moment(rng)] {
                if rng.bool() {
                    self.add(device, FaultKind::Pause, moment..moment + 10 * draw_moment(rng));
                }
            }
        }
    }

    /// Draws messages that reach a broker only after their gap, since the one member that has them is away.
    pub(super) fn draw_late_messages(&mut self, rng: &mut Rng) {
        let author = self.add_device(Role::Member, rng);
        self.devices[author].storage = Storage::Memory;
        self.devices[author].is_broker = false;
        let broker = rng.usize(..2);
        let holder = 1 - broker;
        self.give_disk(holder);
        self.give_disk(broker);
        self.devices[broker].storage = Storage::Synced;
        self.devices[broker].is_broker = true;
        self.devices[broker].reads_late = true;
        self.needs_discovery = false;
        let start = time_in(SCENE_TIMES, rng);
        let restart = start + time_in(20..40, rng);
        let back = restart + seconds(5);
        let mut others = self.all_but(author);
        others.retain(|other| *other != holder);
        for other in others {
            self.add(other, FaultKind::Cut { others: vec![author, holder], is_one_way: false }, start..back);
        }
        self.add(author, FaultKind::Flood(Flood::READINGS), start..start + seconds(8));
        self.add(author, FaultKind::Flood(Flood::COMMANDS), start + seconds(9)..restart);
        self.add(author, FaultKind::Restart(Ending::Stop), restart..back);
        self.add(holder, FaultKind::Restart(Ending::Stop), restart..back + time_in(70..120, rng));
        let commands = Flood { count: 2, ..Flood::COMMANDS };
        self.add(author, FaultKind::Flood(commands), back + seconds(5)..back + seconds(20));
    }

    /// Adds a device that is in the room from the beginning, and returns its index.
    fn add_device(&mut self, role: Role, rng: &mut Rng) -> usize {
        let index = self.devices.len();
        self.devices.push(self.draw_device(index, Some(role), false, rng));
        index
    }

    /// Adds one visitor that reads the retained messages, and one that reads the whole past.
    fn add_visits(&mut self, device: usize, time: Duration) {
        for start in [Start::Retained, Start::Beginning] {
            self.add(device, FaultKind::Visit(start), time..time + VISIT_TIME);
        }
    }

    fn draw_count(&self, rng: &mut Rng) -> u32 {
        if self.draw_is_large(rng) { LARGE_COUNT } else { rng.u32(USUAL_COUNTS) }
    }

    /// The first seed of each theme is never large, since it runs with every change.
    fn draw_is_large(&self, rng: &mut Rng) -> bool {
        rng.u8(..LARGE_RARITY) == 0 && self.seed >= THEMES.len() as u64
    }
}

/// Draws a time between 1 ms and 4 s. Each doubling is equally likely, so that it also hits the short steps of a start.
fn draw_moment(rng: &mut Rng) -> Duration {
    Duration::from_millis(1).mul_f64((12.0 * rng.f64()).exp2())
}

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

#[cfg(test)]
mod tests {
    use super::{super::themes::Theme, *};

    /// `Plan::add` leaves out a fault that conflicts with another, so a scene could lose its point unnoticed.
    #[test]
    fn each_scene_has_the_faults_that_it_is_about() {
        for seed in 0..2000 {
            for is_about_leaves in [false, true] {
                let plan = Plan::draw(seed, is_about_leaves);
                let has =
                    |is_meant: fn(&FaultKind) -> bool| plan.faults.iter().any(|fault| is_meant(&fault.kind));
                let has_visit = has(|kind| matches!(kind, FaultKind::Visit(_)));
                let is_complete = match plan.theme {
                    Theme::SiteOutage => has(|kind| matches!(kind, FaultKind::IdleDays(_))),
                    Theme::OldBackup => {
                        has(FaultKind::is_restore) && has(|kind| *kind == FaultKind::Flood(Flood::SETTINGS))
                    }
                    Theme::Damage => {
                        has_visit
                            && has(|kind| {
                                matches!(kind, FaultKind::Damage { .. } | FaultKind::FullDisk { .. })
                            })
                    }
                    Theme::BootClock => has(|kind| matches!(kind, FaultKind::WrongClock { .. })),
                    Theme::LateMessages => plan.devices.iter().any(|device| device.is_broker),
                    Theme::KeyChanges => has_visit && has(|kind| matches!(kind, FaultKind::KeyChanges(33..))),
                    Theme::ManyStarts => {
                        has(FaultKind::is_restore)
                            && has(|kind| matches!(kind, FaultKind::Restarts { count: 33.., .. }))
                    }
                    Theme::LongPast => has_visit && has(|kind| matches!(kind, FaultKind::SlowLink { .. })),
                    _ => !plan.theme.is_about_rules(),
                };
                assert!(is_complete && plan.devices.len() >= 3, "seed {seed}: {plan}");
            }
        }
    }
}
