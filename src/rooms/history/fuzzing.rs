//! The interface of `bench/fuzz` to private code.

use std::time::Duration;

use libp2p::PeerId;
use prost::Message as _;

use super::{
    disk,
    log::{Entry, History, Key},
    pass::Pass,
    sync::{Hello, Initiator, Responder, Step},
};
use crate::{
    limits,
    mesh::message_id,
    model::{Keep, Room, Timestamp},
};

/// The sides remember up to 15 times as many messages.
const MESSAGES: u64 = 10;

/// Gives both sides of an exchange what a peer may send: the first byte selects how much is valid, and then each message stands
/// behind a byte for its length, in units of 4.
///
/// # Panics
/// If a side panics, which is the purpose, or sends more than its peer would take.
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
            // Otherwise few would have ranges.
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

/// The next message of a script.
fn take<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let Some((&length, behind)) = rest.split_first() else { return &[] };
    let (message, behind) = behind.split_at(behind.len().min(4 * usize::from(length)));
    *rest = behind;
    message
}

fn entries(room: &Room, count: u64) -> Vec<Entry> {
    let keep = Keep { age: Duration::from_secs(3600), bytes: limits::HISTORY_BYTES };
    let (mut history, now) = (History::new(keep), Timestamp::from_ms(1_790_000_000_000));
    let author = PeerId::random();
    for number in 0..count {
        let data = number.to_be_bytes();
        // Some have the same time.
        let time = Timestamp::from_ms(now.ms() + number / 3);
        history.insert(
            room,
            Key { subject: number % 7, ..Key::new(&author, time, message_id(&data)) },
            &data,
            now,
        );
    }
    history.entries(room, Timestamp::default()).cloned().collect()
}

/// Reads a file of the history. The first byte selects whether the beginning of one precedes the rest.
///
/// # Panics
/// If reading does, which is the purpose, or if more is found than the file has.
pub fn file(bytes: &[u8]) {
    let Some((mode, rest)) = bytes.split_first() else { return };
    let file = if mode & 1 == 0 { rest.to_vec() } else { disk::framed(rest) };
    let (mut found, mut damaged) = (0, 0);
    damaged += disk::decode(&file, &mut |room, data| found += room.as_str().len() + data.len());
    assert!(found + damaged <= file.len(), "{found} bytes and {damaged} damaged ones of {}", file.len());
}
