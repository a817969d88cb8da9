//! Plays a plan in a world: starts the devices, lets them publish, causes the faults, and has the result judged.

use std::{
    collections::BTreeMap,
    ops::Range,
    time::{Duration, SystemTime},
};

use fastrand::Rng;
use serde_json::json;
use warren_sim::{DiskFaults, Link, Request, World};

use crate::{
    device::{Device, ROOM, SUDDEN_POWER_CUT},
    oracle::{self, Promise, Violation},
    plan::{Ending, Fault, FaultKind, Flood, OWNER, Plan, Role, time_in},
    record::Record,
};

/// The time after the last fault at which each device publishes one more message.
const PROBE_DELAY: Duration = Duration::from_secs(90);

/// The times after the last fault at which the oracle judges. A scenario passes as soon as all promises hold.
const VERDICT_DELAYS: [Duration; 2] = [Duration::from_secs(120), Duration::from_secs(210)];

/// The time after which a node crashes although it has not reached its crash point.
const CRASH_DELAY: Duration = Duration::from_secs(1);

/// The time within which a node has to end after SIGTERM.
const STOP_TIME: Duration = Duration::from_secs(60);

/// The time between two attempts of a client to connect.
const CLIENT_INTERVAL: Duration = Duration::from_secs(2);

/// The time between two looks at whether a stopping node has ended, or a command has its answer.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The time between two decisions whether each device publishes.
const TRAFFIC_INTERVAL: Duration = Duration::from_millis(250);

/// The average times between two messages of a device, around faults and otherwise.
const BUSY_MESSAGE_INTERVAL: Duration = Duration::from_secs(20);
const QUIET_MESSAGE_INTERVAL: Duration = Duration::from_secs(300);

/// The time after its first start at which a device surely publishes, so that each reader has begun before the faults.
const FIRST_MESSAGE_DELAY: Duration = Duration::from_secs(12);

const BACKUP_FILE: &str = "backup";

enum Action {
    Join(usize),
    /// Starts the node as soon as it has ended, and at the latest by the given time.
    Start(usize, Duration),
    /// Damages the database as soon as the node has stopped, and starts the node.
    Damage {
        index: usize,
        pages: u32,
        hits_only_rows: bool,
    },
    /// Makes an invitation at the owner, to revoke it.
    ChangeKey,
    /// Revokes the invitation as soon as this command has returned it.
    Revoke(Request),
    End(usize, Ending),
    FinishCrash(usize),
    Publish(usize),
    Traffic,
    Burst(usize),
    PublishFlood(usize, Flood),
    ConnectClients,
    BeginFault(Fault),
    EndFault(Fault),
    Probe,
}

pub(crate) struct Director<'a> {
    world: &'a mut World,
    plan: &'a Plan,
    devices: Vec<Device>,
    /// The actions to come, by their times and the order in which they were scheduled.
    agenda: BTreeMap<(Duration, usize), Action>,
    scheduled: usize,
    /// The invitation for each role.
    invitations: Vec<(Role, String)>,
    /// The time by which the ephemeral invitation has expired, if it does.
    ephemeral_expiry: Option<Duration>,
    /// The number of faults that cut each direction between two devices.
    cuts: BTreeMap<(usize, usize), u32>,
    /// The commands that remove devices, with their times.
    removals: Vec<(usize, Duration, Request)>,
    probes: Vec<Option<usize>>,
}

impl<'a> Director<'a> {
    /// Returns the promises that the run has broken.
    pub(crate) fn play(world: &'a mut World, plan: &'a Plan) -> Vec<Violation> {
        let mut director = Director::new(world, plan);
        director.create_room();
        director.schedule_plan();
        let mut violations = Vec::new();
        for delay in VERDICT_DELAYS {
            if let Err(violation) = director.run_to(plan.faults_end + delay) {
                return vec![violation];
            }
            violations = oracle::judge(&director.record());
            if !violations.iter().any(|violation| violation.promise.can_be_kept_later()) {
                break;
            }
        }
        violations
    }

    fn new(world: &'a mut World, plan: &'a Plan) -> Self {
        let mut rng = Rng::with_seed(plan.seed);
        let devices: Vec<_> =
            plan.devices.iter().map(|device| Device::new(world, device, rng.fork())).collect();
        for (index, device) in devices.iter().enumerate() {
            for other in &devices[..index] {
                let delay = Duration::from_millis([1, 5, 20, 60][rng.usize(..4)]);
                world.change_link(device.machine, other.machine, |link| {
                    link.delay = delay;
                    link.jitter = delay / 4;
                });
            }
            world.disk_faults(device.machine).sync_time = usual_sync_time(index);
        }
        Director {
            world,
            plan,
            probes: vec![None; devices.len()],
            devices,
            agenda: BTreeMap::new(),
            scheduled: 0,
            invitations: Vec::new(),
            ephemeral_expiry: None,
            cuts: BTreeMap::new(),
            removals: Vec::new(),
        }
    }

    /// Starts the owner and the hub, which make the invitations for all others.
    fn create_room(&mut self) {
        for index in [OWNER, 1] {
            self.join(index);
            let machine = self.devices[index].machine;
            self.world.wait_until("the node has started", |world| world.is_ready(machine));
            self.attend();
            if self.plan.is_private && index == OWNER {
                self.invite(OWNER, Role::Member, "member");
                self.devices[OWNER].options.extend(["--room".into(), ROOM.into()]);
                if self.plan.devices.iter().any(|device| device.role == Role::Ephemeral) {
                    self.invite(OWNER, Role::Ephemeral, "ephemeral");
                }
            }
        }
        if self.plan.leaves().next().is_some() {
            self.invite(self.plan.hub, Role::Leaf, "leaf");
        }
    }

    fn invite(&mut self, inviter: usize, role: Role, word: &str) {
        let machine = self.devices[inviter].machine;
        let lifetime = if role == Role::Ephemeral { self.plan.ephemeral_lifetime } else { None };
        // No wrong clock of a scenario is 20 years ahead.
        let valid_for = lifetime.map_or("20y".into(), |lifetime| format!("{}s", lifetime.as_secs()));
        let command = json!({"cmd": "invite", "room": ROOM, "role": word, "validFor": valid_for});
        let mut invitation = String::new();
        self.world.poll_until("the inviter has opened the room", |world| {
            invitation = world.ask(machine, command.clone()).text("invitation").into();
            !invitation.is_empty()
        });
        self.invitations.push((role, invitation));
        if let Some(lifetime) = lifetime {
            self.ephemeral_expiry = Some(self.world.now() + lifetime);
        }
    }

    fn schedule_plan(&mut self) {
        for (index, device) in self.plan.devices.iter().enumerate() {
            if !self.devices[index].has_started() {
                self.schedule(device.joins_at, Action::Join(index));
            }
            self.schedule(device.joins_at + FIRST_MESSAGE_DELAY, Action::Publish(index));
        }
        for fault in &self.plan.faults {
            self.schedule(fault.time.start, Action::BeginFault(fault.clone()));
            self.schedule(fault.time.end, Action::EndFault(fault.clone()));
        }
        self.schedule(Duration::ZERO, Action::ConnectClients);
        self.schedule(Duration::ZERO, Action::Traffic);
        self.schedule(self.plan.faults_end + PROBE_DELAY, Action::Probe);
    }

    fn schedule(&mut self, time: Duration, action: Action) {
        self.scheduled += 1;
        self.agenda.insert((time, self.scheduled), action);
    }

    fn schedule_in(&mut self, delay: Duration, action: Action) {
        self.schedule(self.world.now() + delay, action);
    }

    fn run_to(&mut self, end: Duration) -> Result<(), Violation> {
        while self.world.now() < end {
            let next = self.agenda.first_key_value().map_or(end, |((time, _), _)| end.min(*time));
            let devices = &self.devices;
            self.world.run_until(next.saturating_sub(self.world.now()), |world| {
                devices.iter().any(|device| device.needs_attention(world))
            });
            self.attend();
            if let Some(entry) = self.agenda.first_entry().filter(|entry| entry.key().0 <= self.world.now()) {
                let action = entry.remove();
                self.act(action)?;
            }
        }
        Ok(())
    }

    /// Handles the nodes that have started, halted or ended. Most of them are used at once after their start.
    fn attend(&mut self) {
        for index in 0..self.devices.len() {
            let device = &mut self.devices[index];
            if device.attend(self.world) {
                if device.rng.bool() {
                    device.connect_clients(self.world);
                }
                if device.rng.u8(..4) > 0 {
                    let delay = Duration::from_millis(device.rng.u64(..2) * device.rng.u64(..300));
                    self.schedule_in(delay, Action::Burst(index));
                }
            }
        }
    }

    fn act(&mut self, action: Action) -> Result<(), Violation> {
        let now = self.world.now();
        match action {
            Action::Join(index) => self.join(index),
            Action::Start(index, deadline) => return self.start(index, deadline),
            Action::Damage { index, .. } if self.world.is_running(self.devices[index].machine) => {
                self.schedule_in(RETRY_INTERVAL, action);
            }
            Action::Damage { index, pages, hits_only_rows } => {
                self.devices[index].damage(self.world, pages, hits_only_rows);
                self.schedule_start(index, now);
            }
            Action::ChangeKey => self.change_key(),
            Action::Revoke(invite) => self.revoke(invite),
            Action::End(index, ending) => self.end(index, ending),
            Action::FinishCrash(index) => self.devices[index].finish_crash(self.world),
            Action::Traffic if now < self.plan.faults_end => {
                self.publish_at_random();
                self.schedule_in(TRAFFIC_INTERVAL, Action::Traffic);
            }
            Action::Traffic => {}
            Action::Publish(index) => self.devices[index].publish_any(self.world, self.plan),
            Action::Burst(index) => self.burst(index),
            Action::PublishFlood(index, flood) => {
                self.devices[index].publish_flood(self.world, self.plan, flood)
            }
            Action::ConnectClients => {
                for device in &mut self.devices {
                    device.connect_clients(self.world);
                }
                self.schedule_in(CLIENT_INTERVAL, Action::ConnectClients);
            }
            Action::BeginFault(fault) => self.begin_fault(&fault),
            Action::EndFault(fault) => self.end_fault(&fault),
            Action::Probe => {
                self.world.note("all faults have ended, and each device publishes once more");
                self.probes =
                    self.devices.iter_mut().map(|device| device.publish_probe(self.world)).collect();
            }
        }
        Ok(())
    }

    /// Starts a device for the first time.
    fn join(&mut self, index: usize) {
        let role = self.plan.devices[index].role;
        let mut options = self.devices[index].own_options(self.plan);
        if !self.plan.is_private {
            options.extend(["--room".into(), ROOM.into()]);
        } else if let Some((_, invitation)) = self.invitations.iter().find(|(invited, _)| *invited == role) {
            options.extend(["--room".into(), invitation.clone()]);
        }
        for (other, device) in self.devices.iter().enumerate().filter(|(_, device)| device.has_started()) {
            let is_known = other == OWNER || !self.plan.needs_discovery;
            if role != Role::Leaf && device.plan.role == Role::Member && is_known {
                options.extend(["--bootstrap".into(), self.world.address(device.machine)]);
            }
        }
        self.devices[index].options = options;
        self.devices[index].start(self.world);
    }

    fn start(&mut self, index: usize, deadline: Duration) -> Result<(), Violation> {
        let device = &mut self.devices[index];
        device.finish_crash(self.world);
        // A node refuses to start if it cannot store its new key, and its supervisor then tries again.
        let cannot_store_key =
            device.plan.role == Role::Ephemeral && self.world.disk_faults(device.machine).error.is_some();
        if cannot_store_key && !self.world.is_running(device.machine) {
            self.schedule_in(RETRY_INTERVAL, Action::Start(index, deadline));
        } else if !self.world.is_running(device.machine) {
            device.start(self.world);
        } else if device.is_ending() && self.world.now() < deadline {
            self.schedule_in(RETRY_INTERVAL, Action::Start(index, deadline));
        } else if device.is_ending() {
            let text = format!("{} has not ended after SIGTERM", device.plan.name);
            return Err(Violation { promise: Promise::Ends, time: self.world.now(), text });
        }
        Ok(())
    }

    /// Ends a node in the middle of publishing.
    fn end(&mut self, index: usize, ending: Ending) {
        self.burst(index);
        self.devices[index].begin_to_end(self.world, ending);
        self.schedule_in(CRASH_DELAY, Action::FinishCrash(index));
    }

    fn publish_at_random(&mut self) {
        let is_busy = self.plan.busy_times.iter().any(|time| time.contains(&self.world.now()));
        let interval = if is_busy { BUSY_MESSAGE_INTERVAL } else { QUIET_MESSAGE_INTERVAL };
        for device in &mut self.devices {
            if device.rng.f64() < TRAFFIC_INTERVAL.div_duration_f64(interval) {
                device.publish_any(self.world, self.plan);
                if device.rng.u8(..8) == 0 {
                    device.restart_reader(self.world);
                }
            }
        }
    }

    fn burst(&mut self, index: usize) {
        let device = &mut self.devices[index];
        let has_small_history = self.plan.devices.iter().any(|device| device.has_small_history());
        let most = if has_small_history { 20 } else { 4 };
        for _ in 0..device.rng.usize(1..=most) {
            device.publish_any(self.world, self.plan);
        }
    }

    fn begin_fault(&mut self, fault: &Fault) {
        self.world.note(&format!("fault {} begins: {} {:?}", fault.number, self.name(fault), fault.kind));
        let index = fault.device;
        self.reseed(index, fault.time.start);
        let machine = self.devices[index].machine;
        match fault.kind {
            FaultKind::Cut { ref others, is_one_way } => self.change_cuts(index, others, is_one_way, 1),
            FaultKind::SlowLink { other, bytes_per_second } => {
                let other = self.devices[other].machine;
                self.world.change_link(machine, other, |link| link.bytes_per_second = bytes_per_second);
            }
            FaultKind::Restart(ending) => return self.end(index, ending),
            FaultKind::Restarts { count, ending, is_cut_off } => {
                self.change_cuts(index, &self.plan.all_but(index), false, i32::from(is_cut_off));
                self.schedule_restarts(index, count, ending, &fault.time);
            }
            FaultKind::Damage { .. } => return self.end(index, Ending::Stop),
            FaultKind::Pause => self.world.pause(machine),
            FaultKind::Suspend => self.world.suspend(machine),
            FaultKind::Restore { .. } => {
                self.world.command(machine, &["backup", "--state-dir", "state", "--replace", BACKUP_FILE]);
            }
            FaultKind::SlowDisk { sync_time } => self.world.disk_faults(machine).sync_time = sync_time,
            FaultKind::HangingDisk => self.world.disk_faults(machine).hangs_until = fault.time.end,
            FaultKind::FailingDisk(error) => self.world.disk_faults(machine).error = Some(error),
            FaultKind::FullDisk { free_bytes } => self.world.fill_disk(machine, free_bytes),
            FaultKind::Flood(flood) => {
                self.schedule_evenly(flood.count, &fault.time, || Action::PublishFlood(index, flood));
            }
            FaultKind::KeyChanges(count) => self.schedule_evenly(count, &fault.time, || Action::ChangeKey),
            FaultKind::Visit(start) => return self.devices[index].begin_visit(self.world, start),
            FaultKind::Rest(time) => self.world.rest(time),
            FaultKind::IdleDays(time) => self.world.idle(time),
            FaultKind::WrongClock { seconds_ahead } => {
                let error = Duration::from_secs(seconds_ahead.unsigned_abs());
                let right = self.world.true_time();
                let wrong = if seconds_ahead < 0 { right - error } else { right + error };
                self.world.set_wall_clock(machine, wrong.max(SystemTime::UNIX_EPOCH));
            }
            FaultKind::Load(factor) => self.world.set_slowdown(machine, factor),
            FaultKind::SlowReaders(rate) => self.devices[index].set_read_rate(self.world, Some(rate)),
            FaultKind::Removal => self.remove(index),
        }
        // Each fault meets traffic of its device, and of another one.
        let rng = &mut self.devices[index].rng;
        let other = rng.usize(..self.plan.devices.len());
        let delays = [time_in(0..1, rng), time_in(0..20, rng)];
        self.schedule_in(delays[0], Action::Burst(other));
        self.schedule_in(delays[1], Action::Burst(index));
    }

    fn end_fault(&mut self, fault: &Fault) {
        self.world.note(&format!("fault {} ends: {} {:?}", fault.number, self.name(fault), fault.kind));
        let index = fault.device;
        self.reseed(index, fault.time.end);
        let machine = self.devices[index].machine;
        match fault.kind {
            FaultKind::Cut { ref others, is_one_way } => self.change_cuts(index, others, is_one_way, -1),
            FaultKind::SlowLink { other, .. } => {
                let usual = Link::default().bytes_per_second;
                self.world
                    .change_link(machine, self.devices[other].machine, |link| link.bytes_per_second = usual);
            }
            FaultKind::Restart(_) => self.schedule_start(index, self.world.now()),
            FaultKind::Restarts { is_cut_off, .. } => {
                self.change_cuts(index, &self.plan.all_but(index), false, -i32::from(is_cut_off));
            }
            FaultKind::Damage { pages, hits_only_rows } => {
                self.schedule_in(Duration::ZERO, Action::Damage { index, pages, hits_only_rows });
            }
            FaultKind::Pause => self.world.resume(machine),
            FaultKind::Suspend => {
                self.world.wake(machine);
                self.burst(index);
            }
            FaultKind::Restore { is_disk_lost } => self.restore(index, is_disk_lost),
            FaultKind::SlowDisk { .. }
            | FaultKind::HangingDisk
            | FaultKind::FailingDisk(_)
            | FaultKind::FullDisk { .. } => {
                let sync_time = usual_sync_time(index);
                *self.world.disk_faults(machine) = DiskFaults { sync_time, ..DiskFaults::default() };
            }
            FaultKind::WrongClock { .. } => self.world.set_wall_clock(machine, self.world.true_time()),
            FaultKind::Load(_) => self.world.set_slowdown(machine, 1),
            FaultKind::SlowReaders(_) => self.devices[index].set_read_rate(self.world, None),
            FaultKind::Visit(start) => self.devices[index].end_visit(self.world, start),
            FaultKind::Removal
            | FaultKind::Flood(_)
            | FaultKind::KeyChanges(_)
            | FaultKind::Rest(_)
            | FaultKind::IdleDays(_) => {}
        }
    }

    /// Makes a device's next choices independent of earlier faults, so that a failure survives when those are left out.
    fn reseed(&mut self, index: usize, time: Duration) {
        self.devices[index].rng = Rng::with_seed(self.plan.seed ^ time.as_nanos() as u64).fork();
    }

    fn schedule_evenly(&mut self, count: u32, time: &Range<Duration>, action: impl Fn() -> Action) {
        let interval = (time.end - time.start) / count;
        for number in 0..count {
            self.schedule_in(number * interval, action());
        }
    }

    fn schedule_restarts(&mut self, index: usize, count: u32, ending: Ending, time: &Range<Duration>) {
        let interval = (time.end - time.start) / count;
        for restart in 0..count {
            let end = time.start + restart * interval;
            if self.plan.devices[index].role == Role::Member {
                self.schedule(end - interval / 8, Action::PublishFlood(index, Flood::COMMANDS));
            }
            self.schedule(end, Action::End(index, ending));
            self.schedule_start(index, end + interval / 2);
        }
    }

    /// A node whose disk hangs has until the end of all faults to stop.
    fn schedule_start(&mut self, index: usize, time: Duration) {
        let disk_faults =
            self.plan.faults.iter().filter(|fault| fault.device == index && fault.kind.concerns_disk());
        let recovery = disk_faults.map(|fault| fault.time.end).fold(time, Duration::max);
        self.schedule(time, Action::Start(index, recovery + STOP_TIME));
    }

    fn change_cuts(&mut self, index: usize, others: &[usize], is_one_way: bool, change: i32) {
        for &other in others {
            let directions = [(index, other), (other, index)];
            for &(from, to) in &directions[..if is_one_way { 1 } else { 2 }] {
                let count = self.cuts.entry((from, to)).or_default();
                *count = count.strict_add_signed(change);
                self.world.link(self.devices[from].machine, self.devices[to].machine).is_cut = *count > 0;
            }
        }
    }

    fn remove(&mut self, index: usize) {
        let remover = if self.plan.devices[index].role == Role::Leaf { self.plan.hub } else { OWNER };
        let machine = self.devices[remover].machine;
        if self.world.is_ready(machine) && self.devices[index].has_started() {
            let peer_id = self.world.peer_id(self.devices[index].machine);
            let command =
                json!({"cmd": "remove", "room": ROOM, "peerId": peer_id, "keepInvitation": remover != OWNER});
            self.removals.push((index, self.world.now(), self.world.submit(machine, command)));
        }
    }

    fn change_key(&mut self) {
        let machine = self.devices[OWNER].machine;
        if self.world.is_ready(machine) {
            let invite = self.world.submit(machine, json!({"cmd": "invite", "room": ROOM, "role": "member"}));
            self.schedule_in(RETRY_INTERVAL, Action::Revoke(invite));
        }
    }

    fn revoke(&mut self, invite: Request) {
        let machine = self.devices[OWNER].machine;
        if self.world.is_pending(invite) {
            self.schedule_in(RETRY_INTERVAL, Action::Revoke(invite));
        } else if let Some(answer) = self.world.answer(invite)
            && answer.is("ok")
            && self.world.is_ready(machine)
        {
            let command =
                json!({"cmd": "revoke_invitation", "room": ROOM, "invitation": answer["invitationId"]});
            self.world.submit(machine, command);
        }
    }

    fn restore(&mut self, index: usize, is_disk_lost: bool) {
        let device = &mut self.devices[index];
        if !self.world.directory(device.machine).join(BACKUP_FILE).exists() {
            return;
        }
        device.begin_to_end(self.world, SUDDEN_POWER_CUT);
        device.finish_crash(self.world);
        if is_disk_lost {
            device.lose_state(self.world);
        }
        let output = self
            .world
            .command(device.machine, &["restore", "--state-dir", "state", "--replace", BACKUP_FILE]);
        assert_eq!(output.code(), Some(0), "the backup cannot be restored: {output:?}");
        device.on_restored(self.world.now());
        device.start(self.world);
    }

    fn record(&mut self) -> Record<'a> {
        let mut devices = Vec::new();
        for (index, device) in self.devices.iter_mut().enumerate() {
            let mut record = device.record(self.world);
            record.probe = self.probes[index];
            devices.push(record);
        }
        for &(index, time, request) in &self.removals {
            // A removal that was not confirmed may have taken effect or not.
            let answer = self.world.answer(request);
            let confirmed =
                answer.filter(|answer| answer.is("ok")).map_or(Duration::MAX, |answer| answer.time);
            devices[index].removal.get_or_insert(time..confirmed);
        }
        Record { plan: self.plan, devices, ephemeral_expiry: self.ephemeral_expiry, end: self.world.now() }
    }

    fn name(&self, fault: &Fault) -> &'static str {
        self.plan.devices[fault.device].name
    }
}

/// Sound disks differ too, as an SSD does from an SD card.
fn usual_sync_time(index: usize) -> Duration {
    Duration::from_millis([2, 15, 5][index % 3])
}
