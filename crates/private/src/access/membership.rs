//! Decides who belongs to a private room: the members that an owner has *listed* in the room's signed notice,
//! and *newcomers*, which have proved an invitation but are not listed yet.
//!
//! The holders of an ephemeral invitation are never listed. They stay newcomers until the invitation expires.
//!
//! In the code, `state` is the notice's list of members and invitations. The roster is that list merged with
//! the forks.

use libp2p::PeerId;
use warren_model::{Role, Secret, Timestamp};

use super::{Access, MemberView, View, seconds};
use crate::{
    Admission, ClockReading,
    expiries::Review,
    invitation_id, limits,
    notice::{InvitationEntry, Member},
};

/// Once there are this many newcomers, each further one evicts an ephemeral newcomer. Each takes about 300
/// bytes. An evicted newcomer proves its invitation again with its next message.
const MAX_NEWCOMERS: usize = 2 * limits::PRIVATE_MEMBERS;

impl Access {
    /// Whether a peer may send messages now, because it is listed or was invited. A valid `admission` also
    /// records the peer as a newcomer.
    pub fn admits(&mut self, peer: &PeerId, admission: Option<&Admission>, now: Timestamp) -> bool {
        let View::Member(view) = &mut self.view else { return false };
        let entry = view.roster().current_member(peer);
        let is_listed = entry.is_some();
        let is_owner = entry.is_some_and(|entry| entry.is_owner);
        let is_newcomer = view.newcomers.contains_key(peer);
        let was_admitted = is_listed || is_newcomer;
        let Some(admission) = admission else { return was_admitted };

        // An admission is examined if the peer is neither an owner nor a newcomer yet, or if an ephemeral
        // member has moved to another invitation.
        let may_gain_role = !is_owner && !is_newcomer;
        let has_moved =
            view.ephemeral_entry(peer).is_some_and(|known| known.invitation_number != admission.invitation);
        if !may_gain_role && !has_moved {
            return was_admitted;
        }
        let is_full = !is_listed && view.is_full();
        let Some(invitation) = admission.verify(&self.id, peer, view.roster()) else { return was_admitted };
        // `expiries` decides for ephemeral invitations, and the clock for all others.
        let has_expired = self
            .expiries
            .has_expired(invitation.number())
            .unwrap_or_else(|| invitation.has_expired(seconds(now)));
        let awaits_owner = invitation.needs_owner() && view.owners_secret.is_none();
        if invitation.is_closed || has_expired || awaits_owner {
            return was_admitted;
        }
        // An ephemeral member is never listed, so it needs no free entry in the list.
        if !invitation.is_ephemeral && (is_full || view.is_reserved(invitation)) {
            return was_admitted;
        }

        // A listed member needs an invitation only to become an owner.
        let becomes_owner = invitation.is(Role::Owner);
        if !is_listed || becomes_owner {
            // The newcomer's entry is dated just after the current notice. So it is later than all that this
            // notice says of the peer, and no later than the next notice.
            let changed_at = self.revision.time.saturating_add(1);
            view.add_newcomer(peer, admission.to_member(peer, becomes_owner, changed_at));
        }
        true
    }

    /// Whether [`Self::review_expiries`] has anything to do.
    pub(crate) fn has_expiries(&self) -> bool {
        let mut open = self.view.roster_or_list().open_invitations();
        !self.expiries.is_empty() || open.any(|invitation| invitation.expires != 0)
    }

    /// Whether an invitation has expired that no owner has closed yet. Its holders have the room's key, so
    /// only known members and keepers may get messages.
    pub fn has_expired_invitation(&self) -> bool {
        self.expiries.has_any_expired()
    }

    /// Returns the peers that have proved an invitation, but are not listed.
    pub(crate) fn newcomers(&self) -> impl Iterator<Item = &PeerId> {
        self.member_view().into_iter().flat_map(|view| view.newcomers.keys())
    }

    /// Checks which invitations have expired, and forgets the holders of the ephemeral ones. Returns the result
    /// of the check, and those holders.
    pub fn review_expiries(&mut self, clock: ClockReading) -> (Review, Vec<PeerId>) {
        let review = self.expiries.review(self.view.roster_or_list(), clock);
        let mut expired = Vec::new();
        if review.has_changed
            && let View::Member(view) = &mut self.view
        {
            let has_expired = |new: &Member| self.expiries.has_expired(new.invitation_number) == Some(true);
            expired.extend(view.newcomers.iter().filter(|(_, new)| has_expired(new)).map(|(peer, _)| *peer));
            view.newcomers.retain(|_, new| !has_expired(new));
            view.index_names();
        }
        (review, expired)
    }

    /// Returns the number of the invitation with which this node sends, or `None` if the node is listed.
    pub fn own_invitation(&self) -> Option<u32> {
        Some(self.member_view()?.admission.as_ref()?.invitation)
    }

    /// Returns when the invitation with which this node sends expires, in seconds since 1970.
    pub(super) fn own_expiry(&self) -> Option<u32> {
        let own = self.own_invitation()?;
        Some(
            self.member_view()?
                .state
                .open_invitations()
                .find(|invitation| invitation.number() == own)?
                .expires,
        )
    }

    /// Whether an admission names an invitation that makes its holder an owner.
    pub fn is_for_owner(&self, admission: &Admission) -> bool {
        let mut invitations = self.member_view().into_iter().flat_map(|view| &view.roster().invitations);
        invitations
            .any(|invitation| invitation.number() == admission.invitation && invitation.is(Role::Owner))
    }

    /// Whether this node sends with its invitation, and needs an owner to list it.
    pub fn awaits_listing(&self) -> bool {
        self.member_view().is_some_and(|view| view.admission.is_some() && view.owners_secret.is_none())
    }

    /// Whether the invitation with which this node sends has expired.
    pub fn has_invitation_expired(&self, now: Timestamp) -> bool {
        let Some(MemberView { admission: Some(admission), state, .. }) = self.member_view() else {
            return false;
        };
        // `expiries` decides for ephemeral invitations, and the clock for all others.
        if let Some(has_expired) = self.expiries.has_expired(admission.invitation) {
            return has_expired;
        }
        state.invitations.iter().any(|invitation| {
            invitation.number() == admission.invitation && invitation.has_expired(seconds(now))
        })
    }

    /// Whether an invitation for `role` would give this node more access than it has. The lowest role is the
    /// keeper.
    pub(crate) fn would_gain(&self, role: Role, now: Timestamp) -> bool {
        match role {
            Role::Owner => !self.is_owner(),
            Role::Member => self.is_keeper() || (self.awaits_listing() && self.has_invitation_expired(now)),
            Role::Keeper => false,
        }
    }

    /// Whether the roster lists the invitation with this secret as closed.
    pub(crate) fn has_closed(&self, secret: &Secret) -> bool {
        let Some(view) = self.member_view() else { return false };
        let Ok(id) = invitation_id(secret) else { return false };
        view.roster().invitations.iter().any(|invitation| invitation.is_closed && invitation.number() == id.0)
    }

    /// Whether the notice lists as many members as a room may have.
    pub fn lists_maximum(&self) -> bool {
        self.member_view().is_some_and(|view| view.state.current_members().count() >= limits::PRIVATE_MEMBERS)
    }

    /// Whether this node owns a room that has open invitations, but is too full to list their holders.
    pub fn is_full_with_open_invitations(&self) -> bool {
        let Some(view) = self.member_view() else { return false };
        let needs_entry =
            |invitation: &InvitationEntry| !invitation.is(Role::Keeper) && !invitation.is_ephemeral;
        self.is_owner() && view.is_full() && view.roster().open_invitations().any(needs_entry)
    }

    /// Whether a peer was allowed to send a message at the past `time`. Unlike `admits`, this records
    /// nothing.
    pub fn admitted(&self, peer: &PeerId, admission: Option<&Admission>, time: Timestamp) -> bool {
        let Some(view) = self.member_view() else { return false };
        if let Some(entry) = view.roster().entry_of(peer) {
            // The entry of a removed member was last changed by the removal.
            return !entry.is_removed || time.bits() < entry.changed_at;
        }
        if view.newcomers.contains_key(peer) {
            return true;
        }
        let Some(admission) = admission else { return false };
        let Some(invitation) = admission.verify(&self.id, peer, view.roster()) else { return false };
        // A proven invitation counts, unless it is an ephemeral one that has ended by now and had already
        // expired at `time`.
        let has_ended = invitation.is_closed || self.expiries.has_expired(invitation.number()) == Some(true);
        let was_too_late = invitation.is_ephemeral && has_ended && invitation.has_expired(seconds(time));
        !was_too_late && !invitation.needs_owner()
    }

    /// Whether a peer may have been a member at `time`, by an entry or an invitation that the roster has
    /// dropped since. [`Self::admitted`] then refuses its message, since anybody with an old key could claim that.
    pub fn may_have_forgotten(&self, peer: &PeerId, time: Timestamp) -> bool {
        let Some(roster) = self.member_view().map(MemberView::roster) else { return false };
        roster.entry_of(peer).is_none() && time.bits() <= roster.forgotten_until
    }

    /// Whether this node is an owner and should issue a new notice: to list or name members, close or limit
    /// invitations, merge forks, or add the recovery code or earlier keys. `time` is in seconds since 1970.
    pub fn is_untidy(&self, time: u32) -> bool {
        let Some(view) = self.member_view().filter(|view| view.owners_secret.is_some()) else { return false };
        let has_newcomers = view.awaiting_listing().next().is_some();
        let has_expired_invitations =
            view.roster().open_invitations().any(|invitation| self.expiries.has_ended(invitation, time));
        let has_unnamed_members = view.roster().members_lacking_names().next().is_some();
        has_newcomers
            || has_expired_invitations
            || self.has_forks()
            || has_unnamed_members
            || view.lacks_code(&self.lineage)
            || self.admits_many_owners()
            || self.has_keys_to_list()
    }

    /// Whether an open invitation can make any number of owners. The next notice limits it to one.
    pub(crate) fn admits_many_owners(&self) -> bool {
        self.member_view()
            .is_some_and(|view| view.roster().invitations.iter().any(InvitationEntry::admits_many_owners))
    }

    /// Like [`Self::is_untidy`], but needs no clock: only a review of the expiries ends an invitation.
    pub(crate) fn has_changes_to_issue(&self) -> bool {
        // At the time 0, no invitation has expired.
        self.is_untidy(0)
    }

    /// Whether any peer other than this node waits to be listed.
    pub(crate) fn has_other_newcomers(&self, own: &PeerId) -> bool {
        self.member_view().is_some_and(|view| view.awaiting_listing().any(|(peer, _)| peer != own))
    }

    /// Returns all members that owners have listed.
    pub fn listed(&self) -> Vec<PeerId> {
        self.listed_entries().filter_map(Member::peer_id).collect()
    }

    /// Returns the listed owners.
    pub fn owners(&self) -> impl Iterator<Item = PeerId> {
        self.listed_entries().filter(|member| member.is_owner).filter_map(Member::peer_id)
    }

    /// Returns the entries of the listed members that are not removed. A keeper knows none.
    fn listed_entries(&self) -> impl Iterator<Item = &Member> {
        self.member_view().into_iter().flat_map(|view| view.roster().current_members())
    }

    /// Whether a peer is listed.
    pub fn lists(&self, peer: &PeerId) -> bool {
        self.member_view().is_some_and(|view| view.roster().current_member(peer).is_some())
    }

    /// Whether the roster records that a peer was removed.
    pub fn has_removed(&self, peer: &PeerId) -> bool {
        self.member_view().and_then(|view| view.roster().entry_of(peer)).is_some_and(|entry| entry.is_removed)
    }

    /// Returns the removed members that have not come back, each with the time of its removal.
    pub(crate) fn removals(&self) -> Vec<(PeerId, Timestamp)> {
        let Some(view) = self.member_view() else { return Vec::new() };
        let mut removals = Vec::new();
        for entry in view.roster().members.iter().filter(|entry| entry.is_removed) {
            if let Some(peer) = entry.peer_id().filter(|peer| !view.newcomers.contains_key(peer)) {
                removals.push((peer, Timestamp::from_bits(entry.changed_at)));
            }
        }
        removals
    }

    /// Whether a peer is listed, or is a newcomer that the next notice will list.
    pub fn is_lasting_member(&self, peer: &PeerId) -> bool {
        self.lists(peer)
            || self
                .member_view()
                .is_some_and(|view| view.newcomers.contains_key(peer) && view.ephemeral_entry(peer).is_none())
    }

    /// Whether a peer is listed, or needs no listing since it is ephemeral.
    pub fn is_listed_or_ephemeral(&self, peer: &PeerId) -> bool {
        self.lists(peer) || self.member_view().is_some_and(|view| view.ephemeral_entry(peer).is_some())
    }

    /// Whether this node is an ephemeral member.
    pub fn is_ephemeral(&self) -> bool {
        self.member_view().is_some_and(|view| {
            view.admission.as_ref().is_some_and(|own| view.roster().is_ephemeral(own.invitation))
        })
    }

    /// Whether nodes that are not listed may have the room's messages: keepers, or ephemeral members.
    pub fn has_unlisted_holders(&self) -> bool {
        self.has_keeper()
            || self
                .member_view()
                .is_some_and(|view| view.state.open_invitations().any(|invitation| invitation.is_ephemeral))
    }

    /// Forgets the ephemeral members that are not online, and returns them.
    pub fn forget_offline_ephemerals(&mut self, is_online: &dyn Fn(&PeerId) -> bool) -> Vec<PeerId> {
        let View::Member(view) = &mut self.view else { return Vec::new() };
        let gone: Vec<PeerId> = view
            .newcomers
            .keys()
            .filter(|peer| !is_online(peer) && view.ephemeral_entry(peer).is_some())
            .copied()
            .collect();
        for peer in &gone {
            view.newcomers.remove(peer);
            view.names.remove(peer);
        }
        gone
    }

    /// Whether a peer has the permissions of a member. An owner grants them to a newcomer at once, since it
    /// is about to list it. Other members wait for the listing, unless the newcomer is ephemeral. Nobody has
    /// them while the key that signed the notice has a successor or is disputed.
    pub fn grants(&self, peer: &PeerId) -> bool {
        let Some(view) = self.member_view().filter(|view| view.is_undisputed()) else { return false };
        self.is_listed_or_ephemeral(peer) || (self.is_owner() && view.newcomers.contains_key(peer))
    }

    /// Returns the listed and the ephemeral peers that have the permissions of a member.
    pub fn grantees(&self) -> Vec<PeerId> {
        let Some(view) = self.member_view().filter(|view| view.is_undisputed()) else { return Vec::new() };
        let mut all = self.listed();
        all.extend(view.newcomers.keys().filter(|peer| view.ephemeral_entry(peer).is_some()));
        all
    }

    /// Returns the other members and newcomers that joined with the same invitation as `peer`, or an empty
    /// list if `peer` is ephemeral. Returns `None` if `peer` is neither listed nor a newcomer.
    pub fn companions(&self, peer: &PeerId) -> Option<Vec<PeerId>> {
        let view = self.member_view()?;
        let all: Vec<&Member> = view.roster().current_members().chain(view.newcomers.values()).collect();
        let bytes = peer.to_bytes();
        let invitation_number = all.iter().find(|member| member.peer == bytes)?.invitation_number;
        // The number 0 names no invitation: the peer has founded the room, or a recovery has admitted it.
        if invitation_number == 0 || view.ephemeral_entry(peer).is_some() {
            return Some(Vec::new());
        }
        let same_invitation =
            all.iter().filter(|member| member.invitation_number == invitation_number && member.peer != bytes);
        Some(same_invitation.filter_map(|member| member.peer_id()).collect())
    }
}

impl MemberView {
    /// Returns the newcomers that wait for an owner to list them.
    pub(super) fn awaiting_listing(&self) -> impl Iterator<Item = (&PeerId, &Member)> {
        self.newcomers.iter().filter(|(_, new)| !self.roster().is_ephemeral(new.invitation_number))
    }

    /// Returns the entry of a peer, if it is an ephemeral newcomer.
    pub(super) fn ephemeral_entry(&self, peer: &PeerId) -> Option<&Member> {
        self.newcomers.get(peer).filter(|new| self.roster().is_ephemeral(new.invitation_number))
    }

    /// Records a newcomer. Once there are [`MAX_NEWCOMERS`], an ephemeral one is evicted first.
    fn add_newcomer(&mut self, peer: &PeerId, newcomer: Member) {
        if self.newcomers.len() >= MAX_NEWCOMERS {
            let evicted = self.newcomers.keys().copied().find(|other| self.ephemeral_entry(other).is_some());
            self.newcomers.retain(|other, _| Some(*other) != evicted);
        }
        self.newcomers.insert(*peer, newcomer);
        self.index_names();
    }

    /// Whether this node, as an owner, has reserved a single-use invitation for a newcomer.
    fn is_reserved(&self, invitation: &InvitationEntry) -> bool {
        invitation.is_once
            && self.owners_secret.is_some()
            && self.newcomers.values().any(|new| new.invitation_number == invitation.number())
    }

    /// Whether the room has reached its limit of members. Removed members do not count. Their entries remain
    /// only so that no merge brings them back.
    fn is_full(&self) -> bool {
        let unlisted = self.awaiting_listing().filter(|(peer, _)| self.state.current_member(peer).is_none());
        self.state.current_members().count() + unlisted.count() >= limits::PRIVATE_MEMBERS
    }
}
