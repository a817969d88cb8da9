//! Limits of the subcommands and of the configuration file.

/// Maximum size of an option's value, except for a text to send. It is the longest path that Linux allows.
pub(crate) const OPTION_BYTES: usize = 4096;

/// Maximum number of messages given to `--publish`.
pub const PUBLISH_AT_START: usize = 16;

/// Maximum size of a configuration file.
pub const CONFIG_FILE_BYTES: u64 = 256 * 1024;
