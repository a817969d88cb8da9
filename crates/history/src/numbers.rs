//! Compares two members' histories by the numbers of their messages. This module has the encodings and
//! chooses what to ask for, and `exchange/by_numbers.rs` does the I/O.
//!
//! Each side lists the numbers that it has of each run, and the other side answers with the ranges that it
//! wants. This needs no clock, and its cost depends on what has changed since the two last compared, not on
//! the length of their histories. For that, a node's ledger counts the arrivals of messages. A checkpoint is
//! the ID of a start of that node, and such a count.
//!
//! The comparison is a part of an exchange, in which each side first sends a greeting. If both greetings have
//! a `request`, each side sends its runs, reads the other's, and sends its wants. Then the responder sends
//! the wanted messages, followed by the initiator. After that they greet again, and compare the rest by time:
//! retained values, and messages without numbers. If the messages take several exchanges, only the first and
//! the last of those have that second greeting. Each part is a [`Step`](super::sync::Step), which has the
//! fields `ranges`, `envelopes` and `handled`. All numbers below are varints:
//!
//! ```text
//! request = id, changes, age           the checkpoint in the other's ledger; runs whose last message is older are not wanted
//! runs    = id, changes, more, run*    in `ranges`: the checkpoint behind them, and 1 if more runs follow. Empty: no offer
//! run     = author, run, age, bytes of chat, other bytes, count, (first number, length) * count
//! wants   = after, want*               in `ranges`: nothing up to the timestamp `after` is wanted
//! want    = author, run, first number, length, 1 for chat only, age
//! ages    = (age * 4 + 1 if exact + 2 if dated)*       in `ranges`, one for each of the step's `envelopes`
//! ```
//! Ages are milliseconds: see [`Dating`]. In a step with messages, `handled` is 1 if another one follows, and
//! 2 if the rest is left for the next exchange. If both windows say that messages are paced, it can also be 3:
//! another step follows once the other side has answered with an empty one. The first step with messages also
//! says how long after its wants the side has measured the ages, so that a slow transfer does not blur them.

use warren_base::protobuf::{varints, write_varints};
use warren_gossip::internal::spans::{SequenceNumber, Span, Spans};
use warren_model::{
    Timestamp,
    cursor::Author,
    dating::{Dating, Steady, age, time_of},
};

use crate::{
    ledger::{Checkpoint, Ledger},
    limits,
    query::{Found, Query, Want},
    runs::RunId,
};

/// Maximum number of ranges of messages that one exchange asks for, at up to 40 bytes each. They fit into a
/// step.
const MAX_WANTS: usize = limits::HISTORY_STEP_BYTES / 40;

/// A run that a neighbour has listed.
pub struct Offered {
    pub id: RunId,
    pub began: Steady,
    /// The size of the run's chat, and of its other messages.
    bytes: [u64; 2],
    /// The messages that have arrived at the neighbour.
    pub received_messages: Spans,
}

/// Which messages of an offered run this node is interested in.
pub struct Interest<'a> {
    /// The messages that have arrived here already, which are never wanted.
    pub received_messages: Option<&'a Spans>,
    /// The first message number whose absence would count as a loss. This message and all later ones are
    /// wanted, whatever their age and size.
    pub needed_from_number: u32,
    /// Earlier messages are wanted if they were written at or after this time, and fit into the budget.
    pub since: Steady,
}

/// Encodes a request for the runs that have changed since `checkpoint`, and whose latest message is no older
/// than `since`.
pub fn encode_request(checkpoint: Checkpoint, since: Steady, now: Steady) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_varints(&mut bytes, &[checkpoint.id, checkpoint.changes, age(since, now)]);
    bytes
}

/// Decodes a peer's request into the query for the runs that it asks for.
pub fn decode_request(mut bytes: &[u8], ledger: &Ledger, now: Steady) -> Option<Query> {
    let [id, changes, age] = varints(&mut bytes)?;
    // List the changes after the checkpoint, or all changes if its ID names no known start of this node.
    let after = ledger.counts_of(id).map_or(0, |counts| counts.changes.min(changes));
    Some(Query::Changed { after, since: time_of(age, now) })
}

/// Encodes the list of runs for `peer`. It treats the ranges of the runs that it has written as receipts:
/// evidence that this node has those messages. `end` is the checkpoint of this node's ledger at the time of
/// the query.
pub fn encode_runs(found: &Found, end: Checkpoint, peer: Author, now: Steady) -> Vec<u8> {
    // If the list is cut short, its checkpoint is that of its last change.
    let last_listed_change =
        if found.continues_at.is_some() { found.runs.iter().map(|run| run.last_change).max() } else { None };
    let has_more_runs = last_listed_change.is_some();
    let mut bytes = Vec::new();
    write_varints(&mut bytes, &[end.id, last_listed_change.unwrap_or(end.changes), has_more_runs.into()]);
    for run in &found.runs {
        let (author, id) = run.id();
        let [chat_bytes, other_bytes] = run.bytes;
        // All runs have to fit into one step, so the number of spans of each run is limited.
        let mut received_messages = run.received_messages.clone();
        // This merges spans if there are too many, so the list may include messages that never arrived. With
        // `u32::MAX`, no hole is exempt. For the author, the doubtful (inexact) messages are removed again.
        received_messages.close_holes(u32::MAX);
        if author == peer {
            received_messages.remove_inexact();
        }
        write_varints(
            &mut bytes,
            &[
                author,
                id,
                age(run.began, now),
                chat_bytes,
                other_bytes,
                received_messages.iter().count() as u64,
            ],
        );
        for span in received_messages.iter() {
            write_varints(&mut bytes, &[span.first.number.into(), span.messages.into()]);
        }
    }
    bytes
}

/// Decodes the head of a list of runs: the checkpoint after those runs, and whether more runs follow.
pub(crate) fn decode_runs_header(bytes: &mut &[u8]) -> Option<(Checkpoint, bool)> {
    let [id, changes, more] = varints(bytes)?;
    Some((Checkpoint { id, changes, ..Checkpoint::default() }, more != 0))
}

/// Decodes a list of runs up to the first malformed one, and sorts it by author and run.
pub fn decode_runs(mut bytes: &[u8], now: Steady) -> Vec<Offered> {
    let bytes = &mut bytes;
    let mut runs = Vec::<Offered>::new();
    // Skip the header.
    decode_runs_header(bytes);
    while let Some([author, run, age, chat_bytes, other_bytes, span_count]) = varints(bytes)
        && runs.len() < limits::QUERY_RUNS
    {
        let id = (author, run);
        let mut received_messages = Spans::default();
        received_messages.set_run(run);
        for [number, count] in (0..span_count).map_while(|_| varints(bytes)) {
            received_messages.cover(
                Span { first: SequenceNumber { run, number: number as u32 }, messages: count as u32 },
                u32::MAX,
            );
        }
        if let Err(at) = runs.binary_search_by_key(&id, |other| other.id) {
            runs.insert(
                at,
                Offered { id, began: time_of(age, now), bytes: [chat_bytes, other_bytes], received_messages },
            );
        }
    }
    runs
}

/// Decodes the runs of one author from a neighbour's list, with only the messages that the neighbour has
/// surely received.
pub fn decode_receipts(bytes: &[u8], author: Author, now: Steady) -> Vec<Offered> {
    let mut runs = decode_runs(bytes, now);
    runs.retain(|run| run.id.0 == author);
    // Decoding closes the holes of a list that has too many spans.
    for run in &mut runs {
        run.received_messages.remove_inexact();
    }
    runs
}

/// Chooses the messages to ask for. `budget` is in bytes. If the runs exceed it, small runs are wanted whole,
/// and of the largest runs only the latest messages. A run's chat and its other messages count separately.
pub fn wants<'a>(runs: &[Offered], budget: u64, interest: &dyn Fn(&Offered) -> Interest<'a>) -> Vec<Want> {
    let share_cap = share_cap(runs, budget);
    let mut wants = Vec::new();
    for run in runs {
        let Interest { received_messages, needed_from_number, since } = interest(run);
        // The first message number from which on the run's chat fits the cap, and the same for its other
        // messages.
        let [chat_fits_from, other_fits_from] =
            run.bytes.map(|bytes| run.first_number_that_fits(bytes, share_cap).min(needed_from_number));
        let all_fit_from = chat_fits_from.max(other_fits_from);
        // The run is divided into three parts: where only chat fits the budget, where all messages fit, and
        // the needed messages. A run without chat skips the first.
        let parts = [
            Want { run: run.id, numbers: chat_fits_from..all_fit_from, only_chat: true, since },
            Want { run: run.id, numbers: all_fit_from..needed_from_number, only_chat: false, since },
            Want { run: run.id, numbers: needed_from_number..u32::MAX, only_chat: false, since: Steady::MIN },
        ];
        let [chat_bytes, _] = run.bytes;
        for part in parts.into_iter().skip(usize::from(chat_bytes == 0)) {
            push_missing(&mut wants, &part, &run.received_messages, received_messages);
        }
    }
    wants
}

/// Returns the largest size to which the chat and the other messages of each run can be capped so that all
/// fit into the budget. This is a binary search, which decides one bit of the result in each round.
fn share_cap(runs: &[Offered], budget: u64) -> u64 {
    let mut share_cap = 0;
    for bit in (0..=budget.max(1).ilog2()).rev() {
        let candidate: u64 = share_cap | 1 << bit;
        let capped_sizes = runs.iter().flat_map(|run| run.bytes).map(|bytes| bytes.min(candidate));
        if capped_sizes.fold(0, u64::saturating_add) <= budget {
            share_cap = candidate;
        }
    }
    share_cap
}

/// Adds a want for each range within `part` that the neighbour has and this node lacks. If the neighbour has
/// the messages 0..10 and this node has 3..5, those are 0..3 and 5..10.
fn push_missing(wants: &mut Vec<Want>, part: &Want, offered_messages: &Spans, own_messages: Option<&Spans>) {
    for offered in offered_messages.iter().map(Span::numbers) {
        let mut start = offered.start.max(part.numbers.start);
        let end = offered.end.min(part.numbers.end);
        // The missing messages lie between this node's own spans. The empty span at `end` yields those after
        // the last of them.
        let own_spans = own_messages.into_iter().flat_map(Spans::iter).map(Span::numbers);
        for own in own_spans.chain(std::iter::once(end..end)) {
            let numbers = start..own.start.min(end);
            start = start.max(own.end);
            if !numbers.is_empty() {
                wants.push(Want { numbers, ..*part });
            }
        }
    }
}

/// Adds as many wants for `lost` messages as fit into the exchange. Those messages have arrived before, so no other
/// want has them.
pub fn add_lost(wants: &mut Vec<Want>, lost: &[Want]) {
    wants.extend(lost.iter().take(MAX_WANTS.saturating_sub(wants.len())).cloned());
    wants.sort_unstable_by_key(|want| (want.run, want.numbers.start));
}

/// Encodes the first [`MAX_WANTS`] wants. Nothing up to the timestamp `after` is wanted.
pub fn encode_wants(wants: &[Want], after: Timestamp, now: Steady) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_varints(&mut bytes, &[after.bits()]);
    for Want { run, numbers, only_chat, since } in wants.iter().take(MAX_WANTS) {
        let first = numbers.start.into();
        let count = numbers.len() as u64;
        write_varints(&mut bytes, &[run.0, run.1, first, count, (*only_chat).into(), age(*since, now)]);
    }
    bytes
}

/// Decodes wants into the query for their messages. It stops at the first want that is malformed or out of
/// order.
pub fn decode_wants(mut bytes: &[u8], max_bytes: usize, now: Steady) -> Option<Query> {
    let [after] = varints(&mut bytes)?;
    let mut wants = Vec::<Want>::new();
    while let Some([author, run, first, count, only_chat, age]) = varints(&mut bytes)
        && wants.last().is_none_or(|last| (last.run, last.numbers.end) <= ((author, run), first as u32))
        && wants.len() < MAX_WANTS
    {
        let numbers = first as u32..(first as u32).saturating_add(count as u32);
        wants.push(Want { run: (author, run), numbers, only_chat: only_chat != 0, since: time_of(age, now) });
    }
    Some(Query::Messages { wants, after: Timestamp::from_bits(after), max_bytes })
}

/// Encodes when a message was written, as its age and two flags.
pub(crate) fn encode_dating(dating: Dating, now: Steady) -> u64 {
    age(dating.at, now) << 2 | u64::from(dating.is_exact) | u64::from(dating.is_shown_time_trusted) << 1
}

pub fn decode_dating(word: u64, now: Steady) -> Dating {
    Dating { at: time_of(word >> 2, now), is_exact: word & 1 != 0, is_shown_time_trusted: word & 2 != 0 }
}

impl Offered {
    /// Whether the run has messages other than chat.
    pub fn has_readings(&self) -> bool {
        self.bytes[1] > 0
    }

    /// Estimates the number of the first message to fetch, so that the messages from there on take
    /// `share_cap` bytes. All messages together take `bytes`.
    fn first_number_that_fits(&self, bytes: u64, share_cap: u64) -> u32 {
        let mut message_count: u32 = 0;
        let mut end: u32 = 0;
        for span in self.received_messages.iter() {
            message_count += span.messages;
            end = span.numbers().end;
        }
        if bytes <= share_cap {
            return 0;
        }
        // All messages are assumed to have the same size.
        let fitting_count = u64::from(message_count).saturating_mul(share_cap).div_ceil(bytes);
        end.saturating_sub(fitting_count as u32)
    }
}

#[cfg(test)]
mod tests;
