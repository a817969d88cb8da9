//! Peers that open streams of warren's small protocols and are silent do not keep others from being served.

#[cfg(all(feature = "pairing", feature = "transfers"))]
mod too_old;

use std::{
    pin::{Pin, pin},
    task::{Context, Poll},
    time::Duration,
};

use futures::{
    AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt,
    future::{Either, poll_fn, select},
};
use libp2p::{
    Multiaddr, Transport as _,
    core::{
        Endpoint,
        muxing::{StreamMuxerBox, StreamMuxerExt},
        transport::{DialOpts, PortUse},
    },
    identity::Keypair,
};
use multistream_select::{Version, dialer_select_proto};
use prost::Message as _;
use warren::{
    internal::{
        Timestamp,
        history::{Hello, Pass},
        limits,
    },
    transport::{self, TransportSet},
};

use crate::net::Node;

const HISTORY: &str = "/warren/history/1.0.0";

/// A connection of a peer that speaks no protocol but those that a test opens a stream of.
pub(crate) struct Silent(StreamMuxerBox);

impl Silent {
    async fn dial(addr: &str) -> Self {
        Self::dial_as(&Keypair::generate_ed25519(), addr).await
    }

    pub(crate) async fn dial_as(key: &Keypair, addr: &str) -> Self {
        let addr: Multiaddr = addr.parse().expect("a multiaddr");
        let mut transport = transport::build(key, TransportSet::Tcp).expect("a transport").transport;
        let opts = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
        let (_, muxer) = transport.dial(addr, opts).expect("a TCP address").await.expect("connects");
        Silent(muxer)
    }

    pub(crate) async fn open(&mut self, protocol: &str) -> impl AsyncRead + AsyncWrite + Unpin + use<> {
        let stream = poll_fn(|cx| match self.0.poll_outbound_unpin(cx) {
            Poll::Pending => Pin::new(&mut *self).poll(cx).map(|()| panic!("the node closed the connection")),
            stream => stream,
        });
        let stream = stream.await.expect("a stream");
        self.drive(dialer_select_proto(stream, [protocol], Version::V1)).await.expect("the protocol").1
    }

    /// Does something with streams, which need the connection to be polled.
    pub(crate) async fn drive<T>(&mut self, exchange: impl Future<Output = T>) -> T {
        match select(pin!(exchange), self).await {
            Either::Left((result, _)) => result,
            Either::Right(((), _)) => panic!("the node closed the connection"),
        }
    }
}

/// Drives the connection until it ends. Refuses the node's streams.
impl Future for Silent {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            if let Poll::Ready(Err(_)) = self.0.poll_unpin(cx) {
                return Poll::Ready(());
            }
            match self.0.poll_inbound_unpin(cx) {
                Poll::Ready(Ok(stream)) => drop(stream),
                Poll::Ready(Err(_)) => return Poll::Ready(()),
                Poll::Pending => return Poll::Pending,
            }
        }
    }
}

/// Begins to compare the messages of the lobby, of which there are none, and returns whether there is an answer.
async fn is_answered(peer: &mut Silent) -> bool {
    let hello = Hello::new(&"lobby".parse().expect("a room"), Timestamp::default(), true, &Pass::default());
    let mut stream = peer.open(HISTORY).await;
    let exchange = async {
        stream.write_all(&hello.encode_length_delimited_to_vec()).await.ok()?;
        stream.flush().await.ok()?;
        let mut length = [0];
        stream.read_exact(&mut length).await.ok()?;
        let mut answer = vec![0; length[0].into()];
        stream.read_exact(&mut answer).await.ok()?;
        Hello::decode(&*answer).ok()
    };
    peer.drive(exchange).await.is_some()
}

#[test]
fn a_peer_with_silent_streams_keeps_no_other_from_comparing_messages() {
    let target = Node::start("target", &["--tcp-only"]);
    smol::block_on(async {
        let mut greedy = Silent::dial(&target.addr).await;
        let mut streams = Vec::new();
        for _ in 0..2 * limits::HISTORY_EXCHANGES {
            streams.push(greedy.open(HISTORY).await);
        }
        let mut honest = Silent::dial(&target.addr).await;
        assert!(is_answered(&mut honest).await);
        drop(streams);
    });
}

/// They are in this machine's own network, where shares do not count, and each has one stream.
#[test]
fn many_silent_peers_make_way_for_another_one_before_their_time_is_over() {
    let target = Node::start("target", &["--tcp-only"]);
    smol::block_on(async {
        let mut silent = Vec::new();
        for _ in 0..limits::HISTORY_EXCHANGES {
            let mut peer = Silent::dial(&target.addr).await;
            silent.push((peer.open(HISTORY).await, peer));
        }
        smol::Timer::after(limits::STREAM_PATIENCE + Duration::from_millis(100)).await;
        let mut honest = Silent::dial(&target.addr).await;
        assert!(is_answered(&mut honest).await);
        drop(silent);
    });
}
