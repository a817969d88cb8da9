//! Limits of the subcommands and of the configuration file.

use std::time::Duration;

/// Maximum size of an option's value, except for a text to send. It is the longest path that Linux allows.
pub(crate) const OPTION_BYTES: usize = 4096;

/// How often a node that is built with glibc gives freed memory back to the system.
pub(crate) const HEAP_TRIM: Duration = Duration::from_secs(30);

/// Maximum number of messages given to `--publish`.
pub const PUBLISH_AT_START: usize = 16;

/// Maximum size of a configuration file.
pub const CONFIG_FILE_BYTES: u64 = 256 * 1024;

/// How long `warren nat` may take. The tests of NAT filtering take 2.5 s.
pub(crate) const NAT_REPORT: Duration = Duration::from_secs(6);

/// How long `warren nat` waits to learn the IPv6 prefix of a NAT64. A router advertisement can carry that
/// prefix, and routers delay an advertisement by up to 3.5 s.
pub(crate) const NAT64_REPORT: Duration = Duration::from_secs(4);
