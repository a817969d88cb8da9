//! Abridging: between two warren nodes, a stream does not repeat what it has carried before.
//!
//! A [`Link`] sits between the gossipsub router and the two streams of a connection, and does no I/O. It
//! replaces short RPCs by *records*, from which the other end restores the RPCs byte for byte. So routers,
//! message IDs and signatures are unaware of records. A record refers to a small dictionary of earlier bytes,
//! whose entries are called slots. Both ends always have the same dictionary, because each stream starts with
//! an empty one, and RPCs are abridged only after they have left the router's queues. With all slots and
//! offers (see below) in use, a link takes 24 kB of memory.
//!
//! A peer gets records only in the topics for which it has sent an *offer* with a valid [`Proof`], which
//! shows that it may read the topic. The caller supplies an [`Abridger`] for each topic, which makes the
//! proofs and splits messages into the parts that repeat and those that do not. warren's
//! `WIRE.md` specifies the format.

mod abridger;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod slots;

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_base::{
    protobuf::{Fields, Value, varint, write_bytes},
    rate_limit::{Bucket, Rate},
};

pub use self::abridger::{Abridger, Abridgers, Parts, Proof};
use self::slots::Slots;
use super::{
    message::{message_id, short_id},
    wire::{self, RawMessage},
};
use crate::limits::TOPICS;

/// Size of the largest RPC that is abridged. A 4 KiB frame of warren's private rooms is within this limit,
/// but a large batch of messages, such as piped input produces, is not.
const RPC_BYTES: usize = 4096 + 256;

/// Rate at which one connection abridges RPCs. Further RPCs are sent whole, so a fast stream costs almost no
/// CPU time.
const ABRIDGING_RATE: Rate = Rate { burst: 128, interval: Duration::from_millis(20) };

/// Whether this build can abridge. The smallest build has no room for the code, and never offers to read
/// records.
pub const IS_BUILT: bool = cfg!(feature = "abridging");

/// The tag of the RPC field that offers to read records. It occurs once for each subscription in the RPC, and
/// holds a [`Proof`] or is empty.
const OFFER: u64 = 0x77_7280;

/// The first byte of an RPC that has only a message: the protobuf key of field 2, `publish`.
const PUBLISH: u8 = 0x12;
/// The first byte of an RPC that has only control entries: the protobuf key of field 3, `control`.
const CONTROL: u8 = 0x1a;

// The first bytes of records. No protobuf begins with one of them: their lowest three bits would be the wire
// type 6, which does not exist.
const MESSAGE_RECORD: u8 = 0x06;
const CONTROL_RECORD: u8 = 0x0e;
const QUESTION_RECORD: u8 = 0x16;

/// The record that asks the peer for a sign of life, with its length prefix.
pub(super) const QUESTION: &[u8] = &[1, QUESTION_RECORD];
/// The shortest sign of life: an empty RPC.
pub(super) const ANSWER: &[u8] = &[0];

/// The abridging state at one end of a connection.
pub(super) struct Link {
    local: PeerId,
    peer: PeerId,
    abridgers: Abridgers,
    /// The peer's offers: the hash of a topic's name, and a proof. A proof is checked at each use, because
    /// this node may get the topic's key only later.
    offers: Vec<(u64, Proof)>,
    outbound: Slots,
    inbound: Slots,
    /// The state of the rate limit [`ABRIDGING_RATE`].
    rate_state: Option<Bucket>,
    /// Whether the peer has sent a `QUESTION`, and waits for a sign of life.
    pub(super) is_asked: bool,
}

impl Link {
    pub(super) fn new(local: PeerId, peer: PeerId, abridgers: Abridgers) -> Self {
        Link {
            local,
            peer,
            abridgers,
            offers: Vec::new(),
            outbound: Slots::default(),
            inbound: Slots::default(),
            rate_state: None,
            is_asked: false,
        }
    }

    /// Whether the peer has offered to read records in any topic.
    pub(super) fn reads_records(&self) -> bool {
        !self.offers.is_empty()
    }

    /// Resets the outbound state after the stream has ended, perhaps without delivering all abridged bytes.
    pub(super) fn restart_outbound(&mut self) {
        self.outbound = Slots::default();
    }

    pub(super) fn restart_inbound(&mut self) {
        self.inbound = Slots::default();
    }

    /// Converts whole RPCs of the router into the bytes to write. They must reach the peer in the order of
    /// the calls.
    pub(super) fn abridge(&mut self, rpcs: Vec<u8>, now: Instant) -> Vec<u8> {
        // Subscriptions come before messages and control entries, so only an RPC with another first byte can
        // have any.
        rewrite(rpcs, &mut |rpc| match *rpc.first()? {
            PUBLISH | CONTROL if !self.may_abridge(rpc, now) => None,
            PUBLISH => self.abridge_message(rpc),
            CONTROL => self.abridge_control(rpc),
            _ => self.add_offers(rpc),
        })
    }

    /// Converts whole RPCs and records from the peer into RPCs for the router. A record that cannot be
    /// restored is passed on unchanged, so the router counts it as useless and slows its sender down.
    pub(super) fn restore(&mut self, rpcs: Vec<u8>) -> Vec<u8> {
        rewrite(rpcs, &mut |rpc| {
            match rpc.split_first()? {
                (&kind @ (MESSAGE_RECORD | CONTROL_RECORD), record) => return self.read_record(kind, record),
                (&QUESTION_RECORD, _) => self.is_asked = true,
                (&(PUBLISH | CONTROL), _) => {}
                _ => self.record_offers(Fields(rpc)),
            }
            None
        })
    }

    /// Appends an offer for each subscription in an RPC. Returns `None` if there is nothing to offer.
    fn add_offers(&self, rpc: &[u8]) -> Option<Vec<u8>> {
        let mut extended_rpc = rpc.to_vec();
        let mut has_offer = false;
        for (is_subscribed, topic) in wire::subscriptions(Fields(rpc)) {
            let abridger = if is_subscribed { self.abridgers.find(topic) } else { None };
            let proof = abridger.and_then(|abridger| abridger.proof(&self.local, &self.peer));
            // A subscription without a proof gets an empty offer, because the peer pairs offers with
            // subscriptions by position.
            write_bytes(&mut extended_rpc, OFFER, proof.as_ref().map_or(&[], |proof| proof));
            has_offer |= proof.is_some();
        }
        has_offer.then_some(extended_rpc)
    }

    /// Records the offers in an RPC. Each subscription to a topic, or its end, replaces the earlier offer.
    fn record_offers(&mut self, rpc: Fields<'_>) {
        let mut offers = rpc.filter(|(tag, _)| *tag == OFFER);
        for (_, topic) in wire::subscriptions(rpc) {
            // `message_id` serves as a general hash function in this file, here for the topic's name.
            let topic_hash = short_id(&message_id(topic));
            self.offers.retain(|(other, _)| *other != topic_hash);
            if let Some((_, Value::Bytes(proof))) = offers.next()
                && let Ok(proof) = proof.try_into()
            {
                self.offers.insert(0, (topic_hash, proof));
                self.offers.truncate(TOPICS);
            }
        }
    }

    /// Whether to try to abridge an RPC. If so, the attempt is charged to [`ABRIDGING_RATE`].
    fn may_abridge(&mut self, rpc: &[u8], now: Instant) -> bool {
        rpc.len() <= RPC_BYTES && self.reads_records() && ABRIDGING_RATE.admit(&mut self.rate_state, now)
    }

    fn abridge_message(&mut self, rpc: &[u8]) -> Option<Vec<u8>> {
        let RawMessage { topic, data, .. } = wire::messages(Fields(rpc)).next()?;
        self.write_record(MESSAGE_RECORD, rpc, topic, &|abridger| abridger.split(data))
    }

    /// Abridges the entries of a control message by leaving out the topic of the first one.
    fn abridge_control(&mut self, rpc: &[u8]) -> Option<Vec<u8>> {
        let mut rest = rpc;
        let mut topic_length = 0;
        // Read six varints: the key and the length of the control message, of its first entry, and of that
        // entry's topic. The last one read is the length of the topic.
        for _ in 0..6 {
            topic_length = varint(&mut rest)?;
        }
        let before_topic = &rpc[..rpc.len() - rest.len()];
        let (topic, rest) = rest.split_at_checked(topic_length as usize)?;
        // The bytes before the topic change little, so they are sent like a message's counters: only those
        // that differ from the previous record.
        let parts = || Parts { names: Vec::new(), counters: before_topic.to_vec(), rest: rest.to_vec() };
        self.write_record(CONTROL_RECORD, rpc, topic, &|_| Some(parts()))
    }

    /// Builds the record for an RPC. Returns `None` if the peer has made no valid offer for the topic, or
    /// could not restore exactly this RPC.
    fn write_record(
        &mut self,
        kind: u8,
        rpc: &[u8],
        topic: &[u8],
        split: &dyn Fn(&dyn Abridger) -> Option<Parts>,
    ) -> Option<Vec<u8>> {
        let topic_hash = short_id(&message_id(topic));
        let (_, offer) = self.offers.iter().find(|(other, _)| *other == topic_hash)?;
        let abridger =
            self.abridgers.find(topic).filter(|abridger| self.is_proof_valid(&**abridger, offer))?;
        let parts = split(&*abridger)?;
        if join(kind, topic, &*abridger, &parts)? != rpc {
            return None;
        }
        let proof = abridger.proof(&self.local, &self.peer)?;
        // The label is the part that repeats. A slot remembers it, so the stream carries it only once.
        let topic_length: u8 = topic.len().try_into().ok()?;
        let label = [&proof[..], &[topic_length], topic, &parts.names].concat();
        let mut record = vec![kind];
        self.outbound.write(&label, &parts.counters, &mut record)?;
        record.extend_from_slice(&parts.rest);
        Some(record)
    }

    /// Restores the RPC from a record, which is given without its first byte.
    fn read_record(&mut self, kind: u8, mut record: &[u8]) -> Option<Vec<u8>> {
        // Do this first: the slots must follow the stream even in a topic that this node has left.
        let (label, counters) = self.inbound.read(&mut record)?;
        let (proof, label) = label.split_first_chunk()?;
        let (topic_length, label) = label.split_first()?;
        let (topic, names) = label.split_at_checked((*topic_length).into())?;
        let abridger = self.abridgers.find(topic)?;
        if record.len() > RPC_BYTES || !self.is_proof_valid(&*abridger, proof) {
            return None;
        }
        join(kind, topic, &*abridger, &Parts { names: names.to_vec(), counters, rest: record.to_vec() })
    }

    /// Checks the peer's proof. It compares hashes, so that the timing reveals nothing about the correct
    /// proof.
    fn is_proof_valid(&self, abridger: &dyn Abridger, proof: &Proof) -> bool {
        abridger
            .proof(&self.peer, &self.local)
            .is_some_and(|expected_proof| message_id(&expected_proof) == message_id(proof))
    }
}

/// Builds the RPC that the parts of a record stand for.
fn join(kind: u8, topic: &[u8], abridger: &dyn Abridger, parts: &Parts) -> Option<Vec<u8>> {
    if kind == CONTROL_RECORD {
        return Some([&parts.counters, topic, &parts.rest].concat());
    }
    let mut message = Vec::new();
    let mut rpc = Vec::new();
    RawMessage { data: &abridger.join(parts)?, topic, ..RawMessage::default() }.encode(&mut message);
    // Field 2 of an RPC is `publish`.
    write_bytes(&mut rpc, 2, &message);
    Some(rpc)
}

/// A function that returns the replacement for an RPC, or `None` to keep the RPC. Neither has a length
/// prefix.
type Replace<'a> = &'a mut dyn FnMut(&[u8]) -> Option<Vec<u8>>;

/// Applies `replace` to each of a sequence of whole RPCs. If none is replaced, as in a bulk stream, nothing
/// is copied.
fn rewrite(rpcs: Vec<u8>, replace: Replace<'_>) -> Vec<u8> {
    let mut rewritten = Vec::new();
    let mut rest = &rpcs[..];
    let mut copied_until = 0;
    let mut rpc_start = 0;
    while let Ok(Some(rpc)) = wire::next_rpc(&mut rest, usize::MAX) {
        let rpc_end = rpcs.len() - rest.len();
        if let Some(replacement) = replace(rpc) {
            rewritten.extend_from_slice(&rpcs[copied_until..rpc_start]);
            wire::write_rpc(&mut rewritten, &replacement, &[]);
            copied_until = rpc_end;
        }
        rpc_start = rpc_end;
    }
    if copied_until == 0 {
        return rpcs;
    }
    rewritten.extend_from_slice(&rpcs[copied_until..]);
    rewritten
}

#[cfg(test)]
mod tests;
