//! The configurable limits of the relay server, and their defaults.
//!
//! A relay for members has smaller, fixed limits. A family's relay has no limits on data and time.

use std::time::Duration;

use super::limits;

/// The memory budget for which a relay gets [`limits::RELAY_RESERVATIONS`] and [`limits::RELAY_CIRCUITS`]:
/// that of a machine with 64 MB of RAM. Larger budgets get multiples.
const RELAY_BUDGET_BYTES: usize = warren_base::memory::limits::LEAST_BYTES;

/// Number of reservations that a relay for members grants. Enough for a family.
const MEMBER_RESERVATIONS: usize = 16;

/// Number of circuits through a relay for members. With two [`limits::RELAY_BUFFER`]s each, they take half a
/// megabyte.
///
/// Data that their ends do not read counts against `UNREAD_BYTES`, the node's memory budget for unread data,
/// which is not raised for these circuits.
const MEMBER_CIRCUITS: usize = 16;

/// Number of circuits from one member, and also to one member, at a relay for members.
const MEMBER_CIRCUITS_PER_PEER: usize = 8;

/// Hourly budget in MiB for one network at a relay for members. Enough for chat, ssh and some photos.
const MEMBER_NETWORK_MIB: u64 = 64;

/// Data limit of an invited peer's circuit in MiB, in each direction. Enough for a room's roster and its
/// recent chat, but not for files.
const INVITED_CIRCUIT_MIB: u64 = 1;

/// Duration of an invited peer's circuit. An owner that is online lists a newcomer within seconds.
const INVITED_CIRCUIT_TIME: Duration = Duration::from_secs(10 * 60);

/// Hourly budget in MiB for the invited peers of one network, who could otherwise open one small circuit
/// after another.
const INVITED_NETWORK_MIB: u64 = 8;

// A node never closes a connection with a reservation or a circuit to make space for another. So those may
// take at most a third of its connections.
const _: () = assert!(MEMBER_RESERVATIONS + MEMBER_CIRCUITS <= limits::CONNECTIONS as usize / 3);

/// Limits on the reservations and circuits that a relay grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RelayLimits {
    /// Maximum number of reservations. Each peer has at most one.
    pub reservations: usize,
    /// Maximum number of circuits.
    pub circuits: usize,
    /// Maximum number of circuits from one peer, and also to one peer.
    pub circuits_per_peer: usize,
    /// Maximum duration of a circuit. [`limits::RELAY_CIRCUIT_MINUTES_MOST`] means no limit.
    pub circuit_time: Duration,
    /// Maximum bytes through one circuit in each direction. [`limits::RELAY_CIRCUIT_MIB_MOST`] means no
    /// limit.
    pub circuit_bytes: u64,
    /// Hourly budget in bytes for the circuits of one network. Beyond it, they are throttled.
    pub network_bytes: u64,
}

impl Default for RelayLimits {
    fn default() -> Self {
        Self {
            reservations: limits::RELAY_RESERVATIONS as usize,
            circuits: limits::RELAY_CIRCUITS as usize,
            circuits_per_peer: limits::RELAY_CIRCUITS_PER_PEER as usize,
            circuit_time: Duration::from_secs(limits::RELAY_CIRCUIT_MINUTES * 60),
            circuit_bytes: limits::RELAY_CIRCUIT_MIB << 20,
            network_bytes: limits::RELAY_NETWORK_MIB << 20,
        }
    }
}

impl RelayLimits {
    /// The limits of a relay for members.
    pub(crate) const FOR_MEMBERS: Self = Self {
        reservations: MEMBER_RESERVATIONS,
        circuits: MEMBER_CIRCUITS,
        circuits_per_peer: MEMBER_CIRCUITS_PER_PEER,
        circuit_time: Duration::from_secs(limits::RELAY_CIRCUIT_MINUTES * 60),
        circuit_bytes: limits::RELAY_CIRCUIT_MIB << 20,
        // All peers of such a relay are members, whose budget the server multiplies by `RELAY_MEMBER_PART`.
        // Dividing here leaves them exactly `MEMBER_NETWORK_MIB`.
        network_bytes: (MEMBER_NETWORK_MIB << 20) / limits::RELAY_MEMBER_PART as u64,
    };

    /// The limits of a family's relay. Its circuits have no limits, and their number is that of a public
    /// relay on the smallest machine, which bounds the memory. Only invited peers have a budget.
    pub const FOR_FAMILY: Self = Self {
        reservations: limits::RELAY_RESERVATIONS as usize,
        circuits: limits::RELAY_CIRCUITS as usize,
        circuits_per_peer: limits::RELAY_CIRCUITS_PER_PEER as usize,
        circuit_time: Duration::from_secs(limits::RELAY_CIRCUIT_MINUTES_MOST * 60),
        circuit_bytes: limits::RELAY_CIRCUIT_MIB_MOST << 20,
        network_bytes: INVITED_NETWORK_MIB << 20,
    };

    /// The limits of an invited peer's circuit at a family's relay.
    pub(crate) const FOR_INVITED: Self = Self {
        circuit_time: INVITED_CIRCUIT_TIME,
        circuit_bytes: INVITED_CIRCUIT_MIB << 20,
        ..Self::FOR_FAMILY
    };

    /// Returns the default limits, scaled to a memory `budget` in bytes. `most_peers` is the number of peers
    /// for which the process has file descriptors.
    pub fn within(budget: usize, most_peers: usize) -> Self {
        let base = Self::default();
        // The budget pays for a multiple of the default limits. Each reservation and each circuit stands for
        // one peer. The resulting number of peers is split between the two in the default ratio.
        let max_multiple = limits::RELAY_RESERVATIONS_MOST as usize / base.reservations;
        let multiple = (budget / RELAY_BUDGET_BYTES).clamp(1, max_multiple);
        let base_peers = base.reservations + base.circuits;
        // Even a relay with hardly any descriptors serves some peers, since QUIC needs none.
        let peer_limit = most_peers.max(MEMBER_RESERVATIONS + MEMBER_CIRCUITS);
        let peers = (multiple * base_peers).min(peer_limit);
        Self {
            reservations: peers * base.reservations / base_peers,
            circuits: peers * base.circuits / base_peers,
            ..base
        }
    }

    /// Returns the duration after which a circuit is closed, if any.
    pub(crate) fn time_limit(&self) -> Option<Duration> {
        Some(self.circuit_time).filter(|time| time.as_secs() < limits::RELAY_CIRCUIT_MINUTES_MOST * 60)
    }

    /// Returns the number of bytes in one direction after which a circuit is closed, if any.
    pub(crate) fn byte_limit(&self) -> Option<u64> {
        Some(self.circuit_bytes).filter(|bytes| *bytes < limits::RELAY_CIRCUIT_MIB_MOST << 20)
    }

    /// Returns the relay's connection limit: that of any node, plus one per reservation and one per circuit.
    pub fn connections(&self) -> u32 {
        limits::CONNECTIONS.saturating_add((self.reservations + self.circuits) as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use warren_base::memory::machine::Machine;

    #[test]
    fn a_familys_relay_limits_only_the_circuits_of_invited_peers() {
        assert_eq!(RelayLimits::FOR_FAMILY.byte_limit(), None);
        assert_eq!(RelayLimits::FOR_FAMILY.time_limit(), None);
        assert_eq!(RelayLimits::FOR_INVITED.byte_limit(), Some(1 << 20));
        assert_eq!(RelayLimits::FOR_INVITED.time_limit(), Some(INVITED_CIRCUIT_TIME));
    }

    #[test]
    fn the_defaults_follow_the_memory_of_the_machine() {
        let budget = |mib: u64| Machine { total: mib << 20, limit: u64::MAX }.budget(0);
        let limits = [58, 430, 8000].map(|mib| RelayLimits::within(budget(mib), usize::MAX));
        assert_eq!(
            limits.map(|one| (one.reservations, one.circuits)),
            [(256, 64), (1280, 320), (4096, 1024)]
        );
    }
}
