//! Builds the next *notice* of a private room: its signed list of members and invitations, with its key. An
//! owner or the holder of the recovery code starts an [`Amendment`], applies changes, and issues it.
//!
//! Removing an owner needs a *succession*, which replaces the owners' shared key. A *head* is an owners' key
//! that has not been replaced. `docs/design/succession.md` has the rules.
//!
//! A *newcomer*, or *guest*, has joined with an invitation, and waits for a notice to list it.

use libp2p::PeerId;
use prost::Message as _;
use zeroize::Zeroizing;

use super::{Access, Change, Denied, MemberKeys, next, relations::seed, seconds};
use crate::{
    base::model::{
        Nick, Role, Room, Timestamp,
        invitation::{
            secret::Seed,
            terms::{InvitationId, Lifetime, Terms},
        },
        limits::PEER_ID_END,
        roster_name::RosterName,
    },
    engine::{
        api::roster::{RecoveryKey, Roster},
        rooms::limits::CLOCK_AHEAD,
        rooms::private::{
            FrameError,
            keys::{CodeKeys, Derivation, Identity, KeyBytes, PartyKeys, public, random, signer},
            limits,
            lineage::Lineage,
            notice::{Draft, InvitationEntry, Member, State},
            sightings::Sightings,
        },
    },
};

/// Timestamps from this one on are about 4,000 years ahead. Only a *thief*, who has stolen an owner's key or
/// the recovery code, writes them: a later change would need an even greater timestamp.
const FAR_FUTURE: u64 = 1 << 63;

/// The next notice of a room, while it is being prepared.
pub(crate) struct Amendment<'a> {
    access: &'a Access,
    keys: &'a MemberKeys,
    own: &'a Identity,
    /// The members and invitations, with the changes so far.
    state: State,
    /// The chain of the owners' keys, with the changes so far.
    lineage: Lineage,
    /// The secret of the new owners' key, if the room gets one.
    successor: Option<Zeroizing<KeyBytes>>,
    /// The current time by this node's clock.
    now: Timestamp,
    /// The timestamp of the changes, which is later than all earlier changes.
    time: Timestamp,
}

/// An amendment, signed and encoded.
pub(in crate::engine::rooms::private) struct Issued {
    pub(in crate::engine::rooms::private) notice: Vec<u8>,
    pub(in crate::engine::rooms::private) lineage: Vec<u8>,
    /// [`Lineage::settled`], which the encoding leaves out.
    pub(in crate::engine::rooms::private) settled: u32,
}

impl Access {
    /// Applies a change as an owner, and returns the new notice. Returns `None` if there is nothing to
    /// change.
    pub fn change(
        &self,
        change: &Change,
        own: &Identity,
        time: Timestamp,
    ) -> Result<Option<Vec<u8>>, Denied> {
        let mut amendment = self.amend(own, time, &|_| None)?;
        amendment.apply(change, None)?;
        Ok(amendment.sign()?.map(|issued| issued.notice))
    }

    /// Starts an amendment, which already lists the newcomers and merges the *forks*: the notices that have
    /// lost against a concurrent one. Fails on a *keeper*, which stores the room's messages but cannot read
    /// them.
    pub(in crate::engine::rooms::private) fn amend<'a>(
        &'a self,
        own: &'a Identity,
        now: Timestamp,
        nick_of: &dyn Fn(&PeerId) -> Option<Nick>,
    ) -> Result<Amendment<'a>, Denied> {
        let keys = self.member().ok_or(FrameError::Keeper)?;
        let state = keys.roster().clone();
        let lineage = self.lineage.clone();
        // The changes must be dated after all earlier ones, even if this node's clock is slow. Newcomers are
        // listed first, at the time `listing_time`, and all other changes follow.
        let latest = state
            .members
            .iter()
            .flat_map(|member| [member.changed, member.named_at])
            .filter(|time| *time < FAR_FUTURE)
            .max();
        let listing_time = self.after_revision(now).max(next(Timestamp::from_bits(latest.unwrap_or(0))));
        let mut amendment = Amendment {
            access: self,
            keys,
            own,
            state,
            lineage,
            successor: None,
            now,
            time: next(listing_time),
        };
        for (member, name) in keys.roster().members_lacking_names() {
            if let (Ok(peer), Ok(name)) = (PeerId::from_bytes(&member.peer), name.parse()) {
                amendment.name_guest(&peer, member.via, &name, nick_of(&peer));
            }
        }
        amendment.close_used_invitations();
        for (peer, newcomer) in keys.awaiting_listing() {
            amendment.list_newcomer(
                peer,
                Member { changed: listing_time.bits(), ..newcomer.clone() },
                nick_of(peer),
            );
        }
        // A guest that is no owner is not among its own newcomers. It issues a notice only to recover the
        // room.
        if let Some(proof) = &keys.admission
            && keys.owner.is_none()
        {
            amendment.list_newcomer(
                &own.peer,
                proof.member(&own.peer, false, listing_time.bits()),
                nick_of(&own.peer),
            );
        }
        Ok(amendment)
    }

    /// Returns a notice in which invitations that are dated in the future expire as if they were made at
    /// `time`. Returns `None` if there are none, or this node is no owner.
    pub(in crate::engine::rooms::private) fn shorten_invitations(&self, time: Timestamp) -> Option<Vec<u8>> {
        let end = |invited: &InvitationEntry, made| {
            seconds(made).saturating_add(Lifetime::new(invited.lifetime.into()).unwrap_or_default().seconds())
        };
        let is_far = |invited: &InvitationEntry| invited.expires > end(invited, time.ahead(CLOCK_AHEAD));
        self.move_expiries(time, &|invited| is_far(invited).then(|| end(invited, time)))
    }

    /// Returns a notice in which an open invitation has the latest possible end.
    /// [`Self::shorten_invitations`] gives it a proper end once this node's clock is known to be right.
    /// Returns `None` if the invitation is closed, or this node is no owner.
    pub(in crate::engine::rooms::private) fn prolong_invitation(
        &self,
        id: InvitationId,
        time: Timestamp,
    ) -> Option<Vec<u8>> {
        self.move_expiries(time, &|invited| (invited.number() == id.0).then_some(u32::MAX))
    }

    /// Returns a notice that only changes when invitations expire, or `None` if `new_end` applies to no open
    /// one. It is also `None` if this node is no owner, or has a `hold`: a reason not to write at present.
    fn move_expiries(
        &self,
        time: Timestamp,
        new_end: &dyn Fn(&InvitationEntry) -> Option<u32>,
    ) -> Option<Vec<u8>> {
        let keys = self.member().filter(|keys| keys.hold.is_none())?;
        let owner = keys.owner.as_ref()?;
        keys.state.open_invitations().find_map(new_end)?;
        let mut state = keys.state.clone();
        for invited in &mut state.invitations {
            invited.expires = new_end(invited).unwrap_or(invited.expires);
        }
        let epoch = self.revision.epoch;
        let time = self.after_revision(time);
        Draft { room: &self.id, epoch, time, secret: keys.ring.present().secret(), owner, state }.issue().ok()
    }

    /// Returns the secrets of all heads, if this node is an owner under each of them.
    pub(super) fn head_secrets(&self) -> Option<Vec<&KeyBytes>> {
        let keys = self.member()?;
        let secret_of = |head: &[u8]| {
            if head == self.owner {
                keys.owner.as_deref()
            } else {
                keys.forks.iter().find(|fork| fork.signer == head)?.owner.as_deref()
            }
        };
        let mut heads = self.lineage.heads();
        heads.sort_unstable();
        if !heads.contains(&&*self.owner) {
            return None;
        }
        heads.into_iter().map(secret_of).collect()
    }

    /// Whether other members would accept a notice from this node.
    pub(crate) fn may_amend(&self, own: &PeerId) -> bool {
        self.head_secrets().is_some()
            && !self.lineage.is_code_disputed()
            && self.member().is_some_and(|keys| self.lists(own) || keys.newcomers.contains_key(own))
    }
}

impl Amendment<'_> {
    /// Returns the seed for an invitation in this notice. This node can derive the seed again later.
    pub(in crate::engine::rooms::private) fn invitation_seed(&self) -> Option<Seed> {
        seed(self.own, &self.access.id, self.time)
    }

    /// Applies a change. For an invitation, `name` is the roster name that its holders get.
    pub(crate) fn apply(&mut self, change: &Change, name: Option<&RosterName>) -> Result<(), Denied> {
        match change {
            Change::Invite(secret) => {
                let party = PartyKeys::new(&secret.seed)?;
                self.state.set_invitation(InvitationEntry {
                    sign: public(&party.signer)?.to_vec(),
                    seal: party.seal_key().to_vec(),
                    expires: secret.expires(),
                    role: secret.role as u32,
                    changed: self.time.bits(),
                    is_closed: false,
                    name: name.map(RosterName::to_string).unwrap_or_default(),
                    is_once: false,
                    is_ephemeral: false,
                    lifetime: secret.lifetime.map_or(0, Lifetime::seconds),
                });
            }
            Change::Remove(peer) => self.remove(peer),
            Change::Revoke { keepers } => self.close(&|invited| invited.is(Role::Keeper) == *keepers),
            Change::Tidy => {}
        }
        Ok(())
    }

    /// Makes an invitation single-use or ephemeral, as `terms` say.
    pub(crate) fn set_terms(&mut self, id: InvitationId, terms: Terms) {
        for invited in self.state.invitations.iter_mut().filter(|invited| invited.number() == id.0) {
            invited.is_once |= terms.is_once;
            invited.is_ephemeral |= terms.is_ephemeral;
        }
    }

    pub(crate) fn revoke(&mut self, id: InvitationId) {
        self.close(&|invited| invited.number() == id.0);
    }

    /// Removes a device, unless it is this node. It also closes the invitation with which the device joined,
    /// and the invitations for the device's person, which the device may have seen.
    pub(crate) fn remove(&mut self, peer: &PeerId) {
        if let Some(holder) = self.keys.ephemeral(peer) {
            self.revoke(InvitationId(holder.via));
        }
        if *peer == self.own.peer {
            return;
        }
        let Some(member) = self.state.entry_mut(&peer.to_bytes()) else { return };
        member.remove(self.time.bits());
        // `via` is the number of the invitation that has admitted the device.
        let via = member.via;
        let name = member.name.parse::<RosterName>();
        self.close(&|invited| {
            let person = invited.name.split('/').next().unwrap_or_default();
            invited.number() == via || name.as_ref().is_ok_and(|name| name.is_of(person))
        });
    }

    /// Names a device. A full name has the form `person/device`. If `name` has only a person or is taken, the
    /// nickname or the end of the peer ID becomes the device's part of the name.
    pub(crate) fn name(&mut self, peer: &PeerId, name: &RosterName, nick: Option<Nick>) {
        let bytes = peer.to_bytes();
        let id = peer.to_base58();
        let nick = nick.as_ref().map(Nick::as_str).filter(|nick| !name.is_of(nick));
        let devices = [name.device(), nick, id.get(id.len().saturating_sub(PEER_ID_END)..)];
        let others = || self.state.current_members().filter(|other| other.peer != bytes);
        let free = devices.into_iter().flatten().find_map(|device| {
            let name: RosterName = format!("{}/{device}", name.person()).parse().ok()?;
            others().all(|other| !name.looks_like(&other.name)).then_some(name)
        });
        if let (Some(name), Some(member)) = (free, self.state.entry_mut(&bytes)) {
            member.name = name.to_string();
            member.named_at = self.time.bits();
        }
    }

    /// Names a device as [`Self::name`] does, but never replaces the device's part of `name`. Returns whether
    /// the device has the name now.
    pub(crate) fn rename(&mut self, peer: &PeerId, name: &RosterName, nick: Option<Nick>) -> bool {
        let bytes = peer.to_bytes();
        let is_taken = |other: &Member| other.peer != bytes && name.looks_like(&other.name);
        if self.state.present(peer).is_none() || self.state.current_members().any(is_taken) {
            return false;
        }
        self.name(peer, name, nick);
        self.state.present(peer).is_some_and(|member| member.named_at == self.time.bits())
    }

    /// Gives the room its first recovery code, or replaces the `present` one.
    pub(in crate::engine::rooms::private) fn set_code(
        &mut self,
        code: &CodeKeys,
        present: Option<&CodeKeys>,
    ) -> Result<(), Denied> {
        let from = match present {
            Some(present) => present.signer.clone(),
            None => signer(**self.keys.owner.as_ref().ok_or(Denied::NotInvited)?)?,
        };
        Ok(self.lineage.set_code(&self.access.id, &from, code)?)
    }

    /// Recovers the room with its code: makes this node an owner under a new key. This node and the
    /// `pardoned` devices become members again if they were removed, and the `removed` devices are removed.
    pub(in crate::engine::rooms::private) fn recover(
        &mut self,
        code: &CodeKeys,
        [removed, pardoned]: [&[PeerId]; 2],
    ) -> Result<(), Denied> {
        let key = self.change_owners_key(Zeroizing::new(random()?))?;
        self.lineage.recover(&self.access.id, code, &key)?;
        let peer = self.own.peer.to_bytes();
        // `seal` is the public key for which secrets are encrypted to this member.
        let seal = PartyKeys::of_member(self.own, &self.access.id)?.seal_key().into();
        let listed = self.state.entry(&peer).cloned().unwrap_or_default();
        self.state.set_member(Member { peer, seal, is_owner: true, ..listed });
        for peer in pardoned.iter().chain([&self.own.peer]) {
            if let Some(member) = self.state.entry_mut(&peer.to_bytes()) {
                member.is_removed = false;
                member.via = 0;
                member.changed = self.time.bits();
                member.pardoned = self.lineage.recovery_number();
            }
        }
        for peer in removed {
            self.remove(peer);
        }
        Ok(())
    }

    /// Returns the roster as it is after [`Self::recover`].
    pub(in crate::engine::rooms::private) fn roster(&self, room: &Room, sightings: &Sightings) -> Roster {
        let recovery_key =
            self.lineage.claimed_seal().map(|key| RecoveryKey { key: key.into(), is_verified: true });
        Roster { recovery_key, ..self.access.roster_of(room, &self.state, &Default::default(), sightings) }
    }

    /// Signs the notice, with a succession if an owner is removed or if there are several heads (a
    /// *dispute*), which the new key then replaces. Returns `None` if there is nothing to change.
    pub(in crate::engine::rooms::private) fn issue(mut self) -> Result<Option<Issued>, Denied> {
        if self.successor.is_none() {
            let heads = self.access.head_secrets().ok_or(Denied::NotInvited)?;
            let removes_owner = self.state.members.iter().any(|member| self.needs_succession(member));
            if removes_owner || heads.len() > 1 {
                let secrets = Zeroizing::new(heads.iter().map(|head| &head[..]).collect::<Vec<_>>().concat());
                // Owners that end a dispute concurrently derive the same key, so they do not start another
                // dispute.
                let joint = Derivation::new(b"warren-heads", &secrets).secret(b"owner", &[])?;
                let key =
                    self.change_owners_key(if removes_owner { Zeroizing::new(random()?) } else { joint })?;
                for head in heads {
                    self.lineage.succeed(&self.access.id, &signer(*head)?, &key)?;
                }
            }
        }
        self.sign()
    }

    /// Whether a removed member still has the secrets of all heads, because no succession has shut it out.
    fn needs_succession(&self, member: &Member) -> bool {
        let is_former_owner = |member: &Member| member.is_removed && member.is_owner;
        let is_shut_out = |state: &State| state.entry(&member.peer).is_some_and(is_former_owner);
        let is_rival = |signer: &[u8]| signer != self.access.owner && self.lineage.heads().contains(&signer);
        is_former_owner(member)
            && !is_shut_out(&self.keys.state)
            && !self.keys.forks.iter().any(|fork| is_rival(&fork.signer) && is_shut_out(&fork.state))
    }

    /// Switches to a new owners' key, and returns its public half. It also undoes what the holders of the
    /// former key may have planted: far-future timestamps, pardons, a recovery key, and invitations except
    /// keepers'.
    fn change_owners_key(&mut self, secret: Zeroizing<KeyBytes>) -> Result<[u8; 32], FrameError> {
        let reset = |time: &mut u64| *time = if *time < FAR_FUTURE { *time } else { 0 };
        for member in &mut self.state.members {
            reset(&mut member.changed);
            reset(&mut member.named_at);
            member.pardoned = member.pardoned.min(self.lineage.recovery_number());
        }
        reset(&mut self.state.forgotten);
        self.state.code.clear();
        if self.time.bits() >= FAR_FUTURE {
            self.time = self.now;
        }
        self.close(&|invited| !invited.is(Role::Keeper));
        public(&signer(**self.successor.insert(secret))?)
    }

    /// Signs the notice, with a new room key if anybody has lost access. Returns `None` if nothing has
    /// changed.
    fn sign(self) -> Result<Option<Issued>, Denied> {
        let Amendment { access, keys, mut state, mut lineage, successor, now, time, .. } = self;
        let owner = successor.as_ref().or(keys.owner.as_ref()).ok_or(Denied::NotInvited)?;
        state.expire(seconds(now), time.bits());
        state.forget(now.back(limits::REMOVED_AGE).bits());
        if lineage.code().is_some() {
            state.code =
                lineage.verified_seal(&access.owner, &[&keys.verified_code_key]).unwrap_or_default().into();
        }
        if successor.is_none()
            && keys.forks.is_empty()
            && state.is_equivalent(&keys.state)
            && !keys.lacks_code(&lineage)
        {
            return Ok(None);
        }
        // A peer that has lost its access still knows the current key.
        let needs_new_key = successor.is_some()
            || !keys.state.retains_readers_in(&state)
            || !keys.roster().retains_readers_in(&state);
        let secret = Zeroizing::new(if needs_new_key { random()? } else { *keys.ring.present().secret() });
        if needs_new_key {
            state.past.insert(0, keys.ring.present().secret().to_vec());
        }
        state.past.truncate(limits::PRIVATE_EPOCHS);
        // An *epoch* numbers the room's keys. Each owners' key counts epochs from 0, so that nobody can use
        // up the numbers of its successor.
        let epoch = if successor.is_some() { 0 } else { access.revision.epoch };
        let epoch = epoch.checked_add(needs_new_key.into()).ok_or(FrameError::Key)?;
        lineage.endorse(&access.id, &signer(**owner)?);
        // If the room has a code that this node's lineage lacks, the lineage is incomplete and is left out.
        let is_lineage_complete = lineage.code().is_some() || keys.state.code.is_empty();
        let settled = lineage.settled;
        let lineage = lineage.shared().encode_to_vec();
        let issue = |lineage: &[u8]| {
            let state = State { lineage: lineage.into(), ..state.clone() };
            Draft { room: &access.id, epoch, time, secret: &secret, owner, state }.issue()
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
        let via = newcomer.via;
        let Some(invited) = self.state.open_invitations().find(|invited| invited.number() == via) else {
            return;
        };
        let given = invited.name.parse::<RosterName>();
        let Member { name, named_at, pardoned, .. } = self.state.member(peer).cloned().unwrap_or_default();
        self.state.set_member(Member { name, named_at, pardoned, ..newcomer });
        if let Ok(name) = given {
            self.name_guest(peer, via, &name, nick);
        }
        self.close_used_invitations();
    }

    /// Closes the single-use invitations that have admitted a device. Owners that were disconnected from each
    /// other, or that run an older version, may have listed several devices for one invitation. The first
    /// device stays, and so do owners, since only a user may start a succession.
    fn close_used_invitations(&mut self) {
        let single = self.state.invitations.iter().filter(|invited| invited.is_once);
        for via in single.map(InvitationEntry::number).collect::<Vec<_>>() {
            let guests = self.state.current_members().filter(|member| member.via == via);
            let Some(first) = guests.min_by_key(|member| member.changed).map(|member| member.peer.clone())
            else {
                continue;
            };
            for member in &mut self.state.members {
                if member.via == via && member.peer != first && !member.is_owner {
                    member.remove(self.time.bits());
                }
            }
            self.revoke(InvitationId(via));
        }
    }

    /// Names a device that joined with the invitation `via`. If the invitation names one device, it is
    /// closed.
    fn name_guest(&mut self, peer: &PeerId, via: u32, name: &RosterName, nick: Option<Nick>) {
        self.name(peer, name, nick);
        self.close(&|invited| invited.number() == via && name.device().is_some());
    }

    /// Closes the open invitations that match a predicate.
    fn close(&mut self, predicate: &dyn Fn(&InvitationEntry) -> bool) {
        for invited in
            self.state.invitations.iter_mut().filter(|invited| !invited.is_closed && predicate(invited))
        {
            invited.close(self.time.bits());
        }
    }
}
