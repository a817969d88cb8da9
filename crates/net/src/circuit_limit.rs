//! What a relay announces about its circuits.

use crate::limits;

/// When a relay cuts a circuit, as far as that hinders bulk data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CircuitLimit {
    /// Never, or seldom enough.
    #[default]
    Ample,
    Bytes(u64),
    Seconds(u32),
}

impl CircuitLimit {
    /// 0 means no limit.
    pub(crate) fn new(bytes: u64, seconds: u32) -> Self {
        match (bytes, seconds) {
            (1..limits::AMPLE_CIRCUIT_BYTES, _) => Self::Bytes(bytes),
            (_, 1..limits::AMPLE_CIRCUIT_SECONDS) => Self::Seconds(seconds),
            _ => Self::Ample,
        }
    }
}
