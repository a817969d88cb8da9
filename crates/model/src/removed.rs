//! The devices that `warren remove` has shut out of this node, and the format of their file.
//! `node/contacts/shutting_out.rs` stores and enforces the list.
//!
//! ```text
//! warren removed 1
//! device PEER TIME            removed at this time, in milliseconds since 1970
//! invitation NUMBER           made by this node's user since the latest removal
//! restored STAGE              new, waiting, trusting or a TIME: see `Restore`
//! excused PEER TIME           at a restored node, its removals from rosters up to this time do not shut it out
//! ```

use libp2p::PeerId;
use warren_base::{
    flat::{FlatMap, FlatSet},
    text_input,
};

use crate::{PeerName, Timestamp, limits::PEER_ID_CHARS};

/// The name of the state file.
pub const FILE: &str = "removed";

/// The name of a second file with the same text, which counts while the first is missing, damaged or unreadable.
pub const COPY_FILE: &str = "removed.copy";

/// Why this node sends nothing to a removed device.
pub const REFUSAL: &str =
    "that device was removed from this node; 'warren allow' or a pairing lets it in again";

const HEADER: &str = "warren removed 1";

/// Maximum number of removed devices, at about 100 bytes each in memory. A further one is refused, since
/// forgetting a device would let it in.
pub const REMOVED_DEVICES: usize = 1024;

/// Maximum number of invitations that let a removed device in, which is as many as a room can have open. The
/// oldest one is forgotten, and then lets no removed device in.
const INVITATIONS: usize = 64;

/// Maximum size of the file.
pub const FILE_BYTES: u64 = 256 * 1024;

// Apart from a peer ID, a line takes less than 32 bytes.
const _: () = assert!((2 + 2 * REMOVED_DEVICES + INVITATIONS) * (PEER_ID_CHARS + 32) < FILE_BYTES as usize);

/// The devices that get nothing from this node.
#[derive(Clone, Debug, Default)]
pub struct RemovedDevices {
    /// When each device was removed, in milliseconds since 1970.
    devices: FlatMap<PeerId, u64>,
    /// The numbers of the invitations that let a removed device in again. No removed device can have had one of
    /// them when it was lost.
    invitations: Vec<u32>,
    /// Set if this node was restored from a backup, which lacks the later removals.
    restore: Option<Restore>,
    /// For at most [`REMOVED_DEVICES`] devices, the time of the latest removal from a roster that the backup knew.
    /// It is [`LET_IN`] for a device that the user has let in since the restore.
    excused: FlatMap<PeerId, u64>,
    /// The members that have no permissions for now, since a restored node has yet to hear whether they were removed.
    /// They are not stored.
    pub doubted: FlatSet<PeerId>,
}

/// Which removals from rosters may have been made at this node between its backup and its restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Restore {
    /// The node has not run since, so its rosters are still those of the backup.
    New,
    /// The node has yet to hear from the other members, so any removal that the backup did not know.
    Waiting,
    /// Like `Waiting`, but no member is doubted any more.
    Trusting,
    /// Those up to this time, at which the wait ended.
    Until(u64),
}

/// The time that excuses all removals of a device.
const LET_IN: u64 = u64::MAX;

impl RemovedDevices {
    /// Parses the file. Also returns whether it is damaged.
    pub fn parse(bytes: &[u8]) -> (Self, bool) {
        let mut list = RemovedDevices::default();
        let is_intact = text_input::read_lines(bytes, HEADER, &mut |line| list.add_line(line));
        (list, !is_intact)
    }

    /// Builds the list from the bytes of [`FILE`] and [`COPY_FILE`], as far as those could be read.
    pub fn from_files(file: Option<&[u8]>, copy: Option<&[u8]>) -> Self {
        let (mut list, is_damaged) = Self::parse(file.unwrap_or_default());
        if is_damaged && let Some(copy) = copy {
            let rest = std::mem::replace(&mut list, Self::parse(copy).0);
            // Both files had the same devices, so they fit.
            let _ = list.add_all(&rest);
        }
        list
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
            "restored" => {
                self.restore = Some(match rest {
                    "new" => Restore::New,
                    "trusting" => Restore::Trusting,
                    _ => rest.parse().map_or(Restore::Waiting, Restore::Until),
                });
                Some(())
            }
            "excused" => {
                let (peer, time) = rest.split_once(' ')?;
                let Ok(PeerName::Id(peer)) = peer.parse() else { return None };
                time.parse().ok().map(|time_ms| self.excuse(peer, time_ms))
            }
            _ => None,
        }
    }

    /// Returns the content of the file.
    pub fn text(&self) -> String {
        let mut text = format!("{HEADER}\n");
        for (peer, time_ms) in self.devices.iter() {
            text += &format!("device {peer} {time_ms}\n");
        }
        for number in &self.invitations {
            text += &format!("invitation {number}\n");
        }
        match self.restore {
            None => {}
            Some(Restore::New) => text += "restored new\n",
            Some(Restore::Waiting) => text += "restored waiting\n",
            Some(Restore::Trusting) => text += "restored trusting\n",
            Some(Restore::Until(time_ms)) => text += &format!("restored {time_ms}\n"),
        }
        for (peer, time_ms) in self.excused.iter() {
            text += &format!("excused {peer} {time_ms}\n");
        }
        text
    }

    pub fn has(&self, peer: &PeerId) -> bool {
        self.devices.contains_key(peer)
    }

    pub fn is_empty(&self) -> bool {
        self.devices.is_empty()
    }

    pub fn peers(&self) -> FlatSet<PeerId> {
        self.devices.keys().copied().collect()
    }

    /// Whether a device was removed before `time`.
    pub fn was_removed_before(&self, peer: &PeerId, time: Timestamp) -> bool {
        self.devices.get(peer).is_some_and(|removed_ms| *removed_ms < time.ms())
    }

    /// Returns the numbers of the invitations that let a removed device in again.
    pub fn invitations(&self) -> &[u32] {
        &self.invitations
    }

    /// Adds a device, which keeps the time of an earlier removal. Returns `false` if the list is full.
    #[must_use]
    pub fn add(&mut self, peer: PeerId, time_ms: u64) -> bool {
        // The device may have any invitation that was made so far.
        self.invitations.clear();
        if !self.has(&peer) && self.devices.len() < REMOVED_DEVICES {
            self.devices.insert(peer, time_ms);
        }
        self.has(&peer)
    }

    /// Adds the devices of another list. Returns `false` if some do not fit.
    #[must_use]
    pub fn add_all(&mut self, other: &RemovedDevices) -> bool {
        other.devices.iter().all(|(peer, time_ms)| self.add(*peer, *time_ms))
    }

    /// Takes a device off the list, and returns whether it was removed or doubted.
    pub fn let_in(&mut self, peer: &PeerId) -> bool {
        let was_removed = self.devices.remove(peer).is_some();
        let was_doubted = self.doubted.remove(peer);
        if (was_removed || was_doubted) && self.is_restored() {
            self.excuse(*peer, LET_IN);
        }
        was_removed || was_doubted
    }

    /// Marks the list as that of a backup which is being restored.
    pub fn begin_restore(&mut self) {
        self.restore = Some(Restore::New);
        self.excused = FlatMap::default();
        // A device that was removed since may have any of them.
        self.invitations.clear();
    }

    pub fn is_restored(&self) -> bool {
        self.restore.is_some()
    }

    /// Whether this node was restored, and has yet to hear from the other members of its rooms.
    pub fn is_waiting(&self) -> bool {
        matches!(self.restore, Some(Restore::New | Restore::Waiting | Restore::Trusting))
    }

    /// Whether this node still waits, but doubts no member any more.
    pub fn is_trusting(&self) -> bool {
        self.restore == Some(Restore::Trusting)
    }

    /// Ends the doubts, but not the wait.
    pub fn begin_trusting(&mut self) {
        self.restore = Some(Restore::Trusting);
    }

    /// Ends the wait, so that removals from rosters after `time` shut nobody out.
    pub fn end_wait(&mut self, time: Timestamp) {
        self.restore = Some(Restore::Until(time.ms()));
    }

    /// Records the removals in the rosters as known to the backup, if this is the first call since a restore.
    /// Returns whether it is.
    pub fn note_backup(&mut self, removals: &[(PeerId, Timestamp)]) -> bool {
        if self.restore != Some(Restore::New) {
            return false;
        }
        self.restore = Some(Restore::Waiting);
        for (peer, time) in removals {
            self.excuse(*peer, time.ms());
        }
        true
    }

    /// Whether a removal from a roster may have shut a device out before a restore, and does not do so now.
    pub fn has_forgotten(&self, peer: &PeerId, time: Timestamp) -> bool {
        let is_before_restore = match self.restore {
            None | Some(Restore::New) => false,
            Some(Restore::Waiting | Restore::Trusting) => true,
            Some(Restore::Until(until_ms)) => time.ms() <= until_ms,
        };
        is_before_restore && !self.has(peer) && self.excused.get(peer) < Some(&time.ms())
    }

    /// Whether the user has let a device in since the restore.
    pub fn was_let_in(&self, peer: &PeerId) -> bool {
        self.excused.get(peer) == Some(&LET_IN)
    }

    /// Excuses a device's removals up to a time. Beyond the limit, the device is rather shut out.
    fn excuse(&mut self, peer: PeerId, time_ms: u64) {
        if self.excused.len() < REMOVED_DEVICES || self.excused.contains_key(&peer) {
            let excused_ms = self.excused.get_or_insert(peer, time_ms);
            *excused_ms = time_ms.max(*excused_ms);
        }
    }

    pub fn add_invitation(&mut self, number: u32) {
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
    fn a_restore_counts_the_removals_between_the_backup_and_the_end_of_the_wait() {
        let [known, let_in, other] = [(); 3].map(|()| PeerId::random());
        let at = Timestamp::from_ms;
        let reloaded = |list: &RemovedDevices| RemovedDevices::from_files(None, Some(list.text().as_bytes()));
        let mut list = RemovedDevices::default();
        assert!(!list.note_backup(&[]) && !list.has_forgotten(&other, at(1)));
        list.begin_restore();
        list = reloaded(&list);
        assert!(list.note_backup(&[(known, at(10))]));
        list = reloaded(&list);
        assert!(!list.note_backup(&[(other, at(20))]) && list.has_forgotten(&other, at(99)));
        assert!(list.add(let_in, 20) && list.let_in(&let_in));
        list.begin_trusting();
        list = reloaded(&list);
        assert!(list.is_trusting() && list.has_forgotten(&other, at(99)));
        list.end_wait(at(30));
        list = reloaded(&list);
        for time in 0..40 {
            let counts = [known, let_in, other].map(|peer| list.has_forgotten(&peer, at(time)));
            assert_eq!(counts, [(11..=30).contains(&time), false, time <= 30], "{time}");
        }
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
