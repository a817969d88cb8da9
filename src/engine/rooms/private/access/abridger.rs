//! The key that links get of a private room.

use std::sync::Arc;

use super::{Access, Epoch};
use crate::net::gossip::link::Abridger;

impl Access {
    /// For the frames of the present topic. `None`: this node is a keeper, and cannot read them.
    pub(crate) fn abridger(&self) -> Option<Arc<dyn Abridger>> {
        Some(Arc::new(Epoch::new(self.member()?.epoch.secret()).ok()?))
    }
}
