//! The fuzz targets of `tests/fuzz` for exchanges, and for the history files that are imported.

pub mod numbered;

use std::time::{Duration, Instant};

use prost::Message as _;
use smol::future::block_on;
use warren_gossip::internal::message_id;
use warren_model::{Keep, Pass, Room, Timestamp, envelope::Key};
use warren_net::internal::fuzzing::{parsed, peer, script};

pub use crate::database::fuzzing as database;
use crate::{
    disk,
    exchange::{self, Ended, Offer},
    limits::{self, HISTORY_BYTES},
    link::{DataRequest, DataResponse, Link, Need},
    log::{Entry, History, Remembered},
    sync::{Hello, Initiator, Responder, Step},
    window::{Terms, Window},
};

/// The unit for the number of messages. A side has up to 15 times as many.
const MESSAGES: u64 = 10;

/// Feeds arbitrary messages to both sides of an exchange. The first byte selects how much is valid. Each
/// message then follows a byte with its length, in units of 4.
///
/// # Panics
/// If a side panics, which is the purpose, or sends more than its peer would accept.
pub fn exchange(script: &[u8]) {
    let Some((&mode, mut rest)) = script.split_first() else { return };
    let Ok(room) = "den".parse::<Room>() else { return };
    let entries = entries(&room, u64::from(mode >> 4) * MESSAGES);
    let own = Hello::new(&room, Timestamp::default(), true, &Pass::default());
    let first = take(&mut rest);
    let other = match Hello::decode(first) {
        Ok(hello) if mode & 1 == 0 => hello,
        _ => Hello::new(&room, Timestamp::default(), true, &Pass::default()),
    };
    let _ = other.room();
    let common = entries.partition_point(|entry| entry.time < own.common(&other));
    let entries = &entries[common..];
    let mut answer = own.clone();
    let Ok(mut responder) = Responder::new(&mut answer, &other, entries.to_vec()) else { return };
    let initiator = Initiator::new(&own, &other, entries.to_vec());
    let mut initiator = initiator.ok().flatten();
    while !rest.is_empty() {
        let bytes = take(&mut rest);
        let step = match Step::decode(bytes) {
            Ok(step) if mode & 2 == 0 => step,
            // Without this, few steps would have ranges.
            _ => Step::with_ranges(bytes),
        };
        if let Some(side) = &mut initiator {
            let next = side.next_step();
            assert!(next.is_none_or(|step| step.encoded_len() <= limits::HISTORY_MESSAGE_BYTES));
            if side.receive(step.clone()).is_err() {
                initiator = None;
            }
        }
        let Ok((response, received)) = responder.respond(step) else { return };
        assert!(response.encoded_len() <= limits::HISTORY_MESSAGE_BYTES);
        assert!(received.iter().all(|envelope| !envelope.is_empty()));
    }
}

/// Removes and returns the next message of a script.
fn take<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let Some((&length, behind)) = rest.split_first() else { return &[] };
    let (message, behind) = behind.split_at(behind.len().min(4 * usize::from(length)));
    *rest = behind;
    message
}

/// Reads the input as the whole stream from a responder, and then as the whole stream from an initiator.
///
/// # Panics
/// If a side returns more data than it was sent.
pub fn stream(input: &[u8]) -> bool {
    let (room, now): (Room, _) = (parsed("den"), Instant::now());
    let history = history(&room, 4 * MESSAGES);
    let [mut asked, mut answered] = [(); 2].map(|()| Ended::new(peer(2), room.clone(), None, now));
    // An exchange may end with an error.
    let _ = with_link(&history, |link| exchange::ask(script(input), offer(whole()), link, &mut asked));
    let mut stream = script(input);
    let Ok(hello) = block_on(exchange::read::<Hello>(&mut stream)) else { return false };
    let window = hello.window();
    let is_valid = hello.room().is_some() && window.terms.is_some();
    let result =
        with_link(&history, |link| exchange::respond(stream, hello, offer(window), link, &mut answered));
    assert!([asked, answered].iter().all(|ended| ended.envelopes.concat().len() < input.len()));
    result.is_ok() && is_valid
}

/// Runs one side of an exchange by time, and answers its requests from `history`.
fn with_link<F: Future>(history: &History, side: impl FnOnce(Link) -> F) -> F::Output {
    let (requests, receiver) = async_channel::unbounded();
    let link = Link {
        news: None,
        requests,
        request: Vec::new(),
        has_compared_by_numbers: false,
        max_window_bytes: usize::MAX,
        began: 0,
    };
    let supply = async {
        while let Ok(DataRequest { room, need, answer, .. }) = receiver.recv().await {
            if let Need::Window { window, max_window_bytes, has_retained, .. } = need {
                let selection = history.window(&room, window, max_window_bytes, has_retained);
                // The exchange may have ended.
                let _ = answer.send(DataResponse { selection, ..DataResponse::default() });
            }
        }
    };
    block_on(futures::future::join(side(link), supply)).0
}

/// Returns the first messages of an initiator that has fewer messages than the responder, and of one that has
/// more.
pub fn samples() -> Vec<Vec<u8>> {
    let sample = |count| {
        let room: Room = parsed("den");
        let mut own = history(&room, count).window(&room, whole(), usize::MAX, true);
        own.evicted = vec![1; 16];
        let hello = Hello::new(&room, Timestamp::default(), true, &Pass::default()).with_selection(&own);
        let side = Initiator::new(&hello, &hello, own.since(Timestamp::default(), true));
        let step = side.ok().flatten().and_then(|mut side| side.next_step()).unwrap_or_default();
        [hello.encode_length_delimited_to_vec(), step.encode_length_delimited_to_vec()].concat()
    };
    vec![sample(MESSAGES), sample(5 * MESSAGES)]
}

fn whole() -> Window {
    let terms = Terms { budget: HISTORY_BYTES, is_keeper: false, since: Timestamp::default() };
    Window { terms: Some(terms), ..Window::unlimited() }
}

fn offer(window: Window) -> Offer {
    let own = Remembered::with_window_only(window, true);
    Offer { topic: parsed("den"), since: Timestamp::default(), own, pass: Pass::default() }
}

fn entries(room: &Room, count: u64) -> Vec<Entry> {
    history(room, count).entries(room, Timestamp::default()).cloned().collect()
}

fn history(room: &Room, count: u64) -> History {
    let keep = Keep { age: Duration::from_secs(3600), bytes: HISTORY_BYTES };
    let (mut history, now) = (History::new(keep), Timestamp::from_ms(1_790_000_000_000));
    let author = peer(1);
    for number in 0..count {
        let data = number.to_be_bytes();
        // Some messages have the same timestamp.
        let time = Timestamp::from_ms(now.ms() + number / 3);
        let key = Key { subject: number % 7, ..Key::new(&author, time, message_id(&data)) };
        let entry = Entry::new(key, Some(data.into()));
        if entry.subject != 0 {
            history.retain(room, entry.clone());
        }
        history.put(room, entry);
    }
    history
}

/// Decodes a history file. The first byte selects whether the rest is wrapped as one valid record.
///
/// # Panics
/// If decoding panics, which is the purpose, or finds more bytes than the file has.
pub fn file(bytes: &[u8]) {
    let Some((mode, rest)) = bytes.split_first() else { return };
    let file = if mode & 1 == 0 { rest.to_vec() } else { disk::framed(rest) };
    let (mut found, mut damaged) = (0, 0);
    damaged += disk::decode(&file, &mut |room, data| found += room.as_str().len() + data.len());
    assert!(found + damaged <= file.len(), "{found} bytes and {damaged} damaged ones of {}", file.len());
}
