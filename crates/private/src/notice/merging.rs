//! Merges the states of a private room that owners have signed while they could not reach each other. The
//! winning state absorbs each losing one, which is a fork. `docs/design/succession.md` has the rules.
//!
//! A removed member and a closed invitation keep their entries, so that a merge cannot bring them back. An
//! invitation is identified by its signing key.

use super::{InvitationEntry, Member, State};
use crate::limits;

/// Maximum number of keys that a merged notice takes from one fork. So at least half of the notice's earlier
/// keys are still those of the notice that has won.
const FORK_EPOCHS: usize = limits::PRIVATE_EPOCHS / 2;

impl State {
    /// Merges all changes of a fork that the same owners' key has signed.
    pub fn merge(&mut self, fork: &State) {
        // A state drops old entries, and `forgotten_until` is the latest `changed_at` among them. An entry of
        // that age that this state lacks may have been removed and then dropped, so it is not added.
        let forgotten_until = self.forgotten_until;
        for other in &fork.members {
            if let Some(member) = self.entry_mut(&other.peer) {
                member.merge(other);
                continue;
            }
            // An invitation that this state has dropped was closed before the fork listed the member.
            let is_used = |invitation: &&InvitationEntry| invitation.number() == other.invitation_number;
            let is_invitation_dropped = self.invitations.iter().find(is_used).is_none()
                && fork
                    .invitations
                    .iter()
                    .find(is_used)
                    .is_some_and(|used| used.changed_at <= forgotten_until);
            if other.changed_at > forgotten_until && (other.is_removed || !is_invitation_dropped) {
                self.set_member(other.clone());
            }
        }
        for other in fork.invitations.iter().filter(|other| other.changed_at > forgotten_until) {
            if self.invitations.iter().all(|invitation| invitation.signing_key != other.signing_key) {
                self.set_invitation(other.clone());
            }
        }
        self.merge_invitations(fork);
        // Drop members that one owner listed with an invitation that another owner had already closed.
        self.members.retain(|member| {
            let was_closed_before_listing = |invitation: &InvitationEntry| {
                invitation.number() == member.invitation_number
                    && invitation.is_closed
                    && invitation.changed_at < member.changed_at
            };
            member.is_removed || !self.invitations.iter().any(was_closed_before_listing)
        });
    }

    /// Merges only the removals of a fork, since a thief may have made the fork. `recovery` is the number of
    /// the last recovery before the fork. A recovery may pardon a member, which undoes its removal, so
    /// `pardoned_in_recovery > recovery` means that the member was pardoned after the fork.
    pub(crate) fn merge_removals(&mut self, fork: &State, recovery: u32) {
        let removed = || fork.members.iter().filter(|member| member.is_removed);
        let is_pardoned_owner = |removed: &&Member| {
            removed.is_owner
                && self.entry(&removed.peer).is_some_and(|member| member.pardoned_in_recovery > recovery)
        };
        // If the fork removes an owner that was pardoned since, that removal and all later ones are the
        // thief's.
        let theft_time = removed().filter(is_pardoned_owner).map(|owner| owner.changed_at).min();
        let forgotten_until = self.forgotten_until;
        for removed in removed() {
            let is_by_thief = theft_time.is_some_and(|theft_time| removed.changed_at >= theft_time);
            if is_by_thief {
                continue;
            }
            match self.entry_mut(&removed.peer) {
                Some(member)
                    if member.pardoned_in_recovery <= recovery && removed.overrides_as_removal(member) =>
                {
                    member.remove(removed.changed_at)
                }
                // Only the fork lists this member, which therefore never had the current owners' key.
                None if removed.changed_at > forgotten_until => {
                    self.set_member(Member { is_owner: false, ..removed.clone() })
                }
                _ => {}
            }
        }
        if theft_time.is_none() {
            self.merge_invitations(fork);
        }
    }

    /// Removes the members that `rival` does not list with the same encryption key (`seal_key`), and the
    /// owners that are no owners there. This state may be a thief's, so a removal in `rival` holds even if
    /// this state says that the member rejoined later.
    pub(crate) fn intersect(&mut self, rival: &State) {
        for member in &mut self.members {
            let is_confirmed = rival.entry(&member.peer).is_some_and(|other| {
                let is_owner_only_here = member.is_owner && !other.is_owner;
                !other.is_removed && other.seal_key == member.seal_key && !is_owner_only_here
            });
            if !is_confirmed {
                // With the time 0, the removal is dated just after the entry's previous change.
                member.remove(0);
            }
        }
    }

    /// Adds a fork's own key, `fork_key`, and its earlier keys to this state's earlier keys. `current_key` is
    /// this state's own key. Each key is the secret of an epoch.
    pub(crate) fn merge_keys(&mut self, current_key: &[u8], fork: &State, fork_key: &[u8]) {
        let is_known = |key: &[u8]| key == current_key || self.past_secrets.iter().any(|known| known == key);
        let keys =
            [fork_key].into_iter().chain(fork.past_secrets.iter().map(Vec::as_slice)).take(FORK_EPOCHS);
        // A full list has dropped its oldest keys. The fork lists its keys latest first, so those after the
        // first key that both have are the dropped ones, and must not come back.
        let count = if self.past_secrets.len() < limits::PRIVATE_EPOCHS {
            FORK_EPOCHS
        } else {
            keys.clone().position(is_known).unwrap_or(0)
        };
        let mut past: Vec<_> = keys.take(count).filter(|key| !is_known(key)).map(Vec::from).collect();
        past.append(&mut self.past_secrets);
        self.past_secrets = past;
    }

    /// Merges the invitations that both states have. Restrictions and closures on either side apply.
    fn merge_invitations(&mut self, fork: &State) {
        for invitation in &mut self.invitations {
            let Some(other) =
                fork.invitations.iter().find(|other| other.signing_key == invitation.signing_key)
            else {
                continue;
            };
            invitation.is_once |= other.is_once && !invitation.is_closed;
            invitation.is_ephemeral |= other.is_ephemeral && !invitation.is_closed;
            if other.is_closed && !invitation.is_closed {
                invitation.close(other.changed_at);
            }
            if invitation.name.is_empty() {
                invitation.name.clone_from(&other.name);
            }
        }
    }
}

impl Member {
    /// Marks the member as removed. The removal is dated after the entry, since a merge keeps the later of
    /// the two.
    pub fn remove(&mut self, time: u64) {
        if !self.is_removed {
            self.is_removed = true;
            self.changed_at = time.max(self.changed_at.saturating_add(1));
        }
    }

    /// Whether this entry is a removal that overrides `other`, an entry for the same device that is not
    /// removed. It does so unless `other` shows that the device rejoined later, with another invitation.
    fn overrides_as_removal(&self, other: &Member) -> bool {
        self.is_removed
            && !other.is_removed
            && (self.invitation_number == other.invitation_number || self.changed_at >= other.changed_at)
    }

    /// Merges another entry for the same device into this one.
    fn merge(&mut self, other: &Member) {
        // A removed member stays marked as an owner if either entry says so, since its removal then needs a
        // new owners' key.
        if other.overrides_as_removal(self) {
            self.remove(other.changed_at);
            self.is_owner |= other.is_owner;
        } else if self.overrides_as_removal(other) {
            self.is_owner |= other.is_owner;
        } else if !self.is_removed && self.invitation_number == other.invitation_number {
            // Two owners have listed the member, and its invitation may have closed in between. Keep the
            // earlier time.
            self.changed_at = self.changed_at.min(other.changed_at);
        } else if self.changed_at < other.changed_at {
            // The later entry wins. An owner stays one, unless it was removed and has joined again since.
            let is_owner = other.is_owner || (self.is_owner && self.is_removed == other.is_removed);
            *self = Member { name: self.name.clone(), named_at: self.named_at, is_owner, ..other.clone() };
        }
        // The later name wins. Comparing the names breaks a tie in the same way at every node.
        if (self.named_at, &self.name) < (other.named_at, &other.name) {
            self.named_at = other.named_at;
            self.name = other.name.clone();
        }
    }
}
