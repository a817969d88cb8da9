//! Carries out `warren remove NAME` without a room, which shuts a lost device out of this node.
//!
//! The command ends all that the device has here. For operators, and for a page that may not grant permissions, it
//! only removes the device from rooms. It fails while the device can read a private room that this node is in.

use std::{sync::Arc, time::SystemTime};

use libp2p::PeerId;
use warren_base::optional::Optional;
use warren_model::{PeerName, Room, Timestamp, features, removed::REMOVED_DEVICES};
use warren_private::PrivateError;
use warren_rooms::RoomError;

use super::{Node, client::Client, contact_hooks::ContactHooks};
use crate::api::{
    Answer, HAS_REMOVAL, Origin, Refusal, after_writes, reply,
    roster::{Removal, RemoveOptions},
};

impl Node {
    /// Removes a device, or all devices of a person. The answer waits until the changes are stored.
    pub(super) fn remove_everywhere(
        &mut self,
        name: &PeerName,
        options: RemoveOptions,
        client: &Client,
    ) -> Result<(), Refusal> {
        if !HAS_REMOVAL {
            return Err(Refusal::NotBuilt(features::PRIVATE.noun));
        }
        let removal = Arc::new(self.run_removal(name, options, client.origin)?);
        let mut writes =
            vec![self.contacts.stored().file().written(), self.contacts.removed_file().written()];
        self.rooms.with(|rooms| writes.append(&mut rooms.removal_writes(&removal)));
        let answer = Answer::Removal(Optional::new(|| removal.clone()));
        let reports_failure = true;
        reply(&after_writes(writes, reports_failure, client.channel()), Ok(answer));
        Ok(())
    }

    /// Resolves a name to one device, or to the devices of one person, also to a removed one.
    pub(super) fn devices_to_remove(&mut self, name: &PeerName) -> Result<Vec<PeerId>, Refusal> {
        let contacts = self.contacts.stored();
        if let Some(rooms) = self.rooms.get_mut() {
            return rooms.directory().devices_anywhere(name, contacts.list());
        }
        let is_called = |former| matches!(name, PeerName::Word(word) if word == former);
        let former = contacts.list().former.iter().rfind(|(former, _)| is_called(former));
        let peer = contacts.resolve(name).or_else(|unknown| former.map(|(_, peer)| *peer).ok_or(unknown))?;
        contacts.check_spelling(name, &peer)?;
        Ok(vec![peer])
    }

    /// Ends as much as possible: a room that refuses the removal must not leave the device its ports.
    fn run_removal(
        &mut self,
        name: &PeerName,
        options: RemoveOptions,
        origin: Origin,
    ) -> Result<Removal, Refusal> {
        let peers = self.devices_to_remove(name)?;
        let first = *peers.first().ok_or(Refusal::WrongAnswer)?;
        let mut removal = Removal::new(first, self.name_of(&first));
        let local = *self.swarm.local_peer_id();
        if peers.contains(&local) {
            return Err(RoomError::NotAMember(local).into());
        }
        let leaves = self.with_rooms(|rooms, node| rooms.check_removal(&peers, origin, node));
        let leaves = leaves.transpose()?.unwrap_or_default();
        if options.keeps_invitation && leaves.is_empty() {
            return Err(no_leaf(name));
        }
        if origin != Origin::Remote {
            let time = self
                .rooms
                .get()
                .map_or_else(|| Timestamp::from_wall(SystemTime::now()), |rooms| rooms.latest_time());
            for peer in &peers {
                self.with_contacts(|contacts, cx| contacts.end_access(*peer, time, &mut removal, cx));
            }
            removal.is_temporary = !self.contacts.removed_file().is_on_disk();
        }
        let refusals = self.with_rooms(|rooms, node| {
            rooms.remove_from_all(&peers, leaves, options, origin, &mut removal, node)
        });
        self.finish_removal(&peers, refusals.transpose()?.unwrap_or_default(), origin, removal)
    }

    /// Notes the access that remains, and decides whether the command has failed. `refusals` has the rooms from
    /// which the peers could not be removed.
    fn finish_removal(
        &mut self,
        peers: &[PeerId],
        refusals: Vec<(Room, Refusal)>,
        origin: Origin,
        mut removal: Removal,
    ) -> Result<Removal, Refusal> {
        for peer in peers {
            removal.holders.extend(self.with_contacts(|contacts, cx| contacts.remaining_access(*peer, cx)));
        }
        let mut reasons = Vec::new();
        if let Some(rooms) = self.rooms.get() {
            if origin == Origin::Remote && removal.rooms.is_empty() {
                let refusal = refusals.into_iter().next().map(|(_, refusal)| refusal);
                return Err(refusal.unwrap_or_else(|| rooms.why_nothing_removed(peers, removal.peer)));
            }
            reasons = rooms.remaining_access(peers, &refusals, &mut removal);
        }
        if origin != Origin::Remote && removal.shut_out.len() < peers.len() {
            reasons.push(format!(
                "it is not shut out, since {REMOVED_DEVICES} devices are already; stop the node, and delete some from its \
                 state file 'removed'"
            ));
        }
        if !reasons.is_empty() {
            removal.failure =
                Some(Refusal::Contact(format!("the removal is incomplete: {}", reasons.join("; "))));
        }
        Ok(removal)
    }
}

pub(super) fn no_leaf(name: &PeerName) -> Refusal {
    Refusal::from(PrivateError::Denied(format!(
        "'{name}' is no leaf of this node; 'warren members' lists those"
    )))
}
