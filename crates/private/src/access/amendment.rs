//! Builds the next notice of a private room. An owner or the holder of the recovery code starts an
//! [`Amendment`], applies changes, and issues it.
//!
//! Removing an owner needs a succession, which replaces the owners' shared key. `docs/design/succession.md`
//! has the rules.
//!
//! A member's name has the form `person/device`, and an invitation can prescribe it.

use std::time::Duration;

use libp2p::PeerId;
use prost::Message as _;
use warren_model::{
    Nick, Role, Room, Timestamp,
    derivation::{Derivation, KeyBytes, signer},
    invitation::{
        secret::Seed,
        terms::{InvitationId, Lifetime, Terms},
    },
    limits::{CLOCK_AHEAD, PEER_ID_END},
    roster_name::RosterName,
};
use zeroize::Zeroizing;

use super::{Access, Change, Denied, MemberView, just_after, relations::seed, seconds};
use crate::{
    FrameError,
    keys::{CodeKeys, Identity, PartyKeys, public, random},
    limits,
    lineage::Lineage,
    notice::{Draft, InvitationEntry, Member, NO_SEAL_KEY, State},
    roster::{RecoveryKey, Roster},
    sightings::Sightings,
};

/// How long a room remembers a closed invitation.
const REMOVED_AGE: Duration = Duration::from_secs(90 * 24 * 60 * 60);

/// Timestamps from this one on are about 4,000 years ahead. Only a thief writes them: a later change would
/// need an even greater timestamp.
const FAR_FUTURE: u64 = 1 << 63;

/// The next notice of a room, while it is being prepared.
pub struct Amendment<'a> {
    access: &'a Access,
    view: &'a MemberView,
    own: &'a Identity,
    /// The members and invitations, with the changes so far.
    state: State,
    /// The chain of the owners' keys, with the changes so far.
    lineage: Lineage,
    /// The secret of the new owners' key, if the room gets one.
    new_owners_secret: Option<Zeroizing<KeyBytes>>,
    /// The current time by this node's clock.
    now: Timestamp,
    /// The timestamp of the changes, which is later than all earlier changes.
    time: Timestamp,
}

/// An amendment, signed and encoded.
pub struct Issued {
    pub notice: Vec<u8>,
    pub(crate) lineage: Vec<u8>,
    /// How many recovery codes can no longer start a dispute at this node. This is [`Lineage::settled`],
    /// which the encoded `lineage` leaves out.
    pub settled: u32,
}

impl Access {
    /// Applies a change as an owner, and returns the new notice. Returns `None` if there is nothing to
    /// change.
    #[cfg(any(test, feature = "testing"))]
    pub fn change(
        &self,
        change: &Change,
        own: &Identity,
        time: Timestamp,
    ) -> Result<Option<Vec<u8>>, Denied> {
        let no_nicknames = |_: &PeerId| None;
        let mut amendment = self.amend(own, time, &no_nicknames)?;
        amendment.apply(change, None)?;
        Ok(amendment.sign()?.map(|issued| issued.notice))
    }

    /// Starts an amendment, which already lists the newcomers and merges the forks. Fails on a keeper.
    pub fn amend<'a>(
        &'a self,
        own: &'a Identity,
        now: Timestamp,
        nick_of: &dyn Fn(&PeerId) -> Option<Nick>,
    ) -> Result<Amendment<'a>, Denied> {
        let view = self.member_view().ok_or(FrameError::Keeper)?;
        let state = view.roster().clone();
        let lineage = self.lineage.clone();
        // The changes must be dated after all earlier ones, even if this node's clock is slow. Newcomers are
        // listed first, at the time `listing_time`, and all other changes follow.
        let latest = state
            .members
            .iter()
            .flat_map(|member| [member.changed_at, member.named_at])
            .filter(|time| *time < FAR_FUTURE)
            .max();
        let listing_time =
            self.after_revision(now).max(just_after(Timestamp::from_bits(latest.unwrap_or(0))));
        let mut amendment = Amendment {
            access: self,
            view,
            own,
            state,
            lineage,
            new_owners_secret: None,
            now,
            time: just_after(listing_time),
        };
        for (member, name) in view.roster().members_lacking_names() {
            if let (Ok(peer), Ok(name)) = (PeerId::from_bytes(&member.peer), name.parse()) {
                amendment.name_by_invitation(&peer, member.invitation_number, &name, nick_of(&peer));
            }
        }
        for invitation in amendment.state.invitations.iter_mut().filter(|entry| entry.admits_many_owners()) {
            invitation.is_once = true;
            invitation.seal_key = NO_SEAL_KEY.to_vec();
        }
        amendment.close_used_invitations();
        for (peer, newcomer) in view.awaiting_listing() {
            amendment.list_newcomer(
                peer,
                Member { changed_at: listing_time.bits(), ..newcomer.clone() },
                nick_of(peer),
            );
        }
        // If this node is itself an unlisted newcomer and no owner, the loop above has not listed it. Such a
        // node issues a notice only to recover the room.
        if let Some(proof) = &view.admission
            && view.owners_secret.is_none()
        {
            amendment.list_newcomer(
                &own.peer,
                proof.to_member(&own.peer, false, listing_time.bits()),
                nick_of(&own.peer),
            );
        }
        Ok(amendment)
    }

    /// Returns a notice in which invitations that are dated in the future expire as if they were made at
    /// `time`. Returns `None` if there are none, or this node is no owner.
    pub fn shorten_invitations(&self, time: Timestamp) -> Option<Vec<u8>> {
        let expiry_if_made_at = |invitation: &InvitationEntry, made_at| {
            let lifetime = Lifetime::new(invitation.lifetime.into()).unwrap_or_default();
            seconds(made_at).saturating_add(lifetime.seconds())
        };
        self.move_expiries(time, &|invitation| {
            let latest_plausible_expiry = expiry_if_made_at(invitation, time.ahead(CLOCK_AHEAD));
            (invitation.expires > latest_plausible_expiry).then(|| expiry_if_made_at(invitation, time))
        })
    }

    /// Returns a notice in which an open invitation has the latest possible end.
    /// [`Self::shorten_invitations`] gives it a proper end once this node's clock is known to be right.
    /// Returns `None` if the invitation is closed, or this node is no owner.
    pub fn prolong_invitation(&self, id: InvitationId, time: Timestamp) -> Option<Vec<u8>> {
        self.move_expiries(time, &|invitation| (invitation.number() == id.0).then_some(u32::MAX))
    }

    /// Returns a notice that only changes when invitations expire, or `None` if `new_expiry` applies to no
    /// open one. It is also `None` if this node is no owner, or has a `hold`: a reason not to write at
    /// present.
    fn move_expiries(
        &self,
        time: Timestamp,
        new_expiry: &dyn Fn(&InvitationEntry) -> Option<u32>,
    ) -> Option<Vec<u8>> {
        let view = self.member_view().filter(|view| view.hold.is_none())?;
        let owners_secret = view.owners_secret.as_ref()?;
        if view.state.open_invitations().all(|invitation| new_expiry(invitation).is_none()) {
            return None;
        }
        let mut state = view.state.clone();
        for invitation in &mut state.invitations {
            invitation.expires = new_expiry(invitation).unwrap_or(invitation.expires);
        }
        let epoch = self.revision.epoch;
        let time = self.after_revision(time);
        Draft { room: &self.id, epoch, time, secret: view.ring.current().secret(), owners_secret, state }
            .issue()
            .ok()
    }

    /// Returns the secrets of all heads, if this node is an owner under each of them.
    pub(super) fn head_secrets(&self) -> Option<Vec<&KeyBytes>> {
        let view = self.member_view()?;
        let secret_of = |head: &[u8]| {
            if head == self.owners_key {
                view.owners_secret.as_deref()
            } else {
                view.forks.iter().find(|fork| fork.signer == head)?.owners_secret.as_deref()
            }
        };
        let mut heads = self.lineage.heads();
        heads.sort_unstable();
        if !heads.contains(&&*self.owners_key) {
            return None;
        }
        heads.into_iter().map(secret_of).collect()
    }

    /// Whether other members would accept a notice from this node.
    pub(crate) fn may_amend(&self, own: &PeerId) -> bool {
        if self.head_secrets().is_none() || self.lineage.is_code_disputed() {
            return false;
        }
        self.member_view().is_some_and(|view| self.lists(own) || view.newcomers.contains_key(own))
    }
}

impl Amendment<'_> {
    /// Returns the seed for an invitation in this notice. This node can derive the seed again later.
    pub(crate) fn invitation_seed(&self) -> Option<Seed> {
        seed(self.own, &self.access.id, self.time)
    }

    /// Applies a change. For an invitation, `name` is the roster name that its holders get.
    pub fn apply(&mut self, change: &Change, name: Option<&RosterName>) -> Result<(), Denied> {
        match change {
            Change::Invite(secret) => {
                let party = PartyKeys::new(&secret.seed)?;
                self.state.set_invitation(InvitationEntry {
                    signing_key: public(&party.signer)?.to_vec(),
                    seal_key: if secret.needs_owner { NO_SEAL_KEY } else { party.seal_key() }.to_vec(),
                    expires: secret.expires(),
                    role: secret.role as u32,
                    changed_at: self.time.bits(),
                    is_closed: false,
                    name: name.map(RosterName::to_string).unwrap_or_default(),
                    is_once: false,
                    is_ephemeral: false,
                    lifetime: secret.lifetime.map_or(0, Lifetime::seconds),
                });
            }
            Change::Remove(peer) => self.remove(peer),
            Change::Revoke { keepers } => {
                self.close_invitations(&|invitation| invitation.is(Role::Keeper) == *keepers)
            }
            Change::Tidy => {}
        }
        Ok(())
    }

    /// Makes an invitation single-use or ephemeral, as `terms` say.
    pub(crate) fn set_terms(&mut self, id: InvitationId, terms: Terms) {
        for invitation in self.state.invitations.iter_mut().filter(|invitation| invitation.number() == id.0) {
            invitation.is_once |= terms.is_once;
            invitation.is_ephemeral |= terms.is_ephemeral;
        }
    }

    pub fn revoke(&mut self, id: InvitationId) {
        self.close_invitations(&|invitation| invitation.number() == id.0);
    }

    /// Removes a device, unless it is this node. It also closes the invitation with which the device joined,
    /// and the invitations for the device's person, which the device may have seen.
    pub fn remove(&mut self, peer: &PeerId) {
        // The holder of an ephemeral invitation has no entry. It is removed by closing that invitation.
        if let Some(holder) = self.view.ephemeral_entry(peer) {
            self.revoke(InvitationId(holder.invitation_number));
        }
        if *peer == self.own.peer {
            return;
        }
        let Some(member) = self.state.entry_mut(&peer.to_bytes()) else { return };
        member.remove(self.time.bits());
        let invitation_number = member.invitation_number;
        let name = member.name.parse::<RosterName>();
        self.close_invitations(&|invitation| {
            let person = invitation.name.split('/').next().unwrap_or_default();
            invitation.number() == invitation_number || name.as_ref().is_ok_and(|name| name.is_of(person))
        });
    }

    /// Names a device. A full name has the form `person/device`. If `name` has only a person or is taken, the
    /// nickname or the end of the peer ID becomes the device's part of the name.
    pub fn name(&mut self, peer: &PeerId, name: &RosterName, nick: Option<Nick>) {
        let peer_bytes = peer.to_bytes();
        let peer_text = peer.to_base58();
        let end_of_peer_id = peer_text.get(peer_text.len().saturating_sub(PEER_ID_END)..);
        // A nickname that is the person's name would give `ada/ada`.
        let nick = nick.as_ref().map(Nick::as_str).filter(|nick| !name.is_of(nick));
        let device_candidates = [name.device(), nick, end_of_peer_id];
        let others = || self.state.current_members().filter(|other| other.peer != peer_bytes);
        let free_name = device_candidates.into_iter().flatten().find_map(|device| {
            let name: RosterName = format!("{}/{device}", name.person()).parse().ok()?;
            others().all(|other| !name.looks_like(&other.name)).then_some(name)
        });
        if let (Some(name), Some(member)) = (free_name, self.state.entry_mut(&peer_bytes)) {
            member.name = name.to_string();
            member.named_at = self.time.bits();
        }
    }

    /// Names a device as [`Self::name`] does, but never replaces the device's part of `name`. Returns whether
    /// the device has the name now.
    pub fn rename(&mut self, peer: &PeerId, name: &RosterName, nick: Option<Nick>) -> bool {
        let bytes = peer.to_bytes();
        let is_taken = |other: &Member| other.peer != bytes && name.looks_like(&other.name);
        if self.state.current_member(peer).is_none() || self.state.current_members().any(is_taken) {
            return false;
        }
        self.name(peer, name, nick);
        self.state.current_member(peer).is_some_and(|member| member.named_at == self.time.bits())
    }

    /// Gives the room its first recovery code, or replaces the `current_code`.
    pub(crate) fn set_code(
        &mut self,
        code: &CodeKeys,
        current_code: Option<&CodeKeys>,
    ) -> Result<(), Denied> {
        // The owners' key signs only the first code. After that, each code signs its replacement.
        let link_signer = match current_code {
            Some(current_code) => current_code.signer.clone(),
            None => signer(**self.view.owners_secret.as_ref().ok_or(Denied::NotInvited)?)?,
        };
        Ok(self.lineage.set_code(&self.access.id, &link_signer, code)?)
    }

    /// Recovers the room with its code: makes this node an owner under a new key. This node and the
    /// `pardoned` devices become members again if they were removed, and the `removed` devices are removed.
    pub fn recover(&mut self, code: &CodeKeys, [removed, pardoned]: [&[PeerId]; 2]) -> Result<(), Denied> {
        let key = self.change_owners_key(Zeroizing::new(random()?))?;
        self.lineage.recover(&self.access.id, code, &key)?;
        let peer = self.own.peer.to_bytes();
        let seal_key = PartyKeys::of_member(self.own, &self.access.id)?.seal_key().into();
        let listed = self.state.entry(&peer).cloned().unwrap_or_default();
        self.state.set_member(Member { peer, seal_key, is_owner: true, ..listed });
        for peer in pardoned.iter().chain([&self.own.peer]) {
            if let Some(member) = self.state.entry_mut(&peer.to_bytes()) {
                member.is_removed = false;
                // 0 names no invitation, so that a closed one cannot shut the member out again.
                member.invitation_number = 0;
                member.changed_at = self.time.bits();
                member.pardoned_in_recovery = self.lineage.recovery_number();
            }
        }
        for peer in removed {
            self.remove(peer);
        }
        Ok(())
    }

    /// Returns the roster as it is after [`Self::recover`].
    pub fn roster(&self, room: &Room, sightings: &Sightings) -> Roster {
        let recovery_key =
            self.lineage.claimed_seal_key().map(|key| RecoveryKey { key: key.into(), is_verified: true });
        Roster { recovery_key, ..self.access.roster_of(room, &self.state, &Default::default(), sightings) }
    }

    /// Signs the notice, with a succession if an owner is removed or if there are several heads (a dispute),
    /// which the new key then replaces. Returns `None` if there is nothing to change.
    pub fn issue(mut self) -> Result<Option<Issued>, Denied> {
        if self.new_owners_secret.is_none() {
            let head_secrets = self.access.head_secrets().ok_or(Denied::NotInvited)?;
            let removes_owner = self.state.members.iter().any(|member| self.needs_succession(member));
            let is_disputed = head_secrets.len() > 1;
            if removes_owner || is_disputed {
                let secrets = Zeroizing::new(
                    head_secrets.iter().map(|secret| &secret[..]).collect::<Vec<_>>().concat(),
                );
                // Owners that end a dispute concurrently derive the same key, so they do not start another
                // dispute. But a removed owner could derive that key too, so a removal needs a random one.
                let derived_secret = Derivation::new(b"warren-heads", &secrets).secret(b"owner", &[])?;
                let new_secret = if removes_owner { Zeroizing::new(random()?) } else { derived_secret };
                let new_key = self.change_owners_key(new_secret)?;
                for head_secret in head_secrets {
                    self.lineage.succeed(&self.access.id, &signer(*head_secret)?, &new_key)?;
                }
            }
        }
        self.sign()
    }

    /// Whether a removed member still has the secrets of all heads, because no succession has shut it out.
    fn needs_succession(&self, member: &Member) -> bool {
        let is_former_owner = |member: &Member| member.is_removed && member.is_owner;
        let is_removed_in = |state: &State| state.entry(&member.peer).is_some_and(is_former_owner);
        // A signed state that already has the removal came with a succession of its own.
        if !is_former_owner(member) || is_removed_in(&self.view.state) {
            return false;
        }
        let is_other_head =
            |signer: &[u8]| signer != self.access.owners_key && self.lineage.heads().contains(&signer);
        !self.view.forks.iter().any(|fork| is_other_head(&fork.signer) && is_removed_in(&fork.state))
    }

    /// Switches to a new owners' key, and returns its public half. It also undoes what the holders of the
    /// former key may have planted: far-future timestamps, pardons, a recovery key, and invitations except
    /// keepers'.
    fn change_owners_key(&mut self, secret: Zeroizing<KeyBytes>) -> Result<[u8; 32], FrameError> {
        let reset = |time: &mut u64| {
            if *time >= FAR_FUTURE {
                *time = 0;
            }
        };
        for member in &mut self.state.members {
            reset(&mut member.changed_at);
            reset(&mut member.named_at);
            member.pardoned_in_recovery = member.pardoned_in_recovery.min(self.lineage.recovery_number());
        }
        reset(&mut self.state.forgotten_until);
        self.state.code_key.clear();
        if self.time.bits() >= FAR_FUTURE {
            self.time = self.now;
        }
        self.close_invitations(&|invitation| !invitation.is(Role::Keeper));
        public(&signer(**self.new_owners_secret.insert(secret))?)
    }

    /// Signs the notice, with a new room key if anybody has lost access. Returns `None` if nothing has
    /// changed.
    fn sign(mut self) -> Result<Option<Issued>, Denied> {
        let expiries = &self.access.expiries;
        let now_seconds = seconds(self.now);
        self.close_invitations(&|invitation| expiries.has_ended(invitation, now_seconds));
        let Amendment { access, view, mut state, mut lineage, new_owners_secret, now, time, .. } = self;
        let owners_secret =
            new_owners_secret.as_ref().or(view.owners_secret.as_ref()).ok_or(Denied::NotInvited)?;
        let is_succession = new_owners_secret.is_some();
        state.drop_old_entries(now.back(REMOVED_AGE).bits());
        if lineage.code().is_some() {
            state.code_key = lineage
                .verified_seal_key(&access.owners_key, &[&view.verified_code_key])
                .unwrap_or_default()
                .into();
        }
        let has_changes = is_succession
            || !view.forks.is_empty()
            || !state.is_equivalent(&view.state)
            || view.lacks_code(&lineage)
            || access.has_keys_to_list();
        if !has_changes {
            return Ok(None);
        }

        // A peer that has lost its access still knows the current key.
        let needs_new_key = is_succession
            || !view.state.retains_readers_in(&state)
            || !view.roster().retains_readers_in(&state);
        let secret = Zeroizing::new(if needs_new_key { random()? } else { *view.ring.current().secret() });
        if needs_new_key {
            state.past_secrets.insert(0, view.ring.current().secret().to_vec());
        }
        state.past_secrets.truncate(limits::PRIVATE_EPOCHS);
        state.older_secrets = view.ring.encode_unlisted(&state.past_secrets);
        // Each owners' key counts epochs from 0, so that nobody can use up the numbers of its successor.
        let previous_epoch = if is_succession { 0 } else { access.revision.epoch };
        let epoch = previous_epoch.checked_add(u32::from(needs_new_key)).ok_or(FrameError::Key)?;

        lineage.endorse(&access.id, &signer(**owners_secret)?);
        // If the room has a code that this node's lineage lacks, the lineage is incomplete and is left out.
        let is_lineage_complete = lineage.code().is_some() || view.state.code_key.is_empty();
        let settled = lineage.settled;
        let lineage = lineage.for_notice().encode_to_vec();
        let issue = |lineage: &[u8]| {
            let state = State { lineage: lineage.into(), ..state.clone() };
            Draft { room: &access.id, epoch, time, secret: &secret, owners_secret, state }.issue()
        };
        let mut notice = issue(if is_lineage_complete { &lineage } else { &[] })?;
        // A notice that is too large is issued without the lineage. Otherwise a thief could prevent its own
        // removal by filling both the roster and the lineage.
        if notice.len() > limits::NOTICE_BYTES {
            notice = issue(&[])?;
        }
        Ok(Some(Issued { notice, lineage, settled }))
    }

    /// Lists a newcomer as a member, under the name that its invitation gives.
    fn list_newcomer(&mut self, peer: &PeerId, newcomer: Member, nick: Option<Nick>) {
        let invitation_number = newcomer.invitation_number;
        let Some(invitation) =
            self.state.open_invitations().find(|invitation| invitation.number() == invitation_number)
        else {
            return;
        };
        let name_in_invitation = invitation.name.parse::<RosterName>();
        // A device that has an entry already keeps its name and its pardon.
        let Member { name, named_at, pardoned_in_recovery, .. } =
            self.state.entry_of(peer).cloned().unwrap_or_default();
        self.state.set_member(Member { name, named_at, pardoned_in_recovery, ..newcomer });
        if let Ok(name) = name_in_invitation {
            self.name_by_invitation(peer, invitation_number, &name, nick);
        }
        self.close_used_invitations();
    }

    /// Closes the single-use invitations that have admitted a device. Owners that were disconnected from each
    /// other may have listed several devices for one invitation. The first device stays, and so do owners,
    /// since only a user may start a succession.
    fn close_used_invitations(&mut self) {
        let single_use = self.state.invitations.iter().filter(|invitation| invitation.is_once);
        for invitation_number in single_use.map(InvitationEntry::number).collect::<Vec<_>>() {
            let admitted =
                self.state.current_members().filter(|member| member.invitation_number == invitation_number);
            let Some(first_member) = admitted.min_by_key(|member| member.changed_at) else { continue };
            let first_peer = first_member.peer.clone();
            for member in &mut self.state.members {
                let is_surplus = member.invitation_number == invitation_number && member.peer != first_peer;
                if is_surplus && !member.is_owner {
                    member.remove(self.time.bits());
                }
            }
            self.revoke(InvitationId(invitation_number));
        }
    }

    /// Names a device that joined with the invitation `invitation_number`. If the invitation names one
    /// device, it is closed.
    fn name_by_invitation(
        &mut self,
        peer: &PeerId,
        invitation_number: u32,
        name: &RosterName,
        nick: Option<Nick>,
    ) {
        // A device that an owner has to admit can announce its nickname only after its listing.
        if nick.is_none() && name.device().is_none() && self.state.needs_owner(invitation_number) {
            return;
        }
        self.name(peer, name, nick);
        self.close_invitations(&|invitation| {
            invitation.number() == invitation_number && name.device().is_some()
        });
    }

    /// Closes the open invitations that match a predicate.
    fn close_invitations(&mut self, predicate: &dyn Fn(&InvitationEntry) -> bool) {
        for invitation in &mut self.state.invitations {
            if !invitation.is_closed && predicate(invitation) {
                invitation.close(self.time.bits());
            }
        }
    }
}
