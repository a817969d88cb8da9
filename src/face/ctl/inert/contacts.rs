//! Replaces the look for contacts in a build without them.

use libp2p::PeerId;

use crate::model::PeerName;

pub(super) fn stored(_: &PeerName) -> Option<PeerId> {
    None
}

pub(super) fn spelled_out(_: Option<String>, word: &str) -> String {
    word.into()
}
