//! Bulk streams between two cores.

use std::{sync::Arc, task::Poll};

use quinn_proto::StreamId;

use super::{
    super::{config::transport_config, core::Id},
    pair::*,
};
use crate::{limits::BULK_WINDOW, transport::limits, unread::Share};

/// A client that writes bulk streams as fast as it may, and a server that reads them.
struct Flood {
    pair: Pair,
    client: Id,
    server: Id,
    /// Each stream, with the bytes that were written and read.
    streams: Vec<(StreamId, usize, usize)>,
}

impl Flood {
    fn new(streams: usize, has_right: bool) -> Self {
        let (mut pair, client, server) = Pair::connected(CLEAN, 1);
        let share = Share::new(Arc::clone(&pair.server.setup.budget));
        pair.server.core.with(server, |state| state.set_share(share));
        let open = |_| {
            let stream = pair.client.open(client);
            pair.client.core.with(client, |state| state.mark_bulk(stream));
            assert!(pair.client.write(client, stream, b"x").is_ready());
            pair.until("the stream", |pair| pair.server.accept(server).is_some());
            if has_right {
                pair.server.core.with(server, |state| state.mark_bulk(stream));
            }
            (stream, 1, 0)
        };
        let streams = (0..streams).map(open).collect();
        Flood { pair, client, server, streams }
    }

    fn run(&mut self, round_trips: u32, is_read: bool) {
        let Flood { pair, client, server, streams } = self;
        let mut buf = vec![0; 64 * 1024];
        for _ in 0..round_trips * 10 {
            pair.pass(DELAY / 5);
            for (stream, written, read) in streams.iter_mut() {
                while let Poll::Ready(count) = pair.client.write(*client, *stream, &buf) {
                    *written += count.expect("an open stream");
                }
                while is_read && let Poll::Ready(count) = pair.server.read(*server, *stream, &mut buf) {
                    *read += count.expect("an open stream");
                }
            }
        }
    }
}

#[test]
fn bulk_data_passes_a_stream_that_is_not_read() {
    let mut flood = Flood::new(1, true);
    let (gossip, mut written) = (flood.pair.client.open(flood.client), 0);
    let mut run = |flood: &mut Flood, round_trips| {
        for _ in 0..round_trips {
            while let Poll::Ready(count) = flood.pair.client.write(flood.client, gossip, &[0; 1000]) {
                written += count.expect("an open stream");
            }
            flood.pair.server.accept(flood.server);
            flood.run(1, true);
        }
        flood.streams[0].2
    };
    let (before, after) = (run(&mut flood, 30), run(&mut flood, 5));
    assert_eq!(written, limits::QUIC_BULK_STREAM_WINDOW as usize, "its own window stops it");
    assert!(after - before > 2 * limits::QUIC_WINDOW_ACCEPTED as usize, "from {before} to {after}");
}

#[test]
fn the_room_for_an_unread_stream_ends_with_that_stream() {
    let mut flood = Flood::new(1, true);
    let (gossip, server) = (flood.pair.client.open(flood.client), flood.server);
    for _ in 0..10 {
        while flood.pair.client.write(flood.client, gossip, &[0; 1000]).is_ready() {}
        flood.pair.server.accept(server);
        flood.run(1, true);
    }
    flood.pair.server.core.with(server, |state| {
        assert!(state.unread() > limits::QUIC_WINDOW_ACCEPTED as usize);
        state.drop_stream(gossip, true, true);
        assert_eq!(state.unread(), 0);
    });
}

#[test]
fn a_stream_that_is_read_slowly_frees_the_window_for_others_at_once() {
    let mut flood = Flood::new(1, false);
    flood.run(12, false);
    let Flood { mut pair, client, server, streams } = flood;
    let ping = pair.client.open(client);
    assert!(pair.client.write(client, ping, b"ping").is_pending());

    assert!(matches!(pair.server.read(server, streams[0].0, &mut [0; 1024]), Poll::Ready(Ok(1024))));
    pair.pass(2 * DELAY);
    assert!(matches!(pair.client.write(client, ping, b"ping"), Poll::Ready(Ok(4))));
}

#[test]
fn the_window_grows_only_for_a_peer_with_a_right() {
    let usual = limits::QUIC_WINDOW_ACCEPTED as usize;
    for (has_right, expected) in [(false, usual / 2..=usual), (true, 2 * usual..=BULK_WINDOW)] {
        let mut flood = Flood::new(1, has_right);
        flood.run(12, true);
        flood.run(10, false);
        let (_, written, read) = flood.streams[0];
        assert!(expected.contains(&(written - read)), "{}", written - read);
    }
}

#[test]
fn a_stream_that_floods_does_not_starve_a_bulk_stream() {
    let mut flood = Flood::new(1, true);
    let gossip = flood.pair.client.open(flood.client);
    assert!(flood.pair.client.write(flood.client, gossip, b"x").is_ready());
    flood.pair.until("the stream", |pair| pair.server.accept(flood.server).is_some());
    flood.streams.insert(0, (gossip, 1, 0));
    flood.run(20, true);
    let all: usize = flood.streams.iter().map(|(_, _, read)| read).sum();
    assert!(flood.streams.iter().all(|(_, _, read)| *read > all / 5), "{:?}", flood.streams);
}

#[test]
fn bulk_streams_share_and_another_one_overtakes_them() {
    let mut flood = Flood::new(3, true);
    flood.run(5, true);
    let Flood { mut pair, client, server, streams } = flood;
    let all: usize = streams.iter().map(|(_, written, _)| written).sum();
    assert!(streams.iter().all(|(_, written, _)| *written > all / 8), "{streams:?}");

    let (chat, began) = (pair.client.open(client), pair.now);
    assert!(matches!(pair.client.write(client, chat, &[0; 2000]), Poll::Ready(Ok(2000))));
    pair.until("the chat", |pair| pair.server.accept(server).is_some());
    assert!(pair.now - began < 3 * DELAY);
}

#[test]
fn packets_that_come_late_are_not_sent_again() {
    const BYTES: usize = 1 << 20;
    let (mut pair, client, server) = Pair::connected(Wire { reordering: 0.25, ..CLEAN }, 1);
    (pair.is_prompt, pair.recorded) = (true, Some(Vec::new()));
    assert_eq!(transfer(&mut pair, End::Client, (client, server), &vec![0; BYTES]).len(), BYTES);
    let sent: usize = pair.recorded.iter().flatten().map(Vec::len).filter(|length| *length > 500).sum();
    assert!(sent < BYTES + BYTES / 12, "{sent}");
}

#[test]
fn a_slow_machine_gets_few_acknowledgements_and_sends_as_fast() {
    let send = |is_fast| {
        let mut pair = Pair::new(CLEAN, 1);
        pair.is_prompt = true;
        let mut config = pair.client.setup.client(None).expect("TLS");
        config.quic.transport_config(transport_config(config.offer, &Arc::default(), is_fast).into());
        let client = pair.client.core.connect(pair.now, config, pair.server.addr).expect("a connection");
        let server = pair.arrival();
        pair.until("the handshake", |pair| pair.server.is_connected(server));
        pair.recorded = Some(Vec::new());
        assert_eq!(transfer(&mut pair, End::Client, (client, server), &vec![0; 2 << 20]).len(), 2 << 20);
        (pair.recorded.iter().flatten().filter(|datagram| datagram.len() < 100).count(), pair.elapsed())
    };
    let (fast, slow) = (send(true), send(false));
    assert!(slow.0 < fast.0 / 2 && slow.1 < fast.1 * 11 / 10, "{fast:?} {slow:?}");
}
