//! Frames of clients that are slow, or send without end.

#[path = "../../../../../tests/fuzz/src/websocket.rs"]
mod fuzz;

use std::collections::VecDeque;

use proptest::prelude::*;

use self::fuzz::Scripted;
use super::{Frames, Next};
use crate::app::frontend::{limits, stdio::Line};

proptest! {
    /// A short run of `tests/fuzz`.
    #[test]
    fn any_bytes_are_read_or_close_the_socket(script in proptest::collection::vec(any::<u8>(), 0..600)) {
        fuzz::feed(&script);
    }
}

#[test]
fn a_client_that_reads_nothing_is_not_read_and_loses_nothing() {
    let pings = [&b"\x89\x80\0\0\0\0"[..]; 2].concat();
    let text = b"\x81\x82\0\0\0\0hi".to_vec();
    let client = Scripted { pieces: [pings, text].into(), accepts: [0, 0, 0].into() };
    let mut socket = Frames::new(client, Vec::new());
    let next: Vec<Next> = (0..5).map(|_| socket.read().expect("good frames")).collect();
    let hi = Next::Line(Line::Text("hi".into()));
    assert_eq!(next.iter().filter(|next| **next == Next::Alive).count(), 2, "{next:?}");
    assert!(next.contains(&Next::WaitWrite) && next.contains(&hi), "{next:?}");
}

#[test]
fn a_client_that_sends_without_end_is_throttled() {
    // Fragments of a message that never ends: they are no messages, and must not starve other clients.
    let empty = [&b"\x01\x80\0\0\0\0"[..], &b"\0\x80\0\0\0\0".repeat(limits::WEB_TURN_BYTES)].concat();
    let client = Scripted { pieces: [empty].into(), accepts: VecDeque::new() };
    let mut socket = Frames::new(client, Vec::new());
    for _ in 0..6 {
        assert_eq!(socket.read().expect("good frames"), Next::Pause);
        socket.end_pause();
    }
    assert_eq!(socket.read().expect("good frames"), Next::WaitRead);
}

#[test]
fn an_exemption_from_throttling_lasts_for_one_line() {
    let text = "x".repeat(limits::LINE_BYTES);
    let frame = [&b"\x81\xff"[..], &(text.len() as u64).to_be_bytes(), &[0; 4], text.as_bytes()].concat();
    let client = Scripted { pieces: [frame.repeat(2)].into(), accepts: VecDeque::new() };
    let mut socket = Frames::new(client, Vec::new());
    socket.exempt_from_throttling();
    assert!(socket.read().expect("good frames") == Next::Line(Line::Text(text)));
    assert!(socket.read().expect("good frames") == Next::Pause);
}
