//! Where an envelope has the [reference](crate::base::model::large) to a large value.
//!
//! A large value has empty bytes, so that a retained one deletes the earlier value at a node that knows no large values. One that
//! is not retained has its subject in `text`, and `$batch` in its place: such a node remembers it and counts it in its series, but
//! does not take it for an empty value of the subject.

use super::Content;
use crate::base::features;

impl Content {
    /// Moves a reference from the bytes to where it travels.
    pub(super) fn pack_large(mut self) -> Self {
        if let Some(reference) = crate::base::model::large::reference_in(&self.bytes) {
            self.large = reference.to_vec();
            self.bytes = Vec::new();
            if !self.retain {
                self.text = std::mem::replace(&mut self.subject, crate::engine::rooms::series::BATCH.into());
            }
        }
        self
    }

    /// The inverse. A malformed reference is ignored, as 0.2 ignores all.
    pub(super) fn unpack_large(mut self) -> Self {
        if features::HAS_LARGE
            && self.kind == 5
            && let Some(large) = crate::base::model::large::Large::decode(&self.large)
        {
            self.bytes = large.to_bytes();
            if !self.retain {
                self.subject = std::mem::take(&mut self.text);
            }
        }
        self
    }
}
