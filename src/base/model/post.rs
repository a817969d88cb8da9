//! What one valid envelope adds to a room, on its way from the network or the history to the readers.

use libp2p::PeerId;

use super::{
    Message, Nick, Timestamp,
    cursor::Place,
    dating::{Dating, Steady},
};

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
    /// Its author has crashed, and does not know whether the run had more lines.
    pub(crate) is_cut: bool,
    pub(crate) said: Dating,
    /// Seconds by which `time` is ahead of the time to show.
    pub(crate) lead: u32,
    /// How long before it its run has begun.
    pub(crate) run_age: Steady,
    pub(crate) standing: Standing,
}

/// What has become of a retained value when a reader gets it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Standing {
    /// Rises with each value of the subject that wins at this node. One that has lost is just below the winner.
    pub(crate) rank: u64,
    /// Of one that has lost: the turn of the winner, if that has had it.
    pub(crate) winner_offset: Option<u64>,
}

impl Default for Standing {
    /// Nothing beats a message that is not retained.
    fn default() -> Self {
        Standing { rank: u64::MAX, winner_offset: None }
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
pub(crate) struct Appended {
    pub(crate) post: Post,
    /// Lines before it that were given up.
    pub(crate) gap: u32,
    /// The lines of its run up to here were said no later than this.
    pub(crate) said_by: Steady,
    /// An earlier post of its run has had its turn, so nothing but `gap` is missing.
    pub(crate) is_continued: bool,
    /// What is missing of its run was said while this node listened.
    pub(crate) is_heard: bool,
    /// How many turns the room has had before. `None`: it has no place in the history.
    pub(crate) offset: Option<u64>,
    /// Later lines of its author had their turn before.
    pub(crate) is_late: bool,
}

impl Post {
    /// The news that an author has counted up to a place.
    pub(crate) fn head(author: PeerId, nick: Option<Nick>, time: Timestamp, place: Place) -> Self {
        Post {
            author,
            nick,
            time,
            place,
            lines: 0,
            message: None,
            origin: Origin::Earlier,
            is_goodbye: false,
            is_cut: false,
            said: Dating::default(),
            lead: 0,
            standing: Standing::default(),
            run_age: time.ms().saturating_sub(place.run >> 16).cast_signed(),
        }
    }

    /// When the first line of its run was said.
    pub(crate) fn began(&self) -> Steady {
        self.said.at - self.run_age
    }

    pub(crate) fn is_earlier(&self) -> bool {
        self.origin == Origin::Earlier
    }

    /// Whether it is a retained value that a reader of the current ones must not get at a turn.
    pub(crate) fn is_outdated(&self, offset: u64) -> bool {
        self.standing.winner_offset.is_some_and(|winner| winner <= offset)
    }

    pub(crate) fn is_of_series(&self) -> bool {
        self.message.as_ref().is_some_and(|message| message.content.is_of_series())
    }

    pub(crate) fn is_own(&self) -> bool {
        matches!(self.origin, Origin::Client(_) | Origin::Configuration)
    }
}

impl From<Post> for Appended {
    fn from(post: Post) -> Self {
        let said_by = post.said.at;
        Appended { post, gap: 0, said_by, is_continued: false, is_heard: false, offset: None, is_late: false }
    }
}
