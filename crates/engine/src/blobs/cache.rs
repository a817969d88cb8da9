//! The table of the large payloads that a node knows of, and the policy for evicting them when the budget is
//! used up. It does no I/O and takes the time as an argument.
//!
//! The payloads of replaced messages are evicted first, and those of other members' retained messages last.
//! Among payloads of equal [`Rank`], the room that uses the most bytes loses one; within that room, the
//! author who uses the most; and of that author's payloads, the oldest.

use std::{
    io,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::BoxFuture;
use libp2p::PeerId;
use warren_base::store::DriveFile;
use warren_model::{Room, Timestamp, cursor::Author, dating::Steady, large::PayloadId};
use warren_rooms::{Claim, Referrer};

use super::{Reply, limits};
use crate::{api::Pieces, limits::LARGE_BYTES};

/// The cache may have `budget / PAYLOAD_ENTRY_BYTES` entries, within [`limits::PAYLOAD_ENTRY_BOUNDS`]. An
/// entry takes about 300 bytes, and at most half of the entries have their large payloads stored.
const PAYLOAD_ENTRY_BYTES: usize = 8 * 1024;

/// Size from which a large payload is written to disk soon and requested from each new neighbour, even if it
/// is not retained.
const PAYLOAD_IMPORTANT_BYTES: usize = 1024 * 1024;

/// How long a file counts as intact after it was verified as a whole. Clients ask for a large payload once
/// for each of its parts, and the file should not be verified every time.
const VERIFICATION_LIFETIME: Duration = Duration::from_secs(10);

/// Maximum number of messages with the same large payload that are tracked, at 16 bytes each. A large payload
/// that was sent this often stays until it expires.
const MAX_REFERRERS: usize = 8;

/// The bit of [`Entry::author`] that marks an attachment. It is always 0 in the ID of an author.
///
/// An author's attachments thus count as a separate share of the budget, so that a stream of other values
/// from that author, such as a camera's snapshots, does not evict them.
pub(super) const ATTACHMENT_BIT: Author = 1;

pub(super) struct Cache {
    pub(super) entries: Vec<Entry>,
    /// Maximum total size of all large payloads, in memory or on disk.
    pub(super) budget: usize,
    /// The part of the budget that is unusable because memory or disk space is short.
    pub(super) withheld_bytes: usize,
    /// Whether the disk's free space limits the large payloads, and not `--keep-disk`. Queued large payloads
    /// then stay.
    pub(super) is_disk_short: bool,
}

/// The priority of a large payload. Lower ranks are evicted first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    /// The value was replaced, or is not published yet.
    Spare,
    /// The value is not retained.
    Transient,
    /// The message is the retained one of its subject.
    Retained,
}

/// A large payload that the node knows of, whether it has the bytes or not.
pub(super) struct Entry {
    pub(super) room: Room,
    pub(super) id: PayloadId,
    /// The author against whose share the large payload counts. [`ATTACHMENT_BIT`] is set for an attachment.
    pub(super) author: Author,
    /// The peer to ask first: the author of the latest reference, or the member that offered the large
    /// payload.
    pub(super) source: Option<PeerId>,
    /// The timestamp of the latest message that refers to the large payload.
    pub(super) time: Timestamp,
    pub(super) expiry: Expiry,
    /// When a freshly sent reference last arrived, as opposed to one from the history.
    pub(super) published_at: Option<Instant>,
    /// Whether the answer to a client waits until the large payload is on disk.
    pub(super) is_write_awaited: bool,
    /// Whether this node has queued the value for absent members, none of which has fetched that queue yet.
    pub(super) is_queued_for_absent: bool,
    /// The retained messages that have this large payload, for as long as they are current.
    pub(super) claims: Vec<Claim>,
    /// The subjects among `claims` whose values this node has published itself.
    pub(super) own_subjects: Vec<u64>,
    /// The rank that applies while `claims` is empty. A keeper takes the rank from the members' offers.
    pub(super) base_rank: Rank,
    /// The messages that refer to the large payload. A full list may be incomplete, so nothing is ever
    /// removed from it.
    referrers: Vec<Referrer>,
    pub(super) state: State,
    /// The complete large payload, if it is in memory.
    pub(super) memory: Option<Arc<Pieces>>,
    /// Whether everything that the node has of the large payload is in its file.
    pub(super) has_file: bool,
    /// When the large payload became complete, or its search last started or made progress.
    pub(super) progress_at: Instant,
    /// When a client last asked for the large payload.
    pub(super) read_at: Option<Instant>,
    /// When the whole file was last known to be intact.
    pub(super) verified_at: Option<Instant>,
    /// Counts the streams that serve the large payload: each holds a clone.
    pub(super) readers: Arc<()>,
    /// The number of the message in which this node published the large payload, until a neighbour is known
    /// to have the large payload.
    pub(super) unshared_message: Option<u32>,
    /// The number of the entry's latest change. A keeper is offered the entries whose number is greater than
    /// the last one offered to it.
    pub(super) serial: u32,
    pub(super) search: Search,
    /// Clients that wait for the large payload, each with its deadline.
    pub(super) waiters: Vec<(Reply, Instant)>,
}

/// Determines when a large payload expires, unless a current retained message has it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Expiry {
    /// The large payload can go at once: it was never published, its messages were replaced, or the node has
    /// left its room.
    Immediate,
    /// A client published or read the large payload at this time, and the message that refers to it may still
    /// be on its way.
    Awaited(Instant),
    /// The large payload is from an earlier start, and no reference is known. Its age counts from this start.
    Stored,
    /// The large payload expires with this message, its latest reference.
    Claimed(Claim),
}

/// How much of a large payload the node has.
pub(super) enum State {
    Absent,
    /// Some pieces have arrived, and the node is looking for a peer that has the rest.
    Partial(Box<Draft>),
    /// A task is pulling pieces, and owns the draft meanwhile.
    Pulling,
    Complete,
}

/// A large payload that is being assembled from its pieces, in order.
pub(super) struct Draft {
    pub(super) pieces: Pieces,
    /// The path of the large payload's file, or `None` if the pieces stay in memory.
    pub(super) path: Option<PathBuf>,
    /// Creates that file when the first piece is added.
    pub(super) creation: Option<BoxFuture<'static, io::Result<DriveFile>>>,
    /// The number of pieces so far.
    pub(super) piece_count: usize,
    /// Whether the latest peer has supplied any pieces.
    pub(super) has_grown: bool,
}

/// The state of the search for a peer that has a large payload.
#[derive(Default)]
pub(super) struct Search {
    /// When to ask the next peer, or `None` if there is no search.
    pub(super) due: Option<Instant>,
    /// Whether a task is asking a peer for the large payload, or pulling it.
    pub(super) is_asking: bool,
    /// The number of finished rounds. In each round, the node asks the peers that may have the large payload
    /// in turn.
    pub(super) round: u32,
    /// The number of peers that have been tried in this round.
    pub(super) peers_tried: usize,
    /// Whether one of those peers is fetching the large payload itself.
    pub(super) is_neighbour_fetching: bool,
    /// Whether the failure to get the large payload has been counted as a loss.
    pub(super) is_loss_reported: bool,
}

/// Why a large payload needs space in the budget.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    /// The node stores the large payload so that it stays available without its author.
    Keeping,
    /// A client waits for the large payload.
    Reading,
    /// A client publishes the large payload. The number is the hash of the subject if the value is retained,
    /// or else 0.
    Publishing(u64),
}

/// The error for a large payload that does not fit in the budget.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct NoSpace {
    /// The number of bytes that are free, or can be freed now.
    pub(super) available_bytes: usize,
    /// Whether the large payload will fit once some large payloads that are in use can be evicted.
    pub(super) is_temporary: bool,
}

impl Draft {
    /// Creates a draft that stays in memory.
    pub(super) fn new(pieces: Pieces) -> Self {
        Draft { pieces, path: None, creation: None, piece_count: 0, has_grown: false }
    }
}

impl Rank {
    pub(super) fn from_byte(byte: u8) -> Option<Self> {
        [Rank::Spare, Rank::Transient, Rank::Retained].get(usize::from(byte)).copied()
    }
}

impl Entry {
    pub(super) fn rank(&self) -> Rank {
        if self.claims.is_empty() { self.base_rank } else { Rank::Retained }
    }

    /// Whether the large payload must stay, because this node has acknowledged it as a retained message that
    /// is still current, and that the newcomer for which space is needed does not replace.
    pub(super) fn is_promised(&self, need: Need) -> bool {
        let is_promise = |claim: &Claim| self.own_subjects.contains(&claim.subject);
        self.claims.iter().any(|claim| is_promise(claim) && need != Need::Publishing(claim.subject))
    }

    /// Returns the rank with which the large payload competes for space.
    fn rank_as_newcomer(&self, need: Need) -> Rank {
        match need {
            Need::Keeping => self.rank(),
            // A subject's hash other than 0 means a retained message.
            Need::Publishing(1..) => Rank::Retained,
            _ => self.rank().max(Rank::Transient),
        }
    }

    /// Returns a key that sorts older large payloads first. Arrival decides, and the authors' timestamps only
    /// break ties.
    pub(super) fn recency(&self) -> (Steady, Timestamp) {
        (self.arrived(), self.time)
    }

    /// Returns when the message arrived with which the large payload expires, or the earliest time if there
    /// is none.
    pub(super) fn arrived(&self) -> Steady {
        if let Expiry::Claimed(claim) = self.expiry { claim.arrived } else { Steady::MIN }
    }

    /// Returns a substitute for a reference that this node cannot read or no longer has.
    pub(super) fn assumed_claim(&self, arrived: Steady) -> Claim {
        Claim {
            subject: 0,
            time: self.time,
            id: Default::default(),
            arrived,
            is_attachment: self.is_attachment(),
            is_command: false,
        }
    }

    fn is_attachment(&self) -> bool {
        self.author & ATTACHMENT_BIT != 0
    }

    pub(super) fn add_referrer(&mut self, referrer: Referrer) {
        if self.referrers.len() < MAX_REFERRERS && !self.referrers.contains(&referrer) {
            self.referrers.reserve_exact(1);
            self.referrers.push(referrer);
        }
    }

    /// Removes a referring message, and returns whether it was the last one.
    pub(super) fn remove_referrer(&mut self, referrer: Referrer) -> bool {
        let count = self.referrers.len();
        if count == MAX_REFERRERS {
            // The list may be incomplete, so it cannot show that the last message is gone.
            return false;
        }
        self.referrers.retain(|other| *other != referrer);
        count > 0 && self.referrers.is_empty()
    }

    /// Keeps the large payload from expiring for a while, because a client knows of a reference to it.
    pub(super) fn await_reference(&mut self, now: Instant) {
        if matches!(self.expiry, Expiry::Immediate | Expiry::Awaited(_)) {
            self.expiry = Expiry::Awaited(now);
        }
    }

    pub(super) fn is_worth_writing(&self) -> bool {
        self.rank() > Rank::Spare || self.is_write_awaited || matches!(self.expiry, Expiry::Awaited(_))
    }

    /// Whether the large payload is retained, an attachment or large, and so matters more than, say, one of a
    /// camera's snapshots.
    pub(super) fn is_important(&self) -> bool {
        self.rank() == Rank::Retained || self.is_attachment() || self.id.size >= PAYLOAD_IMPORTANT_BYTES
    }

    pub(super) fn is_complete(&self) -> bool {
        matches!(self.state, State::Complete)
    }

    /// Whether the file was verified recently enough to skip another check.
    pub(super) fn is_verified(&self, now: Instant) -> bool {
        self.verified_at.is_some_and(|time| now < time + VERIFICATION_LIFETIME)
    }

    /// Whether the node has any of the large payload, which then counts against the budget in full.
    pub(super) fn uses_space(&self) -> bool {
        !matches!(self.state, State::Absent)
    }

    /// Whether a task or a client holds the large payload or waits for it. The entry and its memory must then
    /// stay.
    pub(super) fn is_pinned(&self) -> bool {
        self.search.is_asking
            || !self.waiters.is_empty()
            || self.memory.as_ref().is_some_and(|pieces| Arc::strong_count(pieces) > 1)
    }

    /// Whether a peer is pulling the large payload from this node.
    pub(super) fn is_served(&self) -> bool {
        Arc::strong_count(&self.readers) > 1
    }

    /// Whether the large payload must not be evicted at the moment. `is_serving` is whether neighbours are
    /// fetching any large payload, and so may want this one next.
    fn is_protected(&self, is_serving: bool, now: Instant) -> bool {
        let is_wanted = self.is_served() || is_serving && self.unshared_message.is_some();
        let grace_period =
            if is_wanted { limits::PAYLOAD_SERVING_GRACE_PERIOD } else { limits::PAYLOAD_GRACE_PERIOD };
        let last_used_at = self.read_at.map_or(self.progress_at, |read_at| read_at.max(self.progress_at));
        let is_worth_keeping = self.is_complete() && self.expiry != Expiry::Immediate;
        self.is_pinned() || is_worth_keeping && now < last_used_at + grace_period
    }
}

impl Cache {
    /// Returns the size of the largest large payload that the budget admits.
    pub(super) fn largest_bytes(&self) -> usize {
        (self.budget / limits::PAYLOAD_BUDGET_DIVISOR).min(LARGE_BYTES)
    }

    /// Returns the total size of the large payloads in memory.
    pub(super) fn memory_bytes(&self) -> usize {
        let is_in_memory = |entry: &&Entry| entry.memory.is_some() || entry.uses_space() && !entry.has_file;
        self.entries.iter().filter(is_in_memory).map(|entry| entry.id.size).sum()
    }

    pub(super) fn find(&self, room: &Room, id: PayloadId) -> Option<usize> {
        self.entries.iter().position(|entry| entry.id == id && entry.room == *room)
    }

    /// Returns the index of a large payload's entry, which is created if it is missing. That may change the
    /// indices of other entries.
    pub(super) fn find_or_insert(
        &mut self,
        room: &Room,
        id: PayloadId,
        author: Author,
        now: Instant,
    ) -> usize {
        if let Some(at) = self.find(room, id) {
            return at;
        }
        // If the table is full, drop entries of which the node has no bytes: first those up to `Transient`,
        // and retained ones only if that is not enough.
        for rank in [Rank::Transient, Rank::Retained] {
            if self.entries.len() < self.max_entries() {
                break;
            }
            // Entries without data are dropped in batches, because each removal moves the other entries.
            let mut left_to_drop = self.max_entries() / 4;
            self.entries.retain(|entry| {
                let is_unused = !entry.uses_space() && !entry.is_pinned();
                let is_dropped = left_to_drop > 0 && entry.rank() <= rank && is_unused;
                if is_dropped {
                    left_to_drop -= 1;
                }
                !is_dropped
            });
        }
        self.entries.push(Entry {
            room: room.clone(),
            id,
            author,
            source: None,
            time: Timestamp::default(),
            expiry: Expiry::Immediate,
            published_at: None,
            is_write_awaited: false,
            is_queued_for_absent: false,
            claims: Vec::new(),
            own_subjects: Vec::new(),
            referrers: Vec::new(),
            base_rank: Rank::Spare,
            state: State::Absent,
            memory: None,
            has_file: false,
            progress_at: now,
            read_at: None,
            verified_at: None,
            readers: Arc::default(),
            unshared_message: None,
            serial: 0,
            search: Search::default(),
            waiters: Vec::new(),
        });
        self.entries.len() - 1
    }

    /// Returns the indices of the large payloads to evict so that the one at `new` fits.
    ///
    /// Unless it is [promised](Entry::is_promised), a large payload may be evicted for that newcomer if its
    /// rank, compared with the newcomer's, is:
    ///
    /// - lower: always;
    /// - higher: only for a client, and only from another room that uses more than half of the space;
    /// - equal: if its room (or in a tie its author) uses more than the newcomer's, or a client waits to read
    ///   the newcomer. Otherwise only if it is not retained, and either is older than the newcomer or a
    ///   client publishes the newcomer.
    ///
    /// The payload with the smallest key (`order`) goes first. So retained payloads go last, queued ones
    /// before those, and a protected payload goes only after the unprotected ones of its group.
    pub(super) fn victims(&self, new: usize, need: Need, now: Instant) -> Result<Vec<usize>, NoSpace> {
        let newcomer = &self.entries[new];
        if newcomer.id.size > self.largest_bytes() {
            return Err(NoSpace { available_bytes: self.largest_bytes(), is_temporary: false });
        }
        let is_serving = self.entries.iter().any(Entry::is_served);
        let mut shares = Shares::default();
        let mut candidates = Vec::new();
        let mut used = 0;
        let newcomer_share = shares.add(newcomer, self.cost(newcomer));
        for (at, entry) in self.entries.iter().enumerate() {
            if at != new && entry.uses_space() {
                // Whether the newcomer replaces all retained messages that have this large payload, so that
                // they no longer raise its rank.
                let is_replaced = entry.room == newcomer.room
                    && entry.claims.iter().all(|claim| need == Need::Publishing(claim.subject));
                let rank = if is_replaced { entry.base_rank } else { entry.rank() };
                let share = shares.add(entry, self.cost(entry));
                used += self.cost(entry);
                // A client's value is refused rather than evicting a retained one of its own room.
                let is_rival = matches!(need, Need::Publishing(_)) && entry.room == newcomer.room;
                let must_stay = entry.is_promised(Need::Keeping) || is_rival && rank == Rank::Retained;
                if (is_replaced || !must_stay) && !self.keeps_queued(entry) {
                    let is_protected = entry.is_protected(is_serving, now);
                    candidates.push(Candidate { at, entry, rank, share, is_protected });
                }
            }
        }
        let rank = newcomer.rank_as_newcomer(need);
        let is_for_client = need != Need::Keeping;
        let mut victims = Vec::new();
        // Set to the bytes that can be freed at once, as soon as a victim turns out to be protected.
        let mut freeable_bytes = None;
        while used + self.cost(newcomer) > self.usable_bytes() {
            let is_evictable = |other: &Candidate<'_>| match other.rank.cmp(&rank) {
                std::cmp::Ordering::Less => true,
                // One room's retained messages must not lock out the clients of all other rooms.
                std::cmp::Ordering::Greater => {
                    let (room_bytes, _) = shares.bytes_of(other.share);
                    let is_other_room = other.share.room != newcomer_share.room;
                    is_for_client && is_other_room && room_bytes > self.usable_bytes() / 2
                }
                std::cmp::Ordering::Equal => {
                    let has_larger_share = shares.bytes_of(other.share) > shares.bytes_of(newcomer_share);
                    if has_larger_share || need == Need::Reading {
                        return true;
                    }
                    let is_older = other.entry.recency() < newcomer.recency();
                    rank != Rank::Retained && (is_for_client || is_older)
                }
            };
            let order = |(_, other): &(usize, &Candidate<'_>)| {
                let share = std::cmp::Reverse(shares.bytes_of(other.share));
                let group = (other.rank == Rank::Retained, other.entry.is_queued_for_absent);
                (group, other.is_protected, other.rank, share, other.entry.recency())
            };
            let available_bytes = freeable_bytes.unwrap_or(self.usable_bytes().saturating_sub(used));
            let first =
                candidates.iter().enumerate().filter(|(_, other)| is_evictable(other)).min_by_key(order);
            let (index, _) = first.ok_or(NoSpace { available_bytes, is_temporary: false })?;
            let victim = candidates.swap_remove(index);
            if victim.is_protected {
                freeable_bytes = Some(available_bytes);
            }
            let cost = self.cost(victim.entry);
            shares.subtract(victim.share, cost);
            used -= cost;
            victims.push(victim.at);
        }
        match freeable_bytes {
            Some(available_bytes) => Err(NoSpace { available_bytes, is_temporary: true }),
            None => Ok(victims),
        }
    }

    /// Whether a large payload stays for absent members, so that a new one is refused if it needs the space.
    pub(super) fn keeps_queued(&self, entry: &Entry) -> bool {
        self.is_disk_short && entry.is_queued_for_absent && entry.base_rank == Rank::Transient
    }

    /// Whether the large payloads exceed the budget, which can happen when it shrinks.
    pub(super) fn is_overfull(&self) -> bool {
        self.used_bytes() > self.usable_bytes() as u64
    }

    /// Returns how much of the budget all large payloads use.
    pub(super) fn used_bytes(&self) -> u64 {
        self.entries.iter().filter(|entry| entry.uses_space()).map(|entry| self.cost(entry) as u64).sum()
    }

    fn usable_bytes(&self) -> usize {
        self.budget - self.withheld_bytes
    }

    /// Returns how much of the budget the large payloads on disk use.
    pub(super) fn stored_bytes(&self) -> u64 {
        self.entries.iter().filter(|entry| entry.has_file).map(|entry| self.cost(entry) as u64).sum()
    }

    fn max_entries(&self) -> usize {
        let (min_entries, max_entries) = limits::PAYLOAD_ENTRY_BOUNDS;
        (self.budget / PAYLOAD_ENTRY_BYTES).clamp(min_entries, max_entries)
    }

    /// Returns how much of the budget a large payload uses. Small large payloads are rounded up, so that the
    /// budget also shares out the limited number of entries.
    fn cost(&self, entry: &Entry) -> usize {
        entry.id.size.max(2 * self.budget / self.max_entries())
    }
}

/// A stored large payload that is considered for eviction.
struct Candidate<'a> {
    at: usize,
    entry: &'a Entry,
    rank: Rank,
    share: ShareIndices,
    /// Whether the large payload must not be evicted at the moment.
    is_protected: bool,
}

/// The bytes that each room uses, and that each author uses in a room.
#[derive(Default)]
struct Shares<'a>(Vec<Share<'a>>);

/// The indices in [`Shares`] of the share of a large payload's room, and of the share of its author.
#[derive(Clone, Copy)]
struct ShareIndices {
    room: usize,
    author: usize,
}

struct Share<'a> {
    room: &'a Room,
    /// `None` for the room as a whole.
    author: Option<Author>,
    bytes: usize,
}

impl<'a> Shares<'a> {
    /// Counts a large payload, and returns the indices of its room's share and its author's share.
    fn add(&mut self, entry: &'a Entry, bytes: usize) -> ShareIndices {
        let [room, author] = [None, Some(entry.author)].map(|author| {
            let found = self.0.iter().position(|share| share.author == author && *share.room == entry.room);
            let at = found.unwrap_or_else(|| {
                self.0.push(Share { room: &entry.room, author, bytes: 0 });
                self.0.len() - 1
            });
            self.0[at].bytes += bytes;
            at
        });
        ShareIndices { room, author }
    }

    fn subtract(&mut self, indices: ShareIndices, bytes: usize) {
        self.0[indices.room].bytes -= bytes;
        self.0[indices.author].bytes -= bytes;
    }

    /// Returns the bytes of the room's share and of the author's share.
    fn bytes_of(&self, ShareIndices { room, author }: ShareIndices) -> (usize, usize) {
        (self.0[room].bytes, self.0[author].bytes)
    }
}
