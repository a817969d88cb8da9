//! A single budget for the memory of the process and the kernel's buffers for its sockets.
//!
//! Each subsystem has its own limit, but together these limits exceed a small machine. So the program
//! measures its actual usage, including libraries and allocator overhead, and the subsystems adapt. Caches
//! and flow control windows take their size from [`Usage::window`], and each store that can evict data tracks
//! its allowance with a [`Share`]. None of them shrinks below a minimum, so a node that stays over its budget
//! still works.
//!
//! A node that is embedded in another program has no budget, since the process's memory is not its own.

pub mod limits;
pub mod machine;
pub mod sockets;
mod usage;

use std::{
    fs::File,
    sync::atomic::{AtomicUsize, Ordering},
    task::Waker,
    time::Instant,
};

pub use self::usage::{Pressure, Share, Usage};
use crate::mutex::Mutex;

/// Whether this build has subsystems whose limits add up to more than the minimum budget.
pub const IS_BUILT: bool = cfg!(feature = "memory-budget");

/// The pause between two measurements of the sockets, as a multiple of the time that the last one took: 1 ms
/// of measuring gives a pause of 200 ms. Sockets are measured one by one, so many of them take long.
const SOCKETS_PAUSE: u32 = 200;

static METER: Mutex<Meter> = Mutex::new(Meter { socket_bytes: || 0, latest: None, waker: None });

/// [`Usage::window`] of the latest measurement, for code that runs for each packet.
static WINDOW: AtomicUsize = AtomicUsize::new(usize::MAX);

struct Meter {
    /// Returns the kernel's memory for all sockets of the process. See `set_socket_meter`.
    socket_bytes: fn() -> usize,
    /// `None` while the process has no budget.
    latest: Option<Measurement>,
    /// See [`wake_when_full`].
    waker: Option<Waker>,
}

struct Measurement {
    usage: Usage,
    /// When the process is next measured. The sockets are measured less often, at `sockets_due`.
    due: Instant,
    sockets_due: Instant,
}

/// Sets the function that returns the kernel's memory for all sockets of the process. The program supplies
/// it, because it needs `unsafe`.
pub fn set_socket_meter(socket_bytes: fn() -> usize) {
    if IS_BUILT {
        METER.lock().socket_bytes = socket_bytes;
    }
}

/// Enables the budget, with a size that suits the machine and `--keep-bytes`, the option that limits the
/// stored messages.
pub fn begin(keep_bytes: usize, now: Instant) {
    if IS_BUILT {
        let usage = Usage { budget: machine::Machine::this().budget(keep_bytes), ..Usage::default() };
        METER.lock().latest = Some(Measurement { usage, due: now, sockets_due: now });
    }
}

/// Returns the memory usage, or `None` if the process has no budget. A new measurement is taken if one is
/// due. There is no timer, so an idle node is never woken to measure.
pub fn usage(now: Instant) -> Option<Usage> {
    if !IS_BUILT {
        return None;
    }
    let mut meter = METER.lock();
    let Meter { socket_bytes, latest, waker } = &mut *meter;
    let Measurement { usage, due, sockets_due } = latest.as_mut()?;
    if now >= *due {
        if now >= *sockets_due {
            let began = Instant::now();
            usage.sockets = socket_bytes();
            let [_, max_interval] = limits::INTERVAL;
            *sockets_due = now + (began.elapsed() * SOCKETS_PAUSE).min(max_interval);
        }
        usage.process = machine::process_bytes();
        usage.serial = usage.serial.wrapping_add(1);
        *due = now + usage.interval();
        WINDOW.store(usage.window(), Ordering::Relaxed);
        if usage.pressure() == Pressure::Full
            && let Some(waker) = waker.take()
        {
            waker.wake();
        }
    }
    Some(*usage)
}

/// Like [`usage()`], but always measures the process anew.
pub fn measure() -> Option<Usage> {
    if !IS_BUILT {
        return None;
    }
    let now = Instant::now();
    METER.lock().latest.as_mut()?.due = now;
    usage(now)
}

/// Returns the budget in bytes, or `usize::MAX` if there is none.
pub fn budget() -> usize {
    if !IS_BUILT {
        return usize::MAX;
    }
    METER.lock().latest.as_ref().map_or(usize::MAX, |latest| latest.usage.budget)
}

/// Returns [`Usage::window`] of the latest measurement, or `usize::MAX` if there is no budget.
pub fn window() -> usize {
    if IS_BUILT { WINDOW.load(Ordering::Relaxed) } else { usize::MAX }
}

/// On a small machine, asks the kernel to drop a synced file from the page cache. The kernel would otherwise
/// drop code, which a router has to decompress again.
pub fn drop_cached(file: &File) {
    if budget() < limits::AMPLE_BYTES {
        // It is only advice.
        let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
    }
}

/// Registers a waker for the next measurement that finds the memory full. It is for a task that has a
/// [`Share`] and may sleep while others fill the memory. Only one waker is kept.
pub fn wake_when_full(waker: &Waker) {
    METER.lock().waker = Some(waker.clone());
}
