//! The keeper list: the part of a notice that a keeper needs in order to shut out the holders of an expired
//! invitation. It has the members' peer IDs and the open invitations, without names or secrets.
//!
//! Those holders have the room's key, so a keeper cannot take a member's word for the list. The owner signs
//! the list with each notice, and any member passes it on.

use libp2p::PeerId;
use prost::Message as _;

use super::{Access, KeeperView, View};
use crate::{
    Admission, limits,
    lineage::is_signed,
    notice::{Member, State},
};

/// A keeper list as a member sends it.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SignedKeeperList {
    /// An encoded [`State`].
    #[prost(bytes = "vec", tag = "1")]
    list: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    signature: Vec<u8>,
}

impl Access {
    /// Returns the keeper list of the current notice, if this node is a member and the owner has signed one.
    pub(crate) fn signed_keeper_list(&self) -> Option<SignedKeeperList> {
        let state = &self.member_view()?.state;
        let signature = state.keeper_signature.clone();
        (!signature.is_empty()).then(|| SignedKeeperList { list: state.keeper_list(), signature })
    }

    /// Whether this node is a keeper, and lacks the list of the current notice.
    pub(crate) fn lacks_keeper_list(&self) -> bool {
        self.keeper_view().is_some_and(|view| view.list.sender != self.revision.sender)
    }

    /// Adopts a keeper list if it is that of the current notice. Returns whether it did.
    pub(crate) fn accept_keeper_list(&mut self, signed: &SignedKeeperList) -> bool {
        let message = State::keeper_list_message(&self.revision.sender, &signed.list);
        if !self.lacks_keeper_list() || !is_signed(&self.owners_key, &message, &signed.signature) {
            return false;
        }
        let (View::Keeper(view), Ok(list)) = (&mut self.view, State::decode(&*signed.list)) else {
            return false;
        };
        view.list = State { sender: self.revision.sender.clone(), ..list };
        true
    }

    /// Encodes a keeper's list for the file of private rooms. It is empty for a member.
    pub(crate) fn encode_keeper_list(&self) -> Vec<u8> {
        self.keeper_view().map(|view| view.list.encode_to_vec()).unwrap_or_default()
    }

    /// Restores the result of [`Self::encode_keeper_list`].
    pub(crate) fn restore_keeper_list(&mut self, encoded: &[u8]) {
        if let View::Keeper(view) = &mut self.view {
            view.list = State::decode(encoded).unwrap_or_default();
        }
    }

    /// Returns the peers that this node, as a keeper, knows as members.
    pub(crate) fn members_at_keeper(&self) -> Vec<PeerId> {
        let Some(view) = self.keeper_view() else { return Vec::new() };
        let mut members: Vec<PeerId> = view.list.members.iter().filter_map(Member::peer_id).collect();
        for (peer, invitation) in &view.newcomers {
            let is_open = view.list.open_invitations().any(|open| open.number() == *invitation);
            if is_open && !self.expiries.is_invalid(*invitation) {
                members.push(*peer);
            }
        }
        members
    }

    /// Records a peer whose admission this node, as a keeper, has verified. A full list drops its oldest entry.
    pub(crate) fn add_newcomer_at_keeper(&mut self, peer: &PeerId, proof: &Admission) {
        let View::Keeper(view) = &mut self.view else { return };
        view.newcomers.retain(|(other, _)| other != peer);
        if view.newcomers.len() >= limits::PRIVATE_MEMBERS {
            view.newcomers.remove(0);
        }
        view.newcomers.push((*peer, proof.invitation));
    }

    fn keeper_view(&self) -> Option<&KeeperView> {
        match &self.view {
            View::Member(_) => None,
            View::Keeper(view) => Some(view),
        }
    }
}

impl View {
    /// Returns a member's roster, or a keeper's list.
    pub(super) fn roster_or_list(&self) -> &State {
        match self {
            View::Member(view) => view.roster(),
            View::Keeper(view) => &view.list,
        }
    }
}
