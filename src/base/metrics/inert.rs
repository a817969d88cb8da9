//! A stub of `Metrics` for builds without the feature `metrics`. It counts nothing.

use std::time::Duration;

use super::{DialOutcome, PunchMethod, PunchOutcome, Recall, Validation};
use crate::base::model::Room;

#[derive(Default)]
pub(crate) struct Metrics(());

impl Metrics {
    pub(crate) fn joined(&mut self, _: &Room) {}

    pub(crate) fn left(&mut self, _: &Room) {}

    pub(crate) fn published(&mut self, _: &Room, _: usize) {}

    pub(crate) fn validated(&mut self, _: &Room, _: Validation) {}

    pub(crate) fn lost(&mut self, _: &Room, _: u32) {}

    pub(crate) fn losses(&self) -> Vec<(Room, u64)> {
        Vec::new()
    }

    pub(crate) fn dialled(&mut self, _: DialOutcome) {}

    pub(crate) fn pinged(&mut self, _: Duration) {}

    pub(crate) fn punched(&mut self, _: PunchMethod, _: PunchOutcome) {}

    pub(crate) fn recalled(&mut self, _: Recall) {}

    pub(crate) fn queried(&mut self, _: bool, _: bool) {}
}
