//! What the operator of a relay sets.

use std::time::Duration;

use super::limits;

/// Limits on what a relay gives to its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RelayLimits {
    /// Reservations at once, one per peer.
    pub reservations: usize,
    /// Circuits at once.
    pub circuits: usize,
    /// Circuits from one peer, and the same number to one peer.
    pub circuits_per_peer: usize,
    /// Longest duration of a circuit. [`limits::RELAY_CIRCUIT_MINUTES_MOST`] means no limit.
    pub circuit_time: Duration,
    /// Bytes through one circuit in each direction. [`limits::RELAY_CIRCUIT_MIB_MOST`] means no limit.
    pub circuit_bytes: u64,
    /// Bytes through the circuits of one network in an hour, after which they are slow.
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
    /// Those of a node that relays for the members of its private rooms.
    pub(crate) const FOR_MEMBERS: Self = Self {
        reservations: limits::MEMBER_RESERVATIONS,
        circuits: limits::MEMBER_CIRCUITS,
        circuits_per_peer: limits::MEMBER_CIRCUITS_PER_PEER,
        circuit_time: Duration::from_secs(limits::RELAY_CIRCUIT_MINUTES * 60),
        circuit_bytes: limits::RELAY_CIRCUIT_MIB << 20,
        // Each peer with a circuit has the standing of a member.
        network_bytes: (limits::MEMBER_NETWORK_MIB << 20) / limits::RELAY_MEMBER_PART as u64,
    };

    /// The defaults for a memory budget in bytes, and for the number of peers for which the process has descriptors.
    pub fn within(budget: usize, most_peers: usize) -> Self {
        let least = Self::default();
        let times = (budget / limits::RELAY_BUDGET_BYTES)
            .clamp(1, limits::RELAY_RESERVATIONS_MOST as usize / least.reservations);
        let unit = least.reservations + least.circuits;
        // Even a relay with hardly any descriptors serves some peers, since QUIC needs none.
        let peers = (times * unit).min(most_peers.max(limits::MEMBER_RESERVATIONS + limits::MEMBER_CIRCUITS));
        Self {
            reservations: peers * least.reservations / unit,
            circuits: peers * least.circuits / unit,
            ..least
        }
    }

    /// The duration after which a circuit is cut, if any.
    pub(crate) fn time_limit(&self) -> Option<Duration> {
        Some(self.circuit_time).filter(|time| time.as_secs() < limits::RELAY_CIRCUIT_MINUTES_MOST * 60)
    }

    /// The bytes in one direction after which a circuit is cut, if any.
    pub(crate) fn byte_limit(&self) -> Option<u64> {
        Some(self.circuit_bytes).filter(|bytes| *bytes < limits::RELAY_CIRCUIT_MIB_MOST << 20)
    }

    /// Connections that a relay may have at once: those of any node, one per reservation, and one per circuit.
    pub fn connections(&self) -> u32 {
        limits::CONNECTIONS.saturating_add((self.reservations + self.circuits) as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use warren_base::memory::machine::Machine;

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
