//! What lasts longer than a notice says, and what must not: the keys of old epochs, and invitations from a fast clock.

use super::{Access, Draft, Epoch, Invited, Keys, MemberKeys, limits, seconds};
use crate::{
    base::model::{Timestamp, invitation::terms::Lifetime},
    engine::rooms::limits::CLOCK_AHEAD,
};

impl Access {
    /// The secrets of the earlier epochs that the notice lacks, one after the other, the latest first.
    pub(in crate::engine::rooms::private) fn old_secrets(&self) -> Vec<u8> {
        let Some(keys) = self.member() else { return Vec::new() };
        let is_old = |secret: &&[u8; 32]| !keys.state.past.iter().any(|listed| listed == *secret);
        keys.past.iter().map(Epoch::secret).filter(is_old).flatten().copied().collect()
    }

    /// Takes back what [`Self::old_secrets`] gave.
    pub(in crate::engine::rooms::private) fn restore_secrets(&mut self, secrets: &[u8]) {
        if let Keys::Member(keys) = &mut self.keys {
            keys.keep_epochs(
                secrets.as_chunks().0.iter().filter_map(|secret| Epoch::new(secret).ok()).collect(),
            );
        }
    }

    /// Whether the chosen lifetime of an open invitation ends between two times, in seconds since 1970.
    pub(in crate::engine::rooms::private) fn has_lifetime_ended(&self, before: u32, now: u32) -> bool {
        let mut open = self.member().into_iter().flat_map(|keys| keys.state.open_invitations());
        open.any(|invited| invited.lifetime != 0 && invited.has_expired(now) && !invited.has_expired(before))
    }

    /// A notice in which invitations that are dated in the future expire as if they were made at `time`. `None`: there are none,
    /// or this node is no owner.
    pub(in crate::engine::rooms::private) fn shorten_invitations(&self, time: Timestamp) -> Option<Vec<u8>> {
        let keys = self.member().filter(|keys| keys.hold.is_none())?;
        let owner = keys.owner.as_ref()?;
        let end = |invited: &Invited, made| {
            seconds(made).saturating_add(Lifetime::new(invited.lifetime.into()).unwrap_or_default().seconds())
        };
        let is_far = |invited: &Invited| invited.expires > end(invited, time.ahead(CLOCK_AHEAD));
        keys.state.open_invitations().find(|invited| is_far(invited))?;
        let mut state = keys.state.clone();
        for invited in state.invitations.iter_mut().filter(|invited| is_far(invited)) {
            invited.expires = end(invited, time);
        }
        let (epoch, time) = (self.revision.epoch, self.after_revision(time));
        Draft { room: &self.id, epoch, time, secret: keys.epoch.secret(), owner, state }.issue().ok()
    }
}

impl MemberKeys {
    /// Adds those of some distinct epochs that are not known, as the oldest ones.
    pub(super) fn keep_epochs(&mut self, epochs: Vec<Epoch>) {
        let known = || self.past.iter().chain([&self.epoch]);
        let unknown =
            epochs.into_iter().filter(|epoch| known().all(|other| other.secret() != epoch.secret()));
        let unknown: Vec<Epoch> = unknown.take(limits::KEPT_EPOCHS.saturating_sub(self.past.len())).collect();
        self.past.extend(unknown);
    }
}
