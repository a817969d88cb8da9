//! Limits of the extra dials of a peer that was lost a moment ago.

use std::time::Duration;

/// Lost peers that get extra dials. Unit: peers. A further one displaces the oldest.
pub(crate) const COMEBACKS: usize = 3;

/// Extra dials of one peer, at most. Unit: dials. They last for two dials that hang.
pub(crate) const COMEBACK_TRIES: u8 = 7;

/// Between two of them. Unit: time.
pub(crate) const COMEBACK_PAUSE: Duration = Duration::from_secs(3);

/// A dial that has lasted this long is taken to hang. Unit: time. A circuit takes some five round trips.
pub(crate) const DIAL_HANGS: Duration = Duration::from_millis(1500);

// A relay still has requests to spare for regular dials.
const _: () = assert!(COMEBACKS * (COMEBACK_TRIES as usize) < super::RELAY_BURST_PER_PEER as usize);
