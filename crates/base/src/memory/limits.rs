//! The size of the memory budget, and the order in which subsystems give way.

use std::time::Duration;

/// The least budget. Unit: bytes. A router with 64 MB has some 27 MB for all its programs and their code.
pub const LEAST_BYTES: usize = 12 * 1024 * 1024;

/// The budget is this part of the machine's memory, which has other programs to run ...
pub(super) const MACHINE_PART: u64 = 6;

/// ... or this part of the service's limit, which also counts stacks, or cached files.
pub(super) const LIMIT_PART: u64 = 2;

/// The budget holds `--keep-bytes` so many times: messages, retained values and large values may each take that much.
pub const KEEP_TIMES: usize = 3;

/// The marks below are so many parts of the budget. The parts above the last mark are for what is under way.
pub(super) const PARTS: usize = 16;

/// From this mark on, the pressure is called tight.
pub(super) const TIGHT_MARK: usize = 8;

/// At this mark, windows and caches have their least size. They come first, because that loses nothing.
pub(super) const FULL_MARK: usize = 11;

/// From this mark on, further forwarded connections wait, and so do the large messages of Noise ...
pub(super) const EXHAUSTED_MARK: usize = 14;

/// ... which look again after this time.
pub const RETRY: Duration = Duration::from_millis(250);

/// Above this mark, the floors of the stores are halved. Full retained values and heavy traffic leave no room for more.
pub(super) const LAST_MARK: usize = 15;

/// One window or cache may take this part of what is left below [`FULL_MARK`], since several of them grow at once.
pub(super) const WINDOW_PART: usize = 6;

/// The least size of a window or cache. Unit: bytes. 20 Mbit/s at 50 ms.
pub(super) const WINDOW_LEAST_BYTES: usize = 128 * 1024;

/// When a store has to give way.
#[derive(Clone, Copy)]
pub struct Terms {
    /// It grows up to this mark.
    pub(super) stops: usize,
    /// It shrinks above this one. A burst of traffic between the two costs nothing that is stored.
    pub(super) shrinks: usize,
    /// Up to [`LAST_MARK`], it may have this part of the budget.
    pub(super) floor_part: usize,
}

/// Old messages go first: other members or the disk may have them. A router keeps a thousand lines.
pub const MESSAGES: Terms = Terms { stops: FULL_MARK, shrinks: 12, floor_part: 24 };

/// Large values can be fetched again. A router keeps a value of 500 kB and its successor.
pub const LARGE_VALUES: Terms = Terms { stops: 12, shrinks: 13, floor_part: 12 };

/// What waits for absent MQTT clients goes last, because nobody else has it for them.
#[allow(dead_code, reason = "only the MQTT server uses it")]
pub const SESSIONS: Terms = Terms { stops: 13, shrinks: EXHAUSTED_MARK, floor_part: 24 };

/// A store loses at most this part at one measurement: the others may free enough.
pub(super) const SHRINK_PART: usize = 8;

/// The least and the most time between two measurements. Each costs a router half a millisecond.
pub(super) const INTERVAL: [Duration; 2] = [Duration::from_millis(40), Duration::from_secs(10)];

/// Between those, the next measurement comes before traffic of this rate can fill the budget. Unit: bytes a millisecond.
pub(super) const GROWTH_RATE: usize = 100_000;

/// Sockets are measured one by one, so the pause is so many times as long as that took.
pub(super) const SOCKETS_PAUSE: u32 = 200;

/// From this budget on, buffers and cached files are left to the kernel. Unit: bytes. It gives a socket a 128th of the machine.
pub const AMPLE_BYTES: usize = 48 * 1024 * 1024;

/// What the kernel is asked to queue for a local client's socket otherwise. Unit: bytes. 250 Mbit/s at 1 ms ...
pub(super) const SOCKET_BYTES: usize = 32 * 1024;

/// ... and this much under pressure.
pub(super) const SOCKET_LEAST_BYTES: usize = 8 * 1024;

/// The segments of such a socket are those of Ethernet. Unit: bytes. With the 64 KiB of the loopback interface, not one would fit
/// into its buffer, and the kernel would give the other end a buffer for twenty.
pub(super) const SEGMENT_BYTES: u32 = 1460;

/// The data of all peers that the node has not read may take this part of the budget.
pub const UNREAD_PART: usize = 4;

/// A buffer that is sized once, such as the pages of the database, may take this part.
pub const BUFFER_PART: usize = 32;

/// On a small machine, a stream of QUIC holds at most this part of the budget. On the smallest that is 256 KiB, or 40 Mbit/s
/// at 50 ms, which is about what its processor can decrypt.
pub const STREAM_PART: usize = 48;
