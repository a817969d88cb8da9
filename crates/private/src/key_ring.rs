//! The keys with which a member reads a private room.
//!
//! The key ring collects the keys of all notices that the member has seen, so that the history stays
//! readable. It keeps them apart from those that neighbours have lent.

use std::collections::VecDeque;

use crate::{Frame, epoch::Epoch, limits};

/// The keys of the current epoch and of earlier ones.
pub struct KeyRing {
    current: Epoch,
    /// The earlier epochs that an owner has signed. A full ring drops the last ones.
    past: Vec<Epoch>,
    /// The epochs that only a neighbour has vouched for. `access/lending.rs` says what they may be used for.
    borrowed: Vec<Epoch>,
}

impl KeyRing {
    pub fn new(current: Epoch, past: Vec<Epoch>) -> Self {
        KeyRing { current, past, borrowed: Vec::new() }
    }

    /// Returns the epoch in which members write now.
    pub fn current(&self) -> &Epoch {
        &self.current
    }

    /// Returns the epochs that an owner has signed, the current one first.
    pub fn iter(&self) -> impl Iterator<Item = &Epoch> {
        [&self.current].into_iter().chain(&self.past)
    }

    pub fn has(&self, secret: &[u8]) -> bool {
        self.iter().any(|epoch| epoch.secret() == secret)
    }

    /// Returns all epochs except the current one, including the borrowed ones.
    pub fn earlier(&self) -> impl Iterator<Item = &Epoch> {
        self.past.iter().chain(&self.borrowed)
    }

    /// Returns the borrowed epoch to which a frame claims to belong.
    pub(crate) fn borrowed_for(&self, frame: &Frame) -> Option<&Epoch> {
        self.borrowed.iter().find(|epoch| epoch.is_claimed_by(frame))
    }

    /// Adds the unknown ones of some concatenated secrets as borrowed, up to [`limits::KEPT_EPOCHS`] of them.
    /// Returns whether it has added any.
    pub fn borrow(&mut self, secrets: &[u8]) -> bool {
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
    pub(crate) fn encode_borrowed(&self) -> Vec<u8> {
        self.borrowed.iter().flat_map(Epoch::secret).copied().collect()
    }

    /// Appends the unknown `epochs`, until the ring is full.
    pub fn keep(&mut self, epochs: impl IntoIterator<Item = Epoch>) {
        for epoch in epochs {
            if self.accepts(epoch.secret()) {
                self.past.push(epoch);
            }
        }
    }

    /// Like [`Self::keep`], for concatenated secrets.
    pub(crate) fn keep_secrets(&mut self, secrets: &[u8]) {
        self.keep_reusing(secrets, &mut VecDeque::new());
    }

    /// Adds the `older_secrets` of this ring's notice, and then the epochs of the ring that this one replaces.
    pub fn inherit(&mut self, older_secrets: &[u8], old: &mut KeyRing) {
        let mut rest = VecDeque::from(std::mem::take(&mut old.past));
        self.keep_reusing(older_secrets, &mut rest);
        self.keep_secrets(old.current.secret());
        self.keep(rest);
        self.borrowed = std::mem::take(&mut old.borrowed);
    }

    /// Moves the epochs with these IDs to the front, so that this ring and its notices drop them last.
    pub(crate) fn prefer(&mut self, key_ids: &[u32]) {
        let mut others: Vec<Epoch> =
            self.past.extract_if(.., |epoch| !key_ids.contains(&epoch.key_id())).collect();
        self.past.append(&mut others);
    }

    /// Returns the concatenated secrets of the earlier epochs that an owner has signed, except those in `listed`.
    pub(crate) fn encode_unlisted(&self, listed: &[Vec<u8>]) -> Vec<u8> {
        let is_unlisted = |secret: &&[u8; 32]| !listed.iter().any(|listed| listed == *secret);
        self.past.iter().map(Epoch::secret).filter(is_unlisted).flatten().copied().collect()
    }

    /// Like [`Self::keep_secrets`], but takes the epochs from `derived` if it has them. Deriving a thousand of
    /// them for each notice would take a router seconds.
    fn keep_reusing(&mut self, secrets: &[u8], derived: &mut VecDeque<Epoch>) {
        for secret in secrets.as_chunks::<32>().0 {
            if self.accepts(secret) {
                let position = derived.iter().position(|epoch| epoch.secret() == secret);
                let reused = position.and_then(|position| derived.remove(position));
                self.past.extend(reused.or_else(|| Epoch::new(secret).ok()));
            }
        }
    }

    fn accepts(&self, secret: &[u8]) -> bool {
        self.past.len() < limits::KEPT_EPOCHS && !self.has(secret)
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
        new.inherit([[5; 32], [1; 32], [5; 32], [4; 32]].as_flattened(), &mut ring(2, &[3, 1, 0]));
        assert!(new.iter().map(|epoch| epoch.secret()[0]).eq([4, 3, 5, 1, 2, 0]));
    }

    #[test]
    fn a_preferred_key_outlasts_any_number_of_others() {
        let mut old = ring(2, &[3, 1]);
        let needed = Epoch::new(&[1; 32]).expect("a key").key_id();
        for current in 4..7 {
            old.prefer(&[needed]);
            let mut others = vec![0; limits::OLDER_SECRET_BYTES];
            fastrand::Rng::with_seed(current.into()).fill(&mut others);
            let mut new = ring(current, &[]);
            new.inherit(&others, &mut old);
            old = new;
        }
        assert_eq!(old.earlier().count(), limits::KEPT_EPOCHS);
        assert_eq!([1, 3].map(|byte| old.has(&[byte; 32])), [true, false]);
    }

    #[test]
    fn epochs_that_the_notice_has_dropped_outlast_a_restart() {
        let stored = ring(4, &[3, 2, 1]).encode_unlisted(&[vec![3; 32]]);
        assert_eq!(stored, [[2; 32], [1; 32]].concat());
        let mut restored = ring(4, &[3]);
        restored.keep_secrets(&stored);
        assert!(restored.iter().map(|epoch| epoch.secret()[0]).eq([4, 3, 2, 1]));
    }
}
