//! The `warren` program: its command line, its configuration file, and the frontends through which people and
//! programs use a node.
//!
//! The binary calls `entry`, which parses the command line with `cli` and runs a subcommand from `program`.
//! This layer may use `base`, `net`, `engine` and `embed`.

pub(crate) mod cli;
pub(crate) mod config;
pub mod entry;
pub(crate) mod frontend;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub(crate) mod limits;
pub(crate) mod nat_report;
pub(crate) mod program;
pub(crate) mod signals;
pub(crate) mod spawn;
pub(crate) mod standard_streams;
