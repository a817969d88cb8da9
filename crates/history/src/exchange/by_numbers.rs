//! The I/O of the first part of an exchange, in which members compare the numbers of their messages. Both
//! sides run [`compare`]. [`numbers`] describes the protocol.
//!
//! Each side lists the numbers that it has of each run, and the other answers with the ranges that it lacks.

use std::{
    io,
    time::{Duration, Instant},
};

use futures::{AsyncRead, AsyncWrite};
use warren_base::protobuf::{varints, write_varints};
use warren_model::{
    MessageId,
    dating::{Steady, millis},
};

use super::{Ended, LentKeys, read, read_with_timeout, write};
use crate::{
    ledger::Checkpoint,
    limits::{self, HISTORY_SYNC_BYTES},
    link::{DataResponse, Link, Need},
    numbers,
    query::Want,
    sync::{self, Step, Violation},
    window::Window,
};

/// Bytes of messages after which a step ends. Such a step is sent before the timeout even at 64 kbit/s, and
/// is not lost if the exchange fails later.
const MESSAGES_STEP_BYTES: usize = 32 * 1024;

/// Bytes of the first and of the smallest burst of a paced exchange: [`limits::BURST_TIME`] at 64 kbit/s.
const MIN_BURST_BYTES: usize = 8 * 1024;

/// Maximum factor from one burst to the next. A shaper lets the first bytes pass at once, so a quick burst
/// proves little.
const BURST_GROWTH: f64 = 4.0;

/// Maximum number of steps with messages. All but the last end a burst, or have [`MESSAGES_STEP_BYTES`].
const MAX_MESSAGES_STEPS: usize = 2 * HISTORY_SYNC_BYTES / MIN_BURST_BYTES;

const _: () = assert!(HISTORY_SYNC_BYTES / MESSAGES_STEP_BYTES < limits::HISTORY_STEPS);

/// In a step with messages, the field `handled` is no count, but says what follows. This value means that
/// another such step follows.
const ANOTHER_STEP: u32 = 1;
/// The value of `handled` in the last step with messages if more messages are left for the next exchange.
const ANOTHER_EXCHANGE: u32 = 2;

/// The value of `handled` if another step with messages follows once this one is acknowledged.
const ANOTHER_BURST: u32 = 3;

/// The value of `handled` in the last step with messages if all wanted messages were sent.
const NO_MORE_MESSAGES: u32 = 0;

/// Milliseconds by which the rounding of both sides' steady times can make an age too great.
const ROUNDING_MS: Steady = 2;

/// The outcome of a comparison by numbers.
#[derive(Default)]
pub struct ByNumbers {
    /// The encoded age of each envelope that was received by numbers, for [`numbers::decode_dating`]. Those
    /// envelopes come first in [`Ended::envelopes`].
    pub datings: Vec<u64>,
    /// The checkpoint after the runs that the peer has listed, if it has sent all their wanted messages. The
    /// next exchange asks only for what has changed since that checkpoint.
    pub checkpoint: Option<Checkpoint>,
    /// The messages that this node has asked for because its disk has lost them.
    pub lost: Vec<Want>,
    /// Whether the peer has more runs or messages.
    pub has_more: bool,
    /// Whether the peer was sent all that it wants.
    pub(crate) has_sent_all_wanted: bool,
    /// When the exchange began. The peer was offered the messages from before that.
    pub began: Steady,
    /// When this node wrote the first of its own readings that the peer has asked for.
    pub first_own_reading: Option<Steady>,
    /// The peer's encoded runs, if this node has asked only for news.
    pub runs: Vec<u8>,
    /// The latest time at which the peer can have measured the ages in `datings`.
    pub answered_by: Option<Steady>,
}

/// Exchanges runs, wants and messages. `request` is the peer's, and `window` is the initiator's. Returns the
/// IDs of the retained values that were sent.
pub(super) async fn compare(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    link: &Link,
    request: Vec<u8>,
    window: Window,
    ended: &mut Ended,
) -> io::Result<Vec<MessageId>> {
    let room = &ended.room;
    let peer = ended.peer;
    // An exchange belongs to a sweep only at the side that began it.
    let is_initiator = ended.sweep.is_some();
    // A node that only visits the room wants no retained values.
    let is_peer_staying = ended.wants_retained;
    let outcome = ended.by_numbers.insert(ByNumbers { began: link.began, ..ByNumbers::default() });
    let offers_runs = !(is_initiator && window.only_fetches);
    // `link.get` asks the node's loop, which owns the history, for the data of each step.
    let own_runs = if offers_runs {
        link.get_for(room, peer, is_peer_staying, Need::Runs(request)).await?
    } else {
        DataResponse::default()
    };
    let began = Instant::now();
    let peer_runs = trade_ranges(stream, own_runs.bytes).await?;
    // The checkpoint after the peer's runs, and whether more runs follow. `None` if the peer has offered
    // none.
    let peer_header = numbers::decode_runs_header(&mut &peer_runs[..]);
    if link.news.is_some() {
        outcome.runs.clone_from(&peer_runs);
    }
    let own_wants = link.get(room, peer, Need::Wants(peer_runs)).await?;
    outcome.lost = own_wants.found.lost;
    let peer_wants = trade_ranges(stream, own_wants.bytes).await?;
    // A burst is acknowledged after a round trip, which is about as long as the runs and wants have taken. A
    // much longer one is due to full buffers, which larger bursts would make worse.
    let burst_time = (2 * began.elapsed()).clamp(limits::BURST_TIME, 2 * limits::BURST_TIME);
    let burst_time = ended.window.is_paced.then_some(burst_time);
    // The initiator's messages have a fixed limit. The window limits the responder's.
    let max_bytes = |is_from_initiator| {
        if is_from_initiator { limits::HISTORY_PUSH_BYTES } else { window.max_surplus_bytes() }
    };
    let wants_arrived = Instant::now();
    let messages = link
        .get_for(room, peer, is_peer_staying, Need::Messages(peer_wants, max_bytes(is_initiator)))
        .await?;
    outcome.first_own_reading = messages.first_own_reading;
    // The responder sends and then receives. The initiator does it the other way round.
    for is_sending in [!is_initiator, is_initiator] {
        if is_sending {
            send(stream, &messages, messages.now - own_wants.now, burst_time).await?;
            continue;
        }
        let max_bytes = max_bytes(!is_initiator);
        let first: Step = read_with_timeout(stream).await?;
        let measured_after = first.measured_after.map_or(millis(wants_arrived.elapsed()), Steady::from);
        outcome.answered_by = Some(messages.now + measured_after + ROUNDING_MS);
        let turn = || link.get(room, peer, Need::Turn);
        let received = (&mut ended.envelopes, &mut outcome.datings, &mut ended.lent_keys);
        let has_more_messages = receive(stream, first, max_bytes, received, turn).await?;
        let has_more_runs = peer_header.is_some_and(|(_, has_more_runs)| has_more_runs);
        outcome.has_more = has_more_messages || has_more_runs;
        outcome.checkpoint =
            if has_more_messages { None } else { peer_header.map(|(checkpoint, _)| checkpoint) };
    }
    // If this node's runs or messages were cut short, the peer may still lack some.
    let was_cut_short = own_runs.found.continues_at.is_some() || messages.found.continues_at.is_some();
    ended.has_reached_send_limit = was_cut_short;
    outcome.has_sent_all_wanted = offers_runs && !was_cut_short;
    // Only a retained value has a `subject` other than 0.
    Ok(messages.found.entries.iter().filter(|entry| entry.subject != 0).map(|entry| entry.id).collect())
}

/// Sends this node's runs or wants, and returns those of the peer.
async fn trade_ranges(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    ranges: Vec<u8>,
) -> io::Result<Vec<u8>> {
    write(stream, Step { ranges, ..Step::default() }).await?;
    Ok(read_with_timeout::<Step>(stream).await?.ranges)
}

/// Sends the wanted messages, in as many steps as they need. See [`Step::measured_after`].
///
/// With `burst_time`, they are sent in bursts that are acknowledged after about that time. Otherwise they
/// would fill the buffers of a slow link, where new messages would wait behind them.
async fn send(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    messages: &DataResponse,
    measured_after: Steady,
    burst_time: Option<Duration>,
) -> io::Result<()> {
    let mut burst_bytes = if burst_time.is_some() { MIN_BURST_BYTES } else { usize::MAX };
    let mut burst_began = Instant::now();
    let mut sent_bytes = 0;
    let mut entries = messages.found.entries.iter();
    let measured_after = if entries.len() > 0 { measured_after.try_into().ok() } else { None };
    let mut first = Step { keys: messages.keys.clone(), measured_after, ..Step::default() };
    loop {
        let mut step = std::mem::take(&mut first);
        while step.envelopes.len() < MESSAGES_STEP_BYTES.min(burst_bytes - sent_bytes)
            && let Some(entry) = entries.next()
        {
            sync::append(&mut step.envelopes, entry.data.as_deref().unwrap_or_default());
            write_varints(&mut step.ranges, &[numbers::encode_dating(entry.said, messages.now)]);
        }
        sent_bytes += step.envelopes.len();
        let is_burst_over = sent_bytes >= burst_bytes;
        step.handled = if entries.len() > 0 {
            if is_burst_over { ANOTHER_BURST } else { ANOTHER_STEP }
        } else if messages.found.continues_at.is_some() {
            ANOTHER_EXCHANGE
        } else {
            NO_MORE_MESSAGES
        };
        write(stream, step).await?;
        if entries.len() == 0 {
            return Ok(());
        }
        if is_burst_over && let Some(burst_time) = burst_time {
            read::<Step>(stream).await?;
            let factor = burst_time.div_duration_f64(burst_began.elapsed()).min(BURST_GROWTH);
            burst_bytes = MIN_BURST_BYTES.max((sent_bytes as f64 * factor) as usize);
            burst_began = Instant::now();
            sent_bytes = 0;
        }
    }
}

/// Receives up to `bytes_left` bytes of messages, from `step` on. Returns whether the peer has left some for the
/// next exchange. A burst is acknowledged once `turn` has finished.
async fn receive<Turn: Future<Output = io::Result<DataResponse>>>(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    mut step: Step,
    mut bytes_left: usize,
    (envelopes, datings, lent_keys): (&mut Vec<Vec<u8>>, &mut Vec<u64>, &mut LentKeys),
    turn: impl Fn() -> Turn,
) -> io::Result<bool> {
    for _ in 0..MAX_MESSAGES_STEPS {
        lent_keys.take_from(&mut step);
        let mut ages = &step.ranges[..];
        for envelope in step.split_envelopes(limits::HISTORY_ENTRIES - envelopes.len())? {
            bytes_left = bytes_left.checked_sub(envelope.len()).ok_or(Violation("it sends too much"))?;
            datings.extend(varints::<1>(&mut ages).ok_or(Violation("half a message"))?);
            envelopes.push(envelope);
        }
        match step.handled {
            ANOTHER_STEP => {}
            ANOTHER_BURST => {
                turn().await?;
                write(stream, Step::default()).await?;
            }
            handled => return Ok(handled == ANOTHER_EXCHANGE),
        }
        step = read_with_timeout(stream).await?;
    }
    Err(Violation("it sends too much").into())
}
