//! What the contacts and permissions need of the subsystems that stand on the rooms.

use std::time::SystemTime;

use libp2p::PeerId;
use warren_model::{
    PeerName, Room, Timestamp, features, grantee::Grantee, naming::Naming, removed::RemovedDevices,
    room_members::RoomMembers,
};

use crate::{
    api::{Holder, Refusal},
    contacts::Paired,
    settings::{Config, FileRule, contacts::ContactList},
};

/// Resolves the names of members and leaves for the contacts, and enforces the permissions for files. The
/// defaults are those of a node without rooms.
pub(super) trait ContactHooks {
    fn members(&self) -> &dyn RoomMembers {
        &NoRooms
    }

    /// Returns the time of day, as far as this node knows it.
    fn time(&self) -> Timestamp {
        Timestamp::from_wall(SystemTime::now())
    }

    /// Returns a time that is not before that of any message which this node has accepted.
    fn latest_time(&self) -> Timestamp {
        self.time()
    }

    /// Returns the devices that the rosters of all known rooms list as removed, each with the time of its removal.
    fn roster_removals(&self) -> Vec<(PeerId, Timestamp)> {
        Vec::new()
    }

    /// Returns each joined private room with its listed members, apart from this node.
    fn listed_members(&self) -> Vec<(Room, Vec<PeerId>)> {
        Vec::new()
    }

    /// Whether a member is online in a private room, and no peer within reach knows a later key of that room.
    fn is_online_with_current_key(&self, _: &Room, _: &PeerId) -> bool {
        false
    }

    /// Resolves the device that gets a permission, and returns it with the names in rosters on which that
    /// depends. `contact` is the contact whose name looks like `name`.
    fn grantee(
        &mut self,
        name: &PeerName,
        contact: Option<PeerId>,
        contacts: &Paired,
    ) -> Result<Option<(PeerId, Vec<Naming>)>, Refusal> {
        let Some(peer) = contact else { return Ok(None) };
        contacts.check_spelling(name, &peer)?;
        Ok(Some((peer, Vec::new())))
    }

    /// Resolves a word to a device that was removed from a roster.
    fn removed_device(&mut self, _word: &str) -> Option<PeerId> {
        None
    }

    /// Checks that the members of a room can be given a permission.
    fn check_room(&self, _: &Room) -> Result<(), Refusal> {
        Err(Refusal::NotBuilt(features::ROOMS.noun))
    }

    /// Adds a peer's names as a member and as a leaf, and the warning about jobs.
    fn describe(&self, _: &mut Holder) {}

    /// Returns the number of unfinished transfers from and to a peer.
    fn transfer_count(&self, _: &PeerId) -> usize {
        0
    }

    /// Applies the names of the contacts, and the rules for files.
    fn set_contacts(&mut self, _: &ContactList, _: &[FileRule]) {}

    /// Applies the list of removed devices to what arrives through other nodes.
    fn set_removed(&mut self, _: &RemovedDevices) {}

    /// Applies the settings for whose messages this node accepts.
    fn configure_authors(&mut self, _: &Config) {}

    /// Cancels the transfers from a grantee that were accepted automatically, and that the user would have to
    /// accept now.
    fn cancel_automatic_transfers(&mut self, _: &Grantee) {}

    /// Cancels all transfers with a peer. Also forgets that the user has addressed the peer, because such a
    /// peer may write to this node even without a common room.
    fn cut_off(&mut self, _: PeerId) {}
}

/// Stands in for the rooms in a build without them.
pub(super) struct NoRooms;

impl RoomMembers for NoRooms {}

impl ContactHooks for NoRooms {}
