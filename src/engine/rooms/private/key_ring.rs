//! The keys with which a member reads a private room.
//!
//! The room's notice lists only the latest epochs. The key ring also keeps older ones, so that the history
//! stays readable, and those that neighbours have lent.

use super::{Frame, epoch::Epoch, limits};

/// The keys of the current epoch and of earlier ones.
pub(super) struct KeyRing {
    current: Epoch,
    /// The earlier epochs, latest first.
    past: Vec<Epoch>,
    /// The epochs that only a neighbour has vouched for. `access/lending.rs` says what they may be used for.
    borrowed: Vec<Epoch>,
}

impl KeyRing {
    pub(super) fn new(current: Epoch, past: Vec<Epoch>) -> Self {
        KeyRing { current, past, borrowed: Vec::new() }
    }

    /// Returns the epoch in which members write now.
    pub(super) fn current(&self) -> &Epoch {
        &self.current
    }

    /// Returns the epochs that an owner has signed, the current one first.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Epoch> {
        [&self.current].into_iter().chain(&self.past)
    }

    pub(super) fn has(&self, secret: &[u8]) -> bool {
        self.iter().any(|epoch| epoch.secret() == secret)
    }

    /// Returns all epochs except the current one, including the borrowed ones.
    pub(super) fn earlier(&self) -> impl Iterator<Item = &Epoch> {
        self.past.iter().chain(&self.borrowed)
    }

    /// Returns the borrowed epoch to which a frame claims to belong.
    pub(super) fn borrowed_for(&self, frame: &Frame) -> Option<&Epoch> {
        self.borrowed.iter().find(|epoch| epoch.is_claimed_by(frame))
    }

    /// Adds the unknown ones of some concatenated secrets as borrowed, up to [`limits::KEPT_EPOCHS`] of them.
    /// Returns whether it has added any.
    pub(super) fn borrow(&mut self, secrets: &[u8]) -> bool {
        let count_before = self.borrowed.len();
        for secret in secrets.as_chunks::<32>().0 {
            let is_known = self.has(secret) || self.borrowed.iter().any(|epoch| epoch.secret() == secret);
            if !is_known && self.borrowed.len() < limits::KEPT_EPOCHS {
                self.borrowed.extend(Epoch::new(secret).ok());
            }
        }
        self.borrowed.len() > count_before
    }

    /// Returns the concatenated secrets of the borrowed epochs.
    pub(super) fn encode_borrowed(&self) -> Vec<u8> {
        self.borrowed.iter().flat_map(Epoch::secret).copied().collect()
    }

    /// Appends the unknown `epochs` as the oldest ones, until the ring is full. `epochs` must have no
    /// duplicates.
    pub(super) fn keep(&mut self, epochs: Vec<Epoch>) {
        let unknown = epochs.into_iter().filter(|epoch| !self.has(epoch.secret()));
        let unknown: Vec<Epoch> = unknown.take(limits::KEPT_EPOCHS.saturating_sub(self.past.len())).collect();
        self.past.extend(unknown);
    }

    /// Adds the epochs of the ring that this one replaces.
    pub(super) fn inherit(&mut self, old: &mut KeyRing) {
        self.keep(Epoch::new(old.current.secret()).into_iter().collect());
        self.keep(std::mem::take(&mut old.past));
        self.borrowed = std::mem::take(&mut old.borrowed);
    }

    /// Returns the concatenated secrets of the earlier epochs, latest first, except the secrets in `listed`.
    pub(super) fn encode_unlisted(&self, listed: &[Vec<u8>]) -> Vec<u8> {
        let is_unlisted = |secret: &&[u8; 32]| !listed.iter().any(|listed| listed == *secret);
        self.past.iter().map(Epoch::secret).filter(is_unlisted).flatten().copied().collect()
    }

    /// Adds the epochs that [`Self::encode_unlisted`] has encoded.
    pub(super) fn restore(&mut self, secrets: &[u8]) {
        self.keep(secrets.as_chunks().0.iter().filter_map(|secret| Epoch::new(secret).ok()).collect());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ring(current: u8, past: &[u8]) -> KeyRing {
        let epoch = |byte: &u8| Epoch::new(&[*byte; 32]).expect("a key");
        KeyRing::new(epoch(&current), past.iter().map(epoch).collect())
    }

    #[test]
    fn a_new_ring_inherits_each_epoch_once() {
        let mut new = ring(4, &[3]);
        new.inherit(&mut ring(2, &[3, 1]));
        assert!(new.iter().map(|epoch| epoch.secret()[0]).eq([4, 3, 2, 1]));
    }

    #[test]
    fn epochs_that_the_notice_has_dropped_outlast_a_restart() {
        let stored = ring(4, &[3, 2, 1]).encode_unlisted(&[vec![3; 32]]);
        assert_eq!(stored, [[2; 32], [1; 32]].concat());
        let mut restored = ring(4, &[3]);
        restored.restore(&stored);
        assert!(restored.iter().map(|epoch| epoch.secret()[0]).eq([4, 3, 2, 1]));
    }
}
