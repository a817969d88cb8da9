//! The clocks of one machine. Its processes read them from a page of shared memory, through `preload.c`.

use std::{fs::File, os::fd::AsRawFd, path::Path, ptr, time::Duration};

use fastrand::Rng;

/// The correct wall clock at the start of a simulation, as time since 1970. It is in January 2027.
pub const EPOCH: Duration = Duration::from_secs(1_800_000_000);

/// The monotonic clock of a machine that has just booted.
const UPTIME_AT_BOOT: Duration = Duration::from_secs(10);

/// The most by which a boot takes longer than that. `fastrand` takes its seed from the monotonic clock, so nodes on machines
/// with equal uptimes would draw the same numbers.
const BOOT_JITTER: Duration = Duration::from_millis(1);

/// The default time that each reading of a clock takes. A clock that stood still would keep some loops running for ever.
pub(crate) const DEFAULT_STEP: Duration = Duration::from_micros(1);

/// The same layout as the struct in `preload.c`.
#[repr(C)]
#[derive(Clone, Copy)]
struct Page {
    monotonic_ns: i64,
    wall_offset_ns: i64,
    suspended_ns: i64,
    step_ns: i64,
}

/// A machine's monotonic clock and wall clock.
///
/// Processes advance the monotonic clock a little whenever they read it, which stands for the time that their work takes.
/// The clock can therefore be slightly ahead of the time of the simulation, which is called `now` everywhere.
pub(crate) struct Clock {
    page: *mut Page,
    /// The monotonic clock minus the time of the simulation.
    offset_ns: i64,
}

impl Clock {
    /// Creates the file that the processes of the machine map.
    pub(super) fn create(path: &Path, now: Duration, rng: &mut Rng) -> Self {
        let file = File::create_new(path).expect("the simulation can write in its directory");
        file.set_len(size_of::<Page>() as u64).expect("the simulation can write in its directory");
        let protection = libc::PROT_READ | libc::PROT_WRITE;
        // SAFETY: this creates a new mapping, and changes no existing one.
        let page = unsafe {
            libc::mmap(ptr::null_mut(), size_of::<Page>(), protection, libc::MAP_SHARED, file.as_raw_fd(), 0)
        };
        assert_ne!(page, libc::MAP_FAILED, "cannot map {}", path.display());
        let mut clock = Clock { page: page.cast(), offset_ns: 0 };
        clock.set_step(DEFAULT_STEP);
        clock.set_wall(EPOCH + now, now);
        clock.boot(now, rng);
        clock
    }

    /// Restarts the monotonic clock. The wall clock goes on.
    pub(super) fn boot(&mut self, now: Duration, rng: &mut Rng) {
        self.set_monotonic(UPTIME_AT_BOOT + BOOT_JITTER.mul_f64(rng.f64()), now);
        self.change(|page| page.suspended_ns = 0);
    }

    /// Takes a time of suspension out of the monotonic clock. The wall clock goes on.
    pub(super) fn skip(&mut self, suspended: Duration) {
        self.offset_ns -= nanos(suspended);
        self.add_suspension(suspended);
    }

    /// Advances the wall clock and the uptime, but not the monotonic clock.
    pub(crate) fn add_suspension(&mut self, suspended: Duration) {
        self.change(|page| {
            page.wall_offset_ns += nanos(suspended);
            page.suspended_ns += nanos(suspended);
        });
    }

    /// Advances all clocks, the monotonic one too.
    pub(crate) fn advance(&mut self, time: Duration) {
        self.offset_ns += nanos(time);
        self.change(|page| page.monotonic_ns += nanos(time));
    }

    /// Sets the wall clock to a time since 1970.
    pub(crate) fn set_wall(&mut self, wall: Duration, now: Duration) {
        let monotonic_ns = nanos(now) + self.offset_ns;
        self.change(|page| page.wall_offset_ns = nanos(wall) - monotonic_ns);
    }

    pub(crate) fn set_step(&mut self, step: Duration) {
        self.change(|page| page.step_ns = nanos(step));
    }

    /// Advances the monotonic clock to the time of the simulation, unless it is ahead.
    pub(super) fn catch_up(&mut self, now: Duration) {
        let monotonic_ns = nanos(now) + self.offset_ns;
        self.change(|page| page.monotonic_ns = page.monotonic_ns.max(monotonic_ns));
    }

    pub(super) fn monotonic(&self) -> Duration {
        duration(self.read().monotonic_ns)
    }

    /// Returns the time since the boot, including suspensions.
    pub(super) fn uptime(&self) -> Duration {
        let page = self.read();
        duration(page.monotonic_ns + page.suspended_ns)
    }

    /// Converts a time of the wall clock to one of the monotonic clock.
    pub(super) fn wall_to_monotonic(&self, wall: Duration) -> Duration {
        duration(nanos(wall).saturating_sub(self.read().wall_offset_ns))
    }

    /// Converts a time of the monotonic clock to one of the simulation.
    pub(super) fn to_simulation(&self, monotonic: Duration) -> Duration {
        duration(nanos(monotonic).saturating_sub(self.offset_ns))
    }

    fn set_monotonic(&mut self, monotonic: Duration, now: Duration) {
        let jump_ns = nanos(monotonic) - (nanos(now) + self.offset_ns);
        self.offset_ns += jump_ns;
        self.change(|page| {
            page.monotonic_ns = nanos(monotonic);
            page.wall_offset_ns -= jump_ns;
        });
    }

    fn read(&self) -> Page {
        // SAFETY: the page is mapped until `drop`, and no process runs while the simulation does.
        unsafe { self.page.read_volatile() }
    }

    fn change(&mut self, change: impl FnOnce(&mut Page)) {
        let mut page = self.read();
        change(&mut page);
        // SAFETY: as in `read`.
        unsafe { self.page.write_volatile(page) }
    }
}

impl Drop for Clock {
    fn drop(&mut self) {
        // SAFETY: `create` has mapped this page, and nothing else points to it.
        unsafe { libc::munmap(self.page.cast(), size_of::<Page>()) };
    }
}

fn nanos(time: Duration) -> i64 {
    time.as_nanos().try_into().unwrap_or(i64::MAX)
}

fn duration(nanos: i64) -> Duration {
    Duration::from_nanos(nanos.try_into().unwrap_or(0))
}
