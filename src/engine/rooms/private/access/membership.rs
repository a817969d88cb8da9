//! Decides who belongs to a private room: the members that an owner has *listed* in the room's signed notice,
//! and *newcomers*, which have proved an invitation but are not listed yet.
//!
//! The holders of an *ephemeral* invitation are never listed. They stay newcomers until the invitation
//! expires.
//!
//! An *admission* is a newcomer's proof of its invitation. In the code, `state` is the notice's list of
//! members and invitations. The *roster* is that list merged with the *forks*, which are notices that have
//! lost against a concurrent one.

use libp2p::PeerId;

use super::{Access, Keys, MemberKeys, seconds};
use crate::{
    base::model::{Role, Secret, Timestamp},
    engine::rooms::private::{
        Admission, ClockReading,
        expiries::Review,
        invitation_id, limits,
        notice::{InvitationEntry, Member},
    },
};

/// Once there are this many newcomers, each further one evicts an ephemeral newcomer. Each takes about 300
/// bytes. An evicted newcomer proves its invitation again with its next message.
const MAX_NEWCOMERS: usize = 2 * limits::PRIVATE_MEMBERS;

impl Access {
    /// Whether a peer may send messages now, because it is listed or was invited. A valid `admission` also
    /// records the peer as a newcomer.
    pub fn admits(&mut self, peer: &PeerId, admission: Option<&Admission>, now: Timestamp) -> bool {
        let Keys::Member(keys) = &mut self.keys else { return false };
        let listed = keys.roster().present(peer);
        let is_owner = listed.is_some_and(|listed| listed.is_owner);
        let is_newcomer = keys.newcomers.contains_key(peer);
        let is_admitted = listed.is_some() || is_newcomer;
        // An admission is examined if the peer is neither an owner nor a newcomer yet, or if an ephemeral
        // member has moved to another invitation. `via` is the number of the invitation that admitted it.
        let is_new_admission = |admission: &&Admission| {
            !is_owner && !is_newcomer
                || keys.ephemeral(peer).is_some_and(|known| known.via != admission.invitation)
        };
        let Some(admission) = admission.filter(is_new_admission) else { return is_admitted };
        let is_full = listed.is_none() && keys.is_full();
        let is_open = |invited: &&InvitationEntry| {
            let has_expired = self.expiries.has_expired(invited.number());
            !invited.is_closed && !has_expired.unwrap_or_else(|| invited.has_expired(seconds(now)))
        };
        let invited = admission.invitation(&self.id, peer, keys.roster()).filter(is_open);
        if let Some(invited) =
            invited.filter(|invited| invited.is_ephemeral || !is_full && !keys.is_reserved(invited))
        {
            // A listed member needs an invitation only to become an owner.
            if listed.is_none() || invited.is(Role::Owner) {
                // The newcomer's entry is dated just after the current notice. So it is later than all that
                // this notice says of the peer, and no later than the next notice.
                let changed = self.revision.time.saturating_add(1);
                let newcomer = admission.member(peer, invited.is(Role::Owner), changed);
                if keys.newcomers.len() >= MAX_NEWCOMERS {
                    let other = keys.newcomers.keys().copied().find(|other| keys.ephemeral(other).is_some());
                    keys.newcomers.retain(|peer, _| Some(*peer) != other);
                }
                keys.newcomers.insert(*peer, newcomer);
                keys.index_names();
            }
            return true;
        }
        is_admitted
    }

    /// Whether [`Self::review_expiries`] has anything to do.
    pub(in crate::engine::rooms::private) fn has_expiries(&self) -> bool {
        !self.expiries.is_empty()
            || self
                .member()
                .is_some_and(|keys| keys.roster().open_invitations().any(|invited| invited.is_ephemeral))
    }

    /// Checks which ephemeral invitations have expired, and forgets their holders. Returns the result of the
    /// check, and those holders.
    pub(in crate::engine::rooms::private) fn review_expiries(
        &mut self,
        clock: ClockReading,
    ) -> (Review, Vec<PeerId>) {
        let Keys::Member(keys) = &mut self.keys else { return Default::default() };
        let review = self.expiries.review(keys.roster(), clock);
        let mut expired = Vec::new();
        if review.has_changed {
            let has_expired = |new: &Member| self.expiries.has_expired(new.via) == Some(true);
            expired.extend(keys.newcomers.iter().filter(|(_, new)| has_expired(new)).map(|(peer, _)| *peer));
            keys.newcomers.retain(|_, new| !has_expired(new));
            keys.index_names();
        }
        (review, expired)
    }

    /// Returns the number of the invitation with which this node sends, or `None` if the node is listed.
    pub(crate) fn own_invitation(&self) -> Option<u32> {
        Some(self.member()?.admission.as_ref()?.invitation)
    }

    /// Returns when the invitation with which this node sends expires, in seconds since 1970.
    pub(super) fn own_expiry(&self) -> Option<u32> {
        let own = self.own_invitation()?;
        Some(self.member()?.state.open_invitations().find(|invited| invited.number() == own)?.expires)
    }

    /// Whether an admission names an invitation that makes its holder an owner.
    pub(crate) fn is_for_owner(&self, admission: &Admission) -> bool {
        let mut invitations = self.member().into_iter().flat_map(|keys| &keys.roster().invitations);
        invitations.any(|invited| invited.number() == admission.invitation && invited.is(Role::Owner))
    }

    /// Whether this node sends with its invitation, and needs an owner to list it.
    pub(crate) fn awaits_listing(&self) -> bool {
        self.member().is_some_and(|keys| keys.admission.is_some() && keys.owner.is_none())
    }

    /// Whether the invitation with which this node sends has expired.
    pub(crate) fn has_invitation_expired(&self, now: Timestamp) -> bool {
        let Some(MemberKeys { admission: Some(admission), state, .. }) = self.member() else { return false };
        let mut own = state.invitations.iter().filter(|invited| invited.number() == admission.invitation);
        let has_expired = self.expiries.has_expired(admission.invitation);
        has_expired.unwrap_or_else(|| own.any(|invited| invited.has_expired(seconds(now))))
    }

    /// Whether an invitation for `role` would give this node more access than it has. The lowest role is the
    /// *keeper*, which stores the room's messages but cannot read them.
    pub(in crate::engine::rooms::private) fn would_gain(&self, role: Role, now: Timestamp) -> bool {
        match role {
            Role::Owner => !self.is_owner(),
            Role::Member => self.is_keeper() || self.awaits_listing() && self.has_invitation_expired(now),
            Role::Keeper => false,
        }
    }

    /// Whether the roster lists the invitation with this secret as closed.
    pub(in crate::engine::rooms::private) fn has_closed(&self, secret: &Secret) -> bool {
        let Some(keys) = self.member() else { return false };
        let Ok(id) = invitation_id(secret) else { return false };
        keys.roster().invitations.iter().any(|invited| invited.is_closed && invited.number() == id.0)
    }

    /// Whether an open invitation expires between `before` and `now`, in seconds since 1970. Invitations with
    /// the default lifetime (`lifetime` 0) do not count.
    pub(in crate::engine::rooms::private) fn has_lifetime_ended(&self, before: u32, now: u32) -> bool {
        let mut open = self.member().into_iter().flat_map(|keys| keys.state.open_invitations());
        open.any(|invited| invited.lifetime != 0 && invited.has_expired(now) && !invited.has_expired(before))
    }

    /// Returns how many members the state lists as present, and how many as removed.
    pub(crate) fn entries(&self) -> (usize, usize) {
        let Some(MemberKeys { state, .. }) = self.member() else { return (0, 0) };
        let present = state.current_members().count();
        (present, state.members.len() - present)
    }

    /// Whether this node owns a room that has open invitations, but is too full to list their holders.
    pub(crate) fn is_full_with_open_invitations(&self) -> bool {
        self.member().filter(|keys| keys.owner.is_some()).is_some_and(|keys| {
            keys.is_full()
                && keys
                    .roster()
                    .open_invitations()
                    .any(|invited| !invited.is(Role::Keeper) && !invited.is_ephemeral)
        })
    }

    /// Whether a peer was allowed to send a message at the past `time`. Unlike `admits`, this records
    /// nothing.
    pub fn admitted(&self, peer: &PeerId, admission: Option<&Admission>, time: Timestamp) -> bool {
        let Some(keys) = self.member() else { return false };
        let was_over = |invited: &InvitationEntry| {
            let is_over = invited.is_closed || self.expiries.has_expired(invited.number()) == Some(true);
            invited.is_ephemeral && is_over && invited.has_expired(seconds(time))
        };
        match keys.roster().member(peer) {
            Some(listed) => !listed.is_removed || time.bits() < listed.changed,
            None => {
                keys.newcomers.contains_key(peer)
                    || admission
                        .and_then(|proof| proof.invitation(&self.id, peer, keys.roster()))
                        .is_some_and(|invited| !was_over(invited))
            }
        }
    }

    /// Whether this node is an owner and should issue a new notice: to list or name members, close expired
    /// invitations, merge forks, or add the recovery code. `time` is in seconds since 1970.
    pub fn is_untidy(&self, time: u32) -> bool {
        self.member().filter(|keys| keys.owner.is_some()).is_some_and(|keys| {
            keys.awaiting_listing().next().is_some()
                || keys.roster().open_invitations().any(|invited| invited.has_expired(time))
                || !keys.forks.is_empty()
                || keys.roster().members_lacking_names().next().is_some()
                || keys.lacks_code(&self.lineage)
        })
    }

    /// Whether any peer other than this node waits to be listed.
    pub(crate) fn has_other_newcomers(&self, own: &PeerId) -> bool {
        self.member().is_some_and(|keys| keys.awaiting_listing().any(|(peer, _)| peer != own))
    }

    /// Returns all members that owners have listed.
    pub fn listed(&self) -> Vec<PeerId> {
        self.listed_entries().filter_map(Member::peer_id).collect()
    }

    /// Returns the listed owners.
    pub(crate) fn owners(&self) -> impl Iterator<Item = PeerId> {
        self.listed_entries().filter(|member| member.is_owner).filter_map(Member::peer_id)
    }

    /// Returns the entries of the listed members that are not removed. A keeper knows none.
    fn listed_entries(&self) -> impl Iterator<Item = &Member> {
        self.member().into_iter().flat_map(|keys| keys.roster().current_members())
    }

    /// Whether a peer is listed.
    pub fn lists(&self, peer: &PeerId) -> bool {
        self.member().is_some_and(|keys| keys.roster().present(peer).is_some())
    }

    /// Whether a peer is listed, or is a newcomer that the next notice will list.
    pub(crate) fn is_lasting_member(&self, peer: &PeerId) -> bool {
        self.lists(peer)
            || self
                .member()
                .is_some_and(|keys| keys.newcomers.contains_key(peer) && keys.ephemeral(peer).is_none())
    }

    /// Whether a peer is listed, or needs no listing since it is ephemeral.
    pub(crate) fn includes(&self, peer: &PeerId) -> bool {
        self.lists(peer) || self.member().is_some_and(|keys| keys.ephemeral(peer).is_some())
    }

    /// Whether this node is an ephemeral member.
    pub(crate) fn is_ephemeral(&self) -> bool {
        self.member().is_some_and(|keys| {
            keys.admission.as_ref().is_some_and(|own| keys.roster().is_ephemeral(own.invitation))
        })
    }

    /// Whether nodes that are not listed may have the room's messages: keepers, or ephemeral members.
    pub(crate) fn has_unlisted_holders(&self) -> bool {
        self.has_keeper()
            || self
                .member()
                .is_some_and(|keys| keys.state.open_invitations().any(|invited| invited.is_ephemeral))
    }

    /// Forgets the ephemeral members that are not online, and returns them.
    pub(crate) fn release(&mut self, is_online: &dyn Fn(&PeerId) -> bool) -> Vec<PeerId> {
        let Keys::Member(keys) = &mut self.keys else { return Vec::new() };
        let gone: Vec<PeerId> = keys
            .newcomers
            .keys()
            .filter(|peer| !is_online(peer) && keys.ephemeral(peer).is_some())
            .copied()
            .collect();
        for peer in &gone {
            keys.newcomers.remove(peer);
            keys.names.remove(peer);
        }
        gone
    }

    /// Whether a peer has the permissions of a member. An owner grants them to a newcomer at once, since it
    /// is about to list it. Other members wait for the listing, unless the newcomer is ephemeral. Nobody has
    /// them while the key that signed the notice has a successor or is disputed.
    pub(crate) fn grants(&self, peer: &PeerId) -> bool {
        self.member().filter(|keys| keys.is_undisputed()).is_some_and(|keys| {
            self.includes(peer) || keys.owner.is_some() && keys.newcomers.contains_key(peer)
        })
    }

    /// Returns the listed and the ephemeral peers that have the permissions of a member.
    pub(crate) fn grantees(&self) -> Vec<PeerId> {
        let Some(keys) = self.member().filter(|keys| keys.is_undisputed()) else { return Vec::new() };
        let mut all = self.listed();
        all.extend(keys.newcomers.keys().filter(|peer| keys.ephemeral(peer).is_some()));
        all
    }

    /// Returns the other members and newcomers that joined with the same invitation as `peer`, or an empty
    /// list if `peer` is ephemeral. Returns `None` if `peer` is neither listed nor a newcomer.
    pub fn companions(&self, peer: &PeerId) -> Option<Vec<PeerId>> {
        let keys = self.member()?;
        let all: Vec<&Member> = keys.roster().current_members().chain(keys.newcomers.values()).collect();
        let bytes = peer.to_bytes();
        let via = all.iter().find(|member| member.peer == bytes)?.via;
        let same_invitation = all.iter().filter(|member| {
            member.via == via && via != 0 && keys.ephemeral(peer).is_none() && member.peer != bytes
        });
        Some(same_invitation.filter_map(|member| member.peer_id()).collect())
    }
}

impl MemberKeys {
    /// Returns the newcomers that wait for an owner to list them.
    pub(super) fn awaiting_listing(&self) -> impl Iterator<Item = (&PeerId, &Member)> {
        self.newcomers.iter().filter(|(_, new)| !self.roster().is_ephemeral(new.via))
    }

    /// Returns the entry of a peer, if it is an ephemeral newcomer.
    pub(super) fn ephemeral(&self, peer: &PeerId) -> Option<&Member> {
        self.newcomers.get(peer).filter(|new| self.roster().is_ephemeral(new.via))
    }

    /// Whether this node, as an owner, has reserved a single-use invitation for a newcomer. Other members
    /// cannot know whom an owner will choose, and have to forward the messages of all holders.
    fn is_reserved(&self, invited: &InvitationEntry) -> bool {
        invited.is_once
            && self.owner.is_some()
            && self.newcomers.values().any(|new| new.via == invited.number())
    }

    /// Whether the room has reached its limit of members. Removed members do not count. Their entries remain
    /// only so that no merge brings them back.
    fn is_full(&self) -> bool {
        let unlisted = self.awaiting_listing().filter(|(peer, _)| self.state.present(peer).is_none());
        self.state.current_members().count() + unlisted.count() >= limits::PRIVATE_MEMBERS
    }
}
