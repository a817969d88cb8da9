//! What one valid envelope adds to a room, on its way from the network or the history to the readers.

use libp2p::PeerId;

use super::{Message, Nick, Timestamp, cursor::Place};

/// A message, or only the news of how far its author has counted.
#[derive(Clone, Debug)]
pub(crate) struct Post {
    pub(crate) author: PeerId,
    pub(crate) nick: Option<Nick>,
    pub(crate) time: Timestamp,
    /// Of its first line, or of the next one if it has none.
    pub(crate) place: Place,
    pub(crate) lines: u32,
    /// `None`: it has no lines, or they are not shown.
    pub(crate) message: Option<Box<Message>>,
    pub(crate) origin: Origin,
    /// Nothing follows in its run.
    pub(crate) is_goodbye: bool,
    pub(crate) standing: Standing,
}

/// What has become of a retained value when a reader gets it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Standing {
    /// Rises with each value of the subject that wins at this node. One that has lost is just below the winner.
    pub(crate) rank: u64,
    /// Of one that has lost: the turn of the winner, if that has had it.
    pub(crate) winner_turn: Option<u64>,
}

impl Default for Standing {
    /// Nothing beats a message that is not retained.
    fn default() -> Self {
        Standing { rank: u64::MAX, winner_turn: None }
    }
}

/// How a post reached this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Gossip,
    /// From a neighbour's history, a moment after it was said.
    Recovered,
    /// From a history, and from before this node joined, or from long ago.
    Earlier,
    /// A client of this node has sent it.
    Client(u32),
    /// The node has sent it, for `--publish`.
    Configuration,
}

/// A post whose turn has come.
#[derive(Debug)]
pub(crate) struct Turn {
    pub(crate) post: Post,
    /// Lines before it that were given up.
    pub(crate) gap: u32,
    /// The place behind the author's previous post.
    pub(crate) previous: Place,
    /// Later lines of its author had their turn before.
    pub(crate) is_late: bool,
}

impl Post {
    pub(crate) fn is_earlier(&self) -> bool {
        self.origin == Origin::Earlier
    }

    /// Whether it is a retained value that a reader of the current ones must not get at a turn.
    pub(crate) fn is_outdated(&self, turn: u64) -> bool {
        self.standing.winner_turn.is_some_and(|winner| winner <= turn)
    }

    pub(crate) fn is_of_series(&self) -> bool {
        self.message.as_ref().is_some_and(|message| message.content.is_of_series())
    }

    pub(crate) fn is_own(&self) -> bool {
        matches!(self.origin, Origin::Client(_) | Origin::Configuration)
    }
}

impl From<Post> for Turn {
    fn from(post: Post) -> Self {
        Turn { post, gap: 0, previous: Place::default(), is_late: false }
    }
}
