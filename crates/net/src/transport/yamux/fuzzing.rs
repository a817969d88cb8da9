//! The interface of `tests/fuzz` to private code. The tests use it, too, and the program does not.

use std::{
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

use super::{
    core::Core,
    frame::{HEADER_BYTES, Header},
};
use crate::limits;

/// Does to the server of a connection what a script says: frames of a peer, and what the users of streams do.
///
/// A script is a sequence of steps of four bytes: the action, the stream, flags, and how much.
///
/// # Panics
/// If the core panics, which is the purpose, or holds more memory than it may.
pub fn connection(script: &[u8]) {
    let (mut core, mut now) = (Core::new(false), Instant::now());
    let cx = Context::from_waker(Waker::noop());
    let mut held = Vec::new();
    for &[action, stream, flags, amount] in script.as_chunks().0 {
        now += Duration::from_millis(u64::from(amount));
        if action % 2 == 0 {
            // Mostly data, seldom an unknown type or the end of the connection.
            let kind = [0, 0, 0, 1, 1, 2, action / 16][usize::from(action / 2 % 7)];
            if core.receive(now, &frame(kind, stream, flags, amount)).is_err() {
                break;
            }
        } else {
            use_stream(&mut core, &mut held, action / 2, stream, usize::from(amount) * 64, &cx);
        }
        assert!(core.unread() <= limits::YAMUX_STREAMS * limits::YAMUX_WINDOW as usize);
    }
    core.end();
    held.into_iter().for_each(|id| core.abandon(id));
    assert_eq!(core.unread(), 0, "nobody can read it any more");
}

/// A frame, with its data if it is one with data.
fn frame(kind: u8, stream: u8, flags: u8, amount: u8) -> Vec<u8> {
    let length = u16::from(amount) * 64;
    let mut bytes = vec![0, kind, 0, flags % 16, 0, 0, 0, stream % 80, 0, 0];
    bytes.extend(length.to_be_bytes());
    bytes.resize(HEADER_BYTES + if kind == 0 { usize::from(length) } else { 0 }, flags);
    bytes
}

/// One call of a user.
fn use_stream(core: &mut Core, held: &mut Vec<u32>, call: u8, stream: u8, length: usize, cx: &Context<'_>) {
    let id = held.get(usize::from(stream) % held.len().max(1)).copied().unwrap_or_default();
    let mut buf = vec![0; length];
    match call % 9 {
        0 | 1 => held.extend(ready(core.poll_inbound(cx))),
        2 => held.extend(ready(core.poll_outbound(cx))),
        3 => drop(core.poll_read(id, cx, &mut buf)),
        4 => drop(core.poll_write(id, cx, &buf)),
        5 => core.close_stream(id),
        6 => {
            held.retain(|other| *other != id);
            core.abandon(id);
        }
        7 => drop(core.end_largest_stream()),
        _ => {
            if let Poll::Ready(Some(frame)) = core.poll_frame(cx) {
                let header = frame.first_chunk().and_then(|header| Header::decode(*header).ok());
                assert!(header.is_some(), "an invalid frame: {frame:?}");
            }
        }
    }
}

fn ready<T, E>(polled: Poll<Result<T, E>>) -> Option<T> {
    match polled {
        Poll::Ready(result) => result.ok(),
        Poll::Pending => None,
    }
}
