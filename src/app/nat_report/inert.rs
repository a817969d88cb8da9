//! Replaces the examination in a build without STUN.

use super::NatReport;
use crate::engine::settings::NatConfig;

pub fn run(_: &NatConfig) -> Result<NatReport, String> {
    Err("this warren was built without STUN".into())
}
