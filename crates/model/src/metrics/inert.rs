//! A stub of `Metrics` for builds without the feature `metrics`. It counts nothing.

use std::time::Duration;

use super::{DialOutcome, PunchMethod, PunchOutcome, Recall, Validation};
use crate::Room;

#[derive(Default)]
pub struct Metrics(());

impl Metrics {
    pub fn joined(&mut self, _: &Room) {}

    pub fn left(&mut self, _: &Room) {}

    pub fn published(&mut self, _: &Room, _: usize) {}

    pub fn validated(&mut self, _: &Room, _: Validation) {}

    pub fn lost(&mut self, _: &Room, _: u32) {}

    pub fn losses(&self) -> Vec<(Room, u64)> {
        Vec::new()
    }

    pub fn dialled(&mut self, _: DialOutcome) {}

    pub fn pinged(&mut self, _: Duration) {}

    pub fn punched(&mut self, _: PunchMethod, _: PunchOutcome) {}

    pub fn recalled(&mut self, _: Recall) {}

    pub fn queried(&mut self, _: bool, _: bool) {}
}
