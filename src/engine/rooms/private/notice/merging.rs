//! Merges the states of a private room that owners have signed while they could not reach each other. The
//! winning state absorbs each losing one, which is called a *fork*. `docs/design/succession.md` has the
//! rules.
//!
//! A *thief* is whoever has stolen an owner's key. A *recovery* takes the room back with its recovery code.
//!
//! In a member's entry, `changed` is the time of its last change, and `via` is the number of the invitation
//! that admitted the member. An invitation is identified by `sign`, its public signing key.

use super::{Member, State};
use crate::engine::rooms::private::limits;

impl State {
    /// Merges all changes of a fork that the same owners' key has signed.
    pub(in crate::engine::rooms::private) fn merge(&mut self, fork: &State) {
        // A state drops old entries, and `forgotten` is the latest `changed` among them. An entry of that age
        // that this state lacks may have been removed and then dropped, so it is not added.
        let forgotten = self.forgotten;
        for other in &fork.members {
            match self.entry_mut(&other.peer) {
                Some(member) => member.merge(other),
                None if other.changed > forgotten => self.set_member(other.clone()),
                None => {}
            }
        }
        for other in fork.invitations.iter().filter(|other| other.changed > forgotten) {
            if self.invitations.iter().all(|invited| invited.sign != other.sign) {
                self.set_invitation(other.clone());
            }
        }
        self.merge_invitations(fork);
        // Drop members that one owner listed with an invitation that another owner had already closed.
        let closed = || self.invitations.iter().filter(|invited| invited.is_closed);
        self.members.retain(|member| {
            member.is_removed
                || !closed().any(|invited| invited.number() == member.via && invited.changed < member.changed)
        });
    }

    /// Merges only the removals of a fork, since a thief may have made the fork. `recovery` is the number of
    /// the last recovery before the fork. A recovery may *pardon* a member, which undoes its removal, so
    /// `pardoned > recovery` means that the member was pardoned after the fork.
    pub(in crate::engine::rooms::private) fn merge_removals(&mut self, fork: &State, recovery: u32) {
        let removed = || fork.members.iter().filter(|member| member.is_removed);
        let is_pardoned_owner = |removed: &&Member| {
            removed.is_owner && self.entry(&removed.peer).is_some_and(|member| member.pardoned > recovery)
        };
        // If the fork removes an owner that was pardoned since, that removal and all later ones are the
        // thief's.
        let theft_time = removed().filter(is_pardoned_owner).map(|owner| owner.changed).min();
        let forgotten = self.forgotten;
        for removed in
            removed().filter(|removed| theft_time.is_none_or(|theft_time| removed.changed < theft_time))
        {
            match self.entry_mut(&removed.peer) {
                Some(member) if member.pardoned <= recovery && removed.overrides_as_removal(member) => {
                    member.remove(removed.changed)
                }
                // This member never had the current owners' key.
                None if removed.changed > forgotten => {
                    self.set_member(Member { is_owner: false, ..removed.clone() })
                }
                _ => {}
            }
        }
        if theft_time.is_none() {
            self.merge_invitations(fork);
        }
    }

    /// Removes the members that `rival` does not list with the same encryption key (`seal`), and the owners
    /// that are no owners there. A *rival* is a state that a competing owners' key has signed. This state may
    /// be a thief's, so a removal in `rival` holds even if this state says that the member rejoined later.
    pub(in crate::engine::rooms::private) fn intersect(&mut self, rival: &State) {
        for member in &mut self.members {
            let differs = |other: &Member| other.seal != member.seal || member.is_owner && !other.is_owner;
            if rival.entry(&member.peer).is_none_or(|other| other.is_removed || differs(other)) {
                member.remove(0);
            }
        }
    }

    /// Adds a fork's `key` and its earlier keys to this state's earlier keys. `present` is this state's
    /// current key.
    pub(in crate::engine::rooms::private) fn merge_keys(&mut self, present: &[u8], fork: &State, key: &[u8]) {
        let is_known = |key: &[u8]| key == present || self.past.iter().any(|known| known == key);
        let keys = [key].into_iter().chain(fork.past.iter().map(Vec::as_slice)).take(limits::FORK_EPOCHS);
        // A full list has dropped its oldest keys. The fork lists its keys latest first, so those after the
        // first key that both have are the dropped ones, and must not come back.
        let count = if self.past.len() < limits::PRIVATE_EPOCHS {
            limits::FORK_EPOCHS
        } else {
            keys.clone().position(is_known).unwrap_or(0)
        };
        let mut past: Vec<_> = keys.take(count).filter(|key| !is_known(key)).map(Vec::from).collect();
        past.append(&mut self.past);
        self.past = past;
    }

    /// Merges the invitations that both states have. Restrictions and closures on either side apply.
    fn merge_invitations(&mut self, fork: &State) {
        for invited in &mut self.invitations {
            let Some(other) = fork.invitations.iter().find(|other| other.sign == invited.sign) else {
                continue;
            };
            invited.is_once |= other.is_once && !invited.is_closed;
            invited.is_ephemeral |= other.is_ephemeral && !invited.is_closed;
            if other.is_closed && !invited.is_closed {
                invited.close(other.changed);
            }
            if invited.name.is_empty() {
                invited.name.clone_from(&other.name);
            }
        }
    }
}

impl Member {
    /// Marks the member as removed. The removal is dated after the entry, since owners with 0.2 or 0.3 keep
    /// the later of the two.
    pub(in crate::engine::rooms::private) fn remove(&mut self, time: u64) {
        if !self.is_removed {
            self.is_removed = true;
            self.changed = time.max(self.changed.saturating_add(1));
        }
    }

    /// Whether this entry is a removal that overrides `other`, an entry for the same device that is not
    /// removed. It does so unless `other` shows that the device rejoined later, with another invitation.
    fn overrides_as_removal(&self, other: &Member) -> bool {
        self.is_removed && !other.is_removed && (self.via == other.via || self.changed >= other.changed)
    }

    /// Merges another entry for the same device into this one.
    fn merge(&mut self, other: &Member) {
        if other.overrides_as_removal(self) {
            self.remove(other.changed);
            self.is_owner |= other.is_owner;
        } else if self.overrides_as_removal(other) {
            self.is_owner |= other.is_owner;
        } else if !self.is_removed && self.via == other.via {
            // Two owners have listed the member, and its invitation may have closed in between. Keep the
            // earlier time.
            self.changed = self.changed.min(other.changed);
        } else if self.changed < other.changed {
            let is_owner = other.is_owner || self.is_owner && self.is_removed == other.is_removed;
            *self = Member { name: self.name.clone(), named_at: self.named_at, is_owner, ..other.clone() };
        }
        if (self.named_at, &self.name) < (other.named_at, &other.name) {
            self.named_at = other.named_at;
            self.name = other.name.clone();
        }
    }
}
