//! The recipients of a permission, and the syntax of the rules that name them.

use std::{fmt, str::FromStr};

use libp2p::PeerId;
use warren_base::spelling;

use crate::{PeerName, Room, limits, redaction::excerpt};

/// The peers that get a permission. Written as a peer ID, or as `room NAME`. A nickname proves nothing, so it
/// cannot have a permission.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Grantee {
    Peer(PeerId),
    /// The members that the owners of this private room have listed. A public room has none.
    Room(Room),
}

/// The error for a text that names no grantee.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "'{0}' is neither a contact, a peer ID as 'warren id' prints it, nor 'room NAME' for the members of a private room"
)]
pub struct GranteeError(String);

/// Splits a rule `[WHAT from] GRANTEE [to DIR]` into its three parts. `WHAT` is a port or a file size, as in
/// `22 from PEER`, and is empty if it is left out. The word `to` counts only if the directory after it begins
/// with `/`, `~` or `$`.
///
/// For example, `100M from room family to /srv` yields `100M`, `room family` and `/srv`.
pub fn rule_parts(rule: &str) -> (&str, &str, Option<&str>) {
    let mut what = "";
    let mut grantee_start = 0;
    let mut piece_end = 0;
    for piece in rule.split_inclusive(char::is_whitespace) {
        let word = piece.trim_end().to_ascii_lowercase();
        let piece_start = piece_end;
        piece_end += piece.len();
        let rest = rule[piece_end..].trim_start();
        if word == "to" && rest.trim_start_matches(spelling::is_quote).starts_with(['/', '~', '$']) {
            return (what, rule[grantee_start..piece_start].trim(), Some(rest));
        }
        // Only the first `from` counts. It may follow `WHAT` without a space.
        if grantee_start == 0 && word.ends_with("from") && !rest.is_empty() {
            what = rule[..piece_start + word.len() - "from".len()].trim();
            grantee_start = piece_end;
        }
    }
    (what, rule[grantee_start..].trim(), None)
}

impl FromStr for Grantee {
    type Err = GranteeError;

    fn from_str(text: &str) -> Result<Self, GranteeError> {
        let room =
            text.trim().split_once(char::is_whitespace).filter(|(word, _)| spelling::keyword(word) == "room");
        let grantee = match (room, text.parse()) {
            (Some((_, room)), _) => Room::read(room).ok().map(Grantee::Room),
            (None, Ok(PeerName::Id(peer))) => Some(Grantee::Peer(peer)),
            (None, _) => None,
        };
        grantee.ok_or_else(|| GranteeError(excerpt(text, limits::PEER_ID_CHARS)))
    }
}

impl fmt::Display for Grantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Grantee::Peer(peer) => peer.fmt(f),
            Grantee::Room(room) => write!(f, "room {room}"),
        }
    }
}
