//! [`Gap`], the error by which a subscription reports lost messages.

use std::fmt;

use libp2p::PeerId;
use warren_model as model;

/// Messages that a subscription will never receive, because no reachable member has them. `?` converts a gap to an
/// [`Error`](crate::Error).
///
/// The subject of a lost message is unknown, so a gap may concern subjects that you have not subscribed to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub(super) room: model::Room,
    pub(super) author: Option<PeerId>,
    /// Number of lost messages, or 0 if unknown.
    pub(super) count: u32,
    /// For a large payload that could not be fetched: its subject and the reason, as a suffix for `Display`.
    pub(super) detail: Option<String>,
}

impl Gap {
    /// Returns the author of the lost messages, or `None` for messages that have no numbers.
    pub fn author(&self) -> Option<PeerId> {
        self.author
    }

    /// Whether the number of lost messages is unknown, as after a crash of their author. Possibly none were lost.
    pub fn is_unknown(&self) -> bool {
        self.count == 0
    }

    /// Returns the number of lost messages, or 0 if it [is unknown](Self::is_unknown).
    pub fn count(&self) -> u64 {
        self.count.into()
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Gap { room, author, count, detail } = self;
        if self.is_unknown() && author.is_none() {
            return write!(f, "messages in '{room}' may be missing, because this node's history lacks them");
        }
        let author = author.map(|author| format!(" of {author}")).unwrap_or_default();
        if self.is_unknown() {
            return write!(
                f,
                "messages{author} in '{room}' may be lost, because that node was out of reach or ended abruptly"
            );
        }
        let (messages, are) = if *count == 1 { ("message", "is") } else { ("messages", "are") };
        write!(
            f,
            "{count} {messages}{author} in '{room}' {are} lost{}",
            detail.as_deref().unwrap_or_default()
        )
    }
}

impl std::error::Error for Gap {}
