//! The limits that a relay announces for its circuits (relayed connections), reduced to whether they hinder
//! bulk transfers.

use crate::limits;

/// The limit at which a relay closes a circuit, if it is low enough to hinder bulk transfers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CircuitLimit {
    /// There is no limit, or it is high enough.
    #[default]
    Ample,
    Bytes(u64),
    Seconds(u32),
}

impl CircuitLimit {
    /// Classifies the announced limits, in which 0 means unlimited.
    pub(crate) fn new(bytes: u64, seconds: u32) -> Self {
        match (bytes, seconds) {
            (1..limits::AMPLE_CIRCUIT_BYTES, _) => Self::Bytes(bytes),
            (_, 1..limits::AMPLE_CIRCUIT_SECONDS) => Self::Seconds(seconds),
            _ => Self::Ample,
        }
    }
}
