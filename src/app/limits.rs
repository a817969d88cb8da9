//! Limits of the subcommands and of the configuration file.

use std::time::Duration;

/// Maximum size of an option's value, except for a text to send. It is the longest path that Linux allows.
pub(crate) const OPTION_BYTES: usize = 4096;

/// Maximum number of messages given to `--publish`.
pub const PUBLISH_AT_START: usize = 16;

/// Maximum size of a configuration file.
pub const CONFIG_FILE_BYTES: u64 = 256 * 1024;

/// Number of attempts that a starting node makes to lock the control socket's directory. They are
/// `CONTROL_LOCK` apart.
pub(crate) const CONTROL_LOCK_TRIES: usize = 20;

/// How long a command waits silently before it prints what it is waiting for.
pub(crate) const SILENT_WAIT: Duration = Duration::from_secs(2);
