//! Messages that a subscription will never get.

use std::fmt;

use libp2p::PeerId;

use crate::base::model;

/// Messages that a subscription will never get, because no reachable member has them. `?` converts it to an [`Error`](crate::Error).
///
/// A lost message has no subject, so the gap may be one in subjects that you have not subscribed to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub(super) room: model::Room,
    pub(super) author: Option<PeerId>,
    pub(super) count: u32,
    /// Of a large value: its subject, and why it cannot be had.
    pub(super) detail: Option<String>,
}

impl Gap {
    /// Whose messages are lost. `None`: of authors that run warren 0.2 or earlier, which do not number theirs.
    pub fn author(&self) -> Option<PeerId> {
        self.author
    }

    /// Whether nobody can tell how many are lost, if any, as after a crash of their author.
    pub fn is_unknown(&self) -> bool {
        self.count == 0
    }

    /// How many are lost; 0 if that [is unknown](Self::is_unknown).
    pub fn count(&self) -> u64 {
        self.count.into()
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Gap { room, author, count, detail } = self;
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
