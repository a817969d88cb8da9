//! The devices that `warren remove` has shut out of this node, and the format of their file.
//! `node/contacts/shutting_out.rs` stores and enforces the list.
//!
//! ```text
//! warren removed 1
//! device PEER TIME        removed at this time, in milliseconds since 1970
//! invitation NUMBER       made by this node's user since the latest removal
//! ```

use libp2p::PeerId;

use crate::base::{
    flat::{FlatMap, FlatSet},
    model::{PeerName, Timestamp, limits::PEER_ID_CHARS},
    text_input,
};

/// The name of the state file.
pub(crate) const FILE: &str = "removed";

/// Why this node sends nothing to a removed device.
pub(crate) const REFUSAL: &str =
    "that device was removed from this node; 'warren allow' or a pairing lets it in again";

const HEADER: &str = "warren removed 1";

/// Maximum number of removed devices, at about 100 bytes each in memory. A further one is refused, since
/// forgetting a device would let it in.
pub(crate) const REMOVED_DEVICES: usize = 1024;

/// Maximum number of invitations that let a removed device in, which is as many as a room can have open. The
/// oldest one is forgotten, and then lets no removed device in.
const INVITATIONS: usize = 64;

/// Maximum size of the file.
pub(crate) const FILE_BYTES: u64 = 128 * 1024;

// Apart from a peer ID, a line takes less than 32 bytes.
const _: () = assert!((1 + REMOVED_DEVICES + INVITATIONS) * (PEER_ID_CHARS + 32) < FILE_BYTES as usize);

/// The devices that get nothing from this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct RemovedDevices {
    /// When each device was removed, in milliseconds since 1970.
    devices: FlatMap<PeerId, u64>,
    /// The numbers of the invitations that let a removed device in again. No removed device can have had one of
    /// them when it was lost.
    invitations: Vec<u32>,
}

impl RemovedDevices {
    /// Parses the file. Also returns whether it is damaged.
    pub(crate) fn parse(bytes: &[u8]) -> (Self, bool) {
        let mut list = RemovedDevices::default();
        let is_intact = text_input::read_lines(bytes, HEADER, &mut |line| list.add_line(line));
        (list, !is_intact)
    }

    fn add_line(&mut self, line: &str) -> Option<()> {
        let (kind, rest) = line.split_once(' ')?;
        match kind {
            "device" => {
                let (peer, time) = rest.split_once(' ').unwrap_or((rest, ""));
                let Ok(PeerName::Id(peer)) = peer.parse() else { return None };
                // A device whose time is damaged stays removed.
                let time = time.parse().ok();
                if self.add(peer, time.unwrap_or(0)) { time.map(drop) } else { None }
            }
            "invitation" => rest.parse().ok().map(|number| self.add_invitation(number)),
            _ => None,
        }
    }

    /// Returns the content of the file.
    pub(crate) fn text(&self) -> String {
        let mut text = format!("{HEADER}\n");
        for (peer, time_ms) in self.devices.iter() {
            text += &format!("device {peer} {time_ms}\n");
        }
        for number in &self.invitations {
            text += &format!("invitation {number}\n");
        }
        text
    }

    pub(crate) fn has(&self, peer: &PeerId) -> bool {
        self.devices.contains_key(peer)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.devices.is_empty()
    }

    pub(crate) fn peers(&self) -> FlatSet<PeerId> {
        self.devices.keys().copied().collect()
    }

    /// Whether a device was removed before `time`.
    pub(crate) fn was_removed_before(&self, peer: &PeerId, time: Timestamp) -> bool {
        self.devices.get(peer).is_some_and(|removed_ms| *removed_ms < time.ms())
    }

    /// Returns the numbers of the invitations that let a removed device in again.
    pub(crate) fn invitations(&self) -> &[u32] {
        &self.invitations
    }

    /// Adds a device, which keeps the time of an earlier removal. Returns `false` if the list is full.
    #[must_use]
    pub(crate) fn add(&mut self, peer: PeerId, time_ms: u64) -> bool {
        // The device may have any invitation that was made so far.
        self.invitations.clear();
        if !self.has(&peer) && self.devices.len() < REMOVED_DEVICES {
            self.devices.insert(peer, time_ms);
        }
        self.has(&peer)
    }

    /// Adds the devices of another list. Returns `false` if some do not fit.
    #[must_use]
    pub(crate) fn add_all(&mut self, other: &RemovedDevices) -> bool {
        other.devices.iter().all(|(peer, time_ms)| self.add(*peer, *time_ms))
    }

    /// Takes a device off the list, and returns whether it was on it.
    pub(crate) fn let_in(&mut self, peer: &PeerId) -> bool {
        self.devices.remove(peer).is_some()
    }

    pub(crate) fn add_invitation(&mut self, number: u32) {
        if self.invitations.len() == INVITATIONS {
            self.invitations.remove(0);
        }
        self.invitations.push(number);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_device_is_forgotten_unless_it_is_let_in() {
        let mut random = fastrand::Rng::with_seed(1);
        let peers = Vec::from_iter((0..2 * REMOVED_DEVICES).map(|_| PeerId::random()));
        let mut list = RemovedDevices::default();
        let mut model = BTreeSet::new();
        let mut refusals = 0;
        for step in 0..6 * REMOVED_DEVICES {
            let peer = peers[random.usize(..peers.len())];
            match random.u8(..8) {
                0 => assert_eq!(list.let_in(&peer), model.remove(&peer)),
                1 => list.add_invitation(random.u32(..)),
                _ if model.contains(&peer) || model.len() < REMOVED_DEVICES => {
                    assert!(list.add(peer, u64::MAX) && list.invitations().is_empty());
                    model.insert(peer);
                }
                _ => {
                    assert!(!list.add(peer, 0));
                    refusals += 1;
                }
            }
            if step % REMOVED_DEVICES == 0 {
                let (loaded, is_damaged) = RemovedDevices::parse(list.text().as_bytes());
                assert!(!is_damaged && loaded.text() == list.text());
                list = loaded;
            }
        }
        assert!(refusals > 0 && list.peers().iter().eq(&model));
    }

    #[test]
    fn a_device_stays_removed_if_its_time_or_another_line_is_damaged() {
        let peer = PeerId::random();
        for lines in [format!("device {peer}"), format!("device {peer} x\n"), format!("?\ndevice {peer} 7\n")]
        {
            let (list, is_damaged) = RemovedDevices::parse(format!("{HEADER}\n{lines}").as_bytes());
            assert!(is_damaged && list.was_removed_before(&peer, Timestamp::from_ms(8)), "{lines}");
        }
    }
}
