//! Lends the keys of earlier epochs along with the messages that need them. That serves for the keys that
//! [the notice](super::earlier_keys) lacks, and for nodes of 0.7, which read only its `past_secrets`.
//!
//! No owner has signed a *borrowed* key. A member of two rooms could lend the key of the other room, and
//! replay that room's messages here. So a message under a borrowed key counts only if its author or an owner
//! sends it.
//!
//! A keeper gets the epochs' topics instead, with which it verifies the messages.

use prost::Message as _;
use warren_base::base64;
use zeroize::Zeroizing;

use super::{Access, MemberView, Opened, View, open_frame};
use crate::{
    Frame, FrameError,
    epoch::{Epoch, topic_of},
    frame::claimed_epoch,
    keys::random,
    limits,
};

/// The keys that accompany messages from a history.
#[derive(Clone, PartialEq, prost::Message)]
struct LentKeys {
    #[prost(bytes = "vec", tag = "1")]
    salt: Vec<u8>,
    /// The concatenated secrets, encrypted with the current epoch's key.
    #[prost(bytes = "vec", tag = "2")]
    sealed_secrets: Vec<u8>,
    /// The concatenated public keys of the topics.
    #[prost(bytes = "vec", tag = "3")]
    topics: Vec<u8>,
}

impl Access {
    /// Encodes the keys that a neighbour may lack for some frames. Each frame comes with whether this node is its
    /// author. The result is empty if no key is needed.
    pub fn lend_keys(&self, frames: &mut dyn Iterator<Item = (&[u8], bool)>) -> Vec<u8> {
        let Some(view) = self.member_view() else { return Vec::new() };
        let has_keeper = self.has_keeper();
        if !has_keeper && view.ring.earlier().all(|epoch| view.is_listed(epoch)) {
            return Vec::new();
        }
        let mut claims: Vec<(u32, bool)> = frames
            .filter_map(|(data, is_own)| Some((claimed_epoch(data)?, is_own || self.is_owner())))
            .collect();
        claims.sort_unstable();
        // Until a fork is merged, the current key may be known to a device that the fork has removed.
        let may_lend_secrets = !self.has_forks();
        let mut lent = LentKeys::default();
        let mut secrets = Vec::new();
        for epoch in view.ring.earlier() {
            let is_claimed = |may_vouch: bool| claims.binary_search(&(epoch.key_id(), may_vouch)).is_ok();
            if may_lend_secrets && is_claimed(true) && !view.is_listed(epoch) {
                secrets.extend_from_slice(epoch.secret());
            }
            if has_keeper && (is_claimed(true) || is_claimed(false)) {
                lent.topics.extend(base64::decode_url(epoch.topic().as_str()).unwrap_or_default());
            }
        }
        if !secrets.is_empty()
            && let Ok(salt) = random::<16>()
        {
            lent.sealed_secrets = view.ring.current().seal_secrets(&salt, secrets).unwrap_or_default();
            lent.salt = salt.to_vec();
        }
        lent.encode_to_vec()
    }

    /// Adopts the result of a neighbour's [`Self::lend_keys`]. Returns whether there is a new key to store.
    pub fn borrow_keys(&mut self, encoded: &[u8]) -> bool {
        let Ok(lent) = LentKeys::decode(encoded) else { return false };
        match &mut self.view {
            View::Member(view) => {
                // The key may have changed during the exchange.
                let open = |epoch: &Epoch| epoch.open_secrets(&lent.salt, &lent.sealed_secrets).ok();
                let secrets = view.ring.iter().take(2).find_map(open).map(Zeroizing::new);
                secrets.is_some_and(|secrets| view.ring.borrow(&secrets))
            }
            View::Keeper(view) => {
                for topic in lent.topics.as_chunks().0.iter().filter_map(|key| topic_of(key).ok()) {
                    if !view.past_topics.contains(&topic) {
                        view.past_topics.insert(0, topic);
                        view.past_topics.truncate(limits::KEPT_EPOCHS);
                    }
                }
                false
            }
        }
    }

    /// Verifies and decrypts a frame under a borrowed key. The caller must check who has sent the frame.
    pub fn read_borrowed(&self, frame: Frame) -> Result<Opened, FrameError> {
        let view = self.member_view().ok_or(FrameError::Keeper)?;
        let epoch = view.ring.borrowed_for(&frame).ok_or(FrameError::Unknown)?;
        open_frame(epoch, epoch.verify(frame)?)
    }

    /// Returns the borrowed secrets, for the file of private rooms.
    pub(crate) fn borrowed_secrets(&self) -> Vec<u8> {
        self.member_view().map(|view| view.ring.encode_borrowed()).unwrap_or_default()
    }

    /// Restores the result of [`Self::borrowed_secrets`].
    pub(crate) fn restore_borrowed(&mut self, secrets: &[u8]) {
        if let View::Member(view) = &mut self.view {
            view.ring.borrow(secrets);
        }
    }
}

impl MemberView {
    /// Whether each member finds the key of an earlier epoch in the current notice.
    fn is_listed(&self, epoch: &Epoch) -> bool {
        self.state.past_secrets.iter().any(|secret| secret == epoch.secret())
    }
}
