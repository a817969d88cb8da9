//! The stand-in for `examination.rs` in a build without STUN.

use super::NatReport;
use crate::app::config::subcommands::NatConfig;

pub(crate) fn run(_: &NatConfig) -> Result<NatReport, String> {
    Err("this warren was built without STUN".into())
}
