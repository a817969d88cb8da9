//! Handles concurrent changes of a private room. Owners that cannot reach each other may sign conflicting
//! notices. One notice wins, and the others are kept as forks until an owner merges them. Meanwhile a member
//! may have to hold the room, which means that it does not write.
//!
//! For example, owner A removes a laptop while owner B, offline, invites a phone and revokes another
//! invitation. If B's notice wins, a member that has seen both keeps A's notice as a fork. The laptop can
//! still read B's notice, so the member holds the room until an owner signs a notice with all these changes.
//!
//! A *rival* is a notice by another head of the lineage. `docs/design/succession.md` has the rules.

use std::sync::Arc;

use libp2p::PeerId;
use warren_base::{flat::FlatMap, hash::sha256};
use warren_model::derivation::{KeyBytes, signer};
use zeroize::Zeroizing;

use super::{Access, Denied, MemberView, Update, View, is_secret_of};
use crate::{
    boxes::BoxContent,
    epoch::Epoch,
    keys::{Identity, PartyKeys},
    limits,
    lineage::Lineage,
    notice::{Member, Notice, State},
};

/// Bytes of the digest by which two nodes detect that their lineages or forks differ. It is in every request.
const DIGEST_BYTES: usize = 16;

/// A notice that has lost against the current one, but has something that the current one lacks.
pub(super) struct Fork {
    pub(super) notice: Arc<[u8]>,
    /// The owners' key that has signed it.
    pub(super) signer: Vec<u8>,
    /// The secret of that key, if this node is an owner in the fork.
    pub(super) owners_secret: Option<Zeroizing<KeyBytes>>,
    /// The secret of the fork's epoch.
    pub(super) secret: Zeroizing<KeyBytes>,
    /// The fork's decrypted members and invitations.
    pub(super) state: State,
}

/// A room's encoded notice, lineage and forks, as they are passed on and stored. Each part may be empty.
#[derive(Clone, Copy, Default)]
pub struct NoticeBundle<'a> {
    pub notice: &'a [u8],
    pub(crate) lineage: &'a [u8],
    /// For each fork, the secret of its epoch followed by its notice.
    pub(crate) forks: &'a [Vec<u8>],
    /// The sender. `None` means this node.
    pub from: Option<&'a PeerId>,
    /// The new value of [`Lineage::settled`] if this node has changed the room: the number of recovery codes
    /// that can no longer start a dispute here. It is 0 if the sender is a peer.
    pub settled: u32,
}

/// Why a member does not write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    /// A device that a fork has removed can still read the current notice.
    Removal,
    /// The owners' key has a successor, whose notice this node has yet to get.
    Succession,
    /// The owners' key has competing successors, or the lineage has no room for another succession.
    Dispute,
    /// A recovery code was replaced by two different codes.
    CodeDispute,
}

impl Access {
    pub fn hold(&self) -> Option<Hold> {
        self.member_view()?.hold
    }

    pub(crate) fn has_forks(&self) -> bool {
        !self.forks().is_empty()
    }

    /// Adds a notice that has lost against the current one as a fork.
    pub(crate) fn add_offered_fork(&mut self, data: &[u8], own: &Identity) {
        if let Some(fork) = self.open_fork(data, None, own).filter(|fork| fork.signer == self.owners_key) {
            self.add_fork(fork);
        }
    }

    /// Applies whatever is new in a notice, its lineage and its forks.
    ///
    /// # Errors
    /// [`Denied::NotInvited`]: this node is no longer a member.
    pub fn receive(&mut self, bundle: NoticeBundle<'_>, own: &Identity) -> Result<Update, Denied> {
        let digest_before = self.digest();
        // The lineage comes first, since it decides which key may have signed the notice.
        let offered = Lineage::read(bundle.lineage);
        self.lineage.absorb(&self.id, &offered);
        self.lineage.settled = self.lineage.settled.max(bundle.settled);
        let update_result = self.update(bundle.notice, own);
        self.adopt_root_and_code(&offered);
        if self.digest() != digest_before {
            self.review();
        }
        // Being shut out is final only if there is a single head. Otherwise the notice may be a rival.
        if update_result == Err(Denied::NotInvited) && self.lineage.heads().len() == 1 {
            return update_result;
        }
        // A refused notice that a head has signed is kept as a rival. A rival removes members, so a peer that
        // is no member may only bring a harmless one.
        let is_from_member = bundle.from.is_none_or(|peer| self.lists(peer));
        if update_result.is_err()
            && let Some(rival) = self.open_fork(bundle.notice, None, own)
            && self.lineage.heads().contains(&&*rival.signer)
            && (is_from_member || self.is_harmless_rival(&rival.state))
        {
            self.add_fork(rival);
        }
        self.add_encoded_forks(bundle.forks, is_from_member, own);
        // New links or forks are a change of the state, even without a newer notice.
        Ok(match update_result.unwrap_or(Update::Nothing) {
            Update::Nothing if self.digest() != digest_before => Update::State,
            update => update,
        })
    }

    /// Adopts the room's first key and recovery code, as far as the current notice vouches for them. Returns
    /// whether the lineage then reaches back to the first key.
    ///
    /// A notice contains the lineage, where no peer can change or drop a link. The code comes from the
    /// lineage that a peer has `offered` only if the notice was stored without one, or this node is a keeper.
    pub(crate) fn adopt_root_and_code(&mut self, offered: &Lineage) -> bool {
        let (notice_lineage, notice_code_key) = match self.member_view() {
            Some(view) => (Lineage::read(&view.state.lineage), &view.state.code_key[..]),
            None => Default::default(),
        };
        let has_notice_lineage = !notice_lineage.root.is_empty();
        // An offered lineage that has a code is used only if the notice has no lineage of its own, and does
        // not name another X25519 key for the code.
        let is_offer_sound = match offered.claimed_seal_key() {
            None => true,
            Some(_) if has_notice_lineage => false,
            Some(_) if notice_code_key.is_empty() => !offered.has_foreign_code(),
            Some(offered_code_key) => offered_code_key == notice_code_key,
        };
        let before = self.lineage.clone();
        self.lineage.adopt(&self.id, &self.owners_key, &notice_lineage);
        self.lineage.absorb(&self.id, &notice_lineage);
        if is_offer_sound {
            self.lineage.adopt(&self.id, &self.owners_key, offered);
        }
        // The caller has absorbed the offer. More of its links can only follow from keys that were unknown
        // then.
        if self.lineage != before {
            self.lineage.absorb(&self.id, offered);
        }
        let root = if has_notice_lineage { &notice_lineage.root } else { &offered.root };
        root.is_empty() || self.lineage.has_owners_key(root)
    }

    /// Replaces the room's lineage by one that is already verified, and adds its stored forks.
    pub fn restore(&mut self, lineage: Lineage, forks: &[Vec<u8>], own: &Identity) {
        if !lineage.root.is_empty() {
            self.lineage = lineage;
        }
        self.review();
        // This node's own file is trusted as a member is.
        let is_from_member = true;
        self.add_encoded_forks(forks, is_from_member, own);
    }

    /// Encodes the lineage for [`NoticeBundle::lineage`].
    pub(crate) fn encode_lineage(&self) -> Vec<u8> {
        self.lineage.for_peers().encode_under(&self.owners_key)
    }

    /// Encodes the forks for [`NoticeBundle::forks`].
    pub(crate) fn encode_forks(&self) -> Vec<Vec<u8>> {
        self.forks().iter().map(|fork| [&fork.secret[..], &fork.notice].concat()).collect()
    }

    /// Returns a digest of the lineage and the forks. Two nodes with the same digest have neither to
    /// exchange.
    pub fn digest(&self) -> Vec<u8> {
        // Each notice has a one-time key, `sender`, which therefore identifies a fork.
        let forks = self.forks().iter().map(|fork| &fork.state.sender);
        let mut digest = vec![0; DIGEST_BYTES];
        // The hashes are combined by XOR, since the order of the parts differs between nodes.
        for part in self.lineage.signatures().chain(forks).chain([&self.owners_key]) {
            for (sum, byte) in digest.iter_mut().zip(sha256(part)) {
                *sum ^= byte;
            }
        }
        digest
    }

    /// Recomputes the merged roster and the hold, and drops the forks that add nothing.
    pub fn review(&mut self) {
        let View::Member(view) = &mut self.view else { return };
        let heads = self.lineage.heads();
        let mut merged = view.state.clone();
        let mut unseen_heads = heads.clone();
        view.forks.retain(|fork| {
            // No owner would accept this fork: it belongs to the other side of a dispute over the code.
            let Some(recovery) = self.lineage.recovery_before(&fork.signer) else { return false };
            // A fork under the current owners' key is merged in full. One under another key may be a thief's,
            // so only its removals count. The first fork of each other head is a rival: it also removes the
            // members that it does not list, and is always kept.
            let before = merged.clone();
            let is_rival = fork.signer != self.owners_key && unseen_heads.contains(&&*fork.signer);
            unseen_heads.retain(|head| *head != fork.signer);
            if fork.signer == self.owners_key {
                merged.merge(&fork.state);
            } else {
                merged.merge_removals(&fork.state, recovery);
            }
            if is_rival {
                merged.intersect(&fork.state);
            }
            merged.merge_keys(view.ring.current().secret(), &fork.state, &*fork.secret);
            is_rival || !merged.is_equivalent(&before)
        });
        let code_key = self
            .lineage
            .verified_seal_key(&self.owners_key, &[&view.state.code_key, &view.verified_code_key]);
        view.verified_code_key = code_key.unwrap_or_default().into();
        view.hold = match heads[..] {
            _ if self.lineage.is_code_disputed() => Some(Hold::CodeDispute),
            [head] if head == self.owners_key => {
                let has_removed_reader =
                    merged.members.iter().any(|member| can_still_read(member, &view.state));
                has_removed_reader.then_some(Hold::Removal)
            }
            // The only head is another key than the one that has signed the current notice.
            [_] => Some(Hold::Succession),
            // There are several heads, or none because the successions are used up.
            _ => Some(Hold::Dispute),
        };
        // A newcomer whose invitation is closed is no longer admitted.
        view.newcomers.retain(|_, new| {
            merged.open_invitations().any(|invitation| invitation.number() == new.invitation_number)
        });
        view.merged = (!view.forks.is_empty()).then_some(merged);
        view.index_names();
        // An owner signs the lineage, so that peers who know only the head can trust the earlier keys.
        if let Some(owners_secret) = &view.owners_secret
            && view.is_undisputed()
            && let Ok(head) = signer(**owners_secret)
        {
            self.lineage.endorse(&self.id, &head);
        }
    }

    fn forks(&self) -> &[Fork] {
        self.member_view().map_or(&[], |view| &view.forks)
    }

    /// Whether a merge with a rival would leave the roster as it is, and add no earlier key. Such a rival may
    /// come from a removed owner, whose node has merged the removal of another owner before it heard of its
    /// own.
    pub(super) fn is_harmless_rival(&self, rival: &State) -> bool {
        let Some(view) = self.member_view() else { return false };
        let mut merged = view.roster().clone();
        merged.merge_removals(rival, self.lineage.recovery_number());
        merged.intersect(rival);
        merged.is_equivalent(view.roster()) && rival.past_secrets.iter().all(|key| view.ring.has(key))
    }

    /// Adds encoded forks. Any peer may send a fork under the current owners' key, since no removed owner can
    /// have signed it. Other forks are accepted only from members.
    fn add_encoded_forks(&mut self, forks: &[Vec<u8>], is_from_member: bool, own: &Identity) {
        for (secret, notice) in forks.iter().take(limits::FORKS).filter_map(|fork| fork.split_first_chunk()) {
            if let Some(fork) = self.open_fork(notice, Some(*secret), own)
                && (is_from_member || fork.signer == self.owners_key)
            {
                self.add_fork(fork);
            }
        }
    }

    /// Verifies and decrypts a fork. Returns `None` if no owner of this room has signed it, or if this node
    /// cannot read it or has it already.
    fn open_fork(&self, data: &[u8], secret: Option<KeyBytes>, own: &Identity) -> Option<Fork> {
        if self.forks().iter().any(|fork| *fork.notice == *data) {
            return None;
        }
        let notice = Notice::read(data).filter(|notice| notice.room() == Some(self.id))?;
        if !self.lineage.has_owners_key(&notice.owners_key) {
            return None;
        }
        let party = PartyKeys::of_member(own, &self.id).ok()?;
        // Unless the caller has the epoch's secret, it is decrypted from the notice: with this node's key as
        // a member, or else with the key of the invitation (the ticket) with which this node has joined.
        let by_ticket =
            || notice.open(BoxContent::Epoch, &PartyKeys::new(&self.ticket?.seed).ok()?.seal_secret);
        let secret = Zeroizing::new(
            secret.or_else(|| notice.open(BoxContent::Epoch, &party.seal_secret)).or_else(by_ticket)?,
        );
        let state = notice.state(&Epoch::new(&secret).ok()?)?;
        let owners_secret =
            state.owner_secret(&party.seal_secret).filter(|secret| is_secret_of(secret, &notice.owners_key));
        Some(Fork {
            notice: data.into(),
            signer: notice.owners_key,
            owners_secret: owners_secret.map(Zeroizing::new),
            secret,
            state,
        })
    }

    /// Keeps a fork and the keys of its epochs, unless the limit of forks is reached.
    fn add_fork(&mut self, fork: Fork) {
        if let View::Member(view) = &mut self.view
            && view.forks.len() < limits::FORKS
        {
            let mut epochs = fork.state.past_epochs();
            epochs.extend(Epoch::new(&fork.secret));
            view.ring.keep(epochs);
            // A fork under another key may be a thief's, which must not fill the ring.
            if fork.signer == self.owners_key {
                view.ring.keep_secrets(&fork.state.older_secrets);
            }
            view.forks.push(fork);
            self.review();
        }
    }
}

impl MemberView {
    /// Returns the current state, merged with the concurrent changes of other owners.
    pub(super) fn roster(&self) -> &State {
        self.merged.as_ref().unwrap_or(&self.state)
    }

    /// Rebuilds the table of roster names. Until an owner lists it, a newcomer has the name that its
    /// invitation gives.
    pub(super) fn index_names(&mut self) {
        let roster = self.roster();
        let mut names = FlatMap::default();
        let own_names = roster.members.iter().map(|member| (member, &member.name));
        let newcomer_names = self.newcomers.values().filter_map(|newcomer| {
            let invitation = roster
                .invitations
                .iter()
                .find(|invitation| invitation.number() == newcomer.invitation_number)?;
            Some((newcomer, &invitation.name))
        });
        // A later name for the same peer replaces an earlier one. An empty name does not parse.
        for (member, name) in own_names.chain(roster.members_lacking_names()).chain(newcomer_names) {
            if let (Ok(peer), Ok(name)) = (PeerId::from_bytes(&member.peer), name.parse()) {
                names.insert(peer, name);
            }
        }
        self.names = names;
    }

    /// Whether the notice lacks the room's code, since its writer did not know the code.
    pub(super) fn lacks_code(&self, lineage: &Lineage) -> bool {
        if lineage.code().is_none() {
            return false;
        }
        let lacks_code_key = self.state.code_key.is_empty() && !self.verified_code_key.is_empty();
        if lacks_code_key {
            return true;
        }
        // The notice has a copy of the lineage, and that copy lacks the code's link.
        !self.state.lineage.is_empty() && Lineage::read(&self.state.lineage).code().is_none()
    }

    /// Whether the current notice is signed by the only head.
    pub(super) fn is_undisputed(&self) -> bool {
        matches!(self.hold, None | Some(Hold::Removal))
    }
}

/// Whether a member is removed, but can still open the notice that has `state`. That is so if `state` lists
/// it as a member, or if the invitation that admitted it is still open there.
fn can_still_read(member: &Member, state: &State) -> bool {
    if !member.is_removed {
        return false;
    }
    let is_listed = state.entry(&member.peer).is_some_and(|entry| !entry.is_removed);
    is_listed || state.open_invitations().any(|invitation| invitation.number() == member.invitation_number)
}
