//! Applies a received notice, for `PrivateRooms::update`. The notice may change the room's members or key,
//! open the room to this node, or shut this node out. An open room has an `Access`, and a closed room has a
//! `ClosedRoom`.

use warren_base::logs;
use warren_model::{Role, Room, Secret, Timestamp, invitation::secret::Ticket};

use super::PrivateEvent;
use crate::{
    Access, Denied, Identity, OwnershipChange, Update,
    access::{NoticeBundle, seconds},
    keys::{PartyKeys, bound_reader_seed, is_seal_key_of, public},
    known::{ClosedRoom, KnownRoom, NO_INVITATION_MARKER, OwnerWait, RoomStatus},
    lineage::Lineage,
    notice::{Notice, Revision},
};

impl KnownRoom {
    /// Applies `bundle` to the room, and passes each change of its owners to `report`. Returns `None` if
    /// nothing is new.
    pub(super) fn update(
        &mut self,
        name: &Room,
        bundle: NoticeBundle<'_>,
        own: &Identity,
        mut report: impl FnMut(OwnershipChange),
    ) -> Option<PrivateEvent> {
        let before = self.last_access().and_then(Access::ownership);
        let choice_event = self.follow_choice(bundle, own);
        let mut event = self.receive(name, bundle, own).or(choice_event);
        if let (Some(before), Some(after)) = (before, self.access().and_then(Access::ownership)) {
            for change in after.changes_since(&before) {
                report(change);
                event.get_or_insert(PrivateEvent::Changed);
            }
        }
        event
    }

    /// Ends a dispute over the recovery code, which arises when the code was replaced by two different codes.
    /// The user chooses a side by accepting its invitation. If `bundle` comes from that side, this node
    /// adopts the lineage that a newcomer with that invitation would get.
    fn follow_choice(&mut self, bundle: NoticeBundle<'_>, own: &Identity) -> Option<PrivateEvent> {
        let mut closed = ClosedRoom::new(self.chosen_invitation.clone()?, Revision::default());
        let mut lineage = closed.open(bundle, own).ok()?.lineage;
        let access = self.last_access_mut()?;
        lineage.absorb(access.id(), &access.lineage);
        // Adopt it only if it knows both replacements (`has_rival`), and can tell which of them is valid.
        if lineage.is_code_disputed() || !lineage.has_rival() {
            return None;
        }
        access.restore(lineage, &[], own);
        self.chosen_invitation = None;
        Some(PrivateEvent::Changed)
    }

    /// Applies `bundle`, which may open or close the room.
    fn receive(&mut self, name: &Room, bundle: NoticeBundle<'_>, own: &Identity) -> Option<PrivateEvent> {
        match &mut self.status {
            RoomStatus::Open(access) => match access.receive(bundle, own) {
                Ok(Update::Nothing) => None,
                Ok(Update::State) => Some(PrivateEvent::Changed),
                Ok(Update::Key) => Some(PrivateEvent::NewKey),
                // The notice has removed this node. The room closes, but keeps the former access, with which
                // a later notice may open it again.
                Err(_) => {
                    let closed = ClosedRoom::shut_out_by(access, &Notice::read(bundle.notice)?);
                    let why = closed.why(name);
                    let open = std::mem::replace(&mut self.status, RoomStatus::Closed(closed));
                    if let (RoomStatus::Open(access), RoomStatus::Closed(closed)) = (open, &mut self.status) {
                        closed.former = Some(access);
                        closed.notice = Some(bundle.notice.into());
                    }
                    self.is_confirmed = false;
                    self.proven = None;
                    Some(PrivateEvent::Closed(why))
                }
            },
            RoomStatus::Closed(closed) => match closed.open(bundle, own) {
                Ok(access) => {
                    self.status = RoomStatus::Open(access);
                    Some(PrivateEvent::Opened)
                }
                Err(Denied::NotInvited) => Some(PrivateEvent::Closed(closed.why(name))),
                Err(_) => {
                    logs::debug!("a peer has sent no notice that opens '{name}'");
                    None
                }
            },
        }
    }
}

impl ClosedRoom {
    /// Creates the state of a room whose new notice shuts this node out. It keeps this node's ticket.
    fn shut_out_by(access: &Access, notice: &Notice) -> Self {
        // A removed node may learn of its removal only after it has got a new invitation.
        if let Some(ticket) = access.spare_ticket.filter(|ticket| awaits_owner(ticket, notice)) {
            let issued = seconds(Timestamp::from_bits(notice.revision().time));
            let mut secret = Secret::new(ticket.role, issued, *access.id(), ticket.seed, &notice.owners_key);
            secret.needs_owner = true;
            return ClosedRoom {
                owner_wait: OwnerWait::Begun,
                ..ClosedRoom::new(secret, Revision::default())
            };
        }
        let (role, seed) =
            access.ticket().map_or((Role::Member, [0; 16]), |ticket| (ticket.role, ticket.seed));
        ClosedRoom::new(
            Secret::new(role, NO_INVITATION_MARKER, *access.id(), seed, &notice.owners_key),
            notice.revision(),
        )
    }

    /// Tries to open the room with a notice. A former member first tries the access that it had.
    ///
    /// # Errors
    /// [`Denied::NotInvited`] if a new notice shuts this node out. [`Denied::Forged`] stands for any notice
    /// that changes nothing, even a genuine one.
    fn open(&mut self, mut bundle: NoticeBundle<'_>, own: &Identity) -> Result<Box<Access>, Denied> {
        // A notice of this room is new if it is later than the refused one, or has another owners' key.
        let is_new = |notice: &Notice| {
            let has_other_signer = !self.secret.is_of(&notice.owners_key);
            notice.room() == Some(self.secret.room)
                && (has_other_signer || notice.revision() > self.refused_revision)
        };
        let notice = Notice::read(bundle.notice).filter(is_new);
        // After a removal there is no invitation, until the user accepts a new one.
        let is_invited = self.secret.issued != NO_INVITATION_MARKER;
        if let Some(former) = &mut self.former {
            former.spare_ticket = is_invited.then(|| self.secret.ticket());
            // A notice that is not new is left out, but the lineage and the forks are still applied.
            if notice.is_none() {
                bundle.notice = &[];
            }
            match (former.receive(bundle, own), &notice) {
                // The former access has accepted this notice, so the room is open again.
                (Ok(Update::State | Update::Key), _) if **former.notice() == *bundle.notice => {
                    return self.former.take().ok_or(Denied::Forged);
                }
                // The notice shuts this node out again, and there is no new invitation to try.
                (Err(_), Some(notice)) if !is_invited => {
                    let closed = ClosedRoom::shut_out_by(former, notice);
                    if self.notice.is_none() || !self.secret.is_of(&notice.owners_key) {
                        self.notice = Some(bundle.notice.into());
                    }
                    self.secret = closed.secret;
                    self.refused_revision = closed.refused_revision;
                    return Err(Denied::NotInvited);
                }
                // The former lineage includes the invitation's key, so its refusal is final: it knows all
                // that a newcomer with that key could check.
                (Err(_), Some(notice)) if former.lineage.keys().any(|key| self.secret.is_of(key)) => {
                    return Err(self.record_refusal(notice));
                }
                // An invitation may name a key to which the former lineage does not lead. Try as a newcomer.
                (_, Some(notice)) if is_invited && !former.lineage.has_owners_key(&notice.owners_key) => {}
                // After any other refusal, too, the invitation may still open the notice.
                (Err(_), _) => {}
                // The notice is outdated, or was kept only as a fork.
                _ => return Err(Denied::Forged),
            }
        }
        self.open_as_newcomer(&notice.ok_or(Denied::Forged)?, bundle, own)
    }

    /// Tries to open the room as a newcomer, which trusts only the key that its invitation or recovery code
    /// names, and a recovery by a code for which that key has vouched.
    fn open_as_newcomer(
        &mut self,
        notice: &Notice,
        bundle: NoticeBundle<'_>,
        own: &Identity,
    ) -> Result<Box<Access>, Denied> {
        let offered_lineage = Lineage::read(bundle.lineage);
        // An invitation names one owners' key, and a code its own key. Find that key among the offered ones.
        let named_key = offered_lineage
            .keys()
            .chain([&notice.owners_key])
            .find(|key| self.secret.is_of(key))
            .ok_or(Denied::Forged)?;
        let is_recovered = offered_lineage.proves_recovery(&self.secret.room, named_key, &notice.owners_key);
        let trusted_key = if is_recovered { &notice.owners_key } else { named_key };
        let (root, ticket) = if self.has_recovery_secret() {
            self.trust_by_code(&offered_lineage)?
        } else {
            (trusted_key, self.secret.ticket())
        };
        let mut lineage = Lineage::new(root);
        lineage.absorb(&self.secret.room, &offered_lineage);
        if self.has_recovery_secret() {
            lineage.add_typed_code(&self.secret.room, trusted_key, &offered_lineage);
        }
        // The signer must be a head: an owners' key that was neither succeeded nor overruled.
        if !lineage.heads().contains(&&*notice.owners_key) {
            return Err(Denied::Forged);
        }
        let mut access =
            Access::open(bundle.notice, own, Some(ticket)).map_err(|_| self.record_refusal(notice))?;
        access.lineage = lineage;
        // The peer has to prove the room's earlier lineage, or this node would not know the recovery code's
        // key. A peer in a dispute may be unable to do so.
        let is_lineage_proven = access.adopt_root_and_code(&offered_lineage)
            && access.lineage.keys().any(|key| key == trusted_key);
        access.review();
        if is_lineage_proven { Ok(Box::new(access)) } else { Err(Denied::Forged) }
    }

    /// Records a genuine notice that the invitation does not open. Returns [`Denied::NotInvited`] if that is
    /// a new refusal.
    fn record_refusal(&mut self, notice: &Notice) -> Denied {
        let revision = notice.revision();
        let is_before_invitation = seconds(Timestamp::from_bits(revision.time)) < self.secret.issued;
        // The revisions of another key cannot be compared with the one that was refused.
        let is_incomparable = self.is_refused() && !self.secret.is_of(&notice.owners_key);
        // Such a notice does not show whether the invitation is open, so it neither refuses nor undoes a refusal.
        let is_inconclusive = self.secret.needs_owner && !notice.lists_placeholders();
        if is_before_invitation || is_incomparable || (is_inconclusive && self.is_refused()) {
            return Denied::Forged;
        }
        if is_inconclusive || awaits_owner(&self.secret.ticket(), notice) {
            self.refused_revision = Revision::default();
            if self.owner_wait == OwnerWait::No {
                self.owner_wait = OwnerWait::Begun;
            }
            return Denied::Forged;
        }
        self.owner_wait = OwnerWait::No;
        self.refused_revision = revision;
        Denied::NotInvited
    }

    /// Returns the first key that the holder of a recovery code trusts, and the ticket with which the code
    /// opens notices.
    fn trust_by_code<'a>(&self, offered_lineage: &'a Lineage) -> Result<(&'a Vec<u8>, Ticket), Denied> {
        let ticket = self.secret.ticket();
        if let Some(root) = offered_lineage.bound_root(&ticket.seed) {
            return Ok((root, Ticket { seed: bound_reader_seed(&ticket.seed, root)?, ..ticket }));
        }
        // An unbound code names no first key, so only its public X25519 key can be compared. Its holder sees
        // the list of members before it acts, and writes nothing until then.
        let is_unbound =
            offered_lineage.claimed_seal_key().is_some_and(|seal_key| is_seal_key_of(&ticket.seed, seal_key));
        // A replaced code is let through: it fails to open the notice, and the user then gets the reason.
        let is_replaced = offered_lineage.code().is_some_and(|code| !self.secret.is_of(&code.to));
        if is_unbound || is_replaced { Ok((&offered_lineage.root, ticket)) } else { Err(Denied::Forged) }
    }
}

/// Whether a notice shows that an invitation is open, and needs an owner to admit its holder.
fn awaits_owner(ticket: &Ticket, notice: &Notice) -> bool {
    let key = PartyKeys::new(&ticket.seed).and_then(|party| public(&party.signer));
    key.is_ok_and(|key| notice.has_placeholder(&key))
}
