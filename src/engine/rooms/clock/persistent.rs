//! The clock of a node over restarts: a timestamp is reserved in a file before the clock reaches it.

use std::{
    net::IpAddr,
    path::Path,
    time::{Instant, SystemTime},
};

use libp2p::PeerId;

use super::{
    Clock,
    reserve::{Renewal, encode, load},
};
use crate::{
    base::{logs, model::Timestamp, store::StateFile},
    engine::rooms::{Settings, limits},
};

/// systemd-timesyncd(8) makes this file when it has set the system clock.
const SYNCHRONIZED: &str = "/run/systemd/timesync/synchronized";

/// A [`Clock`] and its file, if it has one.
pub struct PersistentClock {
    clock: Clock,
    file: StateFile,
    /// See [`Self::wait_for_time`].
    waits_until: Option<Instant>,
    /// What the system clock and the monotonic one show in this turn of the node. `None`: they are read each time.
    clocks: Option<(SystemTime, Instant)>,
}

impl PersistentClock {
    /// Continues from the latest timestamp that an earlier run may have issued.
    pub(crate) fn from_settings(settings: &Settings<'_>) -> Self {
        // Messages of plain rooms have no timestamp.
        let (file, persisted) = load(settings.clock_file.filter(|_| !settings.plain));
        let mut clock = Clock::new(persisted.map(|(bound, _)| bound), SystemTime::now(), Instant::now());
        if persisted.is_some_and(|(_, is_same_boot)| is_same_boot || Path::new(SYNCHRONIZED).exists()) {
            clock.trust(SystemTime::now());
        }
        PersistentClock { clock, file, waits_until: None, clocks: None }
    }

    pub(crate) fn set_clocks(&mut self, wall: SystemTime, now: Instant) {
        self.clocks = Some((wall, now));
    }

    fn clocks(&self) -> (SystemTime, Instant) {
        self.clocks.unwrap_or_else(|| (SystemTime::now(), Instant::now()))
    }

    /// Until when a message that can wait should do so, because a neighbour or NTP may yet confirm the time. The wait begins
    /// with the first call.
    pub fn wait_for_time(&mut self, now: Instant) -> Option<Instant> {
        self.clock.check_step(self.clocks().0, now);
        let until = *self.waits_until.get_or_insert(now + limits::CLOCK_WAIT);
        (self.clock.is_unsure() && now < until).then_some(until)
    }

    /// Writes the first upper bound, and waits for it: this run has not sent anything yet.
    pub fn begin(&mut self) {
        let (wall, now) = self.clocks();
        if let Some(bound) = self.clock.begin(wall, now) {
            self.persist(Renewal { bound, is_urgent: true });
        }
    }

    /// See [`Clock::is_unsure`].
    pub fn is_unsure(&self) -> bool {
        self.clock.is_unsure()
    }

    /// The timestamp of the next message.
    pub fn tick(&mut self) -> Timestamp {
        let (wall, now) = self.clocks();
        let before = self.clock.latest;
        let time = self.clock.tick(wall, now);
        if time.ahead(limits::CLOCK_AHEAD) < before {
            logs::warn!("the message clock is set back: it was days ahead of the time, which is known now");
        }
        self.persist_bound();
        time
    }

    /// See [`Clock::now`].
    pub fn now(&self) -> Timestamp {
        let (wall, now) = self.clocks();
        self.clock.now(wall, now)
    }

    /// See [`Clock::time`].
    pub fn time(&self) -> Timestamp {
        let (wall, now) = self.clocks();
        self.clock.time(wall, now)
    }

    /// Whether the time is taken from the neighbours' messages. It is then behind by as long as those were under way.
    pub(crate) fn is_borrowed(&self) -> bool {
        let (wall, now) = self.clocks();
        self.clock.time(wall, now) != Timestamp::from_wall(wall)
    }

    /// Whether a neighbour's clock agrees with the system clock.
    pub(crate) fn is_confirmed(&self) -> bool {
        let (wall, now) = self.clocks();
        let agrees = |other: &Timestamp| other.is_near(Timestamp::from_wall(wall), limits::CLOCK_FOLLOWED);
        self.clock.neighbours.clocks(now).iter().any(agrees)
    }

    /// A neighbour at `ip` issued this timestamp and sent it just now.
    pub fn on_neighbour(&mut self, peer: PeerId, ip: IpAddr, time: Timestamp) {
        let (wall, now) = self.clocks();
        self.clock.on_neighbour(peer, ip, time, wall, now);
    }

    /// A neighbour disconnected.
    pub fn on_disconnected(&mut self, peer: &PeerId) {
        self.clock.on_disconnected(peer);
    }

    /// A new message has this timestamp.
    pub fn follow(&mut self, time: Timestamp) {
        let (wall, now) = self.clocks();
        self.clock.follow(time, wall, now);
        self.persist_bound();
    }

    /// The clock has advanced: writes a higher bound if little is left of the last one.
    fn persist_bound(&mut self) {
        let (wall, now) = self.clocks();
        if self.file.is_on_disk()
            && let Some(renewal) = self.clock.wanted_bound(wall, now)
        {
            self.persist(renewal);
        }
    }

    /// Writes a bound that leaves room only for the goodbyes. Waits for the write; nothing is written after it.
    pub fn end(&mut self) {
        if let Some(bound) = self.clock.end() {
            self.persist(Renewal { bound, is_urgent: true });
        }
        self.file = StateFile::default();
    }

    /// Flash may take a second for it, so only an urgent one is waited for.
    fn persist(&self, Renewal { bound, is_urgent }: Renewal) {
        if is_urgent { self.file.write_now(encode(bound)) } else { self.file.write(encode(bound)) }
    }
}
