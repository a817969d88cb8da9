//! A node hears a peer whatever that peer has sent on its gossipsub stream before, or it closes the connection.

use futures::AsyncWriteExt;
use libp2p::identity::Keypair;

use crate::{
    hostile::fresh,
    net::{Node, PATIENCE},
    streams::Silent,
};

fn framed(bytes: &[u8]) -> Vec<u8> {
    let mut framed = Vec::new();
    prost::encode_length_delimiter(bytes.len(), &mut framed).expect("room");
    [&framed, bytes].concat()
}

/// A field of an RPC: a message in the lobby.
fn published(data: &[u8]) -> Vec<u8> {
    let message = [&[0x12][..], &framed(data), &[0x22], &framed(b"lobby")].concat();
    [vec![0x12], framed(&message)].concat()
}

/// Connects to a node, and writes to a gossipsub stream. Returns when the node has closed the connection.
fn send(addr: &str, bytes: &[u8]) {
    smol::block_on(async {
        let mut peer = Silent::dial_as(&Keypair::generate_ed25519(), addr).await;
        let mut stream = peer.open("/meshsub/1.1.0").await;
        let write = async {
            // The node may close the connection before it has read all.
            let _ = stream.write_all(bytes).await;
            smol::Timer::after(PATIENCE).await;
            panic!("the connection is still open");
        };
        smol::future::or(write, &mut peer).await;
    });
}

#[test]
fn a_long_rpc_is_read_and_an_unreadable_stream_ends_its_connection() {
    let mut node = Node::start("target", &[]);
    let texts: Vec<String> = (0..20).map(|number| format!("{number} {}", "x".repeat(12_000))).collect();
    let mut long = published(&[0; 70_000]);
    long.extend(texts.iter().flat_map(|text| published(&fresh(text))));
    send(&node.addr, &[framed(&long), framed(&published(&fresh("after"))), vec![0xff; 10]].concat());
    for text in &texts {
        node.hear(text);
    }
    node.hear("after");
}
