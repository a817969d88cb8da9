//! Answers the questions of the contacts, and applies their permissions to the transfers of files.

use libp2p::PeerId;
use warren_model::{
    PeerName, Room, Timestamp, features, grantee::Grantee, naming::Naming, removed::RemovedDevices,
    room_members::RoomMembers,
};
use warren_private::PrivateError;

use super::{RoomServices, settings};
use crate::{
    api::{Holder, Refusal},
    contacts::Paired,
    directory::leaves::LeafList,
    node::contact_hooks::ContactHooks,
    settings::{Config, FileRule, contacts::ContactList},
};

impl ContactHooks for RoomServices {
    fn members(&self) -> &dyn RoomMembers {
        &self.rooms
    }

    fn time(&self) -> Timestamp {
        self.rooms.clocks().time()
    }

    fn latest_time(&self) -> Timestamp {
        self.rooms.clocks().hybrid().now()
    }

    fn roster_removals(&self) -> Vec<(PeerId, Timestamp)> {
        self.rooms.membership().private().roster_removals()
    }

    fn listed_members(&self) -> Vec<(Room, Vec<PeerId>)> {
        let membership = self.rooms.membership();
        let mut rooms = Vec::new();
        for room in membership.room_names() {
            if let Some(access) = membership.private().get(room) {
                let mut members = access.listed();
                members.retain(|peer| *peer != membership.local());
                rooms.push((room.clone(), members));
            }
        }
        rooms
    }

    fn is_online_with_current_key(&self, room: &Room, peer: &PeerId) -> bool {
        self.rooms.membership().private().is_confirmed(room) && self.rooms.is_online(room, peer) == Some(true)
    }

    fn grantee(
        &mut self,
        name: &PeerName,
        contact: Option<PeerId>,
        contacts: &Paired,
    ) -> Result<Option<(PeerId, Vec<Naming>)>, Refusal> {
        let directory = self.directory();
        let found = match contact {
            _ if !features::PAIRING.is_built => None,
            Some(peer) => Some((peer, Vec::new())),
            None => directory.grantee(name, contacts.list())?,
        };
        if let Some((peer, _)) = &found {
            directory.check_spelling(name, &[*peer])?;
        }
        Ok(found)
    }

    fn removed_device(&mut self, word: &str) -> Option<PeerId> {
        if features::PAIRING.is_built { self.directory().removed_device(&word.parse().ok()?) } else { None }
    }

    fn check_room(&self, room: &Room) -> Result<(), Refusal> {
        let membership = self.rooms.membership();
        if !features::PAIRING.is_built || !membership.is_private(room) {
            Err(PrivateError::NotPrivate(room.clone()).into())
        } else if membership.privacy().is_keeper_of(room) || membership.leaf(room).is_some() {
            Err(Refusal::Contact(format!(
                "this node does not know the members of '{room}', since it is only a keeper or a leaf there; give the \
                 permission to a contact or a peer ID"
            )))
        } else {
            Ok(())
        }
    }

    fn describe(&self, holder: &mut Holder) {
        if features::EXEC.is_built
            && holder.permissions.iter().chain(&holder.configured).any(|permission| permission == "exec")
        {
            holder.warning = self.boards.get().map(|boards| boards.warning().into());
        }
        if features::PRIVATE.is_built
            && let Grantee::Peer(peer) = &holder.grantee
        {
            holder.device =
                self.rooms.membership().names().device_name(peer).map(|name| name.whole().clone());
            holder.leaf = self.leaves.names_of(peer).map(|(group, name)| format!("{group}/{name}"));
        }
    }

    fn transfer_count(&self, peer: &PeerId) -> usize {
        self.transfers.get().map_or(0, |transfers| transfers.unfinished_count(peer))
    }

    fn set_contacts(&mut self, list: &ContactList, file_rules: &[FileRule]) {
        if features::PAIRING.is_built {
            let names = list.contacts.iter().map(|contact| (contact.peer, contact.name.clone()));
            self.rooms.membership_mut().names_mut().set_contacts(names);
        }
        self.transfers.with(|transfers| transfers.configure(file_rules, &self.rooms));
    }

    fn set_removed(&mut self, removed: &RemovedDevices) {
        self.rooms.membership_mut().private_mut().set_removed(removed.clone());
    }

    fn configure_authors(&mut self, config: &Config) {
        if features::MODERATION.is_built {
            self.rooms.configure_authors(&settings::rooms(config));
        }
    }

    fn cancel_automatic_transfers(&mut self, grantee: &Grantee) {
        let cancels_all = false;
        self.transfers.with(|transfers| transfers.cancel(grantee, cancels_all, &self.rooms));
    }

    fn cut_off(&mut self, peer: PeerId) {
        let cancels_all = true;
        self.transfers.with(|transfers| transfers.cancel(&Grantee::Peer(peer), cancels_all, &self.rooms));
        self.seen.unaddress(&peer);
    }
}
