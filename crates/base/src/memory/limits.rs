//! The size of the memory budget, and the order in which subsystems release memory as it fills.
//!
//! A mark is a level of usage, in sixteenths of the budget. A constant named `..._PART` is a divisor: 4 means
//! a quarter.

use std::time::Duration;

/// Minimum budget. A router with 64 MB has some 27 MB for all its programs and their code.
pub const LEAST_BYTES: usize = 12 * 1024 * 1024;

/// The budget is at least this multiple of `--keep-bytes`: messages, retained messages and large payloads may
/// each take that much.
pub const KEEP_TIMES: usize = 3;

/// Number of parts into which the marks divide the budget. The parts above the last mark are for data in
/// flight.
pub(super) const PARTS: usize = 16;

/// The mark from which the memory pressure is reported as `Pressure::Tight`.
pub(super) const TIGHT_MARK: usize = 8;

/// The mark at which windows and caches reach their minimum size. They shrink first, because that loses
/// nothing.
pub(super) const FULL_MARK: usize = 11;

/// The mark from which new forwarded connections and large Noise messages wait.
pub(super) const EXHAUSTED_MARK: usize = 14;

/// Interval at which work that waits for memory checks again.
pub const RETRY: Duration = Duration::from_millis(250);

/// The mark above which the stores' minimum sizes (see `Terms::floor_part`) are halved. A full set of
/// retained messages and heavy traffic leave no space for more.
pub(super) const LAST_MARK: usize = 15;

/// The rules by which one store uses the budget: the marks at which it stops growing and starts shrinking,
/// and its minimum size.
#[derive(Clone, Copy)]
pub struct Terms {
    /// The mark up to which the store may grow.
    pub(super) grow_until_mark: usize,
    /// The mark above which the store shrinks. A burst of traffic between the two marks evicts nothing.
    pub(super) shrink_above_mark: usize,
    /// The store may hold at least `budget / floor_part` bytes, unless usage is above [`LAST_MARK`].
    pub(super) floor_part: usize,
}

/// Terms for old messages, which are evicted first: other members or the disk may have them. A router keeps a
/// thousand messages.
pub const MESSAGES: Terms = Terms { grow_until_mark: FULL_MARK, shrink_above_mark: 12, floor_part: 24 };

/// Terms for large payloads, which can be fetched again. A router keeps one of 500 kB and its successor.
pub const LARGE_VALUES: Terms = Terms { grow_until_mark: 12, shrink_above_mark: 13, floor_part: 12 };

/// Terms for the queues of absent MQTT clients, which are evicted last because nobody else has them.
pub const SESSIONS: Terms = Terms { grow_until_mark: 13, shrink_above_mark: EXHAUSTED_MARK, floor_part: 24 };

/// Minimum and maximum time between two measurements of the memory in use. Each costs a router half a
/// millisecond.
pub(super) const INTERVAL: [Duration; 2] = [Duration::from_millis(40), Duration::from_secs(10)];

/// The budget from which socket buffers and cached files are left to the kernel, which gives a socket a 128th
/// of the machine's memory.
pub const AMPLE_BYTES: usize = 48 * 1024 * 1024;

/// Divisor of the budget for the data of all peers that the node has not read yet.
pub const UNREAD_PART: usize = 4;

/// Divisor of the budget for a buffer that is sized once, such as the database's page cache.
pub const BUFFER_PART: usize = 32;

/// Divisor of the budget for one QUIC stream on a small machine. With `LEAST_BYTES` that is 256 KiB, or 40
/// Mbit/s at a round trip of 50 ms, which is about what such a machine's processor can decrypt.
pub const STREAM_PART: usize = 48;
