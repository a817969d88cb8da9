//! A peer whose warren is too old is refused all but the way to upgrade it, and the user learns whom to upgrade.

use std::{fs, net::TcpListener, sync::Arc, task::Poll};

use futures::{
    AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, StreamExt, future::poll_fn, stream::FuturesUnordered,
};
use libp2p::{PeerId, core::muxing::StreamMuxerExt, identity::Keypair};
use multistream_select::listener_select_proto;
use prost::Message as _;
use smol::Task;

use super::{Silent, is_answered};
use crate::net::{Dir, Ended, Node, finish, until};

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

const OLD: &str = "warren/0.6.0 0000002a";
const PREVIOUS: &str = "warren/0.7.0 0000002b";

/// The fields of an identify message that a node needs.
#[derive(prost::Message)]
struct Identify {
    #[prost(bytes = "vec", tag = "1")]
    public_key: Vec<u8>,
    #[prost(string, tag = "6")]
    agent: String,
}

/// Connects a peer, and waits until the node knows its agent version.
fn connect(node: &mut Node, key: &Keypair, agent: &str) -> Silent {
    let mut peer = smol::block_on(Silent::dial_as(key, &node.addr));
    let identify = Identify { public_key: key.public().encode_protobuf(), agent: agent.into() };
    smol::block_on(async {
        let mut stream = peer.accept("/ipfs/id/1.0.0").await;
        peer.drive(stream.write_all(&identify.encode_length_delimited_to_vec())).await.expect("it reads");
        peer.drive(stream.close()).await.expect("closed");
        // The node may close the stream or reset it.
        let _ = peer.drive(stream.read_to_end(&mut Vec::new())).await;
    });
    until("the peer is identified", || {
        node.done("peers", &[])
            .list("peers")
            .into_iter()
            .find(|peer| peer.has("agent") && peer.text("agent") == agent)
    });
    peer
}

/// Starts the node `ada`, and connects an old peer to it.
fn node_and_old_peer(dir: &Arc<Dir>) -> (Node, Silent, PeerId) {
    let mut node = Node::lasting(dir, "ada", &[]);
    let key = Keypair::generate_ed25519();
    let peer = connect(&mut node, &key, OLD);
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
fn only_an_old_warren_is_refused_and_only_until_its_upgrade() {
    let mut ada = Node::start("ada", &["--tcp-only"]);
    let key = Keypair::generate_ed25519();
    let mut old = connect(&mut ada, &key, OLD);
    assert!(!smol::block_on(is_answered(&mut old)));
    ada.program.until_logged(&format!("the warren of {} is too old (0.6)", key.public().to_peer_id()));
    drop(old);
    assert!(smol::block_on(is_answered(&mut connect(&mut ada, &key, PREVIOUS))));
    for agent in ["kubo/0.4.23", "warren-page/0000002a"] {
        let mut other = connect(&mut ada, &Keypair::generate_ed25519(), agent);
        assert!(smol::block_on(is_answered(&mut other)), "{agent}");
    }
    assert_eq!(ada.program.log().matches("is too old").count(), 1);
}

#[test]
fn a_known_peer_is_a_fault_until_its_upgrade_even_while_it_is_offline() {
    let key = Keypair::generate_ed25519();
    let id = key.public().to_peer_id();
    // The node never reaches this bootstrap peer, which dials in instead.
    let silent = TcpListener::bind("127.0.0.1:0").expect("binds");
    let addr = format!("/ip4/127.0.0.1/tcp/{}/p2p/{id}", silent.local_addr().expect("bound").port());
    let mut ada = Node::start("ada", &["--tcp-only", "--bootstrap", &addr]);
    let fault = |node: &mut Node| {
        node.done("status", &[]).list("faults").into_iter().find(|fault| fault.text("subject") == "old peers")
    };
    drop(connect(&mut ada, &key, OLD));
    until("the peer is offline", || ada.peers().is_empty().then_some(()));
    let offline = fault(&mut ada).expect("a fault");
    assert!(offline.text("message").contains(&format!("{id} (0.6) is too old")), "{offline:?}");
    let _upgraded = connect(&mut ada, &key, PREVIOUS);
    until("the fault has ended", || fault(&mut ada).is_none().then_some(()));
}

#[test]
fn files_and_folders_stay_with_their_sender() {
    let dir = Arc::new(Dir::new());
    let (_ada, mut peer, id) = node_and_old_peer(&dir);
    fs::create_dir(dir.path("d")).expect("made");
    let file = dir.file("d/f", "x", 0o600);
    for path in [&file, &dir.path("d")] {
        let command = command(&dir, &["send-file", &id.to_base58(), path]);
        let ended = smol::block_on(peer.drive(command));
        assert_eq!(ended.code, Some(1), "{ended:?}");
        assert_asks_for_upgrade(&ended.stderr, id);
        assert_eq!(fs::read(&file).expect("still there"), b"x");
    }
}

#[test]
fn a_tunnel_is_still_tried_and_ends_if_it_has_no_places() {
    let dir = Arc::new(Dir::new());
    let (_ada, mut peer, id) = node_and_old_peer(&dir);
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
