use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    os::unix::net::UnixStream,
    thread,
};

use smol::future::{or, poll_once, yield_now};

use super::*;
use crate::block_on;

/// Runs a test in a thread that may be the driver, and in one that never is.
fn each_way(test: impl AsyncFn()) {
    block_on(test());
    smol::block_on(test());
}

fn connected() -> (Watched<TcpStream>, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let peer = TcpStream::connect(listener.local_addr().expect("bound")).expect("loopback");
    (Watched::new(listener.accept().expect("a connection").0).expect("a poller"), peer)
}

async fn read(stream: &Watched<TcpStream>, calls: &mut usize) -> usize {
    let mut call = || {
        *calls += 1;
        stream.get_ref().read(&mut [0; 64])
    };
    poll_fn(|cx| stream.poll(Direction::Read, cx, 64, &mut call)).await.expect("it reads")
}

#[test]
fn a_packet_costs_one_call_however_often_the_task_polls() {
    each_way(async || {
        let ((stream, mut peer), mut calls) = (connected(), 0);
        for _ in 0..100 {
            for _ in 0..3 {
                assert!(poll_once(read(&stream, &mut calls)).await.is_none());
            }
            peer.write_all(b"x").expect("it writes");
            assert_eq!(read(&stream, &mut calls).await, 1);
        }
        // The first call finds nothing, and an event of a former owner of the slot may cause some more.
        assert!((101..110).contains(&calls), "{calls}");
    });
}

#[test]
fn an_end_that_comes_with_the_last_bytes_is_seen() {
    each_way(async || {
        let (stream, mut peer) = connected();
        assert!(poll_once(read(&stream, &mut 0)).await.is_none());
        peer.write_all(b"bye").expect("it writes");
        drop(peer);
        assert_eq!([read(&stream, &mut 0).await, read(&stream, &mut 0).await], [3, 0]);
    });
}

#[test]
fn a_writer_waits_for_a_slow_reader() {
    each_way(async || {
        let (ours, mut theirs) = UnixStream::pair().expect("a pair");
        let reader = thread::spawn(move || io::copy(&mut theirs, &mut io::sink()).expect("it reads"));
        let (ours, mut written) = (Watched::new(ours).expect("a poller"), 0);
        while written < 8 << 20 {
            written +=
                ours.call(Direction::Write, |mut it| it.write(&[0; 1 << 18])).await.expect("it writes");
        }
        drop(ours);
        assert_eq!(reader.join().expect("no panic"), written as u64);
    });
}

#[test]
fn a_task_that_is_always_ready_does_not_keep_events_away() {
    each_way(async || {
        let (stream, mut peer) = connected();
        assert!(poll_once(read(&stream, &mut 0)).await.is_none());
        peer.write_all(b"x").expect("it writes");
        let busy = async {
            loop {
                yield_now().await;
            }
        };
        assert_eq!(or(read(&stream, &mut 0), busy).await, 1);
    });
}
