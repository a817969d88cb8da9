//! The limits that a relay announces for its circuits (relayed connections), reduced to whether they hinder
//! bulk transfers.

/// A relay whose circuits carry fewer bytes is avoided for bulk data. libp2p's default is 128 KiB.
const AMPLE_CIRCUIT_BYTES: u64 = 16 << 20;

/// A relay whose circuits last fewer seconds is avoided for bulk data. libp2p's default is 120.
const AMPLE_CIRCUIT_SECONDS: u32 = 10 * 60;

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
            (1..AMPLE_CIRCUIT_BYTES, _) => Self::Bytes(bytes),
            (_, 1..AMPLE_CIRCUIT_SECONDS) => Self::Seconds(seconds),
            _ => Self::Ample,
        }
    }
}
