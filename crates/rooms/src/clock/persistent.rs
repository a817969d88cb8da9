//! Connects the [`Clock`] to the system's clocks, to NTP and to a state file. Timestamps are reserved in the
//! file before they are issued, so they keep rising across restarts.
//!
//! To reserve timestamps, the node writes an upper bound that they will stay below.

use std::{
    hash::{BuildHasher, RandomState},
    net::IpAddr,
    time::{Duration, Instant, SystemTime},
};

use libp2p::PeerId;
use smol::future;
use warren_base::{limits::DISK_PATIENCE, logs, store::StateFile, timeout::timeout};
use warren_model::{
    Timestamp,
    clocks::ntp::{MARKER_FILES, Ntp},
    envelope::Header,
    limits::{CLOCK_AHEAD, CLOCK_FOLLOWED},
};

use super::{
    Clock,
    reserve::{Bound, Renewal, encode, load},
};
use crate::Settings;

/// How long the first announcement after a power cut waits to learn the time from a neighbour's announcement,
/// or from NTP. It is longer than [`limits::PRESENCE_INTERVAL`].
const CLOCK_WAIT: Duration = Duration::from_secs(12);

/// Maximum random offset of the first timestamp after a start at which the system clock is unusable.
///
/// The node numbers its messages from 0 after each start, and that timestamp is the ID of the numbering.
/// Without the offset, a file restored from a backup would produce the same ID again. The offset uses only a
/// small part of the range that the first bound reserves ([`limits::CLOCK_COUNT`]).
const MAX_START_OFFSET: Duration = Duration::from_millis(256);

/// Replaces [`MAX_START_OFFSET`] if the bound is only a little ahead of the system clock, as after a quick
/// restart. A restored node may reach the same bound again, and peers would drop its messages as known ones.
/// It is short, because it adds to how far the timestamps are ahead.
const MAX_NEAR_START_OFFSET: Duration = Duration::from_millis(8);

/// A [`Clock`] and its file, if it has one.
pub struct PersistentClock {
    clock: Clock,
    file: StateFile,
    /// Whether upper bounds are persisted, so that the next start continues from them.
    is_persistent: bool,
    /// The bound that a file would contain.
    #[cfg(test)]
    written: Option<Bound>,
    ntp: Ntp,
    /// A time that is known to have passed. See [`Bound::last_known_time`].
    last_known_time: Timestamp,
    /// See [`Self::wait_for_time`].
    waits_until: Option<Instant>,
    /// The system clock and the monotonic clock for this turn of the node's loop. If `None`, both are read at
    /// each use.
    fixed_clocks: Option<(SystemTime, Instant)>,
}

impl PersistentClock {
    /// Loads the file, and continues from the latest timestamp that may have been issued before this start.
    pub fn from_settings(settings: &Settings<'_>) -> Self {
        // With `plain`, messages are bare text without a timestamp, so no file is needed.
        let path = if settings.plain { None } else { settings.clock_file };
        let (file, persisted) = load(path, &settings.faults);
        let wall = SystemTime::now();
        let now = Instant::now();
        // This uses the system's random numbers, because `fastrand` is seeded from the time since boot.
        let random = RandomState::new().hash_one(0_u64);
        let mut this = Self::start(file, persisted.map(|(bound, _)| bound), random, wall, now);
        this.poll_ntp(wall, now);
        // The system clock is trusted if it has kept running since the file was written, or if NTP has set
        // it.
        if persisted.is_some_and(|(_, is_same_boot)| is_same_boot || this.is_confirmed()) {
            this.clock.trust(wall);
        }
        this
    }

    /// Simulates the clock of a rebooted machine, without a file. It continues from what `former` has
    /// persisted: as after a clean stop if `former` has [ended](Self::end), and otherwise as after a power
    /// cut.
    #[cfg(test)]
    pub(super) fn after(former: Option<&Self>, wall: SystemTime, now: Instant) -> Self {
        let written = former.and_then(|former| former.written);
        let this = Self::start(StateFile::default(), written, fastrand::u64(..), wall, now);
        PersistentClock { is_persistent: true, fixed_clocks: Some((wall, now)), ..this }
    }

    /// Creates the clock. If it cannot start from the system clock, `random` offsets its first timestamp, see
    /// [`MAX_START_OFFSET`].
    fn start(file: StateFile, bound: Option<Bound>, random: u64, wall: SystemTime, now: Instant) -> Self {
        let mut clock = Clock::new(bound, wall, now);
        let time = Timestamp::from_wall(wall);
        if !time.is_plausible() || clock.latest != time {
            let is_near = time.is_plausible() && clock.latest.is_near(time, CLOCK_FOLLOWED);
            let max_offset = if is_near { MAX_NEAR_START_OFFSET } else { MAX_START_OFFSET };
            let offset = random % Timestamp::default().ahead(max_offset).bits();
            clock.latest = Timestamp::from_bits(clock.latest.bits().saturating_add(offset));
        }
        PersistentClock {
            clock,
            is_persistent: file.is_on_disk(),
            file,
            #[cfg(test)]
            written: bound,
            ntp: Ntp::default(),
            last_known_time: bound.unwrap_or_default().last_known_time,
            waits_until: None,
            fixed_clocks: None,
        }
    }

    /// Sets the readings of the system's clocks that all methods use until the next call.
    pub fn set_clocks(&mut self, wall: SystemTime, now: Instant) {
        self.fixed_clocks = Some((wall, now));
        self.poll_ntp(wall, now);
    }

    /// Checks for NTP, but only with a file: NTP matters only for state that survives a restart.
    fn poll_ntp(&mut self, wall: SystemTime, now: Instant) {
        if self.file.is_on_disk() {
            self.ntp.poll(&MARKER_FILES, Timestamp::from_wall(wall), now);
        }
    }

    fn clocks(&self) -> (SystemTime, Instant) {
        self.fixed_clocks.unwrap_or_else(|| (SystemTime::now(), Instant::now()))
    }

    /// Returns until when a message that is not urgent should wait, because a neighbour or NTP may yet
    /// confirm the time. The wait begins with the first call.
    pub(crate) fn wait_for_time(&mut self, now: Instant) -> Option<Instant> {
        self.clock.check_step(self.clocks().0, now);
        let until = *self.waits_until.get_or_insert(now + CLOCK_WAIT);
        (self.clock.is_unsure() && now < until).then_some(until)
    }

    /// Writes the first upper bound, and waits for the write. Call it before anything is sent.
    pub fn begin(&mut self) {
        let (wall, now) = self.clocks();
        if let Some(bound) = self.clock.begin(wall, now) {
            self.persist(Renewal { bound, is_urgent: true });
        }
    }

    /// See [`Clock::is_unsure`].
    pub(crate) fn is_unsure(&self) -> bool {
        self.clock.is_unsure()
    }

    /// Issues the timestamp of the next message.
    pub fn tick(&mut self) -> Timestamp {
        let (wall, now) = self.clocks();
        let before = self.clock.latest;
        let time = self.clock.tick(wall, now);
        if time.ahead(CLOCK_AHEAD) < before {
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

    /// Whether the time is taken from the neighbours' messages. It is then behind by their transit time.
    pub(crate) fn is_borrowed(&self) -> bool {
        let (wall, now) = self.clocks();
        self.clock.time(wall, now) != Timestamp::from_wall(wall)
    }

    /// Returns the header fields that describe the timestamp `time`, which was just issued.
    pub fn header(&self, time: Timestamp) -> Header {
        let shown = self.time();
        let ahead_ms = time.ms().saturating_sub(shown.ms());
        // A lead of up to `CLOCK_FOLLOWED` is stated as 0. It may come from following the faster clock of a
        // message that this one answers, and subtracting it would show the reply before that message.
        let is_far = ahead_ms > CLOCK_FOLLOWED.as_millis() as u64;
        let lead = if is_far { ahead_ms.div_ceil(1000).try_into().unwrap_or(u32::MAX) } else { 0 };
        Header { lead, is_borrowed: self.is_borrowed(), ..Header::default() }
    }

    /// Like [`Self::header`], for a message that people read. If the system clock is not set, the message
    /// shows the last known time, so that it is not shown before the messages from before the restart.
    pub(crate) fn header_of_message(&self, time: Timestamp) -> Header {
        let mut header = self.header(time);
        if !self.time().is_plausible() && self.last_known_time.is_plausible() {
            header.lead =
                (time.ms().saturating_sub(self.last_known_time.ms()) / 1000).try_into().unwrap_or(u32::MAX);
            header.is_borrowed = true;
        }
        header
    }

    /// Whether NTP has set the system clock, or the system clock of a neighbour agrees with it.
    pub fn is_confirmed(&self) -> bool {
        let (wall, now) = self.clocks();
        let wall = Timestamp::from_wall(wall);
        let has_agreeing_neighbour = || self.clock.neighbours.agree(wall, CLOCK_FOLLOWED, now) == Some(true);
        wall.is_plausible() && (self.ntp.confirms(wall, now) || has_agreeing_neighbour())
    }

    /// Whether the system clock has jumped since the start, and has not returned.
    pub(crate) fn has_been_set(&self) -> bool {
        let (wall, now) = self.clocks();
        self.clock.has_been_set(Timestamp::from_wall(wall), now)
    }

    /// Describes what is wrong with the system clock, if anything. The text completes a sentence for the
    /// user.
    pub(crate) fn fault(&self) -> Option<&'static str> {
        let (wall, now) = self.clocks();
        let wall = Timestamp::from_wall(wall);
        if !wall.is_plausible() {
            return Some("is not set");
        }
        let differs_from_all = self.clock.neighbours.agree(wall, CLOCK_AHEAD, now) == Some(false);
        (differs_from_all && !self.ntp.confirms(wall, now))
            .then_some("differs from those of its peers by more than a day")
    }

    /// Records a timestamp that a neighbour at `ip` has just issued and sent, with its envelope's header.
    pub fn on_envelope(&mut self, peer: PeerId, ip: IpAddr, at: (Timestamp, &Header)) {
        let (wall, now) = self.clocks();
        self.clock.on_envelope(peer, ip, at, wall, now);
    }

    /// Forgets the clock of a neighbour that has disconnected.
    pub fn on_disconnected(&mut self, peer: &PeerId) {
        self.clock.on_disconnected(peer);
    }

    /// Advances the clock to the timestamp of a received message. See [`Clock::follow`].
    pub fn follow(&mut self, time: Timestamp) {
        let (wall, now) = self.clocks();
        self.clock.follow(time, wall, now);
        self.persist_bound();
    }

    /// Writes a higher bound if little is left of the last one. Called whenever the clock has advanced.
    fn persist_bound(&mut self) {
        let (wall, now) = self.clocks();
        if self.is_persistent
            && let Some(renewal) = self.clock.wanted_bound(wall, now)
        {
            self.persist(renewal);
        }
    }

    /// Writes a bound that leaves room only for the goodbyes, and waits for the write. Nothing is written
    /// later.
    pub fn end(&mut self) {
        if let Some(bound) = self.clock.end() {
            self.persist(Renewal { bound, is_urgent: true });
        }
        self.file = StateFile::default();
        self.is_persistent = false;
    }

    /// Writes a bound. A write to flash may take a second, so only an urgent write is awaited, with a
    /// timeout.
    fn persist(&mut self, Renewal { bound, is_urgent }: Renewal) {
        let time = self.time();
        if time.is_plausible() {
            self.last_known_time = time;
        }
        let bound = Bound { last_known_time: self.last_known_time, ..bound };
        #[cfg(test)]
        self.written.replace(bound);
        self.file.write(encode(bound));
        if is_urgent && self.file.is_on_disk() {
            future::block_on(timeout(DISK_PATIENCE, self.file.flush()));
        }
    }
}
