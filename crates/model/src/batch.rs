//! Batches: validated messages on their way from the network or the history to a room's readers.
//!
//! A [`Batch`] comes from one signed envelope. Batches are put in order, and then appended as [`Appended`] to
//! the room's log: its messages in the order in which this node delivers them.

use libp2p::PeerId;

use crate::{
    Message, Nick, Timestamp,
    cursor::{Author, SequenceNumber, SourceRange, author_of},
    dating::{Dating, Steady},
    features,
};

/// A batch of messages from one author, or only an announcement of the author's next sequence number.
#[derive(Clone, Debug)]
pub struct Batch {
    pub author: PeerId,
    pub nick: Option<Nick>,
    /// The envelope's timestamp, by the author's clock.
    pub time: Timestamp,
    /// Run and number of the batch's first message, or of the author's next message if the batch has none.
    pub place: SequenceNumber,
    /// Number of messages in the batch.
    pub messages: u32,
    /// `None`: the batch has no messages, or its messages are not shown.
    pub message: Option<Box<Message>>,
    pub origin: Origin,
    /// Whether the batch is the last of its run.
    pub is_goodbye: bool,
    /// Whether the author crashed during this run, and after its restart does not know if the run had more
    /// messages.
    pub is_cut: bool,
    /// When the batch was written, by this node's monotonic clock.
    pub written: Dating,
    /// Seconds to subtract from `time` to get the time to display.
    pub lead: u32,
    /// Milliseconds from the beginning of the run to this batch.
    pub run_age: Steady,
    /// Milliseconds from the run's previous message to this batch, if the author has reported them. They are
    /// negative for a goodbye that is dated like the first message of its run.
    pub pause: Option<Steady>,
    pub standing: Standing,
    /// The envelope's field of that name. It is empty unless the messages have crossed between a hub and a leaf.
    pub provenance: Box<[u8]>,
    /// One for each payload of `message`, once a batch with a provenance is prepared for readers.
    pub crossings: Vec<Crossing>,
}

/// The index and source of a message that has crossed between a hub and a leaf.
#[derive(Clone, Copy, Debug)]
pub struct Crossing {
    /// The message's index in its envelope, whose repeats may be hidden.
    pub index: u32,
    /// The message's source, with the numbers before it that the same epoch has brought to this node. `None` if
    /// the message has no number.
    pub source: Option<SourceRange>,
    /// Whether the message has just arrived, and another epoch has already brought a later one of its author.
    pub is_overtaken: bool,
}

/// How a retained message ranks against the others of its subject at the time when a reader gets it. As in
/// MQTT, one retained message wins, and is kept as the subject's current one.
#[derive(Clone, Copy, Debug)]
pub struct Standing {
    /// Increases with each message that wins the subject at this node. A message that has lost ranks just
    /// below the winner.
    pub rank: u64,
    /// The log offset of the winner, if this message has lost and the winner has been appended.
    pub winner_offset: Option<u64>,
    /// The author and the place of the winner, if this message has lost. Otherwise the run is 0.
    pub winner: (Author, SequenceNumber),
    /// Whether the winner, which may be this message, was fetched ahead of the past. The readers of retained
    /// messages then have it already.
    pub is_winner_early: bool,
}

impl Standing {
    /// Whether another message is the subject's current one.
    pub fn has_lost(&self) -> bool {
        self.winner_offset.is_some() || self.winner.1.run != 0
    }
}

impl Default for Standing {
    /// A message that is not retained is never superseded.
    fn default() -> Self {
        Standing { rank: u64::MAX, winner_offset: None, winner: Default::default(), is_winner_early: false }
    }
}

/// How a batch reached this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Gossip,
    /// From a neighbour's history, shortly after it was written.
    Recovered,
    /// From a history, and written before this node joined, or long ago.
    Earlier,
    /// The client of this node with the given number has sent it.
    Client(u32),
    /// The node has sent it, for `--publish`.
    Configuration,
}

/// A batch that has been ordered and appended to the room's log, with what readers need to know about its
/// position.
#[derive(Debug)]
pub struct Appended {
    pub batch: Batch,
    /// Number of messages just before the batch for which the node has stopped waiting.
    pub gap: u32,
    /// The messages of the run up to this batch were written no later than this time.
    pub written_by: Steady,
    /// Whether an earlier batch of the run has been appended, so that nothing but `gap` is missing.
    pub is_continued: bool,
    /// Whether the missing messages of the run were written while this node was in the room.
    pub was_listening: bool,
    /// Set if this is the node's first batch of a run that began before the node listened. The messages
    /// before the batch, the unseen start of the run, may have been written until this time.
    pub unseen_until: Option<Steady>,
    /// Offset of the batch's first message in the log, or `None` if the batch is not in the history.
    pub offset: Option<u64>,
    /// Later messages of the same author were appended before this batch.
    pub is_late: bool,
}

impl Batch {
    /// Creates a head: a batch without messages, which announces that the author has counted up to
    /// `place`.
    pub fn head(author: PeerId, nick: Option<Nick>, time: Timestamp, place: SequenceNumber) -> Self {
        Batch {
            author,
            nick,
            time,
            place,
            messages: 0,
            message: None,
            origin: Origin::Earlier,
            is_goodbye: false,
            is_cut: false,
            written: Dating::default(),
            lead: 0,
            pause: None,
            standing: Standing::default(),
            provenance: Box::default(),
            crossings: Vec::new(),
            // A run's ID is the timestamp of its beginning, whose upper 48 bits are milliseconds.
            run_age: time.ms().saturating_sub(place.run >> 16).cast_signed(),
        }
    }

    /// Returns when the first message of the batch's run was written.
    pub fn began(&self) -> Steady {
        self.written.at - self.run_age
    }

    /// Whether the batch has not come from a history.
    pub fn is_live(&self) -> bool {
        !matches!(self.origin, Origin::Recovered | Origin::Earlier)
    }

    pub fn is_earlier(&self) -> bool {
        self.origin == Origin::Earlier
    }

    /// Whether the batch is a retained message that was superseded at or before `offset`. A reader of current
    /// values must not get it there.
    pub fn is_outdated(&self, offset: u64) -> bool {
        self.standing.winner_offset.is_some_and(|winner| winner <= offset)
    }

    /// Whether the batch is the current retained message of its subject.
    pub fn is_current_value(&self) -> bool {
        let data = self.message.as_ref().and_then(|message| message.content.data());
        let (_, winner) = self.standing.winner;
        data.is_some_and(|data| data.is_retained) && winner.run == 0 && self.standing.winner_offset.is_none()
    }

    /// Returns a hash of the author and place of the message that has superseded this one, or else of its own.
    pub fn winner_key(&self) -> u64 {
        let has_lost = self.standing.winner.1.run != 0;
        let (author, place) =
            if has_lost { self.standing.winner } else { (author_of(&self.author), self.place) };
        // Any large odd factor keeps the numbers of neighbouring runs apart.
        (author ^ place.run).wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(place.number.into())
    }

    /// Whether the batch belongs to the series of an MQTT server.
    pub fn is_of_series(&self) -> bool {
        self.message.as_ref().is_some_and(|message| message.content.is_of_series())
    }

    /// Returns the crossing of the payload at `index` of the batch's message.
    pub fn crossing(&self, index: usize) -> Option<Crossing> {
        if features::LEAVES.is_built { self.crossings.get(index).copied() } else { None }
    }

    pub fn is_own(&self) -> bool {
        matches!(self.origin, Origin::Client(_) | Origin::Configuration)
    }
}

impl Appended {
    /// Returns the number of offsets before the batch that represent losses: one for each message of the gap,
    /// and one more if the batch `is_cut`, for a loss of unknown size.
    pub fn lost_offsets(&self) -> u32 {
        self.gap.saturating_add(self.batch.is_cut.into())
    }
}

impl From<Batch> for Appended {
    fn from(batch: Batch) -> Self {
        let written_by = batch.written.at;
        Appended {
            batch,
            gap: 0,
            written_by,
            is_continued: false,
            was_listening: false,
            unseen_until: None,
            offset: None,
            is_late: false,
        }
    }
}
