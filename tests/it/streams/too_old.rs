//! A command fails at once if its peer speaks only an obsolete form of a protocol, and says whom to upgrade.

use std::{fs, sync::Arc, task::Poll};

use futures::{
    AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, StreamExt, future::poll_fn, stream::FuturesUnordered,
};
use libp2p::{PeerId, core::muxing::StreamMuxerExt, identity::Keypair};
use multistream_select::listener_select_proto;
use prost::Message as _;
use ring::hmac;
use smol::Task;

use super::Silent;
use crate::net::{Dir, Ended, Node, finish};

impl Silent {
    /// Waits until the node opens a stream with this protocol, and refuses all others.
    async fn accept(&mut self, protocol: &'static str) -> impl AsyncRead + AsyncWrite + Unpin + use<> {
        let mut negotiations = FuturesUnordered::new();
        poll_fn(|cx| {
            assert!(!matches!(self.0.poll_unpin(cx), Poll::Ready(Err(_))), "the node closed the connection");
            while let Poll::Ready(stream) = self.0.poll_inbound_unpin(cx) {
                negotiations.push(listener_select_proto(stream.expect("a stream"), [protocol]));
            }
            while let Poll::Ready(Some(result)) = negotiations.poll_next_unpin(cx) {
                if let Ok((_, stream)) = result {
                    return Poll::Ready(stream);
                }
            }
            Poll::Pending
        })
        .await
    }
}

/// Starts the node `ada`, and connects a peer to it.
fn node_and_peer(dir: &Arc<Dir>) -> (Node, Silent, PeerId) {
    let node = Node::lasting(dir, "ada", &[]);
    let key = Keypair::generate_ed25519();
    let mut peer = smol::block_on(Silent::dial_as(&key, &node.addr));
    // The node opens streams only to a peer that has identified itself. The first field is the public key.
    let identity = key.public().encode_protobuf().encode_length_delimited_to_vec();
    smol::block_on(async {
        let mut stream = peer.accept("/ipfs/id/1.0.0").await;
        peer.drive(stream.write_all(&identity)).await.expect("it reads");
        peer.drive(stream.close()).await.expect("closed");
        // The node may close the stream or reset it.
        let _ = peer.drive(stream.read_to_end(&mut Vec::new())).await;
    });
    (node, peer, key.public().to_peer_id())
}

/// Runs a command at the node `ada`, on a thread.
fn command(dir: &Arc<Dir>, words: &[&str]) -> Task<Ended> {
    let dir = dir.clone();
    let mut words: Vec<String> = words.iter().map(ToString::to_string).collect();
    words.splice(1..1, ["--control".into(), dir.path("ada.socket")]);
    smol::unblock(move || finish(&dir, &words.iter().map(String::as_str).collect::<Vec<_>>()))
}

#[track_caller]
fn assert_asks_for_upgrade(message: &str, id: PeerId) {
    for part in [&id.to_base58(), "too old", "upgrade it"] {
        assert!(message.contains(part), "{message}");
    }
}

#[test]
fn files_and_folders_stay_with_their_sender() {
    let dir = Arc::new(Dir::new());
    let (_ada, mut peer, id) = node_and_peer(&dir);
    fs::create_dir(dir.path("d")).expect("made");
    let file = dir.file("d/f", "x", 0o600);
    for path in [&file, &dir.path("d")] {
        let command = command(&dir, &["send-file", &id.to_base58(), path]);
        let ended = smol::block_on(async {
            let _stream = peer.accept("/warren/file/1.0.0").await;
            peer.drive(command).await
        });
        assert_eq!(ended.code, Some(1), "{ended:?}");
        assert_asks_for_upgrade(&ended.stderr, id);
        assert_eq!(fs::read(&file).expect("still there"), b"x");
    }
}

#[test]
fn a_tunnel_without_places_is_ended() {
    let dir = Arc::new(Dir::new());
    let (_ada, mut peer, id) = node_and_peer(&dir);
    let command = command(&dir, &["forward", "--stdio", &format!("{id}:22")]);
    let ended = smol::block_on(async {
        let mut stream = peer.accept("/warren/tunnel/1.0.0").await;
        // A hello, and the frame that accepts the first channel.
        let bytes = [&[1; 8][..], &[0; 12], &[2, 0, 0, 0, 1], &[0; 4]].concat();
        peer.drive(stream.write_all(&bytes)).await.expect("it reads");
        peer.drive(stream.flush()).await.expect("it reads");
        peer.drive(command).await
    });
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert_asks_for_upgrade(&ended.stderr, id);
}

#[test]
fn a_guest_without_receipts_becomes_no_contact() {
    let dir = Arc::new(Dir::new());
    let (mut ada, mut peer, id) = node_and_peer(&dir);
    let code = ada.done("pair", &[]).text("code").replace('-', "");
    let value = |c| "0123456789ABCDEFGHJKMNPQRSTVWXYZ".find(c).expect("a character of a code") as u8;
    let key = hmac::Key::new(hmac::HMAC_SHA256, &code.chars().map(value).collect::<Vec<_>>());
    let host = ada.peer.parse::<PeerId>().expect("a peer ID").to_bytes();
    let mut stream = smol::block_on(peer.open("/warren/pair/1.0.0"));
    let exchange = async move {
        let own_nonce = [7; 32];
        let mut nonce = [0; 32];
        stream.write_all(&own_nonce).await?;
        stream.read_exact(&mut nonce).await?;
        let transcript = [&b"warren-pair guest:"[..], &host, &nonce, &id.to_bytes(), &own_nonce].concat();
        stream.write_all(hmac::sign(&key, &transcript).as_ref()).await?;
        stream.write_all(&"pi\n\n".to_owned().encode_length_delimited_to_vec()).await?;
        stream.close().await?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await.map(|_| answer)
    };
    let answer = smol::block_on(peer.drive(exchange)).expect("an exchange");
    assert_eq!(answer.last(), Some(&0), "the verdict");
    assert_asks_for_upgrade(ada.event("pairing_failed").text("message"), id);
    assert!(ada.done("contacts", &[]).list("peers").is_empty());
}
