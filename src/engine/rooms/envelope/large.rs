//! Moves the [reference](crate::base::model::large) to a large value between the payload, where the rest of
//! the node expects it, and the envelope's field `large`, where it travels.
//!
//! On the wire, a large value has an empty payload. At a node that does not know large values, a retained one
//! therefore deletes the earlier value. A large value that is not retained has its subject in `text`, and
//! `$batch` in `subject`. Such a node then stores it and counts it in its series, but does not mistake it for
//! an empty value of the subject.
//!
//! A *large value* is a payload that is too large for a message, so the message has only a reference by which
//! members fetch it. A *retained value* is the message that members keep as the current one of its *subject*,
//! a label such as `kitchen/temp`. A *series* is a sequence of messages that the MQTT server numbers. Numbers
//! such as 0.2 are releases of warren.

use super::Content;
use crate::base::features;

impl Content {
    /// Moves a reference from the payload to the field `large`.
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

    /// Reverses [`Self::pack_large`]. A malformed reference is ignored, as 0.2 ignores all references.
    pub(super) fn unpack_large(mut self) -> Self {
        if features::HAS_LARGE
            // Kind 5 is data with a subject.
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
