//! Limits of the subcommands and of the configuration file.

use std::time::Duration;

/// Bytes of the value of an option, except a text to send: the longest path of Linux.
pub(crate) const OPTION_BYTES: usize = 4096;

/// How often a node that is built with glibc gives freed memory back to the system.
pub const HEAP_TRIM: Duration = Duration::from_secs(30);

/// Messages to systemd's watchdog within its time. systemd asks for two, and a busy machine may delay one.
pub(crate) const WATCHDOG_FEEDS: u64 = 3;

/// Pause after a message that systemd has not taken, as when its queue is full during a boot.
pub(crate) const NOTIFY_RETRY: Duration = Duration::from_secs(5);

/// How long a node may take to end after a signal. With its last line, that is within the 10 s that `docker stop` gives.
pub(crate) const STOP: Duration = Duration::from_secs(9);

/// Messages given to `--publish`.
pub const PUBLISH_AT_START: usize = 16;

/// Bytes of a configuration file.
pub const CONFIG_FILE_BYTES: u64 = 256 * 1024;

/// How long `warren nat` may take. Unit: time. The tests of filtering take 2.5 s.
pub const NAT_REPORT: Duration = Duration::from_secs(6);

/// How long `warren nat` waits for the prefix of a NAT64. Unit: time. Routers delay an advertisement by up to 3.5 s.
pub const NAT64_REPORT: Duration = Duration::from_secs(4);
