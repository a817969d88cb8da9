//! Converts large payloads between their form in the node and their form on the wire.
//!
//! A large payload does not fit into a message, so the message has only a
//! [reference](crate::large) by which members fetch it. The rest of the node expects that
//! reference in the payload. On the wire, it is in the envelope's field `large`, and the payload is empty.
//! Unless the message is retained, its subject is in `text`, and `subject` is `$batch`. So a build without
//! large payloads stores and counts the message, but does not mistake it for an empty value of the subject.
//! For a retained message, such a build deletes the subject's earlier value.

use super::{Content, KIND_DATA};
use crate::features;

impl Content {
    /// Moves a reference from the payload to the field `large`.
    pub(super) fn pack_large(mut self) -> Self {
        if let Some(reference) = crate::large::reference_in(&self.bytes) {
            self.large = reference.to_vec();
            self.bytes = Vec::new();
            if !self.retain {
                self.text = std::mem::replace(&mut self.subject, crate::series::BATCH.into());
            }
        }
        self
    }

    /// Reverses [`Self::pack_large`]. A malformed reference is ignored.
    pub(super) fn unpack_large(mut self) -> Self {
        if features::HAS_LARGE
            && self.kind == KIND_DATA
            && let Some(large) = crate::large::Large::decode(&self.large)
        {
            self.bytes = large.to_bytes();
            if !self.retain {
                self.subject = std::mem::take(&mut self.text);
            }
        }
        self
    }
}
