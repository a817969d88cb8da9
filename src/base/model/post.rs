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
    /// Run and number of the post's first line, or of the author's next line if the post has none.
    pub(crate) place: Place,
    pub(crate) lines: u32,
    /// `None`: the post has no lines, or its lines are not shown.
    pub(crate) message: Option<Box<Message>>,
    pub(crate) origin: Origin,
    /// The post is the last of its run.
    pub(crate) is_goodbye: bool,
    /// The author has crashed, and does not know whether the run had more lines.
    pub(crate) is_cut: bool,
    pub(crate) said: Dating,
    /// Seconds by which `time` is ahead of the time to show.
    pub(crate) lead: u32,
    /// Time from the beginning of the run to this post.
    pub(crate) run_age: Steady,
    /// Time from the run's previous line to this post, if the author has told it.
    pub(crate) pause: Option<Steady>,
    pub(crate) standing: Standing,
}

/// What has become of a retained value when a reader gets it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Standing {
    /// Rises with each value of the subject that wins at this node. A value that has lost ranks just below the winner.
    pub(crate) rank: u64,
    /// The offset of the winner, if this value has lost and the winner has been appended.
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

/// A post that has left the ordering stage for the room's log, with what readers need to know of its place there.
#[derive(Debug)]
pub(crate) struct Appended {
    pub(crate) post: Post,
    /// Number of lines just before the post that were given up.
    pub(crate) gap: u32,
    /// The lines of the run up to this post were said no later than this time.
    pub(crate) said_by: Steady,
    /// An earlier post of the run has been appended, so nothing but `gap` is missing.
    pub(crate) is_continued: bool,
    /// The missing lines of the run were said while this node listened.
    pub(crate) is_heard: bool,
    /// The post is the first that this node has of a run which began before the node listened. The lines before the post are
    /// the run's **unseen start**, and may have been said until this time.
    pub(crate) unseen_until: Option<Steady>,
    /// Offset of the post's first line in the log. `None`: the post has no place in the history.
    pub(crate) offset: Option<u64>,
    /// Later lines of the same author were appended before this post.
    pub(crate) is_late: bool,
}

impl Post {
    /// A **head**: a post without lines, which says that an author has counted up to a place.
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
            pause: None,
            standing: Standing::default(),
            run_age: time.ms().saturating_sub(place.run >> 16).cast_signed(),
        }
    }

    /// When the first line of its run was said.
    pub(crate) fn began(&self) -> Steady {
        self.said.at - self.run_age
    }

    /// Whether the post has not come from a history.
    pub(crate) fn is_live(&self) -> bool {
        !matches!(self.origin, Origin::Recovered | Origin::Earlier)
    }

    pub(crate) fn is_earlier(&self) -> bool {
        self.origin == Origin::Earlier
    }

    /// Whether the post is a retained value that is replaced by `offset`, so a reader of current values must not get it there.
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

impl Appended {
    /// The offsets before the post that stand for losses: one for each line of the gap, and one for a loss of unknown size.
    pub(crate) fn lost_offsets(&self) -> u32 {
        self.gap.saturating_add(self.post.is_cut.into())
    }
}

impl From<Post> for Appended {
    fn from(post: Post) -> Self {
        let said_by = post.said.at;
        Appended {
            post,
            gap: 0,
            said_by,
            is_continued: false,
            is_heard: false,
            unseen_until: None,
            offset: None,
            is_late: false,
        }
    }
}
