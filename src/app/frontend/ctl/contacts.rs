//! Resolves the name of a contact, or of a device in a private room such as `ada/phone`, to its peer ID.
//!
//! `warren ssh` and `warren serve` need that before their actual work. Nicknames are not resolved here, since
//! any peer can take one.

use libp2p::PeerId;
use tinyjson::JsonValue;
use warren_model::{PeerName, features, grantee::Grantee};

use super::{CtlError, connect};
use crate::app::frontend::json::{Object, Reading};

/// Looks up a contact in this user's state directory by name or peer ID, without asking a node.
pub(super) fn stored(name: &PeerName) -> Option<PeerId> {
    if !features::PAIRING.is_built {
        return None;
    }
    let list = crate::app::config::names::users_contacts(super::sockets::state_dir());
    match name {
        PeerName::Id(peer) => list.get(peer),
        PeerName::Word(name) => list.called(name),
    }
    .map(|contact| contact.peer)
}

/// Returns the peer ID of the contact or device that the running node knows as `word`, or else `word` itself.
pub(super) fn peer_id_or_word(control: Option<String>, word: &str) -> String {
    holder(control, word).ok().flatten().map_or(word.into(), |holder| holder.text("peerId").into())
}

/// Asks the running node about the contact or the device that a word names. Fails if no node runs, or if it
/// refuses the word. The result is that peer's entry in the list of those who hold permissions.
pub(super) fn holder(control: Option<String>, word: &str) -> Result<Option<JsonValue>, CtlError> {
    if !features::PAIRING.is_built || matches!(word.parse(), Ok(Grantee::Room(_))) {
        return Ok(None);
    }
    // The command `allow` is used as a query: if it names no permissions, it grants nothing, and only lists
    // the peer with its permissions.
    let answer = connect(control)?.ask(&Object::command("allow").text("peer", word))?;
    Ok(answer.value.list("peers").first().cloned())
}
