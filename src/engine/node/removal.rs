//! Carries out `warren remove NAME` without a room, which shuts a lost device out of this node.
//!
//! For a local client, the command ends all that the device has here. For the page and for operators, it only
//! removes the device from rooms.

use std::sync::Arc;

use libp2p::PeerId;

use super::{
    Node,
    client::{Client, Origin},
};
use crate::{
    base::{
        features::{self, Optional},
        model::{PeerName, Room},
    },
    engine::{
        api::{
            Answer, HAS_REMOVAL, Refusal, after_writes, reply,
            roster::{Removal, RemoveOptions},
        },
        settings::{Grantee, contacts::Grant},
    },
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
        let mut writes = vec![self.contacts.stored().file().written()];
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
            return Err(Refusal::NotAMember(local));
        }
        let leaves = self.with_rooms(|rooms, node| rooms.check_removal(&peers, origin, node));
        let leaves = leaves.transpose()?.unwrap_or_default();
        if options.keeps_invitation && leaves.is_empty() {
            return Err(no_leaf(name));
        }
        if origin == Origin::Local {
            for peer in &peers {
                self.with_contacts(|contacts, cx| contacts.end_access(*peer, &mut removal, cx));
            }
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
        let mut reasons =
            if origin == Origin::Local { self.remaining_permissions(peers, &removal) } else { Vec::new() };
        if !removal.has_ended_anything() && reasons.is_empty() {
            // A local client may repeat a removal, for example after it has fixed the configuration.
            let is_repeated = origin == Origin::Local && peers.iter().any(|peer| self.was_removed(peer));
            let has_dropped = removal.forwards + removal.direct_messages > 0;
            let failure = match (refusals.first(), removal.other_rooms.first()) {
                (Some((_, refusal)), _) => Some(refusal.clone()),
                _ if is_repeated => None,
                (None, Some(other)) => Some(Refusal::NotOwner(other.room.clone())),
                (None, None) => (!has_dropped).then_some(Refusal::NotAMember(removal.peer)),
            };
            return match failure {
                Some(refusal) if !has_dropped => Err(refusal),
                // Even the answer to a failed removal has to list what it has dropped.
                failure => Ok(Removal { failure, ..removal }),
            };
        }
        reasons.extend(refusals.iter().map(|(room, refusal)| format!("it is still in '{room}': {refusal}")));
        if !reasons.is_empty() {
            removal.failure =
                Some(Refusal::Contact(format!("the removal is incomplete: {}", reasons.join("; "))));
        }
        Ok(removal)
    }

    /// Describes each permission that no command at this node can end.
    fn remaining_permissions(&self, peers: &[PeerId], removal: &Removal) -> Vec<String> {
        let mut reasons = Vec::new();
        for holder in removal.holders.iter().filter(|holder| !holder.configured.is_empty()) {
            reasons.push(format!(
                "{} keeps these permissions until you take them out of this node's options or configuration file: {}",
                holder.grantee,
                holder.configured.join(", ")
            ));
        }
        match self.rooms.get() {
            Some(rooms) => reasons.append(&mut rooms.remaining_permissions(peers, removal)),
            // The device may be in a room of a larger build, whose permissions apply again after a change of build.
            None => {
                let grants = &self.contacts.stored().list().permissions;
                if let Some(Grant { to, .. }) =
                    grants.iter().find(|grant| matches!(grant.to, Grantee::Room(_)))
                {
                    reasons.push(format!(
                        "this build cannot remove it from {to}, whose permissions a build with rooms gives again; \
                         revoke them with \"warren allow --undo '{to}'\""
                    ));
                }
            }
        }
        reasons
    }

    /// Whether a peer was removed from a room or from the contacts.
    fn was_removed(&self, peer: &PeerId) -> bool {
        self.rooms.get().is_some_and(|rooms| rooms.was_removed(peer))
            || self.contacts.stored().list().former.iter().any(|(_, former)| former == peer)
    }
}

pub(super) fn no_leaf(name: &PeerName) -> Refusal {
    Refusal::Private(format!("'{name}' is no leaf of this node; 'warren members' lists those"))
}
