//! The rendezvous point of a relay serves many requests on one stream, as Go's client expects.

use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::{net::Node, streams::Silent};

const PROTOCOL: &str = "/rendezvous/1.0.0";

/// A request to discover the namespace `den`, behind its length.
const DISCOVER: &[u8] = b"\x09\x08\x03\x2a\x05\x0a\x03den";

/// A request to unregister from that namespace, which has no response.
const UNREGISTER: &[u8] = b"\x09\x08\x02\x22\x05\x0a\x03den";

/// The last field of a response with the status 400, for a request past the rate limit.
const UNAVAILABLE: &[u8] = b"\x18\x90\x03";

/// Sends requests, and returns the next response.
async fn ask(
    peer: &mut Silent,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    requests: &[u8],
) -> Vec<u8> {
    let exchange = async {
        stream.write_all(requests).await?;
        stream.flush().await?;
        let mut length = [0];
        stream.read_exact(&mut length).await?;
        let mut response = vec![0; length[0].into()];
        stream.read_exact(&mut response).await.map(|()| response)
    };
    peer.drive(exchange).await.expect("a response")
}

async fn dial(relay: &Node) -> Silent {
    Silent::dial_as(&libp2p::identity::Keypair::generate_ed25519(), &relay.addr).await
}

#[test]
fn each_request_of_a_stream_is_served_and_counts_against_the_rate() {
    let relay = Node::relay(&[]);
    smol::block_on(async {
        let mut peer = dial(&relay).await;
        let mut stream = peer.open(PROTOCOL).await;
        ask(&mut peer, &mut stream, &[UNREGISTER, DISCOVER].concat()).await;
        let mut served = 1;
        while !ask(&mut peer, &mut stream, DISCOVER).await.ends_with(UNAVAILABLE) {
            served += 1;
            assert!(served < 500, "the rate limit does not apply");
        }
        assert!(served >= 64, "only {served} requests were served");
        let end = async {
            stream.close().await?;
            stream.read(&mut [0]).await
        };
        assert_eq!(peer.drive(end).await.expect("a clean end"), 0);
    });
}

/// The relay serves 128 requests at once.
#[test]
fn streams_between_two_polls_take_no_slot_from_requests() {
    let relay = Node::relay(&[]);
    smol::block_on(async {
        let mut pollers = Vec::new();
        for _ in 0..7 {
            let mut peer = dial(&relay).await;
            let mut streams = Vec::new();
            for _ in 0..20 {
                let mut stream = peer.open(PROTOCOL).await;
                ask(&mut peer, &mut stream, DISCOVER).await;
                streams.push(stream);
            }
            pollers.push((peer, streams));
        }
        for (peer, streams) in &mut pollers {
            for stream in streams {
                assert!(!ask(peer, stream, DISCOVER).await.ends_with(UNAVAILABLE));
            }
        }
    });
}
