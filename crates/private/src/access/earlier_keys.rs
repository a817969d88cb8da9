//! The keys of earlier epochs. Each notice has all those that its owner has got from notices, so the owner's
//! signature vouches for them. Whoever can open the notice can then read an old message, whichever member or
//! keeper passes the two on.
//!
//! A notice and a key ring are bounded. Both drop the oldest keys first, except those of retained values.

use super::{Access, View};
use crate::{Frame, frame::claimed_epoch, limits, notice::HEADER_BYTES};

impl Access {
    /// Whether the frame (encrypted message) in `data` has a key that no notice has brought. A later notice may
    /// bring that key, or the frame's author may lend it.
    pub fn has_unknown_key(&self, data: &[u8]) -> bool {
        let (Some(view), Ok(frame)) = (self.member_view(), Frame::read(data)) else { return false };
        !view.ring.iter().any(|epoch| epoch.is_claimed_by(&frame))
    }

    /// Whether this member has no key at all for a stored frame, not even a borrowed one.
    pub fn has_lost_key(&self, data: &[u8]) -> bool {
        let (Some(view), Some(key_id)) = (self.member_view(), claimed_epoch(data)) else { return false };
        view.ring.current().key_id() != key_id && view.ring.earlier().all(|epoch| epoch.key_id() != key_id)
    }

    /// Makes the keys of these frames the last that this node and its notices drop.
    pub fn prefer_keys_of(&mut self, frames: &mut dyn Iterator<Item = &[u8]>) {
        if let View::Member(view) = &mut self.view {
            let mut key_ids: Vec<u32> = frames.filter_map(claimed_epoch).collect();
            key_ids.dedup();
            view.ring.prefer(&key_ids);
        }
    }

    /// Whether the notice lacks keys that this node has, and has space for more. That is so if its owner has
    /// missed a fork, or runs 0.7.
    pub(super) fn has_keys_to_list(&self) -> bool {
        let Some(view) = self.member_view() else { return false };
        let older_bytes = view.state.older_secrets.len();
        let has_space = older_bytes < limits::OLDER_SECRET_BYTES
            && self.notice.len() + HEADER_BYTES < limits::NOTICE_BYTES;
        // The ring has the current key and all those of the notice.
        has_space && view.ring.iter().count() > 1 + view.state.past_secrets.len() + older_bytes / 32
    }

    /// Returns the secrets of the earlier epochs beside the notice's `past_secrets`, for the file of private rooms.
    pub(crate) fn old_secrets(&self) -> Vec<u8> {
        self.member_view().map(|view| view.ring.encode_unlisted(&view.state.past_secrets)).unwrap_or_default()
    }

    /// Restores the secrets that [`Self::old_secrets`] has returned.
    pub(crate) fn restore_secrets(&mut self, secrets: &[u8]) {
        if let View::Member(view) = &mut self.view {
            view.ring.keep_secrets(secrets);
        }
    }
}
