//! Decides which new channels of a tunnel must wait for memory before they get a socket.
//!
//! While the process's memory is exhausted, each service is limited to a few channels, so that many downloads
//! from one port do not lock out, say, SSH. `driver.rs` creates a new [`MemoryGate`] each time that it polls
//! a tunnel. The gate only counts, and does no I/O.

use warren_base::{flat::FlatMap, memory::Usage};

use crate::session::Channel;

/// Number of channels of one peer to one service that never wait for memory. A browser opens six for a page.
const GUARANTEED_CHANNELS: usize = 6;

/// Number of services beyond which those in a subnet have no such channels. A subnet has any number of services.
const GUARANTEED_SERVICES: usize = 16;

/// The number of channels of each service, or `None` if no channel has to wait.
pub(crate) struct MemoryGate(Option<FlatMap<String, usize>>);

impl MemoryGate {
    /// Counts the channels that have a socket (`E`), if the memory is exhausted and any channel lacks one.
    /// Otherwise the gate admits all channels.
    pub(crate) fn new<E>(usage: Option<Usage>, channels: &[(Channel, Option<E>)]) -> Self {
        let has_new = || channels.iter().any(|(_, endpoint)| endpoint.is_none());
        let is_limiting = usage.is_some_and(|usage| usage.is_exhausted() && has_new());
        if !is_limiting {
            return MemoryGate(None);
        }
        let mut gate = MemoryGate(Some(FlatMap::default()));
        for (channel, _) in channels.iter().filter(|(_, endpoint)| endpoint.is_some()) {
            gate.admits(&channel.service, false);
        }
        gate
    }

    /// Counts a channel of `service`, and returns whether it may have a socket.
    pub(crate) fn admits(&mut self, service: &str, is_in_subnet: bool) -> bool {
        let Some(counts) = &mut self.0 else { return true };
        if is_in_subnet
            && counts.len() >= GUARANTEED_SERVICES
            && counts.keys().all(|counted| counted != service)
        {
            return false;
        }
        let count = counts.get_or_insert(service.into(), 0);
        *count += 1;
        *count <= GUARANTEED_CHANNELS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_memory_further_downloads_wait_and_ssh_does_not() {
        let channel = |endpoint| {
            let mut channel = Channel::default();
            channel.service = "80".into();
            (channel, endpoint)
        };
        let mut channels: Vec<_> = (0..GUARANTEED_CHANNELS).map(|_| channel(Some(()))).collect();
        channels.push(channel(None));
        for (process, expected) in [(0, [true, true]), (1600, [false, true])] {
            let mut usage = Usage::default();
            (usage.budget, usage.process) = (1600, process);
            let mut gate = MemoryGate::new(Some(usage), &channels);
            assert_eq!(["80", "22"].map(|service| gate.admits(service, false)), expected);
        }
    }

    #[test]
    fn without_memory_a_scan_of_a_subnet_waits() {
        let mut gate = MemoryGate(Some(FlatMap::default()));
        let admitted = (0..100).filter(|port| gate.admits(&format!("192.168.1.20:{port}"), true)).count();
        assert_eq!(admitted, GUARANTEED_SERVICES);
        assert!(gate.admits("22", false));
    }
}
