//! The core alone, with frames written by hand.

use std::{task::Waker, time::Duration};

use proptest::{collection::vec, prelude::*};

use super::super::{
    core::Core,
    frame::{ACK, FIN, RST, SYN},
    *,
};
use crate::limits::{YAMUX_STREAMS, YAMUX_WINDOW};

/// The server of a connection, and a clock.
struct Server {
    core: Core,
    now: Instant,
}

impl Server {
    fn new() -> Self {
        Server { core: Core::new(false), now: Instant::now() }
    }

    fn receive(&mut self, kind: Kind, flags: u16, stream: u32, data: &[u8]) -> Result<(), Error> {
        let header = Header { kind, flags, stream, length: data.len() as u32 };
        self.core.receive(self.now, &[&header.encode(), data].concat()).map(drop)
    }

    /// All frames that are to be sent: their headers.
    fn sent(&mut self) -> Vec<Header> {
        let mut sent = Vec::new();
        while let Poll::Ready(Some(frame)) = self.core.poll_frame(&Context::from_waker(Waker::noop())) {
            let (header, data) = frame.split_first_chunk().expect("a header");
            sent.push(Header::decode(*header).expect("a header"));
            assert!(data.len() <= limits::YAMUX_FRAME_BYTES);
        }
        sent
    }

    fn accept(&mut self) -> Option<u32> {
        match self.core.poll_inbound(&Context::from_waker(Waker::noop())) {
            Poll::Ready(stream) => Some(stream.expect("a connection")),
            Poll::Pending => None,
        }
    }

    fn read(&mut self, stream: u32, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        self.core.poll_read(stream, &Context::from_waker(Waker::noop()), buf)
    }

    fn write(&mut self, stream: u32, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.core.poll_write(stream, &Context::from_waker(Waker::noop()), bytes)
    }
}

fn frame(kind: Kind, flags: u16, stream: u32, length: u32) -> Header {
    Header { kind, flags, stream, length }
}

#[test]
fn a_byte_in_a_frame_of_its_own_takes_two_at_most() {
    let mut server = Server::new();
    for stream in (1..).step_by(2).take(YAMUX_STREAMS) {
        server.receive(Kind::WindowUpdate, SYN, stream, b"").expect("a new stream");
        for _ in 0..10_000 {
            server.receive(Kind::Data, 0, stream, b"x").expect("data");
        }
    }
    let (sent, held) = (YAMUX_STREAMS * 10_000, server.core.unread());
    assert!((sent..=2 * sent).contains(&held), "{held} bytes of memory for {sent}");
    assert!(server.core.end_largest_stream());
    assert!(server.core.unread() < held);
}

#[test]
fn streams_opened_and_reset_without_end_end_the_connection() {
    let mut server = Server::new();
    let mut open_and_reset = |stream: u32, after: Duration| {
        server.now += after;
        server.receive(Kind::WindowUpdate, SYN, stream, b"")?;
        let reset = server.receive(Kind::Data, RST, stream, b"");
        assert!(server.accept().is_none() && server.sent().is_empty(), "nobody has to know of it");
        reset
    };
    for stream in (1..1001).step_by(2) {
        open_and_reset(stream, limits::STREAM_INTERVAL).expect("an honest pace");
    }
    let mut further = (1001..).step_by(2);
    let refused = further.position(|stream| open_and_reset(stream, Duration::ZERO).is_err());
    assert_eq!(refused, Some(limits::STREAM_BURST as usize - 1), "one was just taken");
}

#[test]
fn one_stream_too_many_is_reset_and_the_others_continue() {
    let mut server = Server::new();
    let last = 2 * YAMUX_STREAMS as u32 + 1;
    for stream in (1..=last).step_by(2) {
        server.receive(Kind::Data, SYN, stream, b"hello").expect("a stream");
    }
    assert_eq!(server.sent(), [frame(Kind::Data, RST, last, 0)]);
    let mut buf = [0; 10];
    while let Some(stream) = server.accept() {
        assert!(matches!(server.read(stream, &mut buf), Poll::Ready(Ok(5))), "stream {stream}");
        server.core.abandon(stream);
    }
    server.sent();
    server.receive(Kind::Data, SYN, last + 2, b"hello").expect("a stream");
    assert_eq!(server.accept(), Some(last + 2));
}

proptest! {
    #[test]
    fn a_connection_withstands_any_script(script in vec(any::<u8>(), 0..4000)) {
        fuzzing::connection(&script);
    }
}

#[test]
fn violations_are_errors() {
    let mut server = Server::new();
    server.receive(Kind::Data, SYN, 1, b"hello").expect("a stream");
    let too_much = vec![0; YAMUX_WINDOW as usize - 4];
    let error = server.receive(Kind::Data, 0, 1, &too_much).expect_err("more than the window");
    assert!(matches!(error, Error::Window { stream: 1, promised: 262_139, length: 262_140 }), "{error}");
    assert!(matches!(server.receive(Kind::Data, SYN, 1, b""), Err(Error::Stream(1))));
    assert!(matches!(server.receive(Kind::Data, SYN, 2, b""), Err(Error::Stream(2))));
    assert!(matches!(server.receive(Kind::Data, SYN, 0, b""), Err(Error::Stream(0))));
    assert!(matches!(server.receive(Kind::GoAway, 0, 0, b""), Err(Error::Closed)));
    assert!(matches!(server.core.receive(server.now, &[1; 12]), Err(Error::Version(1))));
}

#[test]
fn what_answers_a_peer_does_not_pile_up() {
    let mut server = Server::new();
    server.receive(Kind::WindowUpdate, SYN, 1, b"").expect("a stream");
    let mut buf = [0; 8192];
    for _ in 0..20 {
        server.receive(Kind::Ping, SYN, 0, b"").expect("a ping");
        // The answer to a ping is its value, which is the length.
        server.core.receive(server.now, &frame(Kind::Ping, SYN, 0, 77).encode()).expect("a ping");
        server.receive(Kind::Data, 0, 1, &[0; 8192]).expect("data");
        assert!(matches!(server.read(1, &mut buf), Poll::Ready(Ok(8192))));
    }
    let sent = server.sent();
    let expected = [frame(Kind::Ping, ACK, 0, 77), frame(Kind::WindowUpdate, ACK, 1, 20 * 8192)];
    assert_eq!(sent, expected);
}

#[test]
fn streams_take_turns() {
    let mut server = Server::new();
    for stream in [1, 3, 5] {
        server.receive(Kind::Data, SYN, stream, b"").expect("a stream");
    }
    let full = vec![0; 2 * limits::YAMUX_FRAME_BYTES];
    let mut turns = Vec::new();
    for _ in 0..6 {
        for stream in [1, 3, 5] {
            let _ = server.write(stream, &full);
        }
        let Poll::Ready(Some(frame)) = server.core.poll_frame(&Context::from_waker(Waker::noop())) else {
            panic!("there is data")
        };
        turns.push(frame[7]);
    }
    assert_eq!(turns, [1, 3, 5, 1, 3, 5]);
}

#[test]
fn the_window_is_smaller_while_the_budget_is_scarce() {
    let mut server = Server::new();
    server.receive(Kind::WindowUpdate, SYN, 1, b"").expect("a stream");
    let mut buf = vec![0; YAMUX_WINDOW as usize];
    let half = YAMUX_WINDOW / 2;
    let mut take = |server: &mut Server, bytes: u32| {
        server.receive(Kind::Data, 0, 1, &vec![0; bytes as usize]).expect("within the window");
        assert!(matches!(server.read(1, &mut buf), Poll::Ready(Ok(count)) if count == bytes as usize));
        server.sent().iter().map(|frame| frame.length).collect::<Vec<_>>()
    };
    assert_eq!(take(&mut server, half - 1), []);
    assert_eq!(take(&mut server, 1), [half]);
    server.core.is_crowded = true;
    assert_eq!(take(&mut server, half), [], "nothing is taken back");
    assert_eq!(take(&mut server, half), [limits::YAMUX_WINDOW_CROWDED]);
    server.core.is_crowded = false;
    assert_eq!(take(&mut server, 1), [YAMUX_WINDOW - limits::YAMUX_WINDOW_CROWDED + 1]);
}

#[test]
fn data_is_read_to_its_end_in_any_pieces() {
    let mut server = Server::new();
    let data: Vec<u8> = (0..200).collect();
    let sent = [frame(Kind::Data, SYN | FIN, 1, 200).encode().as_slice(), &data].concat();
    for byte in &sent[..sent.len() - 1] {
        server.core.receive(server.now, &[*byte]).expect("a part of a frame");
    }
    let mut received = vec![0; 300];
    assert!(matches!(server.read(1, &mut received), Poll::Ready(Ok(199))));
    assert!(server.read(1, &mut received[199..]).is_pending(), "the end follows the last byte");
    server.core.receive(server.now, &sent[sent.len() - 1..]).expect("the last byte");
    assert!(matches!(server.read(1, &mut received[199..]), Poll::Ready(Ok(1))));
    assert!(matches!(server.read(1, &mut received), Poll::Ready(Ok(0))));
    assert_eq!(received[..200], data);
    assert!(matches!(server.write(1, b"an answer"), Poll::Ready(Ok(9))), "the other direction is open");
    server.core.close_stream(1);
    assert!(matches!(server.write(1, b"more"), Poll::Ready(Err(_))));
    assert_eq!(server.sent(), [frame(Kind::Data, ACK, 1, 9), frame(Kind::Data, FIN, 1, 0)]);
}

#[cfg(feature = "bulk")]
mod bulk {
    use super::*;

    #[test]
    fn a_bulk_stream_is_sent_last() {
        let mut server = Server::new();
        for stream in [1, 3] {
            server.receive(Kind::Data, SYN, stream, &[]).expect("valid");
        }
        server.core.mark_bulk(1);
        for stream in [1, 3] {
            assert!(server.write(stream, &[0; 2 * limits::YAMUX_FRAME_BYTES]).is_ready());
        }
        assert_eq!(server.sent().iter().map(|header| header.stream).collect::<Vec<_>>(), [3, 3, 1, 1]);
    }

    #[test]
    fn only_a_bulk_stream_gets_a_larger_window_and_only_within_the_budget() {
        let usual = YAMUX_WINDOW as usize;
        for (is_bulk, room, expected) in
            [(false, 9 * usual, usual), (true, 0, usual), (true, 4 * usual, 4 * usual)]
        {
            let (mut server, mut window) = (Server::new(), usual);
            server.core.max_bulk_window = room;
            server.receive(Kind::Data, SYN, 1, &[]).expect("valid");
            if is_bulk {
                server.core.mark_bulk(1);
            }
            for _ in 0..6 {
                server.receive(Kind::Data, 0, 1, &vec![0; window]).expect("within the window");
                assert!(server.read(1, &mut vec![0; window]).is_ready());
                server.now += Duration::from_millis(50);
                let sent = server.sent();
                if sent.iter().any(|header| header.kind == Kind::Ping) {
                    server.receive(Kind::Ping, ACK, 0, &[]).expect("valid");
                }
                window = sent.iter().map(|header| header.length as usize).sum();
            }
            assert_eq!(window, expected);
        }
    }
}
