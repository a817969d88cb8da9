//! Connections over a socket pair, with upstream's yamux at either end.

use std::{
    io,
    net::{Ipv4Addr, Shutdown},
    os::unix::net::UnixStream,
    task::Poll,
};

use futures::{
    AsyncReadExt, AsyncWriteExt, FutureExt, StreamExt,
    channel::{mpsc, oneshot},
    future::{join, join_all, poll_fn},
};
use libp2p::core::{
    muxing::{StreamMuxerBox, StreamMuxerExt, SubstreamBox},
    upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade},
};
use multistream_select::{Version, dialer_select_proto};
use smol::{Async, Task};

use super::super::*;
use crate::limits;

type Socket = Async<UnixStream>;

/// One end of a connection, which a task drives.
struct Peer {
    requests: mpsc::UnboundedSender<oneshot::Sender<SubstreamBox>>,
    accepted: mpsc::UnboundedReceiver<SubstreamBox>,
    /// Ends with the connection.
    driver: Task<io::Error>,
}

impl Peer {
    fn new(mut muxer: StreamMuxerBox) -> Self {
        let (requests, mut requested) = mpsc::unbounded::<oneshot::Sender<SubstreamBox>>();
        let (accept, accepted) = mpsc::unbounded();
        let mut request = None;
        let driver = poll_fn(move |cx| {
            loop {
                if let Poll::Ready(result) = muxer.poll_unpin(cx) {
                    return Poll::Ready(result.expect_err("nothing else happens"));
                }
                if request.is_none()
                    && let Poll::Ready(next) = requested.poll_next_unpin(cx)
                {
                    request = next;
                }
                if request.is_some()
                    && let Poll::Ready(stream) = muxer.poll_outbound_unpin(cx)
                {
                    let _ = request.take().expect("a request").send(stream.expect("a connection"));
                } else if let Poll::Ready(stream) = muxer.poll_inbound_unpin(cx) {
                    let _ = accept.unbounded_send(stream.expect("a connection"));
                } else {
                    return Poll::Pending;
                }
            }
        });
        Peer { requests, accepted, driver: smol::spawn(driver) }
    }

    async fn open(&self) -> SubstreamBox {
        let (sender, receiver) = oneshot::channel();
        self.requests.unbounded_send(sender).expect("a driver");
        receiver.await.expect("a stream")
    }

    async fn accept(&mut self) -> SubstreamBox {
        self.accepted.next().await.expect("a stream")
    }

    /// Returns all that comes on each stream, as long as the connection lasts.
    fn echo(mut self) {
        self.driver.detach();
        let echo = async move {
            while let Some(stream) = self.accepted.next().await {
                smol::spawn(async move {
                    let (reader, mut writer) = stream.split();
                    futures::io::copy(reader, &mut writer).await?;
                    writer.close().await
                })
                .detach();
            }
        };
        smol::spawn(echo).detach();
    }
}

fn ours(budget: &Arc<Budget>, io: Socket, is_client: bool) -> StreamMuxerBox {
    let config =
        Config { origin: Ipv4Addr::LOCALHOST.into(), budget: Arc::clone(budget), inflow: Default::default() };
    StreamMuxerBox::new(config.muxer(io, is_client))
}

fn theirs(io: Socket, is_client: bool) -> StreamMuxerBox {
    let (config, name) = (libp2p::yamux::Config::default(), "/yamux/1.0.0");
    let muxer = if is_client { config.upgrade_outbound(io, name) } else { config.upgrade_inbound(io, name) };
    StreamMuxerBox::new(muxer.now_or_never().expect("ready").expect("a muxer"))
}

/// AutoNAT closes its connection whatever has happened to it.
#[test]
fn a_connection_whose_peer_never_agreed_on_yamux_can_be_closed() {
    for answer in [&b""[..], b"\x13/multistream/1.0.0\n\x03na\n", b"\xff\xff\xff"] {
        smol::block_on(async {
            let (near, mut far) = Socket::pair().expect("a socket pair");
            let proposal = dialer_select_proto(near, ["/yamux/1.0.0"], Version::V1Lazy);
            let (_, io) = proposal.await.expect("it waits for no answer");
            far.write_all(answer).await.expect("writes");
            far.get_ref().shutdown(Shutdown::Write).expect("connected");
            let budget = Budget::new(limits::UNREAD_BYTES);
            let mut muxer = Config { origin: Ipv4Addr::LOCALHOST.into(), budget, inflow: Default::default() }
                .muxer(io, true);
            assert!(matches!(poll_fn(|cx| muxer.poll_unpin(cx)).await, Err(Error::Io(_))));
            assert!(matches!(poll_fn(|cx| muxer.poll_unpin(cx)).await, Err(Error::Closed)));
            assert!(muxer.close().await.is_ok());
        });
    }
}

/// Runs a test with ours as both ends, and with upstream's as client and as server.
fn with_all_pairs<F: Future<Output = ()>>(test: impl Fn(Peer, Peer) -> F) {
    for (client_is_ours, server_is_ours) in [(true, true), (true, false), (false, true)] {
        println!("client is ours: {client_is_ours}, server is ours: {server_is_ours}");
        let budget = Budget::new(limits::UNREAD_BYTES);
        let (client, server) = Socket::pair().expect("a socket pair");
        let muxer = |io, is_ours, is_client| {
            if is_ours { ours(&budget, io, is_client) } else { theirs(io, is_client) }
        };
        let client = Peer::new(muxer(client, client_is_ours, true));
        let server = Peer::new(muxer(server, server_is_ours, false));
        smol::block_on(test(client, server));
    }
}

fn data(bytes: usize) -> Vec<u8> {
    let mut data = vec![0; bytes];
    fastrand::Rng::with_seed(bytes as u64).fill(&mut data);
    data
}

/// Writes and ends, while it reads to the end.
async fn exchange(stream: SubstreamBox, data: &[u8]) -> Vec<u8> {
    let (mut reader, mut writer) = stream.split();
    let write = async {
        writer.write_all(data).await.expect("an open stream");
        writer.close().await.expect("an open stream");
    };
    let read = async {
        let (mut received, mut buf) = (Vec::new(), vec![0; 65536]);
        loop {
            match reader.read(&mut buf).await.expect("an open stream") {
                0 => return received,
                count => received.extend_from_slice(&buf[..count]),
            }
        }
    };
    join(write, read).await.1
}

#[test]
fn ten_megabytes_come_back() {
    with_all_pairs(async |client, server| {
        server.echo();
        let sent = data(10_000_000);
        assert!(exchange(client.open().await, &sent).await == sent);
    });
}

#[test]
fn many_streams_come_and_go() {
    with_all_pairs(async |client, server| {
        server.echo();
        for round in 1..=5 {
            join_all((1..=20).map(async |n| {
                let sent = data(n * round * 1000);
                assert!(exchange(client.open().await, &sent).await == sent, "stream {n} of round {round}");
            }))
            .await;
        }
    });
}

#[test]
fn each_end_opens_streams() {
    with_all_pairs(async |mut client, mut server| {
        let (mut from_client, mut from_server) = (client.open().await, server.open().await);
        from_client.write_all(b"client").await.expect("an open stream");
        from_server.write_all(b"server").await.expect("an open stream");
        let mut text = [0; 6];
        server.accept().await.read_exact(&mut text).await.expect("an open stream");
        assert_eq!(&text, b"client");
        client.accept().await.read_exact(&mut text).await.expect("an open stream");
        assert_eq!(&text, b"server");
    });
}

/// As libp2p's protocols do after their last message.
#[test]
fn what_was_written_before_a_drop_arrives() {
    with_all_pairs(async |client, mut server| {
        let mut stream = client.open().await;
        stream.write_all(&data(100_000)).await.expect("an open stream");
        drop(stream);
        let (mut accepted, mut received) = (server.accept().await, Vec::new());
        accepted.read_to_end(&mut received).await.expect("the end");
        assert!(received == data(100_000));
        // The other direction has ended, too.
        while accepted.write_all(&[0; 1000]).await.is_ok() {
            smol::future::yield_now().await;
        }
    });
}

#[test]
fn a_closed_connection_ends_the_other_end() {
    with_all_pairs(async |client, mut server| {
        let mut stream = client.open().await;
        stream.write_all(b"the last words").await.expect("an open stream");
        let mut accepted = server.accept().await;
        drop(client);
        let mut text = [0; 14];
        accepted.read_exact(&mut text).await.expect("what was sent before");
        assert_eq!(&text, b"the last words");
        println!("{}", server.driver.await);
        assert!(!matches!(accepted.read(&mut text).await, Ok(1..)), "there is no more");
    });
}

/// A peer fills stream after stream while nobody reads them. The connection that is read does not notice.
#[test]
fn the_budget_ends_streams_that_nobody_reads() {
    let budget = Budget::new(1_000_000);
    let connect = || {
        let (client, server) = Socket::pair().expect("a socket pair");
        (Peer::new(theirs(client, true)), Peer::new(ours(&budget, server, false)))
    };
    let ((greedy, mut unread), (honest, server)) = (connect(), connect());
    server.echo();
    smol::block_on(async {
        let mut streams = Vec::new();
        for _ in 0..20 {
            let mut stream = greedy.open().await;
            // It may be reset before all is written.
            let _ = stream.write_all(&data(200_000)).await;
            streams.push((stream, unread.accept().await));
            let sent = data(50_000);
            assert!(exchange(honest.open().await, &sent).await == sent);
        }
        let mut ended = 0;
        for (_, accepted) in &mut streams {
            ended +=
                usize::from(accepted.read_to_end(&mut Vec::new()).now_or_never().is_some_and(|r| r.is_err()));
        }
        assert!((15..20).contains(&ended), "{ended} of 20 streams were reset");
    });
}
