//! Decides which [`Admission`]s this node shows and accepts outside of messages, in the exchange of notices.
//!
//! An *applicant* holds an invitation that [needs an owner](InvitationEntry::needs_owner). It has no key with
//! which it could write, so the exchange is the only place where it can prove its invitation.

use libp2p::PeerId;
use warren_model::{Role, invitation::secret::Ticket};

use super::Access;
use crate::{
    Admission, Identity,
    keys::{PartyKeys, public},
    notice::InvitationEntry,
};

impl Access {
    /// Returns the proof of the invitation by which this node waits to be listed, or to become an owner.
    pub(crate) fn own_admission(&self, own: &Identity) -> Option<Admission> {
        match self.pending_ticket() {
            Some(ticket) => Admission::from_seed(&self.id, &ticket.seed, own).ok(),
            None => self.member_view()?.admission.clone(),
        }
    }

    /// Returns the spare invitation, if it gives this node more access once an owner admits the node by it.
    pub(crate) fn pending_ticket(&self) -> Option<Ticket> {
        let ticket = self.spare_ticket.filter(|ticket| !ticket.is_keeper())?;
        // A keeper cannot see the invitations.
        let Some(view) = self.member_view() else { return Some(ticket) };
        let would_gain = view.admission.is_some() || (ticket.role == Role::Owner && !self.is_owner());
        if !would_gain {
            return None;
        }
        let key = public(&PartyKeys::new(&ticket.seed).ok()?.signer).ok()?;
        let mut open = view.roster().open_invitations();
        open.any(|invitation| invitation.needs_owner() && invitation.signing_key == key).then_some(ticket)
    }

    /// Returns the invitation that a peer has proved, if it is open and has not expired.
    pub(crate) fn valid_invitation(&self, peer: &PeerId, admission: &Admission) -> Option<&InvitationEntry> {
        let invitation = admission.verify(&self.id, peer, self.view.roster_or_list())?;
        (!invitation.is_closed && !self.expiries.is_invalid(invitation.number())).then_some(invitation)
    }
}
