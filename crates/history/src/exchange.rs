//! Runs one *exchange*: a stream on which two neighbours compare the history of a room, and send each other
//! missing messages. The initiator opens the stream and runs [`ask`], and the responder runs [`respond`].
//! `service.rs` starts both as tasks.
//!
//! If both sides can, they first compare by [`numbers`](super::numbers). Then they compare one window by
//! time, as [`sync`](super::sync) describes. The outcome is an [`Ended`].
//!
//! Each side begins with a greeting (`Hello`), which has its window and its terms.

mod by_numbers;

use std::{io, time::Instant};

use futures::{AsyncRead, AsyncWrite, AsyncWriteExt};
use libp2p::PeerId;
use warren_base::{logs, timeout::io_timeout};
use warren_model::{MessageId, Pass, Room, Timestamp};
use warren_net::internal::protocols::frame;

use crate::{
    Entry,
    limits::{self, HISTORY_SYNC_BYTES},
    link::{DataResponse, Link, Need, News},
    log::Remembered,
    sweep::Sweep,
    sync::{Hello, Initiator, Responder, Step, Violation},
    window::Window,
};

/// This node's input to an exchange.
pub struct Offer {
    /// The name of the room on the wire.
    pub topic: Room,
    /// The earliest timestamp of the messages that this node keeps.
    pub since: Timestamp,
    /// The window, and this node's messages in it.
    pub own: Remembered,
    /// This node's proof of access to the room, and the check of the peer's proof.
    pub pass: Pass,
}

/// The outcome of an exchange. The task fills it in as the exchange proceeds.
pub struct Ended {
    pub peer: PeerId,
    pub room: Room,
    /// The sweep to which the exchange belongs. `None` if the peer began the exchange.
    pub sweep: Option<Sweep>,
    pub began: Instant,
    /// The envelopes that the peer sent, not yet validated.
    pub envelopes: Vec<Vec<u8>>,
    /// Whether the exchange was completed. `envelopes` may have messages even after an error.
    pub result: io::Result<()>,
    /// The window from the peer's greeting.
    pub window: Window,
    /// Both sides have compared their messages before this timestamp.
    pub until: Timestamp,
    /// Whether the peer began the exchange, and its window covered all that both sides keep.
    pub(crate) covers_everything: bool,
    /// Whether this node has reached the limit of what it sends in one exchange, so that the peer may still
    /// lack messages.
    pub has_reached_send_limit: bool,
    /// Whether the peer wants retained values. A node that only visits the room does not want them.
    pub wants_retained: bool,
    /// The outcome of the comparison by numbers. `None` if the sides have compared by time only.
    pub by_numbers: Option<by_numbers::ByNumbers>,
    /// The timestamp from which on this exchange and the earlier ones of its sweep have compared the messages by
    /// time. `None` if no such comparison has begun.
    pub compared_since: Option<Timestamp>,
    pub lent_keys: LentKeys,
    /// Set if this node has asked only for recent messages, outside of any sweep.
    pub news: Option<News>,
    /// Whether this node has asked only for retained values, outside of any sweep.
    pub is_for_values: bool,
}

/// The encoded keys that the peer has sent for its envelopes: once for the comparison by numbers, and once for
/// that by time.
#[derive(Default)]
pub struct LentKeys([Vec<u8>; 2]);

impl LentKeys {
    /// Moves the keys of a step here, unless the peer has sent keys too often.
    fn take_from(&mut self, step: &mut Step) {
        if let Some(free) = self.0.iter_mut().find(|keys| keys.is_empty()) {
            *free = std::mem::take(&mut step.keys);
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.0.iter().filter(|keys| !keys.is_empty())
    }
}

impl Ended {
    pub fn new(peer: PeerId, room: Room, sweep: Option<Sweep>, began: Instant) -> Self {
        Ended {
            peer,
            room,
            sweep,
            began,
            envelopes: Vec::new(),
            result: Err(io::ErrorKind::ConnectionAborted.into()),
            window: Window::default(),
            until: Timestamp::default(),
            covers_everything: false,
            has_reached_send_limit: false,
            wants_retained: false,
            by_numbers: None,
            compared_since: None,
            lent_keys: LentKeys::default(),
            news: None,
            is_for_values: false,
        }
    }

    /// Whether both sides have accepted each other's proof of access to the room.
    pub fn is_proven(&self) -> bool {
        self.result.is_ok() || !self.envelopes.is_empty()
    }

    /// Whether the peer may have more messages, because it sent as much as one exchange carries.
    pub fn is_cut(&self) -> bool {
        let max_bytes = if self.sweep.is_some() { HISTORY_SYNC_BYTES } else { limits::HISTORY_PUSH_BYTES };
        // Each envelope has a length prefix of two bytes.
        self.envelopes.iter().map(|envelope| 2 + envelope.len()).sum::<usize>() >= max_bytes
            || self.has_more_by_numbers()
    }

    /// Whether the peer has reported that it has more to compare by numbers.
    pub fn has_more_by_numbers(&self) -> bool {
        self.by_numbers.as_ref().is_some_and(|outcome| outcome.has_more)
    }
}

/// Runs the initiator's side of an exchange. What the peer sends is added to `ended`, even if the exchange
/// fails later. The offer only names the window, whose messages are read through `link` when they are needed.
///
/// Each round of the loop is one pair of greetings. The sides greet once if they compare only by time. If a
/// comparison by numbers follows the first greeting, they greet a second time, and then compare only the rest
/// by time: unnumbered messages and retained values.
pub(crate) async fn ask(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    Offer { topic, since, mut own, pass }: Offer,
    link: Link,
    ended: &mut Ended,
) -> io::Result<()> {
    let sweep = ended.sweep.unwrap_or(Sweep::ALL);
    let mut window = own.window;
    let mut has_retained = own.has_retained;
    // The IDs of the retained values that were sent by numbers. `Some` once that comparison is over.
    let mut sent_retained_ids: Option<Vec<MessageId>> = None;
    let mut keys = Vec::new();
    let (hello, answer) = loop {
        let only_unnumbered = sent_retained_ids.is_some();
        // The window's messages are not needed for a greeting that is known to lead to a comparison by
        // numbers.
        if only_unnumbered || !link.has_compared_by_numbers {
            let max_window_bytes = link.max_window_bytes;
            let need = Need::Window { window, max_window_bytes, has_retained, only_unnumbered };
            DataResponse { selection: own, keys, .. } = link.get(&ended.room, ended.peer, need).await?;
        }
        let mut hello = Hello::new(&topic, since, has_retained, &pass).with_selection(&own);
        // Only the first greeting requests a comparison by numbers.
        if !only_unnumbered {
            hello.request.clone_from(&link.request);
        }
        write(&mut stream, hello.clone()).await?;
        let answer: Hello = read_with_timeout(&mut stream).await?;
        if !pass.accepts(&answer.proof) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        ended.window = answer.window();
        ended.wants_retained = answer.wants_retained;
        if hello.request.is_empty() || answer.request.is_empty() {
            if !only_unnumbered && link.has_compared_by_numbers {
                // One side no longer compares by numbers, as after a member has become a keeper. So the greeting
                // wrongly lacked the window's messages. The next exchange greets the peer with them.
                return Err(io::ErrorKind::InvalidInput.into());
            }
            break (hello, answer);
        }
        own = Remembered::default();
        sent_retained_ids =
            Some(by_numbers::compare(&mut stream, &link, answer.request, window, ended).await?);
        if ended.has_more_by_numbers() {
            if !sweep.is_first_exchange() {
                return stream.close().await;
            }
            // The first exchange of a sweep fetches the unnumbered messages too, since an author wrote those
            // before its numbered ones. Retained values wait for the last exchange, or they would overtake the
            // messages.
            window.only_fetches = true;
            has_retained = false;
        }
    };
    let hello = &hello;
    if let Some(sent_retained_ids) = sent_retained_ids {
        own.leave_out_sent(&sent_retained_ids, link.began);
    }
    if sweep.is_first_exchange()
        && ended.by_numbers.is_none()
        && would_select_differently(&own, since, &ended.window)
    {
        // The next exchange repeats this window on the peer's terms.
        ended.until = sweep.from;
        return stream.close().await;
    }
    let entries = entries_to_compare(own, hello, &answer, ended);
    if let Some(mut side) = Initiator::new(hello, &answer, entries)? {
        if sweep.only_fetches || ended.has_reached_send_limit {
            side.push_nothing();
        }
        run_steps(&mut stream, &mut side, keys, ended).await?;
    }
    stream.close().await
}

/// Runs the initiator's side of an exchange for [`News`], which ends after the comparison by numbers.
pub(crate) async fn ask_for_news(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    Offer { topic, since, own, pass }: Offer,
    link: Link,
    ended: &mut Ended,
) -> io::Result<()> {
    // A peer that wants retained values would also be sent all undelivered messages, however old.
    let wants_retained = false;
    let mut hello = Hello::new(&topic, since, wants_retained, &pass).with_selection(&own);
    hello.request.clone_from(&link.request);
    write(&mut stream, hello).await?;
    let answer: Hello = read_with_timeout(&mut stream).await?;
    if !pass.accepts(&answer.proof) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    ended.window = answer.window();
    if !answer.request.is_empty() {
        by_numbers::compare(&mut stream, &link, answer.request, own.window, ended).await?;
    }
    stream.close().await
}

/// Returns the initiator's entries that both greetings cover, and records in `ended` how far they reach.
fn entries_to_compare(mut own: Remembered, hello: &Hello, answer: &Hello, ended: &mut Ended) -> Vec<Entry> {
    own.end_at(ended.window.until);
    own.leave_out_evicted(&answer.evicted);
    let kept_by_both_since = hello.common(answer);
    let both_want_retained = hello.both_want_retained(answer);
    let selected_since = own.window.terms.map(|terms| terms.since).unwrap_or_default();
    let earlier_since = ended.sweep.and_then(|sweep| sweep.compared_since);
    ended.compared_since = earlier_since.or(Some(kept_by_both_since.max(selected_since)));
    // Without retained values, there is nothing to compare before `kept_by_both_since`.
    ended.until =
        if both_want_retained { own.window.until } else { own.window.until.max(kept_by_both_since) };
    own.since(kept_by_both_since, both_want_retained)
}

/// Whether a peer that has greeted with `peer_window` would select other messages than `own` has, which
/// begins at `since`.
fn would_select_differently(own: &Remembered, since: Timestamp, peer_window: &Window) -> bool {
    if peer_window.waiting_from.is_some_and(|waiting_from| waiting_from < since) {
        return true;
    }
    match peer_window.terms {
        // A peer without terms compares all its messages at once.
        None => !own.matches_without_terms,
        // The peer selects fewer messages if its budget is below the bytes that the room takes here.
        Some(terms) => terms.budget < own.cost,
    }
}

/// Sends the initiator's steps of a comparison by time, and adds the envelopes of the responses to `ended`.
/// The `keys` go with the first step, which has no envelopes and so has space for them.
async fn run_steps(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    side: &mut Initiator,
    mut keys: Vec<u8>,
    ended: &mut Ended,
) -> io::Result<()> {
    while let Some(step) = side.next_step() {
        write(stream, Step { keys: std::mem::take(&mut keys), ..step }).await?;
        let mut response = read_with_timeout(stream).await?;
        ended.lent_keys.take_from(&mut response);
        ended.envelopes.extend(side.receive(response)?);
    }
    ended.has_reached_send_limit |= side.has_reached_push_limit();
    Ok(())
}

/// Runs the responder's side of an exchange that a peer has begun with `hello`. It mirrors [`ask`]: if both
/// sides request it, they compare by numbers and greet again, before they compare by time.
pub(crate) async fn respond(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    mut hello: Hello,
    Offer { topic, since, own, pass }: Offer,
    link: Link,
    ended: &mut Ended,
) -> io::Result<()> {
    let has_retained = own.has_retained;
    ended.window = hello.window();
    ended.wants_retained = hello.wants_retained;
    let compares_by_numbers = !hello.request.is_empty() && !link.request.is_empty();
    let mut sent_retained_ids = Vec::new();
    if compares_by_numbers {
        let mut answer = Hello::new(&topic, since, has_retained, &pass).with_selection(&own);
        answer.request.clone_from(&link.request);
        write(&mut stream, answer).await?;
        sent_retained_ids =
            by_numbers::compare(&mut stream, &link, hello.request, ended.window, ended).await?;
        hello = match read_with_timeout(&mut stream).await {
            // The peer fetches the rest of the messages in another exchange.
            Err(_) if ended.has_reached_send_limit => return stream.close().await,
            read => read?,
        };
    }
    // The messages are selected on the peer's terms, but the answer states this node's own terms.
    let peer_window = hello.window();
    let own_terms = own.window.terms;
    let need = Need::Window {
        window: Window { until: peer_window.until, terms: peer_window.terms, ..own.window },
        max_window_bytes: peer_window.bytes + peer_window.max_surplus_bytes(),
        // Retained values that the peer does not want would only shorten the window.
        has_retained: has_retained && hello.wants_retained,
        only_unnumbered: compares_by_numbers,
    };
    let DataResponse { selection: mut own, mut keys, .. } = link.get(&ended.room, ended.peer, need).await?;
    own.window.terms = own_terms;
    if compares_by_numbers {
        own.leave_out_sent(&sent_retained_ids, link.began);
    }
    let hello = &hello;
    let mut answer = Hello::new(&topic, since, has_retained, &pass).with_selection(&own);
    let kept_by_both_since = hello.common(&answer);
    ended.compared_since = Some(kept_by_both_since);
    ended.window = hello.window();
    let spans_all_time = ended.window.from == Timestamp::default()
        && own.window.until == Timestamp::END
        && !ended.window.only_fetches;
    // A peer that has more than this node keeps repeats the window on this node's terms. So the exchange
    // counts as covering everything only if the peer's messages take less than half of this node's budget.
    ended.covers_everything =
        spans_all_time && own.window.terms.is_none_or(|terms| ended.window.bytes < terms.budget / 2);
    ended.until = if ended.covers_everything { Timestamp::END } else { Timestamp::default() };
    own.leave_out_evicted(&hello.evicted);
    let entries = own.since(kept_by_both_since, hello.both_want_retained(&answer));
    let mut side = Responder::new(&mut answer, hello, entries)?;
    write(&mut stream, answer).await?;
    // The initiator ends the exchange by closing the stream.
    while let Ok(mut step) = read_with_timeout(&mut stream).await {
        ended.lent_keys.take_from(&mut step);
        let (response, envelopes) = side.respond(step)?;
        ended.envelopes.extend(envelopes);
        write(&mut stream, Step { keys: std::mem::take(&mut keys), ..response }).await?;
    }
    stream.close().await
}

/// Writes a message with its length. The message is consumed, so that only the encoded copy stays in memory
/// while a peer reads slowly.
fn write(
    stream: &mut (impl AsyncWrite + Unpin),
    message: impl prost::Message,
) -> impl Future<Output = io::Result<()>> {
    // `warren-bench` adds up the sizes in these log lines.
    logs::trace!("sends {} bytes to compare", message.encoded_len());
    frame::write_encoded(stream, message.encode_length_delimited_to_vec())
}

/// Reads a message, or fails after [`limits::HISTORY_PATIENCE`].
async fn read_with_timeout<M: prost::Message + Default>(
    stream: &mut (impl AsyncRead + Unpin),
) -> io::Result<M> {
    io_timeout(limits::HISTORY_PATIENCE, read(stream)).await
}

pub(crate) async fn read<M: prost::Message + Default>(
    stream: &mut (impl AsyncRead + Unpin),
) -> io::Result<M> {
    frame::read(stream, limits::HISTORY_MESSAGE_BYTES).await
}

impl From<Violation> for io::Error {
    fn from(violation: Violation) -> Self {
        io::Error::new(io::ErrorKind::InvalidData, violation)
    }
}
