//! The comparison by time: two members find out which messages of a room only one of them has, and send those
//! to each other. It uses range-based set reconciliation (A. Meyer, arXiv 2212.13567), as in the crate
//! `negentropy` and NIP-77. This module has the messages and the state of both sides, and `exchange.rs` does
//! the I/O.
//!
//! ```text
//!   one stream of /warren/history/1.0.0 for one room, each message behind its length as a varint
//!
//!   initiator  ── Hello ──▶  responder       room, nonce, the earliest time that it remembers
//!              ◀─ Hello ──                   nonce, earliest time, digest of its IDs: if that is right, this is the end
//!              ── Step ───▶                  ranges, IDs that it wants, messages that the responder lacks
//!              ◀─ Step ───                   ranges, messages that were wanted
//!              ...                           until nothing is left
//!
//!   message Hello { string room = 1; bytes nonce = 2; fixed64 since = 3; bytes digest = 4; bool last = 5; bytes proof = 6;
//!                   bytes window = 7; bytes evicted = 8; bytes request = 9; }
//!   message Step  { bytes ranges = 1; bytes wanted = 2; bytes envelopes = 3; uint32 handled = 4; bytes keys = 5; }
//! ```
//! In `envelopes`, each envelope follows its length in two bytes.
//!
//! The sides compare the messages in their window (see `window.rs`) that are no older than the `since` of
//! either. `since` is in milliseconds since 1970. If both want retained values, they also compare those in
//! the window, unless one side has evicted them.
//!
//! In outline, the initiator splits its sorted messages into ranges, and sends a fingerprint of each. A range
//! whose fingerprint differs at the other side is split again, until it is small enough to list its IDs. The
//! initiator then knows which messages each side lacks. It asks for its own, and pushes the responder's: it
//! sends them unasked.
//!
//! Each message ID is hashed with both nonces before it is compared. The fingerprint of a range is a sum, so
//! a peer that could choose IDs could cancel a part of it. An envelope proves its author, whichever peer
//! sends it.
//!
//! The wire format calls a retained value a last value.

use std::{collections::VecDeque, sync::Arc};

use negentropy::{Id, Negentropy, NegentropyStorageVector};
use sha2::{Digest, Sha256};
use warren_model::{Pass, Room, Timestamp};

use crate::{
    limits::{self, HISTORY_SYNC_BYTES},
    log::{Entry, Remembered},
    window::Window,
};

/// Bytes of the random nonce of each side of an exchange. It keeps a peer from crafting a message that fits a
/// fingerprint.
const HISTORY_NONCE_BYTES: usize = 16;

/// The greeting, which is the first step of each side.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Hello {
    #[prost(string, tag = "1")]
    room: String,
    #[prost(bytes = "vec", tag = "2")]
    nonce: Vec<u8>,
    /// The earliest time of the messages that the side compares, in milliseconds since 1970.
    #[prost(fixed64, tag = "3")]
    since: u64,
    /// In the responder's greeting: the hash of the IDs of all messages that it compares.
    #[prost(bytes = "vec", tag = "4")]
    digest: Vec<u8>,
    /// Whether the side wants retained values.
    #[prost(bool, tag = "5")]
    pub wants_retained: bool,
    /// The proof of access to a private room: see [`Pass`].
    #[prost(bytes = "vec", tag = "6")]
    pub proof: Vec<u8>,
    /// An encoded [`Window`]. A member page sends one only when it confirms its outbox.
    #[prost(bytes = "vec", tag = "7")]
    window: Vec<u8>,
    /// See [`Remembered::evicted`].
    #[prost(bytes = "vec", tag = "8")]
    pub evicted: Vec<u8>,
    /// A request to compare by [`numbers`](super::numbers). Empty if the side compares by time only.
    #[prost(bytes = "vec", tag = "9")]
    pub request: Vec<u8>,
}

/// Any message after the greetings.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Step {
    /// A message of negentropy. Empty once the sides have compared everything.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) ranges: Vec<u8>,
    /// The salted IDs of the wanted messages, 32 bytes each.
    #[prost(bytes = "vec", tag = "2")]
    pub wanted: Vec<u8>,
    /// Envelopes, each after its length. This is no repeated field, because empty items would decode to 12
    /// times their size.
    #[prost(bytes = "vec", tag = "3")]
    pub envelopes: Vec<u8>,
    /// How many of the wanted IDs this response answers, from the first on. The wanted messages may not all
    /// fit into one step, and the initiator asks for the others again. `numbers.rs` gives the field another
    /// meaning.
    #[prost(uint32, tag = "4")]
    pub(crate) handled: u32,
    /// In a private room: the keys that the peer may lack for the envelopes of this step and of later ones.
    #[prost(bytes = "vec", tag = "5")]
    pub keys: Vec<u8>,
    /// In the first step with messages by numbers: the milliseconds from the side's wants until it measured the
    /// ages of its messages.
    #[prost(uint32, optional, tag = "6")]
    pub(crate) measured_after: Option<u32>,
}

/// The peer does not follow the protocol, or the exchange is longer than honest peers need.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the peer does not follow the protocol: {0}")]
pub struct Violation(pub &'static str);

impl Hello {
    /// Creates a greeting with a random nonce. `since`: the earliest timestamp of the messages that this side
    /// keeps. `wants_retained`: whether it wants retained values, however old.
    pub fn new(room: &Room, since: Timestamp, wants_retained: bool, pass: &Pass) -> Self {
        let mut nonce = vec![0; HISTORY_NONCE_BYTES];
        nonce.fill_with(|| fastrand::u8(..));
        Hello {
            room: room.as_str().to_owned(),
            nonce,
            since: since.ms(),
            digest: Vec::new(),
            wants_retained,
            proof: pass.proof.clone(),
            window: Vec::new(),
            evicted: Vec::new(),
            request: Vec::new(),
        }
    }

    /// Adds the window and the list of evicted values. It also raises `since` to the start of the window,
    /// because a member page reads only that field.
    pub(crate) fn with_selection(self, Remembered { window, evicted, .. }: &Remembered) -> Self {
        let since = self.since.max(window.from.ms());
        Hello { since, window: window.encode(), evicted: evicted.clone(), ..self }
    }

    /// Returns this side's window. `self.common(self)` is just this greeting's `since`, as a timestamp.
    pub fn window(&self) -> Window {
        Window::decode(&self.window, self.common(self))
    }

    /// Returns the room, or `None` if the greeting is invalid.
    pub fn room(&self) -> Option<Room> {
        if self.nonce.len() != HISTORY_NONCE_BYTES {
            return None;
        }
        self.room.parse().ok()
    }

    /// Whether both sides want retained values.
    pub(crate) fn both_want_retained(&self, other: &Hello) -> bool {
        self.wants_retained && other.wants_retained
    }

    /// Returns the earliest timestamp that both sides keep.
    pub(crate) fn common(&self, other: &Hello) -> Timestamp {
        // A timestamp holds the milliseconds in its upper 48 bits, so a greater number would overflow.
        Timestamp::from_ms(self.since.max(other.since).min(u64::MAX >> 16))
    }
}

#[cfg(any(test, feature = "fuzzing"))]
impl Step {
    /// Creates a step that has only ranges.
    pub(crate) fn with_ranges(ranges: &[u8]) -> Self {
        Step { ranges: ranges.to_vec(), ..Step::default() }
    }
}

/// The [`id_prefix`] of a salted ID, and the message's envelope. The envelope is `None` if this node has only
/// the ID.
type SaltedEntry = (u64, Option<Arc<[u8]>>);

/// The state that the initiator and the responder both have: their own messages by salted ID, and counters of
/// what the peer has sent.
pub(crate) struct Side {
    set: NegentropyStorageVector,
    /// Sorted by the prefix of the ID.
    entries: Vec<SaltedEntry>,
    /// The hash of all salted IDs. Sides with equal digests have nothing to exchange.
    digest: [u8; 32],
    /// The number of envelopes, bytes and steps that the peer has sent so far.
    received_envelopes: usize,
    received_bytes: usize,
    steps: usize,
}

/// The side that begins an exchange.
pub(crate) struct Initiator {
    side: Side,
    /// `None` once the responder has no more ranges.
    state: Option<Negentropy<'static, NegentropyStorageVector>>,
    /// The ranges for the next step.
    ranges: Vec<u8>,
    /// The salted IDs of the messages that this side lacks.
    wanted: VecDeque<[u8; 32]>,
    /// The envelopes that the responder lacks.
    to_send: VecDeque<Arc<[u8]>>,
    sent_bytes: usize,
}

/// The side that answers an exchange.
pub(crate) struct Responder {
    side: Side,
    sent_bytes: usize,
}

impl Side {
    /// Hashes each ID with the nonces of both greetings, which gives its salted ID. `entries` are the
    /// messages since [`Hello::common`], sorted by timestamp and ID.
    fn new(initiator: &Hello, responder: &Hello, entries: Vec<Entry>) -> Result<Self, Violation> {
        let mut set = NegentropyStorageVector::with_capacity(entries.len());
        let mut salted = Vec::with_capacity(entries.len());
        let nonces = Sha256::new_with_prefix(&initiator.nonce).chain_update(&responder.nonce);
        let mut digest = nonces.clone();
        for entry in entries {
            let id = nonces.clone().chain_update(entry.id).finalize().into();
            digest.update(id);
            set.insert(entry.time.ms(), Id::from_byte_array(id))
                .map_err(|_| Violation("too many messages"))?;
            salted.push((id_prefix(&id), entry.data));
        }
        set.seal().map_err(|_| Violation("one ID twice"))?;
        salted.sort_unstable_by_key(|(id, _)| *id);
        let digest = digest.finalize().into();
        Ok(Side { set, entries: salted, digest, received_envelopes: 0, received_bytes: 0, steps: 0 })
    }

    /// Returns the envelope for a salted ID, if this side has it.
    fn envelope(&self, id: &[u8; 32]) -> Option<&Arc<[u8]>> {
        let at = self.entries.binary_search_by_key(&id_prefix(id), |(other, _)| *other).ok()?;
        self.entries[at].1.as_ref()
    }

    /// Whether as much was received as one exchange carries. The next exchange fetches the rest.
    fn is_full(&self) -> bool {
        self.received_bytes >= HISTORY_SYNC_BYTES
    }

    /// Counts a step against the limits, and returns its envelopes. The peer may exceed a total of `max_bytes`
    /// bytes by one step, and by the two bytes of length before each envelope.
    fn receive(&mut self, step: &Step, max_bytes: usize) -> Result<Vec<Vec<u8>>, Violation> {
        self.steps += 1;
        self.received_bytes += step.envelopes.len();
        let tolerated_bytes = max_bytes + limits::HISTORY_STEP_BYTES + 2 * limits::HISTORY_ENTRIES;
        if self.steps > limits::HISTORY_STEPS
            || self.received_bytes > tolerated_bytes
            || step.ranges.len() > limits::HISTORY_RANGE_BYTES as usize
        {
            return Err(Violation("it sends too much"));
        }
        let envelopes = step.split_envelopes(limits::HISTORY_ENTRIES - self.received_envelopes)?;
        self.received_envelopes += envelopes.len();
        Ok(envelopes)
    }
}

impl Step {
    /// Splits the step's envelopes. Fails if there are more than `max_count`, or if one is malformed.
    pub(crate) fn split_envelopes(&self, max_count: usize) -> Result<Vec<Vec<u8>>, Violation> {
        let mut envelopes = Vec::new();
        let mut rest = &self.envelopes[..];
        while let Some((length, after_length)) = rest.split_first_chunk() {
            let length = usize::from(u16::from_be_bytes(*length));
            if length == 0 || envelopes.len() >= max_count {
                return Err(Violation("it sends too many messages"));
            }
            let (envelope, after_envelope) =
                after_length.split_at_checked(length).ok_or(Violation("half a message"))?;
            envelopes.push(envelope.to_vec());
            rest = after_envelope;
        }
        if !rest.is_empty() {
            return Err(Violation("half a message"));
        }
        Ok(envelopes)
    }
}

impl Initiator {
    /// Starts a comparison after the greetings. Returns `None` if both sides have the same messages.
    pub(crate) fn new(own: &Hello, other: &Hello, entries: Vec<Entry>) -> Result<Option<Self>, Violation> {
        let mut side = Side::new(own, other, entries)?;
        if other.digest == side.digest {
            return Ok(None);
        }
        let set = std::mem::take(&mut side.set);
        let mut state =
            Negentropy::owned(set, limits::HISTORY_RANGE_BYTES).map_err(|_| Violation("frames"))?;
        let ranges = state.initiate().map_err(|_| Violation("the first ranges"))?;
        let wanted = VecDeque::new();
        let to_send = VecDeque::new();
        Ok(Some(Initiator { side, state: Some(state), ranges, wanted, to_send, sent_bytes: 0 }))
    }

    /// Whether this side has sent as much as the responder accepts unasked.
    pub(crate) fn has_reached_push_limit(&self) -> bool {
        self.sent_bytes >= limits::HISTORY_PUSH_BYTES
    }

    /// Makes this side fetch only, and send no envelopes.
    pub(crate) fn push_nothing(&mut self) {
        self.sent_bytes = limits::HISTORY_PUSH_BYTES;
    }

    /// Returns the next step to send, or `None` if the exchange is complete.
    pub(crate) fn next_step(&mut self) -> Option<Step> {
        if self.side.is_full() {
            self.wanted.clear();
        }
        if self.has_reached_push_limit() {
            self.to_send.clear();
        }
        let envelopes = take_step_envelopes(&mut self.to_send);
        self.sent_bytes += envelopes.len();
        let wanted: Vec<u8> = self.wanted.iter().take(limits::HISTORY_WANTED).flatten().copied().collect();
        let ranges = std::mem::take(&mut self.ranges);
        let has_work_left = !ranges.is_empty() || !wanted.is_empty() || !envelopes.is_empty();
        has_work_left.then_some(Step { ranges, wanted, envelopes, ..Step::default() })
    }

    /// Handles the response to the last step, and returns its envelopes.
    pub(crate) fn receive(&mut self, step: Step) -> Result<Vec<Vec<u8>>, Violation> {
        let envelopes = self.side.receive(&step, HISTORY_SYNC_BYTES)?;
        let answered_ids = step.handled as usize;
        let makes_no_progress = answered_ids == 0 && !self.wanted.is_empty() && step.ranges.is_empty();
        if answered_ids > self.wanted.len() || makes_no_progress {
            return Err(Violation("it does not send what it has"));
        }
        self.wanted.drain(..answered_ids);
        if step.ranges.is_empty() {
            self.state = None;
            return Ok(envelopes);
        }
        let Some(state) = &mut self.state else { return Err(Violation("ranges after the end")) };
        let mut only_here = Vec::new();
        let mut only_at_peer = Vec::new();
        let next = state.reconcile_with_ids(&step.ranges, &mut only_here, &mut only_at_peer);
        self.ranges = next.map_err(|_| Violation("malformed ranges"))?.unwrap_or_default();
        if self.wanted.len() + only_at_peer.len() > limits::HISTORY_ENTRIES {
            return Err(Violation("it has too many messages"));
        }
        self.wanted.extend(only_at_peer.into_iter().map(Id::to_bytes));
        let missing = only_here.into_iter().filter_map(|id| self.side.envelope(id.as_bytes()));
        self.to_send.extend(missing.cloned());
        Ok(envelopes)
    }
}

impl Responder {
    /// Creates the responder, and sets the digest in its `own` greeting.
    pub(crate) fn new(own: &mut Hello, other: &Hello, entries: Vec<Entry>) -> Result<Self, Violation> {
        let side = Side::new(other, own, entries)?;
        own.digest = side.digest.to_vec();
        Ok(Responder { side, sent_bytes: 0 })
    }

    /// Handles a step. Returns the response, and the envelopes that came with the step.
    pub(crate) fn respond(&mut self, step: Step) -> Result<(Step, Vec<Vec<u8>>), Violation> {
        let received_envelopes = self.side.receive(&step, limits::HISTORY_PUSH_BYTES)?;
        let (ids, rest) = step.wanted.as_chunks::<32>();
        if !rest.is_empty() || ids.len() > limits::HISTORY_WANTED {
            return Err(Violation("malformed IDs"));
        }
        let mut envelopes = Vec::new();
        let mut bytes = 0;
        let mut answered_ids = 0;
        for id in ids {
            if let Some(data) = self.side.envelope(id) {
                bytes += data.len();
                if bytes > limits::HISTORY_STEP_BYTES {
                    break;
                }
                append(&mut envelopes, data);
            }
            answered_ids += 1;
        }
        self.sent_bytes += bytes;
        if self.sent_bytes > HISTORY_SYNC_BYTES + 2 * limits::HISTORY_STEP_BYTES {
            return Err(Violation("it asks for too much"));
        }
        let ranges = match &step.ranges[..] {
            [] => Vec::new(),
            ranges => {
                let state = Negentropy::borrowed(&self.side.set, limits::HISTORY_RANGE_BYTES);
                let response = state.and_then(|mut state| state.reconcile(ranges));
                response.map_err(|_| Violation("malformed ranges"))?
            }
        };
        Ok((Step { ranges, envelopes, handled: answered_ids, ..Step::default() }, received_envelopes))
    }
}

/// Returns enough of a salted ID to find its message. Two prefixes collide in fewer than one of 10^12
/// exchanges.
fn id_prefix(id: &[u8; 32]) -> u64 {
    id.first_chunk().copied().map_or(0, u64::from_le_bytes)
}

/// Removes as many envelopes from the front of the queue as fit into a step, and encodes them.
fn take_step_envelopes(queue: &mut VecDeque<Arc<[u8]>>) -> Vec<u8> {
    let mut bytes = 0;
    let fitting = queue.iter().take_while(|data| {
        bytes += data.len();
        bytes <= limits::HISTORY_STEP_BYTES
    });
    let count = fitting.count();
    let mut envelopes = Vec::new();
    for data in queue.drain(..count) {
        append(&mut envelopes, &data);
    }
    envelopes
}

/// Appends an envelope, with its length, to [`Step::envelopes`].
pub(crate) fn append(envelopes: &mut Vec<u8>, data: &[u8]) {
    // The limit of an envelope is far below 64 KiB.
    envelopes.extend((data.len() as u16).to_be_bytes());
    envelopes.extend(data);
}

#[cfg(test)]
mod tests;
